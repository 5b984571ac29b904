//! The refinement mapping: from the steps of one group's replicas to actions of the specification.

macro_rules! act {
    ($outcome:expr, $($words:tt)*) => { allowed($outcome, format_args!($($words)*)) };
}

macro_rules! ensure {
    ($holds:expr, $($words:tt)*) => { if !$holds { return Err(format!($($words)*)); } };
}

mod messages;

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{Hash as _, Hasher as _},
};

use kotoba_db_cluster::{
    multiraft::journal::{Cause, Step},
    raft::{
        Body, BootEpoch, Configuration, EntryRange, EntrySource, HardState, Index, Input, LeaseKind,
        LeaseSettings, Message, Now, Output, Position, ReadId, ReadMode, ReplicaId, RoleKind, Round,
        SnapshotMeta, Term, WritePlan, WriteToken,
    },
};
use kotoba_spec::{
    Breach,
    raft::{self as spec, Clock, Lease, Persistent, Proof, Raft, Read, Role, Time},
};

use crate::{history::nanos, stream_hash::StreamHash};

/// What is wrong with a step.
type Checked = Result<(), String>;

#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    /// `None` until a founder has started. Replicas without data cannot act before that.
    raft: Option<Raft>,
    /// The founders' last entry.
    genesis: Position,
    /// The starts of replicas that came before the first founder's.
    early: Vec<Step>,
    processes: BTreeMap<ReplicaId, Process>,
    /// When each round began: the number of reads until then, and the leader's clock.
    rounds: BTreeMap<(Term, Round), (u64, Time)>,
}

/// What a running replica has been given.
#[derive(Clone, Debug, Default)]
struct Process {
    boot: BootEpoch,
    /// Its writes in flight, each with the number of states that it added to the specification's disk.
    writes: VecDeque<(WriteToken, usize)>,
    leads: bool,
    /// It knows that its log is damaged, and may have lost a configuration.
    is_damaged: bool,
    commit: Index,
    followers: Vec<(ReplicaId, Index)>,
    reads: BTreeMap<ReadId, (Read, ReadMode)>,
    /// Its own requests for a read index, each with the index that a leader has served it at.
    requests: BTreeMap<u64, (Read, ReadMode, Option<Index>)>,
    /// The heartbeats that asked for a promise which it has not given yet: their arrival, and the duration.
    asked: BTreeMap<(Term, Round), (Time, Time)>,
}

fn exact(Position { index, term }: Position) -> spec::Position {
    spec::Position { term: term.0, index: index.0 }
}

fn configuration(members: &Configuration) -> spec::Configuration {
    let (ids, mut digest) = (|ids: &[ReplicaId]| ids.iter().map(|id| id.0).collect(), StreamHash::default());
    members.hash(&mut digest);
    spec::Configuration {
        voters: ids(&members.voters),
        outgoing: ids(&members.outgoing),
        digest: digest.finish(),
    }
}

fn persistent(HardState { term, vote, promise }: HardState, log: spec::Position) -> Persistent {
    let promise = promise.map_or(0, |promise| nanos(promise.duration()));
    Persistent { term: term.0, vote: vote.map(|id| id.0), log, promise }
}

fn lease(LeaseSettings { promise, drift_ppm, kind }: LeaseSettings) -> Lease {
    Lease { duration: nanos(promise.duration()), drift_ppm, is_log: kind == LeaseKind::Log }
}

fn clock(now: Now) -> Clock {
    Clock { monotonic: now.monotonic.0, wall: now.wall.map(|wall| (wall.earliest, wall.latest)) }
}

/// Words for an action that the specification refuses.
fn allowed(outcome: spec::Outcome, action: std::fmt::Arguments<'_>) -> Checked {
    outcome.map_err(|breach| match breach {
        Breach::Undefined(reason) => format!("it {action}, but {reason}"),
        Breach::Rule(rule) => format!("it {action}, against the rule {rule:?}: {rule}"),
        Breach::Property(property) => format!("it {action}, which breaks {property:?}"),
    })
}

impl Group {
    pub(super) fn step(&mut self, step: &Step, was_wiped: bool, is_damaged: bool) -> Checked {
        if self.raft.is_none() {
            let Some(members) = step.configuration.as_ref().filter(|_| step.last != Position::ZERO) else {
                self.early.extend((!matches!(step.cause, Cause::Input(..))).then(|| step.clone()));
                return Ok(());
            };
            (self.raft, self.genesis) =
                (Some(Raft::new(exact(step.last), configuration(members))), step.last);
            std::mem::take(&mut self.early).iter().try_for_each(|early| self.step(early, false, false))?;
        }
        let Self { raft: Some(raft), genesis, processes, rounds, .. } = self else {
            unreachable!("it was just set")
        };
        // The other replicas' processes are needed only for their requests.
        let mut process = processes.remove(&step.id).unwrap_or_default();
        let mut mapping =
            Mapping { raft, genesis: *genesis, process: &mut process, others: processes, rounds, step };
        let checked = match &step.cause {
            Cause::Start { lease, is_damaged: knows } => {
                mapping.start(*lease, was_wiped, [*knows, is_damaged])
            }
            Cause::Floor(floor) => mapping.admit(*floor),
            Cause::Input(input) => mapping.handle(input),
        };
        processes.insert(step.id, process);
        checked
    }
}

/// One step of one replica.
struct Mapping<'a> {
    raft: &'a mut Raft,
    genesis: Position,
    process: &'a mut Process,
    others: &'a mut BTreeMap<ReplicaId, Process>,
    rounds: &'a mut BTreeMap<(Term, Round), (u64, Time)>,
    step: &'a Step,
}

impl Mapping<'_> {
    fn id(&self) -> spec::Id {
        self.step.id.0
    }

    fn server(&self) -> &spec::Server {
        &self.raft.servers[&self.id()]
    }

    /// A cluster that was founded on a survivor's log has entries before its genesis. The tree gives them all one term.
    fn position(&self, entry: Position) -> spec::Position {
        let is_inherited = (Index(1)..self.genesis.index).contains(&entry.index);
        exact(if is_inherited { Position::new(entry.index, self.genesis.term) } else { entry })
    }

    /// Whether a log has an entry.
    fn holds(&self, log: spec::Position, entry: Position) -> bool {
        self.raft.tree.holds(log, self.position(entry))
    }

    /// Whether a log has these entries. Terms never fall along a log, so the ends of each run are enough.
    fn holds_range(&self, log: spec::Position, range: &EntryRange) -> bool {
        let mut first = range.first;
        range.runs.as_slice().iter().all(|&last| {
            let first = Position::new(std::mem::replace(&mut first, last.index.next()), last.term);
            self.holds(log, first) && self.holds(log, last)
        })
    }

    /// Whether its log is committed up to `index`.
    fn is_committed(&self, index: Index) -> bool {
        let entry = self.raft.tree.entry(self.server().memory.log, index.0);
        entry.index == index.0 && self.raft.is_committed(entry)
    }

    fn start(
        &mut self,
        settings: Option<LeaseSettings>,
        was_wiped: bool,
        [is_damaged, may_be]: [bool; 2],
    ) -> Checked {
        let (id, found) = (self.id(), persistent(self.step.hard_state, self.position(self.step.last)));
        ensure!(
            self.raft.tree.exists(found.log),
            "it starts with {}, which no leader has created",
            self.step.last
        );
        let is_known = self.raft.servers.contains_key(&id);
        if was_wiped && is_known {
            self.raft.wipe(id);
        }
        if was_wiped || !is_known || is_damaged || may_be {
            self.raft.create(id, found, settings.map(lease));
        }
        *self.process =
            Process { boot: self.step.boot, is_damaged, commit: self.step.commit, ..Process::default() };
        let disk = self.server().disk.clone();
        act!(
            self.raft.restart(id, found, clock(self.step.now)),
            "restarts with {found:?}, and none of {disk:?}"
        )?;
        self.compare()
    }

    fn admit(&mut self, floor: Position) -> Checked {
        if floor.index.0 == u64::MAX {
            return Ok(());
        }
        act!(self.raft.admit(self.id(), self.position(floor)), "takes part above {floor}")
    }

    fn handle(&mut self, input: &Input) -> Checked {
        let (id, step) = (self.id(), self.step);
        self.raft.set_clock(id, clock(step.now));
        match input {
            Input::Persisted { token, result: Ok(()) } => {
                // Writes are carried out in order.
                let done =
                    self.process.writes.iter().position(|(known, _)| known == token).map_or(0, |at| at + 1);
                self.raft.flush(id, self.process.writes.drain(..done).map(|(_, states)| states).sum());
            }
            Input::Persisted { token, result: Err(_) } => {
                self.process.writes.retain(|(known, _)| known < token);
            }
            Input::Read { read, mode } => {
                _ = self.process.reads.insert(*read, (self.raft.begin_read(), *mode));
            }
            Input::Message { message: Message { term, body: Body::Heartbeat(heartbeat), .. }, .. } => {
                if let Some(promise) = heartbeat.promise {
                    let asked = (self.server().clock.monotonic, nanos(promise.duration()));
                    self.process.asked.entry((*term, heartbeat.round)).or_insert(asked);
                }
            }
            _ => {}
        }
        // A leader commits before anything else that it does in a step.
        if self.process.leads
            && step.commit > self.process.commit
            && step.role.term.0 == self.server().memory.term
        {
            // Its own copy may not be durable yet, and the others may be a quorum without it.
            _ = self.raft.acknowledge(id, step.commit.0);
            act!(self.raft.commit(id, step.commit.0), "commits up to {}", step.commit)?;
        }
        step.outputs.iter().try_for_each(|output| self.output(input, output))?;
        self.compare()
    }

    fn output(&mut self, input: &Input, output: &Output) -> Checked {
        match *output {
            Output::Write(ref plan) => {
                let before = self.server().disk.len();
                self.write(input, plan)?;
                self.process.writes.push_back((plan.token, self.server().disk.len() - before));
                Ok(())
            }
            Output::Send(ref message) => self.send(message),
            Output::Commit(index) => act!(self.raft.apply(self.id(), index.0), "applies up to {index}"),
            Output::Purge(ref meta) => {
                ensure!(
                    self.holds(self.server().memory.log, meta.position),
                    "it purges {}, which it lacks",
                    meta.position
                );
                self.check_snapshot(meta)
            }
            Output::ReadReady { read, index } => self.read(read, index),
            // The embedder refuses the read if it conflicts with the entries up to there.
            Output::ReadInherited { read, limbo, .. } => self.read(read, limbo.last),
            Output::ReadRefused { read, .. } => {
                self.process.reads.remove(&read);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check_snapshot(
        &self,
        SnapshotMeta { position: last, configuration: members }: &SnapshotMeta,
    ) -> Checked {
        if last.index >= self.genesis.index {
            ensure!(self.raft.is_committed(self.position(*last)), "its snapshot at {last} is not committed");
            let expected = &self.raft.tree.configuration(self.position(*last)).1;
            ensure!(
                *expected == configuration(members),
                "its snapshot at {last} has {members:?}, not {expected:?}"
            );
        }
        Ok(())
    }

    fn write(&mut self, input: &Input, plan: &WritePlan) -> Checked {
        let id = self.id();
        if let Some(hard_state) = &plan.hard_state {
            self.write_hard_state(input, persistent(**hard_state, spec::Position::default()))?;
        }
        let before = self.server().memory.log;
        if let Some(meta) = &plan.install {
            self.check_snapshot(meta)?;
            act!(
                self.raft.install(id, self.position(meta.position)),
                "installs a snapshot at {}",
                meta.position
            )?;
        }
        let Some(append) = &plan.append else { return Ok(()) };
        let (range, term) = (&append.range, self.server().memory.term);
        let last = range.last().unwrap_or_default();
        if plan.truncate_from.is_none() && last.index.0 <= before.index {
            ensure!(self.holds_range(before, range), "it repairs {range:?}, which its log lacks");
            return Ok(());
        }
        let kept = plan.truncate_from.map_or(before.index, |from| from.0 - 1);
        ensure!(range.first.0 == kept + 1, "it appends {range:?} after {kept}");
        if !matches!(input, Input::Message { message: Message { body: Body::Append(_), .. }, .. }) {
            if self.server().role != Role::Leader {
                self.lead()?;
            }
            let members = match &append.source {
                EntrySource::Configuration(members) => Some(&**members),
                EntrySource::Payload(_) | EntrySource::Empty => None,
            };
            act!(
                self.raft.append(id, range.count(), members.map(configuration)),
                "appends {last} with {members:?}"
            )?;
        } else {
            act!(self.raft.replicate(id, term, self.position(last)), "takes entries up to {last}")?;
        }
        let (tree, log) = (&self.raft.tree, self.server().memory.log);
        let continues = tree.entry(log, kept) == tree.entry(before, kept) && self.holds_range(log, range);
        ensure!(continues, "it appends {range:?} to a log that differs from the leader's");
        Ok(())
    }

    fn write_hard_state(&mut self, input: &Input, new: Persistent) -> Checked {
        let id = self.id();
        if new.term != self.server().memory.term {
            act!(self.raft.adopt(id, new.term), "adopts term {}", new.term)?;
        }
        if new.vote != self.server().memory.vote {
            let candidate = new.vote.ok_or("it takes its vote back")?;
            let log = match input {
                Input::Message { message: Message { body: Body::RequestVote(request), .. }, .. } => {
                    self.position(request.last)
                }
                _ => self.server().memory.log,
            };
            act!(self.raft.vote(id, candidate, log), "votes for r{candidate}")?;
        }
        if new.promise != self.server().memory.promise {
            act!(self.raft.store_promise(id, new.promise), "stores a promise of {} ns", new.promise)?;
        }
        Ok(())
    }

    fn lead(&mut self) -> Checked {
        act!(self.raft.grant(self.id()), "counts its own vote")?;
        act!(self.raft.lead(self.id()), "becomes the leader")
    }

    /// The replica's state must be the specification's.
    fn compare(&mut self) -> Checked {
        let (step, server) = (self.step, self.server());
        let state = persistent(step.hard_state, self.position(step.last));
        ensure!(state == server.memory, "it has {state:?}, and has written {:?}", server.memory);
        ensure!(step.commit >= self.process.commit, "its commit index falls to {}", step.commit);
        ensure!(self.is_committed(step.commit), "it takes {} for committed", step.commit);
        if let Some(members) = &step.configuration {
            let expected = self.raft.configuration(self.id());
            let is_unknown = self.process.is_damaged || step.last.index < self.genesis.index;
            ensure!(
                is_unknown || configuration(members) == *expected,
                "it uses {members:?}, and its log has {expected:?}"
            );
        }
        let leader = self.raft.leaderships.get(&state.term).map(|leadership| ReplicaId(leadership.leader));
        ensure!(
            step.role.leader.is_none_or(|it| Some(it) == leader),
            "it follows {:?}, and {leader:?} leads",
            step.role.leader
        );
        let leads = step.role.role == RoleKind::Leader;
        ensure!(!leads || server.role == Role::Leader, "it leads again");
        for (follower, matched) in
            step.followers.iter().filter(|it| it.1 > Index::ZERO && !self.process.followers.contains(it))
        {
            let acknowledged = self.raft.leaderships[&state.term].acknowledged.get(&follower.0);
            ensure!(
                acknowledged >= Some(&matched.0),
                "it counts {matched} for {follower}, which has acknowledged {acknowledged:?}"
            );
        }
        if step.holds_lease {
            let read = self.raft.begin_read();
            act!(self.raft.serve(self.id(), read, step.commit.0, Proof::Lease), "holds a lease")?;
        }
        self.process.followers.clone_from(&step.followers);
        (self.process.leads, self.process.commit) = (leads, step.commit);
        Ok(())
    }
}
