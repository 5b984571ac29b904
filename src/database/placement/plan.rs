//! The rebalancing planner, which compares the ring's proposal with the map and yields the next moves.
//!
//! The meta group's leader computes a plan whenever the state has changed, and proposes its commands. A plan is a pure function of the
//! state and contains only steps that can be taken now; later steps appear in the plan of the resulting state. A state without a next
//! step is balanced.
//!
//! Consistent hashing keeps movement minimal: a joining node takes its share from the others, a leaving node passes its share to them,
//! and little moves between the rest.
//!
//! An absent member remains a voter only if the others cannot provide the number of copies or their spread over zones.

mod databases;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

use kotoba_base::InsertAll as _;

use super::{
    GroupDescriptor, HashRing, META_VOTERS_MAX, MOVES_PER_NODE_MAX, MemberRole, MetaCommand, MetaState,
    NodeId, PartitionId, ReplicaPlace, balance,
    capacity::Capacities,
    database::{Directory, LayoutId},
    genesis::META_RING_KEY,
    tie_breaker::Kind,
};
use crate::{GroupIdExt as _, PeerIdExt as _};
use kotoba_consensus::raft::{GroupId, PeerId};

/// The ring's proposal for a state.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    state: &'a MetaState,
    /// The nodes whose replicas vote.
    ring: HashRing,
    peers: BTreeMap<&'a NodeId, PeerId>,
    /// The members whose replicas do not vote.
    learners: Vec<PeerId>,
    absent: BTreeSet<PeerId>,
    /// Each partition's balanced voters, ignoring absences. Empty if the ring alone decides.
    balanced: Vec<Vec<PeerId>>,
    /// The voters with data of the further databases' groups.
    databases: BTreeMap<GroupId, Vec<PeerId>>,
    /// The learners of the groups whose databases have a number of read replicas.
    secondaries: BTreeMap<GroupId, Vec<PeerId>>,
    /// The layouts that a repartitioning has replaced. They are deleted within a minute, so moving them would be wasted.
    retired: BTreeSet<LayoutId>,
}

/// A group's target placement.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    voters: Vec<PeerId>,
    learners: Vec<PeerId>,
}

/// The moves that remain until a node holds its target replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Outstanding {
    /// Partitions that the node has yet to receive, or to hold in another role.
    pub to_receive: u32,
    /// Partitions that the node has yet to give up.
    pub to_give: u32,
}

impl<'a> Plan<'a> {
    /// What the ring proposes for a state, without balancing.
    #[must_use]
    pub fn of(state: &'a MetaState) -> Self {
        Self::of_ring(state, &BTreeSet::new())
    }

    /// The plan for a state in which some members are [absent](super::MetaGroup::absent).
    #[must_use]
    pub fn with_absent(state: &'a MetaState, absent: &BTreeSet<PeerId>) -> Self {
        Self::with_directory(state, absent, &Directory::default())
    }

    fn of_ring(state: &'a MetaState, absent: &BTreeSet<PeerId>) -> Self {
        let names = state.voting().map(|(_, member)| member.node.clone());
        let ring = HashRing::of(names).expect("members have valid names and are few enough");
        let peers = state.voting().map(|(peer, member)| (&member.node, peer)).insert_all();
        let learners = state
            .active()
            .filter(|(_, member)| member.role == MemberRole::Learner)
            .map(|(peer, _)| peer)
            .collect();
        Self {
            state,
            ring,
            peers,
            learners,
            absent: absent.clone(),
            balanced: Vec::new(),
            databases: BTreeMap::new(),
            secondaries: BTreeMap::new(),
            retired: BTreeSet::new(),
        }
    }

    /// Like [`Self::with_absent`], with the layouts and options of the databases.
    #[doc(hidden)]
    #[must_use]
    pub fn with_directory(state: &'a MetaState, absent: &BTreeSet<PeerId>, directory: &Directory) -> Self {
        let mut plan = Self::of_genesis(state, absent);
        plan.databases = plan.database_targets(directory);
        let retired = directory.all().flat_map(|(_, database)| &database.retired).map(|(layout, _)| *layout);
        Self { secondaries: plan.secondary_targets(directory), retired: retired.insert_all(), ..plan }
    }

    fn of_genesis(state: &'a MetaState, absent: &BTreeSet<PeerId>) -> Self {
        let plan = Self::of_ring(state, absent);
        if !balance::is_balanced(&state.map) {
            return plan;
        }
        let proposal = |partition: u32| {
            let copies = state.replication_factor as usize;
            let nodes = plan.select_nodes(&partition.to_be_bytes(), copies, &BTreeSet::new(), &[]);
            nodes.into_iter().map(|node| plan.peers[node]).collect()
        };
        let mut balanced: Vec<_> = (0..state.map.partition_count).map(proposal).collect();
        balance::balance_replicas(state, &mut balanced);
        Self { balanced, ..plan }
    }

    /// The steps that can be taken now.
    #[must_use]
    pub fn next_commands(&self) -> Vec<MetaCommand> {
        self.steps(|_, _| true).0
    }

    /// The steps that can be taken now and fit on the disks, and the members whose lack of space or of a report blocks other steps.
    #[doc(hidden)]
    #[must_use]
    pub fn next_commands_within(&self, capacities: &Capacities) -> (Vec<MetaCommand>, BTreeSet<PeerId>) {
        let partition_bytes = capacities.partition_bytes(self.state);
        let unknown_fits = mutant!(UnreportedDiskAssumedFree);
        self.steps(|peer, arriving| capacities.fits(peer, arriving, partition_bytes).unwrap_or(unknown_fits))
    }

    /// `fits` tells whether a member has room for this many incoming replicas.
    fn steps(&self, fits: impl Fn(PeerId, usize) -> bool) -> (Vec<MetaCommand>, BTreeSet<PeerId>) {
        let mut too_full = BTreeSet::new();
        let mut moves: BTreeMap<PeerId, usize> =
            self.state.active().map(|(peer, _)| (peer, self.state.moves_at(peer))).insert_all();
        let mut commands = Vec::new();
        for group in &self.state.map.groups {
            if group.is_settled()
                && !group.group.is_control()
                && self.retired.contains(&LayoutId::of(group.group))
            {
                continue;
            }
            let target = self.target(group.group);
            let next =
                if group.is_settled() { next_target(group, &target) } else { cancel_pending(group, &target) };
            let Some(next) = next else { continue };
            let lacks_room = |peer: &&PeerId| {
                let arriving = moves.get(peer).map_or(1, |moves| MOVES_PER_NODE_MAX.min(moves + 1));
                group.hosted_at(**peer).is_none() && !fits(**peer, arriving)
            };
            if !group.group.is_control()
                && let Some(peer) = next.voters.iter().chain(&next.learners).find(lacks_room)
            {
                too_full.insert(*peer);
                continue;
            }
            if group.group != GroupId::META && !reserve(&mut moves, group, &next) {
                continue;
            }
            let Target { voters, learners } = next;
            commands.push(MetaCommand::Place { group: group.group, voters, learners });
        }
        let leaving = self.state.active().map(|(peer, _)| peer);
        let empty = leaving.filter(|peer| self.state.check_removal(*peer).is_ok());
        commands.extend(empty.map(|peer| MetaCommand::RemoveNode { peer }));
        (commands, too_full)
    }

    /// The target voters of a partition.
    #[must_use]
    pub fn voters_of(&self, partition: PartitionId) -> Vec<PeerId> {
        self.target(partition.group()).voters
    }

    /// The remaining moves of each member.
    #[must_use]
    pub fn outstanding(&self) -> BTreeMap<PeerId, Outstanding> {
        let mut outstanding: BTreeMap<PeerId, Outstanding> =
            self.state.active().map(|(peer, _)| (peer, Outstanding::default())).insert_all();
        for group in self.state.map.partitions() {
            let Target { voters, learners } = self.target(group.group);
            let holds = |places: &[ReplicaPlace], peer: PeerId| {
                let place = places.iter().find(|place| place.peer == peer);
                place.is_some_and(|place| !group.changing.contains(&place.replica))
            };
            for (&peer, outstanding) in &mut outstanding {
                let (votes, learns) = (voters.contains(&peer), learners.contains(&peer));
                let missing =
                    votes && !holds(&group.replicas, peer) || learns && !holds(&group.learners, peer);
                outstanding.to_receive += u32::from(missing);
                outstanding.to_give += u32::from(!votes && !learns && group.hosted_at(peer).is_some());
            }
        }
        outstanding
    }

    fn target(&self, group: GroupId) -> Target {
        let (factor, tie_breaker) = (self.state.replication_factor as usize, self.tie_breaker(group));
        let peers = |nodes: Vec<&NodeId>| {
            let is_tied =
                if group == GroupId::META { nodes.len().is_multiple_of(2) } else { nodes.len() == 2 };
            nodes
                .into_iter()
                .map(|node| self.peers[node])
                .chain(tie_breaker.filter(|_| is_tied))
                .collect::<Vec<_>>()
        };
        match PartitionId::of_group(group) {
            _ if let Some(voters) = self.databases.get(&group) => {
                let nodes = voters.iter().map(|peer| &self.state.members[peer].node).collect();
                Target {
                    voters: peers(nodes),
                    learners: self.secondaries.get(&group).unwrap_or(&self.learners).clone(),
                }
            }
            Some(partition) => {
                let preferred = self.balanced.get(partition.0 as usize).map_or(&[][..], Vec::as_slice);
                let excluded = self.excluded(group, factor);
                let voters =
                    peers(self.select_nodes(&partition.0.to_be_bytes(), factor, &excluded, preferred));
                Target { voters, learners: self.secondaries.get(&group).unwrap_or(&self.learners).clone() }
            }
            None => {
                // Absence never leaves fewer than three votes: two tolerate no failure, even after the member has returned.
                let needed = factor.clamp(3 - usize::from(tie_breaker.is_some()), META_VOTERS_MAX);
                let voters = peers(self.select_nodes(
                    META_RING_KEY,
                    META_VOTERS_MAX,
                    &self.excluded(group, needed),
                    &[],
                ));
                // Every other member is a learner of the meta group.
                let others = self.state.active().map(|(peer, _)| peer).filter(|peer| !voters.contains(peer));
                Target { learners: others.collect(), voters }
            }
        }
    }
}

impl Plan<'_> {
    /// The tie-breaker that votes in a group if it is tied. Further ones are spares.
    fn tie_breaker(&self, group: GroupId) -> Option<PeerId> {
        let willing = self.state.active().filter(|(peer, member)| {
            peer.is_tie_breaker()
                && member.role == MemberRole::Voter
                && (!self.absent.contains(peer) || self.absent_holders(group).contains(peer))
        });
        willing.min_by_key(|(peer, member)| (self.absent.contains(peer), &member.node)).map(|(peer, _)| peer)
    }

    /// The absent members that a group of `copies` voters can do without.
    fn excluded(&self, group: GroupId, copies: usize) -> BTreeSet<PeerId> {
        let holders = self.absent_holders(group);
        // A drain that is under way must wait for an absent member rather than give up a copy.
        let spare = self.peers.len().saturating_sub(copies.min(self.state.replication_factor as usize));
        let others = self.peers.values().filter(|peer| self.absent.contains(peer) && !holders.contains(peer));
        let mut excluded: BTreeSet<_> = others.copied().take(spare).insert_all();
        for peer in holders {
            let before = self.spread(&excluded, copies);
            if excluded.insert(peer) && self.spread(&excluded, copies) != before {
                excluded.remove(&peer);
            }
        }
        excluded
    }

    /// The absent members whose vote a group may count on. The newest replica comes first: it is least likely to have the data.
    fn absent_holders(&self, group: GroupId) -> Vec<PeerId> {
        let places = self
            .state
            .map
            .group(group)
            .into_iter()
            .flat_map(|group| group.replicas.iter().chain(&group.retired));
        let mut places: Vec<_> = places.filter(|place| self.absent.contains(&place.peer)).collect();
        places.sort_by_key(|place| place.replica);
        places.into_iter().rev().map(|place| place.peer).collect()
    }

    /// The best placement of `copies` without some members: for each copy, how many earlier ones share its zone.
    fn spread(&self, excluded: &BTreeSet<PeerId>, copies: usize) -> Vec<usize> {
        let mut seen: BTreeMap<&String, usize> = BTreeMap::new();
        let nodes = self.peers.iter().filter(|(_, peer)| !excluded.contains(peer));
        let mut rank = |zone| *seen.entry(zone).and_modify(|count| *count += 1).or_default();
        let mut ranks: Vec<_> =
            nodes.map(|(node, _)| self.state.zones.get(*node).map_or(0, &mut rank)).collect();
        ranks.sort_unstable();
        ranks.truncate(copies);
        ranks
    }

    /// The nodes for a key, `preferred` and then nearest first, spread over the zones: a zone gets another replica only when every
    /// other has as many. A node without a zone counts as a zone of its own.
    fn select_nodes(
        &self,
        key: &[u8],
        count: usize,
        excluded: &BTreeSet<PeerId>,
        preferred: &[PeerId],
    ) -> Vec<&NodeId> {
        let zones = &self.state.zones;
        let mut left: Vec<_> = preferred.iter().map(|peer| &self.state.members[peer].node).collect();
        if !preferred.is_empty() && excluded.is_empty() {
            return left;
        }
        if zones.is_empty() && excluded.is_empty() {
            return self.ring.nodes_for_key(key, count);
        }
        let nearest = self.ring.nodes_for_key(key, self.peers.len()).into_iter();
        left.extend(nearest.filter(|node| !preferred.contains(&self.peers[node])));
        left.retain(|node| !excluded.contains(&self.peers[node]));
        self.across_zones(left, count)
    }

    /// The first nodes that spread evenly over the zones.
    fn across_zones<'n>(&self, mut left: Vec<&'n NodeId>, count: usize) -> Vec<&'n NodeId> {
        let zones = &self.state.zones;
        let mut taken: BTreeMap<&String, usize> = BTreeMap::new();
        let mut found = Vec::with_capacity(count);
        while found.len() < count && !left.is_empty() {
            let zone_load =
                |node: &&NodeId| zones.get(*node).and_then(|zone| taken.get(zone)).copied().unwrap_or(0);
            let least = left.iter().map(zone_load).min().expect("a candidate is left");
            let at =
                left.iter().position(|node| zone_load(node) == least).expect("a candidate has the minimum");
            let node = left.remove(at);
            if let Some(zone) = zones.get(node) {
                *taken.entry(zone).or_default() += 1;
            }
            found.push(node);
        }
        found
    }
}

/// The placement one step closer to the target; `None` if the group has reached it.
fn next_target(group: &GroupDescriptor, target: &Target) -> Option<Target> {
    let (voters, mut learners) = (peers_of(&group.replicas), peers_of(&group.learners));
    // A tie-breaker never replaces a copy. It moves last, because its vote may be needed to remove a dead node.
    let (added, removed) = match next_voter_change(Kind::Data, &voters, &target.voters) {
        (None, None) => next_voter_change(Kind::TieBreaker, &voters, &target.voters),
        of_data => of_data,
    };
    if added.is_none() && removed.is_none() {
        // No voter changes. Unwanted learners are removed first, to free space.
        let wanted = |peer: &PeerId| target.learners.contains(peer);
        if learners.iter().any(|peer| !wanted(peer)) {
            learners.retain(wanted);
        } else {
            learners.push(*target.learners.iter().find(|peer| !learners.contains(peer))?);
        }
        return Some(Target { voters, learners });
    }
    // The voters that stay are listed in ring order.
    let in_order = target.voters.iter().copied().filter(|peer| voters.contains(peer) || Some(*peer) == added);
    let surplus =
        voters.iter().copied().filter(|peer| !target.voters.contains(peer) && Some(*peer) != removed);
    let after: Vec<_> = in_order.chain(surplus).collect();
    learners.retain(|peer| Some(*peer) != added);
    learners.extend(removed.filter(|peer| target.learners.contains(peer)));
    Some(Target { voters: after, learners })
}

/// The next voter of a kind to add, and the next to remove.
fn next_voter_change(kind: Kind, current: &[PeerId], target: &[PeerId]) -> (Option<PeerId>, Option<PeerId>) {
    let of_kind =
        |peers: &[PeerId]| peers.iter().copied().filter(|peer| Kind::of(*peer) == kind).collect::<Vec<_>>();
    let (current, target) = (of_kind(current), of_kind(target));
    // A group with too few voters grows before any is removed, and one with too many shrinks before any is added.
    let added = target.iter().copied().find(|peer| current.len() <= target.len() && !current.contains(peer));
    let removed =
        current.iter().copied().find(|peer| current.len() >= target.len() && !target.contains(peer));
    (added, removed)
}

/// The placement without one pending replica that is no longer wanted in its role, since it may never catch up. `None` if there is no
/// such replica.
fn cancel_pending(group: &GroupDescriptor, target: &Target) -> Option<Target> {
    let find_cancelled = |places: &[ReplicaPlace], wanted: &[PeerId]| {
        let is_cancelled =
            |place: &&ReplicaPlace| group.changing.contains(&place.replica) && !wanted.contains(&place.peer);
        places.iter().find(is_cancelled).map(|place| place.peer)
    };
    let (mut voters, mut learners) = (peers_of(&group.replicas), peers_of(&group.learners));
    if let Some(cancelled) = find_cancelled(&group.replicas, &target.voters) {
        voters.retain(|peer| *peer != cancelled);
        let same_kind = |peer: &&PeerId| Kind::of(**peer) == Kind::of(cancelled);
        voters.extend(target.voters.iter().filter(same_kind).find(|peer| !voters.contains(peer)));
        learners.retain(|peer| !voters.contains(peer));
        learners.extend(Some(cancelled).filter(|peer| target.learners.contains(peer)));
    } else {
        // A pending learner may still be wanted as a voter.
        let cancelled = find_cancelled(&group.learners, &[&target.learners[..], &target.voters].concat())?;
        learners.retain(|peer| *peer != cancelled);
    }
    Some(Target { voters, learners })
}

fn peers_of(places: &[ReplicaPlace]) -> Vec<PeerId> {
    places.iter().map(|place| place.peer).collect()
}

/// Counts a move at each affected node. Returns false, and counts nothing, if one is at its limit.
fn reserve(moves: &mut BTreeMap<PeerId, usize>, group: &GroupDescriptor, next: &Target) -> bool {
    let affected = group.affected_peers(&next.voters, &next.learners);
    // A replaced or removed member does no work, so it has no limit.
    let free = |peer: &PeerId| moves.get(peer).is_none_or(|count| *count < MOVES_PER_NODE_MAX);
    if !affected.iter().all(|peer| free(peer) || group.moves(*peer)) {
        return false;
    }
    for peer in affected.into_iter().filter(|peer| !group.moves(*peer)) {
        *moves.entry(peer).or_default() += 1;
    }
    true
}

#[cfg(test)]
mod tests;
