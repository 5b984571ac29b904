//! [`Member`]: a host with one group.

use alloc::vec;
use core::{fmt, time::Duration};

use bytes::Bytes;
use kotoba_consensus::raft::{ConfigurationChange, GroupId, Now, PeerId, ReadMode, Replica, ReplicaId};
use kotoba_storage::disk::AppendDisk;

use super::{
    Action, ApplyCompletion, ApplyTask, Completion, Config, Disks, Event, GroupConfig, GroupMetrics, Host,
    PacketError, ReplicaError, Start, StartError, StateMachine, Storage,
};

const GROUP: GroupId = GroupId(1);
/// The poll timeout of a member that has no deadline.
const IDLE: Duration = Duration::from_secs(60);

/// One member of a Raft group, with its state machine.
///
/// Calls queue work and [`poll`](Self::poll) does it, so all work queued between two polls shares packets and a flush. Every request
/// carries a tag `T`, such as a reply channel, which is returned exactly once with the outcome.
pub struct Member<M: StateMachine, T> {
    host: Host<M, T>,
    failure: Option<ReplicaError>,
}

impl<M: StateMachine, T> Member<M, T> {
    /// Recovers the member from its disks, or creates it. This is the only call that blocks on disk I/O.
    ///
    /// `machine` is the initial state, or the reopened one if it has [its own storage](StateMachine::durable_index). `now` is
    /// a reading of a monotonic clock, such as the `Duration` since the process began.
    ///
    /// # Errors
    /// If a setting is invalid, the disks fail or belong to another member, or their data is beyond repair.
    pub fn open<D: AppendDisk>(
        config: Config,
        id: ReplicaId,
        start: Start,
        machine: M,
        disks: Disks<D>,
        now: impl Into<Now>,
    ) -> Result<(Self, Storage<D>), StartError> {
        let group = GroupConfig::new(GROUP, id, start, machine);
        let (mut host, storage) = Host::open(config, PeerId(id.0), vec![group], disks, now)?;
        match host.failures.pop_front() {
            Some((_, error)) => Err(StartError::Replica(error)),
            None => Ok((Self { host, failure: None }, storage)),
        }
    }

    /// Proposes a command at the leader. Ends with [`Action::Reply`] once a majority has stored it and it is applied here.
    pub fn propose(&mut self, command: impl Into<Bytes>, tag: T) {
        self.host.propose(GROUP, command, tag);
    }

    /// Starts a linearizable read, at any member. Ends with [`Action::Reply`]. The read uses the leader's lease if
    /// [`Timing::lease`](kotoba_consensus::raft::Timing::lease) is set, and a heartbeat round (`ReadIndex`) otherwise.
    pub fn read(&mut self, query: M::Query, tag: T) {
        self.host.read(GROUP, query, ReadMode::Lease, tag);
    }

    /// At the leader: adds a member that was opened with [`Start::Join`] as a learner, and makes it a voter when it has caught
    /// up. Ends with [`Action::Reconfigured`]. Retrying is always safe.
    pub fn add_voter(&mut self, id: ReplicaId, tag: T) {
        self.host.add_voter(GROUP, id, tag);
    }

    /// At the leader: any membership change, such as a removal. Ends with [`Action::Reconfigured`] when the new configuration
    /// is committed. Stop a removed member only then, and never use its id again.
    pub fn reconfigure(&mut self, change: ConfigurationChange, tag: T) {
        self.host.reconfigure(GROUP, change, tag);
    }

    /// At the leader: transfers leadership to this voter, or to the best one. Ends with [`Action::Reconfigured`] when this member has
    /// stepped down.
    pub fn transfer_leadership(&mut self, to: Option<ReplicaId>, tag: T) {
        self.host.transfer_leadership(GROUP, to, tag);
    }

    /// Compacts the log without waiting for [`Config::compact_after_bytes`].
    pub fn compact(&mut self) {
        self.host.compact(GROUP);
    }

    /// Handles a packet from another member, and returns its sender.
    ///
    /// # Errors
    /// If the packet is malformed, or addressed to another member or cluster. Log the error and continue.
    pub fn receive(&mut self, packet: impl Into<Bytes>) -> Result<ReplicaId, PacketError> {
        self.host.receive(packet).map(|peer| ReplicaId(peer.0))
    }

    /// Reports that a member's connection was closed. Optional: a dead leader is then replaced before the election timeout.
    pub fn disconnected(&mut self, id: ReplicaId) {
        self.host.disconnected(PeerId(id.0));
    }

    /// Handles the result of an [`Action::Task`].
    pub fn complete(&mut self, completion: Completion<M>) {
        self.host.complete(completion);
    }

    /// The next batch to apply under [`ApplyMode::Background`](super::ApplyMode::Background), if a poll has prepared one.
    pub fn poll_apply(&mut self) -> Option<ApplyTask<M>> {
        self.host.poll_apply()
    }

    /// Handles the result of an [`ApplyTask`].
    pub fn complete_apply(&mut self, completion: ApplyCompletion<M>) {
        self.host.complete_apply(completion);
    }

    /// Progress, lag and silence as of the last poll; `None` once the replica is stopped.
    #[must_use]
    pub fn metrics(&self) -> Option<GroupMetrics> {
        self.host.metrics(GROUP)
    }

    /// Stops the replica. The next polls end all pending requests. An appended proposal may still commit, and ends with `Unknown`.
    pub fn shut_down(&mut self) {
        self.host.shut_down();
    }

    /// Does the pending work up to the next action. Call it until it returns `None`, then wait for a packet, a request, a completion or
    /// the [`timeout`](Self::timeout). Read the clock again for each call: the member uses it to detect slow commands.
    ///
    /// # Errors
    /// If the replica has stopped because of its disk. All requests have ended by then; report the error and exit.
    pub fn poll(&mut self, now: impl Into<Now>) -> Result<Option<Action<M, T>>, ReplicaError> {
        let now = now.into();
        while let Some(action) = self.host.poll(now) {
            return Ok(Some(match action {
                Action::Send { to, packet } => Action::Send { to: ReplicaId(to.0), packet },
                Action::Task(task) => Action::Task(task),
                Action::Reply { tag, result } => Action::Reply { tag, result },
                Action::Reconfigured { tag, result } => Action::Reconfigured { tag, result },
                Action::Event(event) => {
                    if let Event::Failed(_, error) = *event {
                        self.failure = Some(error);
                        continue;
                    }
                    Action::Event(event)
                }
            }));
        }
        self.failure.clone().filter(|_| !self.host.has_work()).map_or(Ok(None), Err)
    }

    /// How long to wait at most before polling again, after a poll has returned `None`.
    #[must_use]
    pub fn timeout(&self, now: impl Into<Now>) -> Duration {
        self.host.deadline().map_or(IDLE, |deadline| deadline.since(now.into().monotonic).min(IDLE))
    }

    /// The leader, if this member knows one.
    #[must_use]
    pub fn leader(&self) -> Option<ReplicaId> {
        self.replica()?.role().leader
    }

    /// The replica, for its [status](Replica::status); `None` once it is stopped.
    #[must_use]
    pub fn replica(&self) -> Option<&Replica> {
        self.host.replica(GROUP)
    }

    /// The local state machine, which may be stale; `None` while a task owns it, and once the replica is stopped.
    #[must_use]
    pub fn machine(&self) -> Option<&M> {
        self.host.machine(GROUP)
    }
}

impl<M: StateMachine, T> fmt::Debug for Member<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Member").field(&self.replica().map(Replica::status)).finish()
    }
}
