//! What happened, event by event: as a hash, always, and as lines to read, where somebody does.

use std::hash::{Hash, Hasher};

use kotoba_db_cluster::raft::{GroupId, Term};
use serde::Serialize;

use crate::{history::TrueTime, stream_hash::StreamHash};

/// Something a person may want to see.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Line {
    /// When.
    pub at: TrueTime,
    /// What kind of thing it is.
    pub kind: Kind,
    /// The host it happened to, where it happened to one.
    pub host: Option<u32>,
    /// The host a message came from.
    pub from: Option<u32>,
    /// When that message was sent.
    pub sent: Option<TrueTime>,
    /// What a picture needs to know of it besides.
    pub detail: Detail,
    /// In words.
    pub text: String,
}

/// What a picture of a run needs to know of a line.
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
        /// The group, where it is about one.
        group: Option<GroupId>,
        /// The term of its sender.
        term: Term,
        /// What it says.
        of: MessageKind,
    },
    /// The host's process runs from now on.
    Started,
    /// It does not run any more.
    Killed,
    /// It stands still until then.
    Paused(TrueTime),
    /// The host lost its data directory.
    Wiped,
    /// A link from one host to another is in this state from now on.
    Link(u32, u32, LinkCondition),
}

impl Detail {
    /// What a message says, where the line is about one.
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
    /// Follows, or waits for a leader.
    Follower,
    /// Asks whether it would win.
    PreVote,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Stopped after a failed write.
    Faulted,
    /// Follows without a vote.
    Learner,
}

/// What a message says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum MessageKind {
    /// A vote is asked for.
    RequestVote,
    /// A vote is given or refused.
    RequestVoteReply,
    /// A log is extended.
    Append,
    /// An append is answered.
    AppendReply,
    /// A leader is alive.
    Heartbeat,
    /// A heartbeat is answered.
    HeartbeatReply,
    /// A part of a snapshot.
    SnapshotChunk,
    /// A part of a snapshot is answered.
    SnapshotReply,
    /// A follower wants to read.
    ReadIndex,
    /// A follower is told at which index.
    ReadIndexReply,
    /// Heartbeats and answers to heartbeats of several groups.
    Heartbeats,
    /// A leader wants another to take over.
    TimeoutNow,
}

/// How much a message tells of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Somebody is alive. There are many.
    Light,
    /// Somebody works: entries, reads.
    Usual,
    /// Somebody may lead, or hold another state, from now on.
    Heavy,
}

impl MessageKind {
    /// How much it tells of a run.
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

/// What a link does, as it is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum LinkCondition {
    /// Lets everything through.
    Open,
    /// Loses everything.
    Cut,
    /// Holds everything.
    Clogged,
}

/// What kind of thing happened.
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
    /// Members changed.
    Members,
    /// A snapshot was built, received, installed.
    Snapshot,
    /// A client asked or was answered.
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

    /// An event happened.
    pub(crate) fn event(&mut self, at: TrueTime, host: u32, what: &impl Hash) {
        self.events += 1;
        self.hasher.write_u64(at);
        self.hasher.write_u32(host);
        what.hash(&mut self.hasher);
    }

    /// Whether lines are kept: only then is it worth to make one.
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
