//! Reads text files as people save them, for `import`, `--param rows=@` and `LOAD CSV`: gzip, encodings and CSV rows. It must
//! not infer what a field means.
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

pub mod encoding;
mod escapes;
pub mod gzip;
pub mod quoting;
pub mod rows;

use std::{fmt::Display, io};

use kotoba_base::limits::IMPORT_LINE_BYTES_MAX;
use kotoba_rpc::error::{ClusterError, ErrorCode};

/// The error for a file with invalid contents.
pub fn wrong(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::MalformedValue, what)
}

/// Adds a location to an error.
pub fn at(place: impl Display) -> impl FnOnce(ClusterError) -> ClusterError {
    move |error| ClusterError::new(error.code(), format!("{place}: {}", error.what()))
}

pub fn unreadable(error: impl Display) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot be read: {error}"))
}

/// Like [`unreadable`], unless a reader below has already said what is wrong.
pub fn read_error(error: io::Error) -> ClusterError {
    error.downcast().unwrap_or_else(unreadable)
}

pub fn too_long() -> ClusterError {
    ClusterError::new(ErrorCode::TooLarge, format!("longer than {IMPORT_LINE_BYTES_MAX} bytes"))
}

/// Names the line of an error that does not name one yet.
fn at_line(line: u64) -> impl FnOnce(ClusterError) -> ClusterError {
    move |error| {
        if error.what().starts_with("line ") { error } else { at(format_args!("line {line}"))(error) }
    }
}
