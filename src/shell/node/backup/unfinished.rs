//! A backup or data directory while it is written.

use std::{
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
};

use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::fs::{self, File};
use kotoba_storage::wal::{DataDirLock, LOCK_FILE};

use super::unwritable;

/// Where a directory's files are until all of them are there.
const UNFINISHED: &str = "unfinished";

/// A directory that is filled as a whole: its files come to their place when all are there, and last of all the one
/// without which the others are nothing. Until then nobody else can use it.
///
/// Nothing is built beside it: it may be a mount point, or have a name that leads elsewhere.
#[derive(Debug)]
pub struct Unfinished {
    target: PathBuf,
    path: PathBuf,
    _lock: DataDirLock,
}

impl Unfinished {
    /// Begins to fill a directory that is empty or does not exist. What an earlier attempt left in it is removed.
    ///
    /// # Errors
    /// Where there is anything else in it, it is in use, or it cannot be written.
    pub fn begin(target: &Path) -> Result<Self, ClusterError> {
        let failed = |error: io::Error| unwritable(target, &error);
        fs::create_private_dir(target).map_err(failed)?;
        // Before a lock is put into what is somebody's, and once more when nobody else can begin there.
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

    /// Where its files go until it is finished.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Puts the files, which must be durable, in their place, in this order: `first`, all others, `last`.
    ///
    /// # Errors
    /// Where that cannot be done: the directory is then of no use.
    pub fn finish(self, first: Option<&str>, last: &str) -> Result<(), ClusterError> {
        let staged = self.path.clone();
        self.finish_from(&staged, first, last)
    }

    /// The same for the files of a folder within [`Self::path`].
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
    /// What was not finished is no use to anybody, and takes room.
    fn drop(&mut self) {
        // Where it cannot be removed the next attempt says why.
        let _ = std::fs::remove_dir_all(&self.path);
        let _ = std::fs::remove_file(self.target.join(LOCK_FILE));
        // Which only an empty one lets happen.
        let _ = std::fs::remove_dir(&self.target);
    }
}

fn check_empty(target: &Path) -> Result<(), ClusterError> {
    for entry in std::fs::read_dir(target).map_err(|error| unwritable(target, &error))? {
        let name = entry.map_err(|error| unwritable(target, &error))?.file_name();
        if name != UNFINISHED && name != LOCK_FILE && name != "lost+found" {
            let what = format!("{} is not empty, and nothing in it may be replaced", target.display());
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
    }
    Ok(())
}
