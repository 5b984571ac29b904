//! Segment rotation. A new segment starts with its header, a checkpoint of every group, and copies of the few entries that would
//! otherwise pin old segments.

use alloc::{collections::BTreeMap, vec::Vec};

use kotoba_consensus::raft::{GroupMap, Position, WriteFault};

use super::{Segment, WalWriter, encoder::place_of};
use crate::wal::{
    Damage, Disk, DiskError, Entry, GroupId, Place, PlannedRead, SegmentNumber, WriteError,
    batch::{BatchBuilder, Buffers, Destination, Link, record_bytes},
    codec::{
        BATCH_HEADER_BYTES, Chain, Checkpoint, DATA_START, HEADER_OFFSETS, MIRROR_BYTES, Mark, RecordKind,
        Seal, SegmentEnd, SegmentHeader,
    },
    flushed::{FLUSHED_FILE, FLUSHED_FILE_BYTES},
    reader::read_entries,
    recovery::segment_name,
    state::GroupState,
};

/// A group's entries are rewritten when they pin a segment this much older than the newest.
const REWRITE_AGE: u32 = 2;
/// Lengths of segments are multiples of this.
pub(super) const SEGMENT_UNIT: u64 = 4096;

impl<D: Disk> WalWriter<D> {
    /// Rotates to a new segment with at least `room` free bytes.
    pub(super) fn roll(&mut self, room: u64) -> Result<(), WriteError> {
        let Mark { sequence, end } = self.segment.last_mark;
        let previous = SegmentEnd { segment: self.segment.number, offset: end, sequence };
        self.begin_segment(self.segment.number.next(), Some(previous), room).map_err(|error| match error {
            RotationError::Full => WriteError::Full,
            RotationError::Failed(fault, _) => self.poison(fault),
        })
    }

    /// Creates a segment. Its header and checkpoint are flushed before the file is renamed, so every named segment has them.
    pub(super) fn begin_segment(
        &mut self,
        number: SegmentNumber,
        previous: Option<SegmentEnd>,
        room: u64,
    ) -> Result<(), RotationError> {
        assert!(self.fault.is_none(), "no segment is created after a disk failure");
        assert!(number > self.segment.number, "segment numbers increase");
        assert!(self.files.last() < Some(&number), "a new segment never replaces an existing one");
        assert!(
            previous.is_none_or(|end| end.segment < number && end.sequence.next() == self.next),
            "a segment continues the batch sequence of an older one"
        );
        let rewrites = self.choose_rewrites(number);
        let size = self.checkpoint_size(&rewrites);
        let needed = DATA_START + size + room + SEGMENT_UNIT;
        let spare = self.take_spare(needed.max(self.options.segment_bytes))?;
        let length = spare.length;
        let oldest = self.oldest_needed(number, &rewrites);
        assert!(oldest <= number, "the segment being written is always needed");
        let seal = Seal::new(self.log, number);
        let to = Destination {
            seal: &seal,
            sequence: self.next,
            boot: self.boot,
            offset: DATA_START,
            mirror_low: length,
        };
        let header =
            SegmentHeader { log: self.log, segment: number, oldest, boot: self.boot, length, previous };
        let (records, moved) = write_checkpoint(to, &mut self.buffers, &self.groups, &rewrites, number);
        let mark = Mark { sequence: self.next, end: DATA_START + self.buffers.batch.len() as u64 };
        assert!(
            mark.end + room + self.buffers.mirrors.len() as u64 <= length,
            "a new segment has room for its checkpoint and the pending write"
        );
        let name = segment_name(number);
        if !self.has_note_file {
            // The segment's `sync_dir` also covers this file. If the disk is full, the next rotation retries.
            self.has_note_file = self.disk.create_zeroed(FLUSHED_FILE, FLUSHED_FILE_BYTES).is_ok();
        }
        self.write_segment(&spare.name, &name, &header, mark, &seal).inspect_err(|_| {
            // The file is not part of the log yet. If this fails, the next start removes it.
            let _ = self.disk.remove(&spare.name);
        })?;

        for (id, state) in self.groups.iter_mut() {
            // The checkpoint and each rewritten entry took a number in the group's chain.
            let mut rewritten = rewrites.get(id).map_or(0, |entries| entries.len() as u64);
            if mutant!(RewriteKeepsSequenceNumber) {
                rewritten = 0;
            }
            state.chain = Chain(state.chain.0.wrapping_add(1 + rewritten));
        }
        for &(group, position, place) in &moved {
            let state = self.groups.get_mut(&group).expect("a rewritten group exists");
            state.index.locate(position, place);
        }
        if !mutant!(MovedEntriesNotReported) {
            self.moved.extend(moved);
        }
        self.counters.records += u64::from(records);
        self.counters.batches += 1;
        self.counters.segments += 1;
        self.counters.bytes += (self.buffers.batch.len() + self.buffers.mirrors.len()) as u64;
        let mirror_low = length - self.buffers.mirrors.len() as u64;
        self.segment = Segment { number, name, seal, tail: mark.end, mirror_low, last_mark: mark, oldest };
        self.next = self.next.next();
        self.write_flush_note();
        // Flush this note, so that the loss of this segment is detected even if later notes are lost. If the flush fails, a power
        // failure only leaves an older note.
        if !mutant!(FlushMarkNotSynced) {
            let _ = self.disk.sync_data(FLUSHED_FILE);
        }
        if !mutant!(NewSegmentsNeverDeleted) {
            self.files.insert(number);
        }
        self.retire_old();
        Ok(())
    }

    /// Writes and flushes a new segment, and renames it into place.
    fn write_segment(
        &mut self,
        spare: &str,
        name: &str,
        header: &SegmentHeader,
        mark: Mark,
        seal: &Seal,
    ) -> Result<(), RotationError> {
        let failed = |error| match error {
            DiskError::Full => RotationError::Full,
            error => RotationError::Failed(WriteFault::WriteFailed, error),
        };
        for offset in HEADER_OFFSETS {
            self.disk.write_at(spare, offset, &header.encode()).map_err(failed)?;
        }
        self.disk.write_at(spare, mark.offset(), &mark.encode(mark.offset(), seal)).map_err(failed)?;
        self.disk.write_at(spare, DATA_START, &self.buffers.batch).map_err(failed)?;
        if !self.buffers.mirrors.is_empty() {
            let low = header.length - self.buffers.mirrors.len() as u64;
            self.disk.write_at(spare, low, &self.buffers.mirrors).map_err(failed)?;
        }
        self.counters.syncs += 1;
        let unsynced = |error| RotationError::Failed(WriteFault::SyncFailed, error);
        if !mutant!(SegmentRenamedBeforeFsync) {
            self.disk.sync_data(spare).map_err(unsynced)?;
        }
        self.disk.rename(spare, name).map_err(unsynced)?;
        if mutant!(SegmentDirectoryNotSynced) {
            return Ok(());
        }
        self.disk.sync_dir().map_err(unsynced)
    }

    /// Chooses the groups whose entries are copied into the next segment, because few entries pin an old one.
    fn choose_rewrites(&self, number: SegmentNumber) -> BTreeMap<GroupId, Vec<Entry>> {
        let mut rewrites = BTreeMap::new();
        let mut room = self.options.rewrite_bytes_max;
        for pinned in self.pinned_before(number) {
            let state = &self.groups[&pinned.group];
            let records = state.index.len() as u64 * record_bytes(0) + pinned.bytes;
            let young = pinned.segment.0.saturating_add(REWRITE_AGE) > number.0;
            if young || records > room || state.damage.is_some() || !state.index.damaged().is_empty() {
                continue;
            }
            // Unreadable entries stay in place. The error is reported when they are next read.
            if let Some(entries) = self.read_all(pinned.group, state) {
                room -= records;
                rewrites.insert(pinned.group, entries);
            }
        }
        rewrites
    }

    fn read_all(&self, group: GroupId, state: &GroupState) -> Option<Vec<Entry>> {
        let range = state.index.range(state.index.base().index.next(), state.index.last().index);
        let reads: Vec<_> =
            range.map(|(position, place)| PlannedRead::of(position, place)).collect::<Option<_>>()?;
        read_entries(&self.disk, self.log, group, &reads).ok()
    }

    fn checkpoint_size(&self, rewrites: &BTreeMap<GroupId, Vec<Entry>>) -> u64 {
        let checkpoints = self.groups.values().map(|state| {
            let payload = checkpoint_of(state, false).encode();
            record_bytes(payload.len()) + MIRROR_BYTES as u64
        });
        let entries = rewrites.values().flatten().map(|entry| record_bytes(entry.payload.len()));
        BATCH_HEADER_BYTES as u64 + checkpoints.sum::<u64>() + entries.sum::<u64>()
    }

    pub(super) fn oldest_needed(
        &self,
        number: SegmentNumber,
        rewrites: &BTreeMap<GroupId, Vec<Entry>>,
    ) -> SegmentNumber {
        let kept = self.groups.iter().filter(|(group, _)| !rewrites.contains_key(group));
        let mut oldest = kept.filter_map(|(_, state)| state.index.oldest_segment()).min().unwrap_or(number);
        if mutant!(RotationDropsLiveSegments) {
            oldest = number;
        }
        match self.retained {
            // While a damaged segment is needed, so are the older ones that compensate for it.
            Some(retained) if oldest <= retained.damaged => oldest.min(retained.oldest),
            Some(_) | None => oldest,
        }
    }

    /// Recycles or deletes the segments that are no longer needed.
    fn retire_old(&mut self) {
        while let Some(&file) = self.files.first() {
            // A failure is retried at the next rotation.
            if file >= self.segment.oldest || self.retire(file).is_err() {
                return;
            }
            self.files.pop_first();
        }
    }
}

/// Why a segment could not be created.
pub(super) enum RotationError {
    Full,
    Failed(WriteFault, DiskError),
}

fn checkpoint_of(state: &GroupState, entries_follow: bool) -> Checkpoint {
    let mut checkpoint = Checkpoint {
        hard_state: state.hard_state,
        start: state.start.clone(),
        entries_follow,
        damage: state.damage.map(Damage::to_words),
    };
    if mutant!(SegmentRotationForgetsVote) {
        checkpoint.hard_state.vote = None;
    }
    checkpoint
}

fn write_checkpoint(
    to: Destination<'_>,
    buffers: &mut Buffers,
    groups: &GroupMap<GroupState>,
    rewrites: &BTreeMap<GroupId, Vec<Entry>>,
    number: SegmentNumber,
) -> (u32, Vec<(GroupId, Position, Place)>) {
    let mut builder = BatchBuilder::new(to, buffers);
    let mut moved = Vec::new();
    for (&group, state) in groups.iter() {
        if mutant!(RotationOmitsEmptyGroups) && state.index.is_empty() {
            continue;
        }
        let entries = rewrites.get(&group);
        let mut link = Link { group, chain: state.chain.next(), first: false };
        let payload = checkpoint_of(state, entries.is_some()).encode();
        builder.mirrored(link, RecordKind::Checkpoint(state.index.last()), &payload, state.hard_state);
        for entry in entries.into_iter().flatten() {
            link.chain = link.chain.next();
            let offset = builder.entry(link, entry);
            moved.push((group, entry.position(), place_of(number, offset, entry)));
        }
    }
    (builder.finish(), moved)
}
