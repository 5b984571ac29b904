//! What goes into a replica and what comes out. The head of [`raft`](super) has the one rule about it.

use alloc::boxed::Box;
use core::fmt;

use super::{
    configuration::{Configuration, ConfigurationChange, ConfigurationError},
    message::{EntryRange, Message, SnapshotChunk},
    snapshot::SnapshotMeta,
    types::{HardState, Index, PayloadId, Position, ReadId, ReplicaId, SnapshotId, Term, WriteToken},
};

/// Something that happened. After each, drain the outputs to `None`; the head of this module has the whole contract.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Time passed. Due whenever [`Replica::deadline`](super::Replica::deadline) has been reached.
    Tick,
    /// A message arrived. Anything may be in it: what is not well formed is counted and dropped. Of an
    /// [`Append`](super::Append), [`configurations`](super::Append::configurations) must have been filled in.
    Message {
        /// The message.
        message: Message,
        /// Where its payloads are kept, for a message that has entries or a chunk.
        payload: Option<PayloadId>,
    },
    /// Append these entries, if this replica leads. Answered by [`Output::Proposed`] or
    /// [`Output::ProposalRefused`] in the same drain.
    Propose(Proposal),
    /// Change the members, if this replica leads. Answered like a proposal; done when
    /// [`Status`](super::Status) tells a configuration that is committed and not joint.
    Reconfigure {
        /// The change.
        change: ConfigurationChange,
        /// The embedder's name for the request.
        payload: PayloadId,
    },
    /// Ask for an index that a linearizable read may be served at. A replica that follows a leader asks that
    /// one, and the read is served here. Answered by [`Output::ReadReady`], [`Output::ReadInherited`] or
    /// [`Output::ReadRefused`], at once or later.
    Read {
        /// The embedder's name for the read.
        read: ReadId,
        /// What the answer may rest on.
        mode: ReadMode,
    },
    /// A write is durable, or failed for ever. Never reported for a write that may still happen.
    Persisted {
        /// The write. An unknown or repeated token changes nothing.
        token: WriteToken,
        /// Whether it is on disk.
        result: Result<(), WriteFault>,
    },
    /// The state machine has applied every entry up to this one. Need not be said of each: a snapshot for others is
    /// asked for only from one that has applied what the snapshot must hold.
    Applied(Index),
    /// The state machine has applied every entry up to this one, and its effect is durable: the log may forget
    /// them. Answered by [`Output::Purge`] where anything can go.
    Compact {
        /// The last entry that may go.
        index: Index,
        /// Payload bytes that may stay for followers that are behind, so that they need no snapshot. Whoever
        /// has little room on its disk says zero. More may stay for a follower that answers: a gibibyte while a snapshot is
        /// built for it, and behind one that is on its way four times its size, or what one window holds. It would need
        /// another one at once.
        keep_bytes: u64,
        /// Payload bytes that stay at most, whoever needs them: `u64::MAX`, but for one whose disk is about to be full.
        /// A follower that is being sent a snapshot may then need another one.
        most_bytes: u64,
    },
    /// A snapshot that [`Output::BuildSnapshot`] asked for is ready, or could not be built.
    SnapshotBuilt(Option<BuiltSnapshot>),
    /// A chunk that [`Output::StoreChunk`] named is stored; stored chunks need not be durable
    /// until the write that installs the snapshot is.
    ChunkStored {
        /// The snapshot's place in the log.
        position: Position,
        /// Every byte before this one is stored.
        next_offset: u64,
    },
    /// A chunk or a whole snapshot that was received turned out to be damaged or could not be stored.
    SnapshotDamaged(Position),
    /// Entries of a message, or a chunk of a snapshot, could not be read: the message was not sent.
    GatherFailed {
        /// The replica the message was for.
        to: ReplicaId,
        /// The first entry that is missing, or the snapshot's own index.
        index: Index,
    },
    /// A connection to this replica's node was closed: a hint that it may be dead.
    Unreachable(ReplicaId),
    /// Start an election without waiting, if nobody leads.
    Campaign,
    /// Hand leadership over to this voter, or to the best one there is, if this replica leads. It takes
    /// no proposals meanwhile. Answered by [`Output::TransferRefused`] in the same drain, or by
    /// [`Output::TransferEnded`] within an election time-out and a heartbeat.
    TransferLeadership(Option<ReplicaId>),
    /// The disk has no room (`true`), or has room again. A leader without room hands over, as for
    /// [`Input::TransferLeadership`], and steps down where nobody takes over; until there is room the replica does not
    /// stand for election. Writes already asked for stay outstanding until they are done.
    DiskFull(bool),
}

/// What the index of a linearizable read rests on. Each read may choose anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum ReadMode {
    /// A majority confirms, in a round that begins after the read was asked for, that the leader still leads.
    /// No clock matters.
    #[default]
    Index,
    /// The leader's lease: nobody is asked while it lasts. Rests on the bound on clock drift in
    /// [`LeaseTerms`](super::LeaseTerms); where the leader has none, or no lease yet, the read is confirmed like
    /// any other.
    Lease,
}

/// Entries to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Proposal {
    /// How many; at least one.
    pub count: u32,
    /// Payload bytes of all of them.
    pub bytes: u64,
    /// Where the payloads are kept.
    pub payload: PayloadId,
}

/// A snapshot the embedder built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BuiltSnapshot {
    /// The embedder's name for it.
    pub id: SnapshotId,
    /// The last entry it holds the effect of.
    pub index: Index,
    /// Its length in bytes; never zero.
    pub bytes: u64,
}

/// Something to do.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Make this durable, after every write emitted before it, then report its token.
    Write(WritePlan),
    /// Send this message; it may be lost.
    Send(Message),
    /// Every entry up to this one is committed, and durable here: apply those not yet applied, in
    /// order. Not emitted between a write that installs a snapshot and its `Persisted`.
    Commit(Index),
    /// The proposal was appended; it is committed once `Commit` reaches `last` while the entry
    /// there still has this term.
    Proposed {
        /// The proposal.
        payload: PayloadId,
        /// Index of its first entry.
        first: Index,
        /// Position of its last entry.
        last: Position,
    },
    /// The proposal was not appended: nothing changed, and proposing again is safe.
    ProposalRefused {
        /// The proposal.
        payload: PayloadId,
        /// Why.
        reason: Refusal,
    },
    /// The read may be served from any state that includes this index.
    ReadReady {
        /// The read.
        read: ReadId,
        /// The index the state must include.
        index: Index,
    },
    /// A new leader can serve the read from any state that includes `index`, unless it touches what an entry in
    /// `limbo` changes: then ask again. Only where the log is the lease ([`LeaseKind::Log`](super::LeaseKind::Log))
    /// and wall time is bounded.
    ReadInherited {
        /// The read.
        read: ReadId,
        /// The index the state must include.
        index: Index,
        /// Entries that may be committed, or not.
        limbo: Limbo,
    },
    /// The read cannot be confirmed here: ask again, elsewhere where a leader is named.
    ReadRefused {
        /// The read.
        read: ReadId,
        /// Why.
        reason: Refusal,
    },
    /// Leadership is not handed over: nothing was begun.
    TransferRefused(Refusal),
    /// Handing leadership over came to an end: what was asked for, or what a leader that was removed does by itself.
    TransferEnded(TransferOutcome),
    /// The role, the term or the known leader changed.
    RoleChanged(RoleReport),
    /// The members changed: by an appended entry, a truncated one, or a snapshot.
    Members(Configuration),
    /// The log up to this position is no longer needed.
    Purge(Box<SnapshotMeta>),
    /// Build a snapshot of the state machine at any index from this one on.
    BuildSnapshot {
        /// The first index that is of use.
        at_least: Index,
    },
    /// Store a chunk that arrived. A chunk at offset 0 begins its snapshot anew.
    StoreChunk {
        /// The chunk.
        chunk: Box<SnapshotChunk>,
        /// Where its bytes are kept.
        payload: PayloadId,
    },
    /// The replica stopped for good: a write failed. It can only be recovered from its disk.
    Faulted(WriteFault),
}

const _: () = assert!(size_of::<Output>() <= 128, "as small as a message");

/// Entries of which a new leader does not know whether earlier ones have committed them; never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limbo {
    /// The first of them.
    pub first: Index,
    /// The last.
    pub last: Index,
}

/// One atomic unit of durable change, totally ordered among the writes of its replica.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WritePlan {
    /// To be reported when all of it is durable.
    pub token: WriteToken,
    /// A new term or vote.
    pub hard_state: Option<Box<HardState>>,
    /// A received snapshot takes the place of the log up to its position. Entries behind it stay
    /// only where `truncate_from` leaves them.
    pub install: Option<Box<SnapshotMeta>>,
    /// Entries from this index on are void, before `append` adds others.
    pub truncate_from: Option<Index>,
    /// Entries to add at the end.
    pub append: Option<AppendPlan>,
}

/// Entries to add to the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AppendPlan {
    /// Their metadata.
    pub range: EntryRange,
    /// Where their bytes come from.
    pub source: EntrySource,
}

/// Where the bytes of appended entries come from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum EntrySource {
    /// Payloads the embedder holds. A received message may begin before the range: entries below
    /// `range.first` are already in the log and skipped.
    Payload(PayloadId),
    /// One entry without payload, which a new leader commits to learn what is committed.
    Empty,
    /// One entry that holds this configuration, encoded by [`Configuration::encode`].
    Configuration(Box<Configuration>),
}

/// Who this replica is in its group now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RoleReport {
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The leader it knows of in that term.
    pub leader: Option<ReplicaId>,
}

/// A role by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleKind {
    /// Follows a leader or waits for one. Learners are followers that are not voters.
    Follower,
    /// Asks whether it would win an election.
    PreCandidate,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Stopped after a failed write.
    Faulted,
}

/// How handing leadership over ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransferOutcome {
    /// This replica no longer leads: the one that was chosen, or another, leads a later term or will soon.
    SteppedDown,
    /// Nobody took over in time: this replica leads on, and takes proposals again.
    TimedOut,
}

/// Why a request was refused. State is unchanged in every case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// Another replica leads, or none is known to.
    NotLeader(Option<ReplicaId>),
    /// A bound was reached; try again later.
    Busy(BusyReason),
    /// This leadership ended before a read was confirmed. Of a proposal that was appended nothing is said: it may still
    /// be committed.
    LeadershipLost,
    /// The proposal has no entries, more of them or more bytes than [`Limits`](super::Limits) allows in one message, or one
    /// entry of more bytes than may be uncommitted.
    Malformed,
    /// The change of members is not possible as asked.
    Reconfiguration(ReconfigurationRefusal),
    /// Leadership cannot be handed over: the one named is no other voter, or no other voter has caught up.
    NoSuccessor,
    /// The replica is faulted.
    Faulted,
}

/// Which bound was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BusyReason {
    /// Too many bytes are appended and not yet committed.
    UncommittedBytes,
    /// Too many writes are not yet durable.
    WritesOutstanding,
    /// Too many reads wait for a round.
    ReadsWaiting,
    /// Leadership is being handed over: ask again soon, whoever leads then.
    LeadershipTransfer,
}

/// Why members cannot be changed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReconfigurationRefusal {
    /// An earlier change is not committed yet.
    InProgress,
    /// The leader has not committed an entry of its own term yet (Ongaro's correction of 2015).
    NoCommitInTerm,
    /// This replica is to vote and has not caught up as a learner.
    NotCaughtUp(ReplicaId),
    /// The change would add a member that is there, or remove or promote one that is not.
    NoEffect,
    /// What is asked for is no configuration.
    Invalid(ConfigurationError),
    /// The group could not decide anything any more: of `voters` voters `needed` make a majority, and
    /// `answering` were heard of within an election time-out.
    LosesQuorum {
        /// Voters of the configuration asked for, or of the one that would be left.
        voters: usize,
        /// How many of them are needed.
        needed: usize,
        /// How many of them answer.
        answering: usize,
    },
    /// The group could not commit anything any more, because too few replicas would hold what is in the entries:
    /// of `full` voters that are no witnesses `needed` must, and `answering` were heard of within an election
    /// time-out.
    TooFewCopies {
        /// Voters that are no witnesses, of the configuration asked for or of the one that would be left.
        full: usize,
        /// How many of them are needed.
        needed: usize,
        /// How many of them answer.
        answering: usize,
    },
}

impl fmt::Display for ReconfigurationRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InProgress => f.write_str("an earlier change is not committed yet"),
            Self::NoCommitInTerm => f.write_str("the leader has not committed an entry of its own term yet"),
            Self::NotCaughtUp(replica) => write!(f, "{replica} has not caught up"),
            Self::NoEffect => f.write_str("it would change nothing"),
            Self::Invalid(error) => fmt::Display::fmt(error, f),
            Self::LosesQuorum { voters, needed, answering } => {
                write!(f, "of {voters} voters {answering} answer, and {needed} are needed")
            }
            Self::TooFewCopies { full, needed, answering } => {
                write!(
                    f,
                    "of {full} voters that hold what is in the entries {answering} answer, and {needed} are needed"
                )
            }
        }
    }
}

/// How a write failed. Nothing may be assumed about what is on disk from the failed write on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WriteFault {
    /// The disk reported an error for a write.
    WriteFailed,
    /// The disk reported an error for a flush. Retrying a flush proves nothing, so nobody does.
    SyncFailed,
    /// The log is known to be damaged.
    Damaged,
}
