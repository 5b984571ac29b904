//! The schedule of a process: when the steps of the host layer's engine run. In production that is first in, first out.

use kotoba_db_cluster::{
    host::{
        self, Action, ReplicaError,
        engine::{Effect, Step},
    },
    multiraft::NodeInput,
    raft::{GroupId, Input, Now},
};

use super::{
    World,
    adapter::Adapter,
    event::Event,
    host::{Damage, Engine, Process},
    network::nanos,
    outcomes::TicketId,
};
use crate::{
    check::{Check, retention},
    choice::Topic,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

/// How long a damaged log takes to refuse a write.
const REFUSED_NANOS: u64 = 100_000;

impl<M: StateMachine> World<M> {
    /// The process of a host that is known to run.
    pub(super) fn process(&mut self, at: usize) -> &mut Process<M> {
        self.hosts[at].process.as_mut().expect("only running processes are given work")
    }

    /// Calls the engine of a process, gives its core the input that results, and handles the effects of both.
    pub(super) fn call(&mut self, at: usize, call: impl FnOnce(&mut Engine<M>, Now) -> Option<NodeInput>) {
        let now = self.hosts[at].clock.now(self.now);
        let engine = &mut self.process(at).engine;
        let input = call(engine, now);
        let effects: Vec<_> = std::iter::from_fn(|| engine.next_effect()).collect();
        if let Some(input) = input {
            self.input(at, input);
        }
        effects.into_iter().for_each(|effect| self.on_effect(at, effect));
    }

    /// [`call`](Self::call) for a method that returns no input.
    pub(super) fn tell(&mut self, at: usize, call: impl FnOnce(&mut Engine<M>, Now)) {
        self.call(at, |engine, now| {
            call(engine, now);
            None
        });
    }

    /// Gives the core of a process an input, and carries out everything that follows from it at once.
    pub(super) fn input(&mut self, at: usize, input: NodeInput) {
        let host = &mut self.hosts[at];
        let now = host.clock.now(self.now);
        if host.process.is_none() {
            return;
        }
        self.trace.event(self.now, host.number, &input);
        self.note_request(at, &input);
        let engine = &mut self.process(at).engine;
        let queued = engine.queued_writes().len();
        engine.handle(now, input);
        let verdict = self.refinement.check(false);
        self.judge(verdict);
        // The engine's assertions would only repeat a violation that is known.
        while let Some(output) = self.process(at).engine.next_output() {
            if self.violation.is_none() {
                self.count_work();
                self.on_output(at, output);
            }
        }
        if self.process(at).engine.queued_writes().len() > queued {
            self.begin_batch(at);
        }
        self.rewake(at);
    }

    /// Gives an input to one group of a process.
    pub(super) fn group_input(&mut self, at: usize, group: GroupId, input: Input) {
        self.input(at, NodeInput::Group { group, input });
    }

    /// Notes when the process wants to be woken.
    pub(super) fn rewake(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else { return };
        self.wakes[at] = match process.node().deadline() {
            Some(deadline) => {
                host.clock.when(deadline, self.now).max(host.paused_until).max(host.timers_from)
            }
            None => u64::MAX,
        };
    }

    /// Plans a piece of work of a process: mostly at once, sometimes late.
    pub(super) fn later(&mut self, at: usize, event: Event<M>) {
        match self.lateness(at) {
            Some(wait) => self.agenda.plan(self.now + wait, event),
            None => self.at_once.push_back(event),
        }
    }

    fn lateness(&mut self, at: usize) -> Option<u64> {
        let (number, (chance, longest)) = (self.hosts[at].number, self.profile.late);
        self.choices.chance(Topic::Tardy, number, chance).then(|| {
            self.situations.count(Situation::Late);
            self.choices.below(Topic::Scheduling, number, nanos(longest))
        })
    }

    pub(super) fn on_effect(&mut self, at: usize, effect: Effect<Adapter<M>, TicketId>) {
        match effect {
            Effect::Send(envelope) => self.send_envelope(at, envelope),
            Effect::Step(step) => self.schedule(at, step),
            Effect::Timer(_, step) if matches!(*step, Step::RetryWrite) => self.retry_batch(at),
            Effect::Timer(due, step) => {
                if let Step::Expire(group) = *step {
                    self.process(at).tickets.timers.insert(group, due);
                }
                let due = self.hosts[at].clock.when(due, self.now);
                self.agenda.plan(due, self.step_event(at, *step));
            }
            Effect::Action(Action::Task(task)) => self.begin_task(at, task),
            Effect::Action(Action::Reply { tag, result }) => self.on_outcome(at, tag, result),
            Effect::Action(Action::Reconfigured { tag, result }) => self.on_reconfigured(at, tag, result),
            Effect::Action(Action::Event(event)) => self.on_event(at, &event),
            Effect::Action(Action::Send { .. }) => unreachable!("the engine sends envelopes"),
        }
    }

    fn step_event(&self, at: usize, step: Step) -> Event<M> {
        Event::Step { host: at, life: self.hosts[at].life, step }
    }

    /// Decides when a step runs. One that may arise while the core's outputs are drained never runs in place.
    fn schedule(&mut self, at: usize, step: Step) {
        let (group, input) = parts_of(&step);
        let wait = match (&step, input) {
            (Step::Persisted(group, ..), _) if self.hosts[at].is_damaged(*group) => Some(REFUSED_NANOS),
            (Step::Persisted(group, .., installed), _) => {
                if let Some(index) = installed.filter(|_| self.is_witness_host(at)) {
                    self.note_start(at, *group, index);
                    self.situations.count(Situation::WitnessMovedOn);
                }
                // This reorders completions.
                self.lateness(at)
            }
            (_, Some(Input::GatherFailed { .. })) => {
                self.situations.count(Situation::GatherFailed);
                Some(1)
            }
            (Step::Apply(_), _) if M::HOST_FAULTS => return self.delay(at, self.step_event(at, step)),
            (Step::Apply(_) | Step::ChunksStored(..), _) => return self.later(at, self.step_event(at, step)),
            _ if M::HOST_FAULTS && group.is_some() => return self.later(at, self.step_event(at, step)),
            // Without host faults, clients' timeouts and drawn compactions come before the layer's own.
            (Step::Expire(_), _) | (_, Some(Input::Compact { .. })) => {
                Some(nanos(self.hosting.request_timeout))
            }
            _ => None,
        };
        match wait {
            Some(wait) => self.agenda.plan(self.now + wait, self.step_event(at, step)),
            None => self.run_step(at, step),
        }
    }

    /// Runs a step, and checks what came of it.
    pub(super) fn run_step(&mut self, at: usize, step: Step) {
        let (group, input) = parts_of(&step);
        let mut compacted = None;
        let is_completion = matches!(step, Step::Persisted(..));
        match (&step, input) {
            (&Step::Apply(group), _) => return self.apply(at, group),
            (&Step::Expire(group), _) => return self.expire(at, group),
            (&Step::ChunksStored(group, position, _), _) if self.loses_chunk(at) => {
                let abort = |input| NodeInput::Group { group, input };
                self.call(at, |engine, _| engine.abort_transfer(group, position).map(abort));
                return self.check_group(at, group);
            }
            (&Step::ChunksStored(group, _, offset), _) => self.transfer_allowance.stored(at, group, offset),
            // A change of members may need voters that are down for good.
            (Step::Promote(_), _) if !self.operators => {
                return self.agenda.plan(self.now + super::members::EVERY_NANOS, self.step_event(at, step));
            }
            (&Step::Persisted(group, token, ..), _) => self.remember(at, group, token),
            (_, Some(&Input::SnapshotBuilt(built))) => self.note_built(at, group, built),
            (_, Some(&Input::Compact { index, most_bytes, .. })) => compacted = Some((index, most_bytes)),
            _ => {}
        }
        self.call(at, |engine, now| engine.step(now, step));
        let Some(group) = group else {
            self.check_room(at);
            return self.check_groups(at);
        };
        if is_completion {
            self.audit_replica(at, group);
        }
        if let (Some((index, most_bytes)), Some(replica)) =
            (compacted, self.process(at).node().replica(group))
        {
            let verdict = retention::compacted(group, replica, index, most_bytes);
            self.judge(verdict);
        }
        self.check_group(at, group);
    }

    fn on_event(&mut self, at: usize, event: &host::Event) {
        if matches!(event, host::Event::DiskFull(_) | host::Event::Warning(..) | host::Event::Failed(..)) {
            self.say(Kind::Disk, Some(at), || event.to_string());
        }
        match *event {
            host::Event::DiskFull(full) => self.hosts[at].disk_full = full,
            host::Event::SnapshotInstalled(group, index) => self.installed(at, group, index),
            host::Event::Failed(_, ReplicaError::Write(_)) => {}
            host::Event::Failed(group, ReplicaError::EntriesUnreadable(_))
                if self.hosts[at].damage != Damage::None =>
            {
                self.refuse_group(at, group);
            }
            host::Event::Failed(..) => {
                self.fail(Check::Assertion, format!("host {}: {event}", self.hosts[at].number));
            }
            _ => {}
        }
    }
}

/// The group of a step, and its input if it is one.
fn parts_of(step: &Step) -> (Option<GroupId>, Option<&Input>) {
    match step {
        Step::Input(input) => match &**input {
            NodeInput::Group { group, input } => (Some(*group), Some(input)),
            _ => (None, None),
        },
        Step::Persisted(group, ..)
        | Step::Apply(group)
        | Step::ChunksStored(group, ..)
        | Step::Expire(group)
        | Step::Remove(group)
        | Step::Promote(group) => (Some(*group), None),
        Step::RetryWrite => (None, None),
    }
}
