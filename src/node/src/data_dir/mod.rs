//! A node's data directory: whose it is, and how much room there is.

pub(crate) mod disk_space;
pub mod identity;

use std::path::Path;

use kotoba_rpc::error::{ClusterError, ErrorCode, unless_full};

/// The error of a file of the directory that cannot be written.
pub fn unwritable(path: &Path, error: &std::io::Error) -> ClusterError {
    let code = unless_full(error, ErrorCode::DataDirUnwritable);
    ClusterError::new(code, format!("cannot write {}: {error}", path.display()))
}
