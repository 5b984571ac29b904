//! The WAL writer: appends batches, and rotates to a new segment when one is full.
//!
//! [`WalWriter`] has no thread and no clock. One `write` is one batch and one flush, for any number of groups. A group's
//! in-memory state changes only after the flush, so a failed write leaves it unchanged.

mod encoder;
#[cfg(feature = "node")]
mod scrub;
mod segment;
mod spare;
mod staging;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec,
    vec::Vec,
};
use core::{mem, ops::Range};

use kotoba_consensus::raft::{GroupMap, HardState, Position, SnapshotMeta, WriteFault};

use super::{
    BatchSequence, BootEpoch, Disk, DiskError, EntryIndex, GroupId, GroupWrite, LogId, OpenError, Place,
    Recovery, SegmentNumber, WalOptions, WriteError,
    batch::{Buffers, Destination},
    codec::{MARK_BYTES, Mark, SEGMENT_BYTES_MIN, Seal, SegmentEnd},
    flushed::{FLUSHED_FILE, FLUSHED_FILE_BYTES, Flushed},
    recovery::{RetainedSegments, recover, segment_name},
    state::GroupState,
};

use encoder::{Encoder, apply, size_of};
#[cfg(feature = "node")]
pub(super) use scrub::Scrub;
use segment::RotationError;
use spare::SPARE_SUFFIX;
pub use spare::{SpareReady, SpareRequest, prepare_spare};
pub(super) use staging::Staging;

/// The synchronous writer of a log.
#[derive(Clone, Debug)]
pub struct WalWriter<D> {
    pub(super) disk: D,
    options: WalOptions,
    pub(super) log: LogId,
    boot: BootEpoch,
    pub(super) groups: GroupMap<GroupState>,
    segment: Segment,
    files: BTreeSet<SegmentNumber>,
    retained: Option<RetainedSegments>,
    next: BatchSequence,
    buffers: Buffers,
    /// Entries copied into a new segment, to be reported in the next receipt.
    moved: Vec<(GroupId, Position, Place)>,
    spares: Vec<SpareReady>,
    spares_ordered: u64,
    /// Older segments may hold erased data, so their files are deleted and not recycled.
    first_recyclable: SegmentNumber,
    /// Whether the file for flush notes exists.
    has_note_file: bool,
    fault: Option<WriteFault>,
    counters: WalCounters,
}

/// The segment being written.
#[derive(Clone, Debug)]
struct Segment {
    number: SegmentNumber,
    name: String,
    seal: Seal,
    tail: u64,
    mirror_low: u64,
    last_mark: Mark,
    /// The oldest segment that was needed when this one was created.
    oldest: SegmentNumber,
}

/// The result of a durable write.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WriteReceipt {
    /// The locations of the written entries, and of older ones that a rotation moved.
    pub places: Vec<(GroupId, Position, Place)>,
}

/// Counters since the log was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct WalCounters {
    /// Flushes of segment files.
    pub syncs: u64,
    /// Bytes written to segment files, excluding preallocation.
    pub bytes: u64,
    /// Batches.
    pub batches: u64,
    /// Records.
    pub records: u64,
    /// Segments created.
    pub segments: u64,
}

/// A group whose entries keep old segments from being removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinnedGroup {
    /// The group.
    pub group: GroupId,
    /// The oldest segment that holds an entry of it.
    pub segment: SegmentNumber,
    /// Payload bytes of all its entries.
    pub bytes: u64,
}

impl<D: Disk> WalWriter<D> {
    /// Recovers or creates the log, and starts a new segment.
    ///
    /// # Errors
    /// If the log cannot be read, or a segment cannot be created. Acknowledged data is unchanged.
    pub fn open(disk: D, options: WalOptions) -> Result<(Self, Recovery), OpenError> {
        Self::open_with(disk, options, &BTreeSet::new())
    }

    /// Opens a log that is known to have held the `expected` groups. If the log is damaged and one of them is missing, that group
    /// is reported as damaged, now and on every later open.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with(
        mut disk: D,
        options: WalOptions,
        expected: &BTreeSet<GroupId>,
    ) -> Result<(Self, Recovery), OpenError> {
        if !(SEGMENT_BYTES_MIN..1 << 32).contains(&options.segment_bytes) {
            return Err(OpenError::SegmentBytes(options.segment_bytes));
        }
        for name in disk.list().map_err(OpenError::disk("listing its files"))? {
            if name.ends_with(SPARE_SUFFIX) {
                disk.remove(&name).map_err(OpenError::disk(format!("removing {name}")))?;
            }
        }
        let found = recover(&disk, expected)?;
        let last_boot = found.as_ref().map_or(0, |found| found.boot.0);
        let mut boot = BootEpoch(last_boot + 1);
        if mutant!(BootEpochNotIncremented) {
            boot = BootEpoch(last_boot);
        }
        let mut recovery = Recovery {
            log_id: found.as_ref().map_or(options.log_id, |found| found.log),
            created: found.is_none(),
            boot,
            next_sequence: BatchSequence(1),
            groups: BTreeMap::new(),
            damage: Vec::new(),
            torn: None,
        };
        let mut writer = Self::new(disk, options, &recovery);
        writer.has_note_file = writer.disk.length(FLUSHED_FILE) == Ok(FLUSHED_FILE_BYTES);
        let mut previous = None;
        if let Some(found) = found {
            for (id, group) in found.groups {
                recovery.groups.insert(id, group.recovered);
                writer.groups.insert(id, group.state);
            }
            recovery.damage = found.damage;
            recovery.torn = found.torn;
            writer.files = found.files;
            writer.retained = found.retained;
            writer.next = found.end.sequence.next();
            if let Some(batch) = found.unproven {
                writer.rewrite_unproven(found.end.segment, &batch)?;
            }
            previous = Some(found.end);
        }
        let last = writer.files.last().copied().max(previous.map(|end| end.segment));
        let number = last.unwrap_or_default().next();
        writer.begin_segment(number, previous, 0).map_err(|fault| {
            let error = match fault {
                RotationError::Full => DiskError::Full,
                RotationError::Failed(_, error) => error,
            };
            OpenError::Disk { action: format!("beginning segment {number}"), error }
        })?;
        recovery.next_sequence = writer.next;
        for (group, position, place) in writer.moved.drain(..) {
            if let Some(group) = recovery.groups.get_mut(&group) {
                group.index.locate(position, place);
            }
        }
        Ok((writer, recovery))
    }

    /// Rewrites and flushes a batch that may exist only in the page cache. A flush alone is not enough: after a failed `fsync`,
    /// the next one succeeds without writing the data.
    fn rewrite_unproven(&mut self, segment: SegmentNumber, batch: &Range<u64>) -> Result<(), OpenError> {
        if mutant!(RecoveryTrustsPageCache) {
            return Ok(());
        }
        let name = segment_name(segment);
        let mut bytes =
            vec![0; usize::try_from(batch.end - batch.start).expect("recovery held the batch in memory")];
        let mut result = self.disk.read_at(&name, batch.start, &mut bytes);
        if result.is_ok() && !mutant!(RecoverySyncsWithoutRewrite) {
            result = self.disk.write_at(&name, batch.start, &bytes);
        }
        self.counters.syncs += 1;
        result
            .and_then(|()| self.disk.sync_data(&name))
            .map_err(OpenError::disk(format!("making the end of {name} durable")))
    }

    fn new(disk: D, options: WalOptions, recovery: &Recovery) -> Self {
        Self {
            disk,
            options,
            log: recovery.log_id,
            boot: recovery.boot,
            groups: GroupMap::default(),
            segment: Segment {
                number: SegmentNumber(0),
                name: String::new(),
                seal: Seal::new(recovery.log_id, SegmentNumber(0)),
                tail: 0,
                mirror_low: 0,
                last_mark: Mark { sequence: BatchSequence(0), end: 0 },
                oldest: SegmentNumber(1),
            },
            files: BTreeSet::new(),
            retained: None,
            next: BatchSequence(1),
            buffers: Buffers::default(),
            moved: Vec::new(),
            spares: Vec::new(),
            spares_ordered: 0,
            first_recyclable: SegmentNumber(0),
            has_note_file: false,
            fault: None,
            counters: WalCounters::default(),
        }
    }

    /// Makes the writes durable, in order, as one atomic batch. After a [`Fault`](WriteError::Fault), recovery may or may not find the
    /// batch. After any other error, nothing has changed.
    ///
    /// # Errors
    /// See [`WriteError`]: only [`Full`](WriteError::Full) may be tried again.
    pub fn write(&mut self, writes: &[GroupWrite]) -> Result<WriteReceipt, WriteError> {
        if self.fault.is_none() {
            self.admit(&mut Staging::default(), writes)?;
        }
        self.write_admitted(writes)
    }

    /// Like `write`, for writes that were already [admitted](Self::admit) together.
    pub(super) fn write_admitted(&mut self, writes: &[GroupWrite]) -> Result<WriteReceipt, WriteError> {
        if let Some(fault) = self.fault {
            return Err(WriteError::Fault(fault));
        }
        let writes = &*self.with_successors(writes)?;
        let size = size_of(writes);
        let mut limit = self.segment.mirror_low.saturating_sub(size.mirror_bytes);
        if mutant!(SegmentFitIgnoresMirrors) {
            limit = self.segment.mirror_low;
        }
        if self.segment.tail + size.bytes > limit {
            self.roll(size.bytes + size.mirror_bytes)?;
        }
        let to = Destination {
            seal: &self.segment.seal,
            sequence: self.next,
            boot: self.boot,
            offset: self.segment.tail,
            mirror_low: self.segment.mirror_low,
        };
        let mut encoder =
            Encoder::new(to, &mut self.buffers, &self.groups, self.segment.number, writes.len());
        writes.iter().for_each(|write| encoder.write(write));
        let (records, places, chains) = encoder.finish();
        if records == 0 {
            return Ok(self.receipt(Vec::new()));
        }
        self.write_batch()?;
        self.counters.records += u64::from(records);
        let mut located = places.iter().map(|&(_, _, place)| place);
        for write in writes {
            apply(&mut self.groups, write, &chains, &mut located);
        }
        assert!(located.next().is_none(), "every written entry is indexed");
        for (group, _) in chains.iter().filter(|(_, (_, exists))| !exists) {
            self.groups.remove(group);
        }
        Ok(self.receipt(places))
    }

    /// Checks that the writes are valid after those already admitted to `staging`.
    pub(super) fn admit(&self, staging: &mut Staging, writes: &[GroupWrite]) -> Result<(), WriteError> {
        writes.iter().try_for_each(|write| staging.admit(&self.groups, write))
    }

    /// Closes the log, writing the last batch's completion mark.
    ///
    /// # Errors
    /// If the disk fails. Acknowledged writes stay durable.
    pub fn close(mut self) -> Result<D, WriteError> {
        if let Some(fault) = self.fault {
            return Err(WriteError::Fault(fault));
        }
        let mark = self.segment.last_mark;
        let bytes = mark.encode(mark.offset(), &self.segment.seal);
        self.disk
            .write_at(&self.segment.name, mark.offset(), &bytes)
            .map_err(|error| self.poison_write(&error))?;
        self.sync()?;
        Ok(self.disk)
    }

    /// The log's id.
    #[must_use]
    pub const fn log_id(&self) -> LogId {
        self.log
    }

    /// Counters since the log was opened.
    #[must_use]
    pub const fn counters(&self) -> WalCounters {
        self.counters
    }

    /// The disk.
    #[must_use]
    pub const fn disk(&self) -> &D {
        &self.disk
    }

    /// The disk, for fault injection.
    pub const fn disk_mut(&mut self) -> &mut D {
        &mut self.disk
    }

    /// The oldest needed segment and the one being written.
    #[must_use]
    pub fn segments(&self) -> (SegmentNumber, SegmentNumber) {
        (self.segment.oldest, self.segment.number)
    }

    /// A group's durable state: its hard state, its log's start, and its entries.
    #[must_use]
    pub fn durable(&self, group: GroupId) -> Option<(HardState, &SnapshotMeta, &EntryIndex)> {
        self.groups.get(&group).map(|state| (state.hard_state, &state.start, &state.index))
    }

    /// The segment and offset at which the next batch will be written.
    #[must_use]
    pub const fn tail(&self) -> (SegmentNumber, u64) {
        (self.segment.number, self.segment.tail)
    }

    /// The groups that pin segments older than the current one, oldest segment first.
    #[must_use]
    pub fn segments_pinned(&self) -> Vec<PinnedGroup> {
        self.pinned_before(self.segment.number)
    }

    fn pinned_before(&self, number: SegmentNumber) -> Vec<PinnedGroup> {
        let mut pinned: Vec<_> = self
            .groups
            .iter()
            .filter_map(|(&group, state)| {
                let segment = state.index.oldest_segment()?;
                let bytes = state.index.bytes();
                (segment < number).then_some(PinnedGroup { group, segment, bytes })
            })
            .collect();
        pinned.sort_by_key(|pinned| (pinned.segment, pinned.bytes, pinned.group));
        pinned
    }

    fn receipt(&mut self, mut places: Vec<(GroupId, Position, Place)>) -> WriteReceipt {
        if !self.moved.is_empty() {
            let written = mem::replace(&mut places, mem::take(&mut self.moved));
            places.extend(written);
        }
        WriteReceipt { places }
    }

    /// Writes and flushes the batch in `buffers`.
    fn write_batch(&mut self) -> Result<(), WriteError> {
        let segment = &self.segment;
        let name = &segment.name;
        let mirror_low = segment.mirror_low - self.buffers.mirrors.len() as u64;
        let end = segment.tail + self.buffers.batch.len() as u64;
        assert_eq!(segment.tail, segment.last_mark.end, "a batch starts where the flushed data ends");
        assert_eq!(self.next, segment.last_mark.sequence.next(), "batch sequence numbers are consecutive");
        assert!(end > segment.tail, "offsets increase within a segment");
        assert!(
            end + MARK_BYTES as u64 <= mirror_low || mutant!(SegmentFitIgnoresMirrors),
            "a batch and its trailing mark do not overlap the mirrors"
        );
        // Appending the previous batch's mark here avoids flushing another block.
        self.buffers.batch.extend_from_slice(&segment.last_mark.encode(end, &segment.seal));
        let mut written = self.disk.write_at(name, segment.tail, &self.buffers.batch);
        if written.is_ok() && !self.buffers.mirrors.is_empty() && !mutant!(HardStateMirrorNotWritten) {
            written = self.disk.write_at(name, mirror_low, &self.buffers.mirrors);
        }
        written.map_err(|error| self.poison_write(&error))?;
        if !mutant!(WalAckBeforeFsync) {
            self.sync()?;
        }
        self.segment.tail = end;
        self.segment.mirror_low = mirror_low;
        self.segment.last_mark = Mark { sequence: self.next, end: self.segment.tail };
        self.next = self.next.next();
        self.counters.batches += 1;
        self.counters.bytes += (self.buffers.batch.len() + self.buffers.mirrors.len()) as u64;
        if !mutant!(FlushMarkOnlyAtRotation) {
            self.write_flush_note();
        }
        Ok(())
    }

    /// Writes the flush note for the current tail. Errors are ignored, because an older note is still true.
    fn write_flush_note(&mut self) {
        if self.has_note_file {
            let Mark { sequence, end } = self.segment.last_mark;
            assert!(
                end <= self.segment.tail && sequence < self.next,
                "the flush note is never ahead of the log"
            );
            let end = SegmentEnd { segment: self.segment.number, offset: end, sequence };
            let flushed = Flushed { log: self.log, boot: self.boot, end };
            let _ = self.disk.write_at(FLUSHED_FILE, flushed.offset(), &flushed.encode());
        }
    }

    fn sync(&mut self) -> Result<(), WriteError> {
        assert!(self.fault.is_none(), "the log is never flushed again after a disk failure");
        self.counters.syncs += 1;
        let mut synced = self.disk.sync_data(&self.segment.name);
        if mutant!(FailedFsyncRetried) && synced.is_err() {
            synced = self.disk.sync_data(&self.segment.name);
        }
        synced.map_err(|_| self.poison(WriteFault::SyncFailed))
    }

    fn poison_write(&mut self, error: &DiskError) -> WriteError {
        match error {
            DiskError::Full => WriteError::Full,
            DiskError::NotFound | DiskError::Unreadable { .. } | DiskError::Failed(_) => {
                self.poison(WriteFault::WriteFailed)
            }
        }
    }

    fn poison(&mut self, fault: WriteFault) -> WriteError {
        self.fault = Some(fault);
        WriteError::Fault(fault)
    }
}
