//! The external merge sort that `ORDER BY`, grouping and `DISTINCT` share. With a limit it is a top-k.

use super::{
    Run,
    batch::Batch,
    ordering::{Place, RowOf, SortOrder},
    spill::{Merge, RunFile},
};
use crate::model::{error::Error, meter::MemoryReservation};

/// Bytes of a row's place while it is sorted.
const PLACE_BYTES: usize = 48;
/// Rows below which a batch takes in the next one.
const SMALL_BATCH_ROWS: usize = 64;

#[derive(Debug)]
pub(super) struct Sorter {
    pub(super) order: SortOrder,
    operator: &'static str,
    /// Rows that are wanted for each origin.
    limit: u64,
    batches: Vec<Batch>,
    rows: usize,
    /// The rows at which those beyond the limit are dropped.
    prune_at: usize,
    /// For each origin that has enough rows, the last one. Rows that sort behind it are not wanted.
    cutoffs: Vec<Option<Place>>,
    memory: MemoryReservation,
    file: Option<RunFile>,
    output: Option<Sorted>,
}

#[derive(Debug)]
enum Sorted {
    InMemory(std::vec::IntoIter<Place>),
    Merged(Merge),
}

impl Sorter {
    pub(super) fn new(order: SortOrder, operator: &'static str) -> Self {
        Self::top(order, operator, u64::MAX)
    }

    pub(super) fn top(order: SortOrder, operator: &'static str, limit: u64) -> Self {
        let prune_at = usize::try_from(limit).unwrap_or(usize::MAX);
        let (batches, cutoffs, memory) = Default::default();
        Self { order, operator, limit, batches, rows: 0, prune_at, cutoffs, memory, file: None, output: None }
    }

    /// The last wanted row of an origin so far, once there are enough.
    pub(super) fn cutoff(&self, origin: u32) -> Option<RowOf<'_>> {
        let (batch, row) = (*self.cutoffs.get(origin as usize)?)?;
        Some((&self.batches[batch as usize], row as usize))
    }

    pub(super) fn push(&mut self, mut batch: Batch, run: &Run) -> Result<(), Error> {
        if !self.cutoffs.is_empty() {
            let mut wanted = Vec::new();
            for (row, origin) in batch.origins.iter().enumerate() {
                let cutoff = self.cutoff(*origin);
                if cutoff.map_or(Ok(true), |last| {
                    Ok::<_, Error>(self.order.compare((&batch, row), last, run)?.is_lt())
                })? {
                    wanted.push(row as u32);
                }
            }
            batch = batch.keep(&wanted);
        }
        self.append(batch, run)?;
        if self.rows >= self.prune_at.max(1) {
            self.prune(run)?;
        }
        if run.should_spill(self.memory.bytes()) { self.spill(run) } else { Ok(()) }
    }

    fn append(&mut self, batch: Batch, run: &Run) -> Result<(), Error> {
        self.rows += batch.len();
        let start = match self.batches.last_mut() {
            _ if batch.is_empty() => return Ok(()),
            Some(last)
                if batch.len() < SMALL_BATCH_ROWS
                    && last.len() < SMALL_BATCH_ROWS
                    && !last.has_constants() =>
            {
                (0..batch.len()).for_each(|row| last.push_from(&batch, row));
                last.len() - batch.len()
            }
            _ => {
                self.batches.push(batch);
                0
            }
        };
        let last = &self.batches[self.batches.len() - 1];
        last.retain(start..last.len(), PLACE_BYTES, &mut self.memory, self.operator, &run.meter)
    }

    /// The places of the wanted rows, sorted.
    fn sorted(&self, run: &Run) -> Result<Vec<Place>, Error> {
        let (mut places, mut origin, mut before) = (self.order.sort(&self.batches, run)?, 0, 0_u64);
        places.retain(|(batch, row)| {
            let (batch, row) = (&self.batches[*batch as usize], *row as usize);
            if std::mem::replace(&mut origin, batch.origins[row]) != batch.origins[row] {
                before = 0;
            }
            let is_wanted = before < self.limit || self.limit == u64::MAX;
            before = before.saturating_add(batch.weight(row));
            is_wanted
        });
        Ok(places)
    }

    fn gather(&self, places: &[Place]) -> Batch {
        if let Some(&(first, _)) = places.first()
            && places.iter().all(|(batch, _)| *batch == first)
        {
            return self.batches[first as usize].select(&Vec::from_iter(places.iter().map(|(_, row)| *row)));
        }
        let mut gathered = Batch::default();
        places
            .iter()
            .for_each(|&(batch, row)| gathered.push_from(&self.batches[batch as usize], row as usize));
        gathered
    }

    /// Drops the rows beyond the limit.
    fn prune(&mut self, run: &Run) -> Result<(), Error> {
        let kept = self.gather(&self.sorted(run)?);
        self.clear(run);
        let mut seen = 0_u64;
        for (row, origin) in kept.origins.iter().enumerate() {
            seen = kept.weight(row).saturating_add(if row > 0 && kept.origins[row - 1] == *origin {
                seen
            } else {
                0
            });
            if seen >= self.limit {
                self.cutoffs.resize(*origin as usize, None);
                self.cutoffs.push(Some((0, row as u32)));
            }
        }
        self.prune_at = self.prune_at.max(2 * kept.len());
        self.append(kept, run)
    }

    fn clear(&mut self, run: &Run) {
        (self.batches, self.cutoffs, self.rows) = (Vec::new(), Vec::new(), 0);
        self.memory.release(&run.meter);
    }

    /// Writes the rows in memory to a temporary file, as a sorted run.
    fn spill(&mut self, run: &Run) -> Result<(), Error> {
        let places = self.sorted(run)?;
        let mut file = self.file.take().map_or_else(|| RunFile::create(self.operator, run), Ok)?;
        places
            .into_iter()
            .try_for_each(|(batch, row)| file.push((&self.batches[batch as usize], row as usize), run))?;
        file.end_run(run)?;
        self.file = Some(file);
        self.clear(run);
        Ok(())
    }

    /// The next rows in order, after the last push. With a limit there may be more than it allows.
    pub(super) fn next(&mut self, run: &Run) -> Result<Option<Batch>, Error> {
        let mut output = match self.output.take() {
            Some(output) => output,
            None if self.file.is_none() => Sorted::InMemory(self.sorted(run)?.into_iter()),
            None => {
                self.spill(run)?;
                Sorted::Merged(Merge::new(
                    self.file.take().expect("a run was just written"),
                    &self.order,
                    run,
                )?)
            }
        };
        let batch = match &mut output {
            Sorted::InMemory(places) => {
                // Rows that were pushed in order leave a batch at a time.
                let next = &places.as_slice()[..places.len().min(run.batch)];
                let together =
                    next.chunk_by(|a, b| a.0 == b.0).next().filter(|rows| rows.len() >= SMALL_BATCH_ROWS);
                let count = together.unwrap_or(next).len();
                let batch = self.gather(&next[..count]);
                places.by_ref().take(count).for_each(drop);
                if places.len() == 0 {
                    self.clear(run);
                }
                batch
            }
            Sorted::Merged(merge) => merge.next(&self.order, run)?,
        };
        self.output = Some(output);
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }
}
