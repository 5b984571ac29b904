//! The roles (Raft paper, figure 4), each with its volatile state.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::time::Duration;

use super::{
    contract::{BuiltSnapshot, RoleKind, WriteFault},
    lease::Lease,
    message::ReadIndexId,
    progress::{Progress, Window},
    types::{Index, Instant, ReadId, ReplicaId, Round},
    witness::WitnessState,
};

/// A replica's role with its state.
#[allow(clippy::large_enum_variant, reason = "the leader's state is accessed for every entry")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(Candidate),
    Candidate(Candidate),
    Leader(Leader),
    /// A write failed, so the disk's contents are unknown.
    Faulted(WriteFault),
}

impl Role {
    #[inline]
    pub(super) fn kind(&self) -> RoleKind {
        match self {
            Self::Follower(_) => RoleKind::Follower,
            Self::PreCandidate(_) => RoleKind::PreCandidate,
            Self::Candidate(_) => RoleKind::Candidate,
            Self::Leader(_) => RoleKind::Leader,
            Self::Faulted(_) => RoleKind::Faulted,
        }
    }
}

/// Follows a leader, or waits for one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Follower {
    pub(super) leader: Option<Following>,
    /// When the election timeout elapses. Every message from the leader postpones it.
    pub(super) deadline: Instant,
}

/// A follower's state about the leader of the current term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Following {
    pub(super) leader: ReplicaId,
    /// When the leader's last message arrived.
    pub(super) last_heard: Instant,
    /// The randomized election timeout. Drawn once per leader, so that its messages cost no draws.
    pub(super) timeout: Duration,
    /// The extra delay before its next heartbeat that a hibernating leader announced.
    pub(super) silence: Duration,
    /// The connection to the leader's node has closed since its last message.
    pub(super) unreachable: bool,
    /// The log is known to match the leader's up to here, though it may not be durable yet.
    pub(super) verified: Option<Index>,
    /// The last index acknowledged to the leader.
    pub(super) acknowledged: Index,
    /// The leader's latest round.
    pub(super) round: Round,
}

/// A voter's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Vote {
    Granted,
    Refused,
}

/// The state of a candidate or pre-candidate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Candidate {
    /// One reply per voter, so that duplicated messages count once.
    pub(super) votes: Vec<(ReplicaId, Vote)>,
    /// When this election times out.
    pub(super) deadline: Instant,
    /// The previous term's leader started this election with `TimeoutNow`.
    pub(super) by_transfer: bool,
}

impl Candidate {
    pub(super) fn vote_of(&self, voter: ReplicaId) -> Option<Vote> {
        self.votes.iter().find(|(id, _)| *id == voter).map(|&(_, vote)| vote)
    }

    /// Records a voter's first reply and ignores later ones.
    pub(super) fn record(&mut self, voter: ReplicaId, vote: Vote) {
        if self.vote_of(voter).is_none() || mutant!(DuplicateVotesCounted) {
            self.votes.push((voter, vote));
        }
    }
}

/// The volatile state of a leader, reinitialized after each election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    /// The index of this term's no-op entry. Committing it commits all earlier entries.
    pub(super) first_of_term: Index,
    /// Every other member, in ascending order.
    pub(super) followers: Vec<(ReplicaId, Progress)>,
    /// Nothing is committed until then, because an earlier leader's log lease may still be valid.
    pub(super) old_lease_until: Option<Instant>,
    /// The latest heartbeat round.
    pub(super) round: Round,
    pub(super) next_heartbeat: Instant,
    pub(super) pace: Pace,
    /// The time of the last activity, which postpones hibernation.
    pub(super) last_active: Instant,
    /// When the next check-quorum is due.
    pub(super) quorum_check: Instant,
    pub(super) reads: Reads,
    pub(super) lease: Lease,
    /// Proposed and not committed.
    pub(super) uncommitted: Window,
    /// `None` until the configuration has a witness.
    pub(super) witness_state: Option<Box<WitnessState>>,
    /// The follower that was asked to provide snapshots to others.
    pub(super) delegated: Option<Delegated>,
    /// The leadership transfer in progress.
    pub(super) transfer: Option<Transfer>,
    /// When `TimeoutNow` was first sent in this term. It may be delayed indefinitely and still start an election, so leases are
    /// invalid for the rest of the term.
    pub(super) timeout_now_sent: Option<Instant>,
}

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    pub(super) to: ReplicaId,
    /// When to abort the transfer.
    pub(super) deadline: Instant,
    /// The round in which `TimeoutNow` was last sent.
    pub(super) sent_in: Option<Round>,
}

impl Leader {
    /// A follower's position in `followers`. There are few, so a linear search is fastest.
    #[inline]
    pub(super) fn slot(&self, replica: ReplicaId) -> Option<usize> {
        self.followers.iter().position(|(id, _)| *id == replica)
    }

    #[inline]
    pub(super) fn progress(&self, replica: ReplicaId) -> Option<&Progress> {
        self.followers.iter().find(|(id, _)| *id == replica).map(|(_, progress)| progress)
    }

    #[inline]
    pub(super) fn progress_mut(&mut self, replica: ReplicaId) -> Option<&mut Progress> {
        self.followers.iter_mut().find(|(id, _)| *id == replica).map(|(_, progress)| progress)
    }
}

/// How often a leader sends heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Pace {
    /// Every `Timing::heartbeat`.
    Active,
    /// Rarely: the latest heartbeat, at `since`, announced this extra delay.
    Hibernating { since: Instant, silence: Duration },
}

/// The requester of a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reader {
    /// A read of the leader's own embedder.
    Local(ReadId),
    /// A follower's batch of reads.
    Follower(ReplicaId, ReadIndexId),
}

/// Reads that wait for leadership to be confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Reads {
    /// Reads that wait for the next round.
    pub(super) queued: Vec<Reader>,
    /// For each round in flight: its number, the read index and the reads.
    pub(super) confirming: VecDeque<(Round, Index, Vec<Reader>)>,
    pub(super) count: usize,
}

/// A follower that sends snapshots on the leader's behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Delegated {
    pub(super) to: ReplicaId,
    /// The round in which it was last asked for a snapshot.
    pub(super) requested_in: Round,
    /// The snapshot that it has ready.
    pub(super) ready: Option<BuiltSnapshot>,
}
