//! What replicas of one group say to each other.
//!
//! Messages carry log metadata only. For an [`Append`] that leaves, the embedder gathers the
//! payloads of its range from the log; for one that arrives, it keeps them under a
//! [`PayloadId`](super::PayloadId) until the outputs are drained, or longer where one of these names it.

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
    /// Who says it.
    pub from: ReplicaId,
    /// To whom.
    pub to: ReplicaId,
    /// The sender's current term.
    pub term: Term,
    /// What is said.
    pub body: Body,
}

// Messages are copied from queue to queue: up to this size compilers do it in place.
const _: () = assert!(size_of::<Message>() <= 128);

/// What is said.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// A candidate asks for a vote, or whether it would get one.
    RequestVote(RequestVote),
    /// The answer to a [`RequestVote`].
    RequestVoteReply(RequestVoteReply),
    /// A leader extends a follower's log.
    Append(Append),
    /// The answer to an [`Append`], given once what it accepts is durable.
    AppendReply(AppendReply),
    /// A leader is alive and asks whether it still leads.
    Heartbeat(Heartbeat),
    /// The answer to a [`Heartbeat`].
    HeartbeatReply(HeartbeatReply),
    /// A chunk of a snapshot.
    SnapshotChunk(Box<SnapshotChunk>),
    /// A leader tells a witness where the log begins. That is all the state it needs.
    LogStart(Box<SnapshotMeta>),
    /// How much of a snapshot has arrived.
    SnapshotReply(SnapshotReply),
    /// A leader and one of its followers, which is to send another one the state in its place.
    Delegate(Box<Delegate>),
    /// A leader wants a voter to take over.
    TimeoutNow(TimeoutNow),
    /// A follower wants to read.
    ReadIndex(ReadIndex),
    /// The answer to a [`ReadIndex`].
    ReadIndexReply(ReadIndexReply),
}

/// Whether a ballot counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VoteKind {
    /// A pre-vote (Raft thesis, section 9.6): changes nobody's term or vote.
    PreVote,
    /// The election itself.
    Vote,
}

/// Why a candidate stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CampaignReason {
    /// It has not heard of a leader for too long.
    LeaderLost,
    /// The leader wants it to take over: voters that have a leader listen, too.
    Transfer,
}

/// A candidate asks for a vote (Raft paper, figure 2: RequestVote).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVote {
    /// Whether it counts.
    pub ballot: VoteKind,
    /// The term the candidate would lead: its own for a real ballot, one more for a pre-vote.
    pub campaign_term: Term,
    /// The last entry of the candidate's log.
    pub last: Position,
    /// Why it stands. A pre-vote is never asked for by a leader.
    pub reason: CampaignReason,
}

/// The answer to a [`RequestVote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestVoteReply {
    /// The ballot answered.
    pub ballot: VoteKind,
    /// The campaign answered: a reply to an earlier one counts for nothing.
    pub campaign_term: Term,
    /// Whether the vote is given.
    pub granted: bool,
}

/// A leader extends a follower's log (Raft paper, figure 2: AppendEntries).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    /// The entry just before the first one sent.
    pub prev: Position,
    /// The entries sent; none where the message only probes.
    pub entries: EntryRange,
    /// Configurations among the entries, in order. Left empty by the core when it sends: the
    /// embedder decodes them from the payloads when it receives.
    pub configurations: Configurations,
    /// The leader's commit index.
    pub commit: Index,
    /// The leader's read round at the time of sending.
    pub round: Round,
    /// The last of the entries was certainly not created before: unix nanoseconds, where the log is the lease and its
    /// leader knows bounds of wall time.
    pub created: Option<NonZeroU64>,
    /// To a witness: the embedder leaves out the payloads of all entries but configurations.
    pub without_payloads: bool,
}

/// Configurations among the entries of a message. Nearly always there are none, and a message that is copied often is
/// small then.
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

/// A range of entries by their metadata. Empty where `runs` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct EntryRange {
    /// Index of the first entry.
    pub first: Index,
    /// Payload bytes of all of them, at most: the core counts whole runs.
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

    /// How many entries.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.last().map_or(0, |last| last.index.0 + 1 - self.first.0)
    }
}

/// The answer to an [`Append`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendReply {
    /// What became of it.
    pub outcome: AppendOutcome,
    /// The round of the message answered.
    pub round: Round,
}

/// What became of an [`Append`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// Every entry up to this index equals the leader's and is durable at the follower.
    Accepted(Index),
    /// The follower does not hold the entry before the first one sent.
    Rejected {
        /// The index that did not match: tells which message is answered.
        prev: Index,
        /// The follower's last entry that may match: not above `prev`, of no later term.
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

/// A leader is alive. Coalesced per peer by `multiraft`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The leader's commit index.
    pub commit: Index,
    /// The read round this heartbeat confirms.
    pub round: Round,
    /// The last index sent to this follower: one that holds less has lost a message.
    pub sent: Index,
    /// How much longer than usual the silence after this heartbeat will be: zero unless the group hibernates.
    pub silence: Duration,
    /// What the leader asks for, where it keeps a lease.
    pub promise: Option<Promise>,
}

/// The answer to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// The round confirmed.
    pub round: Round,
    /// The last index known to equal the leader's, durable or not; none while nothing is verified.
    pub verified: Option<Index>,
    /// Whether the promise that the heartbeat asked for was given.
    pub promised: bool,
}

/// A chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotChunk {
    /// The snapshot it is part of.
    pub snapshot: SnapshotDescriptor,
    /// Where the part begins.
    pub offset: u64,
    /// How long it is.
    pub length: u64,
    /// A follower sends it in the leader's place: that proves nothing about who leads.
    pub delegated: bool,
}

impl SnapshotChunk {
    /// Where it ends.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.length)
    }
}

/// How a follower sends another one the state, so that the leader need not.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Delegate {
    /// The leader wants a snapshot to be ready, at any index from this one on.
    Prepare {
        /// The first index that is of use.
        at_least: Index,
    },
    /// The follower's answer: the snapshot it has, or that it can have none.
    Ready(Option<BuiltSnapshot>),
    /// The leader wants a part of it sent.
    Send {
        /// To whom.
        to: ReplicaId,
        /// The part, under the name that the follower gave to the snapshot.
        chunk: Box<SnapshotChunk>,
    },
}

/// How much of a snapshot has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotReply {
    /// The snapshot's place in the log.
    pub position: Position,
    /// Every byte before this one is stored.
    pub next_offset: u64,
}

/// A leader wants a voter to stand for election at once (thesis, section 3.10: TimeoutNow).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeoutNow {
    /// The leader's last entry: one whose log ends elsewhere lets it be.
    pub last: Position,
}

/// Names a question of a follower to its leader. No two have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndexId {
    /// The life of the follower's process.
    pub boot: BootEpoch,
    /// Its place among the questions of that life.
    pub number: u64,
}

/// A follower asks at which index linearizable reads may be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndex {
    /// The question.
    pub question: ReadIndexId,
    /// What the answer may rest on.
    pub mode: ReadMode,
}

/// The answer to a [`ReadIndex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadIndexReply {
    /// The question answered.
    pub question: ReadIndexId,
    /// The index; none where the one who was asked does not lead, or takes no more reads now.
    pub index: Option<Index>,
}
