//! The commands that add, replace and remove nodes, and assign their roles and zones.

use alloc::{collections::BTreeSet, string::String};

use super::{MetaState, check_address};
use crate::{
    Announcement, Incarnation, MEMBERS_REMEMBERED_MAX, Member, MemberRole, MemberStatus, MetaRefusal,
    NODES_MAX, NodeId, PeerIdExt as _, ReplicaPlace, tie_breaker::Kind,
};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

/// Whether a zone name is valid. The rules are those of node ids.
pub(crate) fn is_zone(name: &str) -> bool {
    NodeId::from(name).is_valid()
}

/// A tie-breaker cannot be a learner, whose only purpose is to hold data.
fn check_role(kind: Kind, role: MemberRole) -> Result<(), MetaRefusal> {
    if (kind, role) == (Kind::TieBreaker, MemberRole::Learner) { Err(MetaRefusal::Misplaced) } else { Ok(()) }
}

impl MetaState {
    pub(super) fn announce_node(
        &mut self,
        node: NodeId,
        announcement: Announcement,
    ) -> Result<(), MetaRefusal> {
        check_address(&announcement.address)?;
        if !node.is_valid() {
            return Err(MetaRefusal::InvalidName);
        }
        if let Some((_, member)) = self.active().find(|(_, member)| member.node == node) {
            let is_same_address = member.address == announcement.address;
            return if is_same_address { Ok(()) } else { Err(MetaRefusal::NameTaken) };
        }
        if !self.announced.contains_key(&node) && self.names().len() >= NODES_MAX {
            return Err(MetaRefusal::TooManyNodes);
        }
        self.announced.insert(node, announcement);
        Ok(())
    }

    pub(crate) fn add_node(
        &mut self,
        node: &NodeId,
        address: String,
        incarnation: Incarnation,
        kind: Kind,
    ) -> Result<PeerId, MetaRefusal> {
        if let Some(peer) = self.known_peer(node, incarnation)? {
            return Ok(peer);
        }
        if self.active_peer(node).is_some() {
            return Err(MetaRefusal::NameTaken);
        }
        check_address(&address)?;
        if !node.is_valid() {
            return Err(MetaRefusal::InvalidName);
        }
        let announcement = self.announced.get(node);
        if announcement.is_some_and(|announcement| announcement.address != address) {
            return Err(MetaRefusal::AnnouncedElsewhere);
        }
        if announcement.is_none() && self.names().len() >= NODES_MAX {
            return Err(MetaRefusal::TooManyNodes);
        }
        let role = announcement.map_or(MemberRole::Voter, |announcement| announcement.role);
        check_role(kind, role)?;
        let peer = self.admit(node, address, incarnation, role, kind)?;
        self.announced.remove(node);
        // Every node joins the meta group as a learner at once, because the map tells it which replicas to hold.
        let replica = self.allocate_replica_id();
        let meta = &mut self.map.groups[0];
        meta.learners.push(ReplicaPlace { replica, peer });
        meta.changing.push(replica);
        self.map.epoch += 1;
        Ok(peer)
    }

    pub(super) fn replace_node(
        &mut self,
        node: &NodeId,
        address: String,
        incarnation: Incarnation,
    ) -> Result<PeerId, MetaRefusal> {
        let old = self.active_peer(node).ok_or(MetaRefusal::UnknownNode)?;
        if let Some(peer) = self.known_peer(node, incarnation)? {
            return Ok(peer);
        }
        check_address(&address)?;
        let role = self.members[&old].role;
        let new = self.admit(node, address, incarnation, role, Kind::of(old))?;
        if !mutant!(ReplacedPeerStaysMember) {
            self.members.get_mut(&old).expect("it was found above").status = MemberStatus::Replaced;
        }
        self.replace_replicas(old, new);
        Ok(new)
    }

    /// The peer id of `node`'s current data directory; `None` if the directory is unknown.
    fn known_peer(&self, node: &NodeId, incarnation: Incarnation) -> Result<Option<PeerId>, MetaRefusal> {
        let Some((peer, member)) = self.member_by_incarnation(incarnation) else { return Ok(None) };
        if member.node != *node {
            return Err(MetaRefusal::OtherNodesDirectory);
        }
        match member.status {
            MemberStatus::Active => Ok(Some(peer)),
            MemberStatus::Replaced => Err(MetaRefusal::Superseded),
            MemberStatus::Removed => Err(MetaRefusal::Removed),
        }
    }

    /// Registers a data directory as a member with a new peer id.
    fn admit(
        &mut self,
        node: &NodeId,
        address: String,
        incarnation: Incarnation,
        role: MemberRole,
        kind: Kind,
    ) -> Result<PeerId, MetaRefusal> {
        if self.members.len() >= MEMBERS_REMEMBERED_MAX {
            return Err(MetaRefusal::TooManyMembers);
        }
        let peer = kind.peer(self.next_peer);
        self.next_peer += 1;
        let member = Member { node: node.clone(), address, incarnation, status: MemberStatus::Active, role };
        let previous = self.members.insert(peer, member);
        assert!(previous.is_none(), "peer ids are never reused");
        Ok(peer)
    }

    /// Replaces each replica on `old` with a new one on `new`.
    fn replace_replicas(&mut self, old: PeerId, new: PeerId) {
        for group in &mut self.map.groups {
            let place = ReplicaPlace { replica: ReplicaId(self.next_replica), peer: new };
            let was_replaced = group.replace(|place| place.peer == old, place);
            self.next_replica += u64::from(was_replaced && !mutant!(ReplicaIdReused));
        }
        self.map.epoch += 1;
    }

    pub(super) fn update_address(&mut self, peer: PeerId, address: String) -> Result<(), MetaRefusal> {
        check_address(&address)?;
        let member = self.members.get_mut(&peer).filter(|member| member.status == MemberStatus::Active);
        let member = member.ok_or(MetaRefusal::UnknownPeer)?;
        if member.address != address {
            member.address = address;
            // Routers cache addresses too, and the new epoch tells them that theirs is stale.
            self.map.epoch += 1;
        }
        Ok(())
    }

    pub(super) fn assign_role(
        &mut self,
        node: &NodeId,
        role: MemberRole,
        copies_min: u32,
        absent: &BTreeSet<PeerId>,
    ) -> Result<(), MetaRefusal> {
        let Some(peer) = self.active_peer(node) else { return self.change_announcement(node, role) };
        let before = self.members[&peer].role;
        check_role(Kind::of(peer), role)?;
        if before == MemberRole::Voter && role != MemberRole::Voter && !peer.is_tie_breaker() {
            let left =
                self.voting().filter(|(other, _)| *other != peer && !absent.contains(other)).count() as u32;
            // With too few nodes every voter gets every partition, and those moves would wait for an absent node.
            let would_wait = |other: PeerId| {
                absent.contains(&other)
                    && self.map.partitions().any(|group| group.replica_at(other).is_none())
            };
            let may_shrink = would_wait(peer) || !self.voting().any(|(other, _)| would_wait(other));
            let copies =
                if may_shrink { copies_min.min(self.replication_factor) } else { self.replication_factor };
            if left == 0 {
                return Err(MetaRefusal::LastNode);
            }
            if left < copies {
                return Err(MetaRefusal::TooFewNodes { left, copies });
            }
        }
        if before != role {
            self.members.get_mut(&peer).expect("it was found above").role = role;
            self.map.epoch += 1;
        }
        Ok(())
    }

    pub(super) fn assign_zone(&mut self, node: NodeId, zone: String) -> Result<(), MetaRefusal> {
        if self.active_peer(&node).is_none() {
            return Err(MetaRefusal::UnknownNode);
        }
        if !zone.is_empty() && !is_zone(&zone) {
            return Err(MetaRefusal::InvalidName);
        }
        if self.zones.get(&node).map_or("", String::as_str) != zone {
            match zone.is_empty() {
                true => self.zones.remove(&node),
                false => self.zones.insert(node, zone),
            };
            self.map.epoch += 1;
        }
        Ok(())
    }

    fn change_announcement(&mut self, node: &NodeId, role: MemberRole) -> Result<(), MetaRefusal> {
        let announcement = self.announced.get_mut(node).ok_or(MetaRefusal::UnknownNode)?;
        if role == MemberRole::Leaving {
            self.announced.remove(node);
        } else {
            announcement.role = role;
        }
        Ok(())
    }

    /// Checks that a node is leaving and that no group depends on it any more.
    #[doc(hidden)]
    pub fn check_removal(&self, peer: PeerId) -> Result<(), MetaRefusal> {
        let role = self.role_of(peer).ok_or(MetaRefusal::UnknownPeer)?;
        // The node remains a learner of the meta group to the end, so that it learns of its own removal.
        let (meta, partitions) = self.map.groups.split_first().expect("there is a meta group");
        let votes = meta.replicas.iter().any(|place| place.peer == peer) || meta.moves(peer);
        let held = partitions.iter().filter(|group| group.hosted_at(peer).is_some()).count();
        let groups = held as u32 + u32::from(votes);
        if role == MemberRole::Leaving && groups == 0 {
            Ok(())
        } else {
            Err(MetaRefusal::StillNeeded { groups })
        }
    }

    pub(super) fn remove_node(&mut self, peer: PeerId) -> Result<(), MetaRefusal> {
        if self.members.get(&peer).is_some_and(|member| member.status == MemberStatus::Removed) {
            return Ok(());
        }
        self.check_removal(peer)?;
        let member = self.members.get_mut(&peer).expect("it was checked");
        member.status = MemberStatus::Removed;
        self.zones.remove(&member.node);
        let meta = &mut self.map.groups[GroupId::META.0 as usize];
        meta.retired.extend(meta.learners.extract_if(.., |place| place.peer == peer));
        self.map.epoch += 1;
        Ok(())
    }
}
