//! Cursors over sorted runs, and their merge. Scans and compactions use them.

use std::{cmp::Ordering, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{
    Error,
    block::BlockCursor,
    files::Files,
    key::{family_of, prefix_of},
    run::{Run, Table, seek_block},
};

/// A cursor reads this many data blocks through the cache. A longer scan reads ahead, and would only evict what lookups need.
const CACHED_BLOCKS: usize = 2;
/// Each further block adds this much to the next read, up to the maximum.
const READ_AHEAD_STEP: usize = 4 << 10;
const READ_AHEAD_MAX: usize = 128 << 10;

/// The bounds and direction of a scan.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScanRange<'k> {
    /// The inclusive lower bound.
    pub(crate) start: &'k [u8],
    /// The exclusive upper bound. `None` means unbounded.
    pub(crate) end: Option<&'k [u8]>,
    pub(crate) descending: bool,
}

/// A position in one run. Each move returns whether it has reached a row.
struct RunCursor<'v> {
    files: &'v Files,
    run: &'v Run,
    table: usize,
    index: BlockCursor,
    data: BlockCursor,
    blocks_read: usize,
    /// Bytes of the table that were read ahead, and their offset.
    ahead: (usize, Bytes),
}

impl<'v> RunCursor<'v> {
    fn new(files: &'v Files, run: &'v Run) -> Self {
        let (index, data) = <_>::default();
        Self { files, run, table: 0, index, data, blocks_read: 0, ahead: (0, Bytes::new()) }
    }

    fn table(&self) -> &'v Table {
        &self.run.tables[self.table]
    }

    fn open_table(&mut self, table: usize) -> Result<(), Error> {
        (self.table, self.ahead) = (table, (0, Bytes::new()));
        self.index.open(self.table().index(self.files)?)
    }

    fn open_block(&mut self, reads_ahead: bool) -> Result<(), Error> {
        let table = self.table();
        let extent = table.extent_of(&self.index)?;
        self.blocks_read += 1;
        let block = if reads_ahead && self.blocks_read > CACHED_BLOCKS {
            table.decode(self.files, extent.clone(), self.read_ahead(extent))?
        } else {
            table.cached(self.files, extent)?
        };
        self.data.open(block)
    }

    fn read_ahead(&mut self, extent: Range<usize>) -> Result<Bytes, Error> {
        let (table, (offset, bytes)) = (self.table(), &self.ahead);
        if extent.start < *offset || extent.end > offset + bytes.len() {
            let more = ((self.blocks_read - CACHED_BLOCKS) * READ_AHEAD_STEP).min(READ_AHEAD_MAX);
            let end = (extent.end + more).min(table.data_bytes as usize);
            self.ahead = (extent.start, table.read(self.files, extent.start..end)?);
        }
        Ok(self.ahead.1.slice(extent.start - self.ahead.0..extent.end - self.ahead.0))
    }

    /// Moves to the first row from `key` on.
    fn seek(&mut self, key: &[u8]) -> Result<bool, Error> {
        self.open_table(self.run.table_of(key))?;
        if seek_block(&mut self.index, key)? {
            self.open_block(true)?;
            if self.data.seek(key)? {
                return Ok(true);
            }
        }
        self.next_block()
    }

    /// Moves to the last row below `end`.
    fn seek_before(&mut self, end: Option<&[u8]>) -> Result<bool, Error> {
        self.open_table(end.map_or(self.run.tables.len() - 1, |end| self.run.table_of(end)))?;
        match end {
            Some(end) if self.index.seek(end)? => {
                self.open_block(false)?;
                self.data.seek(end)?;
                self.previous()
            }
            _ => {
                self.index.seek_end();
                self.previous_block()
            }
        }
    }

    #[inline]
    fn next(&mut self) -> Result<bool, Error> {
        Ok(self.data.next()? || self.next_block()?)
    }

    fn next_block(&mut self) -> Result<bool, Error> {
        while !self.index.next()? {
            if self.table + 1 == self.run.tables.len() {
                return Ok(false);
            }
            self.open_table(self.table + 1)?;
        }
        self.open_block(true)?;
        self.data.next()
    }

    fn previous(&mut self) -> Result<bool, Error> {
        Ok(self.data.previous()? || self.previous_block()?)
    }

    fn previous_block(&mut self) -> Result<bool, Error> {
        while !self.index.previous()? {
            let Some(table) = self.table.checked_sub(1) else { return Ok(false) };
            self.open_table(table)?;
            self.index.seek_end();
        }
        self.open_block(false)?;
        self.data.seek_end();
        self.data.previous()
    }
}

/// A table that overlaps no other run, so that a merge can keep it.
pub(super) struct DisjointTable<'v> {
    pub(super) table: &'v Table,
    pub(super) first_key: Vec<u8>,
    /// A key above all of its own.
    pub(super) end: Vec<u8>,
}

/// The newest row of each key in some runs of one family, tombstones included.
pub(super) struct MergingCursor<'v> {
    range: ScanRange<'v>,
    /// Newest first.
    cursors: Vec<RunCursor<'v>>,
    /// The cursors that are at a row of the range, each with the prefix of its key. The current one is last.
    queue: Vec<(u64, usize)>,
    /// The rows so far that a newer run has replaced.
    pub(super) shadowed_rows: u64,
}

impl<'v> MergingCursor<'v> {
    /// Moves to the first row of a range in the runs of a family, which are sorted newest first.
    pub(super) fn new(
        files: &'v Files,
        family: Option<u8>,
        runs: &'v [Arc<Run>],
        range: ScanRange<'v>,
    ) -> Result<Self, Error> {
        let prefix = |bound: &[u8]| (family_of(bound) == family).then(|| prefix_of(bound));
        let (low, high) = (prefix(range.start).unwrap_or(0), range.end.and_then(prefix).unwrap_or(u64::MAX));
        let mut merge = Self { range, cursors: Vec::new(), queue: Vec::new(), shadowed_rows: 0 };
        for run in runs.iter().filter(|run| run.overlaps(low, high)) {
            let mut cursor = RunCursor::new(files, run);
            if if range.descending { cursor.seek_before(range.end)? } else { cursor.seek(range.start)? } {
                merge.cursors.push(cursor);
                merge.enqueue(merge.cursors.len() - 1);
            }
        }
        Ok(merge)
    }

    /// The current key and value. `None`: the range has no more rows.
    #[inline]
    pub(super) fn row(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let row = &self.cursors[self.queue.last()?.1].data;
        Some((row.key(), row.value()))
    }

    /// Moves past the current key.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<(), Error> {
        let Some((prefix, current)) = self.queue.pop() else { return Ok(()) };
        while let Some((_, older)) = self.queue.pop_if(|(own, older)| {
            *own == prefix && self.cursors[*older].data.key() == self.cursors[current].data.key()
        }) {
            self.shadowed_rows += 1;
            self.step(older)?;
        }
        self.step(current)
    }

    /// Skips the table that begins with the current row, if it has at least `bytes_min` and no tombstone, and overlaps no other run. The
    /// range must be unbounded and ascending.
    #[inline]
    pub(super) fn skip_disjoint_table(
        &mut self,
        bytes_min: usize,
    ) -> Result<Option<DisjointTable<'v>>, Error> {
        let Some((&(_, current), others)) = self.queue.split_last() else { return Ok(None) };
        let cursor = &self.cursors[current];
        let is_candidate = cursor.data.is_at_first_row()
            && cursor.index.is_at_first_row()
            && cursor.run.overwrites == 0
            && cursor.table().bytes() >= bytes_min;
        if !is_candidate {
            return Ok(None);
        }
        let (table, mut last_block) = (cursor.table(), BlockCursor::default());
        last_block.open(table.index(cursor.files)?)?;
        last_block.seek_end();
        last_block.previous()?;
        if others.last().is_some_and(|(_, next)| self.cursors[*next].data.key() < last_block.key()) {
            return Ok(None);
        }
        let skipped =
            DisjointTable { table, first_key: cursor.data.key().into(), end: last_block.key().into() };
        self.queue.pop();
        self.cursors[current].index.seek_end();
        if self.cursors[current].next_block()? {
            self.enqueue(current);
        }
        Ok(Some(skipped))
    }

    #[inline]
    fn step(&mut self, number: usize) -> Result<(), Error> {
        let cursor = &mut self.cursors[number];
        if if self.range.descending { cursor.previous()? } else { cursor.next()? } {
            self.enqueue(number);
        }
        Ok(())
    }

    /// An insertion sort: there are few runs, and the largest has most of the rows.
    #[inline]
    fn enqueue(&mut self, number: usize) {
        let (ScanRange { start, end, descending }, key) = (self.range, self.cursors[number].data.key());
        if if descending { key < start } else { end.is_some_and(|end| key >= end) } {
            return;
        }
        let prefix = prefix_of(key);
        let follows = |&(other_prefix, other): &(u64, usize)| {
            let order = other_prefix.cmp(&prefix).then_with(|| self.cursors[other].data.key().cmp(key));
            (if descending { order.reverse() } else { order }).then(other.cmp(&number)) == Ordering::Greater
        };
        let place = self.queue.iter().rposition(follows).map_or(0, |later| later + 1);
        self.queue.insert(place, (prefix, number));
    }
}
