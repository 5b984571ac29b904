//! The black-box world: processes that are driven through the engine's public API, with their disks, clocks and network.
//!
//! `hosts`, `services` and a user's [service](crate::service) share it. Each takes [`Happening`]s from [`Cluster::next`], and adds its
//! own clients and checks.

mod faults;
mod service;
mod storage;

use std::{collections::BTreeSet, fmt, mem, time::Duration};

use kotoba_db_cluster::{
    host::{Disks, ReplicaId},
    storage::wal::{MemDisk, ReadDisk as _},
};

pub(crate) use self::{
    faults::Fault,
    service::ServiceProcess,
    storage::{FileBackend, Storage},
};
use crate::{
    agenda::Agenda,
    check::{Check, Verdict, Violation},
    choice::{Chooser, Topic},
    history::{TrueTime, nanos},
    outcome::{Outcome, Reading},
    refinement::Refinement,
    situations::Situations,
    trace::{Kind, Trace},
};

pub(crate) const MILLISECOND: TrueTime = 1_000_000;
pub(crate) const FAULTS_END: TrueTime = 8_000 * MILLISECOND;
/// No fault lasts longer.
pub(crate) const FAULT_MAX: TrueTime = 3_000 * MILLISECOND;
/// More polls in a run are a livelock.
const POLLS_MAX: u64 = 3_000_000;

pub(crate) fn id_of(node: usize) -> ReplicaId {
    ReplicaId(node as u64 + 1)
}

/// A `Member`, a `Host` or a `Service`, with its storage.
pub(crate) trait Process {
    type Task;
    type Output;

    fn poll(&mut self, uptime: Duration) -> Option<Polled<Self::Task, Self::Output>>;
    fn timeout(&self, uptime: Duration) -> Option<Duration>;
    /// Runs a task and completes it.
    fn run(&mut self, task: Self::Task) -> Verdict;
    fn disconnected(&mut self, id: ReplicaId);
    fn shut_down(&mut self);
    /// The log's disk, and that of the snapshots.
    fn disks(&mut self) -> [&mut MemDisk; 2];
}

pub(crate) enum Polled<T, O> {
    Disk(T),
    Apply(T),
    Output(O),
}

/// What the owner of a cluster must handle. `E` is an event of its own.
pub(crate) enum Happening<O, E> {
    /// Open a process on the node's disks, and [`Cluster::launch`] it.
    Start(usize),
    Packet {
        from: usize,
        to: usize,
        packet: Vec<u8>,
    },
    Output(usize, O),
    /// The process has shut down, and has no work left. Call [`Cluster::crash`].
    Stopped(usize),
    /// Call [`Cluster::crash`].
    PowerLoss(usize),
    /// Call [`Cluster::crash`] and [`Cluster::wipe`], if the group can survive that.
    DiskLoss(usize),
    /// Call [`Cluster::strike`].
    Fault,
    Own(E),
}

enum Event<T, E> {
    Start(usize),
    /// The timeout that a process asked for, unless it has asked for an earlier one since.
    Timeout(usize),
    Packet {
        from: usize,
        to: usize,
        sent: TrueTime,
        packet: Vec<u8>,
    },
    /// With the node's count of starts.
    Task(usize, u64, T),
    FreeSpace(usize),
    /// The first node loses its disks while the second is cut off.
    DiskLoss(usize, usize),
    Fault,
    Own(E),
}

/// A running process.
pub(crate) struct Life<P> {
    pub(crate) process: P,
    began: TrueTime,
    wake: Option<TrueTime>,
    pub(crate) tasks: usize,
    stalled_until: TrueTime,
    paused_until: TrueTime,
    pub(crate) is_stopping: bool,
    /// A flush failure or a power loss is pending.
    pub(crate) may_fail: bool,
}

impl<P: Process> Life<P> {
    fn has_lost_power(&mut self) -> bool {
        self.may_fail && self.process.disks().iter().any(|disk| disk.list().is_err())
    }
}

pub(crate) struct Node<P> {
    pub(crate) life: Option<Life<P>>,
    /// While no process has them.
    pub(crate) disks: Disks<MemDisk>,
    pub(crate) starts: u64,
    pub(crate) isolated_until: TrueTime,
    /// The clock's nanoseconds in a true microsecond.
    pub(crate) clock_rate: u64,
    wiped_at: TrueTime,
}

/// How bad a run is until [`Cluster::heal`]. Chances are in permille.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trouble {
    pub(crate) faults: Vec<Fault>,
    /// A packet is lost or duplicated.
    pub(crate) losses: u32,
    /// A packet or a task is delayed for as long as a fault lasts.
    pub(crate) stalls: u32,
    pub(crate) latency_max: TrueTime,
    pub(crate) task_time_max: TrueTime,
}

pub(crate) struct Cluster<P: Process, E> {
    pub(crate) choices: Chooser,
    pub(crate) trace: Trace,
    pub(crate) situations: Situations,
    pub(crate) now: TrueTime,
    pub(crate) nodes: Vec<Node<P>>,
    pub(crate) refinement: Refinement,
    trouble: Trouble,
    agenda: Agenda<Event<P::Task, E>>,
    /// The nodes that have something new.
    awake: BTreeSet<usize>,
    polls: u64,
}

impl<P: Process, E> Cluster<P, E> {
    pub(crate) fn new(choices: Chooser, trace: Trace, nodes: usize, trouble: Trouble) -> Self {
        let mut agenda = Agenda::default();
        (0..nodes).for_each(|node| agenda.plan(0, Event::Start(node)));
        agenda.plan(500 * MILLISECOND, Event::Fault);
        let node = |_| Node {
            life: None,
            disks: Disks::in_memory(),
            starts: 0,
            isolated_until: 0,
            clock_rate: 1_000,
            wiped_at: 0,
        };
        let (nodes, situations) = ((0..nodes).map(node).collect(), Situations::default());
        let (refinement, awake) = Default::default();
        Self { choices, trace, situations, now: 0, nodes, refinement, trouble, agenda, awake, polls: 0 }
    }

    pub(crate) fn finish(self, violation: Option<Violation>) -> Reading {
        let Self { trace, situations, now, .. } = self;
        let simulated = Duration::from_nanos(now);
        let outcome =
            Outcome { violation, hash: trace.hash(), events: trace.events(), simulated, situations };
        Reading { outcome, trace, history: Vec::new() }
    }

    pub(crate) fn below(&mut self, topic: Topic, bound: usize) -> usize {
        self.choices.below(topic, 0, bound as u64) as usize
    }

    pub(crate) fn note(&mut self, node: usize, kind: Kind, text: fmt::Arguments<'_>) {
        self.trace.note(self.now, node as u32, kind, text);
    }

    pub(crate) fn plan(&mut self, at: TrueTime, event: E) {
        self.agenda.plan(at, Event::Own(event));
    }

    pub(crate) fn process(&self, node: usize) -> Option<&P> {
        self.nodes[node].life.as_ref().map(|life| &life.process)
    }

    /// A node's process, which is then polled.
    pub(crate) fn call(&mut self, node: usize) -> Option<&mut P> {
        self.awake.insert(node);
        self.nodes[node].life.as_mut().map(|life| &mut life.process)
    }

    pub(crate) fn launch(&mut self, node: usize, process: P) {
        self.nodes[node].starts += 1;
        let (began, wake) = (self.now, None);
        self.nodes[node].life = Some(Life {
            process,
            began,
            wake,
            tasks: 0,
            stalled_until: 0,
            paused_until: 0,
            is_stopping: false,
            may_fail: false,
        });
        self.awake.insert(node);
    }

    /// Ends the faults. Packets keep their order from now on.
    pub(crate) fn heal(&mut self) {
        self.trouble = Trouble { task_time_max: MILLISECOND, ..Trouble::default() };
    }

    /// The arrival times of a packet that a node or a client sends now: none if it is lost, and two if it is duplicated.
    pub(crate) fn arrivals(&mut self, sender: usize) -> Vec<TrueTime> {
        let is_faulty = self.choices.chance(Topic::Message, sender as u32, self.trouble.losses);
        let copies = if is_faulty { 2 * self.choices.below(Topic::Repeat, sender as u32, 2) } else { 1 };
        (0..copies)
            .map(|_| self.now + self.delay(sender, (Topic::Delay, self.trouble.latency_max), 1))
            .collect()
    }

    pub(crate) fn send(&mut self, from: usize, to: usize, packet: &[u8]) {
        self.trace.event(self.now, from as u32, &packet);
        for at in self.arrivals(from) {
            self.agenda.plan(at, Event::Packet { from, to, sent: self.now, packet: packet.to_vec() });
        }
    }

    fn delay(&mut self, of: usize, (topic, longest): (Topic, TrueTime), stall_factor: u32) -> TrueTime {
        if self.choices.chance(Topic::Tardy, of as u32, self.trouble.stalls * stall_factor) {
            return 1 + self.choices.below(Topic::Scheduling, of as u32, FAULT_MAX / 2);
        }
        1 + self.choices.below(topic, of as u32, longest)
    }

    /// Runs up to the next happening; `None` when the time has reached `until`.
    pub(crate) fn next(&mut self, until: TrueTime) -> Result<Option<Happening<P::Output, E>>, Violation> {
        loop {
            while let Some(&node) = self.awake.first() {
                let happening = self.poll(node)?;
                self.refinement.check(false)?;
                if let Some(happening) = happening {
                    return Ok(Some(happening));
                }
                self.awake.remove(&node);
            }
            if self.agenda.next_at().is_none_or(|at| at > until) {
                self.now = until;
                return Ok(None);
            }
            let (at, event) = self.agenda.pop().expect("one is due");
            self.now = at;
            self.choices.now(at);
            if let Some(happening) = self.happen(event)? {
                return Ok(Some(happening));
            }
        }
    }

    fn happen(&mut self, event: Event<P::Task, E>) -> Result<Option<Happening<P::Output, E>>, Violation> {
        Ok(match event {
            Event::Start(node) => self.nodes[node].life.is_none().then_some(Happening::Start(node)),
            Event::Timeout(node) => {
                let life = self.nodes[node].life.as_mut();
                self.awake
                    .extend(life.and_then(|life| life.wake.take_if(|at| *at == self.now)).map(|_| node));
                None
            }
            Event::Packet { from, to, sent, packet } => {
                let is_cut = |node: &Node<P>| node.isolated_until > self.now;
                // The incarnations of a wiped node and its predecessor may be equal here, which a random seed rules out.
                let is_lost =
                    is_cut(&self.nodes[from]) || is_cut(&self.nodes[to]) || sent < self.nodes[to].wiped_at;
                (!is_lost && self.nodes[to].life.is_some()).then_some(Happening::Packet { from, to, packet })
            }
            Event::Task(node, starts, task) => {
                let Node { life, starts: current, .. } = &mut self.nodes[node];
                let Some(life) = life.as_mut().filter(|_| starts == *current) else { return Ok(None) };
                life.tasks -= 1;
                life.process.run(task)?;
                self.awake.insert(node);
                life.has_lost_power().then_some(Happening::PowerLoss(node))
            }
            Event::FreeSpace(node) => {
                let disks = self.nodes[node].life.iter_mut().flat_map(|life| life.process.disks());
                disks.for_each(|disk| disk.refuse_writes(false));
                None
            }
            Event::DiskLoss(..) | Event::Fault if self.now >= FAULTS_END => None,
            Event::DiskLoss(node, other) => {
                self.nodes[other].isolated_until = self.now + FAULT_MAX / 2;
                Some(Happening::DiskLoss(node))
            }
            Event::Fault => {
                self.choices.next_turn_of_faults();
                let pause =
                    1_000 * MILLISECOND - self.choices.below(Topic::FaultTime, 0, 1_000 * MILLISECOND);
                self.agenda.plan(self.now + pause, Event::Fault);
                Some(Happening::Fault)
            }
            Event::Own(event) => Some(Happening::Own(event)),
        })
    }

    /// Polls up to the next output. Without one, the process waits for as long as it says.
    fn poll(&mut self, node: usize) -> Result<Option<Happening<P::Output, E>>, Violation> {
        while let Node { life: Some(life), starts, clock_rate, .. } = &mut self.nodes[node] {
            self.polls += 1;
            if self.polls > POLLS_MAX {
                return Err(Violation::new(Check::Bounds, format!("livelock: more than {POLLS_MAX} polls")));
            }
            let uptime = Duration::from_nanos((self.now - life.began) * *clock_rate / 1_000);
            let is_paused = self.now < life.paused_until;
            let (task, stall_factor) = match (!is_paused).then(|| life.process.poll(uptime)).flatten() {
                Some(Polled::Output(output)) => return Ok(Some(Happening::Output(node, output))),
                Some(Polled::Disk(task)) => (task, 1),
                Some(Polled::Apply(task)) => (task, 4),
                None => {
                    let timeout = life.process.timeout(uptime);
                    if life.is_stopping && life.tasks == 0 && timeout != Some(Duration::ZERO) && !is_paused {
                        return Ok(Some(Happening::Stopped(node)));
                    }
                    let wait =
                        timeout.map(|timeout| (nanos(timeout).min(1 << 50) * 1_000).div_ceil(*clock_rate));
                    let wake = wait.map(|wait| life.paused_until.max(self.now + wait));
                    let wake = if is_paused { Some(life.paused_until) } else { wake };
                    if let Some(at) = wake.filter(|at| life.wake.is_none_or(|planned| *at < planned)) {
                        life.wake = Some(at);
                        self.agenda.plan(at, Event::Timeout(node));
                    }
                    break;
                }
            };
            life.tasks += 1;
            let (start, starts) = (self.now.max(life.stalled_until), *starts);
            let at = start + self.delay(node, (Topic::DiskTime, self.trouble.task_time_max), stall_factor);
            self.agenda.plan(at, Event::Task(node, starts, task));
        }
        Ok(None)
    }

    /// The disks for a node's next process.
    pub(crate) fn take_disks(&mut self, node: usize) -> Disks<MemDisk> {
        mem::take(&mut self.nodes[node].disks)
    }
}
