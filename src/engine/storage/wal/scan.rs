//! Scans one segment batch by batch, resynchronizing after damaged ranges.

use alloc::{
    borrow::{Cow, ToOwned},
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};
use core::ops::Range;

use kotoba_base::InsertAll as _;

use super::{
    BatchSequence, DamageKind, DiskError, GroupId, ReadDisk, SegmentNumber,
    codec::{
        ALIGNMENT, BATCH_HEADER_BYTES, BatchHeader, DATA_START, MARK_OFFSETS, MIRROR_BYTES, Mark, Mirror,
        RECORD_HEADER_BYTES, RecordHeader, Seal, SegmentEnd, aligned, payload_checksum,
    },
    replay::{Location, Replay},
};

/// The bytes of a segment, with zeros in place of unreadable sectors.
#[derive(Debug)]
pub(super) struct SegmentImage<'a> {
    bytes: Cow<'a, [u8]>,
    unreadable: Vec<Range<u64>>,
}

/// The smallest unit that a disk loses, in bytes.
const SECTOR: usize = 512;

impl<'a> SegmentImage<'a> {
    /// Reads a whole file, or sector by sector if part of it is unreadable.
    pub(super) fn read(disk: &'a impl ReadDisk, name: &str) -> Result<Self, DiskError> {
        let length = u32::try_from(disk.length(name)?)
            .map_err(|_| DiskError::Failed("it is longer than a segment can be".to_owned()))?;
        match disk.read_file(name) {
            Ok(bytes) => Ok(Self { bytes, unreadable: Vec::new() }),
            Err(DiskError::Unreadable { .. }) => Self::read_sectors(disk, name, length),
            Err(error) => Err(error),
        }
    }

    fn read_sectors(disk: &impl ReadDisk, name: &str, length: u32) -> Result<Self, DiskError> {
        let mut bytes = vec![0; usize::try_from(length).map_err(|_| DiskError::Full)?];
        let mut unreadable = Vec::new();
        for (sector, piece) in bytes.chunks_mut(SECTOR).enumerate() {
            let offset = (sector * SECTOR) as u64;
            match disk.read_at(name, offset, piece) {
                Ok(()) => {}
                Err(DiskError::Unreadable { .. }) => {
                    piece.fill(0);
                    unreadable.push(offset..offset + piece.len() as u64);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self { bytes: Cow::Owned(bytes), unreadable })
    }

    fn from(&self, offset: u64) -> &[u8] {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.bytes.get(offset..).unwrap_or_default()
    }

    /// The aligned offsets at which a structure may begin, with their first bytes. Sectors of zeros, which make up most of the
    /// newest segment, are skipped.
    fn candidate_offsets(&self, range: Range<u64>) -> impl Iterator<Item = (u64, &[u8])> {
        let pieces = range.clone().step_by(SECTOR).zip(self.from(range.start).chunks(SECTOR));
        let written = pieces.filter(|(_, piece)| **piece != [0; SECTOR]);
        written.flat_map(move |(at, piece)| (at..range.end).step_by(ALIGNMENT).zip(piece.chunks(ALIGNMENT)))
    }

    fn length(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn is_unreadable(&self, range: &Range<u64>) -> bool {
        self.unreadable.iter().any(|lost| lost.start < range.end && range.start < lost.end)
    }
}

/// Where a segment's batches were found to end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScanEnd {
    /// The end offset of the last batch.
    pub(super) offset: u64,
    /// The last batch.
    pub(super) sequence: BatchSequence,
    /// Whether a partial batch follows it.
    pub(super) torn: bool,
    /// The last batch's byte range, if nothing proves that its flush succeeded.
    pub(super) unproven: Option<Range<u64>>,
}

/// One segment being read.
pub(super) struct Scan<'a> {
    image: &'a SegmentImage<'a>,
    segment: SegmentNumber,
    seal: &'a Seal,
    /// The segment's end according to the next segment's header.
    sealed: Option<SegmentEnd>,
    /// The marks from the fixed slots and from the flush note.
    marks: Vec<Mark>,
    mirrors: BTreeMap<u64, Mirror>,
}

/// Evidence that a batch that cannot be read was once complete.
struct Completed {
    /// The damage ends here.
    end: u64,
    /// The batch expected there.
    next: BatchSequence,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        image: &'a SegmentImage<'a>,
        segment: SegmentNumber,
        seal: &'a Seal,
        sealed: Option<SegmentEnd>,
        flushed: Option<Mark>,
    ) -> Self {
        let mark = |&offset: &u64| Mark::decode(image.from(offset), offset, seal);
        let marks = MARK_OFFSETS.iter().filter_map(mark).chain(flushed).collect();
        let cells = image.from(DATA_START).rchunks_exact(MIRROR_BYTES).zip(1..);
        let mirrors = cells
            .filter(|(cell, _)| Mirror::has_magic(cell))
            .filter_map(|(cell, from_end)| {
                Mirror::decode(cell, image.length() - from_end * MIRROR_BYTES as u64, seal)
            })
            .map(|mirror| (mirror.record, mirror))
            .insert_all();
        Self { image, segment, seal, sealed, marks, mirrors }
    }

    /// Replays every batch. `next` is the sequence number of the first.
    pub(super) fn run(&self, mut next: BatchSequence, replay: &mut Replay) -> ScanEnd {
        let mut offset = DATA_START;
        let mut last = None;
        while self.sealed.is_none_or(|end| offset < end.offset) {
            if let Some(end) = self.intact_batch_end(offset, next) {
                self.salvage(offset..end, replay);
                if offset == DATA_START {
                    replay.keep_only(&self.groups_in(offset..end));
                }
                last = Some(offset..end);
                (offset, next) = (end, next.next());
            } else if let Some(completed) = self.completion_evidence(offset, next) {
                let completed = self.first_damaged_batch(completed, offset, next);
                assert!(completed.end > offset, "the scan advances past a damaged batch");
                self.salvage(offset..completed.end, replay);
                last = None;
                (offset, next) = (completed.end, completed.next);
            } else {
                break;
            }
        }
        let mut sequence = BatchSequence(next.0 - 1);
        if let Some(end) = self.sealed {
            if sequence < end.sequence {
                replay.record_loss(self.at(offset).damage(DamageKind::Records));
            }
            sequence = end.sequence.max(sequence);
        } else if self.may_hide_batch(offset, next) {
            // A sector that cannot be read may have held the last batch.
            replay.record_loss(self.at(offset).damage(DamageKind::Records));
        }
        replay.mirrors(self.mirrors.values());
        let proven = self.sealed.is_some() || self.marks.iter().any(|mark| mark.sequence >= sequence);
        let unproven = last.filter(|_| !proven);
        ScanEnd { offset, sequence, torn: self.sealed.is_none() && self.is_torn(offset, next), unproven }
    }

    /// The end of the batch at `offset`, if the batch is intact.
    fn intact_batch_end(&self, offset: u64, next: BatchSequence) -> Option<u64> {
        let header = self.batch_header(offset).filter(|header| header.sequence == next)?;
        let mut at = offset + BATCH_HEADER_BYTES as u64;
        let end = at + u64::from(header.body_bytes);
        let mut records = 0;
        while at < end {
            let record = self.record_header(at)?;
            self.payload(&record, at)?;
            at += record.record_bytes() as u64;
            records += 1;
        }
        (at == end && records == header.records).then_some(end)
    }

    /// Looks for proof that the invalid batch at `offset` was once complete, and so is damaged and not torn.
    fn completion_evidence(&self, offset: u64, next: BatchSequence) -> Option<Completed> {
        if mutant!(TornTailHidesDamage) && self.sealed.is_none() {
            return None;
        }
        let limit = self.sealed.map_or(u64::MAX, |end| end.offset).min(self.image.length());
        let first = offset + BATCH_HEADER_BYTES as u64;
        let candidate_offsets = || self.image.candidate_offsets(first..limit);
        let later = candidate_offsets()
            .filter(|(_, bytes)| BatchHeader::has_magic(bytes))
            .find_map(|(at, _)| Some((at, self.batch_header(at).filter(|header| header.sequence > next)?)));
        if let Some((at, header)) = later {
            return Some(Completed { end: at, next: header.sequence });
        }
        if let Some(end) = self.sealed {
            return Some(Completed { end: end.offset, next: end.sequence.next() });
        }
        if mutant!(TornWriteTakenForDamage)
            && let Some(header) = self.batch_header(offset).filter(|header| header.sequence == next)
        {
            let end = offset + (BATCH_HEADER_BYTES as u64) + u64::from(header.body_bytes);
            return Some(Completed { end, next: next.next() });
        }
        // A mark is written with the following batch, so the batch that it names was complete.
        let trailing = candidate_offsets()
            .filter(|(_, bytes)| Mark::has_magic(bytes))
            .filter_map(|(at, _)| self.mark(at));
        let marks = self.marks.iter().copied().chain(trailing);
        let mark = marks
            .filter(|mark| mark.sequence >= next && mark.end > offset && !mutant!(CompletionMarkIgnored));
        mark.max_by_key(|mark| mark.end).map(|mark| Completed { end: mark.end, next: mark.sequence.next() })
    }

    /// Narrows a run of damaged batches to the first, if its header gives its length. Otherwise the next batch's damaged header
    /// would be mistaken for lost records of any group.
    fn first_damaged_batch(&self, all: Completed, offset: u64, next: BatchSequence) -> Completed {
        let header = self.batch_header(offset).filter(|header| header.sequence == next);
        let first = header.map(|header| Completed {
            end: offset + BATCH_HEADER_BYTES as u64 + u64::from(header.body_bytes),
            next: next.next(),
        });
        first
            .filter(|first| first.end < all.end && first.next < all.next && !mutant!(DamagedBatchesMerged))
            .unwrap_or(all)
    }

    /// Replays what can be read of a range that begins with a batch header, readable or not.
    fn salvage(&self, range: Range<u64>, replay: &mut Replay) {
        let mut at = range.start + BATCH_HEADER_BYTES as u64;
        let mut in_gap = false;
        while at < range.end.min(self.image.length()) {
            if let Some(record) = self.record_header(at).filter(|r| at + r.record_bytes() as u64 <= range.end)
            {
                replay.record(&record, self.payload(&record, at), self.at(at));
                at += record.record_bytes() as u64;
                in_gap = false;
            } else if let Some(mirror) = self.mirrors.get(&at) {
                replay.mirrored_record(mirror, self.at(at));
                at += aligned(RECORD_HEADER_BYTES + mirror.payload_bytes as usize) as u64;
                in_gap = false;
            } else {
                if !in_gap {
                    replay.record_loss(self.at(at).damage(DamageKind::Records));
                }
                in_gap = true;
                at += ALIGNMENT as u64;
            }
        }
        if at < range.end && !in_gap {
            // The file was truncated.
            replay.record_loss(self.at(at).damage(DamageKind::Records));
        }
    }

    /// The groups that have records in an intact batch.
    fn groups_in(&self, batch: Range<u64>) -> BTreeSet<GroupId> {
        let mut at = batch.start + BATCH_HEADER_BYTES as u64;
        let mut groups = BTreeSet::new();
        while let Some(record) = self.record_header(at).filter(|_| at < batch.end) {
            groups.insert(record.group);
            at += record.record_bytes() as u64;
        }
        groups
    }

    /// Whether an unreadable sector may hide a batch at `offset`.
    fn may_hide_batch(&self, offset: u64, next: BatchSequence) -> bool {
        let header = self.batch_header(offset).filter(|header| header.sequence == next);
        let length = header.map_or(0, |header| u64::from(header.body_bytes)) + BATCH_HEADER_BYTES as u64;
        self.image.is_unreadable(&(offset..offset + length))
    }

    /// Whether part of a batch is at `offset`. Stale bytes of a recycled segment do not validate.
    fn is_torn(&self, offset: u64, next: BatchSequence) -> bool {
        self.mirrors.values().any(|mirror| mirror.sequence >= next)
            || self.batch_header(offset).is_some()
            || self.record_header(offset + BATCH_HEADER_BYTES as u64).is_some()
    }

    fn mark(&self, offset: u64) -> Option<Mark> {
        Mark::decode(self.image.from(offset), offset, self.seal)
    }

    fn batch_header(&self, offset: u64) -> Option<BatchHeader> {
        BatchHeader::decode(self.image.from(offset), offset, self.seal)
    }

    fn record_header(&self, offset: u64) -> Option<RecordHeader> {
        RecordHeader::decode(self.image.from(offset), offset, self.seal)
    }

    fn payload(&self, record: &RecordHeader, offset: u64) -> Option<&'a [u8]> {
        let from = self.image.from(offset + RECORD_HEADER_BYTES as u64);
        let payload = from.get(..record.payload_bytes as usize)?;
        (payload_checksum(payload) == record.payload_checksum).then_some(payload)
    }

    fn at(&self, offset: u64) -> Location {
        Location { segment: self.segment, offset }
    }
}
