//! The rules for driving the consensus core, without a schedule.
//!
//! The engine turns the core's outputs into [`Effect`]s, and leaves it to a scheduler when each [`Step`] and task runs. Every
//! order is safe. [`Host`](super::Host) runs them first in, first out; the simulator delays and reorders them, and checks
//! what passes in between. That is why this module is public; its interface is not stable.
//!
//! A scheduler has one duty: when a method returns an input, it passes that to [`Engine::handle`] next, and then every
//! output of [`Engine::next_output`] to [`Engine::process`].

mod apply;
mod checkpoint;
mod group;
mod install;
mod membership;
mod outbox;
mod recovery;
mod requests;
mod routing;
mod writes;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};
use core::fmt;

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::{GroupMessage, Node, NodeInput, NodeOutput},
    raft::{
        Body, GroupId, Index, Input, Instant, Now, Output, PayloadId, PeerId, Position, TransferOutcome,
        WriteFault, WriteToken,
    },
};
use kotoba_storage::wal::{LogIndex, Payload};

pub use self::{
    checkpoint::Retention,
    group::Group,
    recovery::{Recovered, log_id, open},
};
use super::{
    Action, Completion, Config, Event, LogTask, ReplicaError, RequestError, SnapshotTask, StateMachine, Task,
};
pub use super::{
    envelope::{Content, Envelope},
    storage::{
        FileName, FileWriter, LogJob, LogOutcome, Origin, Outcome, Progress, ReadPurpose, SnapshotFile,
        SnapshotJob, SnapshotOutcome,
    },
};

/// The core's name for [`Staged`] bytes. One is enough, because one input is handled at a time.
const STAGED: PayloadId = PayloadId(0);

/// Something that the engine asks of its scheduler.
pub enum Effect<M: StateMachine, T> {
    /// Pass this on to the application. It is never a `Send`.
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
    /// End the requests that have timed out or cannot succeed any more.
    Expire(GroupId),
    /// Advance the pending `add_voter` requests.
    Promote(GroupId),
    /// Offer again the batch that found the disk full.
    RetryWrite,
}

/// The bytes and requests that belong to the input being handled.
#[derive(Clone)]
enum Staged<T> {
    Nothing,
    Received(Payload),
    Proposal {
        commands: Vec<Bytes>,
        tags: Vec<T>,
    },
    Change(T),
    /// A change on behalf of the promotion at this place of the group's list.
    Promotion(usize),
}

/// All replicas of a host, with their state machines and pending requests.
pub struct Engine<M: StateMachine, T> {
    config: Config,
    node: Node,
    log: LogIndex,
    groups: BTreeMap<GroupId, Group<M, T>>,
    writes: writes::Writes,
    staged: Staged<T>,
    effects: Effects<M, T>,
}

/// The queue of effects, apart from the groups so that both can be borrowed at once.
struct Effects<M: StateMachine, T> {
    origin: Origin,
    queue: VecDeque<Effect<M, T>>,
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
        &self.node
    }

    /// The log, including writes that are not durable yet.
    pub fn log(&self) -> &LogIndex {
        &self.log
    }

    /// A group that is running.
    pub fn group(&self, id: GroupId) -> Option<&Group<M, T>> {
        self.groups.get(&id).filter(|group| !group.stopped)
    }

    /// A group's state machine, for the simulator's faults.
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
        if !self.node.may_speak_for(from, group, message.from) {
            return None;
        }
        // Log repair: a replacement must have the checksum of the damaged entry.
        if let (Body::Append(append), Payload::Entries(entries)) = (&message.body, &payload)
            && !self.log.fits(group, &append.entries, entries.iter().map(|(_, command)| command))
        {
            return None;
        }
        let name = (!matches!(payload, Payload::None)).then_some(STAGED);
        self.staged = Staged::Received(payload);
        Some(NodeInput::Group { group, input: Input::Message { message, payload: name } })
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
            Step::Apply(group) => (group, Input::Applied(self.apply(group)?)),
            Step::ChunksStored(group, position, offset) => {
                (group, self.report_chunks(group, position, offset)?)
            }
            Step::Promote(group) => (group, self.promote(now, group)?),
            Step::Expire(group) => {
                self.expire(now, group);
                return None;
            }
            Step::RetryWrite => {
                self.writes.retry();
                return None;
            }
        };
        Some(NodeInput::Group { group, input })
    }

    /// Takes the result of a task. One from an earlier start of the host is ignored.
    pub fn complete(&mut self, now: Now, completion: Completion<M>) {
        if completion.origin != self.effects.origin && !mutant!(M226) {
            return;
        }
        match *completion.outcome {
            Outcome::Log(LogOutcome::Written(receipt, pinned)) => {
                self.written(&receipt);
                pinned.into_iter().for_each(|(id, segments)| self.release_segments(id, segments));
            }
            Outcome::Log(LogOutcome::NotWritten(writes, error)) => self.not_written(now, writes, &error),
            Outcome::Log(LogOutcome::Read(id, ReadPurpose::Apply, entries)) => self.fetched(id, entries),
            Outcome::Log(LogOutcome::Read(id, ReadPurpose::Send(peer), entries)) => {
                self.entries_read(now, id, peer, entries);
            }
            Outcome::Snapshot(id, _) if self.group(id).is_none() => {}
            Outcome::Snapshot(id, SnapshotOutcome::Saved(file)) => self.saved(now, id, file),
            Outcome::Snapshot(id, SnapshotOutcome::ChunkRead(file, peer, chunk)) => {
                self.chunk_read(now, (id, peer), file, chunk);
            }
            Outcome::Snapshot(id, SnapshotOutcome::ChunksStored(name, progress)) => {
                self.chunks_stored(id, name, progress);
            }
            Outcome::Snapshot(id, SnapshotOutcome::Restored(machine)) => self.restored(id, machine),
            Outcome::Snapshot(_, SnapshotOutcome::Removed(_, Ok(()))) => {}
            Outcome::Snapshot(id, SnapshotOutcome::Removed(name, Err(error))) => {
                self.effects.warn(id, alloc::format!("cannot delete {}: {error}", name.complete()));
            }
        }
    }

    /// Gives the core an input.
    pub fn handle(&mut self, now: Now, input: NodeInput) {
        self.node.handle(now, input);
    }

    /// See [`Node::excuse_lateness`].
    pub fn excuse_lateness(&mut self, now: Now) {
        self.node.excuse_lateness(now);
    }

    /// The core's next output.
    pub fn next_output(&mut self) -> Option<NodeOutput> {
        self.node.poll_output()
    }

    /// Acts on an output of the core. Only a `Send` and a `BuildSnapshot` may be delayed.
    pub fn process(&mut self, now: Now, output: NodeOutput) {
        let (id, output) = match output {
            NodeOutput::Send { peer, message } => return self.send(now, peer, Box::new(message)),
            NodeOutput::Pulse { peer, pulse } => return self.effects.send(peer, Content::Heartbeats(pulse)),
            NodeOutput::Group { group, output } => (group, output),
        };
        match output {
            Output::Proposed { first, last, .. } => self.proposed(now, id, first, last),
            Output::ProposalRefused { reason, .. } => self.proposal_refused(id, reason),
            _ if self.group(id).is_none() => {}
            Output::Write(plan) => self.write(id, plan),
            Output::Commit(index) => self.committed(id, index),
            Output::ReadReady { read, index } => self.read_confirmed(id, read, index, None),
            Output::ReadInherited { read, index, limbo } => self.read_confirmed(id, read, index, Some(limbo)),
            Output::ReadRefused { read, reason } => self.read_refused(id, read, reason),
            Output::Purge(meta) => self.purge(now, id, *meta),
            Output::BuildSnapshot { at_least } => self.build(now, id, at_least),
            Output::StoreChunk { chunk, .. } => self.store_chunk(id, &chunk),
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
            Output::Send(_) => unreachable!("multiraft routes messages to peers"),
        }
    }

    /// The oldest effect that was not taken yet.
    pub fn next_effect(&mut self) -> Option<Effect<M, T>> {
        self.effects.queue.pop_front()
    }

    /// Stops all replicas and ends their requests.
    pub fn shut_down(&mut self) {
        for (&id, group) in &mut self.groups {
            (group.failed, group.stopped) = (true, true);
            self.node.remove_group(id);
            self.effects.step(Step::Expire(id));
        }
    }

    /// Reports that a replica serves no more requests, and ends the pending ones.
    fn fail(&mut self, id: GroupId, error: ReplicaError) {
        if !core::mem::replace(&mut known(&mut self.groups, id).failed, true) {
            self.effects.event(Event::Failed(id, error));
        }
        self.effects.step(Step::Expire(id));
    }

    /// Takes a replica whose state cannot advance out of the core, so that it neither leads nor acknowledges.
    fn stop(&mut self, id: GroupId, error: ReplicaError) {
        known(&mut self.groups, id).stopped = true;
        self.node.remove_group(id);
        self.fail(id, error);
    }
}

/// The group that an output, a step or a task names.
fn known<G>(groups: &mut BTreeMap<GroupId, G>, id: GroupId) -> &mut G {
    groups.get_mut(&id).expect("groups are stopped, never removed")
}

impl<M: StateMachine, T> Effects<M, T> {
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

    fn log_task(&mut self, job: LogJob) {
        self.action(Action::Task(Task::Log(LogTask { origin: self.origin, job })));
    }

    fn snapshot_task(&mut self, group: GroupId, job: SnapshotJob<M, M::Snapshot>) {
        let task = SnapshotTask { origin: self.origin, group, job: Box::new(job) };
        self.action(Action::Task(Task::Snapshot(task)));
    }
}

impl<M: StateMachine<Query: Clone> + Clone, T: Clone> Clone for Engine<M, T> {
    fn clone(&self) -> Self {
        assert!(self.effects.queue.is_empty(), "take all effects before cloning");
        Self {
            config: self.config.clone(),
            node: self.node.clone(),
            log: self.log.clone(),
            groups: self.groups.clone(),
            writes: self.writes.clone(),
            staged: self.staged.clone(),
            effects: Effects { origin: self.effects.origin, queue: VecDeque::new() },
        }
    }
}

impl<M: StateMachine, T> fmt::Debug for Engine<M, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.node.groups().map(|(id, replica)| (id, replica.status()))).finish()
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
