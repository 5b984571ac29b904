//! The steps of two-phase commits as records of `kotoba_base::journal`, for a simulator that checks them against a specification.
//!
//! Without the feature `journal`, nothing is recorded.

use alloc::vec::Vec;

use kotoba_consensus::raft::{GroupId, Index};

use super::{Attempt, Decision, Record, Timestamp};

/// One record.
#[derive(Clone, Debug)]
pub enum Event {
    /// A step of a transaction's coordinator.
    Coordinator(Attempt, Step),
    /// A replica of a partition begins to apply a log entry, whose effects follow. Every replica records every entry.
    Entry(GroupId, Index),
    /// An effect of that entry.
    Effect(Attempt, Effect),
}

/// A step of a coordinator.
#[derive(Clone, Debug)]
pub enum Step {
    /// It begins, with the number of writes in each partition.
    Begin(Vec<(GroupId, usize)>),
    /// It requests the commit timestamp.
    RequestTimestamp,
    /// It gets the commit timestamp.
    ReceiveTimestamp(Timestamp),
    /// It proposes the commit entry.
    RequestCommit(Timestamp),
    /// It answers its client.
    Answer(Decision),
}

/// A change of a partition's rows. A row is named by a hash of its key.
#[derive(Clone, Debug)]
pub enum Effect {
    /// An intent is written.
    Lock(u64),
    /// An intent becomes a version, or is discarded.
    Resolve(u64, Decision),
    /// The transaction record is replaced or deleted.
    Record(Option<Record>),
}

/// Appends an event, which is made only while a simulator records.
#[inline]
#[cfg_attr(not(feature = "journal"), allow(unused_variables, clippy::needless_pass_by_value))]
pub fn record(event: impl FnOnce() -> Event) {
    #[cfg(feature = "journal")]
    kotoba_base::journal::record(event);
}
