//! Printing.

use std::{
    fmt::Display,
    io::{self, BufWriter, Write as _},
};

use clap::ValueEnum;
use serde::Serialize;

use super::CommandError;

/// How data is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Text.
    #[default]
    Table,
    /// JSON: one object, on the last line.
    Json,
}

/// Prints lines of data.
///
/// # Errors
/// [`CommandError::Unread`] if the reader has closed the pipe, as in `replay 3 | head`.
pub(super) fn lines(lines: impl IntoIterator<Item = impl Display>) -> Result<(), CommandError> {
    let mut out = BufWriter::new(io::stdout().lock());
    let printed = lines.into_iter().try_for_each(|line| writeln!(out, "{line}")).and_then(|()| out.flush());
    printed.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => CommandError::Unread,
        _ => CommandError::new(format!("standard output cannot be written: {error}")),
    })
}

/// Prints a line of data.
pub(super) fn data(line: impl Display) -> Result<(), CommandError> {
    lines([line])
}

/// Prints an object as a line.
pub(super) fn json(value: &impl Serialize) -> Result<(), CommandError> {
    data(serde_json::to_string(value).expect("reports are plain data"))
}

/// Writes a message to standard error.
pub(super) fn message(line: &str) {
    // Standard error may be closed.
    let _ = writeln!(io::stderr(), "{line}");
}
