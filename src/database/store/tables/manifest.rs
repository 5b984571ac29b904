//! The file that names the manifest, which in turn names the tables: its number, and a checksum of its bytes.
//!
//! The library writes the checksum and never reads it. With a flipped bit in the manifest it would take older rows for
//! newer ones, or remove tables; without this file it would begin an empty tree among the old tables.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use lsm_tree::file::{CURRENT_VERSION_FILE, TABLES_FOLDER};
use xxhash_rust::xxh3::xxh3_128;

/// Which manifest a directory of tables has.
pub(super) struct Current {
    directory: PathBuf,
    /// What the file says may not be what the disk has.
    is_unsure: AtomicBool,
}

fn damaged(cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

impl Current {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.into(), is_unsure: AtomicBool::new(false) }
    }

    fn path(&self) -> PathBuf {
        self.directory.join(CURRENT_VERSION_FILE)
    }

    /// What the file says where it names this manifest.
    fn naming(&self, manifest: u64) -> io::Result<Vec<u8>> {
        const XXH3: u8 = 0;
        let checksum = xxh3_128(&fs::read(self.directory.join(format!("v{manifest}")))?);
        Ok([&manifest.to_le_bytes()[..], &checksum.to_le_bytes(), &[XXH3]].concat())
    }

    /// Whether there is a manifest; there is none in a new directory.
    ///
    /// # Errors
    /// Where it is not what was written, or there are tables without one.
    pub(super) fn check(&self) -> io::Result<bool> {
        if !fs::exists(self.path())? {
            let tables = self.directory.join(TABLES_FOLDER);
            let has_tables = fs::exists(&tables)? && fs::read_dir(tables)?.next().is_some();
            return if has_tables { Err(damaged("nothing says which tables count")) } else { Ok(false) };
        }
        let found = fs::read(self.path())?;
        match found.first_chunk() {
            Some(manifest) if found == self.naming(u64::from_le_bytes(*manifest))? => Ok(true),
            _ => Err(damaged("the list of tables is not what was written")),
        }
    }

    /// Makes sure that the disk names this manifest, which is the one in memory. Nobody may write another one meanwhile.
    ///
    /// A change of the manifest may fail after the disk has heard of it. The next attempt would then overwrite the very
    /// manifest that counts after a crash.
    ///
    /// # Errors
    /// Where the disk fails.
    pub(super) fn settle(&self, manifest: u64) -> io::Result<()> {
        if self.is_unsure.load(Relaxed) || !fs::read(self.path())?.starts_with(&manifest.to_le_bytes()) {
            self.is_unsure.store(true, Relaxed);
            // In its place, which needs no room on a full disk. It is less than a sector.
            let naming = self.naming(manifest)?;
            let mut file = fs::File::options().write(true).open(self.path())?;
            file.write_all(&naming)?;
            file.sync_all()?;
            self.is_unsure.store(false, Relaxed);
        }
        Ok(())
    }
}
