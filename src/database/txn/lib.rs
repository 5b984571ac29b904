//! Strictly serializable transactions across partitions: optimistic MVCC with a timestamp oracle and two-phase commit, as
//! pure state machines. It must not do I/O, read a clock or know what a row contains.
//!
//! A transaction reads the versions below its start timestamp and buffers its writes. To commit, its coordinator locks the
//! write set, gets a commit timestamp, validates the read set at that timestamp, and records the decision in the primary
//! partition.
//!
//! | item | role |
//! |---|---|
//! | [`Oracle`] | issues increasing timestamps |
//! | [`Coordinator`] | runs one two-phase commit, in chunks if it is large |
//! | [`ReadKeys`] | decides whether a write conflicts with a read set |
//! | [`SingleNodeCommit`] | one-phase commit in a cluster of one node |
//! | [`apply`] | applies a log entry to a partition's rows, deterministically |
//! | [`ReadTracker`] | tracks the highest read timestamp on a partition's leader |
//! | [`Fence`] | proves that a snapshot is still the latest |
//! | [`SafeTimestamp`] | the snapshot that replicas serve without a leader, and its age |
//! | [`LockResolver`] | resolves a lock that a reader finds |
//! | [`LockTable`] | advisory locks, on which contending transactions queue |
//!
//! This module does no I/O. The caller fetches timestamps, proposes entries until their outcome is known, and reads rows.
//! `docs/internals/transactions.md` has the rules and their reasons.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(test)]
extern crate std;

mod closed;
mod conflict;
mod coordinator;
mod fence;
mod footprint;
#[doc(hidden)]
pub mod journal;
mod leadership;
mod lock_resolver;
mod lock_table;
mod oracle;
mod participant;
mod read_tracker;
mod single_node;
mod stride;

use alloc::vec::Vec;
use core::fmt;

use kotoba_consensus::raft::GroupId;
use serde::{Deserialize, Serialize};

pub use self::{
    closed::{SafeTimestamp, closed_timestamp},
    conflict::{ConflictKey, Predicate, Predicates, PropertySet, ReadKeys, WriteKeys},
    coordinator::{Coordinator, LocalReads, Output, Plan, Request, Staging},
    fence::{Fence, LogEnd},
    footprint::Footprint,
    leadership::{Leadership, TermReport},
    lock_resolver::{LockAction, LockResolver, Reader},
    lock_table::{HotKeys, LockStatus, LockTable},
    oracle::{ClockReading, LeaderWindow, Oracle, Requester},
    participant::{Entry, Outcome, Rows, Validity, apply},
    read_tracker::ReadTracker,
    single_node::{AppendCounts, SingleNodeCommit, WriteScope},
};

/// A logical timestamp, issued by the oracle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Lower than every issued timestamp.
    pub const ZERO: Self = Self(0);
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One attempt of a transaction. In a lock conflict the smaller attempt, which is older, wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Attempt {
    /// The start timestamp of the transaction's first attempt.
    pub age: Timestamp,
    /// The id of the coordinator.
    pub coordinator: u64,
    /// Distinguishes the coordinator's attempts.
    pub number: u64,
}

/// The transaction that holds a row lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The transaction.
    pub attempt: Attempt,
    /// The primary partition, which decides whether the transaction commits.
    pub primary: GroupId,
}

/// A transaction's status, stored in its primary partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// The transaction holds locks, and may still commit.
    Undecided,
    /// The transaction has committed.
    Committed {
        /// The commit timestamp.
        at: Timestamp,
        /// The secondary partitions, which may still hold intents.
        others: Vec<GroupId>,
    },
    /// The transaction is undecided, and its coordinator has renewed its locks. From feature level 8.
    Renewed {
        /// The count of renewals. Waiters restart their lock timeout when it rises.
        count: u64,
        /// The coordinator has not requested a commit timestamp yet.
        is_staging: bool,
    },
}

impl Record {
    /// How often the locks of an undecided transaction were renewed.
    #[must_use]
    pub const fn renewals(&self) -> u64 {
        match self {
            Self::Renewed { count, .. } => *count,
            Self::Undecided | Self::Committed { .. } => 0,
        }
    }

    const fn is_undecided(&self) -> bool {
        !matches!(self, Self::Committed { .. })
    }
}

/// A transaction's commit timestamp, or `None` if it aborted.
pub type Decision = Option<Timestamp>;

#[cfg(test)]
mod tests;
