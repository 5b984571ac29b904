//! Creates a backup or a data directory atomically, by staging its files.

use std::{
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
};

use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::fs::{self, File};
use kotoba_storage::wal::{DataDirLock, LOCK_FILE};

use super::unwritable;

/// The staging subdirectory.
const UNFINISHED: &str = "unfinished";

/// A locked directory whose files are staged, and moved into place once all are written. The file that makes the others valid is moved
/// last.
///
/// The staging directory is inside it, not beside it: the target may be a mount point or a symbolic link.
#[derive(Debug)]
pub struct Unfinished {
    target: PathBuf,
    path: PathBuf,
    _lock: DataDirLock,
}

impl Unfinished {
    /// Starts staging in a directory that is empty or does not exist. The leftovers of an earlier attempt are removed.
    ///
    /// # Errors
    /// If there is anything else in it, it is in use, or it cannot be written.
    pub fn begin(target: &Path) -> Result<Self, ClusterError> {
        let failed = |error: io::Error| unwritable(target, &error);
        fs::create_private_dir(target).map_err(failed)?;
        // Check before putting a lock file into a directory in use, and again under the lock.
        check_empty(target)?;
        let lock = DataDirLock::acquire(target)?;
        check_empty(target)?;
        let path = target.join(UNFINISHED);
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
        std::fs::create_dir(&path).map_err(failed)?;
        Ok(Self { target: target.into(), path, _lock: lock })
    }

    /// The staging directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the files, which must be durable, into place in this order: `first`, all others, `last`.
    ///
    /// # Errors
    /// If a move fails, which leaves the directory unusable.
    pub fn finish(self, first: Option<&str>, last: &str) -> Result<(), ClusterError> {
        let staged = self.path.clone();
        self.finish_from(&staged, first, last)
    }

    /// Like [`Self::finish`], for the files of a folder within [`Self::path`].
    ///
    /// # Errors
    /// Like [`Self::finish`].
    pub fn finish_from(self, staged: &Path, first: Option<&str>, last: &str) -> Result<(), ClusterError> {
        let put = |name: &OsStr| fs::rename(staged.join(name), self.target.join(name));
        let finish = || {
            File::open(staged)?.sync_all()?;
            if let Some(name) = first {
                put(name.as_ref())?;
                File::open(&self.target)?.sync_all()?;
            }
            for entry in std::fs::read_dir(staged)? {
                let name = entry?.file_name();
                if name != last && name != LOCK_FILE {
                    put(&name)?;
                }
            }
            File::open(&self.target)?.sync_all()?;
            put(last.as_ref())?;
            File::open(&self.target)?.sync_all()?;
            // The directory's own name may be new.
            match std::fs::canonicalize(&self.target)?.parent() {
                Some(parent) => File::open(parent)?.sync_all(),
                None => Ok(()),
            }
        };
        finish().map_err(|error| unwritable(&self.target, &error))
    }
}

impl Drop for Unfinished {
    /// Removes the staged files of an unfinished attempt.
    fn drop(&mut self) {
        // If this fails, the next attempt reports why.
        let _ = std::fs::remove_dir_all(&self.path);
        let _ = std::fs::remove_file(self.target.join(LOCK_FILE));
        // This succeeds only if the directory is empty.
        let _ = std::fs::remove_dir(&self.target);
    }
}

fn check_empty(target: &Path) -> Result<(), ClusterError> {
    for entry in std::fs::read_dir(target).map_err(|error| unwritable(target, &error))? {
        let name = entry.map_err(|error| unwritable(target, &error))?.file_name();
        if name != UNFINISHED && name != LOCK_FILE && name != "lost+found" {
            let what = format!(
                "{} is not empty, and nothing in it may be replaced; next: name a new directory",
                target.display()
            );
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
    }
    Ok(())
}
