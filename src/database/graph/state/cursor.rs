//! A buffered iterator over a key range, for reading several ranges in step.

use std::{collections::VecDeque, ops::ControlFlow};

use bytes::Bytes;
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};

/// Rows of the first read. Each further one doubles that, so a short page does not pay for a long read-ahead.
const ROWS_FIRST: usize = 16;
/// Limits of one read, in rows and approximate bytes.
const ROWS: usize = 256;
const BYTES: usize = 256 << 10;

pub(crate) type Row = (Vec<u8>, Bytes);

pub(crate) struct Cursor<'v> {
    view: &'v dyn ReadView,
    range: KeyRange,
    rows: VecDeque<Row>,
    read_ahead: usize,
    is_at_end: bool,
}

impl<'v> Cursor<'v> {
    pub(crate) fn new(view: &'v dyn ReadView, range: KeyRange) -> Self {
        Self { view, range, rows: VecDeque::new(), read_ahead: ROWS_FIRST, is_at_end: false }
    }

    pub(crate) fn peek(&mut self) -> Result<Option<&Row>, StoreError> {
        if self.rows.is_empty() && !self.is_at_end {
            self.fill()?;
        }
        Ok(self.rows.front())
    }

    pub(crate) fn next(&mut self) -> Result<Option<Row>, StoreError> {
        self.peek()?;
        Ok(self.rows.pop_front())
    }

    /// The next row, if its key has this prefix.
    pub(crate) fn next_with(&mut self, prefix: &[u8]) -> Result<Option<Row>, StoreError> {
        match self.peek()? {
            Some((key, _)) if key.starts_with(prefix) => self.next(),
            _ => Ok(None),
        }
    }

    /// Skips all rows before a key.
    pub(crate) fn skip_to(&mut self, key: &[u8]) {
        let is_behind = self.rows.back().is_none_or(|(last, _)| last.as_slice() < key);
        if is_behind {
            self.rows.clear();
            if *key > self.range.start[..] {
                self.range.start = key.to_vec();
            }
        }
        while self.rows.front().is_some_and(|(first, _)| first.as_slice() < key) {
            self.rows.pop_front();
        }
    }

    fn fill(&mut self) -> Result<(), StoreError> {
        let (rows, mut bytes) = (&mut self.rows, 0);
        self.is_at_end = true;
        if self.range.is_empty() {
            return Ok(());
        }
        let is_at_end = &mut self.is_at_end;
        self.view.scan(&self.range, Order::Ascending, &mut |key, row| {
            bytes += key.len() + row.len();
            rows.push_back((key.to_vec(), Bytes::copy_from_slice(row)));
            if rows.len() < self.read_ahead && bytes < BYTES {
                return ControlFlow::Continue(());
            }
            *is_at_end = false;
            ControlFlow::Break(())
        })?;
        self.read_ahead = ROWS.min(2 * self.read_ahead);
        if let Some((last, _)) = rows.back() {
            self.range = self.range.clone().after(last);
        }
        Ok(())
    }
}
