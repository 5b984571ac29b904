//! Input and output files, and temporary files that bound memory use.

pub(super) mod dialect;
pub(super) mod formula;
pub(super) mod input;
pub(super) mod private;
pub(super) mod spool;
pub(super) mod text;

use std::fmt::Display;

pub(super) use kotoba_files::{at, rows, unreadable, wrong};
use kotoba_rpc::error::{ClusterError, ErrorCode};

pub(super) fn no_room(error: impl Display) -> ClusterError {
    ClusterError::new(
        ErrorCode::File,
        format!("a temporary file failed (TMPDIR says where they are): {error}"),
    )
}
