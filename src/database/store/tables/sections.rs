//! Validates the section count in the table of contents at the end of each table file.
//!
//! `lsm-tree` allocates memory for the claimed number of sections before it verifies the checksum. One flipped bit there would
//! abort the process at every start.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
};

use lsm_tree::file::TABLES_FOLDER;

/// The magic number that precedes the count.
const MAGIC: [u8; 4] = *b"TOC!";
/// A table has a handful.
const SECTIONS_MAX: u32 = 1 << 10;

/// Checks that no table claims too many sections. `lsm-tree` detects all other damage.
///
/// # Errors
/// If a table does, or a file operation fails.
pub(super) fn check(directory: &Path) -> io::Result<()> {
    let tables = directory.join(TABLES_FOLDER);
    if !fs::exists(&tables)? {
        return Ok(());
    }
    for entry in fs::read_dir(tables)? {
        let path = entry?.path();
        let is_table = path.file_name().and_then(|name| name.to_str()?.parse::<u64>().ok()).is_some();
        if is_table && claimed(&mut File::open(&path)?)? > SECTIONS_MAX {
            let cause = format!("the end of {} is not what was written", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
        }
    }
    Ok(())
}

/// The claimed number of sections, or zero without a table of contents, as in an unfinished table.
fn claimed(table: &mut File) -> io::Result<u32> {
    let length = table.metadata()?.len();
    let mut word_at = |place| {
        let mut word = [0; 8];
        table.seek(SeekFrom::Start(place))?;
        table.read_exact(&mut word).map(|()| word)
    };
    // The last 16 bytes are the offset and length of the table of contents.
    let Some(end) = length.checked_sub(16) else { return Ok(0) };
    let place = u64::from_le_bytes(word_at(end)?);
    if place > end {
        return Ok(0);
    }
    let [magic @ .., a, b, c, d] = word_at(place)?;
    Ok(if magic == MAGIC { u32::from_le_bytes([a, b, c, d]) } else { 0 })
}
