use alloc::{collections::BTreeSet, format, vec};

use proptest::prelude::*;

use super::*;
use crate::{
    MetaOutcome, NodeId,
    genesis::tests::members,
    meta::tests::{add, assign},
    next_step_by_map,
    step::tests::take,
};
use kotoba_consensus::raft::{Configuration, ReplicaId};

/// A model cluster whose groups converge on the map, one committed step at a time.
#[derive(Clone, Debug)]
struct Cluster {
    state: MetaState,
    groups: Vec<Configuration>,
    /// The replicas that hold their group's data.
    copies: BTreeSet<ReplicaId>,
    /// Nodes that receive nothing.
    dead: BTreeSet<PeerId>,
    absent: BTreeSet<PeerId>,
}

impl Cluster {
    fn new(nodes: u8, partitions: u32, factor: u32) -> Self {
        let state = MetaState::genesis(&members(nodes), partitions, factor).expect("a plain cluster");
        let groups: Vec<_> = state.map.groups.iter().map(GroupDescriptor::desired).collect();
        let copies = groups.iter().flat_map(Configuration::members).collect();
        Self { state, groups, copies, dead: BTreeSet::new(), absent: BTreeSet::new() }
    }

    fn balanced(nodes: u8) -> Self {
        Self::new(nodes, 64, 3)
    }

    fn apply(&mut self, command: MetaCommand) -> MetaOutcome {
        let outcome = self.state.apply_with_absent(command, &self.absent);
        // A node keeps a replica for as long as the map places it there.
        let lives =
            |replica: &ReplicaId| self.state.map.groups.iter().any(|group| group.peer_of(*replica).is_some());
        self.copies.retain(lives);
        outcome
    }

    fn add_tie_breaker(&mut self, node: u8) -> Option<PeerId> {
        let MetaCommand::AddNode { node_id, address, incarnation } = add(node) else { unreachable!() };
        self.state.add_node(&node_id, address, incarnation, Kind::TieBreaker).ok()
    }

    /// Runs to convergence, and returns the numbers of voters and witnesses, which are then equal in all partitions.
    fn converged_shape(&mut self) -> (usize, usize) {
        self.run_to_convergence();
        self.check_converged();
        (self.groups[1].voters.len(), self.groups[1].witnesses.len())
    }

    /// The meta group's leader proposes the plan's commands.
    fn propose(&mut self) -> usize {
        let commands = Plan::with_absent(&self.state, &self.absent).next_commands();
        for command in &commands {
            let outcome = self.apply(command.clone());
            assert_eq!(outcome, MetaOutcome::Done, "{command:?} was proposed for {:?}", self.state);
        }
        commands.len()
    }

    /// A group's leader takes a step, or reports that there is none left.
    fn step(&mut self, group: usize) -> bool {
        let descriptor = &self.state.map.groups[group];
        let (desired, current) = (descriptor.desired(), &mut self.groups[group]);
        // Learners catch up from the leader.
        let lives =
            |member: ReplicaId| descriptor.peer_of(member).is_some_and(|peer| !self.dead.contains(&peer));
        let change = next_step_by_map(current, &desired, |replica| self.copies.contains(&replica), lives);
        let changes = change.is_some();
        change.into_iter().for_each(|change| take(current, change));
        let alive = current.learners.iter().filter(|learner| lives(**learner));
        let received = alive.filter(|learner| self.copies.insert(**learner)).count();
        if changes || received > 0 {
            return true;
        }
        let Configuration { voters, learners, .. } = current.clone();
        let (before, id) = (descriptor.is_settled(), descriptor.group);
        self.apply(MetaCommand::Settled { group: id, voters, learners });
        self.state.map.groups[group].is_settled() && !before
    }

    fn run_to_convergence(&mut self) {
        for _ in 0..10_000 {
            let steps = (0..self.groups.len()).filter(|group| self.step(*group)).count();
            self.check();
            if steps + self.propose() == 0 {
                return;
            }
        }
        panic!("the plan does not converge: {:?}", self.state);
    }

    /// Checks that every voter holds the data, and is where the map says.
    fn check(&self) {
        assert_eq!(self.state.check(), Ok(()));
        for (group, configuration) in self.state.map.groups.iter().zip(&self.groups) {
            assert_eq!(configuration.check(), Ok(()));
            for voter in &configuration.voters {
                assert!(self.copies.contains(voter), "{voter} votes without data: {group:?}");
                let peer = group.peer_of(*voter);
                assert_eq!(
                    peer.map(|peer| peer.is_witness_of(group.group)),
                    Some(configuration.is_witness(*voter))
                );
                assert!(peer.is_some_and(|peer| group.hosted_at(peer) == Some(*voter)), "{voter}: {group:?}");
            }
        }
        for peer in self.state.active().map(|(peer, _)| peer) {
            assert!(self.state.moves_at(peer) <= MOVES_PER_NODE_MAX, "{peer} has too many moves");
        }
    }

    /// Checks that every partition has reached its target placement, with as many copies as possible.
    fn check_converged(&self) {
        let voting: BTreeSet<_> = self.state.voting().map(|(peer, _)| peer).collect();
        let copies = voting.len().min(self.state.replication_factor as usize);
        let learning = self.state.active().filter(|(_, member)| member.role == MemberRole::Learner).count();
        let willing = self
            .state
            .active()
            .any(|(peer, member)| peer.is_tie_breaker() && member.role == MemberRole::Voter);
        let is_broken = copies == 2 && willing;
        for (group, configuration) in self.state.map.partitions().zip(&self.groups[1..]) {
            assert_eq!((group.data_voters().count(), group.learners.len()), (copies, learning), "{group:?}");
            assert_eq!(
                (configuration.witnesses.len(), configuration.lone_copy),
                (is_broken.into(), is_broken)
            );
            assert!(group.is_desired_configuration(configuration), "{group:?}");
            assert!(group.data_voters().all(|place| voting.contains(&place.peer)), "{group:?}");
        }
        let outstanding = Plan::with_absent(&self.state, &BTreeSet::new()).outstanding();
        assert!(outstanding.values().all(|rest| *rest == Outstanding::default()), "{outstanding:?}");
        assert!(
            self.state.active().all(|(_, member)| member.role != MemberRole::Leaving),
            "leaving nodes are removed"
        );
    }

    fn assign_zones(&mut self, letters: &str) {
        for (number, zone) in (1..).zip(letters.chars()) {
            self.apply(MetaCommand::AssignZone {
                node_id: NodeId(format!("node-{number}")),
                zone: zone.into(),
            });
        }
        self.run_to_convergence();
    }

    fn lose(&mut self, peer: PeerId) {
        self.dead.insert(peer);
        self.absent.insert(peer);
    }

    fn bring_all_back(&mut self) {
        self.dead.clear();
        self.absent.clear();
        self.run_to_convergence();
        self.check_converged();
    }

    fn loads(&self) -> Vec<usize> {
        let held =
            |peer| self.state.map.partitions().filter(|group| group.replica_at(peer).is_some()).count();
        self.state.active().map(|(peer, _)| held(peer)).collect()
    }
}

#[test]
fn a_cluster_at_genesis_follows_the_ring_and_converges() {
    for nodes in [1, 2, 3, 5, 9] {
        let mut cluster = Cluster::new(nodes, 64, 3);
        assert_eq!(Plan::of(&cluster.state).next_commands(), []);
        cluster.run_to_convergence();
        cluster.check_converged();
    }
}

#[test]
fn a_newcomer_takes_its_share_and_nothing_else_moves() {
    let mut cluster = Cluster::new(3, 64, 3);
    cluster.apply(add(4));
    let before = cluster.state.clone();
    let share = Plan::with_absent(&before, &BTreeSet::new()).outstanding()[&PeerId(4)];
    cluster.run_to_convergence();
    cluster.check_converged();
    for (was, is) in before.map.partitions().zip(cluster.state.map.partitions()) {
        let come = is.replicas.iter().filter(|place| !was.replicas.contains(place));
        assert!(come.clone().count() <= 1 && come.clone().all(|place| place.peer == PeerId(4)), "{is:?}");
    }
    assert_eq!(cluster.loads()[3], share.to_receive as usize);
    // 48 each on average.
    assert!(cluster.loads().iter().all(|load| (32..=64).contains(load)), "{:?}", cluster.loads());
    assert!(
        cluster.state.map.groups[0].replicas.iter().any(|place| place.peer == PeerId(4)),
        "it votes there, too"
    );
}

/// No share is above 1.15 times the mean, unless whole numbers force that.
#[track_caller]
fn assert_even(shares: &[usize]) {
    let (sum, most) = (shares.iter().sum::<usize>(), *shares.iter().max().unwrap());
    assert!(100 * most * shares.len() <= 115 * sum || most == sum.div_ceil(shares.len()), "{shares:?}");
}

fn leaderships(cluster: &Cluster, is_willing: impl Fn(PeerId) -> bool) -> Vec<usize> {
    let mut leaders = balance::preferred_leaders(&cluster.state.map, &Directory::default(), is_willing);
    leaders.remove(&GroupId::META);
    assert!(
        leaders
            .iter()
            .all(|(group, peer)| cluster.state.map.groups[group.0 as usize].replica_at(*peer).is_some())
    );
    cluster
        .state
        .active()
        .map(|(peer, _)| leaders.values().filter(|leader| **leader == peer).count())
        .collect()
}

#[test]
fn a_lone_partition_and_the_meta_group_prefer_one_willing_leader() {
    for (nodes, unwilling) in (3..=7).flat_map(|nodes| (0..=3).map(move |peer| (nodes, PeerId(peer)))) {
        let map = Cluster::new(nodes, 1, 3).state.map;
        let leaders = balance::preferred_leaders(&map, &Directory::default(), |peer| peer != unwilling);
        let leader = leaders[&GroupId::META];
        assert!(leader != unwilling && leaders[&GroupId(1)] == leader, "{nodes} nodes: {leaders:?}");
        assert!(map.groups.iter().all(|group| group.replica_at(leader).is_some()));
    }
}

#[test]
fn the_oracle_leads_no_partition_among_eight_willing_nodes() {
    for (nodes, willing, leading) in [(7, 7, 7), (8, 8, 7), (8, 7, 7), (9, 9, 8)] {
        let mut cluster = Cluster::balanced(nodes);
        cluster.run_to_convergence();
        let is_willing = |peer: PeerId| peer.0 <= willing;
        let mut shares = leaderships(&cluster, is_willing);
        let oracle =
            balance::preferred_leaders(&cluster.state.map, &Directory::default(), is_willing)[&GroupId::META];
        assert_eq!(shares[oracle.0 as usize - 1] == 0, leading < willing, "{shares:?}");
        shares.retain(|share| *share > 0);
        assert_eq!(shares.len(), leading as usize);
        assert_even(&shares);
    }
}

#[test]
fn a_growing_cluster_keeps_even_shares_and_moves_little_else() {
    let (mut cluster, mut needed, mut moved) = (Cluster::balanced(3), 0, 0);
    for node in 4..=25 {
        let before = cluster.state.clone();
        cluster.apply(add(node));
        cluster.run_to_convergence();
        cluster.check_converged();
        assert_even(&cluster.loads());
        let mut led = leaderships(&cluster, |_| true);
        led.sort_unstable();
        // From eight nodes on, one leads only the meta group.
        assert_even(&led[usize::from(node >= 8)..]);
        needed += cluster.loads()[usize::from(node) - 1];
        for (was, is) in before.map.partitions().zip(cluster.state.map.partitions()) {
            moved += is.replicas.iter().filter(|place| was.replica_at(place.peer).is_none()).count();
        }
    }
    assert!(moved <= 2 * needed, "{moved} replicas moved, {needed} of them to newcomers");
}

#[test]
fn shares_are_even_within_zones_and_among_the_nodes_that_want_to_lead() {
    let mut cluster = Cluster::balanced(7);
    cluster.assign_zones("aaaabbc");
    let loads = cluster.loads();
    assert_eq!([loads[..4].iter().sum(), loads[4] + loads[5], loads[6]], [64; 3]);
    assert_even(&loads[..4]);
    assert_even(&loads[4..6]);
    let led = leaderships(&cluster, |peer| peer <= PeerId(6));
    assert_eq!(led[6], 0);
    assert_even(&led[..6]);
}

#[test]
fn an_absence_from_a_balanced_cluster_moves_no_other_replica() {
    let mut cluster = Cluster::balanced(9);
    cluster.run_to_convergence();
    let (before, loads) = (cluster.state.clone(), cluster.loads());
    assert_ne!(loads, Cluster::new(9, 64, 3).loads());
    cluster.lose(PeerId(1));
    cluster.run_to_convergence();
    for (was, is) in before.map.partitions().zip(cluster.state.map.partitions()) {
        assert!(was.replicas.iter().all(|place| is.replicas.contains(place) != (place.peer == PeerId(1))));
    }
    cluster.bring_all_back();
    assert_eq!(cluster.loads(), loads);
}

#[test]
fn a_drained_node_stays_and_one_that_leaves_is_gone() {
    let mut cluster = Cluster::new(4, 16, 3);
    cluster.apply(assign(2, MemberRole::Drained, 3));
    let held = cluster.loads()[1];
    assert_eq!(
        Plan::with_absent(&cluster.state, &BTreeSet::new()).outstanding()[&PeerId(2)].to_give as usize,
        held
    );
    cluster.run_to_convergence();
    cluster.check_converged();
    assert_eq!((cluster.loads()[1], cluster.state.active().count()), (0, 4));
    assert!(cluster.groups[0].learners.len() == 1, "it follows the meta group");
    cluster.apply(assign(2, MemberRole::Leaving, 3));
    cluster.run_to_convergence();
    cluster.check_converged();
    assert_eq!((cluster.state.active().count(), cluster.groups[0].learners.len()), (3, 0));
}

#[test]
fn a_new_learner_keeps_its_copies_and_gets_the_others() {
    let mut cluster = Cluster::new(4, 16, 3);
    let held: Vec<_> = cluster.state.map.replicas_of(PeerId(1)).collect();
    cluster.apply(assign(1, MemberRole::Learner, 3));
    cluster.run_to_convergence();
    cluster.check_converged();
    assert_eq!(cluster.loads(), [16, 16, 16, 16]);
    let now: Vec<_> = cluster.state.map.replicas_of(PeerId(1)).collect();
    assert!(held.iter().all(|replica| now.contains(replica)), "what it held was not copied again");
    cluster.apply(assign(1, MemberRole::Voter, 3));
    cluster.run_to_convergence();
    cluster.check_converged();
    let voters: Vec<_> = cluster.state.map.replicas_of(PeerId(1)).collect();
    assert!(voters.iter().all(|replica| now.contains(replica)), "it votes with the copies it has");
}

#[test]
fn three_nodes_are_replaced_one_by_one() {
    let mut cluster = Cluster::new(3, 16, 3);
    for node in 1..=3 {
        cluster.apply(add(node + 3));
        cluster.run_to_convergence();
        assert_eq!(cluster.apply(assign(node, MemberRole::Leaving, 3)), MetaOutcome::Done);
        cluster.run_to_convergence();
    }
    cluster.check_converged();
    let names: Vec<_> = cluster.state.active().map(|(_, member)| member.node.clone()).collect();
    assert_eq!(names, (4..=6).map(|node| NodeId(format!("node-{node}"))).collect::<Vec<_>>());
}

#[test]
fn a_node_that_dies_before_it_has_data_can_be_removed() {
    for spare in [false, true] {
        let mut cluster = Cluster::new(3, 16, 3);
        let voters = |cluster: &Cluster| {
            cluster.state.map.partitions().map(|group| group.desired().voters).collect::<Vec<_>>()
        };
        let genesis = voters(&cluster);
        cluster.apply(add(4));
        cluster.dead.insert(PeerId(4));
        cluster.run_to_convergence();
        assert_eq!(cluster.state.moves_at(PeerId(4)), MOVES_PER_NODE_MAX, "it blocks the moves to it");
        if spare {
            cluster.apply(add(5));
        }
        assert_eq!(cluster.apply(assign(4, MemberRole::Leaving, 3)), MetaOutcome::Done);
        cluster.run_to_convergence();
        cluster.check_converged();
        assert!(cluster.state.active().all(|(peer, _)| peer != PeerId(4)));
        assert_eq!(voters(&cluster) == genesis, !spare, "where nobody else takes over, all stays as it was");
    }
}

#[test]
fn a_cluster_of_one_grows_and_shrinks() {
    let mut cluster = Cluster::new(1, 8, 3);
    for node in 2..=5 {
        cluster.apply(add(node));
    }
    cluster.run_to_convergence();
    cluster.check_converged();
    for node in 1..=4 {
        assert_eq!(cluster.apply(assign(node, MemberRole::Leaving, 1)), MetaOutcome::Done);
    }
    cluster.run_to_convergence();
    cluster.check_converged();
    assert_eq!(cluster.loads(), vec![8]);
}

#[test]
fn a_tie_breaker_votes_while_there_are_two_copies() {
    let mut cluster = Cluster::new(2, 8, 3);
    let first = cluster.add_tie_breaker(7).expect("a new name");
    cluster.add_tie_breaker(8);
    assert_eq!(cluster.converged_shape(), (3, 1));
    assert_eq!(cluster.loads(), [8, 8, 8, 0]);
    assert_eq!((cluster.groups[0].voters.len(), cluster.groups[0].witnesses.len()), (3, 0));
    assert_ne!(cluster.apply(assign(7, MemberRole::Learner, 1)), MetaOutcome::Done);
    assert_ne!(cluster.apply(assign(1, MemberRole::Leaving, 2)), MetaOutcome::Done, "it counts as no copy");
    cluster.dead.insert(first);
    for (command, shape) in [
        (assign(7, MemberRole::Leaving, 3), (3, 1)),
        (add(3), (3, 0)),
        (assign(1, MemberRole::Leaving, 2), (3, 1)),
        (assign(2, MemberRole::Leaving, 1), (1, 0)),
    ] {
        assert!(!matches!(cluster.apply(command), MetaOutcome::Refused(_)));
        assert_eq!(cluster.converged_shape(), shape);
    }
    assert_ne!(cluster.apply(assign(3, MemberRole::Leaving, 1)), MetaOutcome::Done, "the last copy stays");
}

#[derive(Clone, Debug)]
enum Event {
    TieBreaker(u8),
    Operator(MetaCommand),
    Step(usize),
    Plan,
    Die(u64),
}

fn events() -> impl Strategy<Value = Event> {
    let role = prop_oneof![
        Just(MemberRole::Voter),
        Just(MemberRole::Learner),
        Just(MemberRole::Drained),
        Just(MemberRole::Leaving)
    ];
    prop_oneof![
        1 => (1_u8..9).prop_map(add).prop_map(Event::Operator),
        1 => (1_u8..9, role, 1_u32..4).prop_map(|(node, role, copies)| Event::Operator(assign(node, role, copies))),
        8 => (0_usize..7).prop_map(Event::Step),
        1 => (5_u8..9).prop_map(Event::TieBreaker),
        3 => Just(Event::Plan),
        1 => (1_u64..12).prop_map(Event::Die),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Under any sequence of operator commands, issued at any stage of earlier moves, every voter has the data and placement converges.
    #[test]
    fn operator_commands_lose_no_data(nodes in 1_u8..6, factor in 1_u32..4, list in prop::collection::vec(events(), 0..120)) {
        let mut cluster = Cluster::new(nodes, 6, factor);
        for event in list {
            match event {
                Event::Operator(command) => { cluster.apply(command); }
                Event::Step(group) => { cluster.step(group); }
                Event::Plan => { cluster.propose(); }
                Event::TieBreaker(node) => { cluster.add_tie_breaker(node); }
                Event::Die(peer) => { cluster.dead.extend([Kind::Data, Kind::TieBreaker].map(|kind| kind.peer(peer))); }
            }
            cluster.check();
        }
        // Operators remove the dead nodes. Those that cannot be removed are restarted.
        for peer in core::mem::take(&mut cluster.dead) {
            let Some(member) = cluster.state.members.get(&peer) else { continue };
            let (node_id, role) = (member.node.clone(), MemberRole::Leaving);
            let leave = MetaCommand::AssignRole { node_id, role, copies_min: 1 };
            if cluster.apply(leave) == MetaOutcome::Done {
                cluster.dead.insert(peer);
            }
        }
        cluster.run_to_convergence();
        cluster.check_converged();
    }
}

#[test]
fn copies_are_spread_over_zones_as_evenly_as_there_are_nodes() {
    let zones = ["a", "a", "b", "b", "c"];
    let mut cluster = Cluster::new(5, 32, 3);
    let zone_of = |peer: PeerId| zones[peer.0 as usize - 1];
    let spread = |cluster: &Cluster| {
        let apart = |group: &&GroupDescriptor| {
            let held: BTreeSet<_> = group.replicas.iter().map(|place| zone_of(place.peer)).collect();
            held.len() == 3
        };
        cluster.state.map.partitions().filter(apart).count()
    };
    assert!(spread(&cluster) < 32, "the ring alone does not know of zones");
    for (number, zone) in (1..).zip(zones) {
        let node_id = NodeId(format!("node-{number}"));
        cluster.apply(MetaCommand::AssignZone { node_id, zone: zone.into() });
    }
    cluster.run_to_convergence();
    cluster.check_converged();
    assert_eq!(spread(&cluster), 32);
    // One zone fewer than copies: two in one of them.
    cluster.apply(assign(5, MemberRole::Drained, 3));
    cluster.run_to_convergence();
    assert_eq!(spread(&cluster), 0);
    let two_and_one = |group: &GroupDescriptor| {
        let a = group.replicas.iter().filter(|place| zone_of(place.peer) == "a").count();
        (1..=2).contains(&a)
    };
    assert!(cluster.state.map.partitions().all(two_and_one));
}

#[test]
fn an_absent_node_is_replaced_where_factor_and_zones_allow() {
    for (nodes, factor, zones, is_replaced, meta_voters) in [
        (3, 3, "", false, 3),
        (3, 1, "", true, 3),
        (4, 3, "", true, 3),
        (5, 5, "", false, 5),
        (9, 3, "", true, 7),
        (4, 3, "aabc", true, 3),
        (4, 3, "abbc", false, 4),
        (4, 3, "aabb", true, 3),
        (4, 3, "abbb", false, 4),
    ] {
        let mut cluster = Cluster::new(nodes, 32, factor);
        cluster.assign_zones(zones);
        let (before, loads) = (cluster.state.clone(), cluster.loads());
        cluster.lose(PeerId(1));
        cluster.run_to_convergence();
        let expected = (if is_replaced { 0 } else { loads[0] }, meta_voters);
        assert_eq!(
            (cluster.loads()[0], cluster.groups[0].voters.len()),
            expected,
            "{nodes} {factor} {zones}"
        );
        for (was, is) in before.map.partitions().zip(cluster.state.map.partitions()) {
            assert!(is.is_settled() && is.replicas.len() == was.replicas.len(), "{is:?}");
            assert!(was.replica_at(PeerId(1)).is_some() || was == is, "other partitions stay");
        }
        cluster.bring_all_back();
        assert_eq!(cluster.loads(), loads);
    }
}

#[test]
fn an_absent_node_counts_as_no_copy_when_another_leaves() {
    let mut cluster = Cluster::new(4, 8, 3);
    cluster.lose(PeerId(1));
    cluster.run_to_convergence();
    assert_ne!(cluster.apply(assign(2, MemberRole::Leaving, 3)), MetaOutcome::Done);
    assert_ne!(cluster.apply(assign(2, MemberRole::Leaving, 2)), MetaOutcome::Done);
    assert_eq!(cluster.apply(assign(1, MemberRole::Leaving, 3)), MetaOutcome::Done);
    assert_eq!(cluster.apply(assign(2, MemberRole::Leaving, 2)), MetaOutcome::Done);
    cluster.run_to_convergence();
    assert_eq!(cluster.loads(), [8, 8]);
}

#[test]
fn an_absence_during_a_drain_costs_no_copy() {
    let mut cluster = Cluster::new(4, 8, 3);
    cluster.apply(assign(2, MemberRole::Drained, 3));
    cluster.lose(PeerId(1));
    cluster.run_to_convergence();
    assert!(cluster.groups.iter().all(|group| group.voters.len() == 3));
    cluster.bring_all_back();
}

#[test]
fn a_spare_takes_over_from_an_absent_tie_breaker() {
    let mut cluster = Cluster::new(2, 8, 2);
    let first = cluster.add_tie_breaker(7).expect("a new name");
    cluster.run_to_convergence();
    cluster.lose(first);
    assert_eq!(cluster.propose(), 0);
    cluster.add_tie_breaker(8);
    cluster.run_to_convergence();
    assert_eq!(cluster.loads(), [8, 8, 0, 8]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Members become absent and return in the middle of moves.
    #[test]
    fn absence_costs_no_copy_and_uses_the_zones_that_are_left(
        zones in "[a-d]{3,8}",
        factor in 1_u32..4,
        list in prop::collection::vec((0..5, 0_usize..7), 0..120),
    ) {
        let mut cluster = Cluster::new(zones.len() as u8, 6, factor);
        cluster.assign_zones(&zones);
        let loads = cluster.loads();
        for (event, number) in list {
            let peer = PeerId(number as u64 + 2);
            match event {
                0 if cluster.absent.remove(&peer) => { cluster.dead.remove(&peer); }
                0 => cluster.lose(peer),
                1 => { cluster.propose(); }
                _ => { cluster.step(number); }
            }
            cluster.check();
            prop_assert!(cluster.groups[1..].iter().all(|group| group.voters.len() >= factor as usize));
        }
        cluster.run_to_convergence();
        let count = |peers: Vec<PeerId>| {
            peers.iter().map(|peer| zones.as_bytes()[peer.0 as usize - 1]).collect::<BTreeSet<_>>().len()
        };
        let present = cluster.state.voting().map(|(peer, _)| peer).filter(|peer| !cluster.absent.contains(peer));
        let possible = count(present.collect()).min(factor as usize);
        if cluster.state.map.partitions().all(GroupDescriptor::is_settled) {
            prop_assert!(cluster.state.map.partitions().all(|group| count(peers_of(&group.replicas)) >= possible));
        }
        cluster.bring_all_back();
        prop_assert_eq!(cluster.loads(), loads);
    }

    #[test]
    fn operator_commands_and_absences_together_converge(
        nodes in 1_u8..6,
        factor in 1_u32..4,
        list in prop::collection::vec(events(), 0..120),
    ) {
        let mut cluster = Cluster::new(nodes, 6, factor);
        for event in list {
            match event {
                Event::Operator(command) => { cluster.apply(command); }
                Event::Step(group) => { cluster.step(group); }
                Event::Plan => { cluster.propose(); }
                Event::TieBreaker(node) => { cluster.add_tie_breaker(node); }
                Event::Die(peer) => [Kind::Data, Kind::TieBreaker].into_iter().for_each(|kind| cluster.lose(kind.peer(peer))),
            }
            cluster.check();
        }
        cluster.run_to_convergence();
        cluster.bring_all_back();
    }
}

#[test]
fn a_rebuild_waits_for_the_disks_that_lack_room() {
    use crate::capacity::Capacity;

    let mut cluster = Cluster::balanced(5);
    cluster.run_to_convergence();
    let peers = Vec::from_iter(cluster.state.active().map(|(peer, _)| peer));
    cluster.absent.insert(peers[4]);
    let plan = Plan::with_absent(&cluster.state, &cluster.absent);
    let with_room = |spare_bytes| {
        let capacity = Capacity { stored_bytes: 40_000, spare_bytes, is_full: false };
        plan.next_commands_within(&Capacities(peers.iter().map(|peer| (*peer, capacity)).collect()))
    };
    assert_eq!(with_room(40_000), (plan.next_commands(), BTreeSet::new()));
    // Only the meta group moves.
    let (commands, too_full) = with_room(2_000);
    assert!(commands.len() <= 1 && plan.next_commands().len() > 1, "{commands:?}");
    assert_eq!(too_full, peers[..4].iter().copied().collect());
    // A member that has just restarted has not reported yet.
    assert_eq!(plan.next_commands_within(&Capacities::default()), (commands, too_full));
}

#[test]
fn a_move_is_not_redirected_to_a_disk_that_lacks_room() {
    use crate::capacity::Capacity;

    let mut cluster = Cluster::balanced(5);
    cluster.run_to_convergence();
    let peers = Vec::from_iter(cluster.state.active().map(|(peer, _)| peer));
    cluster.absent.insert(peers[4]);
    cluster.propose();
    cluster.absent.insert(peers[3]);
    let plan = Plan::with_absent(&cluster.state, &cluster.absent);
    let redirections = |spare_bytes| {
        let capacity = Capacity { stored_bytes: 40_000, spare_bytes, is_full: false };
        let capacities = Capacities(peers.iter().map(|peer| (*peer, capacity)).collect());
        let is_redirection = |command: &&MetaCommand| {
            let MetaCommand::Place { group, voters, .. } = command else { return false };
            let group = cluster.state.map.group(*group).expect("it is planned");
            !group.is_settled() && voters.iter().any(|peer| group.hosted_at(*peer).is_none())
        };
        plan.next_commands_within(&capacities).0.iter().filter(is_redirection).count()
    };
    assert_ne!(redirections(40_000), 0);
    assert_eq!(redirections(2_000), 0);
}

#[test]
fn full_disks_are_needed_only_where_a_majority_depends_on_them() {
    use crate::capacity::Capacity;

    let state = Cluster::new(3, 4, 3).state;
    let peers = Vec::from_iter(state.active().map(|(peer, _)| peer));
    for (full, silent, needed) in
        [(0..1, 0..0, 0..0), (0..2, 0..0, 0..2), (0..1, 1..2, 0..1), (0..1, 1..3, 0..0)]
    {
        let some = |range: core::ops::Range<usize>| BTreeSet::from_iter(peers[range].iter().copied());
        let reports =
            some(full).into_iter().map(|peer| (peer, Capacity { is_full: true, ..Capacity::default() }));
        assert_eq!(
            Capacities(reports.collect()).full_disks_needed_for_quorum(&state, &some(silent)),
            some(needed)
        );
    }
}
