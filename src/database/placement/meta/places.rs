//! Where a group's replicas should be, changed one step at a time.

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
        if !descriptor.is_settled() && !descriptor.calls_off(voters, learners) {
            return Err(MetaRefusal::GroupMoving);
        }
        self.check_places(descriptor, voters, learners)?;
        self.check_step(descriptor, voters, absent)?;
        self.check_moves(descriptor, voters, learners)?;
        self.set_places(group, voters, learners);
        Ok(())
    }

    /// Each node is named once and there for what it is named for.
    fn check_places(
        &self,
        descriptor: &GroupDescriptor,
        voters: &[PeerId],
        learners: &[PeerId],
    ) -> Result<(), MetaRefusal> {
        let named = sorted(&[voters, learners].concat());
        let once = named.windows(2).all(|pair| pair[0] != pair[1]);
        let votes_already = |peer: &PeerId| descriptor.replicas.iter().any(|place| place.peer == *peer);
        let vote = voters.iter().all(|peer| match self.role_of(*peer) {
            Some(MemberRole::Voter) => true,
            Some(MemberRole::Learner | MemberRole::Drained | MemberRole::Leaving) => votes_already(peer),
            None => false,
        });
        let is_meta = descriptor.group == GroupId::META;
        let learn = learners.iter().all(|peer| match self.role_of(*peer) {
            Some(MemberRole::Voter | MemberRole::Learner) => true,
            Some(MemberRole::Drained | MemberRole::Leaving) => {
                is_meta || descriptor.replica_at(*peer).is_some()
            }
            None => false,
        });
        // Who stops following the meta group hears of nothing any more.
        let stays = |place: &ReplicaPlace| named.contains(&place.peer);
        let follow = !is_meta || descriptor.replicas.iter().chain(&descriptor.learners).all(stays);
        let tie_breakers = |peers: &[PeerId]| peers.iter().filter(|peer| peer.is_tie_breaker()).count();
        let hold = tie_breakers(voters) <= 1 && (is_meta || tie_breakers(learners) == 0);
        if once && vote && learn && follow && hold { Ok(()) } else { Err(MetaRefusal::Misplaced) }
    }

    /// One voter comes, one goes, and there are as many as there can be.
    fn check_step(
        &self,
        descriptor: &GroupDescriptor,
        voters: &[PeerId],
        absent: &BTreeSet<PeerId>,
    ) -> Result<(), MetaRefusal> {
        let before = peers(&descriptor.replicas);
        let come = voters.iter().filter(|peer| !before.contains(peer)).count();
        let go = before.iter().filter(|peer| !voters.contains(peer)).count();
        if come > 1 || go > 1 {
            return Err(MetaRefusal::NotOneStep);
        }
        let most = match descriptor.group {
            GroupId::META => META_VOTERS_MAX,
            _ => self.replication_factor as usize,
        };
        let possible = self.voting().filter(|(peer, _)| !absent.contains(peer)).count().min(most);
        let copies = voters.iter().filter(|peer| !peer.is_tie_breaker()).count();
        if copies < possible.min(descriptor.data_voters().count()).max(1) {
            return Err(MetaRefusal::TooFewVoters { voters: copies as u32, possible: possible as u32 });
        }
        Ok(())
    }

    /// Nobody has too much to do. The meta group is small, and everybody follows it.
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
        if descriptor.parts_in(voters, learners).iter().any(busy) {
            return Err(MetaRefusal::NodeBusy);
        }
        Ok(())
    }

    /// Partitions whose change of members `peer` has a part in.
    #[must_use]
    pub fn moves_at(&self, peer: PeerId) -> usize {
        self.map.partitions().filter(|group| group.moves(peer)).count()
    }

    fn set_places(&mut self, group: GroupId, voters: &[PeerId], learners: &[PeerId]) {
        let at = self.map.position(group).expect("the group was checked");
        let before = self.map.groups[at].clone();
        // One that was to go and is wanted after all is still there, with all that it holds.
        let mut living = |peer: &PeerId| ReplicaPlace {
            replica: before.living_at(*peer).unwrap_or_else(|| self.mint_replica()),
            peer: *peer,
        };
        let replicas: Vec<_> = voters.iter().map(&mut living).collect();
        let learners: Vec<_> = learners.iter().map(&mut living).collect();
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
        // A late report is of members that were wanted before: what is on its way stays remembered.
        let is_so = desired.voters == sorted(voters) && desired.learners == sorted(learners);
        if is_so && !descriptor.is_settled() {
            descriptor.retired.clear();
            descriptor.changing.clear();
            // Who was retired may forget what it holds: by the epoch it tells this map from an older one.
            self.map.epoch += 1;
        }
        Ok(())
    }

    /// Repeating it changes nothing: the replica is not there any more.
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
