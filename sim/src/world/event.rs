//! The events of the simulation.

use bytes::Bytes;
use kotoba_db_cluster::{
    host::engine::{Outcome, Step},
    multiraft::GroupMessage,
    raft::{GroupId, Index, PeerId},
};

use super::{adapter::Adapter, host::Asker, packet::Packet, tasks::Job};
use crate::{history::TrueTime, machine::StateMachine};

/// A scheduled event. An event for a process names its incarnation (`life`), and later incarnations ignore it.
#[derive(Clone, Debug)]
pub(crate) enum Event<M: StateMachine> {
    /// A message arrives.
    Deliver { from: usize, to: usize, peer: PeerId, sent: TrueTime, packet: Packet },
    /// A disk completes a batch.
    DiskDone { host: usize, life: u64, batch: u64 },
    /// A step of the host layer is due.
    Step { host: usize, life: u64, step: Step },
    /// A task runs.
    Task { host: usize, life: u64, job: Job<M> },
    /// A task's result is reported.
    TaskDone { host: usize, life: u64, outcome: Box<Outcome<Adapter<M>>> },
    /// Entries are read for a message.
    Gather { host: usize, life: u64, peer: PeerId, message: Box<GroupMessage> },
    /// A snapshot is built.
    Build { host: usize, life: u64, group: GroupId, at_least: Index },
    /// A state is on disk.
    Flushed { host: usize, life: u64, group: GroupId },
    /// A completion from an earlier incarnation arrives during a write.
    Stale { host: usize, life: u64 },
    /// A read from outside the workload tests whether a leader still believes that it leads.
    Probe { host: usize, life: u64, group: GroupId },
    /// An operator requests a membership change without waiting.
    Hasty { host: usize, life: u64, group: GroupId },
    /// A replica is told to campaign.
    Campaign { host: usize, life: u64, group: GroupId },
    /// A host receives the routing table.
    Listed { host: usize, life: u64 },
    /// A host is notified that a connection closed.
    Hint { host: usize, about: PeerId },
    /// A process is started.
    Start { host: usize },
    /// A process that failed is killed, to be started again.
    Kill { host: usize, life: u64 },
    /// The leader of a hibernating group goes down.
    End { host: usize, life: u64 },
    /// A client wakes.
    Wake { client: u32 },
    /// A request arrives at a host.
    Request { host: usize, askers: Vec<Asker> },
    /// Another operation under a client's used id arrives at a host.
    Reuse { host: usize, group: GroupId, payload: Bytes },
    /// A reply arrives at a client. `None` tells it to try another host.
    Reply { host: usize, asker: Asker, answer: Option<(Index, M::Answer)> },
    /// A client's request times out.
    Timeout { asker: Asker, attempt: u32 },
    /// An operator reconciles the membership.
    Administer,
    /// A fault is due.
    Fault,
    /// A clogged link opens again.
    Unclog { from: usize, to: usize },
    /// A link that was cut for a while opens again.
    Reconnect { from: usize, to: usize },
    /// A flapping link toggles.
    Flap { from: usize, to: usize, until: TrueTime },
    /// A full disk has free space again.
    Room { host: usize },
}
