//! Conversions between the Raft core's messages and protobuf.
//!
//! Outbound payloads are not copied: they are shared [`Bytes`] from the log to the socket. Inbound messages are untrusted, and are
//! validated before the core sees them. A malformed one becomes a [`WireError`], and is counted and dropped. The core may then assume that
//! an append has as many entries as its range says, its term runs ascend, its configurations are decoded, and a chunk matches its checksum
//! and lies inside its snapshot.

use std::{num::NonZeroU64, time::Duration};

use bytes::Bytes;
use kotoba_base::limits::{
    APPEND_ENTRIES_MAX, GRPC_MESSAGE_BYTES_MAX, MEMBERS_MAX, SNAPSHOT_CHUNK_BYTES, TERM_RUNS_PER_MESSAGE_MAX,
};
use kotoba_consensus::{
    multiraft::{GroupMessage, Pulse},
    raft::{
        Append, AppendOutcome, AppendReply, Body, BootEpoch, BuiltSnapshot, CampaignReason, Configuration,
        ConfigurationEntry, ConfigurationError, Delegate, EntryRange, GroupId, Heartbeat, HeartbeatReply,
        Index, Message, Position, Promise, ReadIndex, ReadIndexId, ReadIndexReply, ReadMode, ReplicaId,
        RequestVote, RequestVoteReply, Round, SnapshotChunk, SnapshotDescriptor, SnapshotId, SnapshotMeta,
        SnapshotReply, Term, TermRuns, TimeoutNow, VoteKind,
    },
};
use kotoba_db_cluster_proto::v1;
use thiserror::Error;

/// Payload bytes of one message, at most; half a gRPC message, so that a frame always has room for
/// one more.
pub const MESSAGE_BYTES_MAX: usize = GRPC_MESSAGE_BYTES_MAX / 2;

/// Indices, terms and rounds above this one are refused: no log reaches them, and below it no sum of
/// two can overflow.
const NUMBER_MAX: u64 = u64::MAX >> 1;

pub use kotoba_storage::wal::EntryKind;

/// One entry on its way to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WireEntry {
    /// The entry's kind.
    pub kind: EntryKind,
    /// Its bytes, as the log holds them.
    pub payload: Bytes,
}

/// The validated contents of one frame from a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InboundFrame {
    /// All messages except heartbeats and their responses, in the order sent.
    pub messages: Vec<InboundMessage>,
    /// The node-level heartbeat, with the groups' heartbeats and responses.
    pub pulse: Option<Pulse>,
}

/// An inbound message and its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboundMessage {
    /// The message as the core understands it.
    pub message: GroupMessage,
    /// Its payload.
    pub payload: InboundPayload,
}

/// The payload of an inbound message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InboundPayload {
    /// No payload.
    None,
    /// The entries of an append, in order.
    Entries(Vec<WireEntry>),
    /// A chunk of a snapshot.
    Chunk(Bytes),
}

/// A group's committed members, as its leader knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMembers {
    /// The group.
    pub group: GroupId,
    /// Its voters.
    pub voters: Vec<ReplicaId>,
    /// Its learners.
    pub learners: Vec<ReplicaId>,
}

/// Why a message was dropped. Nothing was changed; the sender repeats what still matters.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// A required part is missing.
    #[error("the message has no {0}")]
    Missing(&'static str),
    /// An index or a term that no log reaches: sums with it could overflow.
    #[error("an index or a term is out of range")]
    Number,
    /// The requested lease promise exceeds the maximum.
    #[error("a promise is longer than any may be")]
    Promise,
    /// The number of payloads differs from the length of the range.
    #[error("{payloads} payloads for {entries} entries")]
    EntryCount { entries: u64, payloads: usize },
    /// More entries, or more bytes, than one message may have.
    #[error("larger than one message may be: {0}")]
    TooLarge(&'static str),
    /// Indices or terms of the runs do not ascend, or contradict the message around them.
    #[error("the term runs are not well formed")]
    Runs,
    /// The entries that are not normal do not ascend, lie outside the range, or have no known kind.
    #[error("the special entries are not well formed")]
    Special,
    /// An empty entry has a payload.
    #[error("an empty entry has a payload")]
    EmptyWithPayload,
    /// An append for a witness carries a command.
    #[error("an append without payloads carries a command")]
    UnexpectedCommand,
    /// A configuration does not decode.
    #[error("a configuration does not decode: {0}")]
    Configuration(ConfigurationError),
    /// A chunk's bytes do not match their checksum.
    #[error("a snapshot chunk does not match its checksum")]
    Checksum,
    /// A chunk is empty, too large, or lies outside its snapshot.
    #[error("a snapshot chunk lies outside its snapshot")]
    ChunkRange,
}

// ------------------------------------------------------------------ outward

/// Encodes a message without payload. Returns `None` for an append ([`append_to_wire`]), a snapshot chunk ([`chunk_to_wire`]) and
/// heartbeats ([`heartbeats_to_wire`]).
pub fn message_to_wire(group: GroupId, message: &Message) -> Option<v1::RaftMessage> {
    use v1::raft_message::Body as Out;
    let body = match &message.body {
        Body::RequestVote(ask) => Out::RequestVote(v1::RequestVote {
            pre: ask.ballot == VoteKind::PreVote,
            campaign_term: ask.campaign_term.0,
            last: Some(position_to_wire(ask.last)),
            transfer: ask.reason == CampaignReason::Transfer,
        }),
        Body::TimeoutNow(ask) => Out::TimeoutNow(v1::TimeoutNow { last: Some(position_to_wire(ask.last)) }),
        Body::RequestVoteReply(reply) => Out::RequestVoteReply(v1::RequestVoteReply {
            pre: reply.ballot == VoteKind::PreVote,
            campaign_term: reply.campaign_term.0,
            granted: reply.granted,
        }),
        Body::AppendReply(reply) => Out::AppendReply(append_reply_to_wire(*reply)),
        Body::SnapshotReply(reply) => Out::SnapshotReply(v1::SnapshotReply {
            snapshot: 0,
            position: Some(position_to_wire(reply.position)),
            next_offset: reply.next_offset,
        }),
        Body::ReadIndex(ReadIndex { id, mode }) => Out::ReadIndex(v1::ReadIndex {
            boot: id.boot.0,
            number: id.number,
            mode: read_mode_to_wire(*mode).into(),
        }),
        Body::ReadIndexReply(ReadIndexReply { id, index }) => Out::ReadIndexReply(v1::ReadIndexReply {
            boot: id.boot.0,
            number: id.number,
            index: index.map_or(0, |index| index.0),
        }),
        Body::Delegate(delegate) => Out::Delegate(delegate_to_wire(delegate)),
        Body::LogStart(start) => Out::LogStart(v1::LogStart {
            position: Some(position_to_wire(start.position)),
            configuration: start.configuration.encode().into(),
        }),
        Body::Append(_) | Body::SnapshotChunk(_) | Body::Heartbeat(_) | Body::HeartbeatReply(_) => {
            return None;
        }
    };
    Some(envelope(group, message, body))
}

/// An append with the entries of its range.
///
/// # Panics
/// If the message is not an append, or the number of `entries` differs from its range. Both are local bugs.
pub fn append_to_wire(
    group: GroupId,
    message: &Message,
    entries: impl ExactSizeIterator<Item = WireEntry>,
) -> v1::RaftMessage {
    let Body::Append(append) = &message.body else {
        panic!("only an append has entries, not {:?}", message.body)
    };
    assert_eq!(append.entries.count(), entries.len() as u64, "one payload an entry");
    let (mut payloads, mut special) = (Vec::with_capacity(entries.len()), Vec::new());
    for (index, WireEntry { kind, payload }) in (append.entries.first.0..).zip(entries) {
        if kind != EntryKind::Normal {
            special.push(v1::SpecialEntry { index, kind: kind_to_wire(kind).into() });
        }
        // A witness needs only the entries' positions and the configurations.
        payloads.push(match kind {
            EntryKind::Normal | EntryKind::Empty if append.without_payloads => Bytes::new(),
            EntryKind::Normal | EntryKind::Empty | EntryKind::Configuration => payload,
        });
    }
    let body = v1::Append {
        prev: Some(position_to_wire(append.prev)),
        payloads,
        runs: append.entries.runs.as_slice().iter().copied().map(position_to_wire).collect(),
        special,
        commit: append.commit.0,
        round: append.round.0,
        without_payloads: append.without_payloads,
        created: append.created.map_or(0, NonZeroU64::get),
    };
    envelope(group, message, v1::raft_message::Body::Append(body))
}

/// A chunk of a snapshot with its bytes.
///
/// # Panics
/// If the message is not a chunk, or `data` has the wrong length. Both are local bugs.
pub fn chunk_to_wire(group: GroupId, message: &Message, data: Bytes) -> v1::RaftMessage {
    let Body::SnapshotChunk(chunk) = &message.body else {
        panic!("only a snapshot chunk has these bytes, not {:?}", message.body)
    };
    assert_eq!(chunk.length, data.len() as u64, "a chunk is as long as its message says");
    let body = v1::SnapshotChunk { checksum: crc32fast::hash(&data), data, ..chunk_without_data(chunk) };
    envelope(group, message, v1::raft_message::Body::SnapshotChunk(body))
}

fn chunk_without_data(chunk: &SnapshotChunk) -> v1::SnapshotChunk {
    let SnapshotDescriptor { id, meta, bytes } = &chunk.snapshot;
    v1::SnapshotChunk {
        snapshot: id.0,
        position: Some(position_to_wire(meta.position)),
        configuration: meta.configuration.encode().into(),
        total_bytes: *bytes,
        offset: chunk.offset,
        data: Bytes::new(),
        checksum: 0,
        delegated: chunk.delegated,
    }
}

fn delegate_to_wire(delegate: &Delegate) -> v1::Delegate {
    use v1::delegate::What;
    let what = match delegate {
        Delegate::Prepare { at_least } => What::Prepare(at_least.0),
        Delegate::Ready(built) => What::Ready(built.map_or_else(Default::default, |built| {
            v1::BuiltSnapshot { snapshot: built.id.0, index: built.index.0, bytes: built.bytes }
        })),
        Delegate::Send { to, chunk } => What::Send(v1::DelegatedPart {
            to: to.0,
            chunk: Some(chunk_without_data(chunk)),
            length: chunk.length,
        }),
    };
    v1::Delegate { what: Some(what) }
}

/// Heartbeats and answers, as `multiraft` batched them. Other messages are left out.
pub fn heartbeats_to_wire(messages: &[GroupMessage]) -> (Vec<v1::Heartbeat>, Vec<v1::HeartbeatReply>) {
    let (mut heartbeats, mut replies) = (Vec::new(), Vec::new());
    for GroupMessage { group, message } in messages {
        match &message.body {
            Body::Heartbeat(heartbeat) => heartbeats.push(v1::Heartbeat {
                group: group.0,
                from: message.from.0,
                to: message.to.0,
                term: message.term.0,
                commit: heartbeat.commit.0,
                round: heartbeat.round.0,
                sent: heartbeat.sent.0,
                silence_millis: u64::try_from(heartbeat.silence.as_millis()).unwrap_or(u64::MAX),
                promise_millis: heartbeat.promise.map_or(0, Promise::millis),
            }),
            Body::HeartbeatReply(reply) => replies.push(v1::HeartbeatReply {
                group: group.0,
                from: message.from.0,
                to: message.to.0,
                term: message.term.0,
                round: reply.round.0,
                verified: reply.verified.map_or(0, |index| index.0),
                promised: reply.promised,
            }),
            Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::Append(_)
            | Body::AppendReply(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_)
            | Body::TimeoutNow(_) => {}
        }
    }
    (heartbeats, replies)
}

/// Members of groups, for the node that leads the meta group.
pub fn members_to_wire(reports: &[GroupMembers]) -> Vec<v1::GroupMembers> {
    let ids = |replicas: &[ReplicaId]| replicas.iter().map(|replica| replica.0).collect();
    let report = |report: &GroupMembers| v1::GroupMembers {
        group: report.group.0,
        voters: ids(&report.voters),
        learners: ids(&report.learners),
    };
    reports.iter().map(report).collect()
}

fn envelope(group: GroupId, message: &Message, body: v1::raft_message::Body) -> v1::RaftMessage {
    v1::RaftMessage {
        group: group.0,
        from: message.from.0,
        to: message.to.0,
        term: message.term.0,
        body: Some(body),
    }
}

fn append_reply_to_wire(reply: AppendReply) -> v1::AppendReply {
    use v1::append_reply::Outcome;
    let outcome = match reply.outcome {
        AppendOutcome::Accepted(index) => Outcome::Accepted(index.0),
        AppendOutcome::Rejected { prev, hint } => {
            Outcome::Rejected(v1::AppendRejected { prev_index: prev.0, hint: Some(position_to_wire(hint)) })
        }
    };
    v1::AppendReply { outcome: Some(outcome), round: reply.round.0 }
}

fn position_to_wire(position: Position) -> v1::Position {
    v1::Position { index: position.index.0, term: position.term.0 }
}

pub fn read_mode_to_wire(mode: ReadMode) -> v1::ReadMode {
    match mode {
        ReadMode::Index => v1::ReadMode::Index,
        ReadMode::Lease => v1::ReadMode::Lease,
    }
}

/// An unknown mode falls back to the one with the fewest assumptions.
pub fn read_mode_from_wire(mode: i32) -> ReadMode {
    match v1::ReadMode::try_from(mode) {
        Ok(v1::ReadMode::Lease) => ReadMode::Lease,
        Ok(v1::ReadMode::Index) | Err(_) => ReadMode::Index,
    }
}

fn kind_to_wire(kind: EntryKind) -> v1::EntryKind {
    match kind {
        EntryKind::Normal => v1::EntryKind::Normal,
        EntryKind::Empty => v1::EntryKind::Empty,
        EntryKind::Configuration => v1::EntryKind::Configuration,
    }
}

// ------------------------------------------------------------------ inward

/// Decodes a frame into its valid messages, and the errors of those that were dropped.
pub fn frame_from_wire(
    life: u64,
    messages: Vec<v1::RaftMessage>,
    heartbeats: &[v1::Heartbeat],
    replies: &[v1::HeartbeatReply],
) -> (InboundFrame, Vec<WireError>) {
    let mut frame = InboundFrame { messages: Vec::with_capacity(messages.len()), pulse: None };
    let mut errors = Vec::new();
    for message in messages {
        match message_from_wire(message) {
            Ok(message) => frame.messages.push(message),
            Err(error) => errors.push(error),
        }
    }
    let mut pulse =
        Pulse { boot: BootEpoch(life), messages: Vec::with_capacity(heartbeats.len() + replies.len()) };
    for heartbeat in
        heartbeats.iter().map(heartbeat_from_wire).chain(replies.iter().map(heartbeat_reply_from_wire))
    {
        match heartbeat {
            Ok(heartbeat) => pulse.messages.push(heartbeat),
            Err(error) => errors.push(error),
        }
    }
    frame.pulse = (life > 0 || !pulse.messages.is_empty()).then_some(pulse);
    (frame, errors)
}

/// Decodes the members that a group's leader reports.
///
/// # Errors
/// If there are more than a group may have.
pub fn members_from_wire(report: &v1::GroupMembers) -> Result<GroupMembers, WireError> {
    if report.voters.len() + report.learners.len() > MEMBERS_MAX {
        return Err(WireError::TooLarge("members"));
    }
    let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect();
    let (voters, learners) = (replicas(&report.voters), replicas(&report.learners));
    Ok(GroupMembers { group: GroupId(report.group), voters, learners })
}

/// Validates and decodes a message.
///
/// # Errors
/// The first thing that is wrong with it.
pub fn message_from_wire(message: v1::RaftMessage) -> Result<InboundMessage, WireError> {
    use v1::raft_message::Body as In;
    let term = term(message.term)?;
    let (body, payload) = match message.body.ok_or(WireError::Missing("body"))? {
        In::RequestVote(ask) => (request_vote_from_wire(&ask)?, InboundPayload::None),
        In::RequestVoteReply(reply) => (request_vote_reply_from_wire(&reply)?, InboundPayload::None),
        In::Append(append) => append_from_wire(term, append)?,
        In::AppendReply(reply) => (append_reply_from_wire(reply)?, InboundPayload::None),
        In::SnapshotChunk(chunk) => chunk_from_wire(chunk)?,
        In::LogStart(start) => {
            let position = required(start.position, "position")?;
            let configuration =
                Configuration::decode(&start.configuration).map_err(WireError::Configuration)?;
            (Body::LogStart(Box::new(SnapshotMeta { position, configuration })), InboundPayload::None)
        }
        In::Delegate(delegate) => {
            (Body::Delegate(Box::new(delegate_from_wire(delegate)?)), InboundPayload::None)
        }
        In::SnapshotReply(reply) => (snapshot_reply_from_wire(&reply)?, InboundPayload::None),
        In::TimeoutNow(ask) => {
            let last = required(ask.last, "last entry")?;
            (Body::TimeoutNow(TimeoutNow { last }), InboundPayload::None)
        }
        In::ReadIndex(ask) => (read_index_from_wire(ask), InboundPayload::None),
        In::ReadIndexReply(reply) => (read_index_reply_from_wire(reply)?, InboundPayload::None),
    };
    let (from, to) = (ReplicaId(message.from), ReplicaId(message.to));
    let message = GroupMessage { group: GroupId(message.group), message: Message { from, to, term, body } };
    Ok(InboundMessage { message, payload })
}

fn request_vote_from_wire(ask: &v1::RequestVote) -> Result<Body, WireError> {
    let last = required(ask.last, "last entry")?;
    Ok(Body::RequestVote(RequestVote {
        ballot: if ask.pre { VoteKind::PreVote } else { VoteKind::Vote },
        campaign_term: term(ask.campaign_term)?,
        last,
        reason: if ask.transfer { CampaignReason::Transfer } else { CampaignReason::LeaderLost },
    }))
}

fn request_vote_reply_from_wire(reply: &v1::RequestVoteReply) -> Result<Body, WireError> {
    Ok(Body::RequestVoteReply(RequestVoteReply {
        ballot: if reply.pre { VoteKind::PreVote } else { VoteKind::Vote },
        campaign_term: term(reply.campaign_term)?,
        granted: reply.granted,
    }))
}

fn append_reply_from_wire(reply: v1::AppendReply) -> Result<Body, WireError> {
    use v1::append_reply::Outcome;
    let outcome = match reply.outcome.ok_or(WireError::Missing("outcome"))? {
        Outcome::Accepted(accepted) => AppendOutcome::Accepted(index(accepted)?),
        Outcome::Rejected(rejected) => AppendOutcome::Rejected {
            prev: index(rejected.prev_index)?,
            hint: required(rejected.hint, "hint")?,
        },
    };
    Ok(Body::AppendReply(AppendReply { outcome, round: round(reply.round)? }))
}

fn snapshot_reply_from_wire(reply: &v1::SnapshotReply) -> Result<Body, WireError> {
    let position = required(reply.position, "position")?;
    Ok(Body::SnapshotReply(SnapshotReply { position, next_offset: reply.next_offset }))
}

fn read_index_from_wire(ask: v1::ReadIndex) -> Body {
    let id = ReadIndexId { boot: BootEpoch(ask.boot), number: ask.number };
    Body::ReadIndex(ReadIndex { id, mode: read_mode_from_wire(ask.mode) })
}

fn read_index_reply_from_wire(reply: v1::ReadIndexReply) -> Result<Body, WireError> {
    let id = ReadIndexId { boot: BootEpoch(reply.boot), number: reply.number };
    let index = (reply.index > 0).then_some(index(reply.index)?);
    Ok(Body::ReadIndexReply(ReadIndexReply { id, index }))
}

fn append_from_wire(term: Term, append: v1::Append) -> Result<(Body, InboundPayload), WireError> {
    let prev = required(append.prev, "previous entry")?;
    let runs = runs_from_wire(term, prev, &append.runs)?;
    let first = prev.index.next();
    let count = runs.last().map_or(0, |last| last.index.0 - prev.index.0);
    if count > APPEND_ENTRIES_MAX {
        return Err(WireError::TooLarge("entries"));
    }
    if count != append.payloads.len() as u64 {
        return Err(WireError::EntryCount { entries: count, payloads: append.payloads.len() });
    }
    let bytes: usize = append.payloads.iter().map(Bytes::len).sum();
    if bytes > MESSAGE_BYTES_MAX {
        return Err(WireError::TooLarge("bytes"));
    }
    let mut entries: Vec<_> =
        append.payloads.into_iter().map(|payload| WireEntry { kind: EntryKind::Normal, payload }).collect();
    let configurations = mark_special(first, &mut entries, &append.special)?;
    let is_command = |entry: &WireEntry| entry.kind == EntryKind::Normal && !entry.payload.is_empty();
    if append.without_payloads && entries.iter().any(is_command) {
        return Err(WireError::UnexpectedCommand);
    }
    let body = Body::Append(Append {
        prev,
        entries: EntryRange { first, bytes: bytes as u64, runs },
        configurations: configurations.into(),
        commit: index(append.commit)?,
        round: round(append.round)?,
        created: NonZeroU64::new(append.created),
        without_payloads: append.without_payloads,
    });
    let payload = if entries.is_empty() { InboundPayload::None } else { InboundPayload::Entries(entries) };
    Ok((body, payload))
}

/// Indices ascend from `prev`; terms ascend from that of `prev` to that of the message.
fn runs_from_wire(term: Term, prev: Position, wire: &[v1::Position]) -> Result<TermRuns, WireError> {
    if wire.len() > TERM_RUNS_PER_MESSAGE_MAX {
        return Err(WireError::Runs);
    }
    let mut runs = TermRuns::default();
    let mut before = prev;
    for &run in wire {
        let run = position_from_wire(run)?;
        let new_term = runs.is_empty() || run.term > before.term;
        let ascends = run.index > before.index && run.term >= before.term && run.term <= term;
        if !ascends || !new_term || !runs.push(run) {
            return Err(WireError::Runs);
        }
        before = run;
    }
    Ok(runs)
}

/// Gives the entries that are not normal their kinds. Returns the configurations among them.
fn mark_special(
    first: Index,
    entries: &mut [WireEntry],
    special: &[v1::SpecialEntry],
) -> Result<Vec<ConfigurationEntry>, WireError> {
    let mut configurations = Vec::new();
    let mut next = first.0;
    for entry in special {
        let offset =
            entry.index.checked_sub(next).map(|_| entry.index - first.0).ok_or(WireError::Special)?;
        let place = usize::try_from(offset).ok().and_then(|offset| entries.get_mut(offset));
        let place = place.ok_or(WireError::Special)?;
        match v1::EntryKind::try_from(entry.kind) {
            Ok(v1::EntryKind::Empty) if !place.payload.is_empty() => return Err(WireError::EmptyWithPayload),
            Ok(v1::EntryKind::Empty) => place.kind = EntryKind::Empty,
            Ok(v1::EntryKind::Configuration) => {
                place.kind = EntryKind::Configuration;
                let configuration =
                    Configuration::decode(&place.payload).map_err(WireError::Configuration)?;
                configurations.push(ConfigurationEntry { index: Index(entry.index), configuration });
            }
            Ok(v1::EntryKind::Normal) | Err(_) => return Err(WireError::Special),
        }
        // Cannot overflow: the entry is inside the range, whose indices were checked.
        next = entry.index + 1;
    }
    Ok(configurations)
}

fn chunk_from_wire(chunk: v1::SnapshotChunk) -> Result<(Body, InboundPayload), WireError> {
    let part = chunk_header_from_wire(&chunk, chunk.data.len() as u64)?;
    if crc32fast::hash(&chunk.data) != chunk.checksum {
        return Err(WireError::Checksum);
    }
    Ok((Body::SnapshotChunk(Box::new(part)), InboundPayload::Chunk(chunk.data)))
}

fn delegate_from_wire(delegate: v1::Delegate) -> Result<Delegate, WireError> {
    use v1::delegate::What;
    Ok(match delegate.what.ok_or(WireError::Missing("what is delegated"))? {
        What::Prepare(at_least) => Delegate::Prepare { at_least: index(at_least)? },
        What::Ready(v1::BuiltSnapshot { bytes: 0, .. }) => Delegate::Ready(None),
        What::Ready(built) => {
            let (id, index) = (SnapshotId(built.snapshot), index(built.index)?);
            Delegate::Ready(Some(BuiltSnapshot { id, index, bytes: built.bytes }))
        }
        What::Send(part) => {
            let chunk = chunk_header_from_wire(&part.chunk.ok_or(WireError::Missing("chunk"))?, part.length)?;
            Delegate::Send { to: ReplicaId(part.to), chunk: Box::new(chunk) }
        }
    })
}

/// Decodes a snapshot chunk without its bytes.
fn chunk_header_from_wire(chunk: &v1::SnapshotChunk, length: u64) -> Result<SnapshotChunk, WireError> {
    let position = chunk.position.map(position_from_wire).ok_or(WireError::Missing("position"))??;
    let configuration = Configuration::decode(&chunk.configuration).map_err(WireError::Configuration)?;
    if length == 0 || length > SNAPSHOT_CHUNK_BYTES {
        return Err(WireError::ChunkRange);
    }
    if chunk.offset.checked_add(length).is_none_or(|end| end > chunk.total_bytes) {
        return Err(WireError::ChunkRange);
    }
    let meta = SnapshotMeta { position, configuration };
    let snapshot = SnapshotDescriptor { id: SnapshotId(chunk.snapshot), meta, bytes: chunk.total_bytes };
    Ok(SnapshotChunk { snapshot, offset: chunk.offset, length, delegated: chunk.delegated })
}

fn heartbeat_from_wire(heartbeat: &v1::Heartbeat) -> Result<GroupMessage, WireError> {
    let promise = match heartbeat.promise_millis {
        0 => None,
        millis => Some(Promise::from_millis(millis).ok_or(WireError::Promise)?),
    };
    let body = Body::Heartbeat(Heartbeat {
        commit: index(heartbeat.commit)?,
        round: round(heartbeat.round)?,
        sent: index(heartbeat.sent)?,
        silence: Duration::from_millis(heartbeat.silence_millis),
        promise,
    });
    let (from, to, term) = (ReplicaId(heartbeat.from), ReplicaId(heartbeat.to), term(heartbeat.term)?);
    Ok(GroupMessage { group: GroupId(heartbeat.group), message: Message { from, to, term, body } })
}

fn heartbeat_reply_from_wire(reply: &v1::HeartbeatReply) -> Result<GroupMessage, WireError> {
    let verified = (reply.verified > 0).then_some(index(reply.verified)?);
    let body = Body::HeartbeatReply(HeartbeatReply {
        round: round(reply.round)?,
        verified,
        promised: reply.promised,
    });
    let (from, to, term) = (ReplicaId(reply.from), ReplicaId(reply.to), term(reply.term)?);
    Ok(GroupMessage { group: GroupId(reply.group), message: Message { from, to, term, body } })
}

fn required(position: Option<v1::Position>, what: &'static str) -> Result<Position, WireError> {
    position_from_wire(position.ok_or(WireError::Missing(what))?)
}

fn position_from_wire(position: v1::Position) -> Result<Position, WireError> {
    Ok(Position::new(index(position.index)?, term(position.term)?))
}

fn index(number: u64) -> Result<Index, WireError> {
    in_range(number).map(Index)
}

fn term(number: u64) -> Result<Term, WireError> {
    in_range(number).map(Term)
}

fn round(number: u64) -> Result<Round, WireError> {
    in_range(number).map(Round)
}

fn in_range(number: u64) -> Result<u64, WireError> {
    if number <= NUMBER_MAX { Ok(number) } else { Err(WireError::Number) }
}

#[cfg(test)]
mod tests;
