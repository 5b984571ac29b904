//! Faults of processes, disks and links.

use kotoba_db_cluster::host::Disks;

use super::{Cluster, Event, FAULT_MAX, MILLISECOND, Node, Process, id_of};
use crate::{
    choice::{Chooser, Topic},
    history::TrueTime,
    situations::Situation,
    trace::Kind,
};

/// For this long before a disk is lost, only that node and the leader store the new entries.
const EXPOSURE: TrueTime = 250 * MILLISECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Crash,
    /// The power fails inside one of the next disk operations.
    CrashWriting,
    ShutDown,
    FailedFlush,
    FullDisk,
    /// Tasks wait.
    Stall,
    Isolation,
    /// Its peers are notified that its connections closed.
    Disconnection,
    /// The process is not polled, and its clock runs on.
    Pause,
    /// A follower loses its disks, with entries that only the leader has besides. The leader is then cut off.
    DiskLoss,
}

impl Fault {
    /// Draws the faults of a run: about half of the common ones, and of `more`.
    pub(crate) fn draw(choices: &mut Chooser, more: &[Self]) -> Vec<Self> {
        use Fault::{Crash, CrashWriting, Disconnection, FailedFlush, FullDisk, Isolation, ShutDown, Stall};
        let common = [Crash, CrashWriting, ShutDown, FailedFlush, FullDisk, Stall, Isolation, Disconnection];
        common.iter().chain(more).copied().filter(|_| choices.below(Topic::Profile, 1, 2) == 1).collect()
    }
}

impl<P: Process, E> Cluster<P, E> {
    fn fault_length(&mut self) -> TrueTime {
        let longest =
            self.choices.one_of(Topic::Process, 0, &[100 * MILLISECOND, 1_000 * MILLISECOND, FAULT_MAX]);
        self.choices.below(Topic::Process, 0, longest)
    }

    /// Draws a fault, which often hits the leader. Returns the node to [`crash`](Self::crash), if that is the fault.
    pub(crate) fn strike(&mut self, leader: Option<usize>) -> Option<usize> {
        let drawn = self.below(Topic::Fault, self.trouble.faults.len() + 1).checked_sub(1)?;
        let (fault, any) = (self.trouble.faults[drawn], self.below(Topic::Victim, self.nodes.len()));
        let node =
            leader.filter(|_| fault != Fault::DiskLoss && self.below(Topic::Victim, 2) == 1).unwrap_or(any);
        let (until, operations) = (self.now + self.fault_length(), self.choices.below(Topic::Disk, 0, 6));
        let disk = usize::from(self.below(Topic::Disk, 3) == 2);
        self.note(node, Kind::Fault, format_args!("{fault:?}"));
        let life = self.nodes[node].life.as_mut()?;
        let situation = match fault {
            Fault::Crash => Situation::Crashed,
            Fault::CrashWriting => {
                life.process.disks()[disk].cut_power_at(operations);
                life.may_fail = true;
                Situation::CrashedWriting
            }
            Fault::ShutDown => {
                life.process.shut_down();
                life.is_stopping = true;
                self.awake.insert(node);
                Situation::DiedAlone
            }
            Fault::FailedFlush => {
                life.process.disks()[disk].fail_sync_after(operations);
                life.may_fail = true;
                Situation::FlushFailed
            }
            Fault::FullDisk => {
                life.process.disks()[disk].refuse_writes(true);
                self.agenda.plan(until, Event::FreeSpace(node));
                Situation::DiskFull
            }
            Fault::Stall => {
                life.stalled_until = until;
                Situation::DiskStalled
            }
            Fault::Pause => {
                life.paused_until = until;
                Situation::Paused
            }
            Fault::Isolation => {
                self.nodes[node].isolated_until = until;
                Situation::Partitioned
            }
            Fault::Disconnection => {
                self.disconnect(node);
                Situation::ConnectionsBroken
            }
            Fault::DiskLoss => {
                let leader = leader.filter(|leader| *leader != node)?;
                let third = (0..self.nodes.len()).find(|other| ![node, leader].contains(other))?;
                self.nodes[third].isolated_until = self.now + EXPOSURE;
                self.agenda.plan(self.now + EXPOSURE, Event::DiskLoss(node, leader));
                Situation::Partitioned
            }
        };
        self.situations.count(situation);
        (fault == Fault::Crash).then_some(node)
    }

    pub(crate) fn disconnect(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            self.call(other).into_iter().for_each(|process| process.disconnected(id_of(node)));
        }
    }

    /// Ends a node's process, with or without the machine's power. Returns whether the power was lost.
    pub(crate) fn stop(&mut self, node: usize) -> bool {
        let Some(mut life) = self.nodes[node].life.take() else { return false };
        let loses_power = life.has_lost_power() || self.choices.below(Topic::Crash, node as u32, 2) == 0;
        self.note(node, Kind::Process, format_args!("{}", if loses_power { "loses power" } else { "ends" }));
        let [log, snapshots] = life.process.disks().map(std::mem::take).map(|disk| match loses_power {
            true => disk.crash(|fates| self.choices.below(Topic::Crash, node as u32, fates as u64) as usize),
            false => disk.process_died(),
        });
        self.nodes[node].disks = Disks { log, snapshots };
        if !loses_power {
            self.disconnect(node);
        }
        loses_power
    }

    /// Like [`stop`](Self::stop), and plans the next start.
    pub(crate) fn crash(&mut self, node: usize) -> bool {
        if self.nodes[node].life.is_some() {
            let downtime = self.fault_length();
            self.agenda.plan(self.now + downtime, Event::Start(node));
        }
        self.stop(node)
    }

    /// Empties a stopped node's disks, and starts it at once.
    pub(crate) fn wipe(&mut self, node: usize) {
        self.note(node, Kind::Fault, format_args!("loses its disks"));
        (self.nodes[node].disks, self.nodes[node].wiped_at) = (Disks::in_memory(), self.now);
        self.refinement.wipe(id_of(node));
        self.agenda.plan(self.now, Event::Start(node));
        self.situations.count(Situation::Wiped);
    }

    /// Whether all processes run, and no fault is active or pending.
    pub(crate) fn is_healthy(&self) -> bool {
        let is_sound = |node: &Node<P>| {
            let life = node.life.as_ref().filter(|life| !life.may_fail && !life.is_stopping);
            life.is_some_and(|life| {
                node.isolated_until.max(life.stalled_until).max(life.paused_until) < self.now
            })
        };
        self.nodes.iter().all(is_sound)
    }
}
