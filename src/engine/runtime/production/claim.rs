//! A lock on a directory that excludes other processes, and is shared within this one.

use std::{
    collections::BTreeMap,
    fs::{File, TryLockError},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Device and inode.
type DirectoryId = (u64, u64);

/// The locked directories, and how many claims each has.
fn claims() -> MutexGuard<'static, BTreeMap<DirectoryId, (File, usize)>> {
    static CLAIMS: Mutex<BTreeMap<DirectoryId, (File, usize)>> = Mutex::new(BTreeMap::new());
    CLAIMS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps other processes from claiming a directory. The directory itself is locked, so no file is added to it.
#[derive(Debug)]
pub struct DirectoryClaim(DirectoryId);

impl DirectoryClaim {
    /// `None` if another process holds the directory.
    pub fn acquire(path: &Path) -> io::Result<Option<Self>> {
        let directory = super::fs::retry_on_fd_exhaustion(|| File::open(path))?;
        let id = directory.metadata().map(|metadata| (metadata.dev(), metadata.ino()))?;
        let mut claims = claims();
        // Other errors mean that the file system cannot lock directories; it stays usable.
        if !claims.contains_key(&id) && matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) {
            return Ok(None);
        }
        claims.entry(id).or_insert((directory, 0)).1 += 1;
        Ok(Some(Self(id)))
    }
}

impl Drop for DirectoryClaim {
    fn drop(&mut self) {
        let mut claims = claims();
        let (directory, count) = claims.get_mut(&self.0).expect("counted when it was acquired");
        *count -= 1;
        if *count == 0 {
            // Closing would not release the lock while a forked child still has the descriptor.
            let _closed_anyway = directory.unlock();
            claims.remove(&self.0);
        }
    }
}
