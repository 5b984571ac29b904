//! The write-ahead log: one segmented log per node, shared by all its Raft groups, with group commit.
//!
//! Each piece of a replica's persistent state (term and vote, an entry, the log's start) is a record. The pending records of all
//! groups form one [batch](codec): one write at the tail of the current segment and one `fdatasync`.
//!
//! [`recovery`] must distinguish two cases that look alike: a torn tail, which was never acknowledged and is truncated, and
//! acknowledged data that the disk lost or corrupted, which is reported and never truncated. It uses evidence stored away from
//! the damage. Each batch is written with the completion mark of the previous one, each segment header records where the previous
//! segment ends, each record has a per-group sequence number that exposes gaps, and each hard state has a second copy.
//! `docs/internals/wal-format.md` has the format.
//!
//! * [`WalWriter`] is the synchronous writer, over any [`Disk`].
//! * [`LogIndex`] caches recent entries and knows the disk locations of older ones.
//! * `WalHandle` (feature `node`) runs a writer on a thread of its own.

mod batch;
pub mod codec;
#[cfg(any(feature = "node", test))]
#[doc(hidden)]
pub mod commits;
pub mod flushed;
mod group_log;
mod index;
mod log;
mod packet;
mod reader;
pub mod recovery;
mod repair;
mod replay;
mod scan;
mod state;
mod writer;

#[cfg(feature = "node")]
mod thread;

#[cfg(test)]
mod tests;

use core::fmt;

use bytes::Bytes;
pub use kotoba_consensus::raft::{BootEpoch, GroupId};
use kotoba_consensus::raft::{HardState, Index, Position, SnapshotMeta, WriteFault};

#[cfg(feature = "node")]
#[doc(hidden)]
pub use crate::disk::LOCK_FILE;
pub use crate::disk::{self, Disk, DiskError, MemDisk, ReadDisk};
#[cfg(feature = "disk")]
pub use crate::disk::{DataDirLock, LockError, OsDisk};

pub use group_log::{GroupLog, Unreadable};
pub use index::{EntryIndex, Place};
pub use log::{GatherError, Gathered, LogIndex, PlannedRead, ReadPlan};
pub use packet::{Packet, Payload};
pub use reader::{LogReader, ReadError};
pub use recovery::{Damage, DamageKind, OpenError, RecoveredGroup, RecoveredRun, Recovery, TornTail};
#[cfg(feature = "node")]
pub use thread::{Completion, WalClosed, WalEvent, WalHandle, WalHooks, WalMetrics, WalRequest};
pub use writer::{
    PinnedGroup, SpareReady, SpareRequest, WalCounters, WalWriter, WriteReceipt, prepare_spare,
};

/// A log's permanent id, chosen at random on creation. It seeds checksums, so that another log's bytes do not validate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId(pub [u8; 16]);

impl fmt::Debug for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The number of a segment file. Segments are numbered consecutively from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SegmentNumber(pub u32);

impl SegmentNumber {
    /// The number after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("segment numbers do not overflow u32"))
    }
}

impl fmt::Display for SegmentNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The sequence number of a batch. It is consecutive across segments and restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct BatchSequence(pub u64);

impl BatchSequence {
    /// The number after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The type of a Raft log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EntryKind {
    /// A command of the state machine.
    Normal,
    /// The no-op entry that a new leader commits.
    Empty,
    /// An encoded [`Configuration`](kotoba_consensus::raft::Configuration).
    Configuration,
}

/// One entry of a group's log, with its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The log index.
    pub index: Index,
    /// The term of the leader that created it.
    pub term: kotoba_consensus::raft::Term,
    /// The entry's type.
    pub kind: EntryKind,
    /// The payload, which clones share.
    pub payload: Bytes,
}

impl Entry {
    /// Its index and term.
    #[must_use]
    pub const fn position(&self) -> Position {
        Position::new(self.index, self.term)
    }
}

/// An atomic, durable change to one group. The parts take effect in field order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupWrite {
    /// The group.
    pub group: GroupId,
    /// Deletes the group's state, including any damage. The rest of this write belongs to a new replica.
    pub remove: bool,
    /// A new term or vote.
    pub hard_state: Option<HardState>,
    /// A snapshot that replaces the log up to its position.
    pub install: Option<SnapshotMeta>,
    /// Deletes the entries from this index on.
    pub truncate_from: Option<Index>,
    /// Entries to append, with contiguous indexes.
    pub entries: alloc::vec::Vec<Entry>,
    /// Compacts the log up to this position.
    pub purge: Option<SnapshotMeta>,
}

impl GroupWrite {
    /// A write that changes nothing yet.
    #[must_use]
    pub const fn of(group: GroupId) -> Self {
        Self {
            group,
            remove: false,
            hard_state: None,
            install: None,
            truncate_from: None,
            entries: alloc::vec::Vec::new(),
            purge: None,
        }
    }
}

/// Settings of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalOptions {
    /// The id for a new log. An existing log keeps its own.
    pub log_id: LogId,
    /// Length of a segment file in bytes. A write that needs more gets a larger one.
    pub segment_bytes: u64,
    /// Bytes of live entries that may be copied into each new segment, so that quiet groups do not pin old segments.
    pub rewrite_bytes_max: u64,
}

impl WalOptions {
    /// The defaults, for a log of this id: 16 MiB segments, 2 MiB rewritten per segment.
    #[must_use]
    pub const fn new(log_id: LogId) -> Self {
        Self { log_id, segment_bytes: 16 << 20, rewrite_bytes_max: 2 << 20 }
    }
}

/// Why a write failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteError {
    /// The disk is full. Nothing changed, and the same write may be retried.
    Full,
    /// The disk failed, and the log's tail is in an unknown state. The log accepts no writes until it is reopened.
    Fault(WriteFault),
    /// The group's log is damaged and accepts only its removal. Nothing changed.
    Damaged(GroupId),
    /// The entries leave a gap, or the write refers to an index outside the group's log. Nothing changed.
    OutOfOrder {
        /// The group.
        group: GroupId,
        /// The index that could have been written.
        expected: Index,
        /// The index that was asked for.
        found: Index,
    },
}

impl WriteError {
    /// The fault to report to the consensus core.
    #[must_use]
    pub const fn as_fault(&self) -> WriteFault {
        match self {
            Self::Fault(fault) => *fault,
            Self::Damaged(_) => WriteFault::Damaged,
            Self::Full | Self::OutOfOrder { .. } => WriteFault::WriteFailed,
        }
    }
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("the disk is full; nothing was written"),
            Self::Fault(WriteFault::SyncFailed) => f.write_str("the log could not be flushed to the disk"),
            Self::Fault(WriteFault::WriteFailed) => f.write_str("the log could not be written to the disk"),
            Self::Fault(WriteFault::Damaged) => f.write_str("the log is damaged"),
            Self::Damaged(group) => write!(f, "the log of group {} is damaged; nothing was written", group.0),
            Self::OutOfOrder { group, expected, found } => write!(
                f,
                "group {}: index {} does not continue a log whose next index is {}; nothing was written",
                group.0, found.0, expected.0
            ),
        }
    }
}

impl core::error::Error for WriteError {}
