//! Drives the [`Purge`] of the partitions that this node leads.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::try_join_all;
use kotoba_graph::{
    history::{HistoryEntry, Purge},
    mvcc::ReadOp,
};
use kotoba_isolation::reader::PartitionRead;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Outcome, Timestamp};
use tokio::time::{Instant, sleep};

use crate::{
    history::History,
    maintenance::horizon::tick,
    manager::{TransactionManager, unless_stopped},
    past::retention::ADVANCES_PER_PERIOD,
};

/// The age of a fence. A node that writes knows a later timestamp by then, so that hardly any edge is refused.
const FENCE_AGE: Duration = Duration::from_millis(1200);
/// Edges that one log entry removes.
const EDGES_PER_ENTRY: u32 = 256;

/// Each pass examines all tombstones, so there are only a few passes in a retention period.
pub(crate) async fn run(weak: Weak<TransactionManager>) {
    let (mut purged, mut due) = (BTreeMap::new(), Instant::now());
    while let Some((manager, retention)) =
        tick(&weak, |retention| retention.horizon() > Timestamp::ZERO).await
    {
        let interval = Duration::from_micros(retention.period.unwrap_or(0) / ADVANCES_PER_PERIOD);
        due = due.min(Instant::now() + interval);
        if Instant::now() < due {
            continue;
        }
        match unless_stopped(&manager, History::of(&manager).purge(&mut purged)).await {
            Some(Ok(true)) => due = Instant::now() + interval,
            Some(Ok(false)) => {}
            Some(Err(error)) => tracing::debug!(%error, "tombstones were not removed"),
            None => return,
        }
    }
}

impl History<'_> {
    /// Runs one pass. `purged` has the timestamp below which each partition is done. Returns whether every tombstone could be removed.
    async fn purge(self, purged: &mut BTreeMap<PartitionId, Timestamp>) -> Result<bool, ClusterError> {
        // Read these before the fence's timestamp is issued.
        let led = self
            .manager
            .router
            .partitions()
            .filter(|partition| self.manager.router.routing.leads(partition.group()));
        let collected =
            led.map(|partition| Ok((partition, self.manager.router.reads.oldest_snapshot(partition)?)));
        let (mut is_fenced, mut is_complete) = (false, true);
        for (partition, end) in collected.collect::<Result<Vec<_>, ClusterError>>()? {
            let (start, mut after, mut is_done) =
                (purged.get(&partition).copied().unwrap_or_default(), None, true);
            if start >= end {
                continue;
            }
            loop {
                let reads = Arc::clone(&self.manager.router.reads);
                let purge =
                    self.manager.step(true, move || reads.find_purge(partition, start..end, after)).await??;
                after = purge.resume;
                if !purge.is_empty() {
                    is_fenced = is_fenced || self.fence().await?;
                    is_done &= is_fenced && self.purge_nodes(partition, purge).await?;
                }
                if after.is_none() {
                    break;
                }
            }
            purged.extend(is_done.then_some((partition, end)));
            is_complete &= is_done;
        }
        Ok(is_complete)
    }

    async fn fence(self) -> Result<bool, ClusterError> {
        let fence = HistoryEntry::Fence(
            self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?,
        );
        sleep(FENCE_AGE).await;
        let outcomes = try_join_all(
            self.manager.router.partitions().map(|partition| self.propose_history(partition, &fence)),
        )
        .await?;
        Ok(outcomes.iter().all(|outcome| *outcome == Outcome::Done))
    }

    async fn purge_nodes(self, partition: PartitionId, purge: Purge) -> Result<bool, ClusterError> {
        let mut reader = self.fresh_reader(&self.manager.internal_activity()).await?;
        let op = Arc::new(ReadOp::History(purge.query()));
        let read = |partition| PartitionRead {
            limit: bound!(EDGES_PER_ENTRY, 2),
            ..PartitionRead::new(partition, Arc::clone(&op))
        };
        let (mut requests, mut is_done) = (Vec::from_iter(self.manager.router.partitions().map(read)), true);
        while !requests.is_empty() {
            let responses = reader.core.fetch(requests.clone()).await?;
            for (request, response) in std::mem::take(&mut requests).into_iter().zip(responses) {
                if !response.found.is_empty() && !mutant!(TombstonePurgeLeavesEdges) {
                    let entry = purge.edges_entry(&response.found, reader.core.timestamp());
                    is_done &= self.propose_history(request.partition, &entry).await? == Outcome::Done;
                }
                requests
                    .extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
            }
        }
        match purge.tombstones_entry(
            self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?,
        ) {
            Some(entry) if is_done => Ok(self.propose_history(partition, &entry).await? == Outcome::Done),
            _ => Ok(is_done),
        }
    }
}
