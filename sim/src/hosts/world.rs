//! The settings, starts and phases of a run, and the checks of the processes' events.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use kotoba_db_cluster::{
    host::{self, Action, Config, GroupConfig, Host, Member, ReplicaError, RequestError, Start},
    raft::{GroupId, LeaseKind, LeaseSettings, PeerId, Promise, ReplicaId, RoleKind},
};

use super::{
    journal::{Journal, Ledger, Store, Tag},
    process::{Engine, Process},
    requests::Request,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    cluster::{Cluster, FAULTS_END, Fault, Happening, MILLISECOND, Trouble, id_of},
    history::TrueTime,
    situations::Situation,
    trace::{Kind, Trace},
};

/// The clients wake up.
pub(super) struct Requests;

pub(super) struct World {
    /// The last node is not a member at first.
    pub(super) cluster: Cluster<Process, Requests>,
    pub(super) config: Config,
    /// With one group the processes are `Member`s.
    pub(super) groups: Vec<GroupId>,
    /// For each node, one for each group, or none if states are in memory.
    stores: Vec<Vec<Store>>,
    ledgers: Vec<Rc<RefCell<Ledger>>>,
    pub(super) has_operators: bool,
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
}

impl World {
    pub(super) fn new(mut choices: Chooser, trace: Trace) -> Self {
        let faults = Fault::draw(&mut choices, &[]);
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
        let (nodes, has_operators) = (pick(&[3, 3, 1, 2, 4]) as usize + 1, pick(&[0, 1]) == 1);
        let (latency_max, task_time_max) =
            (pick(&[1, 1, 30]) * MILLISECOND, pick(&[1, 20, 100]) * MILLISECOND);
        let trouble =
            Trouble { faults, losses: pick(&[0, 0, 60]) as u32, stalls: 0, latency_max, task_time_max };
        Self {
            cluster: Cluster::new(choices, trace, nodes, trouble),
            stores: (0..nodes).map(|_| (0..stores).map(|_| Store::default()).collect()).collect(),
            ledgers: groups.iter().map(|_| Rc::default()).collect(),
            has_operators,
            config,
            groups,
            tags: 0,
            requests: BTreeMap::new(),
            refused: Vec::new(),
            removed: BTreeSet::new(),
            served: BTreeSet::new(),
            marks: BTreeMap::new(),
            outcomes: Vec::new(),
        }
    }

    pub(super) fn ledger(&self, group: GroupId) -> Rc<RefCell<Ledger>> {
        Rc::clone(&self.ledgers[group.0 as usize - 1])
    }

    /// Faults, and then the checks of a healed cluster.
    pub(super) fn run(&mut self) -> Verdict {
        self.cluster.plan(0, Requests);
        self.run_until(FAULTS_END)?;
        self.cluster.heal();
        self.check_recovery()
    }

    pub(super) fn run_until(&mut self, until: TrueTime) -> Verdict {
        while let Some(happening) = self.cluster.next(until)? {
            match happening {
                Happening::Start(node) => self.start(node)?,
                Happening::Output(node, action) => self.carry_out(node, action)?,
                Happening::Packet { from, to, packet } => {
                    self.check_bad_packet(to, &packet)?;
                    let sender = self.cluster.call(to).expect("it runs").engine.receive(packet);
                    assert_eq!(sender, Ok(id_of(from).0), "a packet names its sender");
                }
                Happening::Stopped(node) => self.stop(node)?,
                Happening::PowerLoss(node) => self.crash(node),
                Happening::DiskLoss(_) => unreachable!("a host does not survive that"),
                Happening::Fault => {
                    self.cluster
                        .strike(self.leader(self.groups[0]))
                        .into_iter()
                        .for_each(|node| self.crash(node));
                    self.check_deadlines()?;
                }
                Happening::Own(Requests) if self.cluster.now >= FAULTS_END => {}
                Happening::Own(Requests) => {
                    // Long pauses let groups hibernate.
                    let pause =
                        if self.cluster.below(Topic::ClientTime, 60) == 1 { 1_500 } else { 40 } * MILLISECOND;
                    let next =
                        self.cluster.now + pause - self.cluster.choices.below(Topic::ClientTime, 0, pause);
                    self.cluster.plan(next, Requests);
                    self.draw_requests();
                }
            }
        }
        self.check_deadlines()
    }

    fn crash(&mut self, node: usize) {
        self.requests.retain(|_, request| request.node != node);
        self.cluster.crash(node);
    }

    fn start(&mut self, node: usize) -> Verdict {
        let (id, nodes, starts) = (id_of(node), self.cluster.nodes.len(), self.cluster.nodes[node].starts);
        let start = match starts {
            0 if node + 1 == nodes => Start::Join,
            0 => Start::Bootstrap((0..nodes - 1).map(id_of).collect()),
            _ => Start::Resume,
        };
        self.cluster.note(node, Kind::Process, format_args!("starts with {start:?}"));
        let mut config = self.config.clone();
        config.seed = self.cluster.choices.below(Topic::Seed, node as u32, 1 << 32);
        let disks = self.cluster.take_disks(node);
        if starts == 1 {
            self.check_wrong_start(node, &disks)?;
        }
        let journal = |at: usize| Journal::open(&self.ledgers[at], self.stores[node].get(at));
        let opened = if self.groups.len() == 1 {
            Member::open(config, id, start, journal(0), disks, Duration::ZERO)
                .map(|(member, storage)| (Engine::Member(Box::new(member)), storage))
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
            .map(|(host, storage)| (Engine::Host(Box::new(host)), storage))
        };
        let (engine, storage) = opened.map_err(|error| {
            Violation::new(Check::Recovery, format!("member {id} does not start: {error}"))
        })?;
        self.cluster.launch(node, Process { engine, storage });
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
        self.crash(node);
        Ok(())
    }

    fn carry_out(&mut self, node: usize, action: Action<Journal, Tag, PeerId>) -> Verdict {
        match action {
            Action::Send { to, packet } => self.cluster.send(node, to.0 as usize - 1, &packet),
            Action::Task(_) => unreachable!("the cluster runs tasks"),
            Action::Reply { tag, result } => return self.answered(node, tag, &result.map(Some)),
            Action::Reconfigured { tag, result } => return self.answered(node, tag, &result.map(|()| None)),
            Action::Event(event) => {
                let life = self.cluster.nodes[node].life.as_ref().expect("it was just polled");
                let (may_fail, is_member) = (life.may_fail, matches!(life.process.engine, Engine::Member(_)));
                self.cluster.note(node, Kind::Role, format_args!("{event}"));
                match *event {
                    host::Event::Role(_, report) if report.role == RoleKind::Leader => {
                        self.cluster.situations.count(Situation::Elected);
                    }
                    host::Event::Compacted(..) => self.cluster.situations.count(Situation::Purged),
                    host::Event::SnapshotInstalled(..) => {
                        self.cluster.situations.count(Situation::SnapshotInstalled);
                    }
                    host::Event::Failed(_, ReplicaError::Write(_)) if may_fail && is_member => {
                        return self.stop(node);
                    }
                    host::Event::Failed(_, ReplicaError::Write(_)) if may_fail => self.crash(node),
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
