//! Files and directories with a graph's data, which only their owner can read.

use std::{
    fs::{File, OpenOptions, Permissions},
    io,
    os::{
        fd::AsFd as _,
        unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    },
    path::Path,
};

use tempfile::TempDir;

const FILE_MODE: u32 = 0o600;

/// Creates or empties a file.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
    close_if_empty(&file);
    Ok(file)
}

pub(crate) fn temporary_directory(prefix: &str, parent: &Path) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
}

/// Restricts the permissions of the file that a shell has created for `> FILE`, which follow its umask.
pub(crate) fn close_standard_output() {
    if let Ok(output) = io::stdout().as_fd().try_clone_to_owned() {
        close_if_empty(&output.into());
    }
}

fn close_if_empty(file: &File) {
    if file.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() == 0) {
        // The file may have another owner, or its file system no modes.
        _ = file.set_permissions(Permissions::from_mode(FILE_MODE));
    }
}
