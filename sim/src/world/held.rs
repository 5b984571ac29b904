//! Holds a message back until its receiver waits for one of that kind again, when it is most easily mistaken for a current one.

use std::mem::{self, Discriminant};

use kotoba_db_cluster::{
    host::engine::Content,
    multiraft::GroupMessage,
    raft::{Body, GroupId, Message, Term},
};

use super::{World, event::Event, packet::Packet};
use crate::{choice::Topic, history::TrueTime, machine::StateMachine, situations::Probe};

/// A released message overtakes most real replies.
const DELAY_MAX: TrueTime = 300_000;
/// With more, the oldest one is lost.
const HELD_MAX: usize = 64;

/// A request and its reply are of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exchange {
    Vote,
    Append,
    Heartbeat,
    Snapshot,
    ReadIndex,
    Other(Discriminant<Body>),
}

impl Exchange {
    fn of(body: &Body) -> Self {
        match body {
            Body::RequestVote(_) | Body::RequestVoteReply(_) => Self::Vote,
            Body::Append(_) | Body::AppendReply(_) | Body::LogStart(_) => Self::Append,
            // A follower answers the heartbeats of a leader that may then hand over to it.
            Body::Heartbeat(_) | Body::HeartbeatReply(_) | Body::TimeoutNow(_) => Self::Heartbeat,
            Body::SnapshotChunk(_) | Body::SnapshotReply(_) => Self::Snapshot,
            Body::ReadIndex(_) | Body::ReadIndexReply(_) => Self::ReadIndex,
            Body::Delegate(_) => Self::Other(mem::discriminant(body)),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Held {
    link: (usize, usize),
    sent: TrueTime,
    packet: Packet,
    awaits: (GroupId, Exchange),
    /// It stays until the receiver has left this term, or this process has ended.
    outlasts: Option<(Term, u64)>,
}

impl<M: StateMachine> World<M> {
    /// May hold a packet, or a copy of it. Returns whether the packet itself is held.
    pub(super) fn maybe_hold(&mut self, link @ (from, to): (usize, usize), packet: &Packet) -> bool {
        let (number, chance) = (self.network.number(from, to), self.profile.network.holds);
        let first = match &packet.content {
            Content::Message(message, _) => Some(&**message),
            Content::Heartbeats(pulse) => pulse.messages.first(),
        };
        let Some(GroupMessage { group, message }) =
            first.filter(|_| self.choices.chance(Topic::Late, number, chance))
        else {
            return false;
        };
        let way = self.choices.below(Topic::Late, number, 4);
        let outlasts = (way >= 2).then_some((message.term, self.hosts[to].life));
        if self.held.len() == HELD_MAX {
            self.held.remove(0);
        }
        let awaits = (*group, Exchange::of(&message.body));
        self.held.push(Held { link, sent: self.now, packet: packet.clone(), awaits, outlasts });
        way.is_multiple_of(2)
    }

    /// A host sends a message, and so waits for the next one of that kind.
    pub(super) fn release_held(&mut self, at: usize, group: GroupId, message: &Message) {
        if self.held.is_empty() || self.profile.network.holds == 0 {
            return;
        }
        let (awaits, life) = ((group, Exchange::of(&message.body)), self.hosts[at].life);
        let is_due = |held: &mut Held| {
            (held.link.1, held.awaits) == (at, awaits)
                && held.outlasts.is_none_or(|(term, earlier)| message.term > term || life > earlier)
        };
        for Held { link: (from, to), sent, packet, outlasts, .. } in
            Vec::from_iter(self.held.extract_if(.., is_due))
        {
            outlasts.inspect(|_| self.situations.note(Probe::DelayedAcrossTerms));
            self.network.keep(from, to);
            let wait = self.choices.below(Topic::Delay, self.network.number(from, to), DELAY_MAX);
            let peer = self.hosts[to].peer;
            self.agenda.plan(self.now + wait, Event::Deliver { from, to, peer, sent, packet });
        }
    }
}
