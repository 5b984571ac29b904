//! Faults of processes, disks and links.

use kotoba_db_cluster::host::Disks;

use super::world::{Event, MILLISECOND, World};
use crate::{choice::Topic, history::TrueTime, situations::Situation, trace::Kind};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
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
}

impl Fault {
    pub(super) const ALL: [Self; 8] = {
        use Fault::{Crash, CrashWriting, Disconnection, FailedFlush, FullDisk, Isolation, ShutDown, Stall};
        [Crash, CrashWriting, ShutDown, FailedFlush, FullDisk, Stall, Isolation, Disconnection]
    };
}

impl World {
    fn fault_length(&mut self) -> TrueTime {
        let longest = self.choices.one_of(Topic::Process, 0, &[100, 1_000, 3_000]);
        self.choices.below(Topic::Process, 0, longest * MILLISECOND)
    }

    pub(super) fn strike(&mut self) {
        self.choices.next_turn_of_faults();
        let Some(drawn) = self.below(Topic::Fault, self.faults.len() + 1).checked_sub(1) else { return };
        let (fault, any) = (self.faults[drawn], self.below(Topic::Victim, self.nodes.len()));
        let node = self.leader(self.groups[0]).filter(|_| self.below(Topic::Victim, 2) == 1).unwrap_or(any);
        let (until, operations) = (self.now + self.fault_length(), self.choices.below(Topic::Disk, 0, 12));
        self.note(node, Kind::Fault, format_args!("{fault:?}"));
        let Some(life) = &mut self.nodes[node].life else { return };
        let log = life.storage.log.writer.disk_mut();
        let situation = match fault {
            Fault::Crash => {
                self.end(node);
                Situation::Crashed
            }
            Fault::CrashWriting => {
                let disk = if operations % 3 == 2 { &mut life.storage.snapshots.disk } else { log };
                disk.cut_power_at(operations / 3);
                life.may_fail = true;
                Situation::CrashedWriting
            }
            Fault::ShutDown => {
                life.process.shut_down();
                life.is_stopping = true;
                self.agenda.plan(self.now, Event::Poll(node));
                return;
            }
            Fault::FailedFlush => {
                log.fail_sync_after(operations / 3);
                life.may_fail = true;
                Situation::FlushFailed
            }
            Fault::FullDisk => {
                log.refuse_writes(true);
                self.agenda.plan(until, Event::FreeSpace(node));
                Situation::DiskFull
            }
            Fault::Stall => {
                life.stalled_until = until;
                Situation::DiskStalled
            }
            Fault::Isolation => {
                self.nodes[node].isolated_until = until;
                Situation::Partitioned
            }
            Fault::Disconnection => {
                self.disconnect(node);
                Situation::ConnectionsBroken
            }
        };
        self.situations.count(situation);
    }

    pub(super) fn disconnect(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            if let Some(life) = &mut self.nodes[other].life {
                life.process.disconnected(node as u64 + 1);
                self.agenda.plan(self.now, Event::Poll(other));
            }
        }
    }

    /// Ends a node's process, with or without the machine's power, and plans its next start.
    pub(super) fn end(&mut self, node: usize) {
        let Some(life) = self.nodes[node].life.take() else { return };
        self.note(node, Kind::Process, format_args!("ends"));
        self.requests.retain(|_, request| request.node != node);
        let loses_power = life.has_lost_power() || self.below(Topic::Crash, 2) == 0;
        let [log, snapshots] =
            [life.storage.log.writer.disk().clone(), life.storage.snapshots.disk].map(|disk| {
                if loses_power {
                    disk.crash(|fates| self.below(Topic::Crash, fates))
                } else {
                    disk.process_died()
                }
            });
        self.nodes[node].disks = Some(Disks { log, snapshots });
        if !loses_power {
            self.disconnect(node);
        }
        let downtime = self.fault_length();
        self.agenda.plan(self.now + downtime, Event::Start(node));
    }
}
