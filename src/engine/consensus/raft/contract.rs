//! The inputs and outputs of a replica. The documentation of [`raft`](super) states the contract for them.

use alloc::boxed::Box;
use core::fmt;

use super::{
    configuration::{Configuration, ConfigurationChange, ConfigurationError},
    message::{EntryRange, Message, SnapshotChunk},
    snapshot::SnapshotMeta,
    types::{HardState, Index, PayloadId, Position, ReadId, ReplicaId, SnapshotId, Term, WriteToken},
};

/// An event for a replica. After each one, drain the outputs to `None`; see the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Time passed. Due whenever [`Replica::deadline`](super::Replica::deadline) has been reached.
    Tick,
    /// A message arrived. A malformed one is counted and dropped. For an [`Append`](super::Append), the embedder must have filled
    /// in [`configurations`](super::Append::configurations).
    Message {
        /// The message.
        message: Message,
        /// The handle of its payloads, if it has entries or a chunk.
        payload: Option<PayloadId>,
    },
    /// Append these entries, if this replica leads. Answered by [`Output::Proposed`] or
    /// [`Output::ProposalRefused`] in the same drain.
    Propose(Proposal),
    /// Change the membership, if this replica leads. Answered like a proposal. The change is complete when
    /// [`Status`](super::Status) shows a committed configuration that is not joint.
    Reconfigure {
        /// The change.
        change: ConfigurationChange,
        /// The embedder's id for the request.
        payload: PayloadId,
    },
    /// Request an index at which a linearizable read may be served locally. A follower obtains it from its leader. Answered by
    /// [`Output::ReadReady`], [`Output::ReadInherited`] or [`Output::ReadRefused`], at once or later.
    Read {
        /// The embedder's id for the read.
        read: ReadId,
        /// How leadership may be confirmed.
        mode: ReadMode,
    },
    /// A write is durable, or has failed permanently. Never report a write that may still happen.
    Persisted {
        /// The write. An unknown or repeated token changes nothing.
        token: WriteToken,
        /// Whether it is on disk.
        result: Result<(), WriteFault>,
    },
    /// The state machine has applied every entry up to this one. Reports may skip entries, but a follower builds a snapshot as a
    /// delegate only if it has reported the index that the snapshot must cover.
    Applied(Index),
    /// The state machine has durably applied every entry up to this one, so the log may discard them. Answered by [`Output::Purge`]
    /// if any entry can be discarded.
    Compact {
        /// The last entry that may be discarded.
        index: Index,
        /// Payload bytes to retain so that lagging followers need no snapshot. Pass zero if disk space is low. More may be retained
        /// for a responsive follower that would otherwise need a second snapshot at once: a gibibyte while its snapshot is built,
        /// and during the transfer the larger of four times the snapshot's size and one in-flight window.
        keep_bytes: u64,
        /// A hard cap on the bytes retained for followers: `u64::MAX` unless the disk is nearly full. A follower that is receiving
        /// a snapshot may then need another one.
        most_bytes: u64,
    },
    /// A snapshot that [`Output::BuildSnapshot`] asked for is ready, or could not be built.
    SnapshotBuilt(Option<BuiltSnapshot>),
    /// A chunk that [`Output::StoreChunk`] named is stored; stored chunks need not be durable
    /// until the write that installs the snapshot is.
    ChunkStored {
        /// The snapshot's last included entry.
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
    /// The connection to the given replica's node was closed: a hint that it may be dead.
    Unreachable(ReplicaId),
    /// Start an election without waiting for the timeout, unless a leader is known.
    Campaign,
    /// Transfer leadership to this voter, or to the most up-to-date one, if this replica leads. It refuses proposals meanwhile.
    /// Answered by [`Output::TransferRefused`] in the same drain, or by [`Output::TransferEnded`] within an election timeout plus a
    /// heartbeat interval.
    TransferLeadership(Option<ReplicaId>),
    /// The disk is full (`true`), or has space again. A leader with a full disk transfers leadership, as for
    /// [`Input::TransferLeadership`], and steps down if that fails. The replica does not campaign until there is space. Writes that
    /// were already issued stay outstanding until they complete.
    DiskFull(bool),
}

/// How the leader confirms its leadership for a linearizable read. Each read chooses its own mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum ReadMode {
    /// ReadIndex: a quorum acknowledges a heartbeat round that began after the read arrived. Assumes nothing about clocks.
    #[default]
    Index,
    /// A lease read, which needs no messages while the leader's lease lasts. Relies on the clock drift bound in
    /// [`LeaseSettings`](super::LeaseSettings). Falls back to ReadIndex if leases are off or the leader holds none yet.
    Lease,
}

/// Entries to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Proposal {
    /// The number of entries; at least one.
    pub count: u32,
    /// Their total payload bytes.
    pub bytes: u64,
    /// The handle of their payloads.
    pub payload: PayloadId,
}

/// A snapshot the embedder built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BuiltSnapshot {
    /// The embedder's id for the snapshot.
    pub id: SnapshotId,
    /// The last entry that it includes.
    pub index: Index,
    /// Its length in bytes; never zero.
    pub bytes: u64,
}

/// An action for the embedder to carry out.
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
        /// The reason.
        reason: Refusal,
    },
    /// The read may be served from any state that includes this index.
    ReadReady {
        /// The read.
        read: ReadId,
        /// The index the state must include.
        index: Index,
    },
    /// A new leader may serve the read from any state that includes `index`, unless it conflicts with an entry in `limbo`, in which
    /// case retry it. Emitted only if the log is the lease ([`LeaseKind::Log`](super::LeaseKind::Log)) and wall time is bounded.
    ReadInherited {
        /// The read.
        read: ReadId,
        /// The index the state must include.
        index: Index,
        /// Entries that may or may not be committed.
        limbo: Limbo,
    },
    /// The read cannot be confirmed here. Retry it, at the leader if one is named.
    ReadRefused {
        /// The read.
        read: ReadId,
        /// The reason.
        reason: Refusal,
    },
    /// A leadership transfer was refused, and did not start.
    TransferRefused(Refusal),
    /// A leadership transfer ended, whether it was requested or the leader started it itself, as after its removal.
    TransferEnded(TransferOutcome),
    /// The role, the term or the known leader changed.
    RoleChanged(RoleReport),
    /// The configuration changed, through an append, a truncation or a snapshot.
    Members(Configuration),
    /// The log up to this position is no longer needed.
    Purge(Box<SnapshotMeta>),
    /// Build a snapshot of the state machine.
    BuildSnapshot {
        /// The lowest acceptable snapshot index.
        at_least: Index,
    },
    /// Store a received chunk. A chunk at offset 0 restarts its snapshot.
    StoreChunk {
        /// The chunk.
        chunk: Box<SnapshotChunk>,
        /// The handle of its bytes.
        payload: PayloadId,
    },
    /// A write failed, and the replica has stopped. It can only be recovered from its disk.
    Faulted(WriteFault),
}

const _: () = assert!(size_of::<Output>() <= 128, "as small as a message");

/// LeaseGuard's limbo region: entries that an earlier leader may have committed without the new leader knowing. Never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limbo {
    /// The first such entry.
    pub first: Index,
    /// The last such entry.
    pub last: Index,
}

/// One atomic unit of durable change, totally ordered among the writes of its replica.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WritePlan {
    /// Report this token once the whole write is durable.
    pub token: WriteToken,
    /// A new term or vote.
    pub hard_state: Option<Box<HardState>>,
    /// A received snapshot that replaces the log up to its position. Later entries stay unless `truncate_from` removes them.
    pub install: Option<Box<SnapshotMeta>>,
    /// Delete the entries from this index on, before `append`.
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
    /// The no-op entry that a new leader commits to learn the commit index (Raft paper, section 8).
    Empty,
    /// One entry that holds this configuration, encoded by [`Configuration::encode`].
    Configuration(Box<Configuration>),
}

/// A replica's current role, term and leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RoleReport {
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The leader it knows of in that term.
    pub leader: Option<ReplicaId>,
}

/// A role without its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleKind {
    /// Follows a leader or waits for one. Learners are followers that are not voters.
    Follower,
    /// Runs a pre-vote.
    PreCandidate,
    /// Runs an election.
    Candidate,
    /// Leads its term.
    Leader,
    /// Stopped after a failed write.
    Faulted,
}

/// How a leadership transfer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransferOutcome {
    /// This replica no longer leads. The target, or another voter, leads a later term or soon will.
    SteppedDown,
    /// The target did not take over in time. This replica remains the leader and accepts proposals again.
    TimedOut,
}

/// Why a request was refused. State is unchanged in every case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This replica is not the leader. Names the leader, if known.
    NotLeader(Option<ReplicaId>),
    /// A limit was reached; try again later.
    Busy(BusyReason),
    /// Leadership was lost before a read was confirmed. Never reported for an appended proposal, which may still commit.
    LeadershipLost,
    /// The proposal is empty, exceeds the [`Limits`](super::Limits) of one message, or is a single entry larger than the limit on
    /// uncommitted bytes.
    Malformed,
    /// The membership change is not possible.
    Reconfiguration(ReconfigurationRefusal),
    /// Leadership cannot be transferred: the target is not another eligible voter, or no other voter has caught up.
    NoSuccessor,
    /// The replica is faulted.
    Faulted,
}

/// Which limit was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BusyReason {
    /// Too many bytes are appended and not yet committed.
    UncommittedBytes,
    /// Too many writes are not yet durable.
    WritesOutstanding,
    /// Too many reads wait for a round.
    ReadsWaiting,
    /// A leadership transfer is in progress. Retry soon, possibly at a new leader.
    LeadershipTransfer,
}

/// Why a membership change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReconfigurationRefusal {
    /// An earlier change is not committed yet.
    InProgress,
    /// The leader has not committed an entry of its own term yet (Ongaro's correction of 2015).
    NoCommitInTerm,
    /// The given replica would be a voter but has not caught up.
    NotCaughtUp(ReplicaId),
    /// The change would add an existing member, or remove or promote a missing one.
    NoEffect,
    /// The resulting configuration is invalid.
    Invalid(ConfigurationError),
    /// The group would lose its quorum: too few voters have responded within an election timeout.
    LosesQuorum {
        /// The number of voters in the new or the old configuration.
        voters: usize,
        /// The size of their quorum.
        needed: usize,
        /// How many of them are responsive.
        answering: usize,
    },
    /// The group could no longer commit: too few voters that store payloads have responded within an election timeout.
    TooFewCopies {
        /// The number of voters other than witnesses, in the new or the old configuration.
        full: usize,
        /// How many of them must store an entry.
        needed: usize,
        /// How many of them are responsive.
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
    /// The disk reported an error for a flush. It is never retried, because a later success would prove nothing.
    SyncFailed,
    /// The log is known to be damaged.
    Damaged,
}
