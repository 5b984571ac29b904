//! The event loop: processes, their disks and their network.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt, mem,
    rc::Rc,
    time::Duration,
};

use kotoba_db_cluster::{
    host::{self, ApplyMode, ApplyTask, ClusterId, Disks, GroupId, ReplicaError, ReplicaId, Storage, Task},
    service::{Deduplicated, Output, Service, Settings},
    storage::wal::{MemDisk, ReadDisk as _},
};

use super::{
    ServiceWorkload,
    audit::{Audited, CommandId, Ledger, Store},
    clients::{CLIENTS, Command, Request},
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
pub(super) const FAULTS_END: TrueTime = 8_000 * MILLISECOND;
/// More polls in a run are a livelock.
const POLLS_MAX: u64 = 3_000_000;

pub(super) type Tag = u64;

pub(super) fn id_of(node: usize) -> ReplicaId {
    ReplicaId(node as u64 + 1)
}

pub(super) enum Event<W: ServiceWorkload> {
    Start(usize),
    Timeout(usize),
    Packet {
        from: usize,
        to: usize,
        cluster: ClusterId,
        packet: Vec<u8>,
    },
    /// With the node's count of starts.
    Task(usize, u64, Box<Task<Deduplicated<Audited<W>>>>),
    Apply(usize, u64, Box<ApplyTask<Deduplicated<Audited<W>>>>),
    FreeSpace(usize),
    Requests,
    Fault,
}

pub(super) struct Process<W: ServiceWorkload> {
    pub(super) service: Service<Audited<W>, Tag>,
    pub(super) storage: Storage<MemDisk>,
    began: TrueTime,
    wake: Option<TrueTime>,
    /// A flush failure, a power loss or a shutdown is pending.
    pub(super) is_doomed: bool,
    /// The groups that it has tried to add.
    pub(super) tried: BTreeSet<GroupId>,
}

impl<W: ServiceWorkload> Process<W> {
    fn has_lost_power(&self) -> bool {
        self.is_doomed
            && (self.storage.log.writer.disk().list().is_err() || self.storage.snapshots.disk.list().is_err())
    }
}

pub(super) struct Node<W: ServiceWorkload> {
    pub(super) process: Option<Process<W>>,
    pub(super) disks: Disks<MemDisk>,
    pub(super) stores: BTreeMap<GroupId, Store<W::Machine>>,
    pub(super) cluster: ClusterId,
    pub(super) starts: u64,
    /// How often its address has changed.
    pub(super) moves: u64,
    pub(super) isolated_until: TrueTime,
    /// What it has acknowledged.
    pub(super) added: BTreeSet<GroupId>,
    pub(super) removed: BTreeSet<GroupId>,
}

impl<W: ServiceWorkload> Node<W> {
    pub(super) fn new(cluster: ClusterId) -> Self {
        let (disks, stores, added, removed) = Default::default();
        Self { process: None, disks, stores, cluster, starts: 0, moves: 0, isolated_until: 0, added, removed }
    }
}

pub(super) struct World<W: ServiceWorkload> {
    pub(super) choices: Chooser,
    pub(super) trace: Trace,
    pub(super) situations: Situations,
    pub(super) now: TrueTime,
    pub(super) agenda: Agenda<Event<W>>,
    pub(super) settings: Settings,
    /// The last one is no founder.
    pub(super) nodes: Vec<Node<W>>,
    /// Those that are not dropped.
    pub(super) groups: Vec<GroupId>,
    pub(super) ledgers: BTreeMap<GroupId, Rc<RefCell<Ledger>>>,
    pub(super) has_stores: bool,
    /// Chances in permille: an operator's turn, a lost or repeated packet, a long delay.
    operations: u32,
    losses: u32,
    stalls: u32,
    delay_max: TrueTime,
    pub(super) tags: Tag,
    pub(super) last_success: Tag,
    pub(super) requests: BTreeMap<Tag, Request>,
    pub(super) clients: [Vec<Command>; CLIENTS],
    pub(super) refused: Vec<(GroupId, CommandId)>,
    polls: u64,
}

impl<W: ServiceWorkload> World<W> {
    pub(super) fn new(mut choices: Chooser, trace: Trace) -> Self {
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 0, list);
        let founders = pick(&[3, 3, 3, 1, 5]) as usize;
        let mut settings = Settings::new(
            "simulated",
            id_of(0),
            (0..founders).map(|node| (id_of(node), format!("{node}:0"))),
        );
        let host = &mut settings.host;
        (host.timing.heartbeat, host.timing.election) =
            (Duration::from_millis(50), Duration::from_millis(300));
        host.timing.hibernation = (pick(&[0, 1]) == 1).then_some(Duration::from_secs(1));
        host.limits.snapshot_chunk_bytes = pick(&[host.limits.snapshot_chunk_bytes, 256]);
        (host.request_timeout, host.catch_up_timeout) =
            (Duration::from_millis(pick(&[2_000, 400])), Duration::from_secs(3));
        (host.compact_after_bytes, host.retain_bytes) = (pick(&[1 << 20, 500, 5_000]), pick(&[0, 0, 2_000]));
        (host.cache_bytes, host.segment_bytes, host.apply_batch) =
            (pick(&[1 << 20, 0]), 32 << 10, pick(&[1_024, 1, 3]) as usize);
        host.apply_mode = match pick(&[4_096, 4_096, 2, 0]) {
            0 => ApplyMode::Inline,
            backlog => ApplyMode::Background { backlog },
        };
        settings.session_timeout = host.request_timeout * pick(&[1_000, 2]) as u32;
        settings.request_bytes_max = pick(&[1 << 20, 1 << 20, 200]) as usize;
        (settings.session_window, settings.requests_max) =
            (pick(&[16, 1, 2]), pick(&[1_000, 1_000, 8]) as usize);
        Self {
            nodes: (0..=founders).map(|_| Node::new(settings.host.cluster)).collect(),
            groups: vec![GroupId(1)],
            ledgers: [(GroupId(1), Rc::default())].into(),
            has_stores: pick(&[0, 0, 1]) == 1,
            operations: pick(&[0, 30, 100]) as u32,
            losses: pick(&[0, 10, 60]) as u32,
            stalls: pick(&[0, 3, 20]) as u32,
            delay_max: pick(&[1, 5, 30]) * MILLISECOND,
            settings,
            choices,
            trace,
            situations: Situations::default(),
            now: 0,
            agenda: Agenda::default(),
            tags: 0,
            last_success: 0,
            requests: BTreeMap::new(),
            clients: Default::default(),
            refused: Vec::new(),
            polls: 0,
        }
    }

    pub(super) fn below(&mut self, topic: Topic, bound: usize) -> usize {
        self.choices.below(topic, 0, bound as u64) as usize
    }

    pub(super) fn note(&mut self, node: usize, kind: Kind, text: fmt::Arguments<'_>) {
        self.trace.note(self.now, node as u32, kind, text);
    }

    pub(super) fn address(&self, node: usize) -> String {
        format!("{node}:{}", self.nodes[node].moves)
    }

    pub(super) fn service(&mut self, node: usize) -> &mut Service<Audited<W>, Tag> {
        &mut self.nodes[node].process.as_mut().expect("only running processes are called").service
    }

    pub(super) fn fault_length(&mut self) -> TrueTime {
        let longest = self.choices.one_of(Topic::Process, 0, &[100, 1_000, 3_000]);
        self.choices.below(Topic::Process, 0, longest * MILLISECOND)
    }

    fn delay(&mut self, node: usize, event: Event<W>) {
        let wait = if self.now >= FAULTS_END {
            MILLISECOND
        } else if self.choices.chance(
            Topic::Tardy,
            node as u32,
            self.stalls * if matches!(event, Event::Apply(..)) { 4 } else { 1 },
        ) {
            self.fault_length()
        } else {
            self.choices.below(Topic::Delay, node as u32, self.delay_max)
        };
        self.agenda.plan(self.now + 1 + wait, event);
    }

    pub(super) fn run_for(&mut self, time: TrueTime) -> Verdict {
        let until = self.now + time;
        while self.agenda.next_at().is_some_and(|at| at <= until) {
            let (at, event) = self.agenda.pop().expect("one is due");
            self.now = at;
            self.choices.now(at);
            self.happen(event)?;
        }
        self.now = until;
        self.check_requests()
    }

    fn happen(&mut self, event: Event<W>) -> Verdict {
        let node = match event {
            Event::Start(node) => return self.start(node),
            Event::Requests | Event::Fault if self.now >= FAULTS_END => return Ok(()),
            Event::Requests => {
                self.choices.next_turn_of_client(0);
                self.agenda.plan(self.now + 20 * MILLISECOND, Event::Requests);
                self.below(Topic::Asked, self.nodes.len())
            }
            Event::Fault => {
                self.choices.next_turn_of_faults();
                let pause =
                    1_000 * MILLISECOND - self.choices.below(Topic::FaultTime, 0, 1_000 * MILLISECOND);
                self.agenda.plan(self.now + pause, Event::Fault);
                self.check_requests()?;
                self.below(Topic::Victim, self.nodes.len())
            }
            Event::Packet { from, to, .. }
                if [from, to].iter().any(|node| self.nodes[*node].isolated_until > self.now) =>
            {
                return Ok(());
            }
            Event::Task(node, starts, _) | Event::Apply(node, starts, _)
                if self.nodes[node].starts != starts =>
            {
                return Ok(());
            }
            Event::Packet { to: node, .. }
            | Event::Task(node, ..)
            | Event::Apply(node, ..)
            | Event::Timeout(node)
            | Event::FreeSpace(node) => node,
        };
        self.deliver(node, event)?;
        self.poll(node)
    }

    fn deliver(&mut self, node: usize, event: Event<W>) -> Verdict {
        let Node { process: Some(process), cluster: own, .. } = &mut self.nodes[node] else { return Ok(()) };
        match event {
            Event::Packet { from, cluster, packet, .. } => {
                assert_eq!(
                    process.service.receive(packet).ok(),
                    (cluster == *own).then(|| id_of(from)),
                    "a packet names its sender"
                );
            }
            Event::Task(.., task) => {
                process.service.complete(process.storage.run(*task));
                if process.has_lost_power() {
                    self.crash(node);
                }
            }
            Event::Apply(.., task) => process.service.complete_apply(task.run()),
            Event::FreeSpace(_) => {
                process.storage.log.writer.disk_mut().refuse_writes(false);
                process.storage.snapshots.disk.refuse_writes(false);
            }
            Event::Requests => {
                if self.choices.chance(Topic::Operator, 0, self.operations) {
                    self.draw_operation(node);
                }
                (0..self.choices.one_of(Topic::Burst, 0, &[0, 1, 1, 1, 2, 8]))
                    .for_each(|_| self.draw_request(node));
                self.reconcile(node);
            }
            Event::Fault => self.strike(node)?,
            Event::Timeout(_) | Event::Start(_) => _ = process.wake.take_if(|at| *at == self.now),
        }
        Ok(())
    }

    pub(super) fn start(&mut self, node: usize) -> Verdict {
        self.note(node, Kind::Process, format_args!("starts"));
        let mut settings = self.settings.clone();
        settings.addresses.insert(id_of(node), self.address(node));
        let member = &mut self.nodes[node];
        (settings.id, settings.host.cluster) = (id_of(node), member.cluster);
        settings.host.seed = self.choices.below(Topic::Seed, node as u32, 4);
        let (service, storage) = Service::open(settings, mem::take(&mut member.disks), Duration::ZERO)
            .map_err(|error| {
                Violation::new(Check::Recovery, format!("{} does not start: {error}", id_of(node)))
            })?;
        member.starts += 1;
        member.process = Some(Process {
            service,
            storage,
            began: self.now,
            wake: None,
            is_doomed: false,
            tried: BTreeSet::new(),
        });
        self.reconcile(node);
        self.poll(node)
    }

    /// Ends a process, with or without its machine's power.
    pub(super) fn stop(&mut self, node: usize) {
        let Some(process) = self.nodes[node].process.take() else { return };
        self.note(node, Kind::Process, format_args!("ends"));
        self.requests.retain(|_, request| request.node != node);
        let loses_power = process.has_lost_power() || self.below(Topic::Crash, 2) == 0;
        let [log, snapshots] = [process.storage.log.writer.disk().clone(), process.storage.snapshots.disk]
            .map(|disk| {
                if loses_power {
                    disk.crash(|fates| self.below(Topic::Crash, fates))
                } else {
                    disk.process_died()
                }
            });
        self.nodes[node].disks = Disks { log, snapshots };
    }

    pub(super) fn crash(&mut self, node: usize) {
        if self.nodes[node].process.is_some() {
            self.stop(node);
            // Members that move at the same time could lose each other.
            if node == 0 && self.nodes.len() > 2 {
                self.nodes[node].moves += self.choices.below(Topic::Process, 0, 2);
            }
            let downtime = self.fault_length();
            self.agenda.plan(self.now + downtime, Event::Start(node));
        }
    }

    pub(super) fn poll(&mut self, node: usize) -> Verdict {
        while let Some(process) = &mut self.nodes[node].process {
            self.polls += 1;
            if self.polls > POLLS_MAX {
                return Err(Violation::new(Check::Bounds, format!("livelock: more than {POLLS_MAX} polls")));
            }
            let uptime = Duration::from_nanos(self.now - process.began);
            let Some(output) = process.service.poll(uptime) else {
                let at = self.now + nanos(process.service.timeout(uptime));
                if process.wake.is_none_or(|planned| at < planned) {
                    process.wake = Some(at);
                    self.agenda.plan(at, Event::Timeout(node));
                }
                break;
            };
            self.carry_out(node, output)?;
        }
        Ok(())
    }

    fn carry_out(&mut self, node: usize, output: Output<Audited<W>, Tag>) -> Verdict {
        let Node { starts, cluster, .. } = self.nodes[node];
        match output {
            Output::Send { to: id, packet } => {
                self.trace.event(self.now, node as u32, &packet);
                let to = id.0 as usize - 1;
                let is_addressed = Some(&*self.address(to)) == self.service(node).address(id);
                let is_faulty =
                    self.now < FAULTS_END && self.choices.chance(Topic::Message, node as u32, self.losses);
                let copies = if is_faulty { 2 * self.below(Topic::Message, 2) } else { 1 };
                for packet in vec![packet; copies * usize::from(is_addressed)] {
                    self.delay(node, Event::Packet { from: node, to, cluster, packet });
                }
            }
            Output::Task(task) => self.delay(node, Event::Task(node, starts, Box::new(task))),
            Output::Apply(task) => self.delay(node, Event::Apply(node, starts, Box::new(task))),
            Output::Reply { tag, result } => {
                return self.end_request(tag, &result).and_then(|it| self.answered(&it, &result));
            }
            Output::Done { tag, result } => {
                return self.end_request(tag, &result).and_then(|it| self.done(&it, &result));
            }
            Output::Event(event) => {
                self.note(node, Kind::Role, format_args!("{event}"));
                let is_doomed = self.nodes[node].process.as_ref().is_some_and(|process| process.is_doomed);
                match *event {
                    host::Event::SnapshotInstalled(..) => self.situations.count(Situation::SnapshotInstalled),
                    host::Event::Failed(_, ReplicaError::Write(_)) if is_doomed => self.crash(node),
                    host::Event::Failed(..) => {
                        return Err(Violation::new(Check::Assertion, event.to_string()));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn end_request(
        &mut self,
        tag: Tag,
        result: &Result<impl fmt::Debug, impl fmt::Debug>,
    ) -> Result<Request, Violation> {
        let request = self
            .requests
            .remove(&tag)
            .ok_or_else(|| Violation::new(Check::Answers, format!("request {tag} ends twice")))?;
        self.note(request.node, Kind::Client, format_args!("request {tag}: {result:?}"));
        if result.is_ok() {
            self.last_success = tag;
        }
        Ok(request)
    }
}
