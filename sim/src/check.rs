//! What must hold. One file for each property, with the paper's name for it.
//!
//! | check | says | looked at |
//! |---|---|---|
//! | [`election_safety`] | at most one leader per term (Raft paper, section 5.2) | every change of role |
//! | [`vote_quorum`] | a leader has the votes of a majority, in a joint configuration of each half (5.2; thesis, 4.3) | every election |
//! | [`log_matching`] | logs that hold the same position are equal up to it (5.3) | every append |
//! | [`leader_completeness`] | a leader holds everything committed before its term (5.4) | every election |
//! | [`state_machine_safety`] | one log: what is committed, applied and held as state is the same everywhere (5.4.3) | every commit and apply |
//! | [`commit_durability`] | what is committed is on the disks of a quorum of the configuration in force | every commit of a leader |
//! | [`current_term_commit`] | a leader commits by counting replicas of an entry of its own term only (5.4.2) | every commit of a leader |
//! | [`later_terms`] | whoever hears of a later term adopts it, and leaders of an earlier one are told (5.1) | every message |
//! | [`stickiness`] | a leader stays, whoever asks for votes (thesis, 4.2.3) | every request for a vote |
//! | [`pre_vote`] | who has a majority's word stands, the word means a vote (thesis, 9.6), and who is needed stands as well (4.2.2) | every pre-vote and its answers |
//! | [`transfer`] | a leader that hands over takes nothing new, and its successor lacks nothing (thesis, 3.10) | every proposal, every wish of a leader |
//! | [`promise`] | no vote, acknowledgement or term leaves before it is durable | every message |
//! | [`monotonicity`] | term, commit and applied only rise; purged ≤ applied ≤ committed ≤ last | every step |
//! | [`quorum_intersection`] | quorums of neighbouring configurations share a voter (thesis, 4.1) | every change of members |
//! | [`members_in_force`] | the members that count are those of the newest configuration in the log (thesis, 4.1) | every change of members, every start |
//! | [`member_changes`] | a leader changes members one committed step at a time (thesis, 4.1) | every change of members |
//! | [`recovery`] | a restart finds what the disk was told, or says what is damaged | every restart |
//! | `durability` | what a replica counts as durable is on its disk (reported as `promise`) | every completed write |
//! | `log_forks` | a copy of the log survives crashes, I/O errors and losses (`recovery`), and frees old segments (`bounds`) | a sample of the batches |
//! | [`lost_acknowledgements`] | an acknowledgement stands, unless a disk forgot what it was about (5.4) | every answer to an append |
//! | [`replay`] | a core given the same inputs does the same | every run of the whole program |
//! | [`resending`] | what was sent is sent again at a pace | every part of a snapshot, all entries |
//! | [`retention`] | a log keeps no more for followers than there is room for | every compaction |
//! | [`answers`] | every request is answered once, also with a refusal | every step |
//! | [`hibernation`] | a group hibernates when all have everything, and under a leader that lives | every silence |
//! | [`read_index`] | a read covers what was committed before it was asked for (thesis, 6.4) | every read a replica serves |
//! | [`lease`] | while a leader holds a lease, nobody leads a later term (thesis, 6.4.1) | every step of a leader |
//! | [`real_time`] | an operation takes effect between its call and its answer | every answer |
//! | [`sessions`] | what a client may rely on from one of its operations to the next (Terry et al., 1994) | every run |
//! | [`linearizability`] | a history has a sequential explanation (Herlihy and Wing, 1990) | a sample of the runs |
//! | [`exactly_once`] | a request takes effect once, and is answered the same each time | every commit and answer |
//! | [`liveness`] | hosts with a quorum of every group that are left in peace elect, commit and answer | the end of every run |
//! | [`convergence`] | when everything is healed, all members come to hold the same | the end of every run |
//!
//! With `--machine transactions` two more: `atomicity` says that of a transaction all is there or nothing, as its client was
//! told, and `serializability` that one serial order explains all answers.
//!
//! Three more stand where they are seen: `invariant` is what a state machine says of its own state, `bounds` that
//! nothing spins, `assertion` what the engine asserts.

pub mod answers;
pub mod commit_durability;
pub mod convergence;
pub mod current_term_commit;
pub(crate) mod durability;
pub mod election_safety;
pub mod exactly_once;
pub mod hearing;
pub mod hibernation;
pub mod later_terms;
pub mod leader_completeness;
pub mod lease;
pub mod linearizability;
pub mod liveness;
pub(crate) mod log_forks;
pub mod log_matching;
pub mod lost_acknowledgements;
pub mod member_changes;
pub mod members_in_force;
pub mod monotonicity;
pub mod pre_vote;
pub mod promise;
pub mod quorum_intersection;
pub mod read_index;
pub mod real_time;
pub mod recovery;
pub mod replay;
pub mod resending;
pub mod retention;
pub mod sessions;
pub mod state_machine_safety;
pub mod stickiness;
pub mod transfer;
/// [`pre_vote`] by its name in release 0.1.
#[doc(hidden)]
pub mod trial {
    pub use super::pre_vote::{PreVote as Trial, asked, calls_upon, encouraged, heeds, told_of_end};
}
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
    /// One log, one state.
    StateMachineSafety,
    /// What is committed is on the disks of a quorum.
    CommitDurability,
    /// A leader counts replicas of entries of its own term only.
    CurrentTermCommit,
    /// A later term is adopted when it is heard of.
    LaterTerms,
    /// A leader stays, whoever asks for votes.
    Stickiness,
    /// Who has a majority's word stands.
    #[serde(alias = "Trial")]
    PreVote,
    /// Leadership is handed over in order.
    Transfer,
    /// Nothing is promised before it is durable.
    Promise,
    /// What must only rise, rises.
    Monotonicity,
    /// Quorums of neighbouring configurations share a voter.
    QuorumIntersection,
    /// The members that count are those of the newest configuration in the log.
    MembersInForce,
    /// Members change one committed step at a time.
    MemberChanges,
    /// A restart finds what the disk was told.
    Recovery,
    /// A core given the same inputs does the same.
    Replay,
    /// A read covers what was committed before it was asked for.
    ReadIndex,
    /// Nobody leads beside a leader with a lease.
    Lease,
    /// An operation takes effect between its call and its answer.
    RealTime,
    /// A request takes effect once.
    ExactlyOnce,
    /// The history of the clients has a sequential explanation.
    Linearizability,
    /// A client reads its own writes, and does not go back.
    SessionGuarantees,
    /// What the state machine says of its own state.
    Invariant,
    /// With a quorum healed, the group elects, commits and answers.
    Liveness,
    /// With everything healed, all members hold the same.
    Convergence,
    /// Nothing grows beyond its limit.
    Bounds,
    /// An assertion inside the engine, or a contract between its parts.
    Assertion,
    /// A request is answered once.
    Answers,
    /// An acknowledgement stands unless a disk forgot what it was about.
    LostAcknowledgements,
    /// A group hibernates when nobody needs anything.
    Hibernation,
    /// Of a transaction all is there or nothing.
    Atomicity,
    /// One serial order explains what transactions saw.
    Serializability,
}

impl Check {
    /// [`Check::PreVote`] by its name in release 0.1.
    #[doc(hidden)]
    #[expect(non_upper_case_globals, reason = "it stands in for a variant")]
    pub const Trial: Self = Self::PreVote;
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
    /// Which.
    pub check: Check,
    /// What was seen.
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

/// Whether a check is content.
pub type Verdict = Result<(), Violation>;
