//! The event loop: processes, their disks and network, and the phases of a run.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
    rc::Rc,
    time::Duration,
};

use kotoba_db_cluster::{
    host::{
        self, Action, Config, Disks, GroupConfig, Host, Member, ReplicaError, ReplicaId, RequestError, Start,
        Storage, Task,
    },
    raft::{GroupId, LeaseKind, LeaseSettings, PeerId, Promise, RoleKind},
    storage::wal::{MemDisk, ReadDisk as _},
};

use super::{
    faults::Fault,
    journal::{Journal, Ledger, Store, Tag},
    process::Process,
    requests::Request,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    history::{TrueTime, nanos},
    situations::{Situation, Situations},
    trace::{Kind, Trace},
    world::agenda::Agenda,
};

pub(super) const MILLISECOND: TrueTime = 1_000_000;
const FAULTS_END: TrueTime = 8_000 * MILLISECOND;
/// The maximum number of polls in a run. More are a livelock.
const POLLS_MAX: u64 = 1_000_000;

pub(super) enum Event {
    Start(usize),
    Poll(usize),
    /// The timeout that a process asked for, unless it has asked for another since.
    Timeout(usize),
    Packet {
        from: usize,
        to: usize,
        packet: Vec<u8>,
    },
    /// A task of the node's incarnation with this number.
    Task(usize, u64, Box<Task<Journal>>),
    FreeSpace(usize),
    Requests,
    Fault,
}

/// A running process.
pub(super) struct Life {
    pub(super) process: Process,
    pub(super) storage: Storage<MemDisk>,
    /// Its clock begins at zero.
    began: TrueTime,
    wake: Option<TrueTime>,
    pub(super) tasks: usize,
    pub(super) stalled_until: TrueTime,
    pub(super) is_stopping: bool,
    /// A flush failure or a power loss is pending.
    pub(super) may_fail: bool,
}

impl Life {
    /// Whether no fault is active or pending.
    pub(super) fn is_sound(&self, now: TrueTime) -> bool {
        self.stalled_until < now && !self.may_fail && !self.is_stopping
    }

    pub(super) fn has_lost_power(&self) -> bool {
        self.storage.log.writer.disk().list().is_err() || self.storage.snapshots.disk.list().is_err()
    }
}

pub(super) struct Node {
    pub(super) life: Option<Life>,
    /// While no process has them.
    pub(super) disks: Option<Disks<MemDisk>>,
    /// One for each group, or none if states are in memory.
    pub(super) stores: Vec<Store>,
    lives: u64,
    pub(super) isolated_until: TrueTime,
}

pub(super) struct World {
    pub(super) choices: Chooser,
    pub(super) trace: Trace,
    pub(super) situations: Situations,
    pub(super) now: TrueTime,
    pub(super) agenda: Agenda<Event>,
    pub(super) config: Config,
    /// With one group the processes are `Member`s.
    pub(super) groups: Vec<GroupId>,
    /// The last one is not a member at first.
    pub(super) nodes: Vec<Node>,
    ledgers: Vec<Rc<RefCell<Ledger>>>,
    pub(super) faults: Vec<Fault>,
    pub(super) has_operators: bool,
    loss_permille: u32,
    latency_max: TrueTime,
    task_time_max: TrueTime,
    pub(super) tags: Tag,
    pub(super) requests: BTreeMap<Tag, Request>,
    pub(super) refused: Vec<(GroupId, Tag)>,
    pub(super) removed: BTreeSet<(GroupId, ReplicaId)>,
    /// The groups that have answered a write (false) or a read (true).
    pub(super) served: BTreeSet<(GroupId, bool)>,
    /// How many commands each group had when the check of compaction began.
    pub(super) marks: BTreeMap<GroupId, usize>,
    /// How the latest requests have ended.
    pub(super) outcomes: Vec<Result<(), RequestError>>,
    polls: u64,
}

impl World {
    pub(super) fn new(mut choices: Chooser, trace: Trace) -> Self {
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 0, list);
        let mut config = Config::new("simulated");
        (config.timing.heartbeat, config.timing.election) =
            (Duration::from_millis(50), Duration::from_millis(300));
        config.timing.hibernation = (pick(&[0, 1]) == 1).then_some(Duration::from_secs(1));
        let promise = Promise::from_millis(150).filter(|_| pick(&[0, 1]) == 1);
        config.timing.lease =
            promise.map(|promise| LeaseSettings { promise, drift_ppm: 0, kind: LeaseKind::Promises });
        config.limits.append_entries = pick(&[config.limits.append_entries, 1, 3]);
        config.limits.uncommitted_bytes = pick(&[config.limits.uncommitted_bytes, 1_000, 4_000]);
        config.limits.snapshot_chunk_bytes = pick(&[config.limits.snapshot_chunk_bytes, 128]);
        config.request_timeout = Duration::from_millis(pick(&[2_000, 400]));
        config.catch_up_timeout = Duration::from_secs(3);
        config.compact_after_bytes = pick(&[1 << 20, 500, 5_000]);
        (config.retain_bytes, config.cache_bytes) = (pick(&[0, 0, 2_000]), pick(&[1 << 20, 0]));
        (config.segment_bytes, config.apply_batch) = (32 << 10, pick(&[1_024, 1, 3]) as usize);
        let groups: Vec<_> = (1..=pick(&[1, 1, 2, 3]) as u32).map(GroupId).collect();
        let stores = groups.len() * pick(&[0, 0, 1]) as usize;
        let node = |_| Node {
            life: None,
            disks: Some(Disks::in_memory()),
            stores: (0..stores).map(|_| Store::default()).collect(),
            lives: 0,
            isolated_until: 0,
        };
        Self {
            nodes: (0..=pick(&[3, 3, 1, 2, 4])).map(node).collect(),
            ledgers: groups.iter().map(|_| Rc::default()).collect(),
            faults: Fault::ALL.into_iter().filter(|_| pick(&[0, 1]) == 1).collect(),
            has_operators: pick(&[0, 1]) == 1,
            loss_permille: pick(&[0, 0, 30]) as u32,
            latency_max: pick(&[1, 1, 30]) * MILLISECOND,
            task_time_max: pick(&[1, 20, 100]) * MILLISECOND,
            config,
            groups,
            choices,
            trace,
            situations: Situations::default(),
            now: 0,
            agenda: Agenda::default(),
            tags: 0,
            requests: BTreeMap::new(),
            refused: Vec::new(),
            removed: BTreeSet::new(),
            served: BTreeSet::new(),
            marks: BTreeMap::new(),
            outcomes: Vec::new(),
            polls: 0,
        }
    }

    pub(super) fn below(&mut self, topic: Topic, bound: usize) -> usize {
        self.choices.below(topic, 0, bound as u64) as usize
    }

    pub(super) fn ledger(&self, group: GroupId) -> Rc<RefCell<Ledger>> {
        Rc::clone(&self.ledgers[group.0 as usize - 1])
    }

    pub(super) fn note(&mut self, node: usize, kind: Kind, text: fmt::Arguments<'_>) {
        self.trace.note(self.now, node as u32, kind, text);
    }

    /// Faults, and then the checks of a healed cluster.
    pub(super) fn run(&mut self) -> Verdict {
        (0..self.nodes.len()).for_each(|node| self.agenda.plan(0, Event::Start(node)));
        self.agenda.plan(0, Event::Requests);
        self.agenda.plan(500 * MILLISECOND, Event::Fault);
        self.run_until(FAULTS_END)?;
        // Packets also keep their order from now on.
        (self.loss_permille, self.latency_max, self.task_time_max) = (0, 1, MILLISECOND);
        self.check_recovery()
    }

    pub(super) fn run_until(&mut self, until: TrueTime) -> Verdict {
        while self.agenda.next_at().is_some_and(|at| at <= until) {
            let (at, event) = self.agenda.pop().expect("one is due");
            self.now = at;
            self.choices.now(at);
            if let Some(node) = self.happen(event)? {
                self.poll(node)?;
            }
        }
        self.now = until;
        self.check_deadlines()
    }

    /// Returns the node that has something new.
    fn happen(&mut self, event: Event) -> Result<Option<usize>, Violation> {
        Ok(match event {
            Event::Start(node) => self.start(node).map(|()| Some(node))?,
            Event::Poll(node) => Some(node),
            Event::Timeout(node) => self.nodes[node]
                .life
                .as_mut()
                .and_then(|life| life.wake.take_if(|at| *at == self.now))
                .map(|_| node),
            Event::Packet { from, to, packet } => {
                self.check_bad_packet(to, &packet)?;
                let is_cut = [from, to].iter().any(|node| self.nodes[*node].isolated_until > self.now);
                self.nodes[to].life.as_mut().filter(|_| !is_cut).map(|life| {
                    assert_eq!(
                        life.process.receive(packet),
                        Ok(from as u64 + 1),
                        "a packet names its sender"
                    );
                    to
                })
            }
            Event::Task(node, number, task) if self.nodes[node].lives == number => {
                let Some(life) = &mut self.nodes[node].life else { return Ok(None) };
                life.tasks -= 1;
                let completion = life.storage.run(*task);
                if life.has_lost_power() {
                    self.end(node);
                } else {
                    life.process.complete(completion);
                }
                Some(node)
            }
            Event::Task(..) => None,
            Event::FreeSpace(node) => {
                self.nodes[node]
                    .life
                    .iter_mut()
                    .for_each(|life| life.storage.log.writer.disk_mut().refuse_writes(false));
                None
            }
            Event::Requests | Event::Fault if self.now >= FAULTS_END => None,
            Event::Requests => {
                // Long pauses let groups hibernate.
                let pause = if self.below(Topic::ClientTime, 60) == 1 { 1_500 } else { 40 };
                let next = self.now + pause * MILLISECOND
                    - self.choices.below(Topic::ClientTime, 0, pause * MILLISECOND);
                self.agenda.plan(next, Event::Requests);
                Some(self.draw_requests())
            }
            Event::Fault => {
                self.strike();
                self.check_deadlines()?;
                let pause =
                    1_000 * MILLISECOND - self.choices.below(Topic::FaultTime, 0, 1_000 * MILLISECOND);
                self.agenda.plan(self.now + pause, Event::Fault);
                None
            }
        })
    }

    fn start(&mut self, node: usize) -> Verdict {
        let (id, voters) = (ReplicaId(node as u64 + 1), (1..self.nodes.len() as u64).map(ReplicaId));
        let start = match self.nodes[node].lives {
            0 if node + 1 == self.nodes.len() => Start::Join,
            0 => Start::Bootstrap(voters.collect()),
            _ => Start::Resume,
        };
        self.note(node, Kind::Process, format_args!("starts with {start:?}"));
        let mut config = self.config.clone();
        config.seed = self.choices.below(Topic::Seed, node as u32, 1 << 32);
        let disks = self.nodes[node].disks.take().expect("a node starts once after each end");
        if self.nodes[node].lives == 1 {
            self.check_wrong_start(node, &disks)?;
        }
        let Node { life, stores, lives, .. } = &mut self.nodes[node];
        let journal = |at: usize| Journal::open(&self.ledgers[at], stores.get(at));
        let opened = if self.groups.len() == 1 {
            Member::open(config, id, start, journal(0), disks, Duration::ZERO)
                .map(|(member, storage)| (Process::Member(Box::new(member)), storage))
        } else {
            let group =
                |(at, group): (usize, &GroupId)| GroupConfig::new(*group, id, start.clone(), journal(at));
            Host::open(
                config,
                PeerId(id.0),
                self.groups.iter().enumerate().map(group).collect(),
                disks,
                Duration::ZERO,
            )
            .map(|(host, storage)| (Process::Host(Box::new(host)), storage))
        };
        let (process, storage) = opened.map_err(|error| {
            Violation::new(Check::Recovery, format!("member {id} does not start: {error}"))
        })?;
        *lives += 1;
        *life = Some(Life {
            process,
            storage,
            began: self.now,
            wake: None,
            tasks: 0,
            stalled_until: 0,
            is_stopping: false,
            may_fail: false,
        });
        Ok(())
    }

    /// Polls until there is no action, and then waits for as long as the process says.
    fn poll(&mut self, node: usize) -> Verdict {
        while let Some(life) = &mut self.nodes[node].life {
            self.polls += 1;
            if self.polls > POLLS_MAX {
                return Err(Violation::new(Check::Bounds, format!("livelock: more than {POLLS_MAX} polls")));
            }
            let uptime = Duration::from_nanos(self.now - life.began);
            if let Some(action) = life.process.poll(uptime) {
                self.carry_out(node, action)?;
                continue;
            }
            let timeout = life.process.timeout(uptime);
            if life.is_stopping && life.tasks == 0 && timeout != Some(Duration::ZERO) {
                return self.stop(node);
            }
            let wake = timeout.map(|timeout| self.now + nanos(timeout));
            if let Some(at) = wake.filter(|at| life.wake.is_none_or(|planned| *at < planned)) {
                life.wake = Some(at);
                self.agenda.plan(at, Event::Timeout(node));
            }
            break;
        }
        Ok(())
    }

    /// A process that has shut down, or whose member has failed, must have ended all its requests.
    fn stop(&mut self, node: usize) -> Verdict {
        if let Some((tag, _)) = self.requests.iter().find(|(_, request)| request.node == node) {
            return Err(Violation::new(
                Check::Answers,
                format!("request {tag} is pending at a stopped replica"),
            ));
        }
        self.end(node);
        Ok(())
    }

    fn carry_out(&mut self, node: usize, action: Action<Journal, Tag, PeerId>) -> Verdict {
        let (lives, of) = (self.nodes[node].lives, node as u32);
        let life = self.nodes[node].life.as_mut().expect("it was just polled");
        match action {
            Action::Send { to, packet } => {
                self.trace.event(self.now, of, &packet);
                let at = self.now + 1 + self.choices.below(Topic::Delay, of, self.latency_max);
                if !self.choices.chance(Topic::Message, of, self.loss_permille) {
                    self.agenda.plan(at, Event::Packet { from: node, to: to.0 as usize - 1, packet });
                }
            }
            Action::Task(task) => {
                life.tasks += 1;
                let at = self.now.max(life.stalled_until)
                    + 1
                    + self.choices.below(Topic::DiskTime, of, self.task_time_max);
                self.agenda.plan(at, Event::Task(node, lives, Box::new(task)));
            }
            Action::Reply { tag, result } => return self.answered(node, tag, &result.map(Some)),
            Action::Reconfigured { tag, result } => return self.answered(node, tag, &result.map(|()| None)),
            Action::Event(event) => {
                let (may_fail, is_member) = (life.may_fail, matches!(life.process, Process::Member(_)));
                self.note(node, Kind::Role, format_args!("{event}"));
                match *event {
                    host::Event::Role(_, report) if report.role == RoleKind::Leader => {
                        self.situations.count(Situation::Elected);
                    }
                    host::Event::Compacted(..) => self.situations.count(Situation::Purged),
                    host::Event::SnapshotInstalled(..) => self.situations.count(Situation::SnapshotInstalled),
                    host::Event::Failed(_, ReplicaError::Write(_)) if may_fail && is_member => {
                        return self.stop(node);
                    }
                    host::Event::Failed(_, ReplicaError::Write(_)) if may_fail => self.end(node),
                    host::Event::Failed(..) | host::Event::Repairing(..) => {
                        return Err(Violation::new(
                            Check::Recovery,
                            format!("on an undamaged disk: {event}"),
                        ));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
