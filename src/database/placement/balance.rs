//! Load balancing of replicas and leaders. The ring spreads 64 partitions unevenly, and the busiest node limits a cluster's capacity.
//!
//! Both functions start from the ring's proposal and move as little as they can. They are pure, so every node gets the same result, and
//! moves in progress do not change the targets.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::cmp::Reverse;

use kotoba_base::InsertAll as _;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{MetaState, PartitionMap};
use kotoba_consensus::raft::PeerId;

/// With fewer partitions the ring's placement is kept: each partition is too large a share to balance with.
const BALANCED_PARTITIONS_MIN: u32 = 32;
/// With at least this many willing nodes, the oracle's node leads no partition. The others then lead at most a seventh more.
#[cfg(any(feature = "node", test))]
const DEDICATED_ORACLE_NODES: usize = 8;

/// The partition indexes of each node.
struct Shares(BTreeMap<PeerId, BTreeSet<usize>>);

impl Shares {
    fn empty(peers: impl Iterator<Item = PeerId>) -> Self {
        Self(peers.map(|peer| (peer, BTreeSet::new())).insert_all())
    }

    fn of(&mut self, peer: PeerId) -> &mut BTreeSet<usize> {
        self.0.entry(peer).or_default()
    }

    /// Whether one node has more than an eighth more than another, and a move would help.
    fn is_uneven(&self, donor: PeerId, recipient: PeerId) -> bool {
        let fewer = self.0[&recipient].len();
        self.0[&donor].len() > fewer + (fewer / 8).max(1)
    }

    /// The most uneven pair of nodes that is not `stuck`.
    fn worst_pair(&self, stuck: &BTreeSet<[PeerId; 2]>) -> Option<[PeerId; 2]> {
        let mut peers: Vec<_> = self.0.keys().copied().collect();
        peers.sort_by_key(|peer| Reverse(self.0[peer].len()));
        peers.iter().find_map(|&donor| {
            let recipients = peers.iter().rev().take_while(|recipient| self.is_uneven(donor, **recipient));
            recipients.map(|&recipient| [donor, recipient]).find(|pair| !stuck.contains(pair))
        })
    }

    fn shift(&mut self, partition: usize, [donor, recipient]: [PeerId; 2]) {
        self.of(donor).remove(&partition);
        self.of(recipient).insert(partition);
    }
}

/// Whether there are enough partitions to balance.
pub(super) fn is_balanced(map: &PartitionMap) -> bool {
    map.partition_count >= bound!(BALANCED_PARTITIONS_MIN)
}

/// Balances the voters of all partitions, without reducing any partition's spread over zones.
pub(super) fn balance_replicas(state: &MetaState, voters: &mut [Vec<PeerId>]) {
    let mut shares = Shares::empty(state.voting().map(|(peer, _)| peer));
    for (partition, peers) in voters.iter().enumerate() {
        peers.iter().for_each(|peer| _ = shares.of(*peer).insert(partition));
    }
    let name = |peer: PeerId| &state.members[&peer].node;
    let zone = |peer: PeerId| state.zones.get(name(peer));
    let mut stuck = BTreeSet::new();
    while let Some(pair @ [donor, recipient]) = shares.worst_pair(&stuck) {
        let keeps_spread = |partition: &usize| {
            let staying = voters[*partition].iter().filter(|peer| **peer != donor);
            let zone_load =
                |of| staying.clone().filter(|peer| zone(of).is_some() && zone(**peer) == zone(of)).count();
            zone_load(recipient) <= zone_load(donor)
        };
        // Rendezvous hashing: after a membership change, a recipient mostly gets the same partitions again.
        let rank = |partition: &usize| xxh3_64_with_seed(name(recipient).0.as_bytes(), *partition as u64);
        let movable = shares.0[&donor].difference(&shares.0[&recipient]).copied().filter(keeps_spread);
        let Some(partition) = movable.min_by_key(rank) else {
            stuck.insert(pair);
            continue;
        };
        voters[partition].iter_mut().filter(|peer| **peer == donor).for_each(|peer| *peer = recipient);
        shares.shift(partition, pair);
    }
}

/// The node that should lead each group: its first willing voter, or another one if that improves the balance.
///
/// A lone partition and the timestamp oracle share a node, so that a transaction there sends no request to another.
/// In a large cluster the oracle's node leads no partition, because it serves the timestamp requests of all others.
#[cfg(any(feature = "node", test))]
pub fn preferred_leaders(
    map: &PartitionMap,
    directory: &super::database::Directory,
    is_willing: impl Fn(PeerId) -> bool,
) -> BTreeMap<kotoba_consensus::raft::GroupId, PeerId> {
    let candidates_of = |group: &super::GroupDescriptor| {
        let voters = || group.data_voters().map(|place| place.peer);
        let willing: Vec<_> = voters().filter(|peer| is_willing(*peer)).collect();
        if willing.is_empty() { voters().take(1).collect() } else { willing }
    };
    let first = map.groups.iter().filter_map(|group| Some((group.group, *candidates_of(group).first()?)));
    let mut leaders: BTreeMap<_, _> = first.insert_all();
    let (controls, partitions): (Vec<_>, Vec<_>) =
        map.database_groups().iter().partition(|group| crate::GroupIdExt::is_control(group.group));
    let (groups, candidates): (Vec<_>, Vec<_>) =
        partitions.iter().map(|group| (group.group, candidates_of(group))).unzip();
    balance_leaders(&groups, &candidates, &mut leaders);
    for control in controls {
        let of_first = leaders.get(&directory.first_partition(control.group)).copied();
        leaders.extend(
            of_first.filter(|peer| candidates_of(control).contains(peer)).map(|peer| (control.group, peer)),
        );
    }
    let first = directory.first_partition(kotoba_consensus::raft::GroupId::META);
    if let [Some(meta), Some(partition), None] =
        [0, first.0, first.0 + 1].map(|group| map.group(kotoba_consensus::raft::GroupId(group)))
    {
        let both = candidates_of(meta).into_iter().find(|peer| candidates_of(partition).contains(peer));
        both.inspect(|peer| leaders.extend([(meta.group, *peer), (partition.group, *peer)]));
        return leaders;
    }
    if !is_balanced(map) {
        return leaders;
    }
    let (groups, mut candidates): (Vec<_>, Vec<_>) =
        map.default_groups()[1..].iter().map(|group| (group.group, candidates_of(group))).unzip();
    let willing: BTreeSet<_> =
        candidates.iter().flatten().copied().filter(|peer| is_willing(*peer)).insert_all();
    if willing.len() >= DEDICATED_ORACLE_NODES {
        let oracle = leaders.get(&kotoba_consensus::raft::GroupId::META).copied();
        for (group, peers) in groups.iter().zip(&mut candidates).filter(|(_, peers)| peers.len() > 1) {
            peers.retain(|peer| Some(*peer) != oracle);
            leaders.insert(*group, peers[0]);
        }
    }
    balance_leaders(&groups, &candidates, &mut leaders);
    leaders
}

/// Balances the leaders of some groups, starting from each group's first candidate.
#[cfg(any(feature = "node", test))]
fn balance_leaders(
    groups: &[kotoba_consensus::raft::GroupId],
    candidates: &[Vec<PeerId>],
    leaders: &mut BTreeMap<kotoba_consensus::raft::GroupId, PeerId>,
) {
    let mut shares = Shares::empty(candidates.iter().flatten().copied());
    for (partition, peers) in candidates.iter().enumerate() {
        peers.first().inspect(|peer| _ = shares.of(**peer).insert(partition));
    }
    let mut stuck = BTreeSet::new();
    while let Some(pair) = shares.worst_pair(&stuck) {
        let Some(path) = augmenting_path(&shares, candidates, pair) else {
            stuck.insert(pair);
            continue;
        };
        for (partition, step) in path {
            shares.shift(partition, step);
            leaders.insert(groups[partition], step[1]);
        }
    }
}

/// The shortest chain of leadership transfers that takes one leadership from a donor and gives one to a recipient.
#[cfg(any(feature = "node", test))]
fn augmenting_path(
    shares: &Shares,
    candidates: &[Vec<PeerId>],
    [donor, recipient]: [PeerId; 2],
) -> Option<Vec<(usize, [PeerId; 2])>> {
    let (mut reached, mut queue) = (BTreeMap::new(), alloc::collections::VecDeque::from([donor]));
    while !reached.contains_key(&recipient) {
        let from = queue.pop_front()?;
        for &partition in &shares.0[&from] {
            for &to in &candidates[partition] {
                if to != donor && !reached.contains_key(&to) {
                    reached.insert(to, (partition, [from, to]));
                    queue.push_back(to);
                }
            }
        }
    }
    let steps = core::iter::successors(reached.get(&recipient), |(_, [from, _])| reached.get(from));
    Some(steps.copied().collect())
}
