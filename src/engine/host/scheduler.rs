//! [`Host`]: a FIFO scheduler for the engine.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::{fmt, mem, time::Duration};

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::{NodeInput, Routes},
    raft::{
        ConfigurationChange, GroupId, Index, Instant, Now, PeerId, ReadMode, Replica, ReplicaId, Restored,
    },
};
use kotoba_storage::disk::AppendDisk;

use super::{
    Action, ApplyCompletion, ApplyTask, BackendStorage, Completion, Config, Disks, Event, GroupConfig,
    GroupMetrics, LogBackend, PacketError, ReplicaError, RequestError, Start, StartError, StateMachine,
    Storage, Task,
    engine::{self, Effect, Engine, Envelope, Step},
    monitor::Monitor,
    pacing::Pacer,
    split::split,
};

/// The work budget of one round of polls, plus a few items for each that was queued when the round began. Control then returns to the
/// caller, so that replaying a long log delays neither packets nor the flush.
const ROUND_WORK: usize = 64;

/// The replicas of many groups on one peer. They share one log, one flush and one heartbeat packet per peer.
///
/// The methods are those of [`Member`](super::Member), which documents them, with a group as their first argument. A group that cannot
/// start or continue is reported as [`Event::Failed`], and the others keep running.
pub struct Host<M: StateMachine, T> {
    peer: PeerId,
    engine: Engine<M, T>,
    /// Groups that could not start, until they are reported.
    pub(super) failures: VecDeque<(GroupId, ReplicaError)>,
    work: VecDeque<Work<M, T>>,
    /// The open batch of proposals of each group.
    batches: BTreeMap<GroupId, Batch<T>>,
    timers: BTreeMap<Instant, Vec<Step>>,
    /// The latest time seen, which keeps the core's clock monotonic.
    clock: Instant,
    /// When a tick was last queued in this round.
    ticked: Option<Instant>,
    /// The work budget left in this round; `None` between rounds.
    budget: Option<usize>,
    pacer: Pacer,
    monitor: Monitor,
}

enum Work<M: StateMachine, T> {
    Step(Step),
    Packet(Envelope),
    Completion(Completion<M>),
    Applied(Box<ApplyCompletion<M>>),
    Propose(GroupId, Batch<T>),
    Oversized(T),
    Read(GroupId, M::Query, ReadMode, T),
    ReadLocal(GroupId, M::Query, Index, T),
    Reconfigure(GroupId, ConfigurationChange, T),
    AddVoter(GroupId, ReplicaId, T),
    Transfer(GroupId, Option<ReplicaId>, T),
    ShutDown,
}

struct Batch<T> {
    commands: Vec<Bytes>,
    tags: Vec<T>,
    bytes: u64,
}

impl<T> Default for Batch<T> {
    fn default() -> Self {
        Self { commands: Vec::new(), tags: Vec::new(), bytes: 0 }
    }
}

impl<M: StateMachine, T> Host<M, T> {
    /// Recovers or creates the groups on these disks. Blocks on disk I/O.
    ///
    /// # Errors
    /// If a setting is invalid, or the disks fail or belong to another peer or cluster.
    pub fn open<D: AppendDisk>(
        config: Config,
        peer: PeerId,
        groups: Vec<GroupConfig<M>>,
        disks: Disks<D>,
        now: impl Into<Now>,
    ) -> Result<(Self, Storage<D>), StartError> {
        config.validate()?;
        let mut initial_states = BTreeMap::new();
        for group in &groups {
            if initial_states.insert(group.group, initial_state(peer, group)?).is_some() {
                return Err(StartError::Config("a group must be listed only once"));
            }
        }
        let now = now.into();
        let mut recovered =
            engine::open(config, peer, disks, &groups, |group| initial_states[&group.group].clone())?;
        let start = |group: GroupConfig<M>| {
            let (id, seed) = (group.group, recovered.engine.config().seed_of(group.group));
            recovered.start(now, group, seed).err().map(|error| (id, error))
        };
        let failures = groups.into_iter().filter_map(start).collect();
        let (engine, storage) = recovered.finish();
        Ok((Self { failures, ..Self::new(peer, engine, now) }, storage))
    }

    /// Like [`open`](Self::open), with the log in your own store. No group runs until [`add_group`](Self::add_group). Reads the whole
    /// log to verify it, blocking on disk I/O.
    ///
    /// # Errors
    /// If a setting is invalid, or a store fails or belongs to another peer or cluster. Also if any value of the log is corrupt or
    /// missing: unlike the built-in log, a backend is not repaired from other members.
    pub fn open_with_log<L: LogBackend, D: AppendDisk>(
        config: Config,
        peer: PeerId,
        log: L,
        snapshots: D,
        now: impl Into<Now>,
    ) -> Result<(Self, BackendStorage<L, D>), StartError> {
        config.validate()?;
        let (engine, storage) = engine::open_with_log(config, peer, log, snapshots)?;
        Ok((Self::new(peer, engine, now.into()), storage))
    }

    fn new(peer: PeerId, engine: Engine<M, T>, now: Now) -> Self {
        Self {
            peer,
            failures: VecDeque::new(),
            pacer: Pacer::default(),
            monitor: Monitor::new(engine.config().alarm_after, now.monotonic),
            engine,
            work: VecDeque::new(),
            batches: BTreeMap::new(),
            timers: BTreeMap::new(),
            clock: now.monotonic,
            ticked: None,
            budget: None,
        }
    }

    /// Starts a new group, or a stored one that was not listed in [`open`](Self::open). Ends with [`Event::GroupAdded`] or
    /// [`Event::Failed`], unless the host is shut down first.
    ///
    /// # Errors
    /// If a setting is invalid, the group is here already, or this replica was removed or lost. No event follows then.
    pub fn add_group(&mut self, group: GroupConfig<M>) -> Result<(), StartError> {
        let first = initial_state(self.peer, &group)?;
        self.engine.add_group(group, first)
    }

    /// Stops this host's replica of a group, and deletes its log and snapshots. That replica can never be started here again. If the
    /// group continues elsewhere, remove the replica from its configuration first. Ends with [`Event::GroupRemoved`], also if the call
    /// is repeated, or with [`Event::Failed`].
    ///
    /// # Errors
    /// If another replica of the group runs here, or the group is being added or removed. No event follows then.
    pub fn remove_group(&mut self, group: GroupId, replica: ReplicaId) -> Result<(), StartError> {
        self.engine.remove_group(Duration::from_nanos(self.clock.0).into(), group, replica)
    }

    /// The stored groups, started or not.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.engine.stored_groups()
    }

    /// Proposes a command.
    pub fn propose(&mut self, group: GroupId, command: impl Into<Bytes>, tag: T) {
        let (command, config) = (command.into(), self.engine.config());
        let (bytes, limits) = (command.len() as u64, &config.limits);
        if bytes > config.payload_bytes() as u64 {
            return self.work.push_back(Work::Oversized(tag));
        }
        let batch = self.batches.entry(group).or_default();
        let is_full = batch.commands.len() as u64 == limits.append_entries
            || batch.bytes + bytes > limits.append_bytes.min(limits.uncommitted_bytes);
        if is_full && !batch.commands.is_empty() {
            self.work.push_back(Work::Propose(group, mem::take(batch)));
        }
        batch.commands.push(command);
        batch.tags.push(tag);
        batch.bytes += bytes;
    }

    /// Starts a linearizable read.
    pub fn read(&mut self, group: GroupId, query: M::Query, mode: ReadMode, tag: T) {
        self.work.push_back(Work::Read(group, query, mode, tag));
    }

    /// Reads the local state as soon as it has applied `index`, without contacting the leader.
    pub fn read_local(&mut self, group: GroupId, query: M::Query, index: Index, tag: T) {
        self.work.push_back(Work::ReadLocal(group, query, index, tag));
    }

    /// Adds a voter.
    pub fn add_voter(&mut self, group: GroupId, replica: ReplicaId, tag: T) {
        self.after_proposals(Work::AddVoter(group, replica, tag));
    }

    /// Changes the membership.
    pub fn reconfigure(&mut self, group: GroupId, change: ConfigurationChange, tag: T) {
        self.after_proposals(Work::Reconfigure(group, change, tag));
    }

    /// Transfers leadership.
    pub fn transfer_leadership(&mut self, group: GroupId, to: Option<ReplicaId>, tag: T) {
        self.after_proposals(Work::Transfer(group, to, tag));
    }

    /// Compacts a group's log now.
    pub fn compact(&mut self, group: GroupId) {
        let retention = self.engine.retention(group);
        self.engine.compact(group, retention);
    }

    /// Sets the peer of each of a group's replicas.
    pub fn set_routes(&mut self, group: GroupId, routes: Routes) {
        self.engine.set_routes(group, routes);
    }

    /// Handles a packet, and returns its sender.
    ///
    /// # Errors
    /// If the packet is malformed or misdirected. It is dropped.
    pub fn receive(&mut self, packet: impl Into<Bytes>) -> Result<PeerId, PacketError> {
        let envelope = Envelope::decode(packet.into(), self.engine.config().cluster, self.peer)?;
        let from = envelope.from;
        self.work.push_back(Work::Packet(envelope));
        Ok(from)
    }

    /// Reports that a peer's connection was closed.
    pub fn disconnected(&mut self, peer: PeerId) {
        self.input(NodeInput::PeerClosed(peer));
    }

    /// Handles the result of a task.
    pub fn complete(&mut self, completion: Completion<M>) {
        self.work.push_back(Work::Completion(completion));
    }

    /// The next batch to apply in the background. Batches of different groups may run concurrently.
    pub fn poll_apply(&mut self) -> Option<ApplyTask<M>> {
        self.engine.next_apply_task()
    }

    /// Handles the result of an [`ApplyTask`].
    pub fn complete_apply(&mut self, completion: ApplyCompletion<M>) {
        self.work.push_back(Work::Applied(Box::new(completion)));
    }

    /// A running group's progress, lag and silence.
    #[must_use]
    pub fn metrics(&self, group: GroupId) -> Option<GroupMetrics> {
        self.monitor.metrics(self.engine.node(), group, self.clock)
    }

    /// Stops all replicas.
    pub fn shut_down(&mut self) {
        self.after_proposals(Work::ShutDown);
    }

    /// Does the pending work up to the next action.
    pub fn poll(&mut self, now: impl Into<Now>) -> Option<Action<M, T, PeerId>> {
        let mut now = now.into();
        now.monotonic = now.monotonic.max(self.clock);
        self.pacer.observe(
            mem::replace(&mut self.clock, now.monotonic)..now.monotonic,
            &self.engine.config().timing,
        );
        if self.budget.is_none() {
            self.pacer.begin_round();
        }
        loop {
            match self.engine.next_effect() {
                Some(Effect::Action(action)) => return Some(action),
                Some(Effect::Send(envelope)) => match split(&envelope.content, self.engine.config()) {
                    Some(parts) => self.engine.send_next(envelope.to, parts),
                    None => {
                        let packet = envelope.encode(self.engine.config().cluster);
                        return Some(Action::Send { to: envelope.to, packet });
                    }
                },
                Some(Effect::Step(step)) => self.work.push_back(Work::Step(step)),
                Some(Effect::Timer(at, step)) => self.timers.entry(at).or_default().push(*step),
                None if self.advance(now) => {}
                None => break,
            }
        }
        if let Some((group, error)) = self.failures.pop_front() {
            return Some(Action::Event(Box::new(Event::Failed(group, error))));
        }
        if self.monitor.due.is_some_and(|due| due <= now.monotonic) {
            self.monitor.sample(self.engine.node(), now.monotonic);
        }
        if let Some(event) = self.monitor.events.pop_front() {
            return Some(Action::Event(Box::new(event)));
        }
        // Group commit: the flush comes last, so that it covers all pending writes.
        let batch = self.engine.take_batch();
        self.budget = self.budget.filter(|_| batch.is_some());
        if batch.is_none() && !self.has_work() {
            self.pacer.idle(now.monotonic);
        }
        batch.map(|task| Action::Task(Task::Log(task)))
    }

    /// When to poll again if nothing else happens.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        if self.has_work() {
            return Some(self.clock);
        }
        [self.engine.node().deadline(), self.timers.keys().next().copied(), self.monitor.due]
            .into_iter()
            .flatten()
            .min()
    }

    /// A group's replica, unless it is stopped.
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<&Replica> {
        self.engine.node().replica(group)
    }

    /// A group's local state, which may be stale.
    #[must_use]
    pub fn machine(&self, group: GroupId) -> Option<&M> {
        self.engine.group(group)?.machine()
    }

    /// The engine, for the extensions that a service uses.
    #[doc(hidden)]
    pub fn engine(&mut self) -> &mut Engine<M, T> {
        &mut self.engine
    }

    pub(super) fn has_work(&self) -> bool {
        !self.work.is_empty() || !self.batches.is_empty() || !self.pacer.postponed.is_empty()
    }

    /// Whether this peer leads, and a follower has not responded for an election timeout. A transfer to it would only pause the writes.
    /// A hibernating follower sends no replies, but its peer sends heartbeats.
    fn is_silent(&self, now: Now, group: GroupId, member: ReplicaId) -> bool {
        let (node, limit) = (self.engine.node(), self.engine.config().timing.election);
        let replica = node.replica(group).and_then(|own| own.time_since_response(now, member));
        let peer = node.peer_of(group, member).and_then(|peer| self.monitor.silence(peer, now.monotonic));
        replica.is_some_and(|silence| silence >= limit) && peer.is_none_or(|silence| silence >= limit)
    }

    fn close_batches(&mut self) {
        while let Some((group, batch)) = self.batches.pop_first() {
            self.work.push_back(Work::Propose(group, batch));
        }
    }

    /// Queues work that must not overtake earlier proposals.
    fn after_proposals(&mut self, work: Work<M, T>) {
        self.close_batches();
        self.work.push_back(work);
    }

    fn input(&mut self, input: NodeInput) {
        self.work.push_back(Work::Step(Step::Input(Box::new(input))));
    }

    /// Runs one work item. Returns whether there was one.
    fn advance(&mut self, now: Now) -> bool {
        self.engine.excuse_lateness(now);
        if let Some(due) = self.timers.first_entry().filter(|first| *first.key() <= now.monotonic) {
            self.work.extend(due.remove().into_iter().map(Work::Step));
        }
        self.close_batches();
        // The tick queues behind the packets that have arrived, and ahead of later ones: neither starves the other.
        if self.engine.node().deadline().is_some_and(|due| due <= now.monotonic && self.ticked < Some(due)) {
            self.ticked = Some(now.monotonic);
            self.input(NodeInput::Tick);
        }
        let budget = self.budget.get_or_insert(ROUND_WORK + 4 * self.work.len());
        let input = if let Some(work) = self.work.pop_front_if(|_| *budget > 0) {
            *budget -= 1;
            self.prepare(now, work)
        } else if let Some(input) = self.apply_postponed(now) {
            input
        } else {
            self.ticked = None;
            return false;
        };
        if let Some(input) = input {
            self.engine.handle(now, input);
            while let Some(output) = self.engine.next_output() {
                self.engine.process(now, output);
            }
        }
        true
    }

    /// Applies a batch of the longest-waiting group, and returns the core's input; `None` if no group waits or the slice is used up.
    fn apply_postponed(&mut self, now: Now) -> Option<Option<NodeInput>> {
        let group = *self.pacer.postponed.front()?;
        let limit @ 1.. = self.pacer.allowance(now.monotonic, &self.engine.config().timing) else {
            return None;
        };
        self.pacer.postponed.pop_front();
        Some(self.engine.apply(now, group, limit).map(|(input, commands)| {
            self.pacer.count(commands);
            NodeInput::Group { group, input }
        }))
    }

    fn prepare(&mut self, now: Now, work: Work<M, T>) -> Option<NodeInput> {
        match work {
            Work::Step(Step::Apply(group)) => {
                self.pacer.postponed.push_back(group);
                return self.apply_postponed(now)?;
            }
            Work::Step(step) => return self.engine.step(now, step),
            Work::Packet(envelope) => {
                self.monitor.heard(envelope.from, now.monotonic);
                return self.engine.receive(envelope);
            }
            Work::Propose(group, Batch { commands, tags, .. }) => {
                return self.engine.propose(group, commands, tags);
            }
            Work::Read(group, query, mode, tag) => return self.engine.read(now, group, (query, mode), tag),
            Work::Reconfigure(group, change, tag) => return self.engine.reconfigure(group, change, tag),
            Work::Oversized(tag) => self.engine.refuse(tag, RequestError::TooLarge),
            Work::ReadLocal(group, query, index, tag) => {
                self.engine.read_local(now, group, (query, index), tag);
            }
            Work::Transfer(group, Some(to), tag) if self.is_silent(now, group, to) => {
                self.engine.refuse_change(tag, RequestError::NoSuccessor);
            }
            Work::Transfer(group, to, tag) => return self.engine.transfer(group, to, tag),
            Work::ShutDown => self.engine.shut_down(),
            Work::AddVoter(group, replica, tag) => self.engine.add_voter(now, group, replica, tag),
            Work::Completion(completion) => self.engine.complete(now, completion),
            Work::Applied(completion) => self.engine.complete_apply(now, *completion),
        }
        None
    }
}

/// The initial Raft state of a replica whose storage is empty.
fn initial_state<M>(peer: PeerId, group: &GroupConfig<M>) -> Result<Option<Restored>, StartError> {
    if group.routes.is_none() && group.replica.0 != peer.0 {
        return Err(StartError::Config("a replica whose id differs from its peer's needs routes"));
    }
    match &group.start {
        Start::Bootstrap(voters) if !voters.contains(&group.replica) => {
            Err(StartError::Config("Start::Bootstrap must list this member; a later member uses Start::Join"))
        }
        Start::Bootstrap(_) if group.machine.is_none() => {
            Err(StartError::Config("a witness must use Start::Join"))
        }
        Start::Bootstrap(_) | Start::Resume if group.danger_discard => {
            Err(StartError::Config("danger_discard needs Start::Join"))
        }
        Start::Bootstrap(voters) => {
            Restored::founder(voters.iter().copied()).map(Some).map_err(StartError::Voters)
        }
        Start::Join => Ok(Some(Restored::default())),
        Start::Resume => Ok(None),
    }
}

impl<M: StateMachine, T> fmt::Debug for Host<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("peer", &self.peer).field("groups", &self.engine).finish_non_exhaustive()
    }
}
