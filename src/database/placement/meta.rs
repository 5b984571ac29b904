//! The meta group's state machine: cluster membership and replica placement.
//!
//! It is replicated like any other group and changed only by committed [`MetaCommand`]s, so that
//! every node sees the same members and the same map. Applying is a pure function of the state and
//! the command.
//!
//! A node is identified by its [`NodeId`], and its data directory by an [`Incarnation`] and a [`PeerId`] that is allocated here. A node
//! that returns with an empty disk is a new peer, whose new replicas replace the old ones ([`MetaCommand::ReplaceNode`]). Ids are never
//! reused, so an old replica's vote can never be mistaken for its successor's.
//!
//! This state records the *desired* placement. A group's leader reconfigures its group towards it, one safe step at a time, and reports
//! when it is done ([`MetaCommand::Settled`]). Until then the map tracks the pending changes. Only the [`plan`](super::Plan) consults
//! the ring, and its proposals are commands that are validated like any other.

pub(super) mod members;
mod places;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

use serde::{Deserialize, Serialize};

use super::{
    ADDRESS_BYTES_MAX, Announcement, ClusterId, Incarnation, Member, MemberRole, MemberStatus, MetaCommand,
    MetaOutcome, MetaRefusal, NodeId, PartitionMap, tie_breaker::Kind,
};
use crate::PeerIdExt as _;
use kotoba_consensus::raft::{Configuration, GroupId, PeerId, ReplicaId};

/// The cluster's members and partition map.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MetaState {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// Every data directory that ever was a member.
    pub members: BTreeMap<PeerId, Member>,
    /// Nodes that were announced and have not joined yet.
    pub announced: BTreeMap<NodeId, Announcement>,
    /// The location of every replica.
    pub map: PartitionMap,
    /// The voters that a partition should have, if there are enough nodes.
    pub replication_factor: u32,
    /// The next replica id to allocate.
    pub next_replica: u64,
    /// The next peer id to allocate.
    pub next_peer: u64,
    /// The zone (failure domain) of each node that reports one. Encoded separately from the other fields.
    #[serde(skip)]
    pub zones: BTreeMap<NodeId, String>,
}

impl MetaState {
    /// Applies a committed command.
    pub fn apply(&mut self, command: MetaCommand) -> MetaOutcome {
        self.apply_with_absent(command, &BTreeSet::new())
    }

    /// Applies a committed command. The `absent` members do not count as nodes that can hold a copy.
    #[doc(hidden)]
    pub fn apply_with_absent(&mut self, command: MetaCommand, absent: &BTreeSet<PeerId>) -> MetaOutcome {
        let done = |()| MetaOutcome::Done;
        let result = match command {
            MetaCommand::ReplaceNode { node_id, address, incarnation } => {
                self.replace_node(&node_id, address, incarnation).map(MetaOutcome::Member)
            }
            MetaCommand::UpdateAddress { peer, address } => self.update_address(peer, address).map(done),
            MetaCommand::GroupChanged { group, members } => self.forget_retired(group, &members).map(done),
            MetaCommand::AnnounceNode { node_id, address, role } => {
                self.announce_node(node_id, Announcement { address, role }).map(done)
            }
            MetaCommand::AddNode { node_id, address, incarnation } => {
                self.add_node(&node_id, address, incarnation, Kind::Data).map(MetaOutcome::Member)
            }
            MetaCommand::AssignRole { node_id, role, copies_min } => {
                self.assign_role(&node_id, role, copies_min, absent).map(done)
            }
            MetaCommand::Place { group, voters, learners } => {
                self.place(group, &voters, &learners, absent).map(done)
            }
            MetaCommand::Settled { group, voters, learners } => {
                self.settled(group, &voters, &learners).map(done)
            }
            MetaCommand::RemoveNode { peer } => self.remove_node(peer).map(done),
            MetaCommand::AssignZone { node_id, zone } => self.assign_zone(node_id, zone).map(done),
            MetaCommand::ReplaceReplica { group, replica } => self.replace_replica(group, replica).map(done),
        };
        result.unwrap_or_else(MetaOutcome::Refused)
    }

    /// The desired configuration of `group`; `None` if there is no such group.
    #[must_use]
    pub fn desired(&self, group: GroupId) -> Option<Configuration> {
        self.map.group(group).map(super::GroupDescriptor::desired)
    }

    /// The active members, in order of their peer ids.
    pub fn active(&self) -> impl Iterator<Item = (PeerId, &Member)> {
        self.members
            .iter()
            .filter(|(_, member)| member.status == MemberStatus::Active)
            .map(|(&peer, member)| (peer, member))
    }

    /// The peers that may read the meta group's state: the active members, and those that are still being removed from it.
    pub fn followers(&self) -> impl Iterator<Item = PeerId> {
        let places = self.map.group(GroupId::META).into_iter().flat_map(|group| group.places());
        self.active().map(|(peer, _)| peer).chain(places.map(|place| place.peer))
    }

    /// The members whose replicas vote and hold data, or will.
    pub fn voting(&self) -> impl Iterator<Item = (PeerId, &Member)> {
        self.active().filter(|(peer, member)| member.role == MemberRole::Voter && !peer.is_tie_breaker())
    }

    /// The role of `peer`, if it is an active member.
    #[must_use]
    pub fn role_of(&self, peer: PeerId) -> Option<MemberRole> {
        let member = self.members.get(&peer).filter(|member| member.status == MemberStatus::Active);
        member.map(|member| member.role)
    }

    /// The node's current data directory.
    #[must_use]
    pub fn active_peer(&self, node: &NodeId) -> Option<PeerId> {
        self.active().find(|(_, member)| member.node == *node).map(|(peer, _)| peer)
    }

    /// The member with this data directory, active or not.
    #[must_use]
    pub fn member_by_incarnation(&self, incarnation: Incarnation) -> Option<(PeerId, &Member)> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.incarnation == incarnation).map(|(&peer, member)| (peer, member))
    }

    /// The node that hosts or hosted `replica` of `group`.
    #[must_use]
    pub fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<&NodeId> {
        let peer = self.map.group(group)?.peer_of(replica)?;
        self.members.get(&peer).map(|member| &member.node)
    }

    /// The distinct names of active members and announced nodes.
    fn names(&self) -> Vec<&NodeId> {
        let mut names: Vec<_> = self.active().map(|(_, member)| &member.node).collect();
        names.extend(self.announced.keys());
        names.sort_unstable();
        names.dedup();
        names
    }

    pub(super) fn allocate_replica_id(&mut self) -> ReplicaId {
        let id = ReplicaId(self.next_replica);
        self.next_replica += 1;
        id
    }
}

pub(super) fn check_address(address: &str) -> Result<(), MetaRefusal> {
    if address.is_empty() || address.len() > ADDRESS_BYTES_MAX {
        return Err(MetaRefusal::InvalidAddress);
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
