//! What can go wrong, as users see it.
//!
//! Every error a person can meet has a code (`KDB-0012`), a page in `docs/errors/`, and a message
//! of one form: **what, where; next: what to do**. The *what* and *where* come from the place that
//! failed. The *next* comes from the table in [`code`](ErrorCode), unless that place has more specific advice.
#![forbid(unsafe_code)]

mod code;
#[cfg(feature = "node")]
mod graph;
mod statement;
#[cfg(feature = "node")]
mod storage;
mod store;

use std::fmt;

pub use code::{Effect, ErrorCode, ExitStatus, GrpcCode, Retry};
use kotoba_placement::{GenesisError, MetaRefusal, NodeId, RingError, manager::PlacementError};
#[doc(hidden)]
pub use statement::{
    CONFLICT, DATABASE_NOT_FOUND, DISKS_FULL, TOO_STALE, UNAVAILABLE, UNKNOWN_OUTCOME, of_statement,
    statement_code,
};
#[doc(hidden)]
#[cfg(feature = "node")]
pub use storage::unless_full;

/// Why an operation of the cluster failed. [`ClusterError::code`] tells for every variant whether
/// anything changed and whether repeating is safe.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterError {
    /// This other node is the leader. Nothing changed; send the request there.
    NotLeader(NodeId),
    /// There is no leader at the moment. Nothing changed; an election takes well under a second.
    NoLeader,
    /// A node could not be reached, or the connection broke. Whether anything changed is unknown;
    /// the same request may be repeated.
    NetworkError(String),
    /// The request was accepted, and its outcome is unknown. Repeating it with the same id is safe
    /// and gives the first outcome.
    UnknownOutcome(String),
    /// The cluster cannot answer now. Nothing changed; the same request may be repeated.
    Unavailable(String),
    /// Too many requests are in flight. Nothing changed; retry later.
    Busy(String),
    /// There is no such entity or block. Nothing changed.
    NotFound(String),
    /// The entity was deleted. Nothing changed.
    Deleted(String),
    /// Everything else, told apart by its code.
    Other {
        /// Which error.
        code: ErrorCode,
        /// What went wrong, and where.
        what: String,
    },
}

impl ClusterError {
    /// Whether the same request may succeed a moment later.
    #[doc(hidden)]
    pub fn is_transient(&self) -> bool {
        self.code().retry() == Retry::Same && self.code() != ErrorCode::Internal
    }

    /// The error with this code. `what` says what went wrong and where, in the words of
    /// "node n1 is not reachable at 127.0.0.1:8080": no capital and no full stop. If it ends in `; next: …`, that replaces
    /// the code's advice.
    #[must_use]
    pub fn new(code: ErrorCode, what: impl Into<String>) -> Self {
        let what = what.into();
        match code {
            ErrorCode::NoLeader => Self::NoLeader,
            ErrorCode::Network => Self::NetworkError(what),
            ErrorCode::UnknownOutcome => Self::UnknownOutcome(what),
            ErrorCode::Unavailable => Self::Unavailable(what),
            ErrorCode::Busy => Self::Busy(what),
            ErrorCode::NotFound => Self::NotFound(what),
            ErrorCode::Deleted => Self::Deleted(what),
            other => Self::Other { code: other, what },
        }
    }

    /// The error that a node answered, from `error_code` and `error_message` of its response. An
    /// unknown code of a later version keeps its message as an internal error.
    #[must_use]
    pub fn from_wire(error_code: &str, error_message: &str) -> Self {
        if let Some(code) = ErrorCode::from_text(error_code) {
            return Self::new(code, without_standard_advice(error_message));
        }
        let what = error_message.split_once(NEXT).map_or(error_message, |(what, _)| what);
        Self::new(ErrorCode::Internal, format!("{what} ({error_code})"))
    }

    /// Which error this is.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader(_) => ErrorCode::NotLeader,
            Self::NoLeader => ErrorCode::NoLeader,
            Self::NetworkError(_) => ErrorCode::Network,
            Self::UnknownOutcome(_) => ErrorCode::UnknownOutcome,
            Self::Unavailable(_) => ErrorCode::Unavailable,
            Self::Busy(_) => ErrorCode::Busy,
            Self::NotFound(_) => ErrorCode::NotFound,
            Self::Deleted(_) => ErrorCode::Deleted,
            Self::Other { code, .. } => *code,
        }
    }

    /// What went wrong and where, without the code's advice.
    #[must_use]
    pub fn what(&self) -> String {
        match self {
            Self::NotLeader(leader) => format!("this node does not lead the partition, {leader} does"),
            Self::NoLeader => "the partition has no leader at the moment".into(),
            Self::NetworkError(what)
            | Self::UnknownOutcome(what)
            | Self::Unavailable(what)
            | Self::Busy(what)
            | Self::NotFound(what)
            | Self::Deleted(what)
            | Self::Other { what, .. } => what.clone(),
        }
    }

    /// The line for a terminal: `error[KDB-0012]: what, where; next: what to do`.
    #[must_use]
    pub fn report(&self) -> String {
        format!("error[{}]: {self}", self.code())
    }
}

const NEXT: &str = "; next: ";

/// A message without the advice of an error code, which `Display` adds again.
fn without_standard_advice(message: &str) -> &str {
    let is_standard = |advice| ErrorCode::ALL.iter().any(|code| code.next() == advice);
    message.rsplit_once(NEXT).filter(|(_, advice)| is_standard(*advice)).map_or(message, |(what, _)| what)
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.what() {
            what if what.contains(NEXT) => f.write_str(&what),
            what => write!(f, "{what}{NEXT}{}", self.code().next()),
        }
    }
}

impl std::error::Error for ClusterError {}

impl From<GenesisError> for ClusterError {
    fn from(error: GenesisError) -> Self {
        let code = match error {
            GenesisError::SameName(_) | GenesisError::SameIncarnation(_) => ErrorCode::NodeIdMismatch,
            GenesisError::NodeCount(_)
            | GenesisError::InvalidName(_)
            | GenesisError::InvalidAddress(_)
            | GenesisError::PartitionCount(_)
            | GenesisError::ReplicationFactor(_) => ErrorCode::Configuration,
        };
        Self::new(code, error.to_string())
    }
}

impl From<RingError> for ClusterError {
    fn from(error: RingError) -> Self {
        Self::new(ErrorCode::Configuration, error.to_string())
    }
}

impl From<PlacementError> for ClusterError {
    fn from(error: PlacementError) -> Self {
        match error {
            PlacementError::Ring(error) => error.into(),
            PlacementError::NoNodes => Self::new(ErrorCode::Configuration, error.to_string()),
        }
    }
}

impl From<MetaRefusal> for ClusterError {
    fn from(refusal: MetaRefusal) -> Self {
        let code = match refusal {
            MetaRefusal::Superseded => ErrorCode::Superseded,
            MetaRefusal::Removed => ErrorCode::Removed,
            MetaRefusal::OtherNodesDirectory => ErrorCode::NodeIdMismatch,
            MetaRefusal::UnknownPeer | MetaRefusal::UnknownGroup => ErrorCode::NotFound,
            MetaRefusal::InvalidAddress | MetaRefusal::InvalidName => ErrorCode::Configuration,
            MetaRefusal::NameTaken
            | MetaRefusal::AnnouncedElsewhere
            | MetaRefusal::TooManyNodes
            | MetaRefusal::TooManyMembers => ErrorCode::JoinRefused,
            MetaRefusal::UnknownNode
            | MetaRefusal::LastNode
            | MetaRefusal::TooFewNodes { .. }
            | MetaRefusal::GroupMoving
            | MetaRefusal::NodeBusy
            | MetaRefusal::NotOneStep
            | MetaRefusal::TooFewVoters { .. }
            | MetaRefusal::Misplaced
            | MetaRefusal::StillNeeded { .. } => ErrorCode::MembersRefused,
        };
        Self::new(code, refusal.to_string())
    }
}

/// The error of a write that no node has answered. Whatever status a proxy or a broken stream reports, a node may have
/// executed the write.
#[doc(hidden)]
pub fn perhaps_done(error: ClusterError) -> ClusterError {
    match error.code().effect() {
        Effect::Unknown => error,
        Effect::Nothing => ClusterError::new(ErrorCode::UnknownOutcome, error.what()),
    }
}

#[cfg(test)]
mod tests;
