//! The safety and liveness checks. Each property has one module, named as in the literature.
//!
//! | check | property | checked at |
//! |---|---|---|
//! | [`election_safety`] | at most one leader per term (Raft paper, section 5.2) | every change of role |
//! | [`vote_quorum`] | a leader has the votes of a majority, in a joint configuration of each half (5.2; thesis, 4.3) | every election |
//! | [`log_matching`] | logs that hold the same position are equal up to it (5.3) | every append |
//! | [`leader_completeness`] | a leader holds everything committed before its term (5.4) | every election |
//! | [`state_machine_safety`] | all replicas commit and apply the same entries, and reach the same state (5.4.3) | every commit and apply |
//! | [`commit_durability`] | a committed entry is durable on a quorum of the current configuration | every commit of a leader |
//! | [`current_term_commit`] | a leader commits by counting replicas of an entry of its own term only (5.4.2) | every commit of a leader |
//! | [`later_terms`] | a replica adopts any later term that it sees, and tells stale leaders of it (5.1) | every message |
//! | [`stickiness`] | vote requests do not depose a leader (thesis, 4.2.3) | every vote request |
//! | [`pre_vote`] | a quorum starts an election, a grant implies a vote (thesis, 9.6), a needed non-voter runs (4.2.2) | every pre-vote |
//! | [`transfer`] | a transferring leader takes no proposals, its target is caught up (thesis, 3.10) | every proposal and `TimeoutNow` |
//! | [`promise`] | no vote, acknowledgement or term is sent before it is durable | every message |
//! | [`monotonicity`] | term, commit and applied only rise; purged ≤ applied ≤ committed ≤ last | every step |
//! | [`quorum_intersection`] | quorums of consecutive configurations share a voter (thesis, 4.1) | every configuration change |
//! | [`members_in_force`] | a replica uses the newest configuration in its log (thesis, 4.1) | every configuration change and start |
//! | [`member_changes`] | a leader changes members one committed step at a time (thesis, 4.1) | every configuration change |
//! | [`recovery`] | a restart finds every acknowledged write, or reports the damage | every restart |
//! | `durability` | what a replica counts as durable is on its disk (reported as `promise`) | every completed write |
//! | `log_forks` | a copy of the log survives crashes, I/O errors and losses (`recovery`), and frees old segments (`bounds`) | a sample of the batches |
//! | [`lost_acknowledgements`] | a match index only falls if the follower's disk lost data (5.4) | every append reply |
//! | [`replay`] | the core is deterministic | every run of the whole program |
//! | [`resending`] | retransmissions are rate-limited | every snapshot chunk, all entries |
//! | [`retention`] | a log retains no more for followers than its limit | every compaction |
//! | [`answers`] | every request gets exactly one answer, which may be a refusal | every step |
//! | [`hibernation`] | a group hibernates only when caught up, and notices a dead leader | every hibernation |
//! | [`read_index`] | a read covers everything committed before its request (thesis, 6.4) | every read a replica serves |
//! | [`lease`] | while a leader holds a lease, no later term has a leader (thesis, 6.4.1) | every step of a leader |
//! | [`real_time`] | an operation takes effect between its call and its answer | every answer |
//! | [`sessions`] | the four session guarantees hold (Terry et al., 1994) | every run |
//! | [`linearizability`] | a history has a linearization (Herlihy and Wing, 1990) | a sample of the runs |
//! | [`exactly_once`] | a request takes effect once, and is answered the same each time | every commit and answer |
//! | [`liveness`] | a fault-free quorum of every group elects, commits and answers | the end of every run |
//! | [`convergence`] | after healing, all members reach the same state | the end of every run |
//!
//! `--machine transactions` adds two checks. `atomicity`: a transaction takes effect entirely or not at all, as its client was told.
//! `serializability`: one serial order explains all results.
//!
//! Three checks have no module: `invariant` is the state machine's own invariant, `bounds` detects livelocks, and `assertion` covers the
//! engine's assertions.

#[cfg(feature = "database")]
pub mod answers;
#[cfg(feature = "database")]
pub mod commit_durability;
#[cfg(feature = "database")]
pub mod convergence;
#[cfg(feature = "database")]
pub mod current_term_commit;
#[cfg(feature = "database")]
pub(crate) mod durability;
#[cfg(feature = "database")]
pub mod election_safety;
#[cfg(feature = "database")]
pub mod exactly_once;
#[cfg(feature = "database")]
pub mod hearing;
#[cfg(feature = "database")]
pub mod hibernation;
#[cfg(feature = "database")]
pub mod later_terms;
#[cfg(feature = "database")]
pub mod leader_completeness;
#[cfg(feature = "database")]
pub mod lease;
#[cfg(feature = "database")]
pub mod linearizability;
#[cfg(feature = "database")]
pub mod liveness;
#[cfg(feature = "database")]
pub(crate) mod log_forks;
#[cfg(feature = "database")]
pub mod log_matching;
#[cfg(feature = "database")]
pub mod lost_acknowledgements;
#[cfg(feature = "database")]
pub mod member_changes;
#[cfg(feature = "database")]
pub mod members_in_force;
#[cfg(feature = "database")]
pub mod monotonicity;
#[cfg(feature = "database")]
pub mod pre_vote;
#[cfg(feature = "database")]
pub mod promise;
#[cfg(feature = "database")]
pub mod quorum_intersection;
#[cfg(feature = "database")]
pub mod read_index;
#[cfg(feature = "database")]
pub mod real_time;
#[cfg(feature = "database")]
pub mod recovery;
#[cfg(feature = "database")]
pub mod replay;
#[cfg(feature = "database")]
pub mod resending;
#[cfg(feature = "database")]
pub mod retention;
#[cfg(feature = "database")]
pub mod sessions;
#[cfg(feature = "database")]
pub mod state_machine_safety;
#[cfg(feature = "database")]
pub mod stickiness;
#[cfg(feature = "database")]
pub mod transfer;
#[cfg(feature = "database")]
pub mod vote_quorum;

use std::fmt;

use serde::{Deserialize, Serialize};

/// A property of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// At most one leader per term.
    ElectionSafety,
    /// A leader has the votes of a majority.
    VoteQuorum,
    /// Logs that hold the same position are equal up to it.
    LogMatching,
    /// A leader holds everything committed before its term.
    LeaderCompleteness,
    /// All replicas apply the same entries and reach the same state.
    StateMachineSafety,
    /// A committed entry is durable on a quorum.
    CommitDurability,
    /// A leader counts replicas of entries of its own term only.
    CurrentTermCommit,
    /// A replica adopts any later term that it sees.
    LaterTerms,
    /// Vote requests do not depose a leader.
    Stickiness,
    /// A pre-candidate with a quorum becomes a candidate.
    #[serde(alias = "Trial")]
    PreVote,
    /// A transferring leader accepts no proposals, and its target is caught up.
    Transfer,
    /// No vote, acknowledgement or term is sent before it is durable.
    Promise,
    /// The term, commit index and applied index never decrease.
    Monotonicity,
    /// Quorums of consecutive configurations share a voter.
    QuorumIntersection,
    /// A replica uses the newest configuration in its log.
    MembersInForce,
    /// Members change one committed step at a time.
    MemberChanges,
    /// A restart finds every acknowledged write.
    Recovery,
    /// The core is deterministic.
    Replay,
    /// A read covers everything committed before its request.
    ReadIndex,
    /// No later term has a leader while a leader holds a lease.
    Lease,
    /// An operation takes effect between its call and its answer.
    RealTime,
    /// A request takes effect once.
    ExactlyOnce,
    /// The clients' history is linearizable.
    Linearizability,
    /// A client reads its own writes, and its reads and writes are monotonic.
    SessionGuarantees,
    /// The state machine's own invariant holds.
    Invariant,
    /// With a quorum healed, the group elects, commits and answers.
    Liveness,
    /// With everything healed, all members reach the same state.
    Convergence,
    /// Nothing grows beyond its limit.
    Bounds,
    /// An assertion inside the engine, or a contract between its parts.
    Assertion,
    /// A request is answered once.
    Answers,
    /// A match index only falls if the follower's disk lost data.
    LostAcknowledgements,
    /// A group hibernates only when its followers are caught up.
    Hibernation,
    /// A transaction takes effect entirely or not at all.
    Atomicity,
    /// One serial order explains what transactions saw.
    Serializability,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ElectionSafety => "election-safety",
            Self::VoteQuorum => "vote-quorum",
            Self::LogMatching => "log-matching",
            Self::LeaderCompleteness => "leader-completeness",
            Self::StateMachineSafety => "state-machine-safety",
            Self::CommitDurability => "commit-durability",
            Self::CurrentTermCommit => "current-term-commit",
            Self::LaterTerms => "later-terms",
            Self::Stickiness => "stickiness",
            Self::PreVote => "pre-vote",
            Self::Transfer => "transfer",
            Self::Promise => "promise",
            Self::Monotonicity => "monotonicity",
            Self::QuorumIntersection => "quorum-intersection",
            Self::MembersInForce => "members-in-force",
            Self::MemberChanges => "member-changes",
            Self::Recovery => "recovery",
            Self::Replay => "replay",
            Self::ReadIndex => "read-index",
            Self::Lease => "lease",
            Self::RealTime => "real-time",
            Self::ExactlyOnce => "exactly-once",
            Self::Linearizability => "linearizability",
            Self::SessionGuarantees => "session-guarantees",
            Self::Invariant => "invariant",
            Self::Liveness => "liveness",
            Self::Convergence => "convergence",
            Self::Bounds => "bounds",
            Self::Assertion => "assertion",
            Self::Answers => "answers",
            Self::LostAcknowledgements => "lost-acknowledgements",
            Self::Hibernation => "hibernation",
            Self::Atomicity => "atomicity",
            Self::Serializability => "serializability",
        })
    }
}

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The failed check.
    pub check: Check,
    /// A description of the failure.
    pub message: String,
}

impl Violation {
    /// A violation of `check`.
    pub fn new(check: Check, message: impl Into<String>) -> Self {
        Self { check, message: message.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.message)
    }
}

impl std::error::Error for Violation {}

/// The result of a check.
pub type Verdict = Result<(), Violation>;
