//! The partition map, which records the location of every replica.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{
    PartitionId,
    database::{DatabaseId, LayoutId},
};
use crate::{GroupIdExt as _, PeerIdExt as _};
use kotoba_consensus::raft::{Configuration, GroupId, PeerId, ReplicaId};

/// A replica and the peer (data directory) that hosts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaPlace {
    /// The replica.
    pub replica: ReplicaId,
    /// The data directory.
    pub peer: PeerId,
}

/// The replicas of one group. A data directory hosts at most one of them, not counting retired ones.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupDescriptor {
    /// The group.
    pub group: GroupId,
    /// The desired voters, in ring order. The first is preferred as the group's initial leader.
    pub replicas: Vec<ReplicaPlace>,
    /// The desired learners.
    pub learners: Vec<ReplicaPlace>,
    /// Replicas that are being removed and may still be in the group's configuration, oldest first. They stay listed until the group
    /// reports their removal.
    pub retired: Vec<ReplicaPlace>,
    /// Desired voters and learners that the group has not yet reported in that role.
    pub changing: Vec<ReplicaId>,
}

impl GroupDescriptor {
    /// The desired voter or learner on `peer`, if any.
    #[must_use]
    pub fn replica_at(&self, peer: PeerId) -> Option<ReplicaId> {
        let mut places = self.replicas.iter().chain(&self.learners);
        places.find(|place| place.peer == peer).map(|place| place.replica)
    }

    /// The replica on `peer`: a desired one, or a retired one that may still be in the group's configuration.
    #[must_use]
    pub fn hosted_at(&self, peer: PeerId) -> Option<ReplicaId> {
        self.places().find(|place| place.peer == peer).map(|place| place.replica)
    }

    /// The peer that hosts `replica`, which may be retired.
    #[must_use]
    pub fn peer_of(&self, replica: ReplicaId) -> Option<PeerId> {
        self.places().find(|place| place.replica == replica).map(|place| place.peer)
    }

    /// Every replica that is, will be or may still be a member.
    pub fn places(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().chain(&self.learners).chain(&self.retired)
    }

    /// Whether the group has committed every membership change.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.retired.is_empty() && self.changing.is_empty()
    }

    /// Whether a configuration is the desired one. The check is cheap, because it runs repeatedly for every group.
    #[must_use]
    pub fn is_desired_configuration(&self, configuration: &Configuration) -> bool {
        let same = |places: &[ReplicaPlace], ids: &[ReplicaId]| {
            places.len() == ids.len() && places.iter().all(|place| ids.contains(&place.replica))
        };
        !configuration.is_joint()
            && same(&self.replicas, &configuration.voters)
            && same(&self.learners, &configuration.learners)
            && (!configuration.lone_copy || !configuration.witnesses.is_empty())
    }

    /// Whether `peer` takes part in a membership change that the group has not committed.
    #[must_use]
    pub fn moves(&self, peer: PeerId) -> bool {
        let changes = |place: &&ReplicaPlace| self.changing.contains(&place.replica);
        self.retired.iter().chain(self.places().filter(changes)).any(|place| place.peer == peer)
    }

    /// Whether a change to these members only cancels pending changes: every replica that it removes is still `changing`.
    pub(super) fn only_cancels_pending(&self, voters: &[PeerId], learners: &[PeerId]) -> bool {
        let removed_from = |places: &[ReplicaPlace], stay: &[PeerId]| {
            let gone = places.iter().filter(|place| !stay.contains(&place.peer));
            gone.map(|place| place.replica).collect::<Vec<_>>()
        };
        let all = [voters, learners].concat();
        let gone = [removed_from(&self.replicas, voters), removed_from(&self.learners, &all)].concat();
        !gone.is_empty() && gone.iter().all(|replica| self.changing.contains(replica))
    }

    /// Replaces a replica with a new one, and retires the old one until the group has removed it. Returns whether the old one was found.
    pub(super) fn replace(&mut self, gone: impl Fn(&ReplicaPlace) -> bool, new: ReplicaPlace) -> bool {
        let mut places = self.replicas.iter_mut().chain(&mut self.learners);
        let Some(place) = places.find(|place| gone(place)) else { return false };
        let gone = core::mem::replace(place, new);
        self.changing.retain(|replica| *replica != gone.replica);
        self.changing.push(new.replica);
        self.retired.push(gone);
        true
    }

    /// The peers that a change to these members would affect: those that are added, removed, promoted or demoted.
    pub(super) fn affected_peers(&self, voters: &[PeerId], learners: &[PeerId]) -> Vec<PeerId> {
        let peers = |places: &[ReplicaPlace]| places.iter().map(|place| place.peer).collect::<Vec<_>>();
        let before = [peers(&self.replicas), peers(&self.learners)];
        let after = [voters, learners];
        let mut all = [before.concat(), after.concat()].concat();
        all.sort_unstable();
        all.dedup();
        let stays =
            |peer: &PeerId| (0..2).all(|list| before[list].contains(peer) == after[list].contains(peer));
        all.retain(|peer| !stays(peer));
        all
    }

    /// The desired configuration.
    #[must_use]
    pub fn desired(&self) -> Configuration {
        let ids = |places: &[ReplicaPlace]| {
            let mut ids: Vec<_> = places.iter().map(|place| place.replica).collect();
            ids.sort_unstable();
            ids
        };
        let witnesses: Vec<_> =
            self.replicas.iter().copied().filter(|place| place.peer.is_witness_of(self.group)).collect();
        Configuration {
            voters: ids(&self.replicas),
            learners: ids(&self.learners),
            witnesses: ids(&witnesses),
            lone_copy: !witnesses.is_empty(),
            ..Configuration::default()
        }
    }
}

/// All groups of the cluster, versioned by an epoch that increases with every change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionMap {
    /// The version of the map, starting at 1.
    pub epoch: u64,
    /// How many partitions the cluster was founded with. Never changes.
    pub partition_count: u32,
    /// The meta group, then every partition in order, each at the index of its group id. The groups of further databases follow. After
    /// a repartitioning the default database has such groups too, and its original partitions are gone.
    pub groups: Vec<GroupDescriptor>,
}

impl PartitionMap {
    /// The descriptor of `group`.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<&GroupDescriptor> {
        Some(&self.groups[self.position(group)?])
    }

    pub(super) fn position(&self, group: GroupId) -> Option<usize> {
        match self.groups.get(group.0 as usize) {
            Some(found) if LayoutId::of(found.group).is_genesis() => Some(group.0 as usize),
            _ => self.groups.binary_search_by_key(&group, |found| found.group).ok(),
        }
    }

    /// The meta group and the partitions of the genesis layout.
    #[doc(hidden)]
    #[must_use]
    pub fn default_groups(&self) -> &[GroupDescriptor] {
        &self.groups[..self.groups.len() - self.database_groups().len()]
    }

    /// All other groups.
    #[doc(hidden)]
    #[must_use]
    pub fn database_groups(&self) -> &[GroupDescriptor] {
        &self.groups[self.groups.partition_point(|group| LayoutId::of(group.group).is_genesis())..]
    }

    /// The map of one layout of a database, with local group ids.
    #[doc(hidden)]
    #[must_use]
    pub fn of_layout(&self, database: DatabaseId, layout: LayoutId, partition_count: u32) -> Self {
        let local =
            |group| Some(GroupDescriptor { group: GroupId::local(group), ..self.group(group)?.clone() });
        Self {
            epoch: self.epoch,
            partition_count,
            groups: [database.control()]
                .into_iter()
                .chain(layout.groups(partition_count))
                .filter_map(local)
                .collect(),
        }
    }

    /// The descriptor of `partition`.
    #[must_use]
    pub fn partition(&self, partition: PartitionId) -> Option<&GroupDescriptor> {
        self.group(GroupId(partition.0.checked_add(1)?))
    }

    /// All groups but the meta group, in order.
    pub fn partitions(&self) -> impl Iterator<Item = &GroupDescriptor> {
        self.groups.iter().filter(|group| group.group != GroupId::META)
    }

    /// The partition of the entity with this key.
    #[must_use]
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        super::partition_of(key, self.partition_count)
    }

    /// Every desired replica on `peer`, in group order.
    pub fn replicas_of(&self, peer: PeerId) -> impl Iterator<Item = (GroupId, ReplicaId)> {
        self.groups.iter().filter_map(move |group| Some((group.group, group.replica_at(peer)?)))
    }

    /// Every replica on `peer`, in group order: the desired ones, and retired ones that may still be in a group's configuration.
    pub fn hosted_at(&self, peer: PeerId) -> impl Iterator<Item = (GroupId, ReplicaId)> {
        self.groups.iter().filter_map(move |group| Some((group.group, group.hosted_at(peer)?)))
    }
}
