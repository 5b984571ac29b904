//! A stable external merge sort of byte records.
//!
//! Records are buffered up to a budget, sorted, and appended as a *run* to an unnamed temporary file, which disappears with the
//! process. Reading merges the runs. In memory and on disk a record is `key length u32 · value length u32 · key · value`.

use std::{
    cmp::Ordering,
    collections::{BinaryHeap, binary_heap::PeekMut},
    fs::File,
    io::{self, BufWriter, Write as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use kotoba_base::limits::{SORT_BUFFER_BYTES, SORT_RUNS_MAX};

const LENGTHS_BYTES: usize = 8;
/// Bytes of a run that are read or written at a time.
const IO_BYTES: usize = 64 << 10;

/// When a [`Sorter`] spills, and how many runs it merges at once.
#[derive(Clone, Copy, Debug)]
pub struct SortLimits {
    buffer_bytes: usize,
    runs_max: usize,
}

impl SortLimits {
    /// The limits of the product.
    pub const DEFAULT: Self = Self { buffer_bytes: SORT_BUFFER_BYTES, runs_max: SORT_RUNS_MAX };
    /// For unit tests: little data spills, and is merged in several passes.
    pub const TINY: Self = Self { buffer_bytes: 2048, runs_max: 3 };
}

/// Collects records to be read in the order of their keys. Equal keys keep the order of their arrival.
#[derive(Debug)]
pub struct Sorter {
    directory: PathBuf,
    limits: SortLimits,
    buffer: Buffer,
    spill: Option<Spill>,
}

/// A cursor over sorted records.
#[derive(Debug)]
pub struct Sorted(Source);

#[derive(Debug)]
enum Source {
    Memory { buffer: Buffer, next: usize },
    Disk { file: File, runs: Vec<Range<u64>>, merge: Merge },
}

impl Sorter {
    /// Creates a sorter that spills into `directory`.
    pub fn new(directory: &Path, limits: SortLimits) -> Self {
        Self { directory: directory.into(), limits, buffer: Buffer::default(), spill: None }
    }

    /// Adds a record, whose key and value are given in parts.
    ///
    /// # Errors
    /// If a run cannot be written.
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) -> io::Result<()> {
        let record_bytes = LENGTHS_BYTES + length(key) + length(value) + size_of::<Slot>();
        if self.buffer.bytes() + record_bytes > self.limits.buffer_bytes {
            self.spill()?;
        }
        if self.buffer.bytes() > IO_BYTES {
            self.buffer.reserve(self.limits.buffer_bytes);
        }
        self.buffer.push(key, value);
        Ok(())
    }

    /// Returns a cursor at the smallest key.
    ///
    /// # Errors
    /// If the runs cannot be written or read.
    pub fn finish(mut self) -> io::Result<Sorted> {
        if self.spill.is_some() {
            self.spill()?;
        }
        let Some(spill) = self.spill else {
            self.buffer.sort();
            return Ok(Sorted(Source::Memory { buffer: self.buffer, next: 0 }));
        };
        drop(self.buffer);
        let (mut file, mut runs) = spill.finish()?;
        while runs.len() > self.limits.runs_max {
            let mut longer = Spill::new(&self.directory)?;
            for runs in runs.chunks(self.limits.runs_max) {
                let mut merge = Merge::new(&file, runs)?;
                while let Some(record) = merge.record() {
                    longer.write(record)?;
                    merge.advance(&file)?;
                }
                longer.end_run();
            }
            (file, runs) = longer.finish()?;
        }
        let merge = Merge::new(&file, &runs)?;
        Ok(Sorted(Source::Disk { file, runs, merge }))
    }

    fn spill(&mut self) -> io::Result<()> {
        let spill = match &mut self.spill {
            Some(spill) => spill,
            none => none.insert(Spill::new(&self.directory)?),
        };
        self.buffer.sort();
        for slot in self.buffer.slots.drain(..) {
            spill.write(first_record(&self.buffer.records[slot.offset..]))?;
        }
        spill.end_run();
        self.buffer.records.clear();
        Ok(())
    }
}

impl Sorted {
    /// The key and value at the cursor; `None` at the end.
    pub fn peek(&self) -> Option<(&[u8], &[u8])> {
        match &self.0 {
            Source::Memory { buffer, next } => {
                buffer.slots.get(*next).map(|slot| split(&buffer.records[slot.offset..]))
            }
            Source::Disk { merge, .. } => merge.record().map(split),
        }
    }

    /// Moves to the next record.
    ///
    /// # Errors
    /// If a run cannot be read.
    pub fn advance(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Source::Memory { next, .. } => *next += 1,
            Source::Disk { file, merge, .. } => merge.advance(file)?,
        }
        Ok(())
    }

    /// Moves back to the smallest key.
    ///
    /// # Errors
    /// If a run cannot be read.
    pub fn rewind(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Source::Memory { next, .. } => *next = 0,
            Source::Disk { file, runs, merge } => *merge = Merge::new(file, runs)?,
        }
        Ok(())
    }
}

fn length(parts: &[&[u8]]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// The lengths of key and value of the record that `bytes` begins with.
fn lengths(bytes: &[u8]) -> (usize, usize) {
    let both = u64::from_le_bytes(*bytes.first_chunk().expect("a record begins with its lengths"));
    (both as u32 as usize, (both >> 32) as usize)
}

fn first_record(bytes: &[u8]) -> &[u8] {
    let (key, value) = lengths(bytes);
    &bytes[..LENGTHS_BYTES + key + value]
}

fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    first_record(bytes)[LENGTHS_BYTES..].split_at(lengths(bytes).0)
}

/// The first bytes of a key, padded with zeros. It decides most comparisons without reading the record.
type Prefix = (u64, u64);

fn prefix(key: &[u8]) -> Prefix {
    let (mut padded, length) = ([0; 16], key.len().min(16));
    padded[..length].copy_from_slice(&key[..length]);
    let number = u128::from_be_bytes(padded);
    ((number >> 64) as u64, number as u64)
}

#[derive(Debug, Default)]
struct Buffer {
    records: Vec<u8>,
    slots: Vec<Slot>,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    prefix: Prefix,
    offset: usize,
}

impl Buffer {
    fn bytes(&self) -> usize {
        self.records.len() + size_of_val(&self.slots[..])
    }

    /// Untouched pages cost nothing, whereas growth by doubling would leave as much again with the allocator.
    fn reserve(&mut self, bytes: usize) {
        self.records.reserve_exact(bytes.saturating_sub(self.records.len()));
        self.slots
            .reserve_exact((bytes / (LENGTHS_BYTES + size_of::<Slot>())).saturating_sub(self.slots.len()));
    }

    fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) {
        let offset = self.records.len();
        for parts in [key, value] {
            let bytes = u32::try_from(length(parts)).expect("a record is bounded by the size of an entity");
            self.records.extend_from_slice(&bytes.to_le_bytes());
        }
        key.iter().chain(value).for_each(|part| self.records.extend_from_slice(part));
        self.slots.push(Slot { prefix: prefix(split(&self.records[offset..]).0), offset });
    }

    fn sort(&mut self) {
        let key = |slot: &Slot| split(&self.records[slot.offset..]).0;
        self.slots.sort_unstable_by_key(|slot| slot.prefix);
        for tied in self.slots.chunk_by_mut(|left, right| left.prefix == right.prefix) {
            tied.sort_unstable_by(|left, right| {
                key(left).cmp(key(right)).then(left.offset.cmp(&right.offset))
            });
        }
    }
}

/// Runs that are being written, one after the other.
#[derive(Debug)]
struct Spill {
    file: BufWriter<File>,
    runs: Vec<Range<u64>>,
    bytes: u64,
}

impl Spill {
    fn new(directory: &Path) -> io::Result<Self> {
        let file = BufWriter::with_capacity(IO_BYTES, tempfile::tempfile_in(directory)?);
        Ok(Self { file, runs: Vec::new(), bytes: 0 })
    }

    fn write(&mut self, record: &[u8]) -> io::Result<()> {
        self.bytes += record.len() as u64;
        self.file.write_all(record)
    }

    fn end_run(&mut self) {
        self.runs.push(self.runs.last().map_or(0, |last| last.end)..self.bytes);
    }

    fn finish(self) -> io::Result<(File, Vec<Range<u64>>)> {
        Ok((self.file.into_inner()?, self.runs))
    }
}

/// The runs that have records left, the one with the smallest key on top.
#[derive(Debug)]
struct Merge(BinaryHeap<Run>);

impl Merge {
    fn new(file: &File, runs: &[Range<u64>]) -> io::Result<Self> {
        let mut heap = BinaryHeap::with_capacity(runs.len());
        for unread in runs.iter().filter(|run| !run.is_empty()).cloned() {
            let mut run = Run { prefix: Prefix::default(), window: Vec::new(), offset: 0, unread };
            run.load(file)?;
            heap.push(run);
        }
        Ok(Self(heap))
    }

    fn record(&self) -> Option<&[u8]> {
        self.0.peek().map(|run| first_record(run.rest()))
    }

    fn advance(&mut self, file: &File) -> io::Result<()> {
        let Some(mut run) = self.0.peek_mut() else { return Ok(()) };
        let next = run.offset + first_record(run.rest()).len();
        if next == run.window.len() && run.unread.is_empty() {
            PeekMut::pop(run);
            return Ok(());
        }
        run.offset = next;
        // The heap would compare a record that is not there.
        run.load(file).inspect_err(|_| drop(PeekMut::pop(run)))
    }
}

/// A run that is being read. Its current record is at `offset` in `window`.
#[derive(Debug)]
struct Run {
    prefix: Prefix,
    window: Vec<u8>,
    offset: usize,
    unread: Range<u64>,
}

impl Run {
    fn rest(&self) -> &[u8] {
        &self.window[self.offset..]
    }

    /// Brings the whole current record into the window.
    fn load(&mut self, file: &File) -> io::Result<()> {
        self.fill(file, LENGTHS_BYTES)?;
        let (key, value) = lengths(self.rest());
        self.fill(file, LENGTHS_BYTES + key + value)?;
        self.prefix = prefix(split(self.rest()).0);
        Ok(())
    }

    fn fill(&mut self, file: &File, needed: usize) -> io::Result<()> {
        let held = self.rest().len();
        if held >= needed {
            return Ok(());
        }
        let more = (self.unread.end - self.unread.start).min((needed.max(IO_BYTES) - held) as u64);
        if held + (more as usize) < needed {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a temporary file is damaged"));
        }
        self.window.copy_within(std::mem::take(&mut self.offset).., 0);
        self.window.resize(held + more as usize, 0);
        file.read_exact_at(&mut self.window[held..], self.unread.start)?;
        self.unread.start += more;
        Ok(())
    }
}

impl Ord for Run {
    /// Reversed for the max-heap. Of equal keys, that of the earlier run comes first.
    fn cmp(&self, other: &Self) -> Ordering {
        let tie = || (split(other.rest()).0, other.unread.end).cmp(&(split(self.rest()).0, self.unread.end));
        other.prefix.cmp(&self.prefix).then_with(tie)
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Run {}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn it_agrees_with_a_stable_sort_in_memory(
            records in vec((prop_oneof![vec(0..2_u8, 0..4), vec(0..1_u8, 15..19)], 0..2_u8, 0..400_usize), 0..400),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let (mut sorter, mut expected) = (Sorter::new(directory.path(), SortLimits::TINY), Vec::new());
            for (number, (key, last, size)) in records.into_iter().enumerate() {
                // Some are larger than the buffer, and than what is read at a time.
                let padding = vec![7; if size < 4 { IO_BYTES + size } else { size / 8 }];
                sorter.push(&[&key, &[last]], &[&number.to_le_bytes(), &padding]).unwrap();
                prop_assert!(sorter.buffer.slots.len() == 1 || sorter.buffer.bytes() <= sorter.limits.buffer_bytes);
                expected.push(([&key[..], &[last]].concat(), [&number.to_le_bytes()[..], &padding].concat()));
            }
            expected.sort_by(|left, right| left.0.cmp(&right.0));
            let mut sorted = sorter.finish().unwrap();
            prop_assert!(!matches!(&sorted.0, Source::Disk { runs, .. } if runs.len() > 3), "too many runs");
            for _ in 0..2 {
                for (key, value) in &expected {
                    prop_assert!(sorted.peek() == Some((key, value)));
                    sorted.advance().unwrap();
                }
                prop_assert!(sorted.peek().is_none());
                sorted.rewind().unwrap();
            }
            prop_assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        }
    }
}
