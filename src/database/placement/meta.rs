//! The meta group's state machine: who the nodes are and where the replicas live.
//!
//! It is replicated like any other group and changed only by committed [`MetaCommand`]s, so that
//! every node sees the same members and the same map. Applying is a pure function of the state and
//! the command.
//!
//! A node is known by its [`NodeId`], its data directory by an [`Incarnation`] and a [`PeerId`]
//! minted here. When a node returns with an empty disk it is a new peer with new replicas in the
//! place of the old ones ([`MetaCommand::ReplaceNode`]); numbers are never given out twice, so a
//! vote the old replica gave can never be taken for the new one's.
//!
//! What is decided here is where replicas *should* be. A group's leader takes its members there, one
//! safe step after the other, and reports when they are ([`MetaCommand::Settled`]); until then the map
//! remembers what is on its way. Nothing here looks at a ring: [`plan`](super::Plan) does, and what it
//! proposes enters as a command that is checked like any other.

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

/// Everything the meta group decides.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MetaState {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// Every data directory that ever was a member.
    pub members: BTreeMap<PeerId, Member>,
    /// Nodes that are expected.
    pub announced: BTreeMap<NodeId, Announcement>,
    /// Where the replicas are.
    pub map: PartitionMap,
    /// Voters a partition should have, where there are that many nodes.
    pub replication_factor: u32,
    /// The next replica id to give out.
    pub next_replica: u64,
    /// The next peer number to give out.
    pub next_peer: u64,
    /// Where nodes are, as far as they say so: what is in one zone may fail together. Encoded apart from the rest.
    #[serde(skip)]
    pub zones: BTreeMap<NodeId, String>,
}

impl MetaState {
    /// Carries out a committed command.
    pub fn apply(&mut self, command: MetaCommand) -> MetaOutcome {
        self.apply_with_absent(command, &BTreeSet::new())
    }

    /// The same where some members are absent: they do not count as nodes that can hold a copy.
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

    /// The members `group` should have; `None` where there is no such group.
    #[must_use]
    pub fn desired(&self, group: GroupId) -> Option<Configuration> {
        self.map.group(group).map(super::GroupDescriptor::desired)
    }

    /// The members that count, in order of their numbers.
    pub fn active(&self) -> impl Iterator<Item = (PeerId, &Member)> {
        self.members
            .iter()
            .filter(|(_, member)| member.status == MemberStatus::Active)
            .map(|(&peer, member)| (peer, member))
    }

    /// The nodes that may read what the meta group decides: the members that count, and those that it has yet to let go of.
    pub fn followers(&self) -> impl Iterator<Item = PeerId> {
        let places = self.map.group(GroupId::META).into_iter().flat_map(|group| group.places());
        self.active().map(|(peer, _)| peer).chain(places.map(|place| place.peer))
    }

    /// The members whose replicas vote and hold data, or will.
    pub fn voting(&self) -> impl Iterator<Item = (PeerId, &Member)> {
        self.active().filter(|(peer, member)| member.role == MemberRole::Voter && !peer.is_tie_breaker())
    }

    /// What `peer` is there for, where it is a member that counts.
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

    /// The member with this data directory, those that do not count any more included.
    #[must_use]
    pub fn member_by_incarnation(&self, incarnation: Incarnation) -> Option<(PeerId, &Member)> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.incarnation == incarnation).map(|(&peer, member)| (peer, member))
    }

    /// The node in which `replica` of `group` lives or lived.
    #[must_use]
    pub fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<&NodeId> {
        let peer = self.map.group(group)?.peer_of(replica)?;
        self.members.get(&peer).map(|member| &member.node)
    }

    /// Names of members and announced nodes, each once: as many nodes as the cluster has or will have.
    fn names(&self) -> Vec<&NodeId> {
        let mut names: Vec<_> = self.active().map(|(_, member)| &member.node).collect();
        names.extend(self.announced.keys());
        names.sort_unstable();
        names.dedup();
        names
    }

    pub(super) fn mint_replica(&mut self) -> ReplicaId {
        let minted = ReplicaId(self.next_replica);
        self.next_replica += 1;
        minted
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
