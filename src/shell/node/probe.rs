//! Failpoints and trace events for the whole-program simulator. In production they compile to nothing.
//!
//! At a failpoint the simulator may hold the task, and aim a fault at the node or at the group that the step is about. The
//! events tell it the timestamps of transactions, which clients do not learn.

#[cfg(madsim)]
use std::sync::{Arc, OnceLock};

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_query::Map;
use kotoba_txn::{Attempt, Entry, Timestamp};

/// A step of the transaction protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The oracle confirms its leadership.
    OracleRound,
    /// The oracle reserves a range of timestamps.
    OracleReservation,
    /// A partition's new leader gets its timestamp.
    LeaderTimestamp,
    /// A leader admits a reader.
    Admission,
    /// A reader asks the primary partition about a lock.
    LockResolution,
    /// The coordinator writes intents.
    Prewrite,
    /// It gets the commit timestamp.
    CommitTimestamp,
    /// It validates the read set.
    Validation,
    /// It commits at the primary partition.
    Commit,
    /// It commits with a single entry.
    OnePhaseCommit,
    /// A transaction is aborted at its primary partition.
    Abort,
    /// Intents are resolved, or the transaction record is deleted.
    Cleanup,
    /// One attempt to get any entry into a partition's log.
    Proposal,
    /// The schema catalogue changes.
    CatalogueChange,
    /// A partition is told of the constraints.
    ConstraintDefinition,
    /// A repartitioning pauses and seals its source.
    Pause,
    /// A complete copy becomes its database's layout.
    Switch,
}

impl Step {
    /// The step that proposes this entry.
    #[doc(hidden)]
    pub const fn of<W, R>(entry: &Entry<W, R>) -> Self {
        match entry {
            Entry::Lock { .. } | Entry::Stage { .. } | Entry::Renew { .. } => Self::Prewrite,
            Entry::Commit { .. } => Self::Commit,
            Entry::Transact { .. }
            | Entry::OnePhase { .. }
            | Entry::OnePhaseAt { .. }
            | Entry::Write { .. } => Self::OnePhaseCommit,
            Entry::Abort(_) => Self::Abort,
            Entry::Finish { .. } | Entry::Forget(_) | Entry::Advance(_) => Self::Cleanup,
        }
    }

    /// Puts a failpoint before and after `work`.
    #[cfg(not(madsim))]
    #[doc(hidden)]
    pub const fn run<F: Future>(self, _: GroupId, work: F) -> F {
        work
    }

    /// Puts a failpoint before and after `work`.
    #[cfg(madsim)]
    #[doc(hidden)]
    pub async fn run<F: Future>(self, group: GroupId, work: F) -> F::Output {
        let Some(probe) = PROBE.get() else { return work.await };
        probe.reach(Failpoint::Before(self), group).await;
        let output = work.await;
        probe.reach(Failpoint::After(self), group).await;
        output
    }
}

/// What a transaction has done.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// An attempt runs a statement with these parameters.
    Statement { attempt: Attempt, start_ts: Timestamp, parameters: &'a Map },
    /// A statement that commits in batches goes on in a new attempt.
    NextBatch { previous: Attempt, attempt: Attempt, start_ts: Timestamp },
    /// An attempt has moved to a fresh snapshot, to restart a statement.
    Refreshed { attempt: Attempt, start_ts: Timestamp },
    /// An attempt proposes the entry that would commit it.
    Proposed { attempt: Attempt, entry: &'a [u8] },
    /// A partition's new leader accepts the timestamp that it will write above.
    LeaderTimestamp { group: GroupId, timestamp: Timestamp },
    /// A replica has applied an entry that reports a commit, or a single write.
    Applied { group: GroupId, index: Index, entry: &'a [u8], commit_ts: Timestamp },
}

#[cfg(not(madsim))]
pub const fn trace(_: Event<'_>) {}

#[cfg(madsim)]
pub fn trace(event: Event<'_>) {
    if let Some(probe) = PROBE.get() {
        probe.trace(event);
    }
}

/// Bytes to add to a request for memory, so that it fails.
#[cfg(not(madsim))]
pub const fn memory_pressure() -> usize {
    0
}

/// Bytes to add to a request for memory, so that it fails.
#[cfg(madsim)]
pub fn memory_pressure() -> usize {
    if PROBE.get().is_some_and(|probe| probe.is_out_of_memory()) { usize::MAX / 4 } else { 0 }
}

/// A place where the simulator may hold a task.
#[cfg(madsim)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failpoint {
    /// The step has not begun.
    Before(Step),
    /// The step's result has not been used.
    After(Step),
}

/// The simulator's side. Every call comes from a task of the node that it is about.
#[cfg(madsim)]
pub trait Probe: Send + Sync + 'static {
    /// A task has reached a failpoint, and goes on when the future is ready.
    fn reach(&self, failpoint: Failpoint, group: GroupId) -> kotoba_runtime::Waiting<()>;

    /// Records an event.
    fn trace(&self, event: Event<'_>);

    /// Whether a read is to find no memory for its response.
    fn is_out_of_memory(&self) -> bool;
}

#[cfg(madsim)]
static PROBE: OnceLock<Arc<dyn Probe>> = OnceLock::new();

/// Sets the probe of every node of this process.
///
/// # Panics
/// At a second call.
#[cfg(madsim)]
pub fn install(probe: Arc<dyn Probe>) {
    assert!(PROBE.set(probe).is_ok(), "a process has one probe");
}
