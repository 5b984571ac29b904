//! Version 1 of the meta group's state, from before nodes could join and leave: all members and all replicas were voters.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use serde::Deserialize;

use kotoba_base::InsertAll as _;

use crate::{
    ClusterId, GroupDescriptor, Incarnation, Member, MemberRole, MemberStatus, MetaState, NodeId,
    PartitionMap, ReplicaPlace,
};
use kotoba_consensus::raft::{GroupId, PeerId};

pub(super) const VERSION: u8 = 1;

#[derive(Deserialize)]
pub(super) struct State {
    cluster_id: ClusterId,
    members: BTreeMap<PeerId, OldMember>,
    map: OldMap,
    replication_factor: u32,
    next_replica: u64,
    next_peer: u64,
}

#[derive(Deserialize)]
struct OldMember {
    node: NodeId,
    address: String,
    incarnation: Incarnation,
    status: MemberStatus,
}

#[derive(Deserialize)]
struct OldMap {
    epoch: u64,
    partition_count: u32,
    groups: Vec<OldGroup>,
}

#[derive(Deserialize)]
struct OldGroup {
    group: GroupId,
    replicas: Vec<ReplicaPlace>,
    retired: Vec<ReplicaPlace>,
}

impl From<State> for MetaState {
    fn from(state: State) -> Self {
        let State { cluster_id, members, map, replication_factor, next_replica, next_peer } = state;
        let OldMap { epoch, partition_count, groups } = map;
        let groups = groups.into_iter().map(GroupDescriptor::from).collect();
        Self {
            cluster_id,
            members: members.into_iter().map(|(peer, member)| (peer, member.into())).insert_all(),
            announced: BTreeMap::new(),
            map: PartitionMap { epoch, partition_count, groups },
            replication_factor,
            next_replica,
            next_peer,
            zones: BTreeMap::new(),
        }
    }
}

impl From<OldMember> for Member {
    fn from(member: OldMember) -> Self {
        let OldMember { node, address, incarnation, status } = member;
        Self { node, address, incarnation, status, role: MemberRole::Voter }
    }
}

impl From<OldGroup> for GroupDescriptor {
    fn from(group: OldGroup) -> Self {
        let OldGroup { group, replicas, retired } = group;
        Self { group, replicas, learners: Vec::new(), retired, changing: Vec::new() }
    }
}
