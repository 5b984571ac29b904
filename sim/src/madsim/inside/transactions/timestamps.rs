//! The timestamps of operations, from the nodes' trace events. This also settles every outcome that a client did not learn.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_db_cluster::placement::GroupIdExt as _;
use kotoba_db_cluster::{
    placement::database::INDEX_GAP,
    probe::Event,
    query::Value,
    raft::{GroupId, Index},
    txn::Attempt,
};
use madsim::task::NodeId;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    check::{Check, Violation},
    history::TrueTime,
    serial::{graph::Id, statement::OPERATION},
};

/// One attempt of a transaction, or of one batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Execution {
    pub(super) start_ts: u64,
    /// The commit timestamp, and when the first replica applied the commit.
    pub(super) commit: Option<(u64, TrueTime)>,
}

#[derive(Debug, Default)]
pub(super) struct Timestamps {
    executions: BTreeMap<Id, Vec<Execution>>,
    /// Each attempt's place in `executions`.
    attempts: BTreeMap<Attempt, (Id, usize)>,
    /// By the hash of the entry that would commit it.
    proposed: BTreeMap<u128, Attempt>,
    entries: BTreeMap<(GroupId, Index), u64>,
    /// The entries that committed a transaction.
    decisions: BTreeSet<(GroupId, Index)>,
    highest: u64,
    /// What `highest` was when each leader last asked for its timestamp.
    before_leaders: BTreeMap<(NodeId, GroupId), u64>,
    pub(super) violation: Option<Violation>,
}

impl Timestamps {
    pub(super) fn leader_asks(&mut self, node: NodeId, group: GroupId) {
        self.before_leaders.insert((node, group), self.highest);
    }

    pub(super) fn record(&mut self, node: NodeId, event: Event<'_>, now: TrueTime) {
        match event {
            Event::Statement { attempt, start_ts, parameters } => {
                if let Some(&Value::Integer(operation)) = parameters.get(OPERATION) {
                    self.begin(operation, attempt, start_ts.0);
                }
            }
            Event::NextBatch { previous, attempt, start_ts } => {
                self.begin(self.attempts[&previous].0, attempt, start_ts.0);
            }
            // The results of its earlier statements must hold at the new snapshot too.
            Event::Refreshed { attempt, start_ts } => {
                self.highest = self.highest.max(start_ts.0);
                if let Some(&(operation, at)) = self.attempts.get(&attempt) {
                    self.executions.entry(operation).or_default()[at].start_ts = start_ts.0;
                }
            }
            Event::Proposed { attempt, entry } => _ = self.proposed.insert(xxh3_128(entry), attempt),
            // Earlier leaders may have admitted any reader up to then, so this need not wait for a write below one.
            Event::LeaderTimestamp { group, timestamp } => {
                if let Some(reader) =
                    self.before_leaders.get(&(node, group)).filter(|reader| timestamp.0 <= **reader)
                {
                    let what = format!(
                        "n{node} leads {group} from timestamp {timestamp}, after a reader at {reader}"
                    );
                    self.violation.get_or_insert(Violation::new(Check::Monotonicity, what));
                }
            }
            Event::Applied { group, index, entry, commit_ts } => {
                // The layouts of a repartitioned database have disjoint log indexes.
                let group = if index.0 < INDEX_GAP { group } else { group.local() };
                self.entries.insert((group, index), commit_ts.0);
                let Some(attempt) = self.proposed.remove(&xxh3_128(entry)) else { return };
                self.decisions.insert((group, index));
                if let Some(&(operation, at)) = self.attempts.get(&attempt) {
                    self.executions.entry(operation).or_default()[at]
                        .commit
                        .get_or_insert((commit_ts.0, now));
                }
            }
        }
    }

    fn begin(&mut self, operation: Id, attempt: Attempt, start_ts: u64) {
        self.highest = self.highest.max(start_ts);
        self.attempts.entry(attempt).or_insert_with(|| {
            let executions = self.executions.entry(operation).or_default();
            executions.push(Execution { start_ts, commit: None });
            (operation, executions.len() - 1)
        });
    }

    pub(super) fn of_transaction(&self, operation: Id) -> &[Execution] {
        self.executions.get(&operation).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_decision(&self, group: GroupId, index: Index) -> bool {
        self.decisions.contains(&(group, index))
    }

    pub(super) fn of_entry(&self, group: GroupId, index: Index) -> Option<u64> {
        self.entries.get(&(group, index)).copied()
    }
}
