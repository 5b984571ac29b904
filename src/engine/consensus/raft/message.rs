//! The Raft RPCs, as one-way messages between the replicas of a group.
//!
//! Messages carry only log metadata. For an outgoing [`Append`] the embedder reads the payloads from the log. For an incoming one
//! it keeps them under a [`PayloadId`](super::PayloadId) until the outputs are drained, or longer if an output refers to it.

use alloc::{boxed::Box, vec::Vec};
use core::{fmt, num::NonZeroU64, ops::Deref, time::Duration};

use super::{
    configuration::ConfigurationEntry,
    contract::{BuiltSnapshot, ReadMode},
    log::TermRuns,
    snapshot::{SnapshotDescriptor, SnapshotMeta},
    types::{BootEpoch, Index, Position, Promise, ReplicaId, Round, Term},
};

/// One message between two replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender.
    pub from: ReplicaId,
    /// The recipient.
    pub to: ReplicaId,
    /// The sender's current term.
    pub term: Term,
    /// The request or reply.
    pub body: Body,
}

// Messages move from queue to queue, and compilers inline copies up to this size.
const _: () = assert!(size_of::<Message>() <= 128);

/// The request or reply in a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// A candidate requests a vote or a pre-vote.
    RequestVote(RequestVote),
    /// The reply to a [`RequestVote`].
    RequestVoteReply(RequestVoteReply),
    /// AppendEntries: a leader replicates entries to a follower.
    Append(Append),
    /// The reply to an [`Append`]. An acceptance is sent only once the entries are durable.
    AppendReply(AppendReply),
    /// A leader maintains and confirms its leadership.
    Heartbeat(Heartbeat),
    /// The reply to a [`Heartbeat`].
    HeartbeatReply(HeartbeatReply),
    /// InstallSnapshot: one chunk of a snapshot.
    SnapshotChunk(Box<SnapshotChunk>),
    /// InstallSnapshot for a witness, which needs only the snapshot's metadata.
    LogStart(Box<SnapshotMeta>),
    /// The reply to a [`SnapshotChunk`].
    SnapshotReply(SnapshotReply),
    /// A leader delegates a snapshot transfer to a follower, or that follower replies.
    Delegate(Box<Delegate>),
    /// A leader transfers leadership to a voter.
    TimeoutNow(TimeoutNow),
    /// A follower requests a read index.
    ReadIndex(ReadIndex),
    /// The reply to a [`ReadIndex`].
    ReadIndexReply(ReadIndexReply),
}

/// The phase of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VoteKind {
    /// A pre-vote (Raft thesis, section 9.6), which changes no replica's term or vote.
    PreVote,
    /// The real vote.
    Vote,
}

/// Why a candidate campaigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CampaignReason {
    /// The candidate has no leader, usually because its election timeout elapsed.
    LeaderLost,
    /// The leader sent [`TimeoutNow`]. Voters consider the request even if they have a live leader.
    Transfer,
}

/// A candidate requests a vote (Raft paper, figure 2: RequestVote).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVote {
    /// Pre-vote or real vote.
    pub ballot: VoteKind,
    /// The term that the candidate would lead: its current term for a real vote, the next one for a pre-vote.
    pub campaign_term: Term,
    /// The candidate's last entry (`lastLogIndex`, `lastLogTerm`).
    pub last: Position,
    /// Why the candidate campaigns. A leadership transfer has no pre-vote.
    pub reason: CampaignReason,
}

/// The reply to a [`RequestVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVoteReply {
    /// The kind of the request.
    pub ballot: VoteKind,
    /// The request's campaign term. The candidate ignores replies to an earlier campaign.
    pub campaign_term: Term,
    /// Whether the vote is granted (`voteGranted`).
    pub granted: bool,
}

/// A leader replicates entries to a follower (Raft paper, figure 2: AppendEntries).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    /// The entry that precedes `entries`, for the consistency check (`prevLogIndex`, `prevLogTerm`).
    pub prev: Position,
    /// The entries, which a probe may lack.
    pub entries: EntryRange,
    /// The configuration entries among them, in order. The sending core leaves this empty, and the receiving embedder decodes it
    /// from the payloads.
    pub configurations: Configurations,
    /// The leader's commit index (`leaderCommit`).
    pub commit: Index,
    /// The leader's current heartbeat round.
    pub round: Round,
    /// A lower bound on the last entry's creation time, in Unix nanoseconds. Set if the log is the lease and wall time is bounded.
    pub created: Option<NonZeroU64>,
    /// Set for a witness: the embedder omits all payloads except configurations.
    pub without_payloads: bool,
}

/// The configuration entries of an [`Append`]. There are rarely any, so they are boxed to keep the message small.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
#[expect(clippy::box_collection, reason = "a single word")]
pub struct Configurations(Option<Box<Vec<ConfigurationEntry>>>);

impl Deref for Configurations {
    type Target = [ConfigurationEntry];

    #[inline]
    fn deref(&self) -> &[ConfigurationEntry] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

impl From<Vec<ConfigurationEntry>> for Configurations {
    fn from(entries: Vec<ConfigurationEntry>) -> Self {
        Self(Some(entries).filter(|entries| !entries.is_empty()).map(Box::new))
    }
}

/// The metadata of consecutive entries. Empty if `runs` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct EntryRange {
    /// Index of the first entry.
    pub first: Index,
    /// An upper bound on their payload bytes: the core counts whole runs.
    pub bytes: u64,
    /// The terms of the entries; the last run ends at the last entry.
    pub runs: TermRuns,
}

impl EntryRange {
    /// Whether there is no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Position of the last entry.
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        self.runs.last()
    }

    /// The number of entries.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.last().map_or(0, |last| last.index.0 + 1 - self.first.0)
    }
}

/// The reply to an [`Append`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendReply {
    /// Acceptance or rejection (`success`).
    pub outcome: AppendOutcome,
    /// The latest round that the follower has seen.
    pub round: Round,
}

/// The result of an [`Append`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The follower's log matches the leader's up to this index, and is durable that far.
    Accepted(Index),
    /// The consistency check failed: the follower's log does not contain [`Append::prev`].
    Rejected {
        /// The index that did not match, which identifies the rejected append.
        prev: Index,
        /// The follower's last entry that may match: at or before `prev`, and of no later term. The leader backtracks to it.
        hint: Position,
    },
}

impl fmt::Debug for AppendOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(index) => write!(f, "accepted {index}"),
            Self::Rejected { prev, hint } => write!(f, "rejected {prev} hint {hint}"),
        }
    }
}

/// The periodic empty AppendEntries of the paper, without a consistency check. `multiraft` coalesces heartbeats per peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The leader's commit index.
    pub commit: Index,
    /// The round that this heartbeat begins.
    pub round: Round,
    /// The last index sent to this follower. A follower that holds less has missed a message.
    pub sent: Index,
    /// The extra delay before the next heartbeat: zero unless the group hibernates.
    pub silence: Duration,
    /// The lease promise that the leader requests, if it maintains a lease.
    pub promise: Option<Promise>,
}

/// The reply to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// The round confirmed.
    pub round: Round,
    /// The last index known to match the leader's log, durable or not. `None` until an append or a snapshot has established one.
    pub verified: Option<Index>,
    /// Whether the follower gave the requested lease promise.
    pub promised: bool,
}

/// A chunk of a snapshot (Raft paper, figure 13: InstallSnapshot).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotChunk {
    /// The snapshot that the chunk belongs to.
    pub snapshot: SnapshotDescriptor,
    /// The chunk's byte offset in the snapshot.
    pub offset: u64,
    /// The chunk's length in bytes.
    pub length: u64,
    /// Whether a follower sends the chunk on the leader's behalf. The recipient must not take that sender for the leader.
    pub delegated: bool,
}

impl SnapshotChunk {
    /// The offset just past the chunk.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.length)
    }
}

/// The messages by which a leader has one follower send a snapshot to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Delegate {
    /// The leader asks the delegate to have a snapshot ready.
    Prepare {
        /// The lowest acceptable snapshot index.
        at_least: Index,
    },
    /// The delegate replies with its snapshot, or with `None` if it cannot provide one.
    Ready(Option<BuiltSnapshot>),
    /// The leader asks the delegate to send a chunk.
    Send {
        /// The chunk's recipient.
        to: ReplicaId,
        /// The chunk, under the delegate's id for the snapshot.
        chunk: Box<SnapshotChunk>,
    },
}

/// A follower reports how much of a snapshot it has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotReply {
    /// The snapshot's last included entry.
    pub position: Position,
    /// Every byte before this one is stored.
    pub next_offset: u64,
}

/// A leader tells a voter to start an election at once (thesis, section 3.10: TimeoutNow).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeoutNow {
    /// The leader's last entry. A voter whose log ends elsewhere ignores the message.
    pub last: Position,
}

/// Identifies a follower's [`ReadIndex`] request, uniquely across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndexId {
    /// The follower's incarnation.
    pub boot: BootEpoch,
    /// The request's sequence number within that incarnation.
    pub number: u64,
}

/// A follower asks the leader for an index at which it may serve linearizable reads (thesis, section 6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndex {
    /// The request's id.
    pub id: ReadIndexId,
    /// How the leader may confirm its leadership.
    pub mode: ReadMode,
}

/// The reply to a [`ReadIndex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndexReply {
    /// The request's id.
    pub id: ReadIndexId,
    /// The read index, or `None` if the sender is not the leader or has too many reads waiting.
    pub index: Option<Index>,
}
