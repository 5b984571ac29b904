//! Sorted runs and their tables, and point lookups in them.
//!
//! A *run* holds rows of one column family of one group, in key order. It consists of *tables* of a few megabytes. A table is an extent
//! of a file: its data blocks, one index block, and the pages of its filter. Small tables share a file.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    Error,
    block::{BlockCursor, take_varint},
    files::{FileId, Files},
    filter::{LINE_BYTES, PAGE_BYTES, Probe},
    frame::{self, Address, TRAILER_BYTES},
    key::{GroupKey, prefix_of},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    /// The id of the oldest flush whose rows it holds. It identifies the run within its family.
    pub(super) since: u64,
    pub(super) rows: u64,
    /// How many rows are tombstones, or may replace a row of an older run.
    pub(super) overwrites: u64,
    /// The [prefixes](prefix_of) of its first and last key.
    pub(super) bounds: [[u8; 8]; 2],
    /// The groups that it was cloned from, while it may hold their rows that are deleted in this group. Their erasures must merge it too.
    pub(super) sources: BTreeSet<GroupKey>,
    /// At least one.
    pub(super) tables: Vec<Table>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) id: u64,
    pub(super) file: FileId,
    pub(super) offset: u64,
    pub(super) data_bytes: u32,
    pub(super) index_bytes: u32,
    /// The size of the filter without the trailers of its pages.
    pub(super) filter_bytes: u32,
    /// A key above those of the previous table, and not above its own. It is empty for the first table.
    pub(super) start: Box<[u8]>,
}

impl Run {
    pub(super) fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes() as u64).sum()
    }

    /// Whether it may have a key with a prefix in this inclusive range.
    pub(super) fn overlaps(&self, low: u64, high: u64) -> bool {
        let [first, last] = self.bounds.map(u64::from_be_bytes);
        first <= high && low <= last
    }

    /// The number of the table that would hold a key.
    pub(super) fn table_of(&self, key: &[u8]) -> usize {
        self.tables.partition_point(|table| *table.start <= *key).saturating_sub(1)
    }

    /// Looks a key up. `Some(None)` is a tombstone.
    pub(super) fn get(
        &self,
        files: &Files,
        key: &[u8],
        probe: Probe,
    ) -> Result<Option<Option<Bytes>>, Error> {
        let (table, prefix) = (&self.tables[self.table_of(key)], prefix_of(key));
        if !self.overlaps(prefix, prefix) || !table.may_hold(files, probe)? {
            return Ok(None);
        }
        let mut cursor = BlockCursor::default();
        cursor.open(table.index(files)?)?;
        if !seek_block(&mut cursor, key)? {
            return Ok(None);
        }
        cursor.open(table.cached(files, table.extent_of(&cursor)?)?)?;
        Ok((cursor.seek(key)? && cursor.key() == key).then(|| cursor.owned_value()))
    }
}

/// Moves an index cursor to the data block that would hold a key. An index key is above all keys of its block.
pub(super) fn seek_block(index: &mut BlockCursor, key: &[u8]) -> Result<bool, Error> {
    Ok(index.seek(key)? && (index.key() != key || index.next()?))
}

impl Table {
    pub(super) const fn place(&self) -> (FileId, u64) {
        (self.file, self.offset)
    }

    pub(super) fn bytes(&self) -> usize {
        let filter_bytes = self.filter_bytes as usize;
        self.filter_offset() + filter_bytes + filter_bytes.div_ceil(PAGE_BYTES) * TRAILER_BYTES
    }

    fn filter_offset(&self) -> usize {
        self.data_bytes as usize + self.index_bytes as usize
    }

    /// Reads a part of the table.
    pub(super) fn read(&self, files: &Files, extent: Range<usize>) -> Result<Bytes, Error> {
        files.read(self.file, self.offset + extent.start as u64, extent.len())
    }

    /// The payload of a frame, given the result of reading it. A bad frame is repaired and read again.
    pub(super) fn decode(
        &self,
        files: &Files,
        extent: Range<usize>,
        frame: Result<Bytes, Error>,
    ) -> Result<Bytes, Error> {
        let address = Address { table: self.id, offset: extent.start };
        if let Some(payload) = frame.ok().and_then(|frame| frame::decode(frame, address)) {
            return Ok(payload);
        }
        let offset = self.offset + extent.start as u64;
        files.repair(self.file, offset..offset + extent.len() as u64)?;
        frame::decode(self.read(files, extent)?, address).ok_or_else(|| {
            let path = files.path(self.file);
            Error::damaged(format!("{} has a wrong checksum for the block at byte {offset}", path.display()))
        })
    }

    /// The payload of a frame, through the block cache.
    pub(super) fn cached(&self, files: &Files, extent: Range<usize>) -> Result<Bytes, Error> {
        let address = Address { table: self.id, offset: extent.start };
        if let Some(block) = files.blocks.get(&address) {
            return Ok(block);
        }
        let block = self.decode(files, extent.clone(), self.read(files, extent))?;
        files.blocks.insert(address, block.clone());
        Ok(block)
    }

    pub(super) fn index(&self, files: &Files) -> Result<Bytes, Error> {
        self.cached(files, self.data_bytes as usize..self.filter_offset())
    }

    /// The data block that an index cursor is at.
    pub(super) fn extent_of(&self, index: &BlockCursor) -> Result<Range<usize>, Error> {
        let parse = |mut value: &[u8]| {
            let (offset, bytes) = (take_varint(&mut value)?, take_varint(&mut value)?);
            Some(offset..offset + bytes).filter(|extent| extent.end <= self.data_bytes as usize)
        };
        index.value().and_then(parse).ok_or_else(|| Error::damaged("an index is malformed"))
    }

    fn may_hold(&self, files: &Files, probe: Probe) -> Result<bool, Error> {
        let line = probe.offset(self.filter_bytes as usize);
        let start = self.filter_offset() + line / PAGE_BYTES * (PAGE_BYTES + TRAILER_BYTES);
        let page = self.cached(files, start..self.bytes().min(start + PAGE_BYTES + TRAILER_BYTES))?;
        let line = page.get(line % PAGE_BYTES..).and_then(<[u8]>::first_chunk::<LINE_BYTES>);
        Ok(probe.is_in(line.ok_or_else(|| Error::damaged("a filter is malformed"))?))
    }
}
