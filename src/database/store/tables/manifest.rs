//! Validates and repairs the `current` file, which holds the number and checksum of the manifest that lists the tables.
//!
//! `lsm-tree` writes the checksum but never verifies it. A flipped bit in the manifest could make it take old rows for new ones,
//! or delete tables. Without this file it would start an empty tree among the old tables.
//!
//! A manifest update may fail after `current` points to the new manifest. The library's next update writes a manifest of the same
//! name in place, which a power loss would then leave damaged. So updates take a lock, and roll a failed one back first.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{
        Condvar, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, ThreadId},
};

use lsm_tree::file::{CURRENT_VERSION_FILE, TABLES_FOLDER};
use xxhash_rust::xxh3::xxh3_128;

use super::lock;

/// The `current` file of a directory of tables.
#[derive(Debug)]
pub(super) struct Current {
    directory: PathBuf,
    /// The file's cached contents may not be durable.
    is_dirty: AtomicBool,
    /// The number of the manifest in memory when the lock was last released.
    manifest: AtomicU64,
    /// The thread that may update the manifest. A compaction takes the lock in a callback, so no guard can hold it.
    updater: Mutex<Option<ThreadId>>,
    released: Condvar,
}

fn damaged(cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

impl Current {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.into(),
            is_dirty: AtomicBool::new(false),
            manifest: AtomicU64::new(0),
            updater: Mutex::default(),
            released: Condvar::new(),
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.join(CURRENT_VERSION_FILE)
    }

    /// The contents of the file when it points to this manifest.
    fn contents_for(&self, manifest: u64) -> io::Result<Vec<u8>> {
        const XXH3: u8 = 0;
        let checksum = xxh3_128(&fs::read(self.directory.join(format!("v{manifest}")))?);
        Ok([&manifest.to_le_bytes()[..], &checksum.to_le_bytes(), &[XXH3]].concat())
    }

    /// Verifies the manifest, and returns whether there is one. A new directory has none.
    ///
    /// # Errors
    /// If the manifest is corrupt, or there are tables without one.
    pub(super) fn check(&self) -> io::Result<bool> {
        if !fs::exists(self.path())? {
            let tables = self.directory.join(TABLES_FOLDER);
            let has_tables = fs::exists(&tables)? && fs::read_dir(tables)?.next().is_some();
            return if has_tables {
                Err(damaged("the manifest of its tables is missing"))
            } else {
                Ok(false)
            };
        }
        let found = fs::read(self.path())?;
        match found.first_chunk() {
            Some(manifest) if found == self.contents_for(u64::from_le_bytes(*manifest))? => Ok(true),
            _ => Err(damaged("the list of tables is not what was written")),
        }
    }

    /// Flushes the file and its directory. A killed process may have left either unflushed.
    ///
    /// # Errors
    /// If the disk fails.
    pub(super) fn sync(&self) -> io::Result<()> {
        fs::File::open(self.path())?.sync_all()?;
        fs::File::open(&self.directory)?.sync_all()
    }

    /// Waits until this thread may update the manifest.
    pub(super) fn lock(&self) {
        let updater = self.released.wait_while(lock(&self.updater), |updater| updater.is_some());
        *updater.unwrap_or_else(PoisonError::into_inner) = Some(thread::current().id());
    }

    /// Releases the lock if this thread holds it. `manifest` returns the one in memory, if that may have changed.
    pub(super) fn unlock(&self, manifest: impl FnOnce() -> Option<u64>) {
        let mut updater = lock(&self.updater);
        if *updater == Some(thread::current().id()) {
            if let Some(manifest) = manifest() {
                self.manifest.store(manifest, Relaxed);
            }
            *updater = None;
            self.released.notify_one();
        }
    }

    /// Ensures that the file durably points to the manifest in memory. The caller holds the lock.
    ///
    /// # Errors
    /// If the disk fails.
    pub(super) fn roll_back(&self) -> io::Result<()> {
        let manifest = self.manifest.load(Relaxed);
        if self.is_dirty.load(Relaxed) || !fs::read(self.path())?.starts_with(&manifest.to_le_bytes()) {
            self.is_dirty.store(true, Relaxed);
            // Overwrite in place, which works on a full disk. The contents are smaller than a sector.
            let contents = self.contents_for(manifest)?;
            let mut file = fs::File::options().write(true).open(self.path())?;
            file.write_all(&contents)?;
            file.sync_all()?;
            self.is_dirty.store(false, Relaxed);
        }
        Ok(())
    }
}
