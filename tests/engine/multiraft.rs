//! Multi-Raft: the heartbeats of several groups are coalesced, and keep every leader in office.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kotoba_db_cluster::{
    multiraft::{GroupMessage, Node, NodeInput, NodeOutput, Routes},
    raft::{
        Body, BootEpoch, Configuration, GroupId, HardState, Index, Input, Instant, Message, Now, Output,
        PayloadId, PeerId, Position, ReadId, ReadMode, Replica, ReplicaId, Restored, RoleKind, Settings,
        SnapshotMeta, Term, Timing,
    },
};

const NODES: u64 = 3;
const GROUPS: u32 = 8;
/// Every message and every write takes this long.
const DELAY: u64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;

/// Nodes on a network that loses nothing.
#[derive(Default)]
struct Network {
    nodes: Vec<Node>,
    now: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), (usize, NodeInput)>,
    /// Elections won, by group.
    won: BTreeMap<GroupId, u64>,
    /// Batches that held heartbeats of several groups.
    shared_batches: u64,
    /// Nodes that neither send nor receive.
    dead: BTreeSet<usize>,
    /// Whether nodes compensate for their own pauses.
    excuses: bool,
    /// Heartbeats between replicas.
    beats: u64,
    /// Heartbeats between nodes.
    pulses: u64,
}

fn replica_id(group: u32, node: u64) -> ReplicaId {
    ReplicaId(1 + u64::from(group) * NODES + node)
}

fn replica(group: u32, node: u64, timing: Timing) -> Replica {
    let voters = (0..NODES).map(|node| replica_id(group, node));
    let configuration = Configuration::of_voters(voters).expect("voters make a group");
    let position = Position::new(Index(1), Term(1));
    let restored = Restored {
        hard_state: HardState { term: Term(1), ..HardState::default() },
        start: SnapshotMeta { position, configuration },
        applied: Index(1),
        ..Restored::default()
    };
    let settings = Settings {
        id: replica_id(group, node),
        boot: BootEpoch(1),
        seed: 7,
        timing,
        limits: kotoba_db_cluster::raft::Limits::default(),
        witness: false,
    };
    Replica::recover(settings, restored, Now::default()).expect("a new replica starts")
}

impl Network {
    fn new(timing: Timing) -> Self {
        let mut network = Self::default();
        for node in 0..NODES {
            let mut groups = Node::new();
            for group in 0..GROUPS {
                let routes: Routes = (0..NODES).map(|peer| (replica_id(group, peer), PeerId(peer))).collect();
                groups.add_group(GroupId(group), replica(group, node, timing), routes);
            }
            network.nodes.push(groups);
        }
        network
    }

    fn run(&mut self, nanos: u64) {
        let until = self.now + nanos;
        loop {
            let alive = self.nodes.iter().enumerate().filter(|(at, _)| !self.dead.contains(at));
            let due = alive.filter_map(|(at, node)| Some((node.deadline()?.0, at)));
            let tick = due.min();
            let queued = self.queue.first_key_value().map(|(&(at, _), _)| at);
            let (at, node, input) = match (tick, queued) {
                (Some((at, node)), queued) if queued.is_none_or(|queued| at < queued) => {
                    (at, node, NodeInput::Tick)
                }
                (_, Some(at)) => {
                    let (_, (node, input)) = self.queue.pop_first().expect("looked at just now");
                    (at, node, input)
                }
                (_, None) => unreachable!("somebody always waits for something"),
            };
            self.now = self.now.max(at);
            if self.now >= until {
                // Requeues the input, so that it comes first in the next run.
                self.sequence += 1;
                self.queue.insert((at, 0), (node, input));
                return;
            }
            self.handle(node, input);
        }
    }

    fn handle(&mut self, at: usize, input: NodeInput) {
        if self.dead.contains(&at) {
            return;
        }
        let now = Now { monotonic: Instant(self.now), wall: None };
        if self.excuses {
            self.nodes[at].excuse_lateness(now);
        }
        self.nodes[at].handle(now, input);
        while let Some(output) = self.nodes[at].poll_output() {
            match output {
                NodeOutput::Send { peer, message: GroupMessage { group, message } } => {
                    let payload = has_entries(&message).then_some(PayloadId(0));
                    self.later(peer, NodeInput::Group { group, input: Input::Message { message, payload } });
                }
                NodeOutput::Pulse { peer, pulse } => {
                    self.pulses += 1;
                    self.beats += pulse.messages.len() as u64;
                    let groups: BTreeSet<_> = pulse.messages.iter().map(|message| message.group).collect();
                    self.shared_batches += u64::from(groups.len() > 1);
                    self.later(peer, NodeInput::Pulse { peer: PeerId(at as u64), pulse });
                }
                NodeOutput::Group { group, output } => self.carry_out(at, group, output),
            }
        }
    }

    fn carry_out(&mut self, at: usize, group: GroupId, output: Output) {
        let input = match output {
            Output::Write(plan) => Input::Persisted { token: plan.token, result: Ok(()) },
            Output::Commit(index) => Input::Applied(index),
            Output::RoleChanged(report) => {
                *self.won.entry(group).or_default() += u64::from(report.role == RoleKind::Leader);
                return;
            }
            Output::ReadReady { .. } | Output::ReadInherited { .. } | Output::ReadRefused { .. } => return,
            Output::Send(_)
            | Output::Proposed { .. }
            | Output::ProposalRefused { .. }
            | Output::TransferRefused(_)
            | Output::TransferEnded(_)
            | Output::Members(_)
            | Output::Purge(_)
            | Output::BuildSnapshot { .. }
            | Output::StoreChunk { .. }
            | Output::Faulted(_) => panic!("nobody asked for {output:?}"),
        };
        self.later(PeerId(at as u64), NodeInput::Group { group, input });
    }

    fn later(&mut self, peer: PeerId, input: NodeInput) {
        self.sequence += 1;
        let node = usize::try_from(peer.0).expect("few nodes");
        self.queue.insert((self.now + DELAY, self.sequence), (node, input));
    }
}

fn has_entries(message: &Message) -> bool {
    matches!(&message.body, Body::Append(append) if !append.entries.is_empty())
}

#[test]
fn leaders_of_many_groups_stay_while_nothing_happens() {
    let mut network = Network::new(Timing::default());
    network.run(10 * SECOND);
    let first = network.won.clone();
    assert_eq!(first.len(), GROUPS as usize, "every group has a leader");
    network.run(60 * SECOND);
    assert_eq!(network.won, first, "nobody was elected since");
    assert!(network.shared_batches > 1000, "only {} batches were shared", network.shared_batches);
    for node in &network.nodes {
        assert_eq!(node.counters().unknown_group + node.counters().unknown_route, 0);
        for (group, replica) in node.groups() {
            assert!(replica.status().role.leader.is_some(), "{group} knows its leader");
        }
    }
}

/// The hibernation period of an idle leader.
const REST: Duration = Duration::from_secs(20);

fn at_rest() -> Network {
    let mut network = Network::new(Timing { hibernation: Some(REST), ..Timing::default() });
    network.run(10 * SECOND);
    assert_eq!(network.won.len(), GROUPS as usize, "every group has a leader");
    for node in &network.nodes {
        assert!(node.groups().all(|(_, replica)| replica.is_at_rest()), "nothing happens in any group");
    }
    network
}

#[test]
fn hibernating_groups_send_few_heartbeats_and_keep_their_leaders() {
    let mut network = at_rest();
    let (first, beats, pulses) = (network.won.clone(), network.beats, network.pulses);
    network.run(60 * SECOND);
    assert_eq!(network.won, first, "nobody was elected since");
    // Each group has two followers, with a heartbeat and its reply at least every ten seconds.
    let most = u64::from(GROUPS) * 2 * 2 * 7;
    assert!((1..=most).contains(&(network.beats - beats)), "{} beats in a minute", network.beats - beats);
    // Two nodes exchange heartbeats ten times a second if one of them leads a group.
    let leaders: BTreeSet<_> = (0..GROUPS).filter_map(|group| leads(&network, GroupId(group))).collect();
    let pairs = (0..3).flat_map(|one| (0..one).map(move |other| (one, other)));
    let relying =
        pairs.filter(|(one, other)| leaders.contains(one) || leaders.contains(other)).count() as u64;
    let told = network.pulses - pulses;
    // Each reply to a heartbeat is a node heartbeat too.
    let most = relying * 1_200 + network.beats - beats;
    assert!((relying * 1_180..=most).contains(&told), "{told} between {relying} pairs");
}

#[test]
fn nodes_that_follow_the_same_leader_exchange_no_heartbeats() {
    let mut network = at_rest();
    // Only one group is left, so only one leader.
    for node in &mut network.nodes {
        for group in 1..GROUPS {
            node.remove_group(GroupId(group)).expect("it was there");
        }
    }
    let (pulses, first) = (network.pulses, network.won.clone());
    network.run(60 * SECOND);
    let told = network.pulses - pulses;
    assert!((2 * 1_180..=2 * 1_220).contains(&told), "{told} between a leader and two followers");
    assert_eq!(network.won, first, "nobody was elected since");
}

#[test]
fn hibernating_groups_detect_a_dead_node() {
    let mut network = at_rest();
    let leads = |network: &Network, at: usize| {
        let led = |(_, replica): &(GroupId, &Replica)| replica.role().role == RoleKind::Leader;
        network.nodes[at].groups().filter(led).count()
    };
    let dead = (0..3).max_by_key(|&at| leads(&network, at)).expect("there are nodes");
    let orphans = leads(&network, dead);
    assert!(orphans > 0);
    network.dead.insert(dead);
    network.run(3 * SECOND);
    let others: usize = (0..3).filter(|&at| at != dead).map(|at| leads(&network, at)).sum();
    assert_eq!(others, GROUPS as usize, "all of them have a living leader, {orphans} another one");
}

#[test]
fn a_restarted_replica_finds_the_leader_of_a_hibernating_group() {
    let mut network = at_rest();
    let follows = |replica: &Replica| replica.role().role == RoleKind::Follower;
    let at = (0..3).find(|&at| network.nodes[at].replica(GroupId(0)).is_some_and(follows));
    let at = at.expect("one leads, two follow");
    let before = network.won.clone();
    let routes: Routes = (0..NODES).map(|peer| (replica_id(0, peer), PeerId(peer))).collect();
    let timing = network.nodes[at].replica(GroupId(0)).expect("it was found").timing();
    network.nodes[at].add_group(GroupId(0), replica(0, at as u64, timing), routes);
    network.run(2 * SECOND);
    let found = network.nodes[at].replica(GroupId(0)).expect("it was added").role().leader;
    assert!(found.is_some(), "it asked for votes, and that woke the leader");
    assert_eq!(network.won, before, "nobody was elected for that");
}

/// The node of a group's leader.
fn leads(network: &Network, group: GroupId) -> Option<usize> {
    let leader = |node: &Node| node.replica(group).is_some_and(|it| it.role().role == RoleKind::Leader);
    (0..network.nodes.len()).find(|at| !network.dead.contains(at) && leader(&network.nodes[*at]))
}

#[test]
fn a_hibernating_leader_without_a_route_is_replaced() {
    let mut network = at_rest();
    let group = GroupId(0);
    let dead = leads(&network, group).expect("there is a leader");
    network.dead.insert(dead);
    // Its route is removed before any replica has noticed the failure.
    let left = || (0..NODES).filter(|&node| node != dead as u64);
    for node in left() {
        let routes = left().map(|peer| (replica_id(0, peer), PeerId(peer))).collect();
        network.nodes[usize::try_from(node).expect("few nodes")].set_routes(group, routes);
    }
    network.run(3 * SECOND);
    assert!(leads(&network, group).is_some(), "the two that are left have elected one of them");
}

#[test]
fn a_read_detects_a_hibernating_leader_that_was_removed_from_a_live_node() {
    let mut network = at_rest();
    let group = GroupId(0);
    let at = leads(&network, group).expect("there is a leader");
    network.nodes[at].remove_group(group).expect("it was there");
    let read = Input::Read { read: ReadId(1), mode: ReadMode::Index };
    network.handle((at + 1) % 3, NodeInput::Group { group, input: read });
    network.run(3 * SECOND);
    assert!(leads(&network, group).is_some(), "the two that are left have elected one of them");
}

/// Counts the elections in the seconds after a pause of all nodes.
fn elections_after_pause(hibernation: Option<Duration>, nanos: u64, excuses: bool) -> u64 {
    let mut network = Network { excuses, ..Network::new(Timing { hibernation, ..Timing::default() }) };
    network.run(10 * SECOND);
    let before: u64 = network.won.values().sum();
    network.now += nanos;
    network.run(5 * SECOND);
    assert!((0..GROUPS).all(|group| leads(&network, GroupId(group)).is_some()));
    network.won.values().sum::<u64>() - before
}

#[test]
fn a_pause_of_all_nodes_costs_no_leader() {
    assert!(elections_after_pause(None, SECOND, false) > 0, "it does without the excuse");
    for hibernation in [None, Some(REST)] {
        for tenths in [1, 2, 3, 4, 5, 6, 10, 30, 600] {
            let elections = elections_after_pause(hibernation, tenths * SECOND / 10, true);
            assert_eq!(elections, 0, "after {tenths} tenths of a second, hibernation {hibernation:?}");
        }
    }
}

#[test]
fn repeatedly_paused_nodes_replace_a_dead_leader() {
    let mut network = Network { excuses: true, ..Network::new(Timing::default()) };
    network.run(10 * SECOND);
    let dead = leads(&network, GroupId(0)).expect("it has a leader");
    network.dead.insert(dead);
    for _ in 0..20 {
        network.now += SECOND / 4;
        network.run(SECOND / 20);
    }
    let role = |node: &Node| node.replica(GroupId(0)).expect("all have it").role().role;
    assert!((0..3).any(|at| at != dead && role(&network.nodes[at]) == RoleKind::Leader));
}
