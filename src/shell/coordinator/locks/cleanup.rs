//! Cleanup of abandoned locks and transaction records, by the leaders of their partitions.
//!
//! Each leftover gets its own task, because it may wait for an unavailable partition that the others do not need.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_consensus::raft::GroupId;
use kotoba_graph::transaction::Entry;
use kotoba_isolation::recovery;
use kotoba_node::handle::database::DatabaseState;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Attempt, Holder, LockResolver, Record, Timestamp};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::resolver::IntentResolver;

const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// What a transaction has left in a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Leftover {
    /// The record of a commit, whose secondary partitions may still hold intents.
    Record {
        attempt: Attempt,
        commit_ts: Timestamp,
        secondaries: Vec<GroupId>,
    },
    Locks(Holder),
}

struct Cleanup {
    first_seen: Instant,
    task: Option<JoinHandle<()>>,
}

/// Scans the partitions that this node leads, as long as it runs.
pub(crate) async fn run(resolver: Weak<IntentResolver>, database: Arc<DatabaseState>) {
    let mut cleanups = BTreeMap::<(PartitionId, Leftover), Cleanup>::new();
    loop {
        database.active().await;
        sleep(SCAN_INTERVAL).await;
        let Some(resolver) = resolver.upgrade() else { return };
        let mut before = std::mem::take(&mut cleanups);
        for key in resolver.leftovers() {
            let mut cleanup =
                before.remove(&key).unwrap_or_else(|| Cleanup { first_seen: Instant::now(), task: None });
            let (Leftover::Record { attempt, .. } | Leftover::Locks(Holder { attempt, .. })) = key.1;
            let is_expired = cleanup.first_seen.elapsed() >= resolver.lock_timeout(attempt);
            if is_expired && cleanup.task.as_ref().is_none_or(JoinHandle::is_finished) {
                let (resolver, (partition, leftover)) = (Arc::clone(&resolver), key.clone());
                let router = Arc::clone(&resolver.router);
                cleanup.task = Some(router.handle.spawn_until_stopped(Box::pin(async move {
                    // After a failure the next scan finds the leftover again.
                    let outcome = resolver.clean_up(partition, &leftover).await;
                    tracing::debug!(%partition, ?leftover, ?outcome, "cleanup of an abandoned transaction");
                })));
            }
            cleanups.insert(key, cleanup);
            database.touch();
            if mutant!(LockCleanupStopsAtFailure) {
                break;
            }
        }
    }
}

impl IntentResolver {
    fn leftovers(&self) -> Vec<(PartitionId, Leftover)> {
        let mut leftovers = Vec::new();
        for partition in
            self.router.partitions().filter(|partition| self.router.routing.leads(partition.group()))
        {
            let Ok((records, holders)) = self.router.reads.left_of_transactions(partition) else {
                continue;
            };
            for (attempt, record) in records {
                if let Record::Committed { at: commit_ts, others: secondaries } = record {
                    leftovers.push((partition, Leftover::Record { attempt, commit_ts, secondaries }));
                }
            }
            leftovers.extend(holders.into_iter().map(|holder| (partition, Leftover::Locks(holder))));
        }
        leftovers
    }

    /// Waits while a transaction renews its locks, and then aborts it unless it has committed.
    async fn clean_up_locks(&self, partition: PartitionId, holder: Holder) -> Result<(), ClusterError> {
        let (mut resolver, mut is_large) = (LockResolver::default(), false);
        loop {
            match self.record(holder, self.router.deadline()).await? {
                Some(Record::Committed { at, .. }) if is_large => {
                    let finish = Entry::Finish { attempt: holder.attempt, decision: Some(at) };
                    return self.resolve_many(partition, &finish).await;
                }
                record if resolver.is_renewed(record.as_ref()) => is_large = true,
                _ => break,
            }
            sleep(self.lock_timeout(holder.attempt)).await;
        }
        recovery::abort(self, partition, holder).await
    }

    async fn clean_up(&self, partition: PartitionId, leftover: &Leftover) -> Result<(), ClusterError> {
        match *leftover {
            Leftover::Locks(holder) => self.clean_up_locks(partition, holder).await,
            Leftover::Record { attempt, commit_ts, ref secondaries } => {
                recovery::complete(self, partition, attempt, commit_ts, secondaries).await
            }
        }
    }
}
