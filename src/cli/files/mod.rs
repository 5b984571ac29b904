//! Files as people save them, and temporary ones that keep the memory flat.

pub(super) mod formula;
pub(super) mod rows;
pub(super) mod spool;
pub(super) mod text;

use std::fmt::Display;

use crate::error::{ClusterError, ErrorCode};

/// A file says something that cannot be.
pub(super) fn wrong(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::MalformedValue, what)
}

/// Says where an error is.
pub(super) fn at(place: impl Display) -> impl FnOnce(ClusterError) -> ClusterError {
    move |error| ClusterError::new(error.code(), format!("{place}: {}", error.what()))
}

pub(super) fn unreadable(error: impl Display) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot be read: {error}"))
}

pub(super) fn no_room(error: impl Display) -> ClusterError {
    ClusterError::new(
        ErrorCode::File,
        format!("a temporary file failed (TMPDIR says where they are): {error}"),
    )
}
