//! Converts tables of format 1, which releases 0.2.0 and 0.2.1 wrote with the library `lsm-tree`.
//!
//! They are in the highest-numbered folder of the store's directory. A key there begins with the number of a *space* in place of its
//! group, and space 0 maps groups to spaces. The old tables count until their folder is renamed, so an interrupted conversion starts over.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use lsm_tree::{
    AbstractTree as _, AnyTree, Config, Guard as _, SeqNo, SequenceNumberCounter,
    file::{CURRENT_VERSION_FILE, TABLES_FOLDER},
};
use xxhash_rust::xxh3::xxh3_128;

use crate::tables::{DAMAGED, Directory, Error, StoreBuilder, TablesOptions};

/// The folder of converted tables, until it is deleted.
const CONVERTED: &str = "converted";
/// The key prefix of the rows that give each group's space.
const SPACES: [u8; 5] = [0, 0, 0, 0, 1];
/// The rows between two reports of progress.
const PROGRESS_ROWS: usize = 4_000_000;
/// A table has a handful of sections.
const SECTIONS_MAX: u32 = 1 << 10;

/// Converts the old tables of a directory, if it has any. `before_switch` runs while they are still complete.
pub(crate) fn convert<E: From<Error>>(
    directory: &Directory,
    options: &TablesOptions,
    before_switch: impl FnOnce() -> Result<(), E>,
) -> Result<(), E> {
    let failed = Error::of_io("convert its tables");
    let Some(old) = latest_folder(&directory.path).map_err(&failed)? else { return Ok(()) };
    let is_complete = copy_rows(&open(&old)?, StoreBuilder::new(directory, options)?)?;
    before_switch()?;
    let kept = directory.path.join(if is_complete { CONVERTED } else { DAMAGED });
    fs::rename(&old, &kept).and_then(|()| File::open(&directory.path)?.sync_all()).map_err(&failed)?;
    if is_complete {
        fs::remove_dir_all(kept).map_err(failed)?;
    } else {
        tracing::error!("the damaged tables of the graph store are kept in {}", kept.display());
    }
    Ok(())
}

/// Whether a directory has old tables.
pub(crate) fn exist(directory: &Directory) -> Result<bool, Error> {
    Ok(latest_folder(&directory.path).map_err(Error::of_io("open"))?.is_some())
}

/// The folder of the current old tables. Removes those that are obsolete, unfinished or converted.
fn latest_folder(directory: &Path) -> io::Result<Option<PathBuf>> {
    let number = |path: &Path| path.file_name()?.to_str()?.parse::<u64>().ok();
    let mut folders =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    folders.retain(|path| path.is_dir() && !path.ends_with(DAMAGED));
    folders.sort_by_key(|path| number(path));
    let latest = folders.pop_if(|path| number(path).is_some());
    if !folders.is_empty() {
        // A killed process may have left the rename of the converted folder unflushed.
        File::open(directory)?.sync_all()?;
    }
    folders.into_iter().try_for_each(fs::remove_dir_all).map(|()| latest)
}

fn failed(error: lsm_tree::Error) -> Error {
    let action = "convert its tables";
    match error {
        // With `InvalidInput` the library has sought a trailer before the start of a truncated file.
        lsm_tree::Error::Io(error) if error.kind() != io::ErrorKind::InvalidInput => {
            Error::of_io(action)(error)
        }
        error => Error::Damaged { action, cause: error.to_string() },
    }
}

fn open(folder: &Path) -> Result<AnyTree, Error> {
    check(folder).map_err(Error::of_io("convert its tables"))?;
    Config::new(folder, SequenceNumberCounter::default(), SequenceNumberCounter::default())
        .open()
        .map_err(failed)
}

/// Makes the checks that the library omits. It never verifies its manifest's checksum, takes a missing manifest for an empty tree, and
/// allocates memory for a table's sections before it has verified their count.
fn check(folder: &Path) -> io::Result<()> {
    let damaged =
        |path: &Path| io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", path.display()));
    let (current, tables) = (folder.join(CURRENT_VERSION_FILE), folder.join(TABLES_FOLDER));
    let tables = if fs::exists(&tables)? { Vec::from_iter(fs::read_dir(tables)?) } else { Vec::new() };
    if tables.is_empty() && !fs::exists(&current)? {
        return Ok(());
    }
    let found = fs::read(&current)?;
    let (number, checksum) = found.split_first_chunk().ok_or_else(|| damaged(&current))?;
    let manifest = folder.join(format!("v{}", u64::from_le_bytes(*number)));
    if checksum != [&xxh3_128(&fs::read(&manifest)?).to_le_bytes()[..], &[0]].concat() {
        return Err(damaged(&manifest));
    }
    for path in tables {
        let path = path?.path();
        if path.is_file() && claimed_sections(&mut File::open(&path)?)? > SECTIONS_MAX {
            return Err(damaged(&path));
        }
    }
    Ok(())
}

/// The count in a table of contents, or zero without one, as in an unfinished table.
fn claimed_sections(table: &mut File) -> io::Result<u32> {
    let length = table.metadata()?.len();
    let mut word_at = |offset| {
        let mut word = [0; 8];
        table.seek(SeekFrom::Start(offset))?;
        table.read_exact(&mut word).map(|()| word)
    };
    // The last 16 bytes are the offset and length of the table of contents.
    let Some(end) = length.checked_sub(16) else { return Ok(0) };
    let offset = u64::from_le_bytes(word_at(end)?);
    if offset > end {
        return Ok(0);
    }
    let [magic @ .., a, b, c, d] = word_at(offset)?;
    Ok(if magic == *b"TOC!" { u32::from_le_bytes([a, b, c, d]) } else { 0 })
}

/// Returns whether every group was readable. The others are left out, so their replicas fetch them from other nodes.
fn copy_rows(old: &AnyTree, mut builder: StoreBuilder<'_>) -> Result<bool, Error> {
    let rows =
        |prefix: Vec<u8>| old.prefix(prefix, SeqNo::MAX, None).map(|row| row.into_inner().map_err(failed));
    let (total, mut done, mut damaged) = (old.approximate_len(), 0_usize, Vec::new());
    tracing::info!("converting the graph store to this version's format: about {total} rows");
    for space in rows(SPACES.to_vec()) {
        let (group, space) = space?;
        // A value is little-endian, and a key big-endian.
        let (group, space) = (&group[SPACES.len()..], Vec::from_iter(space.iter().rev().copied()));
        let mut key = group.to_vec();
        let copied = rows(space.clone()).try_for_each(|row| {
            let (old_key, value) = row?;
            key.truncate(group.len());
            key.extend_from_slice(&old_key[space.len()..]);
            done += 1;
            if done.is_multiple_of(PROGRESS_ROWS) {
                tracing::info!("converting the graph store: {} % done", (100 * done / total.max(1)).min(99));
            }
            builder.add(&key, &value)
        });
        match copied {
            Err(error @ Error::Damaged { .. }) => {
                tracing::error!(
                    "a group of the graph store is damaged, and needs its state from another node: {error}"
                );
                damaged.push(group.to_vec());
            }
            copied => copied?,
        }
    }
    builder.finish(&damaged)?;
    tracing::info!("converted the graph store: {done} rows");
    Ok(damaged.is_empty())
}

#[cfg(test)]
mod tests;
