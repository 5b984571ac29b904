//! The input that waits for a stage, as rows or as column batches.

use std::collections::VecDeque;

use super::{
    Halt, Output, Row, Run,
    batch::{Batch, Column},
    entities::Detail,
    memory,
};
use crate::model::{
    error::Error,
    meter::{IN_TRANSIT, MemoryReservation, Meter, TIME_SLICE},
};

/// The factor by which the size of a chunk adapts.
const GROWTH: usize = 4;
/// Rows of the first chunk that needs entities from the graph. They may be large, and a `LIMIT` may want few.
const FIRST_FETCH_ROWS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    pub(super) rows: VecDeque<Row>,
    pub(super) batches: VecDeque<Batch>,
    pub(super) is_complete: bool,
    /// The rows to collect before the next graph request.
    request_rows_min: usize,
    /// The rows that were delivered and that the stage may still have, and their memory.
    delivered: usize,
    memory: MemoryReservation,
    batch_memory: MemoryReservation,
    /// Rows of a batch that are evaluated at a time. It adapts, so that a chunk takes less than a time slice and little memory.
    chunk: Option<usize>,
    /// The bound on that, once a chunk has run out of memory.
    chunk_max: Option<usize>,
    has_fetched: bool,
    /// The meter's work before the current chunk, which includes fetching for it.
    chunk_start: Option<u64>,
}

impl Inbox {
    /// Adds rows, when the stage is done with all that it has taken.
    pub(super) fn deliver(&mut self, rows: Vec<Row>, meter: &Meter) -> Result<(), Error> {
        self.release_taken(meter);
        self.memory.add(memory::rows_bytes(&rows, meter), IN_TRANSIT, meter)?;
        self.delivered += rows.len();
        if self.rows.is_empty() {
            self.rows = rows.into();
        } else {
            self.rows.extend(rows);
        }
        if meter.is_under_pressure() {
            self.request_rows_min = 0;
        }
        Ok(())
    }

    pub(super) fn deliver_batch(&mut self, batch: Batch, meter: &Meter) -> Result<(), Error> {
        self.release_taken(meter);
        self.batch_memory.add(batch.estimated_bytes(meter), IN_TRANSIT, meter)?;
        self.batches.push_back(batch);
        Ok(())
    }

    pub(super) fn release_taken(&mut self, meter: &Meter) {
        self.memory.release_part(self.delivered - self.rows.len(), self.delivered, meter);
        self.delivered = self.rows.len();
        if self.rows.is_empty() {
            self.rows = VecDeque::new();
        }
        if self.batches.is_empty() && self.batch_memory.bytes() > 0 {
            self.batch_memory.release(meter);
        }
    }

    pub(super) fn clear(&mut self, meter: &Meter) {
        self.rows.clear();
        self.batches.clear();
        self.release_taken(meter);
    }

    /// The next row, unless a time slice has passed since the work was `start`. Rows with large values so go in small batches.
    pub(super) fn next_in_slice(&mut self, start: u64, meter: &Meter) -> Option<Row> {
        if meter.is_slice_over(start) { None } else { self.rows.pop_front() }
    }

    /// Returns rows that were just taken.
    pub(super) fn put_back(&mut self, rows: Vec<Row>) {
        for row in rows.into_iter().rev() {
            self.rows.push_front(row);
            self.request_rows_min = 0;
        }
    }

    /// The rows for the next graph request. The first request is sent early, for consumers that want few rows. Later ones wait for larger
    /// batches, to amortize the round trip.
    pub(super) fn take_many(&mut self, max: usize) -> Option<Vec<Row>> {
        if self.rows.len() < self.request_rows_min && !self.is_complete {
            return None;
        }
        let rows = self.take(max)?;
        self.request_rows_min = max.min(rows.len() * 4);
        Some(rows)
    }

    /// The next rows, at most so many. `None`: there are none now.
    pub(super) fn take(&mut self, max: usize) -> Option<Vec<Row>> {
        let count = self.rows.len().min(max);
        (count > 0).then(|| self.rows.drain(..count).collect())
    }

    /// The stage's output when the inbox is empty.
    pub(super) fn wait(&self) -> Output {
        if self.is_complete { Output::Finished } else { Output::NeedsInput }
    }

    /// The next chunk of a batch. `is_light` tells whether the first one may be large.
    pub(super) fn take_chunk(&mut self, is_light: impl FnOnce() -> bool, run: &Run) -> Option<Batch> {
        let mut batch = self.batches.pop_front()?;
        if batch.len() > 1 {
            let rows = *self.chunk.get_or_insert_with(|| if is_light() { run.batch } else { 1 });
            if batch.len() > rows {
                self.batches.push_front(batch.split_off(rows));
            }
        }
        Some(batch)
    }

    /// Takes a chunk, and evaluates something for it. After a [`Halt`] the chunk is back in the inbox.
    pub(super) fn evaluate<T>(
        &mut self,
        is_light: impl FnOnce() -> bool,
        run: &Run,
        evaluate: impl FnOnce(&Batch) -> Result<T, Halt>,
    ) -> Result<Option<(Batch, T)>, Halt> {
        let Some(batch) = self.take_chunk(is_light, run) else { return Ok(None) };
        self.chunk_start.get_or_insert(run.meter.work());
        match evaluate(&batch) {
            Ok(result) => {
                self.adapt(batch.len(), run);
                Ok(Some((batch, result)))
            }
            Err(halt) => {
                let rows = batch.len();
                self.batches.push_front(batch);
                Err(self.on_halt(halt, rows))
            }
        }
    }

    /// Turns the next chunk of a batch into rows, with whole entities.
    pub(super) fn materialize(&mut self, run: &Run) -> Result<Vec<Row>, Halt> {
        let (rows_max, Some(front)) = (*self.chunk.get_or_insert(run.batch), self.batches.front_mut()) else {
            return Ok(Vec::new());
        };
        let has_ids = front.columns.iter().any(|column| matches!(column, Column::Entities(..)));
        if !has_ids && front.weights.is_empty() {
            return Ok(self.batches.pop_front().map(Batch::into_rows).unwrap_or_default());
        }
        let rows = front.first_copies(rows_max);
        let mut chunk = Batch { weights: Vec::new(), ..front.select(&rows) };
        self.chunk_start.get_or_insert(run.meter.work());
        if let Err(halt) = run.materialize_all(&mut chunk.columns, Detail::Whole) {
            return Err(self.on_halt(halt, rows.len()));
        }
        front.drop_copies(&rows);
        self.batches.pop_front_if(|front| front.is_empty());
        self.adapt(rows.len(), run);
        Ok(chunk.into_rows())
    }

    fn adapt(&mut self, rows: usize, run: &Run) {
        let work = run.meter.work() - self.chunk_start.take().unwrap_or(0);
        let fitting = rows * TIME_SLICE / usize::try_from(work).unwrap_or(usize::MAX).max(1);
        let grown = self.chunk.map_or(usize::MAX, |chunk| chunk.max(rows * GROWTH));
        // Fetching from other nodes is worth some time slices.
        let fitting = if self.has_fetched { fitting * GROWTH } else { fitting };
        if self.chunk.is_some() {
            self.chunk = Some(fitting.min(grown).clamp(1, self.chunk_max.unwrap_or(run.batch)));
        }
    }

    fn on_halt(&mut self, halt: Halt, rows: usize) -> Halt {
        match halt {
            Halt::Fetch if !std::mem::replace(&mut self.has_fetched, true) && rows > FIRST_FETCH_ROWS => {
                self.chunk = Some(FIRST_FETCH_ROWS);
                Halt::Retry
            }
            Halt::Error(error) if self.shrink(&error, rows) => Halt::Retry,
            halt => halt,
        }
    }

    /// Makes chunks smaller if one of so many rows has run out of memory. Returns whether it is worth trying again.
    pub(super) fn shrink(&mut self, error: &Error, rows: usize) -> bool {
        let can_shrink = error.code == Error::MEMORY && rows > 1;
        if can_shrink {
            self.chunk_max = Some(rows.div_ceil(GROWTH * GROWTH));
            (self.chunk, self.chunk_start) = (self.chunk_max, None);
        }
        can_shrink
    }

    /// The rows of the chunk that comes next, at most.
    pub(super) fn chunk_rows(&self) -> usize {
        self.chunk.unwrap_or(1)
    }
}
