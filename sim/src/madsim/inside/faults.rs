//! Injects the faults that [`crate::faults`] draws.

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::client::v1;
use madsim::{
    plugin::simulator,
    task::NodeId,
    time::{TimeHandle, sleep},
};

use super::{
    auditor::Auditor,
    clock::Clocks,
    cluster::{Cluster, Machine},
    disk::{Disks, End, Full},
    operator::Operator,
    random::SharedChooser,
    wire::Wires,
};
use crate::{
    choice::Topic,
    faults::{self, Deposition, Fault, Kind, Links, LostAnswers, Pattern, Sight},
    history::{TrueTime, nanos},
    profile::Profile,
    situations::Situation,
};

/// The faults that this engine cannot inject.
const LEFT_OUT: [Kind; 1] = [
    // Writes are completed by a thread of the same process, which dies with it.
    Kind::StaleCompletion,
];

/// The event that counts changes of member roles.
const ROLES: &str = "roles-assigned";
/// A crash inside a disk operation strikes within this many operations.
const OPERATIONS: u64 = 30;
/// A node whose disk failed or was damaged restarts within this time.
const FAULTED_LIFE: TrueTime = 4_000_000_000;

/// Injects faults. The cluster heals any that remain at the end.
pub(super) struct Chaos {
    pub(super) cluster: Arc<Cluster>,
    pub(super) auditor: Auditor,
    pub(super) random: SharedChooser,
    pub(super) profile: Profile,
    pub(super) operator: Operator,
    /// The machines of clients.
    pub(super) clients: Vec<NodeId>,
}

impl Chaos {
    /// Lets the clocks drift.
    pub(super) fn begin(&self) {
        for machine in self.cluster.nodes() {
            let drift = self.random.with(|choices| faults::drift(choices, number(machine), &self.profile));
            simulator::<Clocks>().drift(machine.id, drift);
        }
    }

    /// Draws the next fault, and causes it.
    pub(super) fn strike_next(&self) {
        let sight = self.sight();
        if let (_, Some(fault)) = self.random.with(|choices| faults::next(choices, &self.profile, &sight)) {
            self.strike(self.shorten(fault));
        }
    }

    /// The fast engine's faults last for seconds. These last for a few election timeouts.
    fn scale(&self, length: TrueTime) -> TrueTime {
        Duration::from_nanos(length).as_micros() as u64 * self.profile.election.as_millis() as u64
    }

    fn shorten(&self, fault: Fault) -> Fault {
        match fault {
            Fault::Pause(at, length) => Fault::Pause(at, self.scale(length)),
            Fault::Stall(at, length) => Fault::Stall(at, self.scale(length) / 2),
            Fault::Full(at, length) => Fault::Full(at, self.scale(length)),
            Fault::Links(Links::Clog(from, to, length)) => {
                Fault::Links(Links::Clog(from, to, self.scale(length)))
            }
            Fault::Links(Links::Flap(from, to, length)) => {
                Fault::Links(Links::Flap(from, to, self.scale(length)))
            }
            Fault::LostAnswers(lost) => Fault::LostAnswers(LostAnswers {
                length: self.scale(lost.length),
                killed_after: lost.killed_after.map(|wait| self.scale(wait)),
                ..lost
            }),
            other => other,
        }
    }

    fn downtime(&self, machine: &Machine) -> TrueTime {
        self.scale(self.random.with(|choices| faults::downtime(choices, number(machine))))
    }

    fn sight(&self) -> Sight {
        let nodes = self.cluster.nodes();
        let place = |leader| nodes.iter().position(|node| node.id == leader && self.cluster.is_up(node));
        let leaders = self.auditor.leaders();
        Sight {
            hosts: nodes.len(),
            leaders: leaders.into_iter().map(|(group, leader)| (group, leader.and_then(place))).collect(),
            left_out: &LEFT_OUT,
        }
    }

    fn strike(&self, fault: Fault) {
        let nodes = self.cluster.nodes();
        match fault {
            Fault::Crash(at) => self.crash(&nodes[at]),
            Fault::Outage(spared) => {
                self.note(Situation::Outage, "all nodes, or all but one");
                let struck = nodes.iter().enumerate().filter(|(at, _)| Some(*at) != spared);
                struck.for_each(|(_, machine)| self.crash(machine));
            }
            Fault::Pause(at, length) => self.pause(&nodes[at], length),
            Fault::Wipe(at) => self.wipe(&nodes[at]),
            Fault::Damage(at) => self.damage(&nodes[at]),
            Fault::Deposition(deposition) => self.depose(deposition),
            Fault::LostAnswers(lost) => self.hold_answers(lost),
            Fault::Hint(at, about) => self.close(at, about),
            Fault::Links(links) => self.change_links(links),
            Fault::Stall(at, length) => {
                let length = Duration::from_nanos(length);
                self.note(Situation::DiskStalled, &format!("n{} for {length:?}", nodes[at].number));
                simulator::<Disks>().stall(nodes[at].id, TimeHandle::current().now_instant() + length);
            }
            Fault::Full(at, length) => self.fill(&nodes[at], length),
            Fault::FailedFlush(at) => self.fail_flush(&nodes[at]),
            Fault::Jump(at, by) => {
                let by = Duration::from_nanos(by);
                self.note(Situation::ClockJumped, &format!("n{} by {by:?}", nodes[at].number));
                simulator::<Clocks>().jump(nodes[at].id, by);
            }
            Fault::Resize => self.reassign(),
            Fault::StaleCompletion(_) => unreachable!("left out"),
        }
    }

    /// Makes an operator change a node's role.
    fn reassign(&self) {
        if self.auditor.misses_something() {
            return;
        }
        let nodes = self.cluster.nodes();
        let drawn = self.random.below(Topic::Members, 0, nodes.len() as u64);
        let machine = &nodes[usize::try_from(drawn).expect("few nodes")];
        let role = match self.random.below(Topic::Members, 0, 4) {
            0 | 1 => v1::MemberRole::Voter,
            2 => v1::MemberRole::Drained,
            _ => v1::MemberRole::Learner,
        };
        self.cluster.note(ROLES, &format!("{} is to {role:?}", machine.name()));
        let copies_min = if self.random.below(Topic::Members, 0, 2) == 0 { 3 } else { 1 };
        self.operator.assign(machine, role, copies_min);
    }

    fn note(&self, situation: Situation, what: &str) {
        self.cluster.fault(situation.name(), what);
    }

    fn after(
        &self,
        nanos: TrueTime,
        machine: &Machine,
        act: impl FnOnce(&Cluster, &Machine) + Send + 'static,
    ) {
        let (cluster, machine) = (Arc::clone(&self.cluster), machine.clone());
        madsim::task::spawn(async move {
            cluster.await_fault_end(Duration::from_nanos(nanos)).await;
            act(&cluster, &machine);
        });
    }

    fn crash(&self, machine: &Machine) {
        if !self.cluster.is_up(machine) {
            return;
        }
        if self.random.below(Topic::Crash, number(machine), 3) == 2 {
            let operations = self.random.below(Topic::Crash, number(machine), OPERATIONS);
            self.note(Situation::CrashedWriting, &format!("n{} in {operations}", machine.number));
            return simulator::<Disks>().crash_in(machine.id, operations);
        }
        let end = self.end(machine);
        self.note(Situation::Crashed, &format!("n{}: {end:?}", machine.number));
        self.cluster.kill(machine, end);
        let down = self.downtime(machine);
        self.after(down, machine, |cluster, machine| cluster.restart(machine));
    }

    fn end(&self, machine: &Machine) -> End {
        match self.random.below(Topic::Crash, number(machine), 2) {
            0 => End::PowerLost,
            _ => End::Killed,
        }
    }

    /// A node is started again within a few seconds, if it runs then.
    fn restart_later(&self, machine: &Machine) {
        let (time, end) = (self.random.below(Topic::Down, number(machine), FAULTED_LIFE), self.end(machine));
        self.after(self.scale(time), machine, move |cluster, machine| {
            // A paused node is restarted too.
            cluster.resume(machine);
            if cluster.is_up(machine) {
                cluster.kill(machine, end);
                cluster.restart(machine);
            }
        });
    }

    fn pause(&self, machine: &Machine, length: TrueTime) {
        if self.cluster.is_up(machine) {
            let text = format!("n{} for {:?}", machine.number, Duration::from_nanos(length));
            self.note(Situation::Paused, &text);
            self.cluster.pause(machine);
            self.after(length, machine, |cluster, machine| cluster.resume(machine));
        }
    }

    /// Whether what a machine's disk holds may be lost now.
    fn may_harm(&self, machine: &Machine) -> bool {
        // While partitions move, one may be about to leave the other nodes for the damaged one.
        if self.cluster.count_of(ROLES) > 0 {
            return false;
        }
        let may = self.cluster.is_up(machine) && self.auditor.gets_by_without(machine.id);
        if may && self.auditor.misses_something() {
            self.note(Situation::HarmedTogether, &format!("n{}", machine.number));
        }
        may
    }

    fn wipe(&self, machine: &Machine) {
        if self.may_harm(machine) {
            self.note(Situation::Wiped, &format!("n{}", machine.number));
            self.cluster.kill(machine, End::PowerLost);
            self.cluster.wipe(machine);
            let down = self.downtime(machine);
            self.after(down, machine, |cluster, machine| cluster.restart(machine));
        }
    }

    /// Damages a disk. The node may detect that at its next start, and the supervisor then replaces the disk.
    fn damage(&self, machine: &Machine) {
        let pick = |below| self.random.below(Topic::Disk, number(machine), below);
        if self.may_harm(machine) && self.cluster.damage(machine, pick) {
            self.restart_later(machine);
        }
    }

    /// Fails a flush, and later restarts the node however it reacted.
    fn fail_flush(&self, machine: &Machine) {
        self.note(Situation::FlushFailed, &format!("n{}", machine.number));
        simulator::<Disks>().fail_syncs(machine.id, 1);
        self.restart_later(machine);
    }

    /// Fills a disk. A full log waits for space, but a full store needs a restart.
    fn fill(&self, machine: &Machine, length: TrueTime) {
        let full = match self.random.below(Topic::Disk, number(machine), 2) {
            0 => Full::Log,
            _ => Full::Everything,
        };
        self.note(Situation::DiskFull, &format!("n{} {full:?}", machine.number));
        simulator::<Disks>().set_full(machine.id, Some(full));
        self.after(length, machine, move |cluster, machine| {
            simulator::<Disks>().set_full(machine.id, None);
            cluster.resume(machine);
            if full == Full::Everything && cluster.is_up(machine) {
                cluster.kill(machine, End::Killed);
                cluster.restart(machine);
            }
        });
    }

    /// Breaks a leader's connections, and holds back its traffic with the others for a while.
    fn depose(&self, Deposition { group, leader, held, length, begin }: Deposition) {
        let nodes = self.cluster.nodes();
        self.note(Situation::Deposed, &format!("n{} as leader of {group}", nodes[leader].number));
        let about = nodes[leader].id;
        for other in nodes.iter().filter(|other| other.id != about) {
            for (_, from, to) in
                [(held.0, other.id, about), (held.1, about, other.id)].into_iter().filter(|link| link.0)
            {
                self.cut_for(length, from, to);
            }
            self.after(begin, other, move |_, other| {
                simulator::<Wires>().break_between(other.id, about);
            });
        }
    }

    /// Delays a follower's replies, since TCP does not lose them.
    fn hold_answers(&self, lost: LostAnswers) {
        let LostAnswers { group, follower, leader, length, killed_after } = lost;
        let nodes = self.cluster.nodes();
        self.note(Situation::AnswersLost, &format!("of n{} for {group}", nodes[follower].number));
        self.cut_for(length, nodes[follower].id, nodes[leader].id);
        if let Some(wait) = killed_after {
            let end = self.end(&nodes[follower]);
            self.after(wait, &nodes[follower], move |cluster, machine| {
                if cluster.is_up(machine) {
                    cluster.kill(machine, end);
                    cluster.restart(machine);
                }
            });
        }
    }

    /// Breaks a node's connections to one peer, or to all, after which it campaigns.
    fn close(&self, at: usize, about: usize) {
        let nodes = self.cluster.nodes();
        for (_, other) in nodes.iter().enumerate().filter(|(other, _)| *other == about || at == about) {
            if other.id != nodes[at].id {
                simulator::<Wires>().break_between(nodes[at].id, other.id);
            }
        }
        self.note(Situation::ConnectionsBroken, &format!("of n{}", nodes[at].number));
    }

    fn cut_for(&self, length: TrueTime, from: NodeId, to: NodeId) {
        simulator::<Wires>().cut(from, to);
        let cluster = Arc::clone(&self.cluster);
        madsim::task::spawn(async move {
            cluster.await_fault_end(Duration::from_nanos(length)).await;
            simulator::<Wires>().reconnect(from, to);
        });
    }

    fn change_links(&self, links: Links) {
        let nodes = self.cluster.nodes();
        match links {
            Links::Heal => simulator::<Wires>().heal(),
            Links::Cut(pattern) => {
                self.note(Situation::Partitioned, &format!("{pattern:?}"));
                let longest = nanos(6 * self.profile.election);
                self.cut(pattern, self.random.below(Topic::Link, 0, longest));
            }
            Links::Clog(from, to, length) => {
                self.note(Situation::Clogged, &format!("n{} to n{}", nodes[from].number, nodes[to].number));
                self.cut_for(length, nodes[from].id, nodes[to].id);
            }
            Links::Flap(from, to, length) => {
                let text = format!("n{} to n{}", nodes[from].number, nodes[to].number);
                self.note(Situation::Flapping, &text);
                let link = (nodes[from].id, nodes[to].id);
                madsim::task::spawn(flap(Arc::clone(&self.cluster), self.random.clone(), link, length));
            }
        }
    }

    /// Cuts the links of a pattern, clients' too.
    fn cut(&self, pattern: Pattern, length: TrueTime) {
        let nodes = self.cluster.nodes();
        let everybody: Vec<NodeId> =
            nodes.iter().map(|node| node.id).chain(self.clients.iter().copied()).collect();
        for (from, &one) in everybody.iter().enumerate() {
            for (to, &other) in everybody.iter().enumerate() {
                if from != to && pattern.cuts(nodes.len(), from, to) {
                    self.cut_for(length, one, other);
                }
            }
        }
    }
}

/// The number that keys a machine's choices.
fn number(machine: &Machine) -> u32 {
    u32::from(machine.number) - 1
}

async fn flap(cluster: Arc<Cluster>, random: SharedChooser, (from, to): (NodeId, NodeId), length: TrueTime) {
    let wires = simulator::<Wires>();
    let flapping = async {
        loop {
            if wires.is_cut(from, to) {
                wires.reconnect(from, to);
            } else {
                wires.cut(from, to);
            }
            sleep(Duration::from_nanos(random.with(faults::flap))).await;
        }
    };
    tokio::select! {
        biased;
        () = cluster.await_fault_end(Duration::from_nanos(length)) => {}
        () = flapping => {}
    }
    wires.reconnect(from, to);
}
