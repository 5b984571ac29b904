//! Multi-Raft: all groups of one node, as one pure state machine.
//!
//! A node routes inputs to groups by id, and messages to peers by replica. Leaders align their heartbeats on the node's clock, and
//! those for one peer are coalesced into a batch, so the message count does not grow with the number of groups. Idle groups
//! hibernate, and one heartbeat between two nodes covers all of them (`pulse.rs`).
//!
//! One group is stepped at a time, and nothing shared is touched before its step has returned: a
//! violated invariant stops that group, not the node (see [`Node::quarantine_stepping`]).

mod grace;
#[cfg(feature = "journal")]
pub mod journal;
mod pulse;
mod routes;

use alloc::{
    boxed::Box,
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use crate::raft::{
    Body, GroupId, GroupMap, Input, Instant, Message, Now, Output, PeerId, Position, Replica, ReplicaId,
    WriteToken,
};
use grace::Grace;
use pulse::{Heard, Pulses};

pub use pulse::Pulse;
pub use routes::Routes;

/// A message and the group it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GroupMessage {
    /// The group.
    pub group: GroupId,
    /// The message.
    pub message: Message,
}

/// An event for a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeInput {
    /// Time passed. Due whenever [`Node::deadline`] has been reached.
    Tick,
    /// An input of one group. For a group this node does not have it is counted and dropped.
    Group {
        /// The group.
        group: GroupId,
        /// Its input.
        input: Input,
    },
    /// A node-level heartbeat arrived.
    Pulse {
        /// The sender.
        peer: PeerId,
        /// The heartbeat.
        pulse: Pulse,
    },
    /// The connection to a peer was closed by the other side: a hint that it may be dead.
    PeerClosed(PeerId),
    /// The disk is full, or has space again.
    DiskFull(bool),
}

/// An action for the embedder to carry out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NodeOutput {
    /// An output of one group: anything but [`Output::Send`], which is routed to a peer below.
    Group {
        /// The group.
        group: GroupId,
        /// Its output.
        output: Output,
    },
    /// Send this message to a peer.
    Send {
        /// The peer.
        peer: PeerId,
        /// The message.
        message: GroupMessage,
    },
    /// Send a node-level heartbeat, which carries all group heartbeats and replies that are due.
    Pulse {
        /// The peer.
        peer: PeerId,
        /// The heartbeat.
        pulse: Pulse,
    },
}

/// Counts of the inputs and messages that a node dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct NodeCounters {
    /// Inputs for groups the node does not have.
    pub unknown_group: u64,
    /// Messages to replicas whose node is not known.
    pub unknown_route: u64,
}

/// All groups of one node.
///
/// The contract is that of a [`Replica`]: after every `handle`, drain `poll_output` to `None`
/// before the next `handle`; carry out writes in order and durably before reporting them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Node {
    /// Boxed, because the map's spare capacity may equal its length.
    groups: GroupMap<Box<Group>>,
    deadlines: BTreeSet<(Instant, GroupId)>,
    outputs: VecDeque<NodeOutput>,
    /// The heartbeats and replies to coalesce, sorted by peer.
    heartbeats: Vec<(PeerId, Vec<GroupMessage>)>,
    pulses: Pulses,
    grace: Option<Grace>,
    /// Replicas of hibernating groups that have lost their route, so that no node-level heartbeat would detect their failure.
    unwatched: Vec<(GroupId, ReplicaId)>,
    stepping: Option<GroupId>,
    counters: NodeCounters,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Group {
    replica: Replica,
    routes: Routes,
    deadline: Option<Instant>,
    /// The group's leader, while the group hibernates.
    hibernating: Option<ReplicaId>,
}

/// What makes a replica take a step.
#[derive(Clone, Copy)]
enum Stimulus<'a> {
    Input(&'a Input),
    Written(WriteToken),
    Floor(Position),
    Heartbeat,
}

impl Node {
    /// A node without groups.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a group, or replaces this node's replica of it. `routes` says on which peers the
    /// group's replicas live.
    pub fn add_group(&mut self, group: GroupId, replica: Replica, routes: Routes) {
        self.remove_group(group);
        let deadline = replica.deadline();
        self.deadlines.extend(deadline.map(|at| (at, group)));
        self.pulses.add(&replica, &routes, None);
        self.groups.insert(group, Box::new(Group { replica, routes, deadline, hibernating: None }));
    }

    /// Removes a group, and returns its replica if it had one.
    pub fn remove_group(&mut self, group: GroupId) -> Option<Replica> {
        let removed = self.groups.remove(&group)?;
        if let Some(at) = removed.deadline {
            self.deadlines.remove(&(at, group));
        }
        self.pulses.remove(&removed.replica, &removed.routes, removed.hibernating);
        Some(removed.replica)
    }

    /// Updates the peers on which a group's replicas live. Ignores an unknown group.
    pub fn set_routes(&mut self, group: GroupId, routes: Routes) {
        if let Some(entry) = self.groups.get_mut(&group) {
            self.pulses.add(&entry.replica, &routes, entry.hibernating);
            self.pulses.remove(&entry.replica, &entry.routes, entry.hibernating);
            let before = core::mem::replace(&mut entry.routes, routes);
            if entry.replica.is_at_rest() && !mutant!(HibernationMissesUnroutedNode) {
                let left = before.as_slice().iter().filter(|pair| !entry.routes.as_slice().contains(pair));
                self.unwatched.extend(left.map(|&(replica, _)| (group, replica)));
            }
        }
    }

    /// [`Replica::set_election_delay`] for all present groups: lets other nodes win elections while this one is unfit to lead.
    pub fn set_election_delay(&mut self, election_delay: Duration) {
        for (_, entry) in self.groups.iter_mut() {
            entry.replica.set_election_delay(election_delay);
        }
    }

    /// [`Replica::set_floor`] for a group's replica.
    pub fn set_floor(&mut self, now: Now, group: GroupId, floor: Position) {
        self.advance(now, group, Stimulus::Floor(floor));
    }

    /// This node's replica of a group.
    #[inline]
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<&Replica> {
        self.groups.get(&group).map(|entry| &entry.replica)
    }

    /// The peer a replica of a group lives on.
    #[inline]
    #[must_use]
    pub fn peer_of(&self, group: GroupId, replica: ReplicaId) -> Option<PeerId> {
        self.groups.get(&group)?.routes.peer_of(replica)
    }

    /// Whether `peer` may send messages from `replica`: not if that is routed to another peer. An unknown replica may be a new member.
    #[inline]
    #[must_use]
    pub fn may_send_as(&self, peer: PeerId, group: GroupId, replica: ReplicaId) -> bool {
        self.peer_of(group, replica).is_none_or(|home| home == peer)
    }

    /// The node's groups in ascending order.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.groups.iter().map(|(&group, entry)| (group, &entry.replica))
    }

    /// When the next [`NodeInput::Tick`] is due, or `None` if no timer is running.
    #[inline]
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let group = self.deadlines.first().map(|&(at, _)| at);
        self.grace.map(|grace| grace.next).or(group).into_iter().chain(self.pulses.deadline()).min()
    }

    /// Call this when the embedder wakes up, before any input. If [`Node::deadline`] is long past, the node was paused, and perhaps
    /// its peers too. It then suspends timeouts for one election timeout while still sending heartbeats, so that the pause deposes
    /// no leader. This grace period is never extended. Returns whether one starts now.
    pub fn excuse_lateness(&mut self, now: Now) -> bool {
        let Some(due) = self.deadline().filter(|due| *due < now.monotonic && self.grace.is_none()) else {
            return false;
        };
        let timing = self.groups().next().map(|(_, replica)| replica.timing());
        self.grace = timing.and_then(|timing| Grace::if_late(timing, due, now.monotonic));
        self.grace.is_some()
    }

    /// The counts of dropped inputs and messages.
    #[must_use]
    pub fn counters(&self) -> NodeCounters {
        self.counters
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Now, input: NodeInput) {
        assert!(self.outputs.is_empty(), "drain poll_output to None before the next handle");
        for (group, replica) in core::mem::take(&mut self.unwatched) {
            self.step(now, group, &Input::Unreachable(replica));
        }
        match input {
            NodeInput::Tick => self.tick(now),
            NodeInput::Group { group, input } => self.step(now, group, &input),
            NodeInput::Pulse { peer, pulse: Pulse { boot, messages } } => {
                if self.pulses.record(peer, boot, now.monotonic) == Heard::Restarted {
                    self.suspect(now, peer);
                }
                let first = messages.first().map(|message| message.group);
                for GroupMessage { group, mut message } in messages {
                    let group = first.filter(|_| mutant!(HeartbeatBatchMisrouted)).unwrap_or(group);
                    self.ignore_unrouted_silence(peer, group, &mut message);
                    let heartbeats = matches!(message.body, Body::Heartbeat(_) | Body::HeartbeatReply(_));
                    if heartbeats && self.may_send_as(peer, group, message.from) {
                        self.step(now, group, &Input::Message { message, payload: None });
                    }
                }
            }
            NodeInput::PeerClosed(peer) => {
                self.report_unreachable(now, peer, |group| {
                    !mutant!(DisconnectSkipsActiveGroups) || group.replica.is_at_rest()
                });
            }
            NodeInput::DiskFull(full) => {
                let mut groups: Vec<_> = self.groups.keys().copied().collect();
                if mutant!(DiskFullReachesOneGroup) {
                    groups.truncate(1);
                }
                for group in groups {
                    self.step(now, group, &Input::DiskFull(full));
                }
            }
        }
        self.flush_heartbeats(now);
    }

    /// [`Replica::written`] for a group's replica: for synchronous storage, and allowed while outputs are being drained.
    pub fn written(&mut self, now: Now, group: GroupId, token: WriteToken) {
        self.advance(now, group, Stimulus::Written(token));
        self.flush_heartbeats(now);
    }

    /// The next output, or `None` when all are drained.
    #[inline]
    pub fn poll_output(&mut self) -> Option<NodeOutput> {
        self.outputs.pop_front()
    }

    /// Call this after a step has panicked on a group's invariant. Removes that group and returns its id, leaving the others
    /// intact. The group's outputs that were not yet polled are dropped with it.
    pub fn quarantine_stepping(&mut self) -> Option<GroupId> {
        let group = self.stepping.take()?;
        self.remove_group(group);
        Some(group)
    }

    fn tick(&mut self, now: Now) {
        self.grace = self.grace.and_then(|grace| grace.remaining(now.monotonic));
        if self.grace.is_some() {
            let groups: Vec<_> = self.groups.keys().copied().collect();
            return groups.into_iter().for_each(|group| self.advance(now, group, Stimulus::Heartbeat));
        }
        // A step may set a deadline that is due again at once; those wait for the next tick.
        let due: Vec<_> = self
            .deadlines
            .iter()
            .take_while(|(at, _)| *at <= now.monotonic)
            .map(|&(_, group)| group)
            .collect();
        for group in due {
            self.step(now, group, &Input::Tick);
        }
        for peer in self.pulses.newly_suspected(now.monotonic) {
            self.suspect(now, peer);
        }
    }

    /// Reports a silent or restarted peer to the hibernating groups, which would notice late by themselves.
    fn suspect(&mut self, now: Now, peer: PeerId) {
        self.report_unreachable(now, peer, |group| group.replica.is_at_rest());
    }

    /// Tells the groups that `concerns` selects that their replicas on `peer` may be down.
    fn report_unreachable(&mut self, now: Now, peer: PeerId, concerns: impl Fn(&Group) -> bool) {
        let groups = self.groups.iter().filter(|(_, entry)| concerns(entry));
        let affected: Vec<_> = groups
            .flat_map(|(&group, entry)| entry.routes.replicas_on(peer).map(move |replica| (group, replica)))
            .collect();
        for (group, replica) in affected {
            self.step(now, group, &Input::Unreachable(replica));
        }
    }

    /// Ignores the announced silence of a leader that is not routed to `peer`, because its node's failure would go undetected.
    fn ignore_unrouted_silence(&self, peer: PeerId, group: GroupId, message: &mut Message) {
        if let Body::Heartbeat(heartbeat) = &mut message.body
            && !heartbeat.silence.is_zero()
            && self.peer_of(group, message.from) != Some(peer)
        {
            heartbeat.silence = Duration::ZERO;
        }
    }

    fn step(&mut self, now: Now, group: GroupId, input: &Input) {
        self.advance(now, group, Stimulus::Input(input));
    }

    /// Steps a replica, routes its outputs, and updates its hibernation state and its timer.
    fn advance(&mut self, now: Now, group: GroupId, stimulus: Stimulus<'_>) {
        let Some(entry) = self.groups.get_mut(&group) else {
            self.counters.unknown_group += 1;
            return;
        };
        self.stepping = Some(group);
        match stimulus {
            Stimulus::Input(input) => entry.replica.step(now, input),
            Stimulus::Written(token) => entry.replica.written(now, token),
            Stimulus::Floor(floor) => entry.replica.set_floor(now, floor),
            Stimulus::Heartbeat => entry.replica.force_heartbeat(now),
        }
        #[cfg(feature = "journal")]
        journal::record_step(group, now, stimulus, &entry.replica);
        for output in entry.replica.drain_outputs() {
            match output {
                Output::Send(message) => match entry.routes.peer_of(message.to) {
                    None => self.counters.unknown_route += 1,
                    Some(peer) if matches!(message.body, Body::Heartbeat(_) | Body::HeartbeatReply(_)) => {
                        let due = due_for(&mut self.heartbeats, peer);
                        if mutant!(HeartbeatBatchOverwritten) {
                            due.clear();
                        }
                        due.push(GroupMessage { group, message });
                    }
                    Some(peer) => {
                        let message = GroupMessage { group, message };
                        self.outputs.push_back(NodeOutput::Send { peer, message });
                    }
                },
                output => self.outputs.push_back(NodeOutput::Group { group, output }),
            }
        }
        let hibernating = entry.replica.hibernating_leader();
        if hibernating.is_some() {
            entry.replica.release_buffers();
        }
        if hibernating != entry.hibernating {
            self.pulses.wake(&entry.replica, &entry.routes, entry.hibernating);
            self.pulses.hibernate(&entry.replica, &entry.routes, hibernating);
            entry.hibernating = hibernating;
        }
        let deadline = entry.replica.deadline();
        if deadline != entry.deadline {
            let mut timer = deadline.map(|at| (at, group));
            if mutant!(EqualDeadlineLosesTimer) {
                timer = timer.filter(|(at, _)| self.deadlines.iter().all(|(other, _)| other != at));
            }
            self.deadlines.extend(timer);
            if let Some(at) = core::mem::replace(&mut entry.deadline, deadline) {
                self.deadlines.remove(&(at, group));
            }
        }
        self.stepping = None;
    }

    /// Emits one pulse for each peer that has coalesced heartbeats or is due a node-level heartbeat.
    fn flush_heartbeats(&mut self, now: Now) {
        if self.pulses.is_due(now.monotonic) {
            for peer in self.pulses.begin(now.monotonic) {
                due_for(&mut self.heartbeats, peer);
            }
        } else if self.heartbeats.is_empty() {
            return;
        }
        let boot = self.pulses.boot();
        for (peer, messages) in self.heartbeats.drain(..) {
            self.outputs.push_back(NodeOutput::Pulse { peer, pulse: Pulse { boot, messages } });
        }
    }
}

fn due_for(heartbeats: &mut Vec<(PeerId, Vec<GroupMessage>)>, peer: PeerId) -> &mut Vec<GroupMessage> {
    let at = heartbeats.binary_search_by_key(&peer, |(other, _)| *other).unwrap_or_else(|at| {
        heartbeats.insert(at, (peer, Vec::new()));
        at
    });
    &mut heartbeats[at].1
}
