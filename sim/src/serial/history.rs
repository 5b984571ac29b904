//! What clients did and saw, with the timestamps that the database chose.

use std::{fmt, ops::RangeInclusive};

use super::{
    graph::{Constraint, Id},
    output::Output,
    single::SingleWrite,
    statement::Statement,
};
use crate::history::TrueTime;

/// The time of something that never happened.
pub(crate) const NEVER: TrueTime = TrueTime::MAX;

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    pub(crate) observations: Vec<Observation>,
    pub(crate) constraints: Vec<Lifetime>,
    /// Where a read may rely on a constraint.
    pub(crate) relied_on: Vec<(Constraint, Position)>,
}

/// A place in the serial order. A snapshot precedes the commits at its timestamp, whose order among themselves is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(u64);

impl Position {
    pub(crate) const FIRST: Self = Self(0);
    pub(crate) const LAST: Self = Self(u64::MAX);

    pub(crate) const fn snapshot(start_ts: u64) -> Self {
        Self(2 * start_ts)
    }

    pub(crate) const fn commit(commit_ts: u64) -> Self {
        Self(2 * commit_ts + 1)
    }

    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} timestamp {}", if self.0.is_multiple_of(2) { "start" } else { "commit" }, self.0 / 2)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) id: Id,
    /// The client, if it was told of success and so of the timestamp.
    pub(crate) client: Option<u8>,
    pub(crate) begun: TrueTime,
    /// When it was answered, or committed if that was earlier.
    pub(crate) ended: TrueTime,
    pub(crate) position: Position,
    pub(crate) action: Action,
}

/// A statement, and its output if the client got all of it.
pub(crate) type Step = (Statement, Option<Output>);

#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// A transaction that committed writes.
    Commit(Vec<Step>),
    /// Any other transaction. It has no effect, but must have seen its snapshot and its own writes.
    Snapshot(Vec<Step>, Ending),
    /// A session or eventual transaction, which only reads.
    WeakRead(Vec<Step>, Promise),
    /// A single write, with its partition and log index. One that a constraint covers has none: a transaction commits it, and
    /// writes between that one's validation and its decision share its timestamp, but follow it.
    Single(SingleWrite, Option<(u32, u64)>),
    /// A single write that may have taken effect anywhere up to this position.
    Indeterminate(SingleWrite, Position),
}

/// The writes that a weak read must include.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    /// All that ended before then, by the age that it reported.
    pub(crate) complete_at: TrueTime,
    /// At the session level: all that this client had written or read when it began.
    pub(crate) session: Option<u8>,
}

/// What the client of a transaction was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Committed,
    /// Rolled back, in conflict, or not served.
    Aborted,
    BreaksConstraint,
    StillConnected,
    Unknown,
}

impl Operation {
    pub(crate) const fn writes(&self) -> bool {
        !matches!(self.action, Action::Snapshot(..) | Action::WeakRead(..))
    }

    pub(crate) const fn is_transaction(&self) -> bool {
        matches!(self.action, Action::Commit(_) | Action::Snapshot(..))
    }

    /// Where it may be in the serial order.
    pub(crate) const fn positions(&self) -> RangeInclusive<Position> {
        self.position..=if let Action::Indeterminate(_, last) = self.action { last } else { self.position }
    }

    /// Whether the guarantees put it before `other`. A single write follows only what its own client has seen.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        let is_earlier = self.ended < other.begun;
        match (&self.action, &other.action) {
            // Readers may share a snapshot. A commit between them orders them.
            (Action::Snapshot(..) | Action::WeakRead(..), Action::Snapshot(..))
            | (_, Action::WeakRead(..))
            | (Action::Indeterminate(..), _)
            | (_, Action::Indeterminate(..)) => false,
            (Action::Single(_, Some((partition, index))), Action::Single(_, Some(later)))
                if *partition == later.0 && self.position == other.position =>
            {
                *index < later.1
            }
            (_, Action::Single(..)) => is_earlier && self.client.is_some() && self.client == other.client,
            (_, Action::Commit(_) | Action::Snapshot(..)) => is_earlier,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "operation {} at {}", self.id, self.position)
    }
}

/// An answer without a timestamp. It must be true at some moment of the call.
#[derive(Clone, Debug)]
pub(crate) struct Observation {
    pub(crate) begun: TrueTime,
    pub(crate) ended: TrueTime,
    pub(crate) fact: Fact,
}

#[derive(Clone, Debug)]
pub(crate) enum Fact {
    /// A single read found a node with this last writer, or none.
    Node(Id, Option<Writer>),
    /// A constraint could not be created.
    Broken(Constraint),
    /// A single write was refused for a constraint.
    Constrained,
}

/// The operation that last changed an entity, if any has.
pub(crate) type Writer = Option<Id>;

/// A constraint may be enforced from `requested` to `removed`, and must be from `established` to `drop_requested`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime {
    pub(crate) constraint: Constraint,
    pub(crate) requested: TrueTime,
    pub(crate) established: TrueTime,
    pub(crate) drop_requested: TrueTime,
    pub(crate) removed: TrueTime,
}

impl Lifetime {
    pub(crate) const fn new(constraint: Constraint, requested: TrueTime) -> Self {
        Self { constraint, requested, established: NEVER, drop_requested: NEVER, removed: NEVER }
    }
}
