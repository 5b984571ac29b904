//! The send queue of one peer.
//!
//! Senders enqueue without blocking. Whenever the transport is ready, the peer's stream drains the queue into one frame. So batches grow
//! with the load, without a timer or a batch size to tune.
//!
//! The queue is tied to its current connection, and is discarded when that ends. Raft retransmits what still matters, and a forward that
//! was never sent fails as unsent.

use std::{
    collections::VecDeque,
    fmt, mem,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bytes::Bytes;
use kotoba_consensus::raft::BootEpoch;
use kotoba_db_cluster_proto::v1;
use kotoba_placement::health::LinkSample;
use kotoba_rpc::wire::MESSAGE_BYTES_MAX;
use kotoba_runtime::MutexExt as _;
use tokio_stream::Stream;

use super::{
    forward::{ForwardError, ForwardResponder, PendingForwards},
    reports::ReportExchange,
};

pub(crate) use kotoba_base::limits::{QUEUE_BYTES_MAX, QUEUE_ITEMS_MAX};

/// A frame is closed before it grows beyond this; with one message of its largest size it still
/// fits into a gRPC message.
const FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
/// The interval between round-trip probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The approximate overhead of an item.
const ITEM_BYTES: usize = 64;
/// The approximate overhead of a payload.
const PAYLOAD_BYTES: usize = 8;

/// Identifies a connection to a peer within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionId(u64);

/// Whether an item was queued or dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// It will be sent, unless the connection ends first.
    Queued,
    NotConnected,
    Full,
}

#[derive(Default)]
pub(crate) struct PeerQueue {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    connections: u64,
    current: Option<Connection>,
    waker: Option<Waker>,
    bytes: usize,
    messages: VecDeque<v1::RaftMessage>,
    /// This node's boot epoch if a pulse is queued, or else 0.
    boot: u64,
    heartbeats: Vec<v1::Heartbeat>,
    heartbeat_replies: Vec<v1::HeartbeatReply>,
    group_members: Vec<v1::GroupMembers>,
    gossip: VecDeque<v1::Gossip>,
    forwards: VecDeque<v1::Forward>,
    forward_replies: VecDeque<v1::ForwardReply>,
    waiting: PendingForwards,
    probe: Probe,
    /// The peer's ping, to be echoed.
    pong: u64,
    reports: ReportExchange,
}

/// A sequence number that the peer echoes, used below the feature level of health reports. It piggybacks on other traffic.
#[derive(Default)]
struct Probe {
    number: u64,
    sent: Option<tokio::time::Instant>,
}

impl Probe {
    /// The next sequence number if a probe is due, or else 0.
    fn next(&mut self, now: tokio::time::Instant) -> u64 {
        if self.sent.is_some_and(|sent| now.duration_since(sent) < PROBE_INTERVAL) {
            return 0;
        }
        self.sent = Some(now);
        self.number += 1;
        self.number
    }

    /// The round-trip time, if the echoed number is the latest one.
    fn returned(&self, number: u64, now: tokio::time::Instant) -> Option<Duration> {
        self.sent.filter(|_| number == self.number).map(|sent| now.duration_since(sent))
    }
}

#[derive(Clone, Copy)]
struct Connection {
    id: ConnectionId,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Handshaking,
    Established,
}

impl fmt::Debug for PeerQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.lock();
        f.debug_struct("PeerQueue").field("bytes", &state.bytes).finish_non_exhaustive()
    }
}

impl PeerQueue {
    /// Starts a connection, closing any earlier one.
    pub(super) fn begin(&self) -> ConnectionId {
        let mut state = self.lock();
        state.connections += 1;
        let id = ConnectionId(state.connections);
        let ended = state.end();
        state.current = Some(Connection { id, stage: Stage::Handshaking });
        drop(state);
        ended.answer();
        id
    }

    /// Marks the handshake as complete, so that the queue accepts items. Returns whether the connection is still the current one.
    pub(super) fn establish(&self, connection: ConnectionId) -> bool {
        let mut state = self.lock();
        match &mut state.current {
            Some(current) if current.id == connection => {
                current.stage = Stage::Established;
                true
            }
            Some(_) | None => false,
        }
    }

    /// Closes a connection and discards its queue. Returns whether it was established and still the current one.
    pub(super) fn close(&self, connection: ConnectionId) -> bool {
        let mut state = self.lock();
        let Some(current) = state.current.filter(|current| current.id == connection) else {
            return false;
        };
        let ended = state.end();
        drop(state);
        ended.answer();
        current.stage == Stage::Established
    }

    /// Ends the current connection, whichever it is.
    pub(super) fn close_current(&self) {
        let ended = self.lock().end();
        ended.answer();
    }

    /// Whether there is an established connection.
    pub(super) fn is_connected(&self) -> bool {
        self.lock().is_established()
    }

    pub(super) fn is_current(&self, connection: ConnectionId) -> bool {
        self.lock().is_current(connection)
    }

    pub(super) fn push(&self, message: v1::RaftMessage) -> Pushed {
        let size = message_bytes(&message);
        self.push_with(size, |state| state.messages.push_back(message))
    }

    /// Adds a pulse: heartbeats and their replies.
    pub(super) fn push_pulse(
        &self,
        boot: BootEpoch,
        heartbeats: Vec<v1::Heartbeat>,
        replies: Vec<v1::HeartbeatReply>,
    ) -> Pushed {
        let size = (heartbeats.len() + replies.len()) * ITEM_BYTES;
        self.push_with(size, |state| {
            state.boot = boot.0;
            append(&mut state.heartbeats, heartbeats);
            append(&mut state.heartbeat_replies, replies);
        })
    }

    /// Adds membership reports.
    pub(super) fn push_members(&self, reports: Vec<v1::GroupMembers>) -> Pushed {
        let size = reports.iter().map(members_bytes).sum();
        self.push_with(size, |state| append(&mut state.group_members, reports))
    }

    pub(super) fn push_gossip(&self, message: v1::Gossip) -> Pushed {
        self.push_with(gossip_bytes(&message), |state| state.gossip.push_back(message))
    }

    /// Adds a health report. It needs no queue space, since it replaces the previous one.
    pub(super) fn push_report(&self, report: Bytes) {
        let mut state = self.lock();
        if state.is_established() {
            state.reports.push(report);
            if state.reports.is_urgent() {
                state.wake();
            }
        }
    }

    /// Keeps a health report that arrived on this connection. Returns whether it is well formed.
    pub(super) fn receive_report(&self, connection: ConnectionId, report: &[u8]) -> bool {
        let mut state = self.lock();
        !state.is_current(connection) || state.reports.receive(report, tokio::time::Instant::now()).is_some()
    }

    /// The measurements from health reports since the last call.
    pub(super) fn take_sample(&self) -> LinkSample {
        self.lock().reports.take_sample()
    }

    pub(super) fn capacity(&self) -> Option<kotoba_placement::capacity::Capacity> {
        self.lock().reports.capacity
    }

    /// Adds a client's write. Its responder always gets a result.
    #[expect(clippy::disallowed_methods, reason = "an answer is not waited for for ever")]
    pub(super) fn push_forward(&self, partition: u32, command: Bytes, responder: ForwardResponder) {
        let mut state = self.lock();
        let size = ITEM_BYTES + command.len();
        let refusal = match state.room(size) {
            Pushed::Queued => None,
            Pushed::NotConnected => Some(ForwardError::Unavailable),
            Pushed::Full => Some(ForwardError::Busy),
        };
        let inserted = match refusal {
            Some(error) => Err((error, responder)),
            None => {
                state.waiting.insert(Instant::now(), responder).map_err(|back| (ForwardError::Busy, back))
            }
        };
        match inserted {
            Ok(id) => {
                state.bytes += size;
                state.forwards.push_back(v1::Forward { id, partition, command });
                state.wake();
            }
            Err((error, responder)) => {
                drop(state);
                responder.answer(Err(error));
            }
        }
    }

    /// Adds the reply to a forward of this connection. It ignores the queue's limit: replies are bounded by the forwards received.
    pub(super) fn push_reply(&self, connection: ConnectionId, reply: v1::ForwardReply) {
        let mut state = self.lock();
        if state.is_current(connection) {
            state.bytes += reply_bytes(&reply);
            state.forward_replies.push_back(reply);
            state.wake();
        }
    }

    /// The bytes that wait to be sent.
    pub(super) fn backlog_bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Delivers a reply that arrived on this connection to its responder.
    pub(super) fn complete(&self, connection: ConnectionId, reply: v1::ForwardReply) {
        let mut state = self.lock();
        if !state.is_current(connection) {
            return;
        }
        let responder = state.waiting.remove(reply.id);
        drop(state);
        if let (Some(responder), Some(response)) = (responder, reply.response) {
            responder.answer(Ok(response));
        }
    }

    /// Echoes the peer's ping.
    pub(super) fn push_pong(&self, connection: ConnectionId, ping: u64) {
        let mut state = self.lock();
        if state.is_current(connection) {
            state.pong = ping;
            state.wake();
        }
    }

    /// The round-trip time, if `pong` echoes this node's latest ping.
    pub(super) fn returned(&self, connection: ConnectionId, pong: u64) -> Option<Duration> {
        let state = self.lock();
        state.probe.returned(pong, tokio::time::Instant::now()).filter(|_| state.is_current(connection))
    }

    fn push_with(&self, size: usize, add: impl FnOnce(&mut State)) -> Pushed {
        let mut state = self.lock();
        let room = state.room(size);
        if room == Pushed::Queued {
            state.bytes += size;
            add(&mut state);
            state.wake();
        }
        room
    }

    fn poll_frame(&self, connection: ConnectionId, context: &Context<'_>) -> Poll<Option<v1::PeerFrame>> {
        let mut state = self.lock();
        if !state.is_current(connection) {
            return Poll::Ready(None);
        }
        match state.take_frame() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => {
                state.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }
}

/// The pending forwards of a closed connection.
#[must_use]
struct Ended {
    unsent: Vec<ForwardResponder>,
    sent: Vec<ForwardResponder>,
    waker: Option<Waker>,
}

impl Ended {
    /// Fails them outside the lock, and wakes the connection's stream so that it ends.
    fn answer(self) {
        for responder in self.unsent {
            responder.answer(Err(ForwardError::Unavailable));
        }
        for responder in self.sent {
            responder.answer(Err(ForwardError::Unknown));
        }
        if let Some(waker) = self.waker {
            waker.wake();
        }
    }
}

impl State {
    fn is_current(&self, connection: ConnectionId) -> bool {
        self.current.is_some_and(|current| current.id == connection)
    }

    fn is_established(&self) -> bool {
        self.current.is_some_and(|current| current.stage == Stage::Established)
    }

    fn items(&self) -> usize {
        let heartbeats = self.heartbeats.len() + self.heartbeat_replies.len();
        self.messages.len() + heartbeats + self.group_members.len() + self.gossip.len() + self.forwards.len()
    }

    fn room(&self, size: usize) -> Pushed {
        if !self.is_established() {
            Pushed::NotConnected
        } else if self.bytes + size > QUEUE_BYTES_MAX || self.items() >= QUEUE_ITEMS_MAX {
            Pushed::Full
        } else {
            Pushed::Queued
        }
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn end(&mut self) -> Ended {
        let queued = mem::take(&mut self.forwards);
        let unsent = queued.iter().filter_map(|forward| self.waiting.remove(forward.id)).collect();
        self.messages.clear();
        self.boot = 0;
        self.pong = 0;
        self.reports = ReportExchange::default();
        self.heartbeats.clear();
        self.heartbeat_replies.clear();
        self.group_members.clear();
        self.gossip.clear();
        self.forward_replies.clear();
        self.bytes = 0;
        self.current = None;
        Ended { unsent, sent: self.waiting.drain(), waker: self.waker.take() }
    }

    /// Drains the queue up to a frame's size, small and urgent items first. `None` if it is empty.
    fn take_frame(&mut self) -> Option<v1::PeerFrame> {
        let is_idle = self.items() == 0 && self.boot == 0 && self.forward_replies.is_empty();
        if is_idle && self.pong == 0 && !self.reports.is_urgent() {
            return None;
        }
        let now = tokio::time::Instant::now();
        let mut frame = v1::PeerFrame {
            life: mem::take(&mut self.boot),
            ping: if is_idle || self.reports.has_begun() { 0 } else { self.probe.next(now) },
            pong: mem::take(&mut self.pong),
            heartbeats: mem::take(&mut self.heartbeats),
            heartbeat_replies: mem::take(&mut self.heartbeat_replies),
            group_members: mem::take(&mut self.group_members),
            ..v1::PeerFrame::default()
        };
        let members: usize = frame.group_members.iter().map(members_bytes).sum();
        let mut room = FrameBudget {
            used: (frame.heartbeats.len() + frame.heartbeat_replies.len()) * ITEM_BYTES + members,
        };
        room.fill(&mut self.gossip, &mut frame.gossip, gossip_bytes);
        room.fill(&mut self.forward_replies, &mut frame.forward_replies, reply_bytes);
        room.fill(&mut self.forwards, &mut frame.forwards, |forward| ITEM_BYTES + forward.command.len());
        room.fill(&mut self.messages, &mut frame.messages, message_bytes);
        frame.forwards.extend(self.reports.take(room.used, now));
        self.bytes -= room.used;
        Some(frame)
    }
}

/// How much of a frame is used.
struct FrameBudget {
    used: usize,
}

impl FrameBudget {
    /// Moves items while the frame is below its size.
    fn fill<T>(&mut self, from: &mut VecDeque<T>, to: &mut Vec<T>, size: impl Fn(&T) -> usize) {
        while self.used < FRAME_BYTES_MAX {
            let Some(item) = from.pop_front() else { return };
            self.used += size(&item);
            to.push(item);
        }
    }
}

fn append<T>(to: &mut Vec<T>, mut items: Vec<T>) {
    if to.is_empty() {
        *to = items;
    } else {
        to.append(&mut items);
    }
}

/// The approximate size of a message, in memory and on the wire.
pub(super) fn message_bytes(message: &v1::RaftMessage) -> usize {
    use v1::raft_message::Body;
    let payloads = match &message.body {
        Some(Body::Append(append)) => {
            append.payloads.iter().map(|payload| payload.len() + PAYLOAD_BYTES).sum()
        }
        Some(Body::LogStart(start)) => start.configuration.len(),
        Some(Body::Delegate(delegate)) => match &delegate.what {
            Some(v1::delegate::What::Send(part)) => {
                part.chunk.as_ref().map_or(0, |chunk| chunk.configuration.len())
            }
            Some(v1::delegate::What::Prepare(_) | v1::delegate::What::Ready(_)) | None => 0,
        },
        Some(Body::SnapshotChunk(chunk)) => chunk.data.len() + chunk.configuration.len(),
        Some(
            Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::AppendReply(_)
            | Body::SnapshotReply(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::TimeoutNow(_),
        )
        | None => 0,
    };
    ITEM_BYTES + payloads
}

fn members_bytes(report: &v1::GroupMembers) -> usize {
    ITEM_BYTES + (report.voters.len() + report.learners.len()) * PAYLOAD_BYTES
}

fn gossip_bytes(message: &v1::Gossip) -> usize {
    ITEM_BYTES + size_of_val(&message.heartbeats[..])
}

fn reply_bytes(reply: &v1::ForwardReply) -> usize {
    let texts = reply.response.as_ref().map_or(0, |response| {
        response.client_id.len()
            + response.error_message.len()
            + response.result_cid.len()
            + response.version_cid.len()
            + response.transaction.len()
    });
    ITEM_BYTES + texts
}

/// The outgoing half of a connection. Its first frame is this node's hello, and each later one drains the queue. It ends with the
/// connection.
#[derive(Debug)]
pub(super) struct FrameStream {
    queue: Arc<PeerQueue>,
    connection: ConnectionId,
    hello: Option<Box<v1::Hello>>,
}

impl FrameStream {
    pub(super) fn new(queue: Arc<PeerQueue>, connection: ConnectionId, hello: v1::Hello) -> Self {
        Self { queue, connection, hello: Some(Box::new(hello)) }
    }
}

impl Stream for FrameStream {
    type Item = v1::PeerFrame;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(hello) = self.hello.take() {
            return Poll::Ready(Some(v1::PeerFrame { hello: Some(*hello), ..v1::PeerFrame::default() }));
        }
        self.queue.poll_frame(self.connection, context)
    }
}

#[cfg(test)]
mod tests;
