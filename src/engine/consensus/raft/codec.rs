//! A wire encoding of messages, for embedders without a format of their own.
//!
//! The format is a version byte, then the message (postcard). Decoding validates a message as far as is possible without a
//! replica's state, so the result of [`Message::decode`] satisfies the invariants of its type. The payloads of an [`Append`] and
//! the bytes of a [`SnapshotChunk`] are sent separately; `GroupLog` packs both.

use alloc::{boxed::Box, vec, vec::Vec};
use core::{fmt, num::NonZeroU64, time::Duration};

use kotoba_base::limits::{APPEND_ENTRIES_MAX, SNAPSHOT_CHUNK_BYTES};
use serde::{Deserialize, Serialize};

use super::{
    configuration::{Configuration, ConfigurationEntry, ConfigurationError},
    contract::{BuiltSnapshot, ReadMode},
    log::TermRuns,
    message::{
        Append, AppendOutcome, AppendReply, Body, CampaignReason, Delegate, EntryRange, Heartbeat,
        HeartbeatReply, Message, ReadIndex, ReadIndexId, ReadIndexReply, RequestVote, RequestVoteReply,
        SnapshotChunk, SnapshotReply, TimeoutNow, VoteKind,
    },
    snapshot::{SnapshotDescriptor, SnapshotMeta},
    types::{BootEpoch, Index, Position, Promise, ReplicaId, Round, SnapshotId, Term},
};

const VERSION: u8 = 1;
/// The largest valid index, term or round. No log gets that far, and the sum of two cannot overflow.
const NUMBER_MAX: u64 = u64::MAX >> 1;

/// Why a message cannot be decoded. Drop it: the sender retransmits what still matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageError {
    /// Another version of this library encoded the message.
    Version(u8),
    /// The bytes are truncated, have trailing data, or hold an index, term or promise that is out of range.
    Malformed,
    /// The entries of an append are out of order, or too many.
    Entries,
    /// A chunk of a snapshot is empty, too large, or lies outside the snapshot.
    Chunk,
    /// A configuration is invalid.
    Configuration(ConfigurationError),
}

impl fmt::Display for MessageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(version) => {
                write!(f, "a message of version {version}; this library reads {VERSION}")
            }
            Self::Malformed => f.write_str("the bytes are no message"),
            Self::Entries => f.write_str("the entries of an append are not in order, or too many"),
            Self::Chunk => f.write_str("a part of a snapshot lies outside of it, or is too large"),
            Self::Configuration(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for MessageError {}

impl From<ConfigurationError> for MessageError {
    fn from(error: ConfigurationError) -> Self {
        Self::Configuration(error)
    }
}

impl Message {
    /// Encodes the message, without its payloads.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let wire = WireMessage {
            from: self.from.0,
            to: self.to.0,
            term: self.term.into(),
            body: WireBody::of(&self.body),
        };
        postcard::serialize_with_flavor(&wire, vec![VERSION]).expect("numbers and lists always encode")
    }

    /// Decodes and validates a message.
    ///
    /// # Errors
    /// If no replica could have sent these bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        match bytes.split_first() {
            Some((&VERSION, body)) => {
                WireMessage::message(postcard::from_bytes_exact(body).map_err(|_| MessageError::Malformed)?)
            }
            Some((&version, _)) => Err(MessageError::Version(version)),
            None => Err(MessageError::Malformed),
        }
    }
}

/// An index, a term or a round.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
struct Number(u64);

impl TryFrom<u64> for Number {
    type Error = &'static str;

    fn try_from(number: u64) -> Result<Self, Self::Error> {
        if number <= NUMBER_MAX { Ok(Self(number)) } else { Err("a number is out of range") }
    }
}

impl From<Number> for u64 {
    fn from(Number(number): Number) -> Self {
        number
    }
}

macro_rules! numbers {
    ($($name:ident),*) => {$(
        impl From<$name> for Number {
            fn from(number: $name) -> Self {
                Self(number.0)
            }
        }

        impl From<Number> for $name {
            fn from(Number(number): Number) -> Self {
                Self(number)
            }
        }
    )*};
}
numbers!(Index, Term, Round);

#[derive(Clone, Copy, Serialize, Deserialize)]
struct WirePosition {
    index: Number,
    term: Number,
}

impl From<Position> for WirePosition {
    fn from(position: Position) -> Self {
        Self { index: position.index.into(), term: position.term.into() }
    }
}

impl From<WirePosition> for Position {
    fn from(position: WirePosition) -> Self {
        Self::new(position.index.into(), position.term.into())
    }
}

/// The order of variants and fields is the format: add new ones at the end, under a new version.
#[derive(Serialize, Deserialize)]
struct WireMessage {
    from: u64,
    to: u64,
    term: Number,
    body: WireBody,
}

#[derive(Serialize, Deserialize)]
enum WireBody {
    RequestVote { real: bool, campaign_term: Number, last: WirePosition, transfer: bool },
    RequestVoteReply { real: bool, campaign_term: Number, granted: bool },
    Append(WireAppend),
    Accepted { index: Number, round: Number },
    Rejected { prev: Number, hint: WirePosition, round: Number },
    Heartbeat { commit: Number, round: Number, sent: Number, silence_millis: u64, promise_millis: u32 },
    HeartbeatReply { round: Number, verified: Option<Number>, promised: bool },
    SnapshotChunk(WireChunk),
    LogStart(WireSnapshotMeta),
    SnapshotReply { position: WirePosition, next_offset: u64 },
    Prepare { at_least: Number },
    Ready(Option<(u64, Number, u64)>),
    SendChunk { to: u64, chunk: WireChunk },
    TimeoutNow { last: WirePosition },
    ReadIndex { boot: u64, number: u64, by_lease: bool },
    ReadIndexReply { boot: u64, number: u64, index: Option<Number> },
}

#[derive(Serialize, Deserialize)]
struct WireAppend {
    prev: WirePosition,
    runs: Vec<WirePosition>,
    bytes: u64,
    configurations: Vec<(Number, Vec<u8>)>,
    commit: Number,
    round: Number,
    created: Option<NonZeroU64>,
    without_payloads: bool,
}

#[derive(Serialize, Deserialize)]
struct WireSnapshotMeta {
    position: WirePosition,
    configuration: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
struct WireChunk {
    id: u64,
    start: WireSnapshotMeta,
    total: u64,
    offset: u64,
    length: u64,
    delegated: bool,
}

impl WireBody {
    fn of(body: &Body) -> Self {
        match body {
            Body::RequestVote(request) => Self::RequestVote {
                real: request.ballot == VoteKind::Vote,
                campaign_term: request.campaign_term.into(),
                last: request.last.into(),
                transfer: request.reason == CampaignReason::Transfer,
            },
            Body::RequestVoteReply(reply) => Self::RequestVoteReply {
                real: reply.ballot == VoteKind::Vote,
                campaign_term: reply.campaign_term.into(),
                granted: reply.granted,
            },
            Body::Append(append) => Self::Append(WireAppend::of(append)),
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Accepted(index), round }) => {
                Self::Accepted { index: (*index).into(), round: (*round).into() }
            }
            Body::AppendReply(AppendReply { outcome: AppendOutcome::Rejected { prev, hint }, round }) => {
                Self::Rejected { prev: (*prev).into(), hint: (*hint).into(), round: (*round).into() }
            }
            Body::Heartbeat(heartbeat) => Self::Heartbeat {
                commit: heartbeat.commit.into(),
                round: heartbeat.round.into(),
                sent: heartbeat.sent.into(),
                silence_millis: u64::try_from(heartbeat.silence.as_millis()).unwrap_or(u64::MAX),
                promise_millis: heartbeat.promise.map_or(0, Promise::millis),
            },
            Body::HeartbeatReply(reply) => Self::HeartbeatReply {
                round: reply.round.into(),
                verified: reply.verified.map(Into::into),
                promised: reply.promised,
            },
            Body::SnapshotChunk(chunk) => Self::SnapshotChunk(WireChunk::of(chunk)),
            Body::LogStart(meta) => Self::LogStart(WireSnapshotMeta::of(meta)),
            Body::SnapshotReply(reply) => {
                Self::SnapshotReply { position: reply.position.into(), next_offset: reply.next_offset }
            }
            Body::Delegate(delegate) => match &**delegate {
                Delegate::Prepare { at_least } => Self::Prepare { at_least: (*at_least).into() },
                Delegate::Ready(built) => {
                    Self::Ready(built.map(|built| (built.id.0, built.index.into(), built.bytes)))
                }
                Delegate::Send { to, chunk } => Self::SendChunk { to: to.0, chunk: WireChunk::of(chunk) },
            },
            Body::TimeoutNow(request) => Self::TimeoutNow { last: request.last.into() },
            Body::ReadIndex(ReadIndex { id, mode }) => {
                Self::ReadIndex { boot: id.boot.0, number: id.number, by_lease: *mode == ReadMode::Lease }
            }
            Body::ReadIndexReply(ReadIndexReply { id, index }) => {
                Self::ReadIndexReply { boot: id.boot.0, number: id.number, index: index.map(Into::into) }
            }
        }
    }
}

impl WireMessage {
    fn message(self) -> Result<Message, MessageError> {
        let term = Term::from(self.term);
        let ballot = |real| if real { VoteKind::Vote } else { VoteKind::PreVote };
        let id = |boot, number| ReadIndexId { boot: BootEpoch(boot), number };
        let body = match self.body {
            WireBody::RequestVote { real, campaign_term, last, transfer } => Body::RequestVote(RequestVote {
                ballot: ballot(real),
                campaign_term: campaign_term.into(),
                last: last.into(),
                reason: if transfer { CampaignReason::Transfer } else { CampaignReason::LeaderLost },
            }),
            WireBody::RequestVoteReply { real, campaign_term, granted } => {
                Body::RequestVoteReply(RequestVoteReply {
                    ballot: ballot(real),
                    campaign_term: campaign_term.into(),
                    granted,
                })
            }
            WireBody::Append(append) => Body::Append(append.append(term)?),
            WireBody::Accepted { index, round } => Body::AppendReply(AppendReply {
                outcome: AppendOutcome::Accepted(index.into()),
                round: round.into(),
            }),
            WireBody::Rejected { prev, hint, round } => Body::AppendReply(AppendReply {
                outcome: AppendOutcome::Rejected { prev: prev.into(), hint: hint.into() },
                round: round.into(),
            }),
            WireBody::Heartbeat { commit, round, sent, silence_millis, promise_millis } => {
                Body::Heartbeat(Heartbeat {
                    commit: commit.into(),
                    round: round.into(),
                    sent: sent.into(),
                    silence: Duration::from_millis(silence_millis),
                    promise: match promise_millis {
                        0 => None,
                        millis => Some(Promise::from_millis(millis).ok_or(MessageError::Malformed)?),
                    },
                })
            }
            WireBody::HeartbeatReply { round, verified, promised } => Body::HeartbeatReply(HeartbeatReply {
                round: round.into(),
                verified: verified.map(Into::into),
                promised,
            }),
            WireBody::SnapshotChunk(chunk) => Body::SnapshotChunk(Box::new(chunk.chunk()?)),
            WireBody::LogStart(start) => Body::LogStart(Box::new(start.meta()?)),
            WireBody::SnapshotReply { position, next_offset } => {
                Body::SnapshotReply(SnapshotReply { position: position.into(), next_offset })
            }
            WireBody::Prepare { at_least } => {
                Body::Delegate(Box::new(Delegate::Prepare { at_least: at_least.into() }))
            }
            WireBody::Ready(built) => {
                let built = built.map(|(id, index, bytes)| BuiltSnapshot {
                    id: SnapshotId(id),
                    index: index.into(),
                    bytes,
                });
                if built.is_some_and(|built| built.bytes == 0) {
                    return Err(MessageError::Chunk);
                }
                Body::Delegate(Box::new(Delegate::Ready(built)))
            }
            WireBody::SendChunk { to, chunk } => Body::Delegate(Box::new(Delegate::Send {
                to: ReplicaId(to),
                chunk: Box::new(chunk.chunk()?),
            })),
            WireBody::TimeoutNow { last } => Body::TimeoutNow(TimeoutNow { last: last.into() }),
            WireBody::ReadIndex { boot, number, by_lease } => Body::ReadIndex(ReadIndex {
                id: id(boot, number),
                mode: if by_lease { ReadMode::Lease } else { ReadMode::Index },
            }),
            WireBody::ReadIndexReply { boot, number, index } => {
                Body::ReadIndexReply(ReadIndexReply { id: id(boot, number), index: index.map(Into::into) })
            }
        };
        Ok(Message { from: ReplicaId(self.from), to: ReplicaId(self.to), term, body })
    }
}

impl WireAppend {
    fn of(append: &Append) -> Self {
        let configuration = |entry: &ConfigurationEntry| (entry.index.into(), entry.configuration.encode());
        Self {
            prev: append.prev.into(),
            runs: append.entries.runs.as_slice().iter().copied().map(Into::into).collect(),
            bytes: append.entries.bytes,
            configurations: append.configurations.iter().map(configuration).collect(),
            commit: append.commit.into(),
            round: append.round.into(),
            created: append.created,
            without_payloads: append.without_payloads,
        }
    }

    /// Validates that indexes ascend from `prev`, and terms from its term up to the message's.
    fn append(self, term: Term) -> Result<Append, MessageError> {
        let prev = Position::from(self.prev);
        let (mut runs, mut before) = (TermRuns::default(), prev);
        for run in self.runs.into_iter().map(Position::from) {
            let new_term = runs.is_empty() || run.term > before.term;
            let ascends = run.index > before.index && run.term >= before.term && run.term <= term;
            if !ascends || !new_term || !runs.push(run) {
                return Err(MessageError::Entries);
            }
            before = run;
        }
        if before.index.0 - prev.index.0 > APPEND_ENTRIES_MAX {
            return Err(MessageError::Entries);
        }
        let mut last = prev.index;
        let mut configurations = Vec::with_capacity(self.configurations.len().min(8));
        for (index, bytes) in self.configurations {
            let index = Index::from(index);
            if index <= last || index > before.index {
                return Err(MessageError::Entries);
            }
            configurations.push(ConfigurationEntry { index, configuration: Configuration::decode(&bytes)? });
            last = index;
        }
        Ok(Append {
            prev,
            entries: EntryRange { first: prev.index.next(), bytes: self.bytes, runs },
            configurations: configurations.into(),
            commit: self.commit.into(),
            round: self.round.into(),
            created: self.created,
            without_payloads: self.without_payloads,
        })
    }
}

impl WireSnapshotMeta {
    fn of(meta: &SnapshotMeta) -> Self {
        Self { position: meta.position.into(), configuration: meta.configuration.encode() }
    }

    fn meta(self) -> Result<SnapshotMeta, MessageError> {
        let configuration = Configuration::decode(&self.configuration)?;
        Ok(SnapshotMeta { position: self.position.into(), configuration })
    }
}

impl WireChunk {
    fn of(chunk: &SnapshotChunk) -> Self {
        let SnapshotDescriptor { id, meta, bytes } = &chunk.snapshot;
        Self {
            id: id.0,
            start: WireSnapshotMeta::of(meta),
            total: *bytes,
            offset: chunk.offset,
            length: chunk.length,
            delegated: chunk.delegated,
        }
    }

    fn chunk(self) -> Result<SnapshotChunk, MessageError> {
        let Self { id, start, total, offset, length, delegated } = self;
        let fits = (1..=SNAPSHOT_CHUNK_BYTES).contains(&length)
            && offset.checked_add(length).is_some_and(|end| end <= total);
        if !fits {
            return Err(MessageError::Chunk);
        }
        let snapshot = SnapshotDescriptor { id: SnapshotId(id), meta: start.meta()?, bytes: total };
        Ok(SnapshotChunk { snapshot, offset, length, delegated })
    }
}

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::wildcard_imports, reason = "test code")]
pub mod testing;
#[cfg(test)]
mod tests;
