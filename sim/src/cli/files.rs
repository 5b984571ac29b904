//! Files that the command line names.

use std::{fs, path::Path};

use super::CommandError;

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, CommandError> {
    fs::read(path).map_err(|error| CommandError::new(format!("{} cannot be read: {error}", path.display())))
}

/// Creates or replaces a file.
pub(super) fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<(), CommandError> {
    fs::write(path, contents)
        .map_err(|error| CommandError::new(format!("{} cannot be written: {error}", path.display())))
}
