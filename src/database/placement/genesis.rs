//! Cluster bootstrap: the initial state, which each founding node computes independently.
//!
//! Bootstrap needs no leader: every node collects the same *set* of members and computes the same state from it, in whatever order it
//! learned of them.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};
use core::fmt;

use kotoba_base::{InsertAll as _, limits::PARTITIONS_MAX};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{
    ClusterId, GroupDescriptor, HashRing, Incarnation, META_VOTERS_MAX, Member, MemberRole, MemberStatus,
    MetaState, NODES_MAX, NodeId, PartitionId, PartitionMap, REPLICATION_FACTOR_MAX, ReplicaPlace,
    meta::check_address,
};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

/// The meta group's key on the ring. It differs from every partition's key, which has 4 bytes.
pub(super) const META_RING_KEY: &[u8] = b"meta group";
const CLUSTER_ID_SEED: u64 = 0x6b6f_746f_6261_0004;

/// A node that takes part in the bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GenesisMember {
    /// Its name.
    pub node_id: NodeId,
    /// Its `HOST:PORT`.
    pub address: String,
    /// Its data directory.
    pub incarnation: Incarnation,
}

/// Why a cluster cannot be bootstrapped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GenesisError {
    /// There is no node, or there are more than [`NODES_MAX`].
    NodeCount(usize),
    /// A name is not a valid node id.
    InvalidName(NodeId),
    /// Two nodes have the same name.
    SameName(NodeId),
    /// Two nodes have the same data directory: it was copied.
    SameIncarnation(Incarnation),
    /// A node's address is empty or too long.
    InvalidAddress(NodeId),
    /// The number of partitions is not within 1 to [`PARTITIONS_MAX`].
    PartitionCount(u32),
    /// The replication factor is not within 1 to [`REPLICATION_FACTOR_MAX`].
    ReplicationFactor(u32),
}

impl fmt::Display for GenesisError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeCount(count) => write!(f, "a cluster has 1 to {NODES_MAX} nodes, not {count}"),
            Self::InvalidName(node) => write!(f, "{:?} cannot be a node id", node.0),
            Self::SameName(node) => write!(f, "two nodes are called {node}"),
            Self::SameIncarnation(incarnation) => {
                write!(f, "two nodes have copies of one data directory ({incarnation})")
            }
            Self::InvalidAddress(node) => write!(f, "the address of node {node} is empty or too long"),
            Self::PartitionCount(count) => {
                write!(f, "a cluster has 1 to {PARTITIONS_MAX} partitions, not {count}")
            }
            Self::ReplicationFactor(factor) => {
                write!(f, "the replication factor is 1 to {REPLICATION_FACTOR_MAX}, not {factor}")
            }
        }
    }
}

impl core::error::Error for GenesisError {}

impl MetaState {
    /// The initial state of a cluster of these members, independent of their order.
    ///
    /// Peers are numbered from 1 in order of the node ids. All nodes are members of the meta group, and at most [`META_VOTERS_MAX`] of
    /// them vote. Each partition has `min(replication_factor, nodes)` replicas, placed by the ring. Replica ids are allocated group by
    /// group.
    ///
    /// # Errors
    /// If a limit is exceeded, or two members have the same name or data directory.
    pub fn genesis(
        members: &[GenesisMember],
        partition_count: u32,
        replication_factor: u32,
    ) -> Result<Self, GenesisError> {
        check(members, partition_count, replication_factor)?;
        let mut sorted: Vec<&GenesisMember> = members.iter().collect();
        sorted.sort_unstable();
        let ring = HashRing::of(sorted.iter().map(|member| member.node_id.clone()))
            .expect("names and their number were checked");
        let peers: BTreeMap<&NodeId, PeerId> =
            (1..).map(PeerId).zip(&sorted).map(|(peer, member)| (&member.node_id, peer)).insert_all();

        let mut allocator = ReplicaAllocator { next: 1, peers: &peers };
        let followers = ring.nodes_for_key(META_RING_KEY, sorted.len());
        let (voters, learners) = followers.split_at(followers.len().min(META_VOTERS_MAX));
        let mut groups = alloc::vec![allocator.group(GroupId::META, voters, learners)];
        for partition in (0..partition_count).map(PartitionId) {
            let nodes = ring.nodes_for_partition(partition, replication_factor as usize);
            groups.push(allocator.group(partition.group(), &nodes, &[]));
        }
        Ok(Self {
            cluster_id: cluster_id(&sorted),
            next_replica: allocator.next,
            next_peer: sorted.len() as u64 + 1,
            members: (1..).map(PeerId).zip(sorted.into_iter().map(Member::first)).insert_all(),
            announced: BTreeMap::new(),
            map: PartitionMap { epoch: 1, partition_count, groups },
            replication_factor,
            zones: BTreeMap::new(),
        })
    }
}

impl Member {
    fn first(member: &GenesisMember) -> Self {
        Self {
            node: member.node_id.clone(),
            address: member.address.clone(),
            incarnation: member.incarnation,
            status: MemberStatus::Active,
            role: MemberRole::Voter,
        }
    }
}

struct ReplicaAllocator<'a> {
    next: u64,
    peers: &'a BTreeMap<&'a NodeId, PeerId>,
}

impl ReplicaAllocator<'_> {
    fn group(&mut self, group: GroupId, voters: &[&NodeId], learners: &[&NodeId]) -> GroupDescriptor {
        let (replicas, learners) = (self.places(voters), self.places(learners));
        GroupDescriptor { group, replicas, learners, retired: Vec::new(), changing: Vec::new() }
    }

    fn places(&mut self, nodes: &[&NodeId]) -> Vec<ReplicaPlace> {
        let first = self.next;
        self.next += nodes.len() as u64;
        let places = (first..).map(ReplicaId).zip(nodes);
        places.map(|(replica, node)| ReplicaPlace { replica, peer: self.peers[node] }).collect()
    }
}

/// Derives the cluster id from the founding members. The id only keeps unrelated clusters apart. Forging it gains nothing, because
/// mutual TLS authenticates peers, so the hash need not be cryptographic.
fn cluster_id(sorted: &[&GenesisMember]) -> ClusterId {
    let mut bytes = Vec::new();
    for member in sorted {
        bytes.extend((member.node_id.0.len() as u64).to_be_bytes());
        bytes.extend(member.node_id.0.as_bytes());
        bytes.extend(member.incarnation.0);
    }
    ClusterId(xxh3_128_with_seed(&bytes, CLUSTER_ID_SEED).to_be_bytes())
}

impl ClusterId {
    /// The id of a cluster with the same first members that begins above the first feature level.
    #[doc(hidden)]
    #[must_use]
    pub fn founded_at(self, level: kotoba_base::level::FeatureLevel) -> Self {
        Self(xxh3_128_with_seed(&self.0, level.number().into()).to_be_bytes())
    }

    /// The id of a cluster with the same first members whose partition count is automatic.
    #[doc(hidden)]
    #[must_use]
    pub fn with_automatic_partitions(self) -> Self {
        Self(xxh3_128_with_seed(&self.0, CLUSTER_ID_SEED).to_be_bytes())
    }
}

fn check(
    members: &[GenesisMember],
    partition_count: u32,
    replication_factor: u32,
) -> Result<(), GenesisError> {
    if members.is_empty() || members.len() > NODES_MAX {
        return Err(GenesisError::NodeCount(members.len()));
    }
    if !(1..=PARTITIONS_MAX).contains(&partition_count) {
        return Err(GenesisError::PartitionCount(partition_count));
    }
    if !(1..=REPLICATION_FACTOR_MAX).contains(&replication_factor) {
        return Err(GenesisError::ReplicationFactor(replication_factor));
    }
    let (mut names, mut incarnations) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        if !member.node_id.is_valid() {
            return Err(GenesisError::InvalidName(member.node_id.clone()));
        }
        if check_address(&member.address).is_err() {
            return Err(GenesisError::InvalidAddress(member.node_id.clone()));
        }
        if !names.insert(&member.node_id) {
            return Err(GenesisError::SameName(member.node_id.clone()));
        }
        if !incarnations.insert(member.incarnation) {
            return Err(GenesisError::SameIncarnation(member.incarnation));
        }
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
