//! Removes duplicates, for `DISTINCT` and for aggregates of distinct values.
//!
//! Keys are hashed while they fit in memory. From then on rows with unknown keys are set aside, and deduplicated by sorting.

use super::{
    Halt, Output, Run, Stage, State,
    batch::{Batch, Column},
    keys::{KeyTable, absent_rows, first_rows},
    ordering::SortOrder,
    sorter::Sorter,
};
use crate::{model::error::Error, plan::Slot};

#[derive(Debug)]
pub(super) struct Deduplicator {
    operator: &'static str,
    table: KeyTable,
    /// The rows that were set aside, by key. Their batches begin with the keys and a sequence number.
    overflow: Option<Sorter>,
    sequence: i64,
    /// The first row of each of those keys, by sequence number.
    late: Option<Sorter>,
}

impl Deduplicator {
    pub(super) fn new(operator: &'static str) -> Self {
        Self { operator, table: KeyTable::default(), overflow: None, sequence: 0, late: None }
    }

    /// The rows that are the first of their key and origin, unless they come [`late`](Self::next_late).
    pub(super) fn admit(&mut self, mut batch: Batch, keys: &[Column], run: &Run) -> Result<Batch, Error> {
        batch.weights.clear();
        let known = self.table.len() as u32;
        let numbers = self.table.assign(&batch.origins, keys, self.operator, &run.meter)?;
        if !self.table.is_frozen {
            self.table.is_frozen = run.should_spill(self.table.memory.bytes());
            return Ok(batch.keep(&first_rows(&numbers, known)));
        }
        let rows = absent_rows(&numbers);
        let (mut aside, end) = (batch.select(&rows), self.sequence + rows.len() as i64);
        let sequence = Column::Integers((std::mem::replace(&mut self.sequence, end)..end).collect());
        aside.columns.splice(0..0, keys.iter().map(|key| key.select(&rows)).chain([sequence]));
        let overflow = self
            .overflow
            .get_or_insert_with(|| Sorter::new(SortOrder::ascending(0..keys.len()), self.operator));
        overflow.push(aside, run).map(|()| Batch::default())
    }

    /// The next of the remaining first rows, after the last call of [`Self::admit`].
    pub(super) fn next_late(&mut self, run: &Run) -> Result<Option<Batch>, Error> {
        self.table.clear(&run.meter);
        if let Some(mut overflow) = self.overflow.take() {
            let (late, mut previous) =
                (self.late.insert(Sorter::new(SortOrder::ascending([0]), self.operator)), None);
            while let Some(batch) = overflow.next(run)? {
                let mut firsts = batch.select(&key_starts(&batch, &mut previous, &overflow.order, run)?);
                firsts.columns.drain(..overflow.order.0.len());
                late.push(firsts, run)?;
            }
        }
        let Some(mut batch) = self.late.as_mut().map_or(Ok(None), |late| late.next(run))? else {
            return Ok(None);
        };
        batch.columns.remove(0);
        Ok(Some(batch))
    }
}

/// The rows of a sorted batch at which a new key begins. `previous` carries the last row to the next call.
pub(super) fn key_starts(
    batch: &Batch,
    previous: &mut Option<Batch>,
    order: &SortOrder,
    run: &Run,
) -> Result<Vec<u32>, Error> {
    let mut starts = Vec::new();
    for row in 0..batch.len() {
        let before = row
            .checked_sub(1)
            .map(|before| (batch, before))
            .or(previous.as_ref().map(|previous| (previous, 0)));
        if before
            .map_or(Ok(true), |before| order.compare(before, (batch, row), run).map(|found| found.is_ne()))?
        {
            starts.push(row as u32);
        }
    }
    *previous = Some(batch.slice(batch.len() - 1..batch.len()));
    Ok(starts)
}

impl Stage {
    pub(super) fn distinct(&mut self, slots: &[Slot], run: &Run) -> Result<Output, Halt> {
        if let State::New = self.state {
            self.state = State::Distinct(Box::new(Deduplicator::new("DISTINCT")));
        }
        let State::Distinct(seen) = &mut self.state else { return Ok(Output::Finished) };
        Ok(match self.inbox.batches.pop_front() {
            Some(batch) => {
                let keys: Vec<Column> = slots.iter().map(|slot| batch.column(*slot).clone()).collect();
                Output::Batch(seen.admit(batch, &keys, run)?)
            }
            None if self.inbox.is_complete => seen.next_late(run)?.map_or(Output::Finished, Output::Batch),
            None => Output::NeedsInput,
        })
    }
}
