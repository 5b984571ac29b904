//! The timestamps of operations, from the nodes' trace events. This also settles every outcome that a client did not learn.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    probe::Event,
    query::Value,
    raft::{GroupId, Index},
    txn::Attempt,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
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
}

impl Timestamps {
    pub(super) fn record(&mut self, event: Event<'_>, now: TrueTime) {
        match event {
            Event::Statement { attempt, start_ts, parameters } => {
                if let Some(&Value::Integer(operation)) = parameters.get(OPERATION) {
                    self.begin(operation, attempt, start_ts.0);
                }
            }
            Event::NextBatch { previous, attempt, start_ts } => {
                self.begin(self.attempts[&previous].0, attempt, start_ts.0)
            }
            Event::Proposed { attempt, entry } => _ = self.proposed.insert(xxh3_128(entry), attempt),
            Event::Applied { group, index, entry, commit_ts } => {
                self.entries.insert((group, index), commit_ts.0);
                if let Some(attempt) = self.proposed.remove(&xxh3_128(entry))
                    && let Some(&(operation, at)) = self.attempts.get(&attempt)
                {
                    self.executions.entry(operation).or_default()[at]
                        .commit
                        .get_or_insert((commit_ts.0, now));
                }
            }
        }
    }

    fn begin(&mut self, operation: Id, attempt: Attempt, start_ts: u64) {
        self.attempts.entry(attempt).or_insert_with(|| {
            let executions = self.executions.entry(operation).or_default();
            executions.push(Execution { start_ts, commit: None });
            (operation, executions.len() - 1)
        });
    }

    pub(super) fn of_transaction(&self, operation: Id) -> &[Execution] {
        self.executions.get(&operation).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of_entry(&self, group: GroupId, index: Index) -> Option<u64> {
        self.entries.get(&(group, index)).copied()
    }
}
