//! What a replica is, and what it knows only while it is that.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::time::Duration;

use super::{
    contract::{BuiltSnapshot, RoleKind, WriteFault},
    lease::Lease,
    message::ReadIndexId,
    progress::{Progress, Window},
    types::{Index, Instant, ReadId, ReplicaId, Round},
    witness::Witnessed,
};

/// A replica's role with its data.
#[allow(clippy::large_enum_variant, reason = "what a leader knows is asked for with every entry")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(super) enum Role {
    Follower(Follower),
    PreCandidate(Candidate),
    Candidate(Candidate),
    Leader(Leader),
    /// A write failed: nothing is known of the disk from it on.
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
    /// When to stand for election, unless a leader is heard of before.
    pub(super) deadline: Instant,
}

/// The leader that is followed, in the current term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Following {
    pub(super) leader: ReplicaId,
    /// When it was last heard of.
    pub(super) heard: Instant,
    /// How long it may be silent. Drawn once, so that its messages cost no randomness.
    pub(super) patience: Duration,
    /// How long it said it would be silent from then on, beside the usual time between its heartbeats.
    pub(super) silence: Duration,
    /// Its node's connection was closed since.
    pub(super) unreachable: bool,
    /// Every entry up to here is known to equal its log; not necessarily durable.
    pub(super) verified: Option<Index>,
    /// The last index acknowledged to it.
    pub(super) acknowledged: Index,
    /// Its latest round.
    pub(super) round: Round,
}

/// A voter's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Vote {
    Granted,
    Refused,
}

/// Stands for election, or asks whether it would win one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Candidate {
    /// One answer a voter: repeated messages count once.
    pub(super) votes: Vec<(ReplicaId, Vote)>,
    /// When to give up.
    pub(super) deadline: Instant,
    /// It stands because the leader of the term before wishes it.
    pub(super) wished_for: bool,
}

impl Candidate {
    pub(super) fn vote_of(&self, voter: ReplicaId) -> Option<Vote> {
        self.votes.iter().find(|(id, _)| *id == voter).map(|&(_, vote)| vote)
    }

    /// The first answer of a voter counts.
    pub(super) fn record(&mut self, voter: ReplicaId, vote: Vote) {
        if self.vote_of(voter).is_none() || mutant!(DuplicateVotesCounted) {
            self.votes.push((voter, vote));
        }
    }
}

/// Leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    /// The first entry of this leadership: once it is committed, so is all before it.
    pub(super) first_of_term: Index,
    /// Every other member, in ascending order.
    pub(super) followers: Vec<(ReplicaId, Progress)>,
    /// Nothing is committed before: earlier leaders may read by lease until then.
    pub(super) free_at: Option<Instant>,
    /// Rounds started.
    pub(super) round: Round,
    pub(super) next_heartbeat: Instant,
    pub(super) pace: Pace,
    /// When something last happened that others had to learn.
    pub(super) active: Instant,
    /// When to check that a majority is still heard of.
    pub(super) quorum_check: Instant,
    pub(super) reads: Reads,
    pub(super) lease: Lease,
    /// Proposed and not committed.
    pub(super) uncommitted: Window,
    /// None before a witness is told of anything.
    pub(super) witnessed: Option<Box<Witnessed>>,
    /// The follower that has a snapshot for others, or is to have one.
    pub(super) delegated: Option<Delegated>,
    /// Leadership is being handed over.
    pub(super) transfer: Option<Transfer>,
    /// When a voter was first told to take over. It may do so at any time from then on, however late the
    /// message comes, so nothing that rests on being the only leader holds for the rest of the term.
    pub(super) offered: Option<Instant>,
}

/// Leadership on its way to another voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Transfer {
    pub(super) to: ReplicaId,
    /// When to lead on.
    pub(super) deadline: Instant,
    /// The round in which it was last told to stand.
    pub(super) asked: Option<Round>,
}

impl Leader {
    /// Where a follower stands among them. There are few, so that looking at each is quickest.
    #[inline]
    pub(super) fn place(&self, replica: ReplicaId) -> Option<usize> {
        self.followers.iter().position(|(id, _)| *id == replica)
    }

    #[inline]
    pub(super) fn progress(&self, replica: ReplicaId) -> Option<&Progress> {
        self.place(replica).map(|at| &self.followers[at].1)
    }

    #[inline]
    pub(super) fn progress_mut(&mut self, replica: ReplicaId) -> Option<&mut Progress> {
        self.place(replica).map(|at| &mut self.followers[at].1)
    }
}

/// How often a leader is heard of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Pace {
    /// As `Timing::heartbeat` says.
    Busy,
    /// Rarely: its latest heartbeat, at `since`, announced this silence.
    Rest { since: Instant, silence: Duration },
}

/// Who waits for an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reader {
    /// A read of the leader's own embedder.
    Here(ReadId),
    /// All reads that a follower asked for together.
    Follower(ReplicaId, ReadIndexId),
}

/// Reads that wait to be confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Reads {
    /// Not part of a round yet.
    pub(super) queued: Vec<Reader>,
    /// Of a round that is under way: its number, the index they may be served at, the reads.
    pub(super) confirming: VecDeque<(Round, Index, Vec<Reader>)>,
    pub(super) count: usize,
}

/// A follower that is to send others the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Delegated {
    pub(super) to: ReplicaId,
    /// The round in which it was last asked for a snapshot.
    pub(super) asked: Round,
    /// What it has.
    pub(super) ready: Option<BuiltSnapshot>,
}
