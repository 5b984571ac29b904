//! Removes the orphaned files of unfinished tables.
//!
//! A failed flush or compaction leaves its output behind, and `lsm-tree` removes that only on the next open. On a disk too small
//! for a compaction, it would take all the free space.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use lsm_tree::file::TABLES_FOLDER;

use super::lock;

/// Distinguishes finished tables from orphaned files.
pub(super) struct Leftovers {
    directory: PathBuf,
    /// Tables that a version has or had. The library removes them itself, when the last reader is done.
    finished: Mutex<BTreeSet<u64>>,
}

impl Leftovers {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.into(), finished: Mutex::default() }
    }

    /// Protects these tables from removal, now and later.
    pub(super) fn protect(&self, tables: impl Iterator<Item = u64>) {
        lock(&self.finished).extend(tables);
    }

    /// The protected tables and their files.
    pub(super) fn protected(&self) -> Vec<(u64, PathBuf)> {
        let tables = self.directory.join(TABLES_FOLDER);
        lock(&self.finished).iter().map(|table| (*table, tables.join(table.to_string()))).collect()
    }

    /// Removes all unprotected table files. No table may be written meanwhile, and the tables of the on-disk manifest must be protected.
    ///
    /// # Errors
    /// If a file operation fails. A later call may remove the rest.
    pub(super) fn remove(&self) -> io::Result<()> {
        let (mut finished, mut found) = (lock(&self.finished), BTreeSet::new());
        for entry in fs::read_dir(self.directory.join(TABLES_FOLDER))? {
            let entry = entry?;
            match entry.file_name().to_str().and_then(|name| name.parse().ok()) {
                Some(table) if finished.contains(&table) => drop(found.insert(table)),
                Some(_) => fs::remove_file(entry.path())?,
                None => {}
            }
        }
        *finished = found;
        Ok(())
    }
}
