//! Sorted runs in a temporary file, and their merge.

use std::{collections::VecDeque, ops::Range};

use super::{
    Run,
    batch::Batch,
    ordering::{RowOf, SortOrder},
};
use crate::model::{
    error::Error,
    meter::{BYTES_PER_UNIT, MemoryReservation, TIME_SLICE, VALUE_BYTES},
    temporary::TemporaryFile,
};

/// Runs that are merged at a time.
const FAN_IN: usize = 32;
/// The part of a statement's memory that an operator may keep under pressure, and that a merge takes.
const SHARE: usize = 8;
/// Bytes of a decoded frame, at most.
const FRAME_BYTES_MAX: usize = 1 << 20;

impl Run {
    /// Whether an operator that holds so many bytes should move rows to a temporary file.
    pub(super) fn should_spill(&self, bytes: usize) -> bool {
        self.temporary_files.is_some()
            && bytes > self.meter.bytes_max() / SHARE
            && self.meter.is_under_pressure()
    }
}

/// The byte ranges of a run's frames, each an encoded batch.
type Frames = VecDeque<Range<u64>>;

#[derive(Debug)]
pub(super) struct RunFile {
    file: Box<dyn TemporaryFile>,
    operator: &'static str,
    length: u64,
    runs: Vec<Frames>,
    /// The run that is being written, its next frame, and the cost of that.
    frames: Frames,
    frame: Batch,
    cost: usize,
}

impl RunFile {
    pub(super) fn create(operator: &'static str, run: &Run) -> Result<Self, Error> {
        // The statement is about to block its thread.
        run.meter.tick(TIME_SLICE)?;
        let file =
            run.temporary_files.as_ref().expect("only a statement with temporary files spills").create()?;
        let (runs, frames, frame) = Default::default();
        Ok(Self { file, operator, length: 0, runs, frames, frame, cost: 0 })
    }

    pub(super) fn push(&mut self, (batch, row): RowOf<'_>, run: &Run) -> Result<(), Error> {
        self.frame.push_from(batch, row);
        self.cost += self.frame.cost(self.frame.len() - 1, &run.meter);
        if is_full(self.cost, run) { self.write_frame(run) } else { Ok(()) }
    }

    fn write_frame(&mut self, run: &Run) -> Result<(), Error> {
        let _buffer = run.meter.reserve(std::mem::take(&mut self.cost) * BYTES_PER_UNIT, self.operator)?;
        let bytes = postcard::to_vec(&std::mem::take(&mut self.frame)).expect("plain data always encodes");
        self.file.append(&bytes)?;
        self.frames.push_back(self.length..self.length + bytes.len() as u64);
        self.length += bytes.len() as u64;
        Ok(())
    }

    pub(super) fn end_run(&mut self, run: &Run) -> Result<(), Error> {
        if !self.frame.is_empty() {
            self.write_frame(run)?;
        }
        self.runs.push(std::mem::take(&mut self.frames));
        Ok(())
    }

    fn read_frame(&mut self, frame: &Range<u64>, run: &Run) -> Result<Batch, Error> {
        let length = (frame.end - frame.start) as usize;
        let _buffer = run.meter.reserve(length, self.operator)?;
        let mut bytes = vec![0; length];
        self.file.read_at(frame.start, &mut bytes)?;
        let damaged = |_| {
            Error::run(
                Error::DATABASE,
                "",
                "A temporary file was changed while it was in use: check the disk",
            )
        };
        postcard::from_bytes(&bytes).map_err(damaged)
    }
}

/// Whether rows of this cost fill a frame.
fn is_full(cost: usize, run: &Run) -> bool {
    cost * 2 * VALUE_BYTES >= FRAME_BYTES_MAX.min(run.meter.bytes_max() / SHARE / FAN_IN)
}

/// A stable merge of the runs of a file.
#[derive(Debug)]
pub(super) struct Merge {
    file: RunFile,
    readers: Vec<Reader>,
    /// The readers that have a row, the one with the first row last.
    queue: Vec<usize>,
}

#[derive(Debug, Default)]
struct Reader {
    frames: Frames,
    frame: Batch,
    row: usize,
    memory: MemoryReservation,
}

impl Merge {
    pub(super) fn new(file: RunFile, order: &SortOrder, run: &Run) -> Result<Self, Error> {
        let mut merge = Self { file, readers: Vec::new(), queue: Vec::new() };
        while merge.file.runs.len() > bound!(FAN_IN, 2) {
            let mut longer = RunFile::create(merge.file.operator, run)?;
            for runs in std::mem::take(&mut merge.file.runs).chunks(bound!(FAN_IN, 2)) {
                merge.open(runs.to_vec(), order, run)?;
                while merge.pop(order, run, |row| longer.push(row, run))? {}
                longer.end_run(run)?;
            }
            merge.file = longer;
        }
        let runs = std::mem::take(&mut merge.file.runs);
        merge.open(runs, order, run).map(|()| merge)
    }

    fn open(&mut self, runs: Vec<Frames>, order: &SortOrder, run: &Run) -> Result<(), Error> {
        self.readers = runs.into_iter().map(|frames| Reader { frames, ..Reader::default() }).collect();
        (0..self.readers.len()).try_for_each(|reader| self.enqueue(reader, order, run))
    }

    /// Gives a reader its place in the queue, if it has another row.
    fn enqueue(&mut self, number: usize, order: &SortOrder, run: &Run) -> Result<(), Error> {
        let reader = &mut self.readers[number];
        if reader.row == reader.frame.len() {
            (reader.frame, reader.row) = (Batch::default(), 0);
            reader.memory.release(&run.meter);
            let Some(frame) = reader.frames.pop_front() else { return Ok(()) };
            reader.frame = self.file.read_frame(&frame, run)?;
            reader.frame.retain(
                0..reader.frame.len(),
                0,
                &mut reader.memory,
                self.file.operator,
                &run.meter,
            )?;
        }
        let row = |reader: usize| (&self.readers[reader].frame, self.readers[reader].row);
        let (mut low, mut high) = (0, self.queue.len());
        while low < high {
            let (middle, other) = (low.midpoint(high), self.queue[low.midpoint(high)]);
            match order.compare(row(other), row(number), run)?.then(other.cmp(&number)).is_gt() {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        self.queue.insert(low, number);
        run.meter.tick(8)
    }

    /// Shows the first row. Returns false if there is none.
    fn pop(
        &mut self,
        order: &SortOrder,
        run: &Run,
        show: impl FnOnce(RowOf<'_>) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let Some(number) = self.queue.pop() else { return Ok(false) };
        let reader = &mut self.readers[number];
        show((&reader.frame, reader.row))?;
        reader.row += 1;
        self.enqueue(number, order, run).map(|()| true)
    }

    /// The next rows. None at the end.
    pub(super) fn next(&mut self, order: &SortOrder, run: &Run) -> Result<Batch, Error> {
        let (mut batch, mut cost) = (Batch::default(), 0);
        while batch.len() < run.batch && !is_full(cost, run) {
            let take = |(source, row): RowOf<'_>| {
                batch.push_from(source, row);
                cost += source.cost(row, &run.meter);
                Ok(())
            };
            if !self.pop(order, run, take)? {
                break;
            }
        }
        Ok(batch)
    }
}
