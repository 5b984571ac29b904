//! Placement of the further databases. It starts from the map and not from the ring, so that creating a database moves no other.

use alloc::{collections::BTreeMap, vec::Vec};

use kotoba_base::InsertAll;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Plan;
use crate::{
    GroupDescriptor, GroupIdExt as _, PartitionId,
    database::{DatabaseId, Directory, LayoutId},
};
use kotoba_consensus::raft::{GroupId, PeerId};

/// For each node: its number of partition replicas, and the number for which it is the preferred leader.
struct Loads(BTreeMap<PeerId, (usize, usize)>);

impl Loads {
    fn add(&mut self, voters: &[PeerId]) {
        for (place, peer) in voters.iter().enumerate() {
            self.0.entry(*peer).and_modify(|load| *load = (load.0 + 1, load.1 + usize::from(place == 0)));
        }
    }

    fn remove(&mut self, voters: &[PeerId]) {
        for (place, peer) in voters.iter().enumerate() {
            self.0.entry(*peer).and_modify(|load| *load = (load.0 - 1, load.1 - usize::from(place == 0)));
        }
    }

    /// Ties are broken by id, so the same nodes are grouped again (copysets): each has few peers, and sends them larger batches.
    fn lightest_first(&self) -> Vec<PeerId> {
        let mut peers = Vec::from_iter(self.0.keys().copied());
        peers.sort_by_key(|peer| self.0[peer].0);
        peers
    }
}

fn voters(group: &GroupDescriptor) -> Vec<PeerId> {
    group.data_voters().map(|place| place.peer).collect()
}

impl Plan<'_> {
    /// The voters for each partition of a new database, the preferred leader first. Unfit nodes are the last choice.
    #[doc(hidden)]
    pub fn place_database(&self, partitions: u32, is_fit: impl Fn(PeerId) -> bool) -> Vec<Vec<PeerId>> {
        let mut loads = self.loads();
        let place = |_| {
            let mut candidates = loads.lightest_first();
            candidates.sort_by_key(|peer| !is_fit(*peer));
            let mut chosen = self.choose(GroupId(u32::MAX), &candidates);
            chosen.sort_by_key(|peer| (!is_fit(*peer), loads.0[peer].1));
            loads.add(&chosen);
            chosen
        };
        (0..partitions).map(place).collect()
    }

    /// Partitions keep their voters as far as they can. A control group follows its first partition.
    pub(super) fn database_targets(&self, directory: &Directory) -> BTreeMap<GroupId, Vec<PeerId>> {
        let (mut loads, mut targets) = (self.loads(), BTreeMap::new());
        for group in self.database_partitions() {
            let current = voters(group);
            let mut target = self.choose(group.group, &[&current[..], &loads.lightest_first()].concat());
            let is_unchanged =
                target.len() == current.len() && target.iter().all(|peer| current.contains(peer));
            if is_unchanged && group.is_settled() {
                self.even_out(&mut target, &loads);
            }
            loads.remove(&current);
            loads.add(&target);
            targets.insert(group.group, target);
        }
        // The ring would move the only partition of an automatic `neo4j` to each new node, as a whole, just before it is split.
        let is_unsplit = self.state.map.partition_count == 1
            && directory.get(DatabaseId::DEFAULT).is_some_and(|it| it.is_automatic);
        if let Some(group) = self.state.map.group(PartitionId(0).group()).filter(|_| is_unsplit) {
            targets.insert(
                group.group,
                self.choose(group.group, &[voters(group), loads.lightest_first()].concat()),
            );
        }
        for control in self.state.map.database_groups().iter().filter(|group| group.group.is_control()) {
            let first = directory.first_partition(control.group);
            let (current, target) = (self.state.map.group(first).map(voters), targets.get(&first).cloned());
            let candidates = [
                current.unwrap_or_default(),
                voters(control),
                target.unwrap_or_default(),
                loads.lightest_first(),
            ];
            targets.insert(control.group, self.choose(control.group, &candidates.concat()));
        }
        targets
    }

    /// Read replicas go to learner nodes first, then to others. Rendezvous hashing keeps those of one database together and stable.
    pub(super) fn secondary_targets(&self, directory: &Directory) -> BTreeMap<GroupId, Vec<PeerId>> {
        let target = |group: &GroupDescriptor| {
            let id = directory.owner(LayoutId::of(group.group));
            let (count, voters) = (directory.get(id)?.options.secondaries?, self.target(group.group).voters);
            let others = self.learners.iter().chain(self.peers.values()).copied();
            let mut others =
                Vec::from_iter(others.filter(|peer| !voters.contains(peer) && !self.absent.contains(peer)));
            let rank =
                |peer: &PeerId| xxh3_64_with_seed(self.state.members[peer].node.0.as_bytes(), id.0.into());
            others.sort_by_key(|peer| (!self.learners.contains(peer), rank(peer)));
            others.truncate(count as usize);
            Some((group.group, others))
        };
        self.state.map.partitions().filter_map(target).insert_all()
    }

    fn database_partitions(&self) -> impl Iterator<Item = &GroupDescriptor> {
        self.state.map.database_groups().iter().filter(|group| !group.group.is_control())
    }

    fn loads(&self) -> Loads {
        let mut loads = Loads(self.peers.values().map(|peer| (*peer, (0, 0))).insert_all());
        self.database_partitions().for_each(|group| loads.add(&voters(group)));
        loads
    }

    /// The first candidates that may vote in a group and spread over the zones.
    fn choose(&self, group: GroupId, candidates: &[PeerId]) -> Vec<PeerId> {
        let copies = self.state.replication_factor as usize;
        let mut skipped = self.excluded(group, copies);
        let eligible = candidates.iter().filter_map(|peer| {
            let node = &self.state.members[peer].node;
            (self.peers.get(node) == Some(peer) && skipped.insert(*peer)).then_some(node)
        });
        self.across_zones(eligible.collect(), copies).into_iter().map(|node| self.peers[node]).collect()
    }

    /// Moves one replica to a node that has over an eighth fewer, if that keeps the spread over the zones.
    fn even_out(&self, voters: &mut [PeerId], loads: &Loads) {
        let (load, zone) =
            (|peer| loads.0[&peer].0, |peer| self.state.zones.get(&self.state.members[&peer].node));
        let is_better = |&(donor, recipient): &(PeerId, PeerId)| {
            let staying = voters.iter().filter(|peer| **peer != donor);
            let zone_load =
                |of| staying.clone().filter(|peer| zone(of).is_some() && zone(**peer) == zone(of)).count();
            load(donor) > load(recipient) + (load(recipient) / 8).max(1)
                && zone_load(recipient) <= zone_load(donor)
        };
        let recipients = loads.0.keys().filter(|peer| !voters.contains(peer) && !self.absent.contains(peer));
        let moves = recipients.flat_map(|recipient| voters.iter().map(|donor| (*donor, *recipient)));
        let best = moves.filter(is_better).max_by_key(|(donor, recipient)| load(*donor) - load(*recipient));
        if let Some((donor, recipient)) = best {
            voters.iter_mut().filter(|peer| **peer == donor).for_each(|peer| *peer = recipient);
        }
    }
}
