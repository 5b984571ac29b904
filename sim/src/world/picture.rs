//! Trace lines for the report's timeline: changes of roles and links, and messages. They are only built if the trace is read.

use std::time::Duration;

use kotoba_db_cluster::{
    host::engine::Content,
    multiraft::{GroupMessage, Pulse},
    raft::{AppendOutcome, Body, CampaignReason, Delegate, GroupId, Message, RoleKind, VoteKind},
};

use super::{World, event::Event, network::LinkState, packet::Packet};
use crate::{
    history::TrueTime,
    machine::StateMachine,
    trace::{Detail, Kind, Line, LinkCondition, MessageKind, Role},
};

impl<M: StateMachine> World<M> {
    /// Adds a line for the timeline.
    pub(super) fn show(&mut self, kind: Kind, at: usize, detail: Detail, text: impl FnOnce() -> String) {
        if self.trace.is_read() {
            let host = Some(self.hosts[at].number);
            let text = text();
            self.trace.line(Line { at: self.now, kind, host, from: None, sent: None, detail, text });
        }
    }

    /// The role of a group's replica on a host, as it is now.
    pub(super) fn role_detail(&self, at: usize, group: GroupId) -> Detail {
        let replica = self.hosts[at].process.as_ref().and_then(|process| process.node().replica(group));
        let Some(replica) = replica else { return Detail::None };
        let report = replica.role();
        let role = match report.role {
            RoleKind::Follower if !replica.configuration().is_voter(replica.id()) => Role::Learner,
            RoleKind::Follower => Role::Follower,
            RoleKind::PreCandidate => Role::PreVote,
            RoleKind::Candidate => Role::Candidate,
            RoleKind::Leader => Role::Leader,
            RoleKind::Faulted => Role::Faulted,
        };
        Detail::Role { group, role, term: report.term }
    }

    /// Traces the initial role of each replica.
    pub(super) fn show_first_roles(&mut self, at: usize) {
        if !self.trace.is_read() {
            return;
        }
        for group in self.genesis.keys().copied().collect::<Vec<_>>() {
            let detail = self.role_detail(at, group);
            if let Detail::Role { role, term, .. } = detail {
                self.show(Kind::Role, at, detail, || format!("{group} begins as {role:?} in {term}"));
            }
        }
    }

    /// Traces a change of a link's state.
    pub(super) fn show_link(&mut self, (from, to): (usize, usize), before: LinkState, after: LinkState) {
        if before == after || !self.trace.is_read() {
            return;
        }
        let (condition, word) = match after {
            LinkState::Open => (LinkCondition::Open, "opens"),
            LinkState::Cut => (LinkCondition::Cut, "is cut"),
            LinkState::Clogged => (LinkCondition::Clogged, "is clogged"),
        };
        let (one, other) = (self.hosts[from].number, self.hosts[to].number);
        let detail = Detail::Link(one, other, condition);
        self.show(Kind::Link, from, detail, || format!("its link to host {other} {word}"));
    }

    /// Traces a message that is lost to a cut link or a dead receiver.
    pub(super) fn show_lost(&mut self, event: &Event<M>) {
        if let Event::Deliver { from, to, sent, packet, .. } = event {
            self.show_packet(Kind::Lost, (*from, *to), *sent, packet);
        }
    }

    /// Traces a delivered or lost message.
    pub(super) fn show_packet(
        &mut self,
        kind: Kind,
        (from, to): (usize, usize),
        sent: TrueTime,
        packet: &Packet,
    ) {
        if !self.trace.is_read() {
            return;
        }
        let (detail, text) = match &packet.content {
            Content::Message(message, _) => (detail_of(message), told(message)),
            Content::Heartbeats(Pulse { messages, .. }) => {
                let detail = match messages.as_slice() {
                    [message] => detail_of(message),
                    messages => Detail::Message {
                        group: None,
                        term: messages.first().map(|message| message.message.term).unwrap_or_default(),
                        of: MessageKind::Heartbeats,
                    },
                };
                let said = match messages.as_slice() {
                    [] => "a node's heartbeat".to_owned(),
                    messages => messages.iter().map(told).collect::<Vec<_>>().join("; "),
                };
                (detail, said)
            }
        };
        let (host, from) = (Some(self.hosts[to].number), Some(self.hosts[from].number));
        self.trace.line(Line { at: self.now, kind, host, from, sent: Some(sent), detail, text });
    }
}

fn detail_of(GroupMessage { group, message }: &GroupMessage) -> Detail {
    let of = match &message.body {
        Body::RequestVote(_) => MessageKind::RequestVote,
        Body::RequestVoteReply(_) => MessageKind::RequestVoteReply,
        Body::Append(_) => MessageKind::Append,
        Body::AppendReply(_) => MessageKind::AppendReply,
        Body::Heartbeat(_) => MessageKind::Heartbeat,
        Body::HeartbeatReply(_) => MessageKind::HeartbeatReply,
        Body::SnapshotChunk(_) | Body::LogStart(_) | Body::Delegate(_) => MessageKind::SnapshotChunk,
        Body::SnapshotReply(_) => MessageKind::SnapshotReply,
        Body::TimeoutNow(_) => MessageKind::TimeoutNow,
        Body::ReadIndex(_) => MessageKind::ReadIndex,
        Body::ReadIndexReply(_) => MessageKind::ReadIndexReply,
    };
    Detail::Message { group: Some(*group), term: message.term, of }
}

/// Describes a message.
fn told(GroupMessage { group, message }: &GroupMessage) -> String {
    let Message { from, to: _, term, body } = message;
    let said = match body {
        Body::RequestVote(ask) => {
            let what = match ask.ballot {
                VoteKind::PreVote => "would you vote for me",
                VoteKind::Vote => "vote for me",
            };
            let why = match ask.reason {
                CampaignReason::LeaderLost => "",
                CampaignReason::Transfer => " The leader wishes it",
            };
            format!("{what} in {}? My log ends at {}{why}", ask.campaign_term, ask.last)
        }
        Body::RequestVoteReply(reply) => {
            let pre_vote = match reply.ballot {
                VoteKind::PreVote => "a pre-",
                VoteKind::Vote => "",
            };
            let word = if reply.granted { "yes" } else { "no" };
            format!("{word}, to {pre_vote}vote in {}", reply.campaign_term)
        }
        Body::Append(append) => {
            let (prev, commit) = (append.prev, append.commit);
            match append.entries.last() {
                Some(last) => format!(
                    "append {} entries behind {prev} to {last}, committed {commit}",
                    append.entries.count()
                ),
                None => format!("do you have {prev}? Committed {commit}"),
            }
        }
        Body::AppendReply(reply) => match reply.outcome {
            AppendOutcome::Accepted(index) => format!("I have everything up to {index}"),
            AppendOutcome::Rejected { prev, hint } => format!("I do not have {prev}, maybe {hint}"),
        },
        Body::Heartbeat(heartbeat) => {
            let promise = heartbeat.promise.map_or(String::new(), |promise| {
                format!("; do you promise to elect nobody for {:?}?", promise.duration())
            });
            let silence = match heartbeat.silence {
                Duration::ZERO => String::new(),
                silence => format!("; I shall be silent for {silence:?}"),
            };
            format!(
                "heartbeat, committed {}, sent {}, {}{promise}{silence}",
                heartbeat.commit, heartbeat.sent, heartbeat.round
            )
        }
        Body::HeartbeatReply(reply) => {
            let equal = reply.verified.map_or(String::new(), |verified| format!(", equal up to {verified}"));
            let promised = if reply.promised { "; I promise" } else { "" };
            format!("heartbeat answered, {}{equal}{promised}", reply.round)
        }
        Body::SnapshotChunk(chunk) => {
            let end = chunk.offset + chunk.length;
            format!("bytes {} to {end} of the snapshot at {}", chunk.offset, chunk.snapshot.meta.position)
        }
        Body::Delegate(delegate) => match &**delegate {
            Delegate::Prepare { at_least } => format!("have a snapshot ready at {at_least} or later"),
            Delegate::Ready(Some(built)) => format!("I have a snapshot at {}", built.index),
            Delegate::Ready(None) => "I have no snapshot".to_owned(),
            Delegate::Send { to, chunk } => {
                format!("send {to} bytes {} to {}", chunk.offset, chunk.offset + chunk.length)
            }
        },
        Body::LogStart(start) => format!("the log begins behind {}", start.position),
        Body::SnapshotReply(reply) => {
            format!("stored the snapshot at {} up to byte {}", reply.position, reply.next_offset)
        }
        Body::TimeoutNow(ask) => format!("take over, if you have everything up to {}", ask.last),
        Body::ReadIndex(ask) => format!("at which index may I read? ({})", ask.id.number),
        Body::ReadIndexReply(reply) => match reply.index {
            Some(index) => format!("read at {index} ({})", reply.id.number),
            None => format!("not confirmed ({})", reply.id.number),
        },
    };
    format!("{group} {from} in {term}: {said}")
}
