//! Which protocol a commit may use, and what its log entries carry.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_consensus::raft::GroupId;
use kotoba_error::ClusterError;
use kotoba_graph::{
    guard::CommitHeader,
    transaction::{Entry, Write, staging},
};
use kotoba_placement::PartitionId;
use kotoba_txn::{AppendCounts, Attempt, Plan, PropertySet, SingleNodeCommit, Timestamp, WriteScope};

use crate::read_set::{Reads, validation::ValidationReader};

/// A transaction without its write set, which the coordinator takes.
pub struct CommitContext {
    pub attempt: Attempt,
    pub start: Timestamp,
    /// The node's append counts from before the start timestamp was allocated.
    pub append_counts: Option<AppendCounts>,
    pub header: CommitHeader,
    pub reads: Arc<Reads>,
    pub properties: PropertySet,
}

/// A transaction that is ready to commit.
pub struct CommitPlan {
    plan: Plan<Write>,
    rules: CommitRules,
}

/// What the driver of a coordinator needs to carry out its outputs.
pub struct CommitRules {
    context: CommitContext,
    scope: WriteScope,
}

impl CommitPlan {
    pub fn new(context: CommitContext, primary: PartitionId, writes: BTreeMap<GroupId, Vec<Write>>) -> Self {
        let is_of_edges = writes.values().flatten().all(|write| write.place.is_of_edge());
        let scope = if is_of_edges { WriteScope::Edges } else { WriteScope::All };
        let reads = context.reads.within(primary, &context.properties);
        let plan =
            Plan { attempt: context.attempt, from: context.start, primary: primary.group(), reads, writes };
        Self { plan, rules: CommitRules { context, scope } }
    }

    pub fn primary(&self) -> GroupId {
        self.plan.primary
    }

    pub fn rules(&self) -> &CommitRules {
        &self.rules
    }

    /// Whether it may commit at its partition's clock, without a timestamp of its own.
    pub fn may_use_clock(&self, is_single_node: bool) -> bool {
        self.plan.writes.len() == 1 && (self.plan.reads.is_some() || is_single_node)
    }

    /// The condition and the entry of a single-node commit, if that would save anything.
    pub fn single_node(&self) -> Option<(SingleNodeCommit, impl FnOnce() -> Entry)> {
        let (Plan { from, primary, writes, reads, .. }, context) = (&self.plan, &self.rules.context);
        let since = context.append_counts.filter(|_| writes.len() == 1 && reads.is_none())?;
        let writes = &writes[primary];
        if writes.len() > 1
            && writes.iter().map(Write::entry_bytes_max).sum::<usize>() > staging().one_phase_bytes
        {
            return None;
        }
        let condition = SingleNodeCommit {
            since,
            reads: context.reads.reach(),
            deletes_node: writes.iter().any(Write::deletes_node),
        };
        Some((condition, || Entry::Transact { from: *from, reads: Vec::new(), writes: writes.clone() }))
    }

    /// The coordinator's plan. If other partitions were read, `tries_one_phase` decides whether to attempt a one-phase commit.
    pub fn coordinate(self, tries_one_phase: impl FnOnce() -> bool) -> (Plan<Write>, CommitRules) {
        let Self { mut plan, rules } = self;
        if plan.reads.is_none() {
            plan.reads =
                rules.reads().partial(&plan.writes, &rules.context.properties).filter(|_| tries_one_phase());
        }
        (plan, rules)
    }
}

impl CommitRules {
    pub fn attempt(&self) -> Attempt {
        self.context.attempt
    }

    pub fn reads(&self) -> &Arc<Reads> {
        &self.context.reads
    }

    /// Only the deciding entry records the outcomes of single writes.
    pub fn header_of(&self, entry: &Entry) -> CommitHeader {
        let header = &self.context.header;
        if entry.is_commit() {
            header.clone()
        } else {
            CommitHeader { version: header.version, operations: Vec::new() }
        }
    }

    /// What an entry may change. Another transaction's intents can be anything.
    pub fn scope_of(&self, entry: &Entry) -> WriteScope {
        if entry.resolves_other_transaction(self.attempt()) { WriteScope::All } else { self.scope }
    }

    /// Whether the read set still holds at the reader's timestamp, in all partitions but the `skipped` one.
    pub async fn validate(
        &self,
        skipped: Option<GroupId>,
        reader: &mut impl ValidationReader,
        on_round: impl Fn(),
    ) -> Result<bool, ClusterError> {
        let CommitContext { start, reads, properties, .. } = &self.context;
        reads.validate(*start, properties, skipped, reader, on_round).await
    }
}
