//! An application's state machines, requests and snapshot files on top of a [`ReplicaSet`], independent of any scheduler.
//!
//! The engine turns the core's outputs into [`Effect`]s, and a scheduler decides when each [`Step`] and task runs. Every order is safe.
//! [`Host`](super::Host) runs them first in, first out; the simulator delays and reorders them, and checks invariants in between. This
//! module is public only for the simulator; its interface is not stable.
//!
//! A scheduler must follow one rule: when a method returns an input, pass that to [`Engine::handle`] next, and then every output of
//! [`Engine::next_output`] to [`Engine::process`].

mod apply;
mod checkpoint;
mod extensions;
mod group;
mod lifecycle;
mod membership;
mod recovery;
mod requests;
mod routing;
mod snapshot_transfer;
mod writes;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    string::String,
    vec::Vec,
};
use core::fmt;

use kotoba_consensus::{
    multiraft::{GroupMessage, Node, NodeInput, NodeOutput},
    raft::{
        GroupId, Index, Input, Instant, Now, Output, PeerId, Position, TransferOutcome, WriteFault,
        WriteToken,
    },
};
use kotoba_storage::wal::LogIndex;

pub(crate) use self::recovery::{check_owner, open_disks, open_with_log};
pub use self::{
    group::Group,
    recovery::{Recovered, log_id, open},
};
use super::{
    Action, ApplyTask, Completion, Config, Event, LogTask, ReplicaError, RequestError, SnapshotTask,
    StateMachine, Task,
    replicas::{Directive, ReplicaSet, STAGED},
};
pub use super::{
    envelope::{Content, Envelope},
    replicas::{ReadPurpose, Retention},
    storage::{
        Attachment, FileName, FileWriter, LogJob, LogOutcome, Origin, Outcome, Progress, SnapshotFile,
        SnapshotJob, SnapshotOutcome, guarded,
    },
};

/// An output of the engine, for its scheduler to handle.
pub enum Effect<M: StateMachine, T> {
    /// Pass this action on to the application. It is never a `Send`.
    Action(Action<M, T, PeerId>),
    /// Encode and send a packet.
    Send(Envelope),
    /// Call [`Engine::step`] soon.
    Step(Step),
    /// Call [`Engine::step`] at this time or later.
    Timer(Instant, Box<Step>),
}

/// Deferred work.
#[derive(Clone, Debug)]
pub enum Step {
    /// Give the core an input.
    Input(Box<NodeInput>),
    /// Report a write, and then the index of the snapshot that it installed.
    Persisted(GroupId, WriteToken, Result<(), WriteFault>, Option<Index>),
    /// Apply a batch of committed entries.
    Apply(GroupId),
    /// Report that a received snapshot is stored up to an offset, or could not be.
    ChunksStored(GroupId, Position, u64),
    /// Fail the requests that have timed out or can no longer succeed.
    Expire(GroupId),
    /// Advance the pending `add_voter` requests.
    Promote(GroupId),
    /// Retry the removal of a group.
    Remove(GroupId),
    /// Retry the batch that failed because the disk was full.
    RetryWrite,
}

/// The requests that belong to the input being handled.
#[derive(Clone)]
enum Staged<T> {
    Nothing,
    Proposal(Vec<T>),
    Change(T),
    /// A membership change for the promotion at this index of the group's list.
    Promotion(usize),
}

/// All replicas of a host, with their state machines and pending requests.
pub struct Engine<M: StateMachine, T> {
    config: Config,
    replicas: ReplicaSet,
    registry: lifecycle::Registry<M>,
    groups: BTreeMap<GroupId, Group<M, T>>,
    writes: writes::Writes,
    staged: Staged<T>,
    effects: Effects<M, T>,
}

/// The effect queue, separate from the groups so that both can be borrowed at once.
struct Effects<M: StateMachine, T> {
    origin: Origin,
    queue: VecDeque<Effect<M, T>>,
    apply_tasks: VecDeque<ApplyTask<M>>,
    /// How many tasks each group has outstanding.
    tasks: BTreeMap<GroupId, usize>,
    /// The groups whose state machine has changed since [`Engine::next_changed`] returned them.
    changed: BTreeSet<GroupId>,
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The settings.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The identity of this host's tasks.
    pub fn origin(&self) -> Origin {
        self.effects.origin
    }

    /// The consensus core.
    pub fn node(&self) -> &Node {
        self.replicas.node()
    }

    /// The log, including writes that are not durable yet.
    pub fn log(&self) -> &LogIndex {
        self.replicas.log()
    }

    /// The replicas.
    pub fn replicas(&self) -> &ReplicaSet {
        &self.replicas
    }

    /// A group that is running.
    pub fn group(&self, id: GroupId) -> Option<&Group<M, T>> {
        self.groups.get(&id).filter(|group| !group.stopped)
    }

    /// A group's state machine, unless a task owns it.
    pub fn machine_mut(&mut self, id: GroupId) -> Option<&mut M> {
        self.groups.get_mut(&id)?.machine.as_mut()
    }

    /// The input for a packet; `None` if it must be dropped.
    pub fn receive(&mut self, Envelope { from, content, .. }: Envelope) -> Option<NodeInput> {
        let (GroupMessage { group, message }, payload) = match content {
            Content::Heartbeats(pulse) => {
                pulse.messages.iter().for_each(|beat| self.learn_route(beat.group, beat.message.from));
                return Some(NodeInput::Pulse { peer: from, pulse });
            }
            Content::Message(message, payload) => (*message, payload),
        };
        self.learn_route(group, message.from);
        Some(NodeInput::Group {
            group,
            input: self.replicas.receive(Some(from), group, message, payload).ok()?,
        })
    }

    /// Does deferred work.
    pub fn step(&mut self, now: Now, step: Step) -> Option<NodeInput> {
        let (group, input) = match step {
            Step::Input(input) => return Some(*input),
            Step::Persisted(group, token, result, installed) => {
                if let Some(index) = installed {
                    self.effects.input(group, Input::Applied(index));
                }
                (group, Input::Persisted { token, result })
            }
            Step::Apply(group) => (group, self.apply(now, group, usize::MAX)?.0),
            Step::ChunksStored(group, position, offset) => {
                let input = self.replicas.report_chunks(group, position, offset)?;
                self.collect_garbage(group);
                (group, input)
            }
            Step::Promote(group) => (group, self.promote(now, group)?),
            Step::Expire(group) => {
                self.expire(now, group);
                return None;
            }
            Step::Remove(group) => {
                self.advance_removal(group);
                return None;
            }
            Step::RetryWrite => {
                self.writes.retry();
                return None;
            }
        };
        Some(NodeInput::Group { group, input })
    }

    /// Handles the result of a task. A result from an earlier incarnation of the host is ignored.
    pub fn complete(&mut self, now: Now, completion: Completion<M>) {
        if completion.origin != self.effects.origin && !mutant!(StaleTaskCompletionAccepted) {
            return;
        }
        if let Outcome::Log(LogOutcome::Read(id, ..)) | Outcome::Snapshot(id, _) = *completion.outcome {
            self.task_ended(id);
        }
        match *completion.outcome {
            Outcome::Log(LogOutcome::Written(receipt, pinned)) => {
                self.written(now, &receipt);
                pinned.into_iter().for_each(|(id, segments)| self.release_segments(id, segments));
            }
            Outcome::Log(LogOutcome::NotWritten(writes, error)) => self.not_written(now, writes, &error),
            Outcome::Log(LogOutcome::Read(id, purpose, entries)) => {
                self.replicas.entries_read(id, purpose, entries);
            }
            Outcome::Snapshot(id, SnapshotOutcome::Recovered(machine, state)) => {
                self.state_recovered(now, id, machine, state);
            }
            Outcome::Snapshot(id, SnapshotOutcome::Removal(result)) => {
                self.removal_task_ended(now, id, result);
            }
            Outcome::Snapshot(_, SnapshotOutcome::FileReplaced(..)) => {
                unreachable!("the engine issues no such task")
            }
            Outcome::Snapshot(_, SnapshotOutcome::AttachmentSaved(_)) => {}
            Outcome::Snapshot(id, _) if self.group(id).is_none() => {}
            Outcome::Snapshot(id, SnapshotOutcome::Saved(file)) => self.saved(now, id, file),
            Outcome::Snapshot(id, SnapshotOutcome::ChunkRead(file, peer, chunk)) => {
                self.chunk_read(id, peer, file, chunk);
            }
            Outcome::Snapshot(_, SnapshotOutcome::ChunksStored(transfer, name, progress)) => {
                self.chunks_stored(now, transfer, name, progress);
            }
            Outcome::Snapshot(id, SnapshotOutcome::Restored(machine)) => self.restored(now, id, machine),
            Outcome::Snapshot(_, SnapshotOutcome::Removed(_, Ok(()))) => {}
            Outcome::Snapshot(id, SnapshotOutcome::Removed(name, Err(error))) => {
                self.effects.warn(id, alloc::format!("cannot delete {}: {error}", name.complete()));
            }
        }
        self.run_directives(now);
    }

    /// Gives the core an input.
    pub fn handle(&mut self, now: Now, input: NodeInput) {
        self.replicas.handle(now, input);
    }

    /// See [`Node::excuse_lateness`].
    pub fn excuse_lateness(&mut self, now: Now) {
        self.replicas.excuse_lateness(now);
    }

    /// The core's next output.
    pub fn next_output(&mut self) -> Option<NodeOutput> {
        self.replicas.next_output()
    }

    /// Acts on an output of the core. Only a `Send` and a `BuildSnapshot` may be delayed.
    pub fn process(&mut self, now: Now, output: NodeOutput) {
        match &output {
            NodeOutput::Send { message, .. } => {
                if let Some((receiver, bytes)) = snapshot_transfer::receiver_and_size(&message.message) {
                    expect_group(&mut self.groups, message.group).snapshots.receivers.insert(receiver, bytes);
                }
            }
            NodeOutput::Group { group, output: Output::Write(plan) }
                if mutant!(InstallDeletesCheckpointEarly) && plan.install.is_some() =>
            {
                expect_group(&mut self.groups, *group).snapshots.checkpoint = None;
                self.collect_garbage(*group);
            }
            NodeOutput::Group { .. } | NodeOutput::Pulse { .. } => {}
        }
        if let Some((id, output)) = self.replicas.process(output) {
            self.on_output(now, id, output);
        }
        self.run_directives(now);
    }

    fn run_directives(&mut self, now: Now) {
        while let Some(directive) = self.replicas.next_directive() {
            match directive {
                Directive::Send(peer, message, payload) => {
                    self.effects.send(peer, Content::Message(Box::new(message), payload));
                }
                Directive::Pulse(peer, pulse) => self.effects.send(peer, Content::Heartbeats(pulse)),
                Directive::Input(id, input) => self.effects.input(id, input),
                Directive::Persisted(id, token, result, installed) => {
                    if let Some(position) = installed {
                        expect_group(&mut self.groups, id).applied = position;
                    }
                    self.effects.step(Step::Persisted(
                        id,
                        token,
                        result,
                        installed.map(|position| position.index),
                    ));
                }
                Directive::Apply(id) => self.effects.step(Step::Apply(id)),
                Directive::ReadEntries(plan, purpose) => {
                    self.effects.count_task(plan.group);
                    let task = LogTask { origin: self.effects.origin, job: LogJob::Read(plan, purpose) };
                    self.effects.action(Action::Task(Task::Log(task)));
                }
                Directive::ReadChunk(id, peer, _, chunk) => self.read_chunk(now, id, peer, &chunk),
                Directive::StoreChunks(id, batch) => self.store_chunks(id, batch),
                Directive::ReportChunks(id, position, offset) => {
                    self.effects.step(Step::ChunksStored(id, position, offset));
                }
                Directive::Restore(id, _) => self.restore(id),
                Directive::Compact(id, error) => {
                    self.effects.warn(id, alloc::format!("{error}; compacting the log"));
                    self.compact_all(id);
                }
                Directive::Purged(id, start) => {
                    let group = expect_group(&mut self.groups, id);
                    if group.witness {
                        group.applied = start;
                    }
                    self.effects.event(Event::Compacted(id, start.index));
                    self.release_snapshots(now, id, start.index);
                }
                Directive::Created(id) => self.created(now, id),
                Directive::Delete(id) => self.log_removed(id),
                Directive::Failed(id, error) if self.group(id).is_some() => self.stop(id, error),
                Directive::Failed(id, error) => self.effects.event(Event::Failed(id, error)),
            }
        }
    }

    fn on_output(&mut self, now: Now, id: GroupId, output: Output) {
        match output {
            Output::Proposed { first, last, .. } => self.proposed(now, id, first, last),
            Output::ProposalRefused { reason, .. } => self.proposal_refused(id, reason),
            _ if self.group(id).is_none() => {}
            Output::Commit(index) => self.replicas.apply_through(id, index),
            Output::ReadReady { read, index } => self.read_confirmed(id, read, index, None),
            Output::ReadInherited { read, index, limbo } => self.read_confirmed(id, read, index, Some(limbo)),
            Output::ReadRefused { read, reason } => self.read_refused(id, read, reason),
            Output::BuildSnapshot { at_least } => self.build_snapshot(now, id, at_least),
            Output::RoleChanged(report) => self.effects.event(Event::Role(id, report)),
            Output::Members(members) => {
                members.members().into_iter().for_each(|member| self.learn_route(id, member));
                self.effects.event(Event::Members(id, members));
            }
            Output::Faulted(fault) => self.fail(id, ReplicaError::Write(fault)),
            Output::TransferRefused(reason) => self.transfer_ended(id, Err(self.error_of(id, reason))),
            Output::TransferEnded(TransferOutcome::SteppedDown) => self.transfer_ended(id, Ok(())),
            Output::TransferEnded(TransferOutcome::TimedOut) => {
                self.transfer_ended(id, Err(RequestError::Unknown));
            }
            Output::Send(_) | Output::Write(_) | Output::Purge(_) | Output::StoreChunk { .. } => {
                unreachable!("the replica set handles these outputs")
            }
        }
    }

    /// Pops the oldest pending effect.
    pub fn next_effect(&mut self) -> Option<Effect<M, T>> {
        self.effects.queue.pop_front()
    }

    /// Puts packets before all pending effects.
    pub(crate) fn send_next(&mut self, to: PeerId, parts: Vec<Content>) {
        for content in parts.into_iter().rev() {
            self.effects.queue.push_front(Effect::Send(Envelope {
                from: self.effects.origin.0,
                to,
                content,
            }));
        }
    }

    /// Stops all replicas and ends their requests. An appended proposal ends with `Unknown`.
    pub fn shut_down(&mut self) {
        self.registry.is_shut_down = true;
        self.registry.starting.clear();
        for (&id, group) in &mut self.groups {
            (group.failed, group.stopped) = (true, true);
            self.replicas.stop(id);
            self.effects.step(Step::Expire(id));
        }
    }

    /// Reports that a replica serves no more requests, and fails the pending ones.
    fn fail(&mut self, id: GroupId, error: ReplicaError) {
        if !core::mem::replace(&mut expect_group(&mut self.groups, id).failed, true) {
            self.effects.event(Event::Failed(id, error));
        }
        self.effects.step(Step::Expire(id));
    }

    /// Removes a replica whose state machine cannot advance from the core, so that it neither leads nor acknowledges.
    fn stop(&mut self, id: GroupId, error: ReplicaError) {
        expect_group(&mut self.groups, id).stopped = true;
        self.replicas.stop(id);
        self.fail(id, error);
    }
}

/// The group that an output, a step or a task names.
fn expect_group<G>(groups: &mut BTreeMap<GroupId, G>, id: GroupId) -> &mut G {
    groups.get_mut(&id).expect("a group is removed only after its last task")
}

impl<M: StateMachine, T> Effects<M, T> {
    fn new(origin: Origin) -> Self {
        let (queue, apply_tasks, tasks, changed) = Default::default();
        Self { origin, queue, apply_tasks, tasks, changed }
    }

    fn action(&mut self, action: Action<M, T, PeerId>) {
        self.queue.push_back(Effect::Action(action));
    }

    fn step(&mut self, step: Step) {
        self.queue.push_back(Effect::Step(step));
    }

    fn timer(&mut self, at: Instant, step: Step) {
        self.queue.push_back(Effect::Timer(at, Box::new(step)));
    }

    fn input(&mut self, group: GroupId, input: Input) {
        self.step(Step::Input(Box::new(NodeInput::Group { group, input })));
    }

    fn send(&mut self, to: PeerId, content: Content) {
        self.queue.push_back(Effect::Send(Envelope { from: self.origin.0, to, content }));
    }

    fn event(&mut self, event: Event) {
        self.action(Action::Event(Box::new(event)));
    }

    fn warn(&mut self, group: GroupId, reason: String) {
        self.event(Event::Warning(group, reason));
    }

    fn count_task(&mut self, group: GroupId) {
        *self.tasks.entry(group).or_default() += 1;
    }

    fn snapshot_task(&mut self, group: GroupId, job: SnapshotJob<M, M::Snapshot>) {
        self.count_task(group);
        let task = SnapshotTask { origin: self.origin, group, job: Box::new(job) };
        self.action(Action::Task(Task::Snapshot(task)));
    }
}

impl<M: StateMachine<Query: Clone> + Clone, T: Clone> Clone for Engine<M, T> {
    fn clone(&self) -> Self {
        assert!(self.effects.queue.is_empty(), "take all effects before cloning");
        Self {
            config: self.config.clone(),
            replicas: self.replicas.clone(),
            registry: self.registry.clone(),
            groups: self.groups.clone(),
            writes: self.writes.clone(),
            staged: self.staged.clone(),
            effects: Effects { tasks: self.effects.tasks.clone(), ..Effects::new(self.effects.origin) },
        }
    }
}

impl<M: StateMachine, T> fmt::Debug for Engine<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.node().groups().map(|(id, replica)| (id, replica.status()))).finish()
    }
}

impl<M: StateMachine, T> fmt::Debug for Effect<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Action(action) => action.fmt(f),
            Self::Send(envelope) => envelope.fmt(f),
            Self::Step(step) => step.fmt(f),
            Self::Timer(at, step) => write!(f, "{step:?} at {at:?}"),
        }
    }
}
