//! The commands that change a group's desired placement, one step at a time.

use alloc::{collections::BTreeSet, vec::Vec};

use super::MetaState;
use crate::{
    GroupDescriptor, META_VOTERS_MAX, MOVES_PER_NODE_MAX, MemberRole, MetaRefusal, PeerIdExt as _,
    ReplicaPlace,
};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

impl MetaState {
    pub(super) fn place(
        &mut self,
        group: GroupId,
        voters: &[PeerId],
        learners: &[PeerId],
        absent: &BTreeSet<PeerId>,
    ) -> Result<(), MetaRefusal> {
        let descriptor = self.map.group(group).ok_or(MetaRefusal::UnknownGroup)?;
        if peers(&descriptor.replicas) == sorted(voters) && peers(&descriptor.learners) == sorted(learners) {
            return Ok(());
        }
        if !descriptor.is_settled() && !descriptor.only_cancels_pending(voters, learners) {
            return Err(MetaRefusal::GroupMoving);
        }
        self.check_places(descriptor, voters, learners)?;
        self.check_step(descriptor, voters, absent)?;
        self.check_moves(descriptor, voters, learners)?;
        self.set_places(group, voters, learners);
        Ok(())
    }

    /// Checks that each node is listed once, and that its role allows its place in the group.
    fn check_places(
        &self,
        descriptor: &GroupDescriptor,
        voters: &[PeerId],
        learners: &[PeerId],
    ) -> Result<(), MetaRefusal> {
        let named = sorted(&[voters, learners].concat());
        let are_distinct = named.windows(2).all(|pair| pair[0] != pair[1]);
        let votes_already = |peer: &PeerId| descriptor.replicas.iter().any(|place| place.peer == *peer);
        let may_vote = voters.iter().all(|peer| match self.role_of(*peer) {
            Some(MemberRole::Voter) => true,
            Some(MemberRole::Learner | MemberRole::Drained | MemberRole::Leaving) => votes_already(peer),
            None => false,
        });
        let is_meta = descriptor.group == GroupId::META;
        let may_learn = learners.iter().all(|peer| match self.role_of(*peer) {
            Some(MemberRole::Voter | MemberRole::Learner) => true,
            Some(MemberRole::Drained | MemberRole::Leaving) => {
                is_meta || descriptor.replica_at(*peer).is_some()
            }
            None => false,
        });
        // A node that is dropped from the meta group would receive no more updates.
        let stays = |place: &ReplicaPlace| named.contains(&place.peer);
        let keeps_meta_members =
            !is_meta || descriptor.replicas.iter().chain(&descriptor.learners).all(stays);
        let tie_breakers = |peers: &[PeerId]| peers.iter().filter(|peer| peer.is_tie_breaker()).count();
        let tie_breakers_fit = tie_breakers(voters) <= 1 && (is_meta || tie_breakers(learners) == 0);
        if are_distinct && may_vote && may_learn && keeps_meta_members && tie_breakers_fit {
            Ok(())
        } else {
            Err(MetaRefusal::Misplaced)
        }
    }

    /// Checks that at most one voter is added and one removed, and that the group keeps as many voters as it can.
    fn check_step(
        &self,
        descriptor: &GroupDescriptor,
        voters: &[PeerId],
        absent: &BTreeSet<PeerId>,
    ) -> Result<(), MetaRefusal> {
        let before = peers(&descriptor.replicas);
        let added = voters.iter().filter(|peer| !before.contains(peer)).count();
        let removed = before.iter().filter(|peer| !voters.contains(peer)).count();
        if added > 1 || removed > 1 {
            return Err(MetaRefusal::NotOneStep);
        }
        let voters_max = match descriptor.group {
            GroupId::META => META_VOTERS_MAX,
            _ => self.replication_factor as usize,
        };
        let possible = self.voting().filter(|(peer, _)| !absent.contains(peer)).count().min(voters_max);
        let copies = voters.iter().filter(|peer| !peer.is_tie_breaker()).count();
        if copies < possible.min(descriptor.data_voters().count()).max(1) {
            return Err(MetaRefusal::TooFewVoters { voters: copies as u32, possible: possible as u32 });
        }
        Ok(())
    }

    /// Enforces the limit on concurrent moves per node. The meta group is exempt: it is small, and every node replicates it.
    fn check_moves(
        &self,
        descriptor: &GroupDescriptor,
        voters: &[PeerId],
        learners: &[PeerId],
    ) -> Result<(), MetaRefusal> {
        if descriptor.group == GroupId::META {
            return Ok(());
        }
        let busy = |peer: &PeerId| self.moves_at(*peer) >= MOVES_PER_NODE_MAX && !descriptor.moves(*peer);
        if descriptor.affected_peers(voters, learners).iter().any(busy) {
            return Err(MetaRefusal::NodeBusy);
        }
        Ok(())
    }

    /// The number of partitions with a pending membership change that involves `peer`.
    #[must_use]
    pub fn moves_at(&self, peer: PeerId) -> usize {
        self.map.partitions().filter(|group| group.moves(peer)).count()
    }

    fn set_places(&mut self, group: GroupId, voters: &[PeerId], learners: &[PeerId]) {
        let at = self.map.position(group).expect("the group was checked");
        let before = self.map.groups[at].clone();
        // A retired replica that is wanted again is reused, with all its data.
        let mut place_on = |peer: &PeerId| ReplicaPlace {
            replica: before.hosted_at(*peer).unwrap_or_else(|| self.allocate_replica_id()),
            peer: *peer,
        };
        let replicas: Vec<_> = voters.iter().map(&mut place_on).collect();
        let learners: Vec<_> = learners.iter().map(&mut place_on).collect();
        let new = |places: &[ReplicaPlace], old: &[ReplicaPlace]| {
            let is_new =
                |place: &&ReplicaPlace| !old.contains(place) || before.changing.contains(&place.replica);
            places.iter().filter(is_new).map(|place| place.replica).collect::<Vec<_>>()
        };
        let changing = [new(&replicas, &before.replicas), new(&learners, &before.learners)].concat();
        let stays = |place: &&ReplicaPlace| replicas.contains(place) || learners.contains(place);
        let retired = before.places().filter(|place| !stays(place)).copied().collect();
        self.map.groups[at] = GroupDescriptor { group, replicas, learners, retired, changing };
        self.map.epoch += 1;
    }

    pub(super) fn settled(
        &mut self,
        group: GroupId,
        voters: &[ReplicaId],
        learners: &[ReplicaId],
    ) -> Result<(), MetaRefusal> {
        let descriptor = self.descriptor_mut(group)?;
        let desired = descriptor.desired();
        // A stale report describes an earlier desired configuration, and must not clear the pending changes.
        let is_desired = desired.voters == sorted(voters) && desired.learners == sorted(learners);
        if is_desired && !descriptor.is_settled() {
            descriptor.retired.clear();
            descriptor.changing.clear();
            // Retired replicas may now be deleted. The epoch lets their nodes tell this map from an older one.
            self.map.epoch += 1;
        }
        Ok(())
    }

    /// Idempotent: once replaced, the replica is no longer among the desired ones.
    pub(super) fn replace_replica(&mut self, group: GroupId, gone: ReplicaId) -> Result<(), MetaRefusal> {
        let replica = ReplicaId(self.next_replica);
        let descriptor = self.descriptor_mut(group)?;
        let Some(peer) = descriptor.peer_of(gone) else { return Ok(()) };
        if descriptor.replace(|place| place.replica == gone, ReplicaPlace { replica, peer }) {
            self.next_replica += 1;
            self.map.epoch += 1;
        }
        Ok(())
    }

    pub(super) fn forget_retired(
        &mut self,
        group: GroupId,
        members: &[ReplicaId],
    ) -> Result<(), MetaRefusal> {
        let descriptor = self.descriptor_mut(group)?;
        descriptor.retired.retain(|place| members.contains(&place.replica));
        Ok(())
    }

    fn descriptor_mut(&mut self, group: GroupId) -> Result<&mut GroupDescriptor, MetaRefusal> {
        let place = self.map.position(group).ok_or(MetaRefusal::UnknownGroup)?;
        Ok(&mut self.map.groups[place])
    }
}

fn peers(places: &[ReplicaPlace]) -> Vec<PeerId> {
    sorted(&places.iter().map(|place| place.peer).collect::<Vec<_>>())
}

fn sorted<T: Copy + Ord>(list: &[T]) -> Vec<T> {
    let mut list = list.to_vec();
    list.sort_unstable();
    list
}
