//! Drills: short sequences of faults that chance rarely puts in order, each on a healthy cluster that must then recover.
//!
//! Random faults also undo each other: a later crash or election frees a repair that was stuck. Here nothing comes later.
//! Drills follow all other phases, so a change here leaves those phases of every seed as they are.

use std::time::Duration;

use kotoba_db_cluster::raft::{GroupId, Index};

use super::{
    World,
    host::Damage,
    network::{LinkState, nanos},
};
use crate::{
    check::Check, choice::Topic, faults::Deposition, history::TrueTime, machine::StateMachine,
    situations::Probe, trace::Kind,
};

const MILLISECOND: TrueTime = 1_000_000;
/// The smallest segments whose files are reused as spares.
const SEGMENT_BYTES: u64 = 24 << 10;
/// All clients together send a request this often.
const REQUEST_INTERVAL: Duration = Duration::from_millis(15);
/// Time for all members to catch up after a drill.
const RECOVERY_NANOS: TrueTime = 60_000 * MILLISECOND;

impl<M: StateMachine> World<M> {
    /// Runs drills in a share of the runs. Returns whether there were any.
    pub(super) fn run_drills(&mut self) -> bool {
        let is_ready = self.has_drills && self.violation.is_none() && self.all_sound();
        if !is_ready || self.choices.below(Topic::Core, 2, 3) != 1 {
            return false;
        }
        self.say(Kind::Phase, None, || "drills begin".to_owned());
        self.profile.segment_bytes = SEGMENT_BYTES;
        self.profile.think = REQUEST_INTERVAL * self.profile.clients;
        for _ in 0..4 {
            self.choices.next_turn_of_faults();
            self.clients.open = true;
            self.profile.administration.compactions = self.pick(&[0, 0, 0, 100]);
            self.profile.process.torn_writes = self.pick(&[0, 0, 400]);
            self.profile.disk.latency = Duration::from_millis(self.pick(&[1, 1, 20, 100]));
            self.profile.network.duplication = self.pick(&[0, 200]);
            self.profile.network.late = (self.pick(&[0, 0, 300]), Duration::from_millis(100));
            self.profile.network.in_order = false;
            let group = self.pick(&self.genesis.keys().copied().collect::<Vec<_>>());
            match self.pick(&[0, 1, 2, 2, 2, 2, 2]) {
                0 | 1 => self.wait_up_to(500 * MILLISECOND),
                _ => self.drill_repair(group),
            }
            self.await_recovery();
            if self.violation.is_some() {
                break;
            }
        }
        true
    }

    fn pick<T: Copy>(&mut self, list: &[T]) -> T {
        self.choices.one_of(Topic::Spoil, 0, list)
    }

    fn wait_up_to(&mut self, longest: TrueTime) {
        let wait = longest - self.choices.below(Topic::Spoil, 0, longest / 2);
        self.run_until(self.now + wait);
    }

    /// Damages entries on one host, on all others or on all. That host may lag, and undamaged hosts may have compacted.
    fn drill_repair(&mut self, group: GroupId) {
        let hosts: Vec<_> = self.wanted[&group].iter().filter_map(|id| self.host_of(group, *id)).collect();
        let chosen = self.pick(&hosts);
        self.wait_up_to(300 * MILLISECOND);
        if self.pick(&[false, true]) {
            for &other in hosts.iter().filter(|other| **other != chosen) {
                self.set_link(chosen, other, LinkState::Cut);
                self.set_link(other, chosen, LinkState::Cut);
            }
            self.wait_up_to(2 * nanos(self.profile.election));
        }
        self.clients.open = self.pick(&[false, true]);
        self.wait_up_to(100 * MILLISECOND);
        let (hits_chosen, hits_others) = self.pick(&[(true, false), (false, true), (true, true)]);
        let (victims, spared): (Vec<_>, Vec<_>) =
            hosts.iter().partition(|at| if **at == chosen { hits_chosen } else { hits_others });
        let applied = self.hosts[chosen].process.as_ref().map(|process| process.applied(group));
        let near = self.pick(&[applied, None]);
        if self.pick(&[false, true]) {
            spared.into_iter().for_each(|at| self.forget_log(at, group));
        }
        victims.iter().for_each(|&at| self.spoil_near(at, group, near));
        victims.iter().for_each(|&at| self.crash(at));
        self.heal_links();
        victims.iter().for_each(|&at| self.start(at));
        for _ in 0..self.pick(&[0, 1, 2, 4]) {
            let longest = self.pick(&[1, 2, 4, 16, 64, 128]) * MILLISECOND;
            self.wait_up_to(longest);
            if self.any_spoilt() && self.violation.is_none() {
                let at = self.pick(&hosts);
                self.disturb_repair(at, group);
            }
        }
    }

    /// Damages a few entries shortly before `near`, or before the end of the log.
    fn spoil_near(&mut self, at: usize, group: GroupId, near: Option<Index>) {
        let Some((replica, _)) = self.hosts[at].replica(group, self.now) else { return };
        let mut back = near.map_or(0, |near| replica.last().index.0.saturating_sub(near.0));
        for _ in 0..self.pick(&[1, 2, 4, 6]) {
            back += self.pick(&[0, 0, 1, 3]);
            if let Some((position, place)) = self.entry_to_spoil(at, group, back)
                && self.may_spoil(at, group, position)
            {
                self.flip_payload(at, group, position, place);
                self.hosts[at].damage = Damage::Spoilt;
            }
            back += 1;
        }
    }

    fn disturb_repair(&mut self, at: usize, group: GroupId) {
        self.situations.note(Probe::FaultInRepair);
        match self.choices.below(Topic::Spoil, 0, 6) {
            0 => {
                self.hosts[at].torn = self.hosts[at].process.is_some();
                self.crash(at);
                self.start(at);
            }
            1 => self.change_leader(group),
            2 => self.spoil_near(at, group, None),
            3 => self.forget_log(at, group),
            4 => self.hosts[at].stalled_until = self.now + nanos(self.profile.election),
            _ => self.fail_flush(at),
        }
    }

    fn change_leader(&mut self, group: GroupId) {
        if let Some(leader) = self.leader_of(group) {
            let length = nanos(self.profile.election);
            self.depose(Deposition { group, leader, held: (true, true), length, begin: 0 });
        }
    }

    fn await_recovery(&mut self) {
        if self.any_spoilt() {
            self.wait_up_to(200 * MILLISECOND);
        }
        self.profile.disable_faults();
        self.clients.open = false;
        self.await_repairs();
        let hosts: Vec<_> = (0..self.hosts.len()).collect();
        hosts.iter().for_each(|&at| self.heal(at));
        let marks: Vec<_> =
            self.ledgers.iter().map(|(&group, ledger)| (group, ledger.last().index)).collect();
        if !self.run_to_deadline(RECOVERY_NANOS, |world| world.first_behind(&hosts, &marks).is_some())
            && self.violation.is_none()
        {
            self.fail(
                Check::Convergence,
                format!("a member does not catch up after a drill: {}", self.describe()),
            );
        }
    }
}
