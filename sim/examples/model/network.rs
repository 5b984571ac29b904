//! The network model: messages that were sent and not yet delivered.
//!
//! Each pair of replicas has two links: one for heartbeats and their replies (which a node coalesces across groups), and one for the rest.
//! A link holds a bounded number of the latest messages. Any of them may be delivered at any time, in any order, or never, which models
//! loss. Sending into a full link evicts the oldest message, and sending an equal message merges with it; both are losses too. A duplicate
//! is a delivery that leaves its message in the link.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use kotoba_db_cluster::raft::{Body, Message, ReplicaId, RoleKind, RoleReport};
use xxhash_rust::xxh3::Xxh3;

use super::node::{Node, Wire};

/// A value behind a pointer, with its hash: states share what a step does not touch.
#[derive(Clone, Debug)]
pub(crate) struct Shared<T> {
    hash: u64,
    value: Arc<T>,
}

impl<T: Hash> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        let mut hasher = Xxh3::new();
        value.hash(&mut hasher);
        Self { hash: hasher.finish(), value: Arc::new(value) }
    }
}

impl<T> Shared<T> {
    pub(crate) fn get(&self) -> &T {
        &self.value
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash && self.value == other.value
    }
}

impl<T: Eq> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

/// The messages in flight, by link and then in send order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Network(Vec<Shared<Wire>>);

impl Network {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Shared<Wire>> {
        self.0.iter()
    }

    /// Sends a message over a link that holds `capacity`.
    pub(crate) fn insert(&mut self, wire: Wire, capacity: usize) {
        let wire = Shared::new(wire);
        let link = link_of(&wire);
        let from = self.0.partition_point(|held| link_of(held) < link);
        let to = self.0.partition_point(|held| link_of(held) <= link);
        if self.0[from..to].contains(&wire) {
            return;
        }
        self.0.insert(to, wire);
        if to - from == capacity {
            self.0.remove(from);
        }
    }

    pub(crate) fn remove(&mut self, wire: &Shared<Wire>) {
        self.0.retain(|held| held != wire);
    }

    /// Drops the replies that can never affect `node` again: see [`is_dead`].
    pub(crate) fn forget_dead(&mut self, node: &Node) {
        let (id, role) = (node.replica.id(), node.replica.role());
        self.0.retain(|held| held.get().message.to != id || !is_dead(node, role, &held.get().message));
    }
}

/// The sender, the receiver, and whether it is the heartbeat link.
fn link_of(wire: &Shared<Wire>) -> (ReplicaId, ReplicaId, bool) {
    let message = &wire.get().message;
    (message.from, message.to, matches!(message.body, Body::Heartbeat(_) | Body::HeartbeatReply(_)))
}

/// Whether a reply can never affect `node`, even after crashes: the term is durable, and the node is not in the role that awaits such
/// replies. It cannot return to that role, since it only campaigns in later terms. Dropping such messages merges equivalent states.
fn is_dead(node: &Node, now: RoleReport, message: &Message) -> bool {
    if node.disk.hard_state.term < message.term {
        return false;
    }
    let awaits = match &message.body {
        Body::RequestVoteReply(_) => now.role == RoleKind::Candidate,
        Body::AppendReply(_) | Body::HeartbeatReply(_) => {
            now.role == RoleKind::Leader || now.role == RoleKind::Candidate
        }
        Body::RequestVote(_)
        | Body::Append(_)
        | Body::Heartbeat(_)
        | Body::SnapshotChunk(_)
        | Body::LogStart(_)
        | Body::SnapshotReply(_)
        | Body::Delegate(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_)
        | Body::TimeoutNow(_) => return false,
    };
    !(awaits && now.term == message.term)
}
