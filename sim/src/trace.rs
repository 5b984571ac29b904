//! The event trace of a run: always hashed, and kept as readable lines on request.

use std::hash::{Hash, Hasher};

use kotoba_db_cluster::raft::{GroupId, Term};
use serde::Serialize;

use crate::{history::TrueTime, stream_hash::StreamHash};

/// One readable event.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Line {
    /// The time of the event.
    pub at: TrueTime,
    /// The kind of event.
    pub kind: Kind,
    /// The host on which it happened, if any.
    pub host: Option<u32>,
    /// The host a message came from.
    pub from: Option<u32>,
    /// When that message was sent.
    pub sent: Option<TrueTime>,
    /// Structured data for the report's timeline.
    pub detail: Detail,
    /// A description.
    pub text: String,
}

/// The data of a line that the report's timeline needs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum Detail {
    /// Nothing.
    None,
    /// A replica of this group on the line's host has this role from now on.
    Role {
        /// The group.
        group: GroupId,
        /// The role.
        role: Role,
        /// Its term.
        term: Term,
    },
    /// A message, or several of a kind.
    Message {
        /// The group, if the message is for a single one.
        group: Option<GroupId>,
        /// The term of its sender.
        term: Term,
        /// The type of message.
        of: MessageKind,
    },
    /// The host's process started.
    Started,
    /// The process was killed.
    Killed,
    /// The process is paused until this time.
    Paused(TrueTime),
    /// The host lost its data directory.
    Wiped,
    /// A link from one host to another is in this state from now on.
    Link(u32, u32, LinkCondition),
}

impl Detail {
    /// The type of message, if the line is about one.
    #[must_use]
    pub const fn message(&self) -> Option<MessageKind> {
        match self {
            Self::Message { of, .. } => Some(*of),
            Self::None
            | Self::Role { .. }
            | Self::Started
            | Self::Killed
            | Self::Paused(_)
            | Self::Wiped
            | Self::Link(..) => None,
        }
    }
}

/// A role, as it is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum Role {
    /// A follower, with or without a leader.
    Follower,
    /// A pre-candidate.
    PreVote,
    /// A candidate.
    Candidate,
    /// The leader.
    Leader,
    /// Stopped after a failed write.
    Faulted,
    /// A non-voting follower.
    Learner,
}

/// The type of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum MessageKind {
    /// A vote request.
    RequestVote,
    /// The reply to a vote request.
    RequestVoteReply,
    /// Entries to append.
    Append,
    /// The reply to an append.
    AppendReply,
    /// A leader's heartbeat.
    Heartbeat,
    /// The reply to a heartbeat.
    HeartbeatReply,
    /// A snapshot chunk.
    SnapshotChunk,
    /// The reply to a snapshot chunk.
    SnapshotReply,
    /// A follower's request for a read index.
    ReadIndex,
    /// The leader's reply with the read index.
    ReadIndexReply,
    /// Coalesced heartbeats and heartbeat replies of several groups.
    Heartbeats,
    /// A leader's request that its transfer target campaign now.
    TimeoutNow,
}

/// How significant a message is to the reader of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Liveness traffic, which is plentiful.
    Light,
    /// Regular work: entries and reads.
    Usual,
    /// Messages that may change the leader or replace a state.
    Heavy,
}

impl MessageKind {
    /// How significant this type of message is.
    #[must_use]
    pub const fn weight(self) -> Weight {
        match self {
            Self::Heartbeat | Self::HeartbeatReply | Self::Heartbeats => Weight::Light,
            Self::Append | Self::AppendReply | Self::ReadIndex | Self::ReadIndexReply => Weight::Usual,
            Self::RequestVote
            | Self::RequestVoteReply
            | Self::SnapshotChunk
            | Self::SnapshotReply
            | Self::TimeoutNow => Weight::Heavy,
        }
    }
}

/// The state of a link, as it is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum LinkCondition {
    /// Delivers all messages.
    Open,
    /// Drops all messages.
    Cut,
    /// Holds back all messages.
    Clogged,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A message arrived.
    Message,
    /// A message was lost.
    Lost,
    /// A link changed.
    Link,
    /// A replica changed its role.
    Role,
    /// Entries were committed.
    Commit,
    /// A disk did something.
    Disk,
    /// A process was started, killed, paused.
    Process,
    /// A fault of network, disk or clock began or ended.
    Fault,
    /// The membership changed.
    Members,
    /// A snapshot was built, received, installed.
    Snapshot,
    /// A client sent a request or received a reply.
    Client,
    /// The run entered another phase.
    Phase,
    /// A check failed.
    Violation,
}

/// A run's trace.
#[derive(Clone)]
pub struct Trace {
    hasher: StreamHash,
    events: u64,
    lines: Option<Vec<Line>>,
}

impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trace").field("events", &self.events).finish_non_exhaustive()
    }
}

impl Trace {
    /// A trace that only hashes.
    #[must_use]
    pub fn hashing() -> Self {
        Self { hasher: StreamHash::default(), events: 0, lines: None }
    }

    /// A trace that keeps lines too.
    #[must_use]
    pub fn reading() -> Self {
        Self { lines: Some(Vec::new()), ..Self::hashing() }
    }

    /// Adds an event to the hash.
    pub(crate) fn event(&mut self, at: TrueTime, host: u32, what: &impl Hash) {
        self.events += 1;
        self.hasher.write_u64(at);
        self.hasher.write_u32(host);
        what.hash(&mut self.hasher);
    }

    /// Whether lines are kept, and so worth formatting.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.lines.is_some()
    }

    /// Adds a line.
    pub(crate) fn line(&mut self, line: Line) {
        if let Some(lines) = &mut self.lines {
            lines.push(line);
        }
    }

    /// Adds a line that is only text, if the trace is read.
    #[cfg(not(madsim))]
    pub(crate) fn note(&mut self, at: TrueTime, host: u32, kind: Kind, text: std::fmt::Arguments<'_>) {
        if self.is_read() {
            let (host, text) = (Some(host), text.to_string());
            self.line(Line { at, kind, host, from: None, sent: None, detail: Detail::None, text });
        }
    }

    /// Events so far.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The hash of all events so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hasher.finish()
    }

    /// The lines.
    #[must_use]
    pub fn lines(&self) -> &[Line] {
        self.lines.as_deref().unwrap_or_default()
    }
}
