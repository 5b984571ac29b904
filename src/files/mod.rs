//! Reads text files as people save them. `import`, `--param rows=@` and `LOAD CSV` share it.

pub(crate) mod encoding;
mod escapes;
pub(crate) mod gzip;
pub(crate) mod quoting;
pub(crate) mod rows;

use std::{fmt::Display, io};

use crate::{
    error::{ClusterError, ErrorCode},
    limits::IMPORT_LINE_BYTES_MAX,
};

/// A file says something that cannot be.
pub(crate) fn wrong(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::MalformedValue, what)
}

/// Says where an error is.
pub(crate) fn at(place: impl Display) -> impl FnOnce(ClusterError) -> ClusterError {
    move |error| ClusterError::new(error.code(), format!("{place}: {}", error.what()))
}

pub(crate) fn unreadable(error: impl Display) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot be read: {error}"))
}

/// Like [`unreadable`], unless a reader below has already said what is wrong.
pub(crate) fn read_error(error: io::Error) -> ClusterError {
    error.downcast().unwrap_or_else(unreadable)
}

pub(crate) fn too_long() -> ClusterError {
    ClusterError::new(ErrorCode::TooLarge, format!("longer than {IMPORT_LINE_BYTES_MAX} bytes"))
}

/// Names the line of an error that does not name one yet.
fn at_line(line: u64) -> impl FnOnce(ClusterError) -> ClusterError {
    move |error| {
        if error.what().starts_with("line ") { error } else { at(format_args!("line {line}"))(error) }
    }
}
