//! A linearizability checker. It searches for an order of a history's operations in which each takes effect between its invocation and its
//! response, and returns what the sequential specification does (Herlihy and Wing, "Linearizability", 1990).
//!
//! The search is that of Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's memoization ("Testing for
//! linearizability", 2017). It linearizes one operation at a time, from those invoked before the first outstanding response, backtracks if
//! none fits, and never revisits the same set of operations with the same state. Histories are first partitioned by group and key, because
//! linearizability is a local property.
//!
//! The verdict depends only on what clients saw. The log indexes in responses only order the search: log order is tried first, and
//! linearizes the history of a correct run. A history is rejected only after every order was tried.
//!
//! The problem is NP-complete (Gibbons and Korach, 1997), so a search may take [too long](Judgement::Unknown). That is reported, and never
//! counts as linearizable.

mod part;
mod search;
#[cfg(test)]
mod tests;
mod witness;

pub use witness::{Unplaced, Witness};

use std::fmt::{self, Debug};

use kotoba_db_cluster::raft::{GroupId, Index};

use self::{
    part::parts,
    search::{Searched, search},
};
use crate::{history::History, machine::Machine};

/// A sequential specification; its default is the initial state. Every [`Machine`] is one.
pub trait Model: Clone + Default {
    /// The type of operations.
    type Operation: Debug;
    /// The type of responses.
    type Answer: Debug + PartialEq;

    /// Applies one operation.
    fn step(&mut self, operation: &Self::Operation) -> Self::Answer;

    /// Whether the operation is read-only in every state.
    fn is_read(operation: &Self::Operation) -> bool;

    /// The part of the state the operation is about.
    fn key(operation: &Self::Operation) -> u64;

    /// A hash of the state. A collision could hide a linearization, but with 64 well-mixed bits that is less likely than a hardware fault.
    fn digest(&self) -> u64;
}

impl<M: Machine> Model for M {
    type Operation = M::Operation;
    type Answer = M::Answer;

    fn step(&mut self, operation: &M::Operation) -> M::Answer {
        if M::is_read(operation) { self.read(operation) } else { self.apply(operation) }
    }

    fn is_read(operation: &M::Operation) -> bool {
        M::is_read(operation)
    }

    fn key(operation: &M::Operation) -> u64 {
        M::key(operation)
    }

    fn digest(&self) -> u64 {
        Machine::digest(self)
    }
}

/// The checker's verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// The history has a linearization.
    Linearizable,
    /// It has none.
    NotLinearizable(Box<Witness>),
    /// The search ran out of steps.
    Unknown {
        /// The group of the part that took too long.
        group: GroupId,
        /// Its key.
        key: u64,
        /// The step limit that was reached.
        steps: u64,
    },
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::NotLinearizable(witness) => fmt::Display::fmt(witness, f),
            Self::Unknown { group, key, steps } => {
                write!(f, "unknown: {steps} steps were not enough for key {key} of group {group}")
            }
        }
    }
}

/// The step limit for one partition of a history: a few hundred times what a thousand operations need. Each step holds a few hundred bytes
/// until the partition is done.
pub const STEPS: u64 = 300_000;

/// Searches for a linearization, with at most `steps` model steps for each key. A partition that is not linearizable takes precedence over
/// one that ran out of steps.
pub fn check<M: Model>(history: &History<M::Operation, M::Answer>, steps: u64) -> Judgement {
    check_guided::<M>(history, steps, &|_| None)
}

/// Like [`check()`], but faster if many operations were not answered. `effect` maps a position in the history to the operation's log index,
/// if it has one. It only affects the order of the search.
pub fn check_guided<M: Model>(
    history: &History<M::Operation, M::Answer>,
    steps: u64,
    effect: &dyn Fn(usize) -> Option<Index>,
) -> Judgement {
    let mut judgement = Judgement::Linearizable;
    for part in parts::<M>(history, effect) {
        if part.is_explained_by(&part.order_of_the_log()) {
            continue;
        }
        match search(&part.calls, steps) {
            Searched::Explained(order) => {
                assert!(part.is_explained_by(&order), "the order that was found explains the answers");
            }
            Searched::Stuck(stuck) => {
                let witness = Witness::find::<M>(history, &part, stuck, steps);
                return Judgement::NotLinearizable(Box::new(witness));
            }
            Searched::OutOfSteps => {
                judgement = Judgement::Unknown { group: part.group, key: part.key, steps };
            }
        }
    }
    judgement
}
