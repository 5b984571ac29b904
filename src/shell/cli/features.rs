//! The refusal of work that a build without the default features cannot do.

use kotoba_rpc::error::{ClusterError, ErrorCode};

pub(crate) fn missing(feature: &str, task: &str) -> ClusterError {
    let what = format!("this build cannot {task}; next: build the program with `--features {feature}`");
    ClusterError::new(ErrorCode::Usage, what)
}
