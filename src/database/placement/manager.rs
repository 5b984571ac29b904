//! [`PartitionManager`]: the application's view of placement.
//!
//! The manager is a cheap handle, and clones share one view. Standalone, it answers from a ring that the application fills. In a
//! running node it answers from the meta group's map; the ring then only proposes, and [`PartitionManager::rebalance`] reports where
//! the two differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    num::NonZeroU32,
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use kotoba_base::{InsertAll as _, limits::VIRTUAL_NODES};

use super::{HashRing, MetaState, NodeId, PartitionId, Plan, RingError, database::LayoutId, partition_of};
use crate::PeerIdExt as _;
use kotoba_consensus::raft::PeerId;

/// Which nodes are responsible for which keys.
#[derive(Clone, Debug)]
pub struct PartitionManager {
    view: Arc<RwLock<View>>,
}

#[derive(Debug)]
struct View {
    partition_count: NonZeroU32,
    replication_factor: usize,
    ring: HashRing,
    /// The committed map: the nodes of each partition in order. `None` without a cluster.
    committed: Option<CommittedMap>,
    /// Calls of [`PartitionManager::rebalance`].
    rebalances: u64,
}

#[derive(Debug)]
struct CommittedMap {
    epoch: u64,
    members: BTreeSet<NodeId>,
    /// The members whose replicas vote, which are the nodes on the ring.
    voting: BTreeSet<NodeId>,
    partitions: Vec<Vec<NodeId>>,
    /// The target nodes of each partition. Unlike the ring, the targets respect zones and absences, and are balanced.
    targets: Vec<Vec<NodeId>>,
    absent: BTreeSet<PeerId>,
}

/// Why a placement could not be computed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementError {
    /// The ring refused a node. Nothing changed.
    Ring(RingError),
    /// There is no node to place anything on. Nothing changed.
    NoNodes,
}

impl fmt::Display for PlacementError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ring(error) => error.fmt(f),
            Self::NoNodes => f.write_str("there is no node to place partitions on"),
        }
    }
}

impl std::error::Error for PlacementError {}

impl From<RingError> for PlacementError {
    fn from(error: RingError) -> Self {
        Self::Ring(error)
    }
}

impl PartitionManager {
    /// A manager without nodes. With fewer nodes than the replication factor, each node holds one replica.
    #[must_use]
    pub fn new(partition_count: NonZeroU32, replication_factor: usize) -> Self {
        let ring = HashRing::default();
        Self {
            view: Arc::new(RwLock::new(View {
                partition_count,
                replication_factor,
                ring,
                committed: None,
                rebalances: 0,
            })),
        }
    }

    /// Adopts the meta group's state, unless its map is older than the known one. The ring follows the voting members, and new ones get
    /// the default weight.
    ///
    /// # Errors
    /// If the ring has no room for the members. Nothing changes then.
    pub fn adopt(&self, state: &MetaState) -> Result<(), PlacementError> {
        self.adopt_layout(state, &BTreeSet::new(), LayoutId::GENESIS, || Plan::of(state))
    }

    /// Whether this epoch and these absences were the last to be adopted.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn has_adopted(&self, epoch: u64, absent: &BTreeSet<PeerId>) -> bool {
        self.read()
            .committed
            .as_ref()
            .is_some_and(|committed| committed.epoch == epoch && committed.absent == *absent)
    }

    /// How often [`PartitionManager::rebalance`] has been called.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn rebalances(&self) -> u64 {
        self.read().rebalances
    }

    /// [`PartitionManager::adopt`] for the map of one layout, with absent members. `plan` covers the whole cluster.
    #[doc(hidden)]
    pub fn adopt_layout<'p>(
        &self,
        state: &MetaState,
        absent: &BTreeSet<PeerId>,
        layout: LayoutId,
        plan: impl FnOnce() -> Plan<'p>,
    ) -> Result<(), PlacementError> {
        let mut view = self.write();
        if view.committed.as_ref().is_some_and(|committed| committed.epoch > state.map.epoch) {
            return Ok(());
        }
        let mut committed = CommittedMap::of(state);
        let mut ring = view.ring.clone();
        let before = view.committed.as_ref().map(|before| &before.voting);
        let left = before.into_iter().flatten().filter(|node| !committed.voting.contains(node));
        for node in left.filter(|node| view.ring.contains(node)) {
            ring.remove(node)?;
        }
        for node in committed.voting.iter().filter(|node| !view.ring.contains(node)) {
            ring.add(node.clone(), VIRTUAL_NODES)?;
        }
        committed.compute_targets(state, absent, layout, &plan());
        view.ring = ring;
        view.partition_count = NonZeroU32::new(state.map.partition_count).unwrap_or(view.partition_count);
        view.replication_factor = state.replication_factor as usize;
        view.committed = Some(committed);
        Ok(())
    }

    /// Adds a node to the ring, weighted by its number of virtual nodes. In a running cluster this changes only what
    /// [`PartitionManager::rebalance`] proposes, and moves no data.
    ///
    /// # Errors
    /// If the node is on the ring with another weight, or a limit is exceeded. Nothing changes then.
    pub async fn add_node(&self, node: NodeId, virtual_nodes: usize) -> Result<(), PlacementError> {
        Ok(self.write().ring.add(node, virtual_nodes)?)
    }

    /// Removes a node from the ring. In a running cluster this changes only what [`PartitionManager::rebalance`] proposes, and moves no
    /// data.
    ///
    /// # Errors
    /// If the node is not on the ring.
    pub async fn remove_node(&self, node: &NodeId) -> Result<(), PlacementError> {
        Ok(self.write().ring.remove(node)?)
    }

    /// The nodes for `key`, the preferred one first: exactly `min(count, nodes)` distinct ones. The
    /// first ones are those that hold the key's partition.
    #[must_use]
    pub fn get_nodes_for_key(&self, key: &(impl AsRef<[u8]> + ?Sized), count: usize) -> Vec<NodeId> {
        let view = self.read();
        view.nodes_for_partition(view.partition_for_key(key.as_ref()), count)
    }

    /// The partition that `key` belongs to.
    #[must_use]
    pub fn get_partition_for_key(&self, key: &(impl AsRef<[u8]> + ?Sized)) -> PartitionId {
        self.read().partition_for_key(key.as_ref())
    }

    /// The partitions that `node` holds a replica of, in order.
    #[must_use]
    pub fn get_partitions_for_node(&self, node: &NodeId) -> Vec<PartitionId> {
        let view = self.read();
        view.partitions().filter(|&partition| view.replicas(partition).contains(node)).collect()
    }

    /// Whether `node` holds a replica of the partition that `key` belongs to.
    pub async fn is_node_responsible(&self, node: &NodeId, key: &(impl AsRef<[u8]> + ?Sized)) -> bool {
        let view = self.read();
        view.replicas(view.partition_for_key(key.as_ref())).contains(node)
    }

    /// How evenly the replicas are spread.
    pub async fn get_distribution_stats(&self) -> DistributionStats {
        let view = self.read();
        let mut loads: BTreeMap<NodeId, usize> = view.nodes().map(|node| (node.clone(), 0)).insert_all();
        for partition in view.partitions() {
            for node in view.replicas(partition) {
                *loads.entry(node).or_default() += 1;
            }
        }
        DistributionStats { loads }
    }

    /// The moves that remain until the replicas are where the ring proposes them; empty if map and ring agree. The plan is only a
    /// report: a running cluster performs the moves by itself, a few partitions at a time, whenever nodes join, leave or stop voting.
    /// Non-members that were added to this ring by hand appear in the plan, but nothing moves to them.
    ///
    /// After `ReplicationManager::handle_node_failure` this call also skips the rebuild delay: the node's replicas are in the plan, and
    /// start to move, as soon as gossip reports the node as failed.
    ///
    /// # Errors
    /// If the ring is empty.
    pub async fn rebalance(&self) -> Result<RebalancePlan, PlacementError> {
        self.write().rebalances += 1;
        let view = self.read();
        if view.ring.nodes().len() == 0 {
            return Err(PlacementError::NoNodes);
        }
        Ok(RebalancePlan {
            moves: view.partitions().filter_map(|partition| view.planned_move(partition)).collect(),
        })
    }

    /// The lock protects plain data that no panic leaves half-written, so poisoning is ignored.
    fn read(&self) -> RwLockReadGuard<'_, View> {
        self.view.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.view.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl View {
    fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partition_count.get()).map(PartitionId)
    }

    fn partition_for_key(&self, key: &[u8]) -> PartitionId {
        partition_of(key, self.partition_count.get())
    }

    /// The members of the cluster, or the nodes on the ring if there is no cluster.
    fn nodes(&self) -> Box<dyn Iterator<Item = &NodeId> + '_> {
        match &self.committed {
            Some(committed) => Box::new(committed.members.iter()),
            None => Box::new(self.ring.nodes().map(|(node, _)| node)),
        }
    }

    /// The nodes that hold `partition`, in order.
    fn replicas(&self, partition: PartitionId) -> Vec<NodeId> {
        match &self.committed {
            Some(committed) => committed.partitions.get(partition.0 as usize).cloned().unwrap_or_default(),
            None => self.proposed(partition, self.replication_factor),
        }
    }

    fn proposed(&self, partition: PartitionId, count: usize) -> Vec<NodeId> {
        self.ring.nodes_for_partition(partition, count).into_iter().cloned().collect()
    }

    fn nodes_for_partition(&self, partition: PartitionId, count: usize) -> Vec<NodeId> {
        let Some(committed) = &self.committed else { return self.proposed(partition, count) };
        let mut nodes = self.replicas(partition);
        if nodes.len() < count {
            let by_ring = self.proposed(partition, usize::MAX).into_iter();
            // A member that was removed from the ring remains the last choice.
            for node in by_ring.chain(committed.members.iter().cloned()) {
                if committed.members.contains(&node) && !nodes.contains(&node) {
                    nodes.push(node);
                }
            }
        }
        nodes.truncate(count);
        nodes
    }

    fn planned_move(&self, partition: PartitionId) -> Option<PartitionMove> {
        let now = self.replicas(partition);
        let is_unedited = |committed: &&CommittedMap| {
            self.ring.nodes().eq(committed.voting.iter().map(|node| (node, VIRTUAL_NODES)))
        };
        let target = self
            .committed
            .as_ref()
            .filter(is_unedited)
            .and_then(|committed| committed.targets.get(partition.0 as usize));
        let proposed = target.cloned().unwrap_or_else(|| self.proposed(partition, self.replication_factor));
        let without = |list: &[NodeId], others: &[NodeId]| -> Vec<NodeId> {
            list.iter().filter(|node| !others.contains(node)).cloned().collect()
        };
        let (add, remove) = (without(&proposed, &now), without(&now, &proposed));
        (!add.is_empty() || !remove.is_empty()).then_some(PartitionMove { partition, add, remove })
    }
}

impl CommittedMap {
    fn of(state: &MetaState) -> Self {
        let partitions = (0..state.map.partition_count).map(PartitionId).map(|partition| {
            let places = state.map.partition(partition).into_iter().flat_map(|group| group.data_voters());
            places.filter_map(|place| state.members.get(&place.peer)).map(|m| m.node.clone()).collect()
        });
        Self {
            epoch: state.map.epoch,
            members: state.active().map(|(_, member)| member.node.clone()).insert_all(),
            voting: state.voting().map(|(_, member)| member.node.clone()).insert_all(),
            partitions: partitions.collect(),
            targets: Vec::new(),
            absent: BTreeSet::new(),
        }
    }

    /// Computes the targets. A ring must have accepted the members.
    fn compute_targets(
        &mut self,
        state: &MetaState,
        absent: &BTreeSet<PeerId>,
        layout: LayoutId,
        plan: &Plan<'_>,
    ) {
        let target = |group: kotoba_consensus::raft::GroupId| {
            let voters =
                plan.voters_of(PartitionId(group.0 - 1)).into_iter().filter(|peer| !peer.is_tie_breaker());
            voters.filter_map(|peer| Some(state.members.get(&peer)?.node.clone())).collect()
        };
        self.targets = layout.groups(state.map.partition_count).map(target).collect();
        self.absent.clone_from(absent);
    }
}

/// How many partitions each node holds a replica of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DistributionStats {
    /// The replica count of every node, including nodes without a replica.
    pub loads: BTreeMap<NodeId, usize>,
}

impl DistributionStats {
    /// The variance of the number of replicas per node, in replicas squared. All replicas count,
    /// not only the first of each partition: three nodes that hold everything have variance 0.
    #[must_use]
    pub fn variance(&self) -> f64 {
        if self.loads.is_empty() {
            return 0.0;
        }
        let nodes = self.loads.len() as f64;
        let mean = self.loads.values().sum::<usize>() as f64 / nodes;
        self.loads.values().map(|&load| (load as f64 - mean).powi(2)).sum::<f64>() / nodes
    }

    /// The node with the most replicas. Ties go to the first by name.
    #[must_use]
    pub fn most_loaded_node(&self) -> Option<NodeId> {
        self.loads.iter().rev().max_by_key(|&(_, &load)| load).map(|(node, _)| node.clone())
    }

    /// The node with the fewest replicas. Ties go to the first by name.
    #[must_use]
    pub fn least_loaded_node(&self) -> Option<NodeId> {
        self.loads.iter().min_by_key(|&(_, &load)| load).map(|(node, _)| node.clone())
    }
}

/// The replica moves that a rebalance needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebalancePlan {
    /// One move for each partition whose replicas are not where the ring proposes them.
    pub moves: Vec<PartitionMove>,
}

impl RebalancePlan {
    /// Whether map and ring agree.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.moves.is_empty()
    }
}

/// The move of one partition's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    /// The partition.
    pub partition: PartitionId,
    /// Nodes that should hold it and do not.
    pub add: Vec<NodeId>,
    /// Nodes that hold it and should not.
    pub remove: Vec<NodeId>,
}

/// A half-open range of keys in byte order: `start` is in it, `end` is not.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    /// The first key.
    pub start: Vec<u8>,
    /// The first key after the range.
    pub end: Vec<u8>,
}

impl KeyRange {
    /// The range `start..end`; empty unless `start < end`.
    #[must_use]
    pub fn new(start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    /// Whether `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &(impl AsRef<[u8]> + ?Sized)) -> bool {
        let key = key.as_ref();
        *self.start <= *key && *key < *self.end
    }

    /// Whether no key is in the range.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Splits the range into the keys below `key` and the rest. `None` if `key` is not strictly inside, so that a part would be empty.
    #[must_use]
    pub fn split(&self, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<(Self, Self)> {
        let key = key.as_ref();
        if !self.contains(key) || *self.start == *key {
            return None;
        }
        Some((Self::new(&*self.start, key), Self::new(key, &*self.end)))
    }
}

#[cfg(test)]
#[path = "manager_tests.rs"]
mod tests;
