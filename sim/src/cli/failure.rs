//! The last lines of a failing command.

use std::fmt;

use serde::Serialize;

use super::{CommandError, output};

/// What failed, and the command that reproduces it.
#[derive(Debug, Serialize)]
pub(crate) struct Failure {
    pub(super) reason: String,
    pub(super) replay: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n  replay: {}", self.reason, self.replay)
    }
}

impl Failure {
    pub(super) fn print(&self) {
        output::message(&self.to_string());
    }
}

/// Fails the command if there are failures. They are printed at exit, after all other output.
pub(super) fn check(failures: impl IntoIterator<Item = Failure>) -> Result<(), CommandError> {
    let failures: Vec<_> = failures.into_iter().collect();
    if failures.is_empty() { Ok(()) } else { Err(CommandError::Failed(failures)) }
}
