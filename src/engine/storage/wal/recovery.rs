//! Crash recovery: a pure function from the segments' bytes to the state of each group.
//!
//! 1. The newest segment's header names the oldest needed segment. Every segment between them must exist.
//! 2. Batches are replayed in order. A sealed segment ends where the next one's header says. The newest segment ends at its first
//!    invalid batch, unless a mark, a later batch, an unreadable sector or the flush note shows that the batch may once have been
//!    complete. The flush note also reveals whether the newest segments are missing.
//! 3. An invalid batch that was never complete is a *torn tail*. It was never acknowledged, and is truncated.
//! 4. An invalid batch that was once complete is *damage*, and is never truncated. Its readable records are used. A group that
//!    may have lost a record, or has an unreadable entry, is damaged.
//! 5. A valid batch may exist only in the page cache, if the process died before its flush or after a failed one. Unless a mark
//!    proves that the flush succeeded, the last batch is *unproven*, and is rewritten before it is relied on.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};
use core::{fmt, ops::Range};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{ConfigurationEntry, HardState, Index, Position, SnapshotMeta};

use super::{
    BatchSequence, BootEpoch, DiskError, EntryIndex, GroupId, LogId, ReadDisk, SegmentNumber,
    codec::{HEADER_BYTES, HEADER_OFFSETS, HeaderError, Mark, Seal, SegmentEnd, SegmentHeader},
    flushed::{FLUSHED_FILE, Flushed},
    replay::{Location, Replay, Replayed},
    scan::{Scan, SegmentImage},
};

/// The result of opening a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The log's id.
    pub log_id: LogId,
    /// Whether the log did not exist before.
    pub created: bool,
    /// The new boot epoch, one more than the last.
    pub boot: BootEpoch,
    /// The number of the next batch.
    pub next_sequence: BatchSequence,
    /// Every group of the log.
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    /// All damage found, whether or not it affects a group.
    pub damage: Vec<Damage>,
    /// The torn tail that was truncated, if any.
    pub torn: Option<TornTail>,
}

/// The recovered state of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// Term and vote.
    pub hard_state: HardState,
    /// Where the log begins: the snapshot or purge position, and the members at it.
    pub start: SnapshotMeta,
    /// The entries after the start, as contiguous runs of one term each.
    pub runs: Vec<RecoveredRun>,
    /// Configurations among the entries, in order.
    pub configurations: Vec<ConfigurationEntry>,
    /// The damage, if any, that forbids the replica to vote or lead. The other fields then describe what is left, not what was
    /// acknowledged.
    pub damage: Option<Damage>,
    /// Where the entries are.
    pub index: EntryIndex,
    /// Entries whose bytes are damaged.
    pub unreadable: BTreeSet<Index>,
}

impl RecoveredGroup {
    /// The last entry, or where the log begins if it has none.
    #[must_use]
    pub fn last(&self) -> Position {
        self.index.last()
    }
}

/// Consecutive entries of one term, starting after the previous run or the log's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RecoveredRun {
    /// The last entry.
    pub last: Position,
    /// Payload bytes of all of them.
    pub bytes: u64,
}

/// Acknowledged bytes that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Damage {
    /// The segment.
    pub segment: SegmentNumber,
    /// The offset in the segment.
    pub offset: u64,
    /// The kind of data that is lost.
    pub kind: DamageKind,
}

/// The kind of data that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DamageKind {
    /// These entries and nothing else.
    Entries {
        /// The first one.
        first: Index,
        /// The last one.
        last: Index,
    },
    /// Records of unknown type: votes, entries or truncations.
    Records,
    /// A whole segment file, and any missing ones that directly follow it.
    Segment,
}

impl Damage {
    pub(super) fn to_words(self) -> [u64; 5] {
        let (code, first, last) = match self.kind {
            DamageKind::Entries { first, last } => (1, first.0, last.0),
            DamageKind::Records => (2, 0, 0),
            DamageKind::Segment => (3, 0, 0),
        };
        [code, u64::from(self.segment.0), self.offset, first, last]
    }

    pub(super) fn from_words([code, segment, offset, first, last]: [u64; 5], at: Location) -> Self {
        let kind = match code {
            1 => DamageKind::Entries { first: Index(first), last: Index(last) },
            3 => DamageKind::Segment,
            _ => DamageKind::Records,
        };
        Self { segment: u32::try_from(segment).map_or(at.segment, SegmentNumber), offset, kind }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            DamageKind::Entries { first, last } if first == last => write!(f, "entry {}", first.0)?,
            DamageKind::Entries { first, last } => write!(f, "entries {} to {}", first.0, last.0)?,
            DamageKind::Records => f.write_str("an unknown number of records")?,
            DamageKind::Segment => return write!(f, "segment {} is missing", self.segment),
        }
        write!(f, " at offset {} of segment {} cannot be read", self.offset, self.segment)
    }
}

/// An incomplete, unacknowledged batch at the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TornTail {
    /// The segment that was being written.
    pub segment: SegmentNumber,
    /// Where its last complete batch ends.
    pub offset: u64,
}

/// Why a log cannot be opened. The log on disk is unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// The disk failed.
    Disk {
        /// The operation that failed.
        action: String,
        /// The disk's error.
        error: DiskError,
    },
    /// No copy of a segment's header can be read.
    Header(SegmentNumber),
    /// The log was written in a format that this program does not know.
    Version {
        /// The segment with that format.
        segment: SegmentNumber,
        /// The format.
        found: u32,
    },
    /// A segment belongs to another log.
    Foreign {
        /// The segment.
        segment: SegmentNumber,
        /// The log it is part of.
        found: LogId,
        /// The log of the newest segment.
        expected: LogId,
    },
    /// A segment length is out of range: at least 20 KiB, below 4 GiB.
    SegmentBytes(u64),
}

impl OpenError {
    pub(super) fn disk(action: impl Into<String>) -> impl FnOnce(DiskError) -> Self {
        let action = action.into();
        move |error| Self::Disk { action, error }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { action, error } => write!(f, "the log cannot be opened: {action}: {error}"),
            Self::Header(segment) => {
                write!(f, "the log cannot be opened: both headers of segment {segment} are damaged")
            }
            Self::Version { segment, found } => write!(
                f,
                "the log cannot be opened: segment {segment} has format {found}, this program knows 1"
            ),
            Self::Foreign { segment, found, expected } => write!(
                f,
                "the log cannot be opened: segment {segment} belongs to log {found:?}, not {expected:?}"
            ),
            Self::SegmentBytes(length) => {
                write!(f, "a segment of {length} bytes is not possible: 20 KiB at least, below 4 GiB")
            }
        }
    }
}

impl core::error::Error for OpenError {}

/// The file name of a segment.
#[must_use]
pub fn segment_name(segment: SegmentNumber) -> String {
    format!("{:020}.wal", segment.0)
}

/// Parses a segment's file name.
#[must_use]
pub fn segment_of(name: &str) -> Option<SegmentNumber> {
    let digits = name.strip_suffix(".wal")?;
    let number = digits.parse().ok().map(SegmentNumber)?;
    // The next segment number must not overflow.
    (segment_name(number) == name && number.0 < u32::MAX).then_some(number)
}

/// The state that recovery passes to the writer.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) log: LogId,
    pub(super) boot: BootEpoch,
    pub(super) groups: BTreeMap<GroupId, Replayed>,
    pub(super) damage: Vec<Damage>,
    pub(super) torn: Option<TornTail>,
    pub(super) end: SegmentEnd,
    /// The newest segment's last batch, if its flush may have failed or never happened.
    pub(super) unproven: Option<Range<u64>>,
    /// All segment files, needed or not.
    pub(super) files: BTreeSet<SegmentNumber>,
    /// The segments to retain because of damage.
    pub(super) retained: Option<RetainedSegments>,
}

/// Older segments that compensate for damage in a later one. They must be retained as long as the damaged segment is needed,
/// because no intact segment repeats their contents until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RetainedSegments {
    /// The oldest segment that was read.
    pub(super) oldest: SegmentNumber,
    /// The last segment that is damaged.
    pub(super) damaged: SegmentNumber,
}

/// Recovers the log on `disk`. Returns `None` if there never was one. `expected` are groups that it is known to have held.
pub(super) fn recover(
    disk: &impl ReadDisk,
    expected: &BTreeSet<GroupId>,
) -> Result<Option<Recovered>, OpenError> {
    let names = disk.list().map_err(OpenError::disk("listing its files"))?;
    let files: BTreeSet<_> = names.iter().filter_map(|name| segment_of(name)).insert_all();
    let flushed = Flushed::read(disk).map_err(OpenError::disk(format!("reading {FLUSHED_FILE}")))?;
    let (log, boot, oldest) = match (newest_header(disk, &files)?, flushed) {
        (Some(header), _) => (header.log, header.boot, header.oldest),
        (None, Some(flushed)) => (flushed.log, flushed.boot, flushed.end.segment),
        (None, None) => return Ok(None),
    };
    let flushed = flushed.filter(|flushed| flushed.log == log);
    let mut headers = BTreeMap::new();
    for &segment in files.range(oldest..) {
        let Some(header) = read_header(disk, segment)? else { continue };
        if header.log != log {
            return Err(OpenError::Foreign { segment, found: header.log, expected: log });
        }
        headers.insert(segment, header);
    }

    let mut replay = Replay::default();
    let mut end = SegmentEnd::default();
    let mut torn = None;
    let mut unproven = None;
    let mut next = oldest;
    for (&segment, header) in &headers {
        if segment > next {
            // A run of missing segments is reported by its first.
            replay.record_loss(Location { segment: next, offset: 0 }.damage(DamageKind::Segment));
        }
        next = segment.next();
        let sealed = headers.get(&segment.next()).and_then(|next| next.previous);
        let sealed = sealed.filter(|end| end.segment == segment);
        let name = segment_name(segment);
        let image = SegmentImage::read(disk, &name).map_err(OpenError::disk(format!("reading {name}")))?;
        let seal = Seal::new(log, segment);
        let first = header.previous.map_or(BatchSequence(1), |previous| previous.sequence.next());
        let flushed = flushed.filter(|flushed| flushed.end.segment == segment);
        let mark = flushed.map(|flushed| Mark { sequence: flushed.end.sequence, end: flushed.end.offset });
        let found = Scan::new(&image, segment, &seal, sealed, mark).run(first, &mut replay);
        torn = found.torn.then_some(TornTail { segment, offset: found.offset });
        end = SegmentEnd { segment, offset: found.offset, sequence: found.sequence };
        unproven = found.unproven;
    }
    let last = files.last().copied().max(flushed.map(|flushed| flushed.end.segment));
    if last >= Some(next) {
        // Later segments are missing, so the last existing one was complete and durable.
        replay.record_loss(Location { segment: next, offset: 0 }.damage(DamageKind::Segment));
        (torn, unproven) = (None, None);
        end = flushed.map(|flushed| flushed.end).filter(|flushed| flushed.segment >= next).unwrap_or(end);
    }
    replay.expect(expected, end.sequence.next());
    let (groups, damage) = replay.finish();
    let damaged = damage.iter().map(|damage| damage.segment).max();
    let retained = damaged.map(|damaged| RetainedSegments { oldest, damaged });
    Ok(Some(Recovered {
        log,
        boot: flushed.map_or(boot, |flushed| flushed.boot.max(boot)),
        groups,
        damage,
        torn,
        end,
        unproven,
        files,
        retained,
    }))
}

/// The newest readable header, or `None` if there are no segments.
fn newest_header(
    disk: &impl ReadDisk,
    files: &BTreeSet<SegmentNumber>,
) -> Result<Option<SegmentHeader>, OpenError> {
    for &segment in files.iter().rev() {
        if let Some(header) = read_header(disk, segment)? {
            return Ok(Some(header));
        }
    }
    files.last().map_or(Ok(None), |&newest| Err(OpenError::Header(newest)))
}

/// Reads the first intact copy of a segment's header. A segment without one counts as missing.
fn read_header(disk: &impl ReadDisk, segment: SegmentNumber) -> Result<Option<SegmentHeader>, OpenError> {
    let name = segment_name(segment);
    let mut version = None;
    for offset in HEADER_OFFSETS {
        let mut bytes = [0; HEADER_BYTES];
        match disk.read_at(&name, offset, &mut bytes) {
            Ok(()) => {}
            Err(DiskError::Unreadable { .. }) => continue,
            Err(error) => return Err(OpenError::disk(format!("reading {name}"))(error)),
        }
        match SegmentHeader::decode(&bytes) {
            Ok(header) if header.segment == segment => return Ok(Some(header)),
            Ok(_) | Err(HeaderError::Invalid) => {}
            Err(HeaderError::Version(found)) => version = Some(found),
        }
    }
    version.map_or(Ok(None), |found| Err(OpenError::Version { segment, found }))
}
