//! Transactions over partitions that are replicated logs: strictly serializable, without clocks.
//!
//! Every number comes from one *oracle*, and they rise. What is written gets a number, and a reader at S sees what has a
//! smaller one. A transaction reads at the number it began with; its writes wait with its coordinator. To commit, the
//! coordinator locks the rows, draws a number, looks whether its reads would still be answered the same there, and lets one
//! of the partitions, the *home*, decide.
//!
//! | who | is |
//! |---|---|
//! | [`Oracle`] | where the numbers come from |
//! | [`Coordinator`] | one commit, from the first lock to the last row unlocked |
//! | [`AtOnce`] | a commit without locks, where one node is the only voter |
//! | [`apply`] | what an entry does to a partition's rows, the same on every replica |
//! | [`Gate`] | what only a partition's leader remembers: which readers it let in |
//! | [`Encounter`] | a reader that finds a locked row |
//!
//! Nothing here does I/O. Whoever uses it draws numbers, proposes entries until their outcome is known, and reads rows.
//! `docs/transactions.md` has the rules, and why they are enough.

mod at_once;
mod coordinator;
mod encounter;
mod gate;
mod oracle;
mod participant;

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

pub use self::{
    at_once::{AtOnce, Growth, Reach},
    coordinator::{Coordinator, Output, Plan, Request},
    encounter::{Encounter, Reader, Verdict},
    gate::Gate,
    oracle::{Calm, Oracle},
    participant::{Entry, Outcome, Rows, apply},
};
use crate::raft::GroupId;

/// A number that the oracle gave out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Before all that are given out.
    pub const ZERO: Self = Self(0);
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One run of a transaction. Of two that want the same row the smaller one, which is older, wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Attempt {
    /// What the transaction read at when it was run first.
    pub age: Timestamp,
    /// Who coordinates it.
    pub coordinator: u64,
    /// Tells the coordinator's attempts apart.
    pub number: u64,
}

/// Who has locked a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The transaction.
    pub attempt: Attempt,
    /// The partition that decides whether it commits.
    pub home: GroupId,
}

/// What the home of a transaction knows of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// It has locked rows, and may still commit.
    Undecided,
    /// It has committed.
    Committed {
        /// Its number.
        at: Timestamp,
        /// Where rows may still be locked.
        others: Vec<GroupId>,
    },
}

/// What becomes of a transaction: its number, or nothing.
pub type Decision = Option<Timestamp>;

#[cfg(test)]
mod tests;
