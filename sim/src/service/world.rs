//! One run: the members, the user's clients, upgrades, and the checks at the end.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    mem,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Wake, Waker},
    time::Duration,
};

use kotoba_db_cluster::{
    host::ReplicaError,
    raft::{RecoverError, RoleKind, Term},
    service::{Bytes, CallError, Event, Settings},
};

use super::{
    Disk, Plan,
    actor::{Operation, Performance, Stage, lock},
    audit::Log,
    member::{Member, MemberOutput, Version},
};
use crate::{
    cause::Cause,
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    cluster::{Cluster, FAULT_MAX, FAULTS_END, Fault, Happening, MILLISECOND, Trouble, id_of},
    history::TrueTime,
    situations::Situation,
    trace::{Kind, Trace},
};

/// How long a healed cluster may take to serve a client, and then to converge.
const PATIENCE: TrueTime = 20_000 * MILLISECOND;
const POLL: TrueTime = 100 * MILLISECOND;

pub(super) enum Own {
    Request { call: u64, node: usize, bytes: Bytes },
    End(u64, Result<Bytes, CallError>),
    Upgrade(usize),
}

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

pub(super) struct World<'a> {
    pub(super) cluster: Cluster<Box<dyn Member>, Own>,
    pub(super) versions: Vec<Box<dyn Version>>,
    /// How many records each of the user's checks has seen.
    pub(super) checked: Vec<usize>,
    plan: &'a Plan,
    settings: Settings,
    /// Each member's version and own disk.
    installed: Vec<(usize, Disk)>,
    /// The members that have taken part in the group. One disk in a run may be lost, once all have.
    admitted: BTreeSet<usize>,
    stage: Rc<Stage>,
    clients: Vec<(Performance, Arc<Flag>)>,
    /// The calls that each member has received and not answered.
    serving: BTreeMap<u64, usize>,
    /// Reported after the member's remaining outputs, one of which may name the cause.
    failed_start: Option<Violation>,
}

impl<'a> World<'a> {
    pub(super) fn new(plan: &'a Plan, mut choices: Chooser, trace: Trace) -> Self {
        let faults = Fault::draw(&mut choices, &[Fault::Pause, Fault::DiskLoss]);
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 0, list);
        let members = pick(&[3, 3, 3, 3, 1, 5]) as usize;
        let mut settings =
            Settings::new("simulated", id_of(0), (0..members).map(|node| (id_of(node), node.to_string())));
        let host = &mut settings.host;
        (host.timing.heartbeat, host.timing.election) =
            (Duration::from_millis(50), Duration::from_millis(200));
        (host.timing.disk_stall, host.request_timeout) = (Duration::from_millis(600), Duration::from_secs(1));
        (host.compact_after_bytes, host.retain_bytes) = (pick(&[1 << 20, 500, 5_000]), pick(&[0, 0, 2_000]));
        (host.cache_bytes, host.segment_bytes) = (pick(&[1 << 20, 0]), 32 << 10);
        (settings.session_window, settings.event_bytes) =
            (pick(&[16, 2]), pick(&[1 << 20, 1 << 20, 500]) as usize);
        settings.check_interval = Some(Duration::from_millis(400));
        (plan.configure)(&mut settings);
        let (losses, stalls, longest) =
            (pick(&[0, 10, 60]) as u32, pick(&[0, 0, 5]) as u32, pick(&[1, 5, 30]) * MILLISECOND);
        let rates = Vec::from_iter((0..members).map(|_| pick(&[1_000, 1_010, 990])));
        let upgrades = Vec::from_iter(
            (0..members * (plan.programs.len() - 1))
                .map(|at| (at % members, pick(&[2, 0, 1, 3, 4, 5, 6, 7]))),
        );
        let stage = Rc::new(Stage {
            wire: Arc::default(),
            choices: RefCell::new(choices.clone()),
            members,
            history: RefCell::default(),
            notes: trace.is_read().then(RefCell::default),
            last_results: RefCell::default(),
        });
        let trouble = Trouble { faults, losses, stalls, latency_max: longest, task_time_max: longest };
        let mut cluster = Cluster::new(choices, trace, members, trouble);
        cluster.nodes.iter_mut().zip(rates).for_each(|(node, rate)| node.clock_rate = rate);
        for (node, second) in upgrades {
            cluster.plan((second * 1_000 + node as u64 * 200) * MILLISECOND, Own::Upgrade(node));
        }
        let installed = (0..members).map(|_| (0, Disk::default())).collect();
        let (versions, checked, admitted, clients, serving, failed_start) = Default::default();
        Self {
            cluster,
            versions,
            checked,
            plan,
            settings,
            installed,
            admitted,
            stage,
            clients,
            serving,
            failed_start,
        }
    }

    /// A run that is still among its faults at `until` stops there.
    pub(super) fn run(&mut self, until: TrueTime) -> Verdict {
        let log = Log::default();
        self.versions = self.plan.programs.iter().map(|program| program(Rc::clone(&log))).collect();
        let start = |(id, script): (usize, &super::Script)| {
            (script(id, Rc::clone(&self.stage)), Arc::new(Flag(true.into())))
        };
        self.clients = self.plan.scripts.iter().enumerate().map(start).collect();
        self.run_until(until.min(FAULTS_END))?;
        if until < FAULTS_END {
            return Ok(());
        }
        self.cluster.heal();
        for node in 0..self.installed.len() {
            let is_doomed = self.cluster.nodes[node].life.as_ref().is_some_and(|life| life.may_fail);
            if is_doomed || self.installed[node].0 + 1 < self.versions.len() {
                self.installed[node].0 = self.versions.len() - 1;
                self.crash(node);
            }
        }
        self.check_recovery()?;
        let choices = &mut self.cluster.choices;
        self.versions.iter().try_for_each(|version| {
            version.check_replay(&mut || choices.one_of(Topic::Profile, 2, &[8, 2, 3, 40]))
        })?;
        for check in &self.plan.checks {
            let failed =
                |what| Violation::new(Check::Invariant, format!("the check of the history fails: {what}"));
            self.checked.push(check(&self.stage.history.borrow()).map_err(failed)?);
        }
        Ok(())
    }

    fn check_recovery(&mut self) -> Verdict {
        let stuck = |what| Violation::new(Check::Liveness, format!("in a healed cluster, {what}"));
        let end = self.cluster.now + FAULT_MAX + PATIENCE;
        while !self.cluster.is_healthy() && self.cluster.now < end {
            self.run_until(self.cluster.now + POLL)?;
        }
        let healed = self.cluster.now;
        while self.stage.last_results.borrow().0 <= healed && !self.clients.is_empty() {
            if self.cluster.now >= end {
                let error =
                    self.stage.last_results.borrow().1.as_ref().map_or("none".into(), ToString::to_string);
                return Err(stuck(format!("no client's work succeeds; the last error: {error}")));
            }
            self.run_until(self.cluster.now + POLL)?;
        }
        let applied = |world: &Self, node| Some(world.cluster.process(node)?.status()?.applied);
        let target = (0..self.installed.len()).map(|node| applied(self, node)).max().flatten();
        while let Some(node) = (0..self.installed.len()).find(|node| applied(self, *node) < target) {
            if self.cluster.now >= end + PATIENCE {
                return Err(stuck(format!("member {} does not catch up", node + 1)));
            }
            self.run_until(self.cluster.now + POLL)?;
        }
        // Time for the replicas to compare their checksums.
        self.run_until(self.cluster.now + 5 * POLL)
    }

    fn run_until(&mut self, until: TrueTime) -> Verdict {
        loop {
            self.run_clients();
            let Some(happening) = self.cluster.next(until)? else { return Ok(()) };
            self.happen(happening)?;
        }
    }

    fn run_clients(&mut self) {
        while let Some((client, flag)) = self.clients.iter_mut().find(|(_, flag)| flag.0.swap(false, Relaxed))
        {
            lock(&self.stage.wire).now = self.cluster.now;
            self.stage.choices.borrow_mut().now(self.cluster.now);
            _ = client.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(flag))));
            for note in self.stage.notes.iter().flat_map(RefCell::take) {
                self.cluster.note(0, Kind::Client, format_args!("{note}"));
            }
            for Operation { id, client, request, deadline } in mem::take(&mut lock(&self.stage.wire).outbox) {
                self.cluster.plan(deadline, Own::End(id, Err(CallError::Lost("it does not respond".into()))));
                let Some((node, bytes)) = request else { continue };
                self.cluster.trace.event(self.cluster.now, client as u32, &bytes);
                for at in self.cluster.arrivals(self.installed.len() + client).into_iter().take(1) {
                    self.cluster.plan(at, Own::Request { call: id, node, bytes: bytes.clone() });
                }
            }
        }
    }

    fn happen(&mut self, happening: Happening<MemberOutput, Own>) -> Verdict {
        if let Some(violation) = self.failed_start.take_if(|_| !matches!(happening, Happening::Output(..))) {
            return Err(violation);
        }
        match happening {
            Happening::Start(node) => return self.start(node),
            Happening::Output(node, output) => return self.carry_out(node, output),
            Happening::Packet { to, packet, .. } => self.cluster.call(to).expect("it runs").receive(packet),
            Happening::Stopped(node) | Happening::PowerLoss(node) => self.crash(node),
            Happening::DiskLoss(node) if self.admitted.len() == self.installed.len() => {
                self.crash(node);
                self.cluster.wipe(node);
                self.admitted.clear();
                self.installed[node].1 = Disk::default();
            }
            Happening::DiskLoss(_) => {}
            Happening::Fault => self.strike(),
            Happening::Own(Own::Request { node, .. })
                if self.cluster.nodes[node].isolated_until > self.cluster.now => {}
            Happening::Own(Own::Request { call, node, bytes }) => match self.cluster.call(node) {
                Some(member) => {
                    member.serve(&bytes, call);
                    self.serving.insert(call, node);
                }
                None => lock(&self.stage.wire)
                    .end(call, Err(CallError::NotSent("the connection is refused".into()))),
            },
            Happening::Own(Own::End(call, result)) => {
                crate::probe::result(format_args!("{:?}", result.as_ref().ok()));
                lock(&self.stage.wire).end(call, result);
            }
            Happening::Own(Own::Upgrade(node)) => {
                self.installed[node].0 = (self.installed[node].0 + 1).min(self.versions.len() - 1);
                self.crash(node);
            }
        }
        Ok(())
    }

    fn strike(&mut self) {
        let role = |node: usize| Some(self.cluster.process(node)?.status()?.role);
        let leaders = (0..self.installed.len())
            .filter_map(|node| role(node).filter(|it| it.role == RoleKind::Leader).map(|it| (it.term, node)));
        let leader = leaders.max().map(|(_, node)| node);
        match (self.cluster.below(Topic::Members, 8), leader.and_then(|leader| self.cluster.call(leader))) {
            (1, Some(leader)) => leader.transfer_leadership(),
            (2, Some(leader)) => leader.compact(),
            _ => {}
        }
        if let Some(node) = self.cluster.strike(leader) {
            if self.plan.has_downgrades && self.cluster.below(Topic::Members, 2) == 1 {
                self.installed[node].0 = 0;
            }
            self.crash(node);
        }
    }

    fn start(&mut self, node: usize) -> Verdict {
        let (version, own) = self.installed[node].clone();
        self.cluster.note(node, Kind::Process, format_args!("starts program {}", version + 1));
        let (mut settings, choices) = (self.settings.clone(), &mut self.cluster.choices);
        (settings.id, settings.host.seed) = (id_of(node), choices.below(Topic::Seed, node as u32, 1 << 32));
        settings.host.apply_batch = choices.one_of(Topic::Seed, node as u32, &[1_024, 1_024, 1, 3]);
        let member = self.versions[version].start(settings, self.cluster.take_disks(node), own)?;
        self.cluster.launch(node, member);
        Ok(())
    }

    fn crash(&mut self, node: usize) {
        let own = &mut self.installed[node].1;
        *own = own.detach();
        if self.cluster.crash(node) {
            own.lose_power(|| self.cluster.choices.below(Topic::Crash, node as u32, 2) == 1);
        }
        for (call, _) in self.serving.extract_if(.., |_, at| *at == node) {
            lock(&self.stage.wire).end(call, Err(CallError::Lost("the connection has broken".into())));
        }
    }

    fn carry_out(&mut self, node: usize, output: MemberOutput) -> Verdict {
        let may_fail =
            self.cluster.nodes[node].life.as_ref().is_some_and(|life| life.may_fail || life.is_stopping);
        let event = match output {
            MemberOutput::Send(to, packet) => {
                self.cluster.send(node, to.0 as usize - 1, &packet);
                return Ok(());
            }
            MemberOutput::Served(call, bytes) => {
                self.serving.remove(&call);
                if self.cluster.nodes[node].isolated_until <= self.cluster.now
                    && let Some(&at) = self.cluster.arrivals(node).first()
                {
                    self.cluster.plan(at, Own::End(call, Ok(bytes.into())));
                }
                return Ok(());
            }
            MemberOutput::Started(Err(error)) if !may_fail => {
                let what = format!("member {} does not start: {error}", node + 1);
                self.failed_start = Some(Violation::new(Check::Recovery, what));
                return Ok(());
            }
            MemberOutput::Started(_) => return Ok(()),
            MemberOutput::Event(event) => event,
        };
        self.cluster.note(node, Kind::Role, format_args!("{event}"));
        match *event {
            Event::Role(_, report)
                if report.term > Term(1) && self.cluster.situations.of(Situation::Wiped) == 0 =>
            {
                self.admitted.insert(node);
            }
            Event::SnapshotInstalled(..) => self.cluster.situations.count(Situation::SnapshotInstalled),
            Event::Failed(_, ReplicaError::Write(_)) if may_fail => self.crash(node),
            Event::Failed(_, ReplicaError::Inconsistent(RecoverError::StateBehindLog { start, applied })) => {
                let loss =
                    format!(": it had reported {} or more as durable, and reopens at {}", start.0, applied.0);
                return Err(Cause::Storage.violation(format_args!("at member {}", node + 1), &loss));
            }
            Event::Failed(..) => {
                return Err(Violation::new(Check::Assertion, format!("member {}: {event}", node + 1)));
            }
            Event::Diverged(_, index, _) => {
                self.versions.iter().try_for_each(|version| version.check_replay(&mut || 1))?;
                let cause = match self.versions.len() {
                    1 => "events, timers or digests are not deterministic",
                    _ => "a new program must behave like the old one until `cx.version()` has risen",
                };
                let what = format!("the replicas differ at entry {}: {cause}", index.0);
                return Err(Violation::new(Check::StateMachineSafety, what));
            }
            _ => {}
        }
        Ok(())
    }
}
