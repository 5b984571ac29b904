//! Heartbeats between nodes.
//!
//! Leaders of hibernating groups are silent for seconds, and their followers rely on them all the same. That is sound
//! for as long as the node they live on is heard of: so two nodes tell each other that they live, as often as a
//! busy leader would, while one of them leads a hibernating group that the other has a replica of. One sign stands for
//! all groups, and carries whatever heartbeats are due. Groups that do not hibernate speak for themselves.
//!
//! A peer that was not heard of for an election time-out, or that began a new life, is missed: once, until it is
//! heard of again. A node that begins a life tells everybody for as long, so that those who relied on the earlier
//! one need not wait.

use alloc::{collections::BTreeMap, vec::Vec};

use super::{GroupMessage, Routes};
use crate::raft::{BootEpoch, Instant, PeerId, Replica, ReplicaId, Timing};

/// A node lives, and what its groups say besides.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Pulse {
    /// The node's life: leaders of an earlier one lead no more.
    pub boot: BootEpoch,
    /// All due heartbeats and answers to heartbeats, of any groups.
    pub messages: Vec<GroupMessage>,
}

/// What a heartbeat says of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// The same life as before, or the first one known.
    Alive,
    /// It was restarted since.
    Reborn,
}

/// What a node knows of its peers' lives, and tells them of its own.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Pulses {
    /// This node's life.
    boot: BootEpoch,
    /// Those of its groups: all have the same.
    timing: Option<Timing>,
    peers: BTreeMap<PeerId, Peer>,
    /// Pairs of a hibernating group and a peer that relies on this node for it.
    resting: usize,
    /// Until when everybody is told of this life; `None` before the first sign of it.
    introduced: Option<Instant>,
    /// When the next heartbeat is due, where one is needed.
    next: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
struct Peer {
    /// Groups shared with it.
    groups: usize,
    /// Those of them that hibernate and are led here or there.
    resting: usize,
    /// The one it was heard of in.
    life: Option<BootEpoch>,
    /// When it was heard of, or looked for in vain first; `None` until it is looked for.
    heard: Option<Instant>,
    missed: bool,
}

impl Pulses {
    /// A group is added. `resting` is its leader, where it hibernates.
    pub(super) fn add(&mut self, replica: &Replica, routes: &Routes, resting: Option<ReplicaId>) {
        self.boot = replica.boot();
        self.timing = Some(replica.timing()).filter(|timing| timing.hibernation.is_some());
        for peer in others(replica, routes) {
            self.peers.entry(peer).or_default().groups += 1;
        }
        self.rest(replica, routes, resting);
    }

    /// A group is taken out.
    pub(super) fn remove(&mut self, replica: &Replica, routes: &Routes, resting: Option<ReplicaId>) {
        self.wake(replica, routes, resting);
        for peer in others(replica, routes) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            shared.groups -= 1;
            if shared.groups == 0 {
                self.peers.remove(&peer);
            }
        }
    }

    /// A group hibernates: its leader's node and the others rely on each other from now on.
    pub(super) fn rest(&mut self, replica: &Replica, routes: &Routes, leader: Option<ReplicaId>) {
        for peer in reliant(replica, routes, leader) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            if shared.resting == 0 {
                // It had no reason to say anything before.
                shared.heard = None;
            }
            shared.resting += 1;
            self.resting += 1;
        }
    }

    /// A group that `leader` let rest does so no more.
    pub(super) fn wake(&mut self, replica: &Replica, routes: &Routes, leader: Option<ReplicaId>) {
        for peer in reliant(replica, routes, leader) {
            let shared = self.peers.get_mut(&peer).expect("it was counted when the group was added");
            shared.resting -= 1;
            self.resting -= 1;
        }
    }

    /// This node's life.
    pub(super) fn boot(&self) -> BootEpoch {
        self.boot
    }

    /// When [`NodeInput::Tick`](super::NodeInput::Tick) is due: for the next heartbeat, no sooner. That a
    /// peer is silent is seen then.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let is_new = self.introduced.is_none_or(|until| self.next < until);
        let needed = self.resting > 0 || is_new && !self.peers.is_empty();
        (self.timing.is_some() && needed).then_some(self.next)
    }

    /// Whether the next heartbeat is due.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.deadline().is_some_and(|at| at <= now)
    }

    /// Begins to tell those who need to know. Returns who that is.
    pub(super) fn begin(&mut self, now: Instant) -> impl Iterator<Item = PeerId> + use<'_> {
        let timing = self.timing.unwrap_or_default();
        self.next = timing.next_heartbeat(now);
        let is_new = now < *self.introduced.get_or_insert(now + timing.election);
        self.peers.iter().filter(move |(_, peer)| is_new || peer.resting > 0).map(|(&peer, _)| peer)
    }

    /// A peer lives.
    pub(super) fn heard(&mut self, peer: PeerId, boot: BootEpoch, now: Instant) -> Heard {
        // A node that shares no group is of no interest.
        let Some(known) = self.peers.get_mut(&peer) else { return Heard::Alive };
        let before = known.life.replace(boot);
        (known.heard, known.missed) = (Some(now), false);
        if before.is_some_and(|earlier| earlier != boot) { Heard::Reborn } else { Heard::Alive }
    }

    /// Peers that are missed from now on.
    pub(super) fn silent(&mut self, now: Instant) -> Vec<PeerId> {
        let Some(timing) = self.timing.filter(|_| self.resting > 0 && !mutant!(HibernationMissesSilentNode))
        else {
            return Vec::new();
        };
        let mut silent = Vec::new();
        // Nothing rests that relies on one who was never heard of: its groups ask for themselves.
        let relied_on = |known: &Peer| known.resting > 0 && known.life.is_some() && !known.missed;
        for (&peer, known) in self.peers.iter_mut().filter(|(_, known)| relied_on(known)) {
            if now.since(*known.heard.get_or_insert(now)) >= timing.election {
                known.missed = true;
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
fn reliant<'a>(
    replica: &Replica,
    routes: &'a Routes,
    leader: Option<ReplicaId>,
) -> impl Iterator<Item = PeerId> + use<'a> {
    let leads = leader == Some(replica.id());
    let at = leader.and_then(|leader| routes.peer_of(leader));
    others(replica, routes).filter(move |&peer| leads || Some(peer) == at)
}
