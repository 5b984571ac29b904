//! Unary consensus RPCs: one message in, the core's response out.
//!
//! The core responds by sending a message to the caller's replica. While a call waits, the next such message is intercepted as its
//! response, and does not go to the peer stream.

use bytes::Bytes;
use kotoba_base::limits::CONSENSUS_CALLS_MAX;
use kotoba_consensus::raft::{AppendOutcome, AppendReply, Body, GroupId, Index, Message, ReplicaId};
use kotoba_storage::wal::{EntryKind, Payload};
use tokio::sync::oneshot;

use super::Driver;

/// Calls that wait for the core's response.
#[derive(Debug, Default)]
pub(super) struct Unary {
    waiting: Vec<Call>,
}

#[derive(Debug)]
struct Call {
    group: GroupId,
    caller: ReplicaId,
    kind: ResponseKind,
    /// The last entry of an append, which the response must acknowledge.
    last: Index,
    reply: oneshot::Sender<Message>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseKind {
    Vote,
    Append,
}

fn response_kind(body: &Body) -> Option<ResponseKind> {
    match body {
        Body::RequestVote(_) | Body::RequestVoteReply(_) => Some(ResponseKind::Vote),
        // A stale leader's append gets a heartbeat reply.
        Body::Append(_) | Body::AppendReply(_) | Body::Heartbeat(_) | Body::HeartbeatReply(_) => {
            Some(ResponseKind::Append)
        }
        Body::SnapshotChunk(_)
        | Body::LogStart(_)
        | Body::SnapshotReply(_)
        | Body::Delegate(_)
        | Body::TimeoutNow(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_) => None,
    }
}

impl Unary {
    /// Gives an outgoing message to the call that waits for it, or returns it if there is none.
    pub(super) fn intercept(&mut self, group: GroupId, message: Message) -> Option<Message> {
        if self.waiting.is_empty() || !crate::handle::is_unary_response(&message.body) {
            return Some(message);
        }
        let kind = response_kind(&message.body);
        let wanted =
            |call: &Call| call.group == group && call.caller == message.to && Some(call.kind) == kind;
        let Some(at) = self.waiting.iter().position(wanted) else { return Some(message) };
        if let Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(index), .. }) = &message.body
            && *index < self.waiting[at].last
        {
            // This acknowledges earlier entries. The rest are still being stored.
            return None;
        }
        // The caller may have stopped waiting.
        let _ = self.waiting.swap_remove(at).reply.send(message);
        None
    }
}

impl<V: Send + 'static> Driver<V> {
    pub(super) fn on_unary(
        &mut self,
        group: GroupId,
        message: Message,
        payloads: Vec<Bytes>,
        reply: oneshot::Sender<Message>,
    ) {
        self.unary.waiting.retain(|call| !call.reply.is_closed());
        let Some(kind) = response_kind(&message.body) else { return };
        if self.unary.waiting.len() >= CONSENSUS_CALLS_MAX {
            return;
        }
        let last = match &message.body {
            Body::Append(append) => append.entries.last().unwrap_or(append.prev).index,
            Body::AppendReply(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::Heartbeat(_)
            | Body::HeartbeatReply(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::TimeoutNow(_) => Index::ZERO,
        };
        self.unary.waiting.push(Call { group, caller: message.from, kind, last, reply });
        let payload = match &message.body {
            Body::Append(append) if !append.entries.is_empty() => {
                let entry = |(index, payload)| {
                    let special = append.configurations.iter().any(|entry| entry.index.0 == index);
                    let kind = if special { EntryKind::Configuration } else { EntryKind::Normal };
                    (kind, payload)
                };
                Payload::Entries((append.entries.first.0..).zip(payloads).map(entry).collect())
            }
            Body::Append(_)
            | Body::AppendReply(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::Heartbeat(_)
            | Body::HeartbeatReply(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::TimeoutNow(_) => Payload::None,
        };
        self.on_message(None, group, message, payload);
    }
}
