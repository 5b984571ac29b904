//! The state that all tasks of a run share.

use kotoba_db_cluster::{
    graph::{feed::ProjectionRefresher, guard::Deferred, history::Retention},
    raft::Index,
    txn::{AppendCounts, Attempt},
};

use super::{
    cluster::{OracleGroup, Partition, Proposal, Slot},
    data::{Catalogue, Directory},
    history::{History, OperationId},
    node::projection::GraphCopy,
    profile::Profile,
};
use crate::{
    check::{Verdict, Violation},
    choice::{Chooser, Topic},
    situations::Situations,
    trace::{self, Detail, Line, Trace},
};

/// The step at which faults stop, even if clients are still running.
const FAULT_STEPS: u64 = 30_000;

pub(crate) struct World {
    pub(crate) profile: Profile,
    pub(crate) choices: Chooser,
    pub(crate) trace: Trace,
    pub(crate) situations: Situations,
    pub(crate) violation: Option<Violation>,
    pub(crate) history: History,
    pub(crate) directory: Directory,
    pub(crate) time: u64,
    pub(crate) faults_until: u64,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) oracle: OracleGroup,
    pub(crate) catalogue: Catalogue,
    pub(crate) feed: ProjectionRefresher<GraphCopy>,
    /// The meta group's register.
    pub(crate) retention: Retention,
    /// Single writes that partitions handed back for a constraint check, with their partitions.
    pub(crate) deferred: Vec<(usize, OperationId, Deferred)>,
    /// Duplicate requests in the network, and running coordinators.
    pub(crate) in_flight: usize,
    /// A stalled operation wants an idle client to race with it.
    pub(crate) wants_rival: bool,
    /// A reader is cut off with a deposed leader.
    pub(crate) has_isolated_reader: bool,
    /// The append counters of the node that commits without locks.
    pub(crate) append_counts: AppendCounts,
    /// The partition that another node leads, whose appends are not counted.
    pub(crate) remote: Option<usize>,
    /// The cluster's feature level. Its partitions get there later.
    pub(crate) level: kotoba_db_cluster::FeatureLevel,
    /// Proposals to all partitions so far.
    proposals: u64,
}

impl World {
    pub(crate) fn new(profile: Profile, choices: Chooser, trace: Trace) -> Self {
        Self {
            profile,
            choices,
            trace,
            situations: Situations::default(),
            violation: None,
            history: History::default(),
            directory: Directory::default(),
            time: 0,
            faults_until: 0,
            partitions: Vec::new(),
            oracle: OracleGroup::new(profile.reservation),
            catalogue: Catalogue::default(),
            feed: ProjectionRefresher::new(GraphCopy::default()),
            retention: Retention::default(),
            deferred: Vec::new(),
            in_flight: 0,
            wants_rival: false,
            has_isolated_reader: false,
            append_counts: AppendCounts::default(),
            remote: None,
            level: profile.upgrade.map_or(kotoba_db_cluster::FeatureLevel::CURRENT, |upgrade| upgrade.from),
            proposals: 0,
        }
    }

    pub(crate) fn tick(&mut self) -> u64 {
        self.time += 1;
        self.choices.now(self.nanos());
        self.time
    }

    /// A step counts as ten milliseconds, which tells the choices of different steps apart.
    pub(crate) fn nanos(&self) -> u64 {
        self.time * 10_000_000
    }

    pub(crate) fn enable_faults(&mut self) {
        self.faults_until = self.time + FAULT_STEPS;
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.time < self.faults_until
    }

    /// Whether a fault of this rate happens now.
    pub(crate) fn fault(&mut self, topic: Topic, permille: u32) -> bool {
        self.has_faults() && self.choices.chance(topic, 0, permille)
    }

    /// Whether a lock that was first seen at step `since` has expired. Transactions that began after the faults must finish
    /// by themselves.
    pub(crate) fn has_expired(&self, attempt: Attempt, since: u64) -> bool {
        self.history.operations[attempt.number as OperationId].begun < self.faults_until
            && self.time > since + self.profile.lock_timeout
    }

    /// Appends a proposal to its partition's log, if the leader accepts writes.
    pub(crate) fn append(&mut self, proposal: &Proposal) -> Option<Slot> {
        let committed = Index(self.oracle.last_and_committed().1 as u64);
        if let Some(fence) = self.partitions[proposal.partition].leader.read_tracker.on_meta_commit(committed)
        {
            self.oracle.log_barrier(fence.0 as usize);
        }
        let slot = self.partitions[proposal.partition].propose(proposal, self.proposals)?;
        self.proposals += 1;
        if self.remote != Some(proposal.partition) {
            self.append_counts.on_appended(proposal.reach);
        }
        Some(slot)
    }

    /// Ends the run after this step if a check has failed.
    pub(crate) fn require(&mut self, verdict: Verdict) {
        self.violation = self.violation.take().or(verdict.err());
    }

    /// Describes the unfinished work, for the report of a livelock.
    pub(crate) fn backlog(&self) -> String {
        let open =
            self.history.operations.iter().enumerate().filter(|(_, operation)| operation.reply.is_none());
        let open: Vec<_> = open.map(|(id, _)| id).collect();
        let left: Vec<_> = self.partitions.iter().map(Partition::leftovers).collect();
        format!(
            "operations {open:?} have no reply, and the partitions hold these records and locks: {left:?}"
        )
    }

    pub(crate) fn log(
        &mut self,
        kind: trace::Kind,
        partition: Option<usize>,
        text: impl FnOnce(&Self) -> String,
    ) {
        if self.trace.is_read() {
            let (at, host, text) = (self.nanos(), partition.map(|partition| partition as u32), text(self));
            self.trace.line(Line { at, kind, host, from: None, sent: None, detail: Detail::None, text });
        }
    }
}
