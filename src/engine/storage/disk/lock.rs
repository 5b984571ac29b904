//! An advisory file lock that allows one process per data directory.

use std::{
    fmt,
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
};

use kotoba_runtime::fs::{self, File, OpenOptions, TryLockError};

/// The name of the lock file.
#[cfg_attr(not(feature = "node"), expect(unreachable_pub, reason = "exported only to a node"))]
pub const LOCK_FILE: &str = "LOCK";

/// An exclusive lock on a data directory, released on drop or when the process exits or crashes.
#[derive(Debug)]
pub struct DataDirLock {
    file: File,
    path: PathBuf,
}

/// Why a data directory could not be locked. Nothing changed.
#[derive(Debug)]
pub enum LockError {
    /// Another process uses the directory.
    Held {
        /// The directory.
        directory: PathBuf,
        /// The holder's process id, as read from the lock file.
        process: Option<u32>,
    },
    /// The directory or its lock file cannot be written.
    Io {
        /// The directory.
        directory: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
}

impl fmt::Display for LockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Held { directory, process: Some(process) } => {
                write!(f, "the data directory {} is in use by process {process}", directory.display())
            }
            Self::Held { directory, process: None } => {
                write!(f, "the data directory {} is in use by another process", directory.display())
            }
            Self::Io { directory, error } => {
                write!(f, "the data directory {} cannot be used: {error}", directory.display())
            }
        }
    }
}

impl std::error::Error for LockError {}

impl DataDirLock {
    /// Locks a directory. A missing one is created, accessible only to its owner.
    ///
    /// # Errors
    /// If another process holds it, or it cannot be written.
    pub fn acquire(directory: &Path) -> Result<Self, LockError> {
        let io_error = |error| LockError::Io { directory: directory.to_owned(), error };
        fs::create_private_dir(directory).map_err(io_error)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let mut file = options.open(directory.join(LOCK_FILE)).map_err(io_error)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut text = String::new();
                let process = file.read_to_string(&mut text).ok().and_then(|_| text.trim().parse().ok());
                return Err(LockError::Held { directory: directory.to_owned(), process });
            }
            Err(TryLockError::Error(error)) => return Err(io_error(error)),
        }
        let note = |file: &mut File| {
            file.set_len(0)?;
            file.rewind()?;
            writeln!(file, "{}", std::process::id())
        };
        note(&mut file).map_err(io_error)?;
        Ok(Self { file, path: directory.to_owned() })
    }

    /// The directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.path
    }
}

impl Drop for DataDirLock {
    fn drop(&mut self) {
        // Closing would not release the lock while a forked child still has the descriptor.
        let _closed_anyway = self.file.unlock();
    }
}
