//! The errors of a host. Each says what happened and what to do next.

use alloc::string::String;
use core::fmt;

use kotoba_consensus::raft::{
    ConfigurationError, Index, MessageError, PeerId, ReconfigurationRefusal, RecoverError, ReplicaId,
    WriteFault,
};
use kotoba_storage::wal::{Damage, DiskError, OpenError, WriteError};

pub(crate) const REPLACE: &str = "next: delete this member's data; a service then starts as at first, and any other member must be removed and join under a new id";

/// Why a request failed. Except after [`Unknown`](Self::Unknown), the request had no effect and never will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestError {
    /// This replica is not the leader, or the leader changed before the request completed. Retry at the named leader, or at any member
    /// after a pause if none is known.
    NotLeader(Option<ReplicaId>),
    /// Too many requests are in flight, or leadership is being transferred. Retry after a pause.
    Busy,
    /// The command exceeds [`Limits::uncommitted_bytes`](kotoba_consensus::raft::Limits::uncommitted_bytes), or does not fit
    /// into a [packet](crate::Config::packet_bytes).
    TooLarge,
    /// The membership change is not possible now.
    Membership(ReconfigurationRefusal),
    /// Leadership cannot be transferred: the target is not another voter or does not respond, or no other voter has caught up.
    NoSuccessor,
    /// The replica is stopped or absent, or a read timed out. Retry at another member.
    Unavailable,
    /// The request may have taken effect, or may still: it timed out, an installed snapshot covers its index, or the replica stopped.
    /// Retry only if the request is idempotent.
    Unknown,
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(Some(leader)) => write!(f, "not the leader; retry at member {}", leader.0),
            Self::NotLeader(None) => f.write_str("no leader is known; retry after a pause"),
            Self::Busy => f.write_str("busy; retry after a pause"),
            Self::TooLarge => {
                f.write_str("the command exceeds limits.uncommitted_bytes or packet_bytes; split it")
            }
            Self::Membership(refusal) => write!(f, "the membership change is refused: {refusal}"),
            Self::NoSuccessor => f.write_str("no such voter responds and can take over the leadership"),
            Self::Unavailable => f.write_str("this replica is unavailable; retry at another member"),
            Self::Unknown => f.write_str("unknown outcome: the request may or may not take effect"),
        }
    }
}

impl core::error::Error for RequestError {}

/// Why a packet was dropped. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PacketError {
    /// The packet comes from this peer of another cluster.
    OtherCluster(PeerId),
    /// The packet is addressed to this other peer.
    OtherRecipient(PeerId),
    /// The packet is corrupt, truncated, or of an unknown version.
    Malformed(MessageError),
}

impl fmt::Display for PacketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster(from) => write!(
                f,
                "a packet comes from member {} of another cluster; next: check cluster names and addresses",
                from.0
            ),
            Self::OtherRecipient(to) => {
                write!(f, "a packet for member {} arrived here; next: check the sender's addresses", to.0)
            }
            Self::Malformed(error) => write!(f, "a packet cannot be decoded: {error}"),
        }
    }
}

impl core::error::Error for PacketError {}

impl From<MessageError> for PacketError {
    fn from(error: MessageError) -> Self {
        Self::Malformed(error)
    }
}

/// Why a replica cannot start or continue. Its files are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplicaError {
    /// The group was stored here before, but is missing from the log.
    LogMissing,
    /// The damage is not limited to entry payloads, so peers cannot repair the log.
    LogDamaged(Option<Damage>),
    /// This entry is damaged, and the group has no other member that could repair it.
    LastCopyDamaged(Index),
    /// The log and the state machine do not match: one of them was lost, damaged or rolled back.
    Inconsistent(RecoverError),
    /// Committed entries from this index on cannot be read.
    EntriesUnreadable(Index),
    /// The state machine's storage failed with this error.
    Apply(String),
    /// A write to the log failed.
    Write(WriteFault),
    /// A snapshot could not be restored.
    Restore {
        /// The snapshot's file name.
        file: String,
        /// The error of the disk or the state machine.
        reason: String,
    },
    /// The replica was [removed](super::Host::remove_group) from this host, and has forgotten its votes.
    Removed,
}

impl fmt::Display for ReplicaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogMissing => {
                write!(
                    f,
                    "the replica's log is missing: check the path and the mount. If it is lost, {REPLACE}"
                )
            }
            Self::Removed => {
                f.write_str("the replica was removed from this host; next: use a new group id or replica id")
            }
            Self::LogDamaged(Some(damage)) => write!(f, "the log is damaged: {damage}; {REPLACE}"),
            Self::LogDamaged(None) => write!(f, "the log is damaged; {REPLACE}"),
            Self::LastCopyDamaged(index) => write!(
                f,
                "log entry {} is damaged and no other member has it; next: restore the directory from a backup",
                index.0
            ),
            Self::Inconsistent(RecoverError::StateBehindLog { start, applied }) => write!(
                f,
                "the log is compacted up to entry {}, but the state only reaches entry {} and no snapshot \
                 covers the gap; {REPLACE}",
                start.0, applied.0
            ),
            Self::Inconsistent(error) => write!(f, "{error}; {REPLACE}"),
            Self::EntriesUnreadable(first) => write!(
                f,
                "the log cannot be read from entry {} on; next: restart, which repairs it from the peers",
                first.0
            ),
            Self::Apply(reason) => {
                write!(f, "the state machine failed: {reason}; next: check its storage and restart")
            }
            Self::Write(fault) => {
                write!(f, "{}; next: check the disk and restart", WriteError::Fault(*fault))
            }
            Self::Restore { file, reason } => {
                write!(f, "snapshot {file} cannot be restored: {reason}. If a restart fails too, {REPLACE}")
            }
        }
    }
}

impl core::error::Error for ReplicaError {}

/// Why a host cannot be opened, or a group added or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// A setting violates this rule.
    Config(&'static str),
    /// The voters of [`Start::Bootstrap`](super::Start::Bootstrap) are not a valid configuration.
    Voters(ConfigurationError),
    /// The data belongs to another cluster.
    OtherCluster,
    /// The data belongs to this other peer.
    OtherMember(PeerId),
    /// The directory is in use or cannot be accessed.
    Disk(DiskError),
    /// The log cannot be opened.
    Log(OpenError),
    /// A group's initial state cannot be written.
    Write(WriteError),
    /// The replica cannot be recovered.
    Replica(ReplicaError),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(rule) => write!(f, "invalid configuration: {rule}"),
            Self::Voters(error) => write!(f, "invalid list of voters: {error}"),
            Self::OtherCluster => f.write_str(
                "the data belongs to another cluster; next: check the path and the cluster's name",
            ),
            Self::OtherMember(peer) => {
                write!(f, "the data belongs to member {}; next: check the path and the id", peer.0)
            }
            Self::Disk(error) => error.fmt(f),
            Self::Log(error) => error.fmt(f),
            Self::Write(error) => error.fmt(f),
            Self::Replica(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for StartError {}
