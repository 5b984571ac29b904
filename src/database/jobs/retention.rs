//! Collects expired history and removes tombstones, in the partitions that a node leads.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    copy::CopyEntry,
    history::{HistoryEntry, Purge, Retention},
    mvcc::ReadOp,
};
use kotoba_isolation::reader::PartitionRead;
use kotoba_placement::{PartitionId, Register};
use kotoba_txn::{Outcome, Timestamp};

use crate::{Jobs, Layout};

/// The age of a fence. A node that writes knows a later timestamp by then, so that hardly any edge is refused.
const FENCE_AGE: Duration = Duration::from_millis(1200);
/// Edges that one log entry removes.
const EDGES_PER_ENTRY: u32 = 256;

/// Reads the register of the retention policy.
pub fn decode(bytes: &[u8]) -> Result<Retention, ClusterError> {
    Retention::decode(bytes)
        .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "the retention policy cannot be read"))
}

impl dyn Layout {
    /// The policy as of the last timestamp that this node has allocated, or a later one.
    pub fn retention(&self) -> Result<Retention, ClusterError> {
        decode(self.registers().get(Register::Retention))
    }

    /// `change` also gets an issued timestamp, and is called again after a concurrent change.
    pub async fn change_retention(
        &self,
        mut change: impl FnMut(&mut Retention, Timestamp) -> Result<(), ClusterError> + Send,
    ) -> Result<(), ClusterError> {
        let mut edit = |bytes: &[u8]| {
            let before = decode(bytes)?;
            let mut after = before.clone();
            change(&mut after, self.known_timestamp())?;
            Ok((after != before).then(|| after.encode()))
        };
        self.change_register(Register::Retention, &mut edit).await.map(drop)
    }

    async fn purge_nodes(&self, partition: PartitionId, purge: Purge) -> Result<bool, ClusterError> {
        let mut reader = self.fresh_reader().await?;
        let op = Arc::new(ReadOp::History(purge.query()));
        let read = |partition| PartitionRead {
            limit: bound!(EDGES_PER_ENTRY, 2),
            ..PartitionRead::new(partition, Arc::clone(&op))
        };
        let (mut requests, mut is_done) = (Vec::from_iter(self.partitions().map(read)), true);
        while !requests.is_empty() {
            let responses = reader.fetch(requests.clone()).await?;
            for (request, response) in std::mem::take(&mut requests).into_iter().zip(responses) {
                if !response.found.is_empty() && !mutant!(TombstonePurgeLeavesEdges) {
                    let entry = purge.edges_entry(&response.found, reader.timestamp());
                    is_done &= self.propose_history(request.partition, &entry).await? == Outcome::Done;
                }
                requests
                    .extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
            }
        }
        match purge.tombstones_entry(self.timestamp().await?) {
            Some(entry) if is_done => Ok(self.propose_history(partition, &entry).await? == Outcome::Done),
            _ => Ok(is_done),
        }
    }
}

impl Jobs<'_> {
    /// Collects a partition up to the horizon, with one entry in flight. Returns whether nothing is left.
    pub async fn collect(
        self,
        layout: &dyn Layout,
        partition: PartitionId,
        horizon: Timestamp,
    ) -> Result<bool, ClusterError> {
        if let Some(pin) = layout.oldest_pin(partition)? {
            // The coordinator of a copy that has ended may have left its pin.
            let oldest = self.node.directory().oldest_copy_from(layout.id());
            if pin < oldest {
                layout.propose(partition, CopyEntry::Release(oldest).encode()).await?;
            }
            if !mutant!(GcIgnoresCopyPin) {
                return Ok(false);
            }
        }
        if !layout.is_collectable(partition, horizon).await? {
            return Ok(true);
        }
        while layout.propose_history(partition, &HistoryEntry::Collect(horizon)).await? == Outcome::Unfinished
            && layout.leads(partition)
        {}
        // A lock may have held it back.
        Ok(false)
    }

    /// Runs one pass of the [`Purge`]. `purged` has the timestamp below which each partition is done. Returns whether every tombstone
    /// could be removed.
    pub async fn purge(
        self,
        layout: &(dyn Layout + 'static),
        purged: &mut BTreeMap<PartitionId, Timestamp>,
    ) -> Result<bool, ClusterError> {
        // Read these before the fence's timestamp is issued.
        let led = layout.partitions().filter(|partition| layout.leads(*partition));
        let collected = led.map(|partition| Ok((partition, layout.oldest_snapshot(partition)?)));
        let (mut is_fenced, mut is_complete) = (false, true);
        for (partition, end) in collected.collect::<Result<Vec<_>, ClusterError>>()? {
            let (start, mut after, mut is_done) =
                (purged.get(&partition).copied().unwrap_or_default(), None, true);
            if start >= end {
                continue;
            }
            loop {
                let purge = layout.find_purge(partition, start..end, after).await?;
                after = purge.resume;
                if !purge.is_empty() {
                    is_fenced = is_fenced || self.fence(layout).await?;
                    is_done &= is_fenced && layout.purge_nodes(partition, purge).await?;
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

    async fn fence(self, layout: &(dyn Layout + 'static)) -> Result<bool, ClusterError> {
        let fence = HistoryEntry::Fence(layout.timestamp().await?);
        self.node.sleep(FENCE_AGE).await;
        let fencing = layout.partitions().map(|partition| layout.propose_history(partition, &fence));
        Ok(try_join_all(Vec::from_iter(fencing)).await?.iter().all(|outcome| *outcome == Outcome::Done))
    }
}
