//! What the leaders of partitions do about transactions whose coordinators are gone.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::Transactions;
use crate::{
    error::ClusterError,
    graph::transaction::Entry,
    level::FeatureLevel,
    placement::PartitionId,
    txn::{Attempt, Holder, Record},
};

/// The pause between two looks.
const LOOK: Duration = Duration::from_millis(500);

/// Since when this node has seen something that is left.
type Since = BTreeMap<(PartitionId, Attempt), Instant>;

/// Looks after the partitions that this node leads, as long as it runs.
pub(super) async fn keep(transactions: Weak<Transactions>) {
    let mut since = Since::new();
    loop {
        sleep(LOOK).await;
        let Some(transactions) = transactions.upgrade() else { return };
        if transactions.coordinator.handle.shared.level() < FeatureLevel::TRANSACTIONS {
            continue;
        }
        let mut seen = Since::new();
        for partition in transactions.partitions() {
            if transactions.coordinator.routing.leads(partition.group()) {
                // What fails now is tried again.
                let _ = transactions.tidy(partition, &since, &mut seen).await;
            }
        }
        since = seen;
    }
}

impl Transactions {
    async fn tidy(
        self: &Arc<Self>,
        partition: PartitionId,
        since: &Since,
        seen: &mut Since,
    ) -> Result<(), ClusterError> {
        let (records, holders) = self.coordinator.reads.left_of_transactions(partition)?;
        let now = Instant::now();
        let mut is_late = |attempt| {
            let since = since.get(&(partition, attempt)).copied().unwrap_or(now);
            seen.insert((partition, attempt), since);
            now.duration_since(since) >= self.lock_timeout(attempt)
        };
        let records: Vec<_> = records.into_iter().filter(|(attempt, _)| is_late(*attempt)).collect();
        let holders: Vec<_> = holders.into_iter().filter(|holder| is_late(holder.attempt)).collect();
        let until = now + self.coordinator.deadline;
        for (attempt, record) in records {
            if let Record::Committed { at, others } = record {
                for other in others {
                    let other = super::encounters::partition_of(other)?;
                    let finished = self.finish(other, attempt, Some(at), until).await;
                    if !mutant!(M254) {
                        finished?;
                    }
                }
                self.enter_once(partition, &Entry::Forget(attempt), until).await?;
            }
        }
        for holder in holders {
            self.remove_left(partition, holder, until).await?;
        }
        Ok(())
    }

    async fn remove_left(
        &self,
        partition: PartitionId,
        holder: Holder,
        until: Instant,
    ) -> Result<(), ClusterError> {
        tracing::debug!(%partition, ?holder, "rows were locked for too long");
        self.remove(partition, holder, until).await
    }
}
