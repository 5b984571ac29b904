//! [`Service`]: one member, without I/O.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    format,
    string::{String, ToString as _},
    vec::Vec,
};
use core::{fmt, mem, time::Duration};

use bytes::Bytes;
use kotoba_consensus::raft::{Instant, MessageError, Now};
use kotoba_host::{
    Action, ApplyCompletion, ApplyTask, Completion, Disks, Event, GroupConfig, GroupId, GroupMetrics, Host,
    Index, PacketError, PeerId, ReplicaId, Response, SnapshotTask, Start, StartError, Storage, Task,
    engine::{Origin, Outcome, SnapshotJob, SnapshotOutcome},
};
use kotoba_storage::disk::{AppendDisk, DiskError};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Deduplicated, ServiceError, ServiceMachine, Settings,
    addresses::{self, AddressBook},
    executor::{Executor, RequestTag},
    requests::{Request, Requests},
    wire::{self, Codec, Message, Operation},
};

/// The group id of tasks and warnings that concern the whole member.
const NO_GROUP: GroupId = GroupId(0);

/// A membership change or leadership transfer. One that is already in effect succeeds.
// Variants are part of the wire format: add new ones at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Change {
    /// Adds the member at this address, which has started the group with [`Start::Join`]. It votes once it has caught up.
    AddVoter(ReplicaId, String),
    /// Adds a learner, which accepts requests but does not vote.
    AddLearner(ReplicaId, String),
    /// Removes a member. A request to add it that is still pending may add it again.
    Remove(ReplicaId),
    /// Transfers leadership to this voter, or to the best one.
    TransferLeadership(Option<ReplicaId>),
}

/// An action for the runtime of a [`Service`] to perform. `T` is the tag of a request.
#[must_use]
pub enum Output<M: ServiceMachine, T> {
    /// Send a packet to a member's [address](Service::address). It may be lost, duplicated or reordered.
    Send {
        /// The recipient.
        to: ReplicaId,
        /// At most [`PACKET_BYTES_MAX`](kotoba_host::PACKET_BYTES_MAX) bytes.
        packet: Vec<u8>,
    },
    /// Run a task on the [`Storage`], and pass its result to [`Service::complete`].
    Task(Task<Deduplicated<M>>),
    /// Run a task on any thread, and pass its result to [`Service::complete_apply`].
    Apply(ApplyTask<Deduplicated<M>>),
    /// A command or a read has completed.
    Reply {
        /// The request's tag.
        tag: T,
        /// Its outcome.
        result: Result<Response<M::Reply>, ServiceError>,
    },
    /// Any other request has completed.
    Done {
        /// The request's tag.
        tag: T,
        /// Its outcome.
        result: Result<(), ServiceError>,
    },
    /// An event to log.
    Event(Box<Event>),
}

pub(crate) enum GroupRequest {
    Add,
    Remove,
}

/// One member of a replicated service, with any number of groups.
///
/// Calls queue work and [`poll`](Self::poll) does it. Each request's tag is returned exactly once.
pub struct Service<M: ServiceMachine, T> {
    pub(crate) settings: Settings,
    pub(crate) host: Host<Deduplicated<M>, RequestTag>,
    origin: Origin,
    /// Identifies this run of the member. It differs after each restart, and in a copy made by disaster recovery.
    pub(crate) incarnation: u64,
    pub(crate) clock: Instant,
    pub(crate) requests: Requests<M::Query, T>,
    pub(crate) executor: Executor,
    pub(crate) codec: Codec,
    pub(crate) addresses: AddressBook,
    gossip_due: Instant,
    inbox: VecDeque<(ReplicaId, Message, Bytes)>,
    /// The requests that add or remove each group.
    pub(crate) lifecycle: BTreeMap<GroupId, (GroupRequest, T)>,
    pub(crate) outputs: VecDeque<Output<M, T>>,
    /// The host has finished its round of polls, so control must return to the caller.
    is_round_over: bool,
    pub(crate) is_shut_down: bool,
}

impl<M: ServiceMachine, T> Service<M, T> {
    /// Opens a member's disks, blocking on disk I/O. No group runs until [`add_group`](Self::add_group).
    ///
    /// # Errors
    /// If a setting is invalid, or the disks fail or belong to another member or cluster.
    pub fn open<D: AppendDisk>(
        settings: Settings,
        disks: Disks<D>,
        now: impl Into<Now>,
    ) -> Result<(Self, Storage<D>), StartError> {
        settings.validate()?;
        let (now, config) = (now.into(), &settings.host);
        let (host, storage) = Host::open(config.clone(), PeerId(settings.id.0), Vec::new(), disks, now)?;
        let (origin @ Origin(_, boot), mut outputs) = (storage.snapshots.origin, VecDeque::new());
        let mut addresses = AddressBook::read(&storage.snapshots.disk)
            .map_err(|error| outputs.push_back(file_warning("read", &error)))
            .unwrap_or_default();
        addresses.configure(&settings, boot.0);
        let service = Self {
            host,
            origin,
            incarnation: xxh3_64(
                [config.cluster.0, config.seed, boot.0].map(u64::to_le_bytes).as_flattened(),
            ),
            clock: now.monotonic,
            requests: Requests::default(),
            executor: Executor::default(),
            codec: Codec::new(config.cluster, settings.id),
            addresses,
            gossip_due: now.monotonic,
            inbox: VecDeque::new(),
            lifecycle: BTreeMap::new(),
            outputs,
            is_round_over: false,
            is_shut_down: false,
            settings,
        };
        Ok((service, storage))
    }

    /// Starts this member's replica of a new or stored group. Ends with [`Output::Done`].
    pub fn add_group(&mut self, group: GroupId, start: Start, machine: M, tag: T) {
        // A state machine that has stored commands must not get a new log.
        let start = if machine.durable_index() > Some(Index::ZERO) { Start::Resume } else { start };
        let config = GroupConfig::new(group, self.settings.id, start, Deduplicated::new(machine));
        self.change_group(group, (GroupRequest::Add, tag), |host| host.add_group(config));
    }

    /// Permanently deletes this member's replica of a group; see [`Host::remove_group`]. Ends with [`Output::Done`].
    pub fn remove_group(&mut self, group: GroupId, tag: T) {
        let own = self.settings.id;
        self.change_group(group, (GroupRequest::Remove, tag), |host| host.remove_group(group, own));
    }

    fn change_group(
        &mut self,
        group: GroupId,
        (request, tag): (GroupRequest, T),
        begin: impl FnOnce(&mut Host<Deduplicated<M>, RequestTag>) -> Result<(), StartError>,
    ) {
        let error = if self.is_shut_down {
            ServiceError::NotHere
        } else if self.lifecycle.contains_key(&group) {
            ServiceError::Busy
        } else if let Err(error) = begin(&mut self.host) {
            ServiceError::Refused(format!("{group}: {error}"))
        } else {
            self.lifecycle.insert(group, (request, tag));
            self.is_round_over = false;
            return;
        };
        self.outputs.push_back(Output::Done { tag, result: Err(error) });
    }

    /// Applies a command at most once, across any number of leader changes. Ends with [`Output::Reply`].
    pub fn propose(&mut self, group: GroupId, command: impl AsRef<[u8]>, tag: T) {
        self.submit_command(group, None, command.as_ref(), tag);
    }

    /// Proposes in a client session: within the session timeout, a retry at any member gets the first reply. Increment `sequence` by
    /// one for each command. Concurrent commands may be applied in any order.
    pub fn propose_once(
        &mut self,
        group: GroupId,
        client: &str,
        sequence: u64,
        command: impl AsRef<[u8]>,
        tag: T,
    ) {
        self.submit_command(group, Some((client, sequence)), command.as_ref(), tag);
    }

    /// Starts a linearizable read of the local replica. Ends with [`Output::Reply`].
    pub fn read(&mut self, group: GroupId, query: M::Query, tag: T) {
        self.submit(group, Request::Read(query), tag);
    }

    /// Changes a group's members or leader. Ends with [`Output::Done`].
    pub fn change(&mut self, group: GroupId, change: Change, tag: T) {
        self.submit(group, Request::Write(Operation::Change(change, None), Bytes::new()), tag);
    }

    /// Compacts a group's log now.
    pub fn compact(&mut self, group: GroupId) {
        self.host.compact(group);
        self.is_round_over = false;
    }

    /// Handles a packet, and returns its sender.
    ///
    /// # Errors
    /// If the packet is malformed or misdirected. It is dropped.
    pub fn receive(&mut self, packet: impl Into<Bytes>) -> Result<ReplicaId, PacketError> {
        let mut packet = packet.into();
        let kind = *packet.last().ok_or(MessageError::Malformed)?;
        packet.truncate(packet.len() - 1);
        let (from, messages) = match kind {
            wire::HOST => return self.host.receive(packet).map(|peer| ReplicaId(peer.0)),
            wire::SERVICE => self.codec.decode(&packet)?,
            other => return Err(MessageError::Version(other).into()),
        };
        self.inbox.extend(messages.into_iter().map(|(message, body)| (from, message, body)));
        Ok(from)
    }

    /// Reports that a member's connection was closed. Optional: a dead leader is then replaced sooner.
    pub fn disconnected(&mut self, id: ReplicaId) {
        self.host.disconnected(PeerId(id.0));
    }

    /// Handles the result of an [`Output::Task`].
    pub fn complete(&mut self, completion: Completion<Deduplicated<M>>) {
        match &*completion.outcome {
            Outcome::Snapshot(_, SnapshotOutcome::FileReplaced(result))
                if completion.origin == self.origin =>
            {
                self.outputs.extend(
                    self.addresses.end_write(result.clone()).map(|error| file_warning("write", &error)),
                );
            }
            _ => self.host.complete(completion),
        }
    }

    /// Handles the result of an [`Output::Apply`].
    pub fn complete_apply(&mut self, completion: ApplyCompletion<Deduplicated<M>>) {
        self.host.complete_apply(completion);
    }

    /// Stops all replicas. The next polls end all pending requests. A request that may still commit ends with `Unknown`.
    pub fn shut_down(&mut self) {
        self.host.shut_down();
        (self.is_shut_down, self.is_round_over, self.requests.due) = (true, false, Some(self.clock));
        let tags = mem::take(&mut self.lifecycle).into_values();
        self.outputs.extend(tags.map(|(_, tag)| Output::Done { tag, result: Err(ServiceError::Unknown) }));
    }

    /// Does the pending work up to the next output. Call it until it returns `None`, then wait for an input or the
    /// [`timeout`](Self::timeout).
    pub fn poll(&mut self, now: impl Into<Now>) -> Option<Output<M, T>> {
        let now = now.into();
        self.clock = self.clock.max(now.monotonic);
        while self.outputs.is_empty() && !self.is_round_over {
            self.handle_messages();
            self.advance_requests();
            match self.host.poll(now) {
                Some(action) => self.on_action(action),
                None => self.end_round(),
            }
        }
        let output = self.outputs.pop_front();
        self.is_round_over &= output.is_some();
        output
    }

    /// How long to wait at most before polling again, after a poll has returned `None`.
    #[must_use]
    pub fn timeout(&self, now: impl Into<Now>) -> Duration {
        if !self.inbox.is_empty() || !self.requests.new.is_empty() {
            return Duration::ZERO;
        }
        self.host
            .deadline()
            .into_iter()
            .chain(self.requests.due)
            .fold(self.gossip_due, Instant::min)
            .since(now.into().monotonic)
    }

    /// A member's latest known address.
    #[must_use]
    pub fn address(&self, id: ReplicaId) -> Option<&str> {
        self.addresses.get(id)
    }

    /// The stored groups, started or not.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.host.groups()
    }

    /// A running group's leader, members, progress, lag and silence.
    #[must_use]
    pub fn metrics(&self, group: GroupId) -> Option<GroupMetrics> {
        self.host.metrics(group)
    }

    /// A group's local state machine, which may be stale; `None` while a task owns it.
    #[must_use]
    pub fn machine(&self, group: GroupId) -> Option<&M> {
        self.host.machine(group).map(|machine| &machine.inner)
    }

    fn handle_messages(&mut self) {
        while let Some((from, message, body)) = self.inbox.pop_front() {
            match message {
                Message::Request(call, group, term, operation) => {
                    self.execute(RequestTag { requester: from, call, group }, term, operation, &body);
                }
                Message::Response(call, outcome) => self.on_attempt_result(call, outcome, &body),
                Message::Addresses(entries) => self.addresses.merge(from, entries),
            }
        }
    }

    fn on_action(&mut self, action: Action<Deduplicated<M>, RequestTag, PeerId>) {
        let output = match action {
            Action::Reply { tag, result } => return self.on_answer(tag, result),
            Action::Reconfigured { tag, result } => return self.on_changed(tag, result),
            Action::Send { to, mut packet } => {
                packet.push(wire::HOST);
                Output::Send { to: ReplicaId(to.0), packet }
            }
            Action::Task(task) => Output::Task(task),
            Action::Event(event) => {
                self.on_event(&event);
                Output::Event(event)
            }
        };
        self.outputs.push_back(output);
    }

    fn on_event(&mut self, event: &Event) {
        let (group, result) = match event {
            Event::Role(..) => {
                // The elections of many groups share one pass over the requests.
                self.requests.due =
                    self.requests.due.map(|due| due.min(self.clock + Duration::from_millis(1)));
                return;
            }
            Event::Members(..) => {
                self.gossip_due = self.clock;
                return;
            }
            Event::GroupAdded(group) => {
                // Without a checkpoint, a restart could not recompute the replies to the commands that the state machine has stored.
                if self.machine(*group).is_some_and(|machine| machine.durable_index() == Some(Index::ZERO)) {
                    self.host.compact(*group);
                }
                self.gossip_due = self.clock;
                (group, Ok(()))
            }
            Event::GroupRemoved(group) => (group, Ok(())),
            // The next start finishes the removal.
            Event::Failed(group, _)
                if matches!(self.lifecycle.get(group), Some((GroupRequest::Remove, _))) =>
            {
                (group, Err(ServiceError::Unknown))
            }
            Event::Failed(group, _) => (group, Err(ServiceError::Refused(event.to_string()))),
            _ => return,
        };
        self.outputs.extend(self.lifecycle.remove(group).map(|(_, tag)| Output::Done { tag, result }));
    }

    fn end_round(&mut self) {
        self.is_round_over = true;
        if self.gossip_due <= self.clock {
            self.gossip();
        }
        while let Some((to, packet)) = self.codec.pop() {
            self.outputs.push_back(Output::Send { to, packet });
        }
        while let Some(task) = self.host.poll_apply() {
            self.outputs.push_back(Output::Apply(task));
        }
        if let Some(bytes) = self.addresses.begin_write() {
            let job = Box::new(SnapshotJob::ReplaceFile(addresses::FILE, bytes));
            self.outputs.push_back(Output::Task(Task::Snapshot(SnapshotTask {
                origin: self.origin,
                group: NO_GROUP,
                job,
            })));
        }
    }

    /// Sends the known addresses of all local groups' members to each of those members.
    fn gossip(&mut self) {
        self.gossip_due = self.clock + self.settings.host.timing.election;
        self.addresses.retry_write();
        let mut members = BTreeSet::from([self.settings.id]);
        for replica in self.host.groups().into_iter().filter_map(|group| self.host.replica(group)) {
            members.extend(replica.configuration().members());
            match replica.role().leader {
                Some(leader) => members.extend([leader]),
                // Without a leader, the replica's configuration may be stale.
                None => members.extend(self.settings.addresses.keys()),
            }
        }
        let message = Message::Addresses(self.addresses.select(members.iter().copied()));
        members
            .into_iter()
            .filter(|id| *id != self.settings.id)
            .for_each(|id| self.codec.push(id, &message, &[]));
    }
}

fn file_warning<M: ServiceMachine, T>(verb: &str, error: &DiskError) -> Output<M, T> {
    Output::Event(Box::new(Event::Warning(
        NO_GROUP,
        format!("cannot {verb} the file of members' addresses: {error}"),
    )))
}

impl<M: ServiceMachine, T> fmt::Debug for Service<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Service").field(&self.host).finish()
    }
}

impl<M: ServiceMachine, T> fmt::Debug for Output<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send { to, packet } => write!(f, "Send({to:?}, {} bytes)", packet.len()),
            Self::Task(task) => task.fmt(f),
            Self::Apply(task) => task.fmt(f),
            Self::Reply { result, .. } => write!(f, "Reply({:?})", result.as_ref().map(|done| done.index)),
            Self::Done { result, .. } => write!(f, "Done({result:?})"),
            Self::Event(event) => event.fmt(f),
        }
    }
}
