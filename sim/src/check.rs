//! The checks that the [specification of Raft](kotoba_spec::raft) leaves open: real disks and payloads, the layers above the core, and
//! liveness. Each property has one module, named as in the literature.
//!
//! | check | property | checked at |
//! |---|---|---|
//! | [`log_matching`] | logs that hold the same position are equal up to it (5.3) | every append |
//! | [`state_machine_safety`] | all replicas commit and apply the same entries, and reach the same state (5.4.3) | every commit and apply |
//! | [`commit_durability`] | a committed entry is durable on a quorum of the current configuration | every commit of a leader |
//! | [`later_terms`] | a replica adopts any later term that it sees, and tells stale leaders of it (5.1) | every message |
//! | [`stickiness`] | vote requests do not depose a leader (thesis, 4.2.3) | every vote request |
//! | [`pre_vote`] | a quorum starts an election, a grant implies a vote (thesis, 9.6), a needed non-voter runs (4.2.2) | every pre-vote |
//! | [`transfer`] | a transferring leader takes no proposals, its target is caught up (thesis, 3.10) | every proposal and `TimeoutNow` |
//! | [`promise`] | no vote, acknowledgement or term is sent before it is durable | every message |
//! | [`monotonicity`] | the applied index only rises; purged ≤ applied ≤ committed ≤ last | every step |
//! | [`member_changes`] | a change of members keeps the group available (thesis, 4.2.1) | every configuration change |
//! | [`recovery`] | a restart finds every acknowledged write, or reports the damage | every restart |
//! | `durability` | what a replica counts as durable is on its disk (reported as `promise`) | every completed write |
//! | [`lost_acknowledgements`] | a match index only falls if the follower's disk lost data (5.4) | every append reply |
//! | [`replay`] | the core is deterministic | every run of the whole program |
//! | [`resending`] | retransmissions are rate-limited | every snapshot chunk, all entries |
//! | [`retention`] | a log retains no more for followers than its limit | every compaction |
//! | [`answers`] | every request gets exactly one answer, which may be a refusal | every step |
//! | [`hibernation`] | a group hibernates only when caught up, and notices a dead leader | every hibernation |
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
//! Four checks have no module: `specification` is the refinement of every step, `invariant` is the state machine's own invariant, `bounds` detects livelocks, and `assertion` covers the
//! engine's assertions.

#[cfg(feature = "database")]
pub mod answers;
#[cfg(feature = "database")]
pub mod commit_durability;
#[cfg(feature = "database")]
pub mod convergence;
#[cfg(feature = "database")]
pub(crate) mod durability;
#[cfg(feature = "database")]
pub mod exactly_once;
#[cfg(feature = "database")]
pub mod hearing;
#[cfg(feature = "database")]
pub mod hibernation;
#[cfg(feature = "database")]
pub mod later_terms;
#[cfg(feature = "database")]
pub mod linearizability;
#[cfg(feature = "database")]
pub mod liveness;
#[cfg(feature = "database")]
pub mod log_matching;
#[cfg(feature = "database")]
pub mod lost_acknowledgements;
#[cfg(feature = "database")]
pub mod member_changes;
#[cfg(feature = "database")]
pub mod monotonicity;
#[cfg(feature = "database")]
pub mod pre_vote;
#[cfg(feature = "database")]
pub mod promise;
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

use std::fmt;

use serde::{Deserialize, Serialize};

/// A property of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    /// Every step of a replica is allowed by the specification.
    Specification,
    /// Logs that hold the same position are equal up to it.
    LogMatching,
    /// All replicas apply the same entries and reach the same state.
    StateMachineSafety,
    /// A committed entry is durable on a quorum.
    CommitDurability,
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
    /// Applied indexes and timestamps never decrease.
    Monotonicity,
    /// A change of members keeps the group available.
    MemberChanges,
    /// A restart finds every acknowledged write.
    Recovery,
    /// The core is deterministic.
    Replay,
    /// A read is served from a state that includes its read index.
    ReadIndex,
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
            Self::Specification => "specification",
            Self::LogMatching => "log-matching",
            Self::StateMachineSafety => "state-machine-safety",
            Self::CommitDurability => "commit-durability",
            Self::LaterTerms => "later-terms",
            Self::Stickiness => "stickiness",
            Self::PreVote => "pre-vote",
            Self::Transfer => "transfer",
            Self::Promise => "promise",
            Self::Monotonicity => "monotonicity",
            Self::MemberChanges => "member-changes",
            Self::Recovery => "recovery",
            Self::Replay => "replay",
            Self::ReadIndex => "read-index",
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
