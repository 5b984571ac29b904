//! Files of tables that were never finished.
//!
//! A flush or a merge that fails leaves what it has written, and the library removes that only when it is opened next. On
//! a disk that was too small for a merge it would take all the room that there was.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use lsm_tree::file::TABLES_FOLDER;

use super::lock;

/// Tells the files of a directory of tables from what is left over there.
pub(super) struct Leftovers {
    directory: PathBuf,
    /// Tables that a version has or had. The library removes them itself, when the last reader is done.
    finished: Mutex<BTreeSet<u64>>,
}

impl Leftovers {
    pub(super) fn new(directory: &Path) -> Self {
        Self { directory: directory.into(), finished: Mutex::default() }
    }

    /// These tables are not left over, now or later.
    pub(super) fn spare(&self, tables: impl Iterator<Item = u64>) {
        lock(&self.finished).extend(tables);
    }

    /// The tables that were spared, with their files.
    pub(super) fn spared(&self) -> Vec<(u64, PathBuf)> {
        let tables = self.directory.join(TABLES_FOLDER);
        lock(&self.finished).iter().map(|table| (*table, tables.join(table.to_string()))).collect()
    }

    /// Removes all other files. Nobody may write a table meanwhile, and those of the manifest on disk must have been spared.
    ///
    /// # Errors
    /// Where the system refuses. The rest may be removed later.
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
