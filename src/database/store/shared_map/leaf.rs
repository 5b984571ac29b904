//! A leaf of the map: a slotted page of sorted rows.

use std::ops::Range;

use bytes::Bytes;

use super::row::{Row, head};

/// Rows per leaf: few enough that a copy on write costs less than the change that caused it.
pub(super) const ROWS_MAX: usize = 64;

#[derive(Clone, Copy, Default)]
struct Slot {
    head: u32,
    record: u32,
}

#[derive(Clone)]
pub(super) struct Leaf {
    len: usize,
    /// In order of their keys.
    slots: [Slot; ROWS_MAX],
    /// Records in insertion order, including those of deleted rows.
    records: Vec<u8>,
    /// Bytes of the live records.
    used: usize,
    large: Vec<Bytes>,
}

impl Leaf {
    /// A leaf with capacity for twice the rows' size.
    pub(super) fn of<'r>(rows: impl Iterator<Item = Row<'r>> + Clone) -> Self {
        Self::with_room(rows, 4)
    }

    /// A leaf with capacity for `halves / 2` times the rows' size.
    pub(super) fn with_room<'r>(rows: impl Iterator<Item = Row<'r>> + Clone, halves: usize) -> Self {
        let bytes: usize = rows.clone().map(|row| row.record_bytes()).sum();
        let records = Vec::with_capacity(bytes * halves / 2);
        let mut leaf =
            Self { len: 0, slots: [Slot::default(); ROWS_MAX], records, used: 0, large: Vec::new() };
        rows.for_each(|row| leaf.insert(leaf.len, row));
        leaf
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether the leaf must split before it takes the row. Growing it would copy just as much.
    pub(super) fn is_full_for(&self, row: &Row<'_>) -> bool {
        self.len == ROWS_MAX || (self.len >= ROWS_MAX * 3 / 4 && !self.has_room_for(row))
    }

    fn has_room_for(&self, row: &Row<'_>) -> bool {
        self.records.len() + row.record_bytes() <= self.records.capacity()
    }

    /// The key's index, or its insertion point.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let (slots, head) = (&self.slots[..self.len], u32::from_be_bytes(head(key)));
        // Unlike a binary search this fetches all cache lines at once.
        let first = slots.iter().filter(|slot| slot.head < head).count();
        let same_head = slots[first..].iter().take_while(|slot| slot.head == head).count();
        let found = slots[first..][..same_head].binary_search_by(|&slot| self.read(slot).0.key.cmp(key));
        found.map(|at| first + at).map_err(|at| first + at)
    }

    pub(super) fn row(&self, at: usize) -> Row<'_> {
        self.read(self.slots[at]).0
    }

    pub(super) fn rows(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = Row<'_>> + Clone {
        range.map(|at| self.row(at))
    }

    #[inline]
    fn read(&self, slot: Slot) -> (Row<'_>, Option<usize>) {
        Row::read(&self.records[slot.record as usize..], &self.large)
    }

    pub(super) fn insert(&mut self, at: usize, row: Row<'_>) {
        let has_garbage = self.used < self.records.len();
        if has_garbage && !self.has_room_for(&row) || self.large.len() == 2 * ROWS_MAX {
            self.compact();
        }
        let record = u32::try_from(self.records.len()).expect("a leaf is smaller than 4 GiB");
        self.slots.copy_within(at..self.len, at + 1);
        self.slots[at] = Slot { head: u32::from_be_bytes(head(row.key)), record };
        row.write(&mut self.large, |piece| self.records.extend_from_slice(piece));
        self.len += 1;
        self.used += row.record_bytes();
    }

    /// Replaces the row that has the same key.
    pub(super) fn replace(&mut self, at: usize, row: Row<'_>) {
        let (before, large) = self.read(self.slots[at]);
        if large.is_none() && before.record_bytes() == row.record_bytes() && self.large.len() < 2 * ROWS_MAX {
            return row.overwrite(&mut self.large, &mut self.records[self.slots[at].record as usize..]);
        }
        self.remove(at);
        self.insert(at, row);
    }

    pub(super) fn remove(&mut self, at: usize) {
        let (row, large) = self.read(self.slots[at]);
        let bytes = row.record_bytes();
        if let Some(place) = large {
            self.large[place] = Bytes::new();
        }
        self.slots.copy_within(at + 1..self.len, at);
        self.len -= 1;
        self.used -= bytes;
        if self.used < self.records.capacity() / 6 {
            self.compact();
        }
    }

    fn compact(&mut self) {
        *self = Self::of(self.rows(0..self.len));
    }
}
