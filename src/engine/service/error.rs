//! The errors of a service's requests.

use alloc::{format, string::String};
use core::fmt;

use serde::{Deserialize, Serialize};

/// Why a request failed. A command with a client id may be retried after any of these errors.
// Variants are part of the wire and snapshot formats: add new ones at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ServiceError {
    /// The request timed out or the replica stopped. It may or may not take effect.
    Unknown,
    /// No effect: no leader accepted the request in time.
    Unavailable,
    /// No effect: too many requests are in flight.
    Busy,
    /// No effect: the group does not run on this member.
    NotHere,
    /// No effect, for this reason.
    Refused(String),
    /// The session no longer knows this command's outcome. This attempt had no effect; an earlier one may have.
    Expired,
    /// No effect: the client has used this sequence number for another command.
    SequenceReused,
    /// The group has no room for another client until a session expires. Retry with the same id, as after `Unknown`.
    TooManySessions,
    /// The command was applied, but its reply cannot be delivered for this reason.
    BadReply(String),
    /// No effect: this member's state is unusable for this reason.
    Suspended(String),
    /// The events that a subscription needs next are no longer kept.
    Compacted,
    /// No effect: a client has reached no member. The last attempt failed for this reason.
    Unreachable(String),
}

impl ServiceError {
    pub(crate) fn missing_version(version: u32) -> Self {
        Self::Suspended(format!("it lacks version {version} of the state machine"))
    }

    pub(crate) fn oversized_reply(bytes: usize, limit: usize) -> Self {
        Self::BadReply(format!("it has {bytes} bytes, and the limit is {limit}"))
    }

    /// Whether the same request may succeed later, or at another member.
    #[cfg(feature = "std")]
    pub(crate) fn is_transient(&self) -> bool {
        !matches!(self, Self::Refused(_) | Self::Expired | Self::SequenceReused | Self::BadReply(_))
    }
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown outcome: the request may or may not take effect",
            Self::Unavailable => "no leader took the request in time; retry, or ask another member",
            Self::Busy => "busy; retry after a pause",
            Self::NotHere => "the group does not run on this member; ask another one",
            Self::Refused(reason) => reason,
            Self::Expired => {
                "the session has forgotten this sequence number; check the state, and go on with a higher one"
            }
            Self::SequenceReused => "this sequence number was used for another command; use a higher one",
            Self::TooManySessions => {
                "too many client sessions; retry later, reuse client names, or raise sessions_max"
            }
            Self::BadReply(reason) => {
                return write!(f, "the command was applied, but its reply cannot be delivered: {reason}");
            }
            Self::Suspended(reason) => {
                return write!(f, "this member does not serve, because {reason}; ask another one");
            }
            Self::Compacted => {
                "these events are no longer kept; read the state, and subscribe from that index"
            }
            Self::Unreachable(reason) => {
                return write!(f, "no member was reached ({reason}); check the addresses and TLS");
            }
        })
    }
}

impl core::error::Error for ServiceError {}
