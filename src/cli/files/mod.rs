//! Files as people save them, and temporary ones that keep the memory flat.

pub(super) mod dialect;
pub(super) mod formula;
pub(super) mod input;
pub(super) mod spool;
pub(super) mod text;

use std::fmt::Display;

use crate::error::{ClusterError, ErrorCode};
pub(super) use crate::files::{at, rows, unreadable, wrong};

pub(super) fn no_room(error: impl Display) -> ClusterError {
    ClusterError::new(
        ErrorCode::File,
        format!("a temporary file failed (TMPDIR says where they are): {error}"),
    )
}
