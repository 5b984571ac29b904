//! [`Service`]: one member, without I/O.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    format,
    string::String,
    vec::Vec,
};
use core::{fmt, mem, time::Duration};

use bytes::Bytes;
use kotoba_consensus::raft::{Instant, MessageError, Now, Term};
use kotoba_host::{
    ApplyCompletion, ApplyTask, BackendStorage, Completion, Disks, Event, GroupConfig, GroupId, GroupMetrics,
    Host, Index, LogBackend, PacketError, PeerId, ReplicaId, Response, SnapshotStore, Start, StartError,
    Storage, Task,
    engine::{Attachment, Origin, Outcome, SnapshotOutcome},
};
use kotoba_storage::disk::{AppendDisk, DiskError};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Deduplicated, Export, ReadConsistency, ServiceError, Settings,
    addresses::{self, AddressBook},
    admission::{self, Admissions},
    application::{Application, Encode},
    executor::{Executor, HostTag},
    gateway::Gateway,
    group::{Group, attachment},
    machine::QuestionKind,
    requests::{Caller, Request, Requests, Session},
    wire::{self, Codec, Message},
};

/// The group id of tasks and warnings that concern the whole member.
pub(crate) const NO_GROUP: GroupId = GroupId(0);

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
#[allow(clippy::large_enum_variant, reason = "a box would cost an allocation for each batch")]
pub enum Output<M: Application, T> {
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
pub struct Service<M: Application, T> {
    pub(crate) settings: Settings,
    pub(crate) host: Host<Deduplicated<M>, HostTag>,
    pub(crate) origin: Origin,
    /// Identifies this run of the member. It differs after each restart, and in a copy made by disaster recovery.
    pub(crate) incarnation: u64,
    pub(crate) clock: Instant,
    pub(crate) requests: Requests<M::Query, T>,
    pub(crate) executor: Executor,
    pub(crate) codec: Codec,
    pub(crate) addresses: AddressBook,
    pub(crate) admissions: Admissions,
    pub(crate) gateway: Gateway<T>,
    /// The running groups, and when each must next be visited.
    pub(crate) groups: BTreeMap<GroupId, Group>,
    pub(crate) wakeups: BTreeSet<(Instant, GroupId)>,
    /// The attachments of stored groups that are not started yet.
    pub(crate) attachments: BTreeMap<GroupId, attachment::Stored>,
    pub(crate) gossip_due: Instant,
    pub(crate) inbox: VecDeque<(ReplicaId, Message, Bytes)>,
    /// The requests that add or remove each group.
    pub(crate) lifecycle: BTreeMap<GroupId, (GroupRequest, T)>,
    pub(crate) outputs: VecDeque<Output<M, T>>,
    pub(crate) exports: VecDeque<(T, Result<Export<M>, ServiceError>)>,
    /// The end of the last round has given the host new work.
    pub(crate) has_host_work: bool,
    /// The host has finished its round of polls, so control must return to the caller.
    pub(crate) is_round_over: bool,
    pub(crate) is_shut_down: bool,
}

impl<M: Application, T> Service<M, T> {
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
        let now = now.into();
        let (host, mut storage) =
            Host::open(settings.host.clone(), PeerId(settings.id.0), Vec::new(), disks, now)?;
        Ok((Self::on_host(settings, host, &mut storage.snapshots, now)?, storage))
    }

    /// Like [`open`](Self::open), with the log in a store of your own.
    ///
    /// # Errors
    /// Those of `open`, or if the store fails or has a damaged value.
    pub fn open_with_log<L: LogBackend, D: AppendDisk>(
        settings: Settings,
        log: L,
        snapshots: D,
        now: impl Into<Now>,
    ) -> Result<(Self, BackendStorage<L, D>), StartError> {
        settings.validate()?;
        let now = now.into();
        let (host, mut storage) =
            Host::open_with_log(settings.host.clone(), PeerId(settings.id.0), log, snapshots, now)?;
        Ok((Self::on_host(settings, host, &mut storage.snapshots, now)?, storage))
    }

    fn on_host<D: AppendDisk>(
        settings: Settings,
        mut host: Host<Deduplicated<M>, HostTag>,
        snapshots: &mut SnapshotStore<D>,
        now: Now,
    ) -> Result<Self, StartError> {
        let (origin @ Origin(_, boot), config, stored) = (snapshots.origin, &settings.host, host.groups());
        let removed = host.engine().removed_groups().collect();
        let addresses = AddressBook::read(&snapshots.disk);
        let identity = [config.cluster.0, config.seed, snapshots.disk.random_seed(), boot.0, now.monotonic.0];
        let mut service = Self {
            host,
            origin,
            incarnation: xxh3_64(identity.map(u64::to_le_bytes).as_flattened()),
            clock: now.monotonic,
            requests: Requests::default(),
            executor: Executor::default(),
            codec: Codec::new(config, settings.id),
            addresses: AddressBook::default(),
            admissions: Admissions::read(snapshots, &stored, &removed)?,
            gateway: Gateway::default(),
            groups: BTreeMap::new(),
            wakeups: BTreeSet::new(),
            attachments: attachment::read_all(&snapshots.disk, &stored),
            gossip_due: now.monotonic,
            inbox: VecDeque::new(),
            lifecycle: BTreeMap::new(),
            outputs: VecDeque::new(),
            exports: VecDeque::new(),
            has_host_work: false,
            is_round_over: false,
            is_shut_down: false,
            settings,
        };
        match addresses {
            Ok(addresses) => service.addresses = addresses,
            Err(error) => service.warn_of_file("read", addresses::FILE, &error),
        }
        service.addresses.configure(&service.settings, boot.0);
        Ok(service)
    }

    /// Starts this member's replica of a new or stored group. Ends with [`Output::Done`].
    pub fn add_group(&mut self, group: GroupId, start: Start, machine: M, tag: T) {
        // A state machine that has stored commands must not get a new log.
        let start = if machine.durable_index() > Some(Index::ZERO) { Start::Resume } else { start };
        let attachment = self
            .attachments
            .get(&group)
            .filter(|_| machine.durable_index().is_some())
            .map(attachment::decode)
            .transpose();
        match attachment.and_then(|attachment| Deduplicated::open(machine, attachment)) {
            Ok(machine) => {
                let config = GroupConfig::new(group, self.settings.id, start, machine);
                self.change_group(group, (GroupRequest::Add, tag), |host| host.add_group(config));
            }
            Err(reason) => {
                let result = Err(ServiceError::Refused(format!("{group}: {reason}")));
                self.outputs.push_back(Output::Done { tag, result });
            }
        }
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
        begin: impl FnOnce(&mut Host<Deduplicated<M>, HostTag>) -> Result<(), StartError>,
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
    pub fn propose(&mut self, group: GroupId, command: impl Encode<M::Command>, tag: T) {
        self.submit_command(group, Session::Member, command.encode_command(), Caller::Local(tag));
    }

    /// Proposes in a client session: within the session timeout, a retry at any member gets the first reply. Increment `sequence` by
    /// one for each command. Concurrent commands may be applied in any order.
    pub fn propose_once(
        &mut self,
        group: GroupId,
        client: &str,
        sequence: u64,
        command: impl Encode<M::Command>,
        tag: T,
    ) {
        let session = self.named_session(client, sequence);
        self.submit_command(group, session, command.encode_command(), Caller::Local(tag));
    }

    pub(crate) fn named_session(&self, client: &str, sequence: u64) -> Session {
        Session::Named {
            client: client.into(),
            sequence,
            acked_below: sequence.saturating_sub(self.settings.session_window - 1),
        }
    }

    /// Proposes a command only if this member leads `term`, as an [`Event::Role`] has reported. It is never forwarded, so a deposed
    /// leader's decision cannot take effect under its successor.
    pub fn propose_as_leader(
        &mut self,
        group: GroupId,
        term: Term,
        command: impl Encode<M::Command>,
        tag: T,
    ) {
        self.submit_command(group, Session::Leader(term), command.encode_command(), Caller::Local(tag));
    }

    /// Starts a linearizable read of the local replica. Ends with [`Output::Reply`].
    pub fn read(&mut self, group: GroupId, query: M::Query, tag: T) {
        self.read_with(group, query, ReadConsistency::Linearizable, tag);
    }

    /// Starts a read of the local replica that may be stale, as far as `consistency` allows. Ends with [`Output::Reply`].
    pub fn read_with(&mut self, group: GroupId, query: M::Query, consistency: ReadConsistency, tag: T) {
        self.submit(group, Request::Read(QuestionKind::Query(query), consistency), Caller::Local(tag));
    }

    /// Changes a group's members or leader. Ends with [`Output::Done`].
    pub fn change(&mut self, group: GroupId, change: Change, tag: T) {
        self.submit(group, Request::Change(change, None), Caller::Local(tag));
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
            wire::SERVICE | wire::SERVICE_V2 => self.codec.decode(&packet)?,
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
            _ if completion.origin != self.origin => {}
            Outcome::Snapshot(_, SnapshotOutcome::FileReplaced(admission::FILE, result)) => {
                return self.admissions_stored(result);
            }
            Outcome::Snapshot(_, SnapshotOutcome::FileReplaced(name, result)) => {
                self.addresses.writer.end(result).inspect(|error| self.warn_of_file("write", name, error));
                return;
            }
            Outcome::Snapshot(id, SnapshotOutcome::AttachmentSaved(result)) => {
                self.groups.entry(*id).and_modify(|group| group.saver.end_write(result.is_ok()));
                if let Err(error) = result {
                    self.warn_of_file("write", &Attachment::file_name(*id), error);
                }
                self.wakeups.insert((self.clock, *id));
            }
            Outcome::Snapshot(..) | Outcome::Log(_) => {}
        }
        self.host.complete(completion);
    }

    /// Handles the result of an [`Output::Apply`].
    pub fn complete_apply(&mut self, completion: ApplyCompletion<Deduplicated<M>>) {
        self.host.complete_apply(completion);
    }

    /// Stops all replicas. The next polls end all pending requests. A request that may still commit ends with `Unknown`.
    pub fn shut_down(&mut self) {
        self.host.shut_down();
        (self.is_shut_down, self.is_round_over, self.requests.due) = (true, false, Some(self.clock));
        self.groups.clear();
        self.serve_all_subscribers();
        let tags = mem::take(&mut self.lifecycle).into_values();
        self.outputs.extend(tags.map(|(_, tag)| Output::Done { tag, result: Err(ServiceError::Unknown) }));
    }

    /// Does the pending work up to the next output. Call it until it returns `None`, then wait for an input or the
    /// [`timeout`](Self::timeout).
    pub fn poll(&mut self, now: impl Into<Now>) -> Option<Output<M, T>> {
        let now = now.into();
        self.clock = self.clock.max(now.monotonic);
        while self.outputs.is_empty() && !self.is_round_over {
            self.has_host_work = false;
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
        if !self.inbox.is_empty() || !self.requests.new.is_empty() || self.has_host_work {
            return Duration::ZERO;
        }
        self.host
            .deadline()
            .into_iter()
            .chain(self.requests.due)
            .chain(self.admissions.due)
            .chain(self.wakeups.first().map(|(at, _)| *at))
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

    /// The same with the engine's state, for a simulator.
    #[doc(hidden)]
    #[must_use]
    pub fn replicated(&self, group: GroupId) -> Option<&Deduplicated<M>> {
        self.host.machine(group)
    }

    pub(crate) fn emit(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(Box::new(event)));
    }

    pub(crate) fn warn_of_file(&mut self, verb: &str, name: &str, error: &DiskError) {
        self.emit(Event::Warning(NO_GROUP, format!("cannot {verb} snapshots/{name}: {error}")));
    }
}

impl<M: Application, T> fmt::Debug for Service<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Service").field(&self.host).finish()
    }
}

impl<M: Application, T> fmt::Debug for Output<M, T> {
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
