//! Which replica serves a read at a closed timestamp, and how far each partition is closed.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kotoba_consensus::{placement::PartitionId, raft::PeerId};
use kotoba_txn::Timestamp;

use crate::{
    TransactionManager,
    calls::{Call, Reply},
    read::transport::ADMISSION,
};

impl TransactionManager {
    /// Whether this node has a replica that follows its log. One that is arriving, retired or replaying may be far behind.
    pub(crate) fn holds(&self, partition: PartitionId) -> bool {
        let (group, routing) = (partition.group(), &self.router.routing);
        let is_placed = routing.meta().map.group(group).is_some_and(|placed| {
            placed.replica_at(self.peer()).is_some_and(|replica| !placed.changing.contains(&replica))
        });
        is_placed
            && routing.keeps_up(group)
            && self.router.handle.hint(group).is_some_and(|hint| !hint.is_replaying())
    }

    /// This node if it holds the partition, else the nearest replica. Further attempts go through the others.
    pub(crate) fn nearest_replica(&self, partition: PartitionId, attempt: u32) -> Option<PeerId> {
        let own = self.holds(partition).then(|| self.peer());
        if own.is_some() && attempt == 0 {
            return own;
        }
        let (group, routing) = (partition.group(), &self.router.routing);
        let (meta, leader, mut others) = (routing.meta(), routing.leader(group), routing.replicas(group));
        let zone = |peer: PeerId| meta.zones.get(&meta.members.get(&peer)?.node);
        let health = self.router.handle.shared.health.borrow();
        others.retain(|peer| self.router.peers.is_connected(*peer) && !health.silent.contains(peer));
        others.sort_by_key(|&peer| {
            (!health.is_fit(peer), zone(peer) != zone(self.peer()), Some(peer) != leader)
        });
        own.into_iter().chain(others).cycle().nth(attempt as usize)
    }

    /// The closed timestamp of this node's replica, if it holds the partition.
    pub(crate) fn closed_here(&self, partition: PartitionId) -> Option<Timestamp> {
        let reads = &self.router.reads;
        self.holds(partition).then(|| reads.closed(partition, Timestamp(u64::MAX)).ok()).flatten()
    }

    pub(crate) fn serve_closed(&self, partitions: &[u32]) -> Vec<Option<Timestamp>> {
        let closed = |partition: &u32| self.closed_here(self.router.checked_partition(*partition).ok()?);
        partitions.iter().map(closed).collect()
    }

    /// Asks the nearest replica of each partition, and raises the safe timestamp.
    pub(super) async fn poll_closed(&self) {
        let mut routes = BTreeMap::<_, Vec<u32>>::new();
        for partition in self.partitions() {
            routes.entry(self.nearest_replica(partition, 0)).or_default().push(partition.0);
        }
        let asking = routes.into_iter().map(|(server, partitions)| async move {
            let Some(peer) = server else { return vec![None] };
            if peer == self.peer() {
                return self.serve_closed(&partitions);
            }
            match self.call(peer, || Call::Closed(partitions.clone()), ADMISSION).await {
                Ok(Some(Reply::Closed(closed))) if closed.len() == partitions.len() => closed,
                _ => vec![None],
            }
        });
        let closed = join_all(asking).await;
        self.closing.state.send_modify(|state| state.safe.on_closed(closed.into_iter().flatten()));
    }
}
