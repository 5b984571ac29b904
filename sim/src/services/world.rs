//! The settings and starts of a run, and the checks of the processes' outputs.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
    rc::Rc,
    time::Duration,
};

use kotoba_db_cluster::{
    host::{self, ApplyMode, ClusterId, GroupId, PacketError, ReplicaError},
    raft::{RoleKind, Term},
    service::{Output, Service, Settings},
};

use super::{
    ServiceWorkload,
    audit::{Audited, CommandId, Ledger, Store},
    clients::{CLIENTS, Command, Request},
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    cluster::{
        Cluster, FAULTS_END, Fault, FileBackend, Happening, MILLISECOND, ServiceProcess, Storage, Trouble,
        id_of,
    },
    history::TrueTime,
    situations::Situation,
    trace::{Kind, Trace},
};

pub(super) type Tag = u64;

/// The clients and the operator wake up.
pub(super) struct Requests;

pub(super) struct Member<W: ServiceWorkload> {
    pub(super) stores: BTreeMap<GroupId, Store<W::Machine>>,
    pub(super) cluster: ClusterId,
    /// How often its address has changed.
    pub(super) moves: u64,
    /// The groups that its process has tried to add.
    pub(super) tried: BTreeSet<GroupId>,
    /// What it has acknowledged.
    pub(super) added: BTreeSet<GroupId>,
    pub(super) removed: BTreeSet<GroupId>,
    /// The groups in which it has taken part.
    admitted: BTreeSet<GroupId>,
}

impl<W: ServiceWorkload> Member<W> {
    pub(super) fn new(cluster: ClusterId) -> Self {
        let (stores, tried, added, removed, admitted) = Default::default();
        Self { stores, cluster, moves: 0, tried, added, removed, admitted }
    }
}

pub(super) struct World<W: ServiceWorkload> {
    pub(super) cluster: Cluster<ServiceProcess<Audited<W>>, Requests>,
    pub(super) settings: Settings,
    /// The last one is no founder.
    pub(super) members: Vec<Member<W>>,
    /// Those that are not dropped.
    pub(super) groups: Vec<GroupId>,
    pub(super) ledgers: BTreeMap<GroupId, Rc<RefCell<Ledger<W>>>>,
    pub(super) has_stores: bool,
    /// The logs are in a `LogBackend`.
    pub(super) has_backends: bool,
    /// A founder may lose its disks once, so no other is removed: two voters could not readmit one.
    pub(super) may_lose_disk: bool,
    /// All founders took part in the first group before there was another, so each may found all others with a majority.
    has_watermarks: bool,
    /// The chance of an operator's turn, in permille.
    operations: u32,
    pub(super) tags: Tag,
    pub(super) last_success: Tag,
    pub(super) requests: BTreeMap<Tag, Request>,
    pub(super) clients: [Vec<Command>; CLIENTS],
    pub(super) refused: Vec<(GroupId, CommandId)>,
}

impl<W: ServiceWorkload> World<W> {
    pub(super) fn new(mut choices: Chooser, trace: Trace) -> Self {
        let faults = Fault::draw(&mut choices, &[Fault::DiskLoss]);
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
        host.packet_bytes = pick(&[host.packet_bytes as u64, host.packet_bytes as u64, 1_200]) as usize;
        settings.session_timeout = host.request_timeout * pick(&[1_000, 2]) as u32;
        settings.request_bytes_max = pick(&[1 << 20, 1 << 20, 200]) as usize;
        (settings.session_window, settings.requests_max) =
            (pick(&[16, 1, 2]), pick(&[1_000, 1_000, 8]) as usize);
        let (has_stores, operations) = (pick(&[0, 0, 1]) == 1, pick(&[0, 30, 100]) as u32);
        let (losses, stalls, longest) =
            (pick(&[0, 10, 60]) as u32, pick(&[0, 3, 20]) as u32, pick(&[1, 5, 30]) * MILLISECOND);
        let has_backends = choices.chance(Topic::Profile, 4, 250);
        let may_lose_disk = faults.contains(&Fault::DiskLoss) && founders > 2;
        let trouble = Trouble { faults, losses, stalls, latency_max: longest, task_time_max: longest };
        Self {
            cluster: Cluster::new(choices, trace, founders + 1, trouble),
            members: (0..=founders).map(|_| Member::new(settings.host.cluster)).collect(),
            groups: vec![GroupId(1)],
            ledgers: [(GroupId(1), Rc::default())].into(),
            has_stores,
            has_backends,
            may_lose_disk,
            has_watermarks: false,
            operations,
            settings,
            tags: 0,
            last_success: 0,
            requests: BTreeMap::new(),
            clients: Default::default(),
            refused: Vec::new(),
        }
    }

    pub(super) fn address(&self, node: usize) -> String {
        format!("{node}:{}", self.members[node].moves)
    }

    pub(super) fn service(&mut self, node: usize) -> &mut Service<Audited<W>, Tag> {
        &mut self.cluster.call(node).expect("only running processes are called").service
    }

    pub(super) fn run_for(&mut self, time: TrueTime) -> Verdict {
        let until = self.cluster.now + time;
        while let Some(happening) = self.cluster.next(until)? {
            match happening {
                Happening::Start(node) => self.start(node)?,
                Happening::Output(node, output) => self.carry_out(node, output)?,
                Happening::Packet { from, to, packet } => match self.service(to).receive(packet) {
                    Err(PacketError::OtherCluster(_))
                        if self.cluster.situations.of(Situation::Outage) > 0 => {}
                    sender => assert_eq!(sender, Ok(id_of(from)), "a packet names its sender"),
                },
                Happening::Stopped(node) => {
                    if let Some(request) = self.requests.values().find(|request| request.node == node) {
                        return Err(Violation::new(
                            Check::Answers,
                            format!("{request:?} outlasts a shutdown"),
                        ));
                    }
                    self.crash(node);
                }
                Happening::PowerLoss(node) => self.crash(node),
                Happening::DiskLoss(node) => self.lose_disk(node),
                Happening::Fault => {
                    self.check_requests()?;
                    let status =
                        |node| Some(self.cluster.process(node)?.service.metrics(self.groups[0])?.status);
                    let leader = (0..self.members.len())
                        .find(|node| status(*node).is_some_and(|it| it.role.role == RoleKind::Leader));
                    self.cluster.strike(leader).into_iter().for_each(|node| self.crash(node));
                }
                Happening::Own(Requests) if self.cluster.now >= FAULTS_END => {}
                Happening::Own(Requests) => self.draw_requests(),
            }
        }
        self.check_requests()
    }

    fn draw_requests(&mut self) {
        self.cluster.choices.next_turn_of_client(0);
        self.cluster.plan(self.cluster.now + 20 * MILLISECOND, Requests);
        let node = self.cluster.below(Topic::Asked, self.members.len());
        if self.cluster.process(node).is_none() {
            return;
        }
        if self.cluster.choices.chance(Topic::Operator, 0, self.operations) {
            self.draw_operation(node);
        }
        (0..self.cluster.choices.one_of(Topic::Burst, 0, &[0, 1, 1, 1, 2, 8]))
            .for_each(|_| self.draw_request(node));
        self.reconcile(node);
    }

    fn are_founders_admitted(&self) -> bool {
        let founders = &self.members[..self.members.len() - 1];
        founders.iter().all(|member| self.groups.iter().all(|group| member.admitted.contains(group)))
    }

    /// Empties a founder's disks, once the others can do without it.
    fn lose_disk(&mut self, node: usize) {
        if self.may_lose_disk
            && (self.has_watermarks || self.are_founders_admitted())
            && node < self.members.len() - 1
            && self.cluster.situations.of(Situation::Wiped) == 0
        {
            self.stop(node);
            self.cluster.wipe(node);
            let Member { cluster, moves, .. } = self.members[node];
            // Its address stays, and so does the version that the others know for it.
            self.members[node] = Member { moves, ..Member::new(cluster) };
        }
    }

    pub(super) fn start(&mut self, node: usize) -> Verdict {
        self.cluster.note(node, Kind::Process, format_args!("starts"));
        let mut settings = self.settings.clone();
        settings.addresses.insert(id_of(node), self.address(node));
        (settings.id, settings.host.cluster) = (id_of(node), self.members[node].cluster);
        settings.host.seed = self.cluster.choices.below(Topic::Seed, node as u32, 2);
        let disks = self.cluster.take_disks(node);
        let opened = if self.has_backends {
            Service::open_with_log(settings, FileBackend::open(disks.log), disks.snapshots, Duration::ZERO)
                .map(|(service, storage)| (service, Storage::Backend(storage)))
        } else {
            Service::open(settings, disks, Duration::ZERO)
                .map(|(service, storage)| (service, Storage::BuiltIn(storage)))
        };
        let (service, storage) = opened.map_err(|error| {
            Violation::new(Check::Recovery, format!("{} does not start: {error}", id_of(node)))
        })?;
        self.cluster
            .launch(node, ServiceProcess { service, storage, apply: Box::new(|task| Ok(task.run())) });
        self.members[node].tried.clear();
        self.reconcile(node);
        Ok(())
    }

    pub(super) fn stop(&mut self, node: usize) {
        self.requests.retain(|_, request| request.node != node);
        self.cluster.stop(node);
    }

    pub(super) fn crash(&mut self, node: usize) {
        self.requests.retain(|_, request| request.node != node);
        self.cluster.crash(node);
        // Members that move at the same time could lose each other.
        if node == 0 && self.members.len() > 2 {
            self.members[node].moves += self.cluster.choices.below(Topic::Process, 0, 2);
        }
    }

    fn carry_out(&mut self, node: usize, output: Output<Audited<W>, Tag>) -> Verdict {
        match output {
            Output::Send { to: id, packet } => {
                assert!(packet.len() <= self.settings.host.packet_bytes, "a packet keeps the limit");
                let to = id.0 as usize - 1;
                if Some(&*self.address(to)) == self.service(node).address(id) {
                    self.cluster.send(node, to, &packet);
                }
            }
            Output::Task(_) | Output::Apply(_) => unreachable!("the cluster runs tasks"),
            Output::Reply { tag, result } => {
                return self.end_request(tag, &result).and_then(|it| self.answered(&it, &result));
            }
            Output::Done { tag, result } => {
                return self.end_request(tag, &result).and_then(|it| self.done(&it, &result));
            }
            Output::Event(event) => {
                self.cluster.note(node, Kind::Role, format_args!("{event}"));
                let is_doomed = self.cluster.nodes[node].life.as_ref().is_some_and(|life| life.may_fail);
                match *event {
                    host::Event::Role(group, report) if report.term > Term(1) => {
                        self.members[node].admitted.insert(group);
                        self.has_watermarks |= self.ledgers.len() == 1 && self.are_founders_admitted();
                    }
                    host::Event::SnapshotInstalled(..) => {
                        self.cluster.situations.count(Situation::SnapshotInstalled);
                    }
                    host::Event::Failed(_, ReplicaError::Write(_)) if is_doomed => self.crash(node),
                    host::Event::Failed(group, _) | host::Event::Diverged(group, ..) => {
                        let failure = self.ledgers[&group].borrow_mut().failure.take();
                        return Err(
                            failure.unwrap_or_else(|| Violation::new(Check::Assertion, event.to_string()))
                        );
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
        self.cluster.note(request.node, Kind::Client, format_args!("request {tag}: {result:?}"));
        crate::probe::result(format_args!("{tag} {result:?}"));
        if result.is_ok() {
            self.last_success = tag;
        }
        Ok(request)
    }
}
