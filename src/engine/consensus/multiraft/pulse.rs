//! Node-level heartbeats (*pulses*): the failure detector for hibernating groups.
//!
//! A hibernating leader is silent for seconds, and its followers trust it as long as its node is alive. So two nodes exchange
//! pulses at the normal heartbeat interval while one leads a hibernating group of which the other has a replica. One pulse covers
//! all groups, and carries the group heartbeats that are due. Active groups detect failures by their own heartbeats.
//!
//! A peer is suspected when it has been silent for an election timeout or has restarted. It is reported once, until it is heard
//! from again. A starting node sends pulses to all peers for an election timeout, so that they notice the restart without waiting.

use alloc::{collections::BTreeMap, vec::Vec};

use super::{GroupMessage, Routes};
use crate::raft::{BootEpoch, Instant, PeerId, Replica, ReplicaId, Timing};

/// A node-level heartbeat, with the coalesced heartbeats of the node's groups.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Pulse {
    /// The sender's incarnation. The leaders of an earlier one are gone.
    pub boot: BootEpoch,
    /// The heartbeats and heartbeat replies of any groups.
    pub messages: Vec<GroupMessage>,
}

/// What a pulse reveals about its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// The same incarnation as before, or the first one seen.
    Alive,
    /// A new incarnation.
    Restarted,
}

/// A node's state for sending pulses and monitoring its peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Pulses {
    /// This node's incarnation.
    boot: BootEpoch,
    /// The timeouts, which all groups share. `None` if hibernation is off.
    timing: Option<Timing>,
    peers: BTreeMap<PeerId, Peer>,
    /// Pairs of a hibernating group and a peer that relies on this node for it.
    hibernating: usize,
    /// Until when this incarnation is announced to all peers. `None` before the first pulse.
    announce_until: Option<Instant>,
    /// When the next pulse is due, if one is needed.
    next: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
struct Peer {
    /// The number of groups shared with this peer.
    groups: usize,
    /// How many of them hibernate and are led by this node or by the peer.
    hibernating: usize,
    /// The incarnation of its last pulse.
    boot: Option<BootEpoch>,
    /// When its last pulse arrived, or monitoring began. `None` until the first check.
    last_heard: Option<Instant>,
    suspected: bool,
}

impl Pulses {
    /// Registers a group. `hibernating` is its leader, if it hibernates.
    pub(super) fn add(&mut self, replica: &Replica, routes: &Routes, hibernating: Option<ReplicaId>) {
        self.boot = replica.boot();
        self.timing = Some(replica.timing()).filter(|timing| timing.hibernation.is_some());
        for peer in others(replica, routes) {
            self.peers.entry(peer).or_default().groups += 1;
        }
        self.hibernate(replica, routes, hibernating);
    }

    /// Unregisters a group.
    pub(super) fn remove(&mut self, replica: &Replica, routes: &Routes, hibernating: Option<ReplicaId>) {
        self.wake(replica, routes, hibernating);
        for peer in others(replica, routes) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            shared.groups -= 1;
            if shared.groups == 0 {
                self.peers.remove(&peer);
            }
        }
    }

    /// Records that a group hibernates: its leader's node and the other nodes now monitor each other.
    pub(super) fn hibernate(&mut self, replica: &Replica, routes: &Routes, leader: Option<ReplicaId>) {
        for peer in monitored_peers(replica, routes, leader) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            if shared.hibernating == 0 {
                // The peer had no reason to send pulses until now.
                shared.last_heard = None;
            }
            shared.hibernating += 1;
            self.hibernating += 1;
        }
    }

    /// Records that a group which hibernated under `leader` has woken.
    pub(super) fn wake(&mut self, replica: &Replica, routes: &Routes, leader: Option<ReplicaId>) {
        for peer in monitored_peers(replica, routes, leader) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            shared.hibernating -= 1;
            self.hibernating -= 1;
        }
    }

    /// This node's incarnation.
    pub(super) fn boot(&self) -> BootEpoch {
        self.boot
    }

    /// When [`NodeInput::Tick`](super::NodeInput::Tick) is due for the next pulse. Silent peers are detected then too.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let is_new = self.announce_until.is_none_or(|until| self.next < until);
        let needed = self.hibernating > 0 || is_new && !self.peers.is_empty();
        (self.timing.is_some() && needed).then_some(self.next)
    }

    /// Whether the next pulse is due.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.deadline().is_some_and(|at| at <= now)
    }

    /// Schedules the next pulse, and returns the peers that get one now.
    pub(super) fn begin(&mut self, now: Instant) -> impl Iterator<Item = PeerId> + use<'_> {
        let timing = self.timing.unwrap_or_default();
        self.next = timing.next_heartbeat(now);
        let is_new = now < *self.announce_until.get_or_insert(now + timing.election);
        self.peers.iter().filter(move |(_, peer)| is_new || peer.hibernating > 0).map(|(&peer, _)| peer)
    }

    /// Records a pulse from a peer.
    pub(super) fn record(&mut self, peer: PeerId, boot: BootEpoch, now: Instant) -> Heard {
        // A node that shares no group is of no interest.
        let Some(known) = self.peers.get_mut(&peer) else { return Heard::Alive };
        let before = known.boot.replace(boot);
        (known.last_heard, known.suspected) = (Some(now), false);
        if before.is_some_and(|earlier| earlier != boot) { Heard::Restarted } else { Heard::Alive }
    }

    /// Marks the peers that have newly timed out as suspected, and returns them.
    pub(super) fn newly_suspected(&mut self, now: Instant) -> Vec<PeerId> {
        let Some(timing) =
            self.timing.filter(|_| self.hibernating > 0 && !mutant!(HibernationMissesSilentNode))
        else {
            return Vec::new();
        };
        let mut silent = Vec::new();
        // No hibernating group relies on a peer that was never heard from: its groups use their own timeouts.
        let relied_on = |known: &Peer| known.hibernating > 0 && known.boot.is_some() && !known.suspected;
        for (&peer, known) in self.peers.iter_mut().filter(|(_, known)| relied_on(known)) {
            if now.since(*known.last_heard.get_or_insert(now)) >= timing.election {
                known.suspected = true;
                silent.push(peer);
            }
        }
        silent
    }
}

/// The nodes of a group's other replicas, each once for every replica of the group on it.
fn others<'a>(replica: &Replica, routes: &'a Routes) -> impl Iterator<Item = PeerId> + use<'a> {
    let own = routes.peer_of(replica.id());
    routes.as_slice().iter().map(|&(_, peer)| peer).filter(move |&peer| Some(peer) != own)
}

/// The nodes that this one relies on while the group hibernates, and that rely on it.
fn monitored_peers<'a>(
    replica: &Replica,
    routes: &'a Routes,
    leader: Option<ReplicaId>,
) -> impl Iterator<Item = PeerId> + use<'a> {
    let leads = leader == Some(replica.id());
    let at = leader.and_then(|leader| routes.peer_of(leader));
    others(replica, routes).filter(move |&peer| leads || Some(peer) == at)
}
