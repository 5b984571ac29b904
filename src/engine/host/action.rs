//! The outputs of a host: actions for the application to perform, and events.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::fmt;

use kotoba_consensus::raft::{Configuration, GroupId, Index, PeerId, ReplicaId, RoleReport};

use super::{ReplicaError, RequestError, StateMachine, Task};

/// An action for the application to perform. `T` is the application's request tag; `To` is the address of a packet.
#[must_use]
pub enum Action<M: StateMachine, T, To = ReplicaId> {
    /// Send a packet. It may be lost, duplicated or delayed; reordering only costs throughput.
    Send {
        /// The recipient, which passes it to `receive`.
        to: To,
        /// The encoded packet, at most [`PACKET_BYTES_MAX`](super::PACKET_BYTES_MAX) bytes.
        packet: Vec<u8>,
    },
    /// Run a task on the [`Storage`](super::Storage) and pass its result to `complete`. Tasks may run on any thread, in any
    /// order and concurrently, but none may be dropped.
    Task(Task<M>),
    /// A proposal or a read has completed.
    Reply {
        /// The request's tag.
        tag: T,
        /// Its outcome.
        result: Result<Response<M::Reply>, RequestError>,
    },
    /// A membership change or a leadership transfer has completed.
    Reconfigured {
        /// The request's tag.
        tag: T,
        /// Its outcome.
        result: Result<(), RequestError>,
    },
    /// An event to log.
    Event(Box<Event>),
}

/// The result of a proposal or a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<R> {
    /// The command's log index, or the applied index at which the query ran.
    pub index: Index,
    /// The state machine's reply.
    pub value: R,
}

/// A change in a host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The role, the term or the known leader changed.
    Role(GroupId, RoleReport),
    /// The membership changed; it may not be committed yet.
    Members(GroupId, Configuration),
    /// The log was compacted up to this entry.
    Compacted(GroupId, Index),
    /// The state machine was restored from a peer's snapshot at this index.
    SnapshotInstalled(GroupId, Index),
    /// This many log entries are damaged and are being fetched from peers.
    Repairing(GroupId, usize),
    /// A disk operation failed for this reason. The replica keeps running.
    Warning(GroupId, String),
    /// The disk is full (`true`) or has space again. Writes are retried.
    DiskFull(bool),
    /// The replica serves no more requests. [`Member::poll`](super::Member::poll) returns this as an error.
    Failed(GroupId, ReplicaError),
    /// The group of [`Host::add_group`](super::Host::add_group) is stored and runs.
    GroupAdded(GroupId),
    /// The group of [`Host::remove_group`](super::Host::remove_group) is deleted.
    GroupRemoved(GroupId),
    /// A peer's packets are overdue by [`Config::alarm_after`](super::Config::alarm_after) (`true`), or the alarm has ended.
    Silent(PeerId, bool),
    /// A follower has lacked a committed entry, or this replica has not applied one, for `alarm_after` (`true`); or the alarm has ended.
    Lagging(GroupId, ReplicaId, bool),
    /// A service's new replica takes no part in its group until these founders respond, or a leader admits it.
    AwaitingAdmission(GroupId, Vec<ReplicaId>),
    /// A service's group has removed this member, whose requests now fail at once.
    Removed(GroupId),
    /// A service's replicas have different replies or digests at this index. If a majority agrees, the others are named: they serve no
    /// reads and do not lead. Otherwise all keep serving.
    Diverged(GroupId, Index, Vec<ReplicaId>),
    /// A service's group now runs this version of the state machine.
    Upgraded(GroupId, u32),
    /// This member lacks this version of the state machine, which its group runs. It votes, but applies nothing and does not lead.
    VersionMissing(GroupId, u32),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role(group, RoleReport { role, term, leader }) => {
                write!(f, "{group}: {role:?} in term {}", term.0)?;
                leader.map_or(Ok(()), |leader| write!(f, ", the leader is {}", leader.0))
            }
            Self::Members(group, members) => write!(f, "{group}: the members are {members:?}"),
            Self::Compacted(group, index) => write!(f, "{group}: compacted the log up to entry {}", index.0),
            Self::SnapshotInstalled(group, index) => {
                write!(f, "{group}: installed a snapshot at entry {}", index.0)
            }
            Self::Repairing(group, count) => write!(f, "{group}: repairing damaged log entries: {count}"),
            Self::Warning(group, reason) => write!(f, "{group}: {reason}"),
            Self::DiskFull(true) => f.write_str("the disk is full"),
            Self::DiskFull(false) => f.write_str("the disk has space again"),
            Self::Failed(group, error) => write!(f, "{group}: {error}"),
            Self::GroupAdded(group) => write!(f, "{group}: started"),
            Self::GroupRemoved(group) => write!(f, "{group}: removed"),
            Self::Silent(peer, true) => write!(f, "member {} is silent", peer.0),
            Self::Silent(peer, false) => write!(f, "the silence alarm for member {} has ended", peer.0),
            Self::Lagging(group, id, true) => write!(f, "{group}: member {} lags", id.0),
            Self::Lagging(group, id, false) => {
                write!(f, "{group}: the lag alarm for member {} has ended", id.0)
            }
            Self::AwaitingAdmission(group, founders) if founders.is_empty() => {
                write!(f, "{group}: this member has no data, and waits until a leader admits it")
            }
            Self::AwaitingAdmission(group, founders) => write!(
                f,
                "{group}: this member has no data, and waits for a leader or for the founders {:?}; next: start them",
                numbers(founders)
            ),
            Self::Removed(group) => write!(f, "{group}: this member was removed; next: stop it"),
            Self::Diverged(group, index, members) if members.is_empty() => write!(
                f,
                "{group}: the replicas differ at entry {}, and no majority agrees; next: find out what is not deterministic",
                index.0
            ),
            Self::Diverged(group, index, members) => write!(
                f,
                "{group}: the members {:?} differ from the majority at entry {}, so they serve no reads and do not lead; next: find \
                 the cause, and restart them with empty directories",
                numbers(members),
                index.0
            ),
            Self::Upgraded(group, version) => write!(f, "{group}: the state machine's version is {version}"),
            Self::VersionMissing(group, version) => write!(
                f,
                "{group}: this member lacks version {version} of the state machine, and has paused; next: run a program that has it"
            ),
        }
    }
}

fn numbers(members: &[ReplicaId]) -> Vec<u64> {
    members.iter().map(|id| id.0).collect()
}

impl<M: StateMachine, T, To: fmt::Debug> fmt::Debug for Action<M, T, To> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send { to, packet } => write!(f, "Send({to:?}, {} bytes)", packet.len()),
            Self::Task(task) => task.fmt(f),
            Self::Reply { result, .. } => write!(f, "Reply({:?})", result.as_ref().map(|done| done.index)),
            Self::Reconfigured { result, .. } => write!(f, "Reconfigured({result:?})"),
            Self::Event(event) => event.fmt(f),
        }
    }
}
