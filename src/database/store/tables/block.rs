//! A block: sorted rows with prefix-compressed keys. Data blocks and index blocks have this format.
//!
//! A row is three varints (shared key bytes, further key bytes, value length + 1 or 0 for a tombstone), the further key bytes and the
//! value. At a *restart point* a key shares nothing, so a binary search can begin there. The block ends with their offsets and their
//! count, as u32.

use std::ops::Range;

use bytes::Bytes;

use super::{Error, key::shared_bytes};

/// Most keys are shorter, so a cursor allocates once.
const KEY_BYTES: usize = 96;

/// Encodes a block.
pub(super) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    restart_interval: usize,
    /// The rows until the next restart point.
    until_restart: usize,
    last_key: Vec<u8>,
}

#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take_varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *bytes.split_off_first()?;
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

impl BlockBuilder {
    pub(super) const fn new(restart_interval: usize) -> Self {
        Self {
            bytes: Vec::new(),
            restarts: Vec::new(),
            restart_interval,
            until_restart: 0,
            last_key: Vec::new(),
        }
    }

    /// The size of the rows so far.
    pub(super) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The key that was added last, also in an earlier block.
    pub(super) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    #[inline]
    pub(super) fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        let shared = if self.until_restart == 0 {
            self.restarts.push(u32::try_from(self.bytes.len()).expect("a block is smaller than 4 GiB"));
            self.until_restart = self.restart_interval;
            0
        } else {
            shared_bytes(&self.last_key, key)
        };
        self.until_restart -= 1;
        for number in [shared, key.len() - shared, value.map_or(0, |value| value.len() + 1)] {
            put_varint(&mut self.bytes, number);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value.unwrap_or_default());
        key.clone_into(&mut self.last_key);
    }

    /// Passes the block to `write`, and begins the next.
    pub(super) fn finish<T>(&mut self, write: impl FnOnce(&[u8]) -> T) -> T {
        let count = self.restarts.len() as u32;
        self.bytes.extend(self.restarts.drain(..).chain([count]).flat_map(u32::to_le_bytes));
        let written = write(&self.bytes);
        self.bytes.clear();
        self.until_restart = 0;
        written
    }
}

/// A position in a block. Each move returns whether it has reached a row.
#[derive(Default)]
pub(super) struct BlockCursor {
    block: Bytes,
    /// Where the rows end and the restart points begin.
    end: usize,
    /// The bytes of the current row.
    row: Range<usize>,
    key: Vec<u8>,
    /// `None` is a tombstone.
    value_bytes: Option<usize>,
}

fn malformed() -> Error {
    Error::damaged("a block is malformed")
}

/// Splits a row into the length of its shared key, its further key bytes, the length of its value, and its own length.
#[inline]
fn split_row(row: &[u8]) -> Option<(usize, &[u8], Option<usize>, usize)> {
    let mut rest = row;
    let (shared, further) = (take_varint(&mut rest)?, take_varint(&mut rest)?);
    let value_bytes = take_varint(&mut rest)?.checked_sub(1);
    let (key, rest) = rest.split_at_checked(further)?;
    let rest = rest.get(value_bytes.unwrap_or(0)..)?;
    Some((shared, key, value_bytes, row.len() - rest.len()))
}

impl BlockCursor {
    /// Moves before the first row of another block.
    pub(super) fn open(&mut self, block: Bytes) -> Result<(), Error> {
        let end = block
            .split_last_chunk()
            .and_then(|(rest, count)| rest.len().checked_sub(4 * u32::from_le_bytes(*count) as usize));
        (self.end, self.block, self.row) = (end.ok_or_else(malformed)?, block, 0..0);
        self.key.clear();
        self.key.reserve(KEY_BYTES);
        Ok(())
    }

    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    #[inline]
    pub(super) const fn is_at_first_row(&self) -> bool {
        self.row.start == 0
    }

    /// `None` is a tombstone.
    #[inline]
    pub(super) fn value(&self) -> Option<&[u8]> {
        self.value_bytes.map(|bytes| &self.block[self.row.end - bytes..self.row.end])
    }

    /// A small value is copied, so that it does not keep its block in memory.
    pub(super) fn owned_value(&self) -> Option<Bytes> {
        self.value().map(|value| match 2 * value.len() < self.block.len() {
            true => Bytes::copy_from_slice(value),
            false => self.block.slice_ref(value),
        })
    }

    #[inline]
    pub(super) fn next(&mut self) -> Result<bool, Error> {
        let start = self.row.end;
        if start >= self.end {
            (self.row, self.value_bytes) = (self.end..self.end, None);
            return Ok(false);
        }
        let row = split_row(&self.block[start..self.end]).filter(|(shared, ..)| *shared <= self.key.len());
        let (shared, further, value_bytes, bytes) = row.ok_or_else(malformed)?;
        self.key.truncate(shared);
        self.key.extend_from_slice(further);
        (self.row, self.value_bytes) = (start..start + bytes, value_bytes);
        Ok(true)
    }

    /// Moves to the previous row, or from the end to the last one.
    pub(super) fn previous(&mut self) -> Result<bool, Error> {
        let start = self.row.start;
        if start == 0 {
            return Ok(false);
        }
        self.restart_at_last(|offset| offset < start);
        while self.next()? && self.row.end < start {}
        if self.row.start < start { Ok(true) } else { Err(malformed()) }
    }

    /// Moves to the first row from `key` on, or else to the end.
    pub(super) fn seek(&mut self, key: &[u8]) -> Result<bool, Error> {
        let (block, end) = (std::mem::take(&mut self.block), self.end);
        let is_before = |offset| block.get(offset..end).and_then(split_row).is_some_and(|row| row.1 <= key);
        let offset = last_restart(&block, end, is_before);
        (self.block, self.row) = (block, offset..offset);
        while self.next()? {
            if *self.key >= *key {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves behind the last row.
    pub(super) const fn seek_end(&mut self) {
        (self.row, self.value_bytes) = (self.end..self.end, None);
    }

    fn restart_at_last(&mut self, is_before: impl Fn(usize) -> bool) {
        let offset = last_restart(&self.block, self.end, is_before);
        self.row = offset..offset;
    }
}

/// The offset of the last restart point that is before a target, or else of the first row.
fn last_restart(block: &[u8], end: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let offset = |bytes: &[u8; 4]| u32::from_le_bytes(*bytes) as usize;
    let (restarts, _) = block[end..block.len() - 4].as_chunks();
    restarts[..restarts.partition_point(|restart| is_before(offset(restart)))].last().map_or(0, offset)
}

#[cfg(test)]
mod tests {
    use proptest::{collection, option, prelude::*};

    use super::*;

    fn row_of(cursor: &BlockCursor) -> (Vec<u8>, Option<Vec<u8>>) {
        (cursor.key().to_vec(), cursor.owned_value().map(Vec::from))
    }

    proptest! {
        #[test]
        fn a_cursor_matches_an_ordered_map(
            rows in collection::btree_map(collection::vec(0_u8..3, 0..20), option::of(collection::vec(any::<u8>(), 0..300)), 1..60),
            sought in collection::vec(0_u8..3, 0..4),
            interval in 1_usize..17,
        ) {
            let (mut builder, mut cursor) = (BlockBuilder::new(interval), BlockCursor::default());
            rows.iter().for_each(|(key, value)| builder.add(key, value.as_deref()));
            cursor.open(builder.finish(Bytes::copy_from_slice)).unwrap();

            let (mut after, mut is_valid) = (Vec::new(), cursor.seek(&sought).unwrap());
            while is_valid {
                after.push(row_of(&cursor));
                is_valid = cursor.next().unwrap();
            }
            cursor.seek(&sought).unwrap();
            let before = Vec::from_iter(std::iter::from_fn(|| cursor.previous().unwrap().then(|| row_of(&cursor))));
            let mut rows = rows;
            prop_assert_eq!(after, Vec::from_iter(rows.split_off(&sought)));
            prop_assert_eq!(before, Vec::from_iter(rows.into_iter().rev()));
        }
    }
}
