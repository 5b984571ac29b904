//! What a node knows of its cluster: the partitions, and where they are served.

use kotoba_consensus::raft::PeerId;
use kotoba_placement::PartitionId;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use super::{Route, Router};

impl Router {
    /// Whether the cluster has no other node.
    pub fn is_alone(&self) -> bool {
        self.handle.meta().active().count() == 1
    }

    /// The deadline for retrying an operation that begins now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.deadline
    }

    /// The partition that a node with this CID lies in.
    pub fn partition_of_node(&self, node: &kotoba_graph::Cid) -> PartitionId {
        self.routing.meta().map.partition_of(&node.to_bytes())
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        self.routing.partitions()
    }

    pub fn peer(&self) -> PeerId {
        self.handle.shared.peer
    }

    /// The node to send a partition's request to, which may be this one.
    pub fn leader_of(&self, partition: PartitionId, attempt: u32) -> Option<PeerId> {
        match self.route(partition.group(), attempt) {
            Route::Here => Some(self.peer()),
            Route::Peer(peer) => Some(peer),
            Route::Nobody => None,
        }
    }

    /// Whether this node has a replica that follows its log. One that is arriving, retired or replaying may be far behind.
    pub fn holds(&self, partition: PartitionId) -> bool {
        let (group, routing) = (partition.group(), &self.routing);
        let is_placed = routing.meta().map.group(group).is_some_and(|placed| {
            placed.replica_at(self.peer()).is_some_and(|replica| !placed.changing.contains(&replica))
        });
        is_placed
            && routing.keeps_up(group)
            && self.handle.hint(group).is_some_and(|hint| !hint.is_replaying())
    }

    /// This node if it holds the partition, else the nearest replica. Further attempts go through the others.
    pub fn nearest_replica(&self, partition: PartitionId, attempt: u32) -> Option<PeerId> {
        let own = self.holds(partition).then(|| self.peer());
        if own.is_some() && attempt == 0 {
            return own;
        }
        let (group, routing) = (partition.group(), &self.routing);
        let (meta, leader, mut others) = (routing.meta(), routing.leader(group), routing.replicas(group));
        let zone = |peer: PeerId| meta.zones.get(&meta.members.get(&peer)?.node);
        let health = self.handle.shared.health.borrow();
        others.retain(|peer| self.peers.is_connected(*peer) && !health.silent.contains(peer));
        others.sort_by_key(|&peer| {
            (!health.is_fit(peer), zone(peer) != zone(self.peer()), Some(peer) != leader)
        });
        own.into_iter().chain(others).cycle().nth(attempt as usize)
    }

    /// The highest known timestamp. No transaction that this node has acknowledged has a higher one.
    pub fn known(&self) -> Timestamp {
        self.handle.database.known()
    }
}
