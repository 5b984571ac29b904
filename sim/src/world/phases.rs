//! The phases of a run: faults, then a liveness phase in which only a core of hosts is healthy, then full healing.

use std::{iter, time::Duration};

use kotoba_db_cluster::raft::{GroupId, Index};

use super::{World, event::Event, host::Damage, network::LinkState, witnesses};
use crate::{
    atlas,
    check::{
        Check, Verdict, Violation, answers, convergence,
        linearizability::{self, Judgement},
        liveness::{self, Liveness},
        retention, sessions,
    },
    choice::{Chooser, Seeded, Topic},
    faults::DOWN_MIN,
    history::TrueTime,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

/// A healed cluster has this long to converge.
const HEALED_NANOS: TrueTime = 90_000_000_000;
/// Members have this long to agree.
const AGREED_NANOS: TrueTime = 60_000_000_000;
/// The think time of clients in the final phases.
const BRISK: Duration = Duration::from_millis(100);
/// How often a final phase polls its condition.
const GLANCE_NANOS: TrueTime = 200_000_000;

impl<M: StateMachine> World<M> {
    /// The whole run. Ends early where a check fails.
    pub fn run(&mut self) {
        self.run_chaos();
        self.run_core();
        self.run_healed();
        self.finish();
        if self.run_drills() {
            // One search for a linearization is enough: the other checks of the history are repeated.
            let judged = std::mem::take(&mut self.profile.judged);
            self.run_healed();
            self.finish();
            self.profile.judged = judged;
        }
    }

    /// The fault phase.
    pub fn run_chaos(&mut self) {
        let until = self.now + super::network::nanos(self.profile.chaos);
        self.run_until(until);
    }

    /// The liveness phase: only a core of hosts with a quorum of every group is healthy, and it must serve.
    pub fn run_core(&mut self) {
        if self.violation.is_some() {
            return;
        }
        self.await_repairs();
        // A write on a stalled disk may still fail, which must be known before the core is drawn.
        (0..self.hosts.len()).for_each(|at| self.resume_disk(at));
        self.run_until(self.now);
        if self.violation.is_some() {
            return;
        }
        let Some(core) = self.draw_core() else {
            // Only data loss can destroy a quorum, and the atlas limits that to a minority.
            let what = format!("no set of sound hosts holds a quorum of every group: {}", self.describe());
            return self.fail(Check::Liveness, what);
        };
        self.say(Kind::Phase, None, || format!("only hosts {core:?} live on"));
        (self.calm, self.quiet_until) = (true, self.now);
        self.profile.disable_faults();
        self.heal_links();
        for at in 0..self.hosts.len() {
            if core.contains(&at) {
                self.heal(at);
            } else {
                self.break_for_good(at);
            }
        }
        // Only requests from now on count. Earlier ones may time out.
        self.clients.liveness = Liveness::since(self.now);
        // A membership change may need voters outside the core.
        self.operators = false;
        self.profile.think = self.profile.think.min(BRISK);
        self.insist = Some(Chooser::new(Seeded::new(0)));
        let longest = super::network::nanos(liveness::WAIT_TIMEOUT);
        let is_idle =
            |world: &Self| world.clients.liveness.first_idle(world.genesis.keys().copied()).is_some();
        if !self.run_to_deadline(longest, is_idle) && self.violation.is_none() {
            let groups = self.genesis.keys().copied();
            let verdict =
                self.clients.liveness.check(groups, &format!("hosts {core:?}"), |_| self.describe());
            self.judge(verdict);
        }
        // Every member of the core must catch up too.
        let marks: Vec<_> = self.ledgers.iter().map(|(&group, it)| (group, it.last().index)).collect();
        let is_behind = |world: &Self| world.first_behind(&core, &marks).is_some();
        if !self.run_to_deadline(AGREED_NANOS, is_behind)
            && self.violation.is_none()
            && let Some((group, host)) = self.first_behind(&core, &marks)
        {
            let what = format!(
                "hosts {core:?} alone serve {group}, and host {host} does not follow: {}",
                self.describe()
            );
            self.fail(Check::Convergence, what);
        }
    }

    /// The first member of a group, on these hosts, that has not applied the log up to the group's mark.
    pub(super) fn first_behind(&self, core: &[usize], marks: &[(GroupId, Index)]) -> Option<(GroupId, u32)> {
        marks.iter().find_map(|&(group, mark)| {
            let ledger = &self.ledgers[&group];
            let members = ledger.configuration_at(ledger.last().index)?.members();
            let mut hosts = members.into_iter().filter_map(|member| self.host_of(group, member));
            let behind = hosts.find(|at| {
                let process = self.hosts[*at].process.as_ref();
                let hosted = process.and_then(|process| process.groups.get(&group));
                core.contains(at) && hosted.is_none_or(|_| self.reached(*at, group) < mark)
            });
            behind.map(|at| (group, self.hosts[at].number))
        })
    }

    /// The healed phase, in which all members must converge.
    pub fn run_healed(&mut self) {
        if self.violation.is_some() {
            return;
        }
        self.say(Kind::Phase, None, || "everything is healed".to_owned());
        self.calm = true;
        self.profile.disable_faults();
        self.heal_links();
        self.excluded.clear();
        self.operators = true;
        // The remaining checks need no load.
        self.profile.burst = 1;
        for at in 0..self.hosts.len() {
            self.heal(at);
        }
        self.run_while(HEALED_NANOS / 3, |world| !world.all_sound());
        self.clients.open = false;
        self.run_while(self.longest_wait(), |world| !world.clients.is_idle());
        self.restart_at_rest();
        if !self.run_to_deadline(AGREED_NANOS, |world| world.agrees().is_err()) && self.violation.is_none() {
            let verdict = self.agrees().map_err(|Violation { check, message }| {
                Violation::new(check, format!("{message}: {}", self.describe()))
            });
            self.judge(verdict);
        }
    }

    /// May restart a host after clients have stopped. It must still learn what is committed.
    fn restart_at_rest(&mut self) {
        let drawn = self.choices.below(Topic::Core, 1, self.hosts.len() as u64 + 1);
        let Some(at) = drawn.checked_sub(1) else { return };
        let at = usize::try_from(at).expect("few hosts");
        if self.violation.is_none() {
            self.crash(at);
            self.agenda.plan(self.now + DOWN_MIN, Event::Start { host: at });
        }
    }

    /// Checks that need the whole run.
    fn finish(&mut self) {
        if self.violation.is_some() {
            return;
        }
        let (before, hosts) = (self.now.saturating_sub(answers::WAIT_TIMEOUT), &self.hosts);
        let verdict = hosts.iter().filter_map(|host| host.process.as_ref()).try_for_each(|process| {
            let mut replicas = process.node().groups();
            replicas.try_for_each(|(group, replica)| {
                let hosted = process.groups.get(&group);
                hosted.map_or(Ok(()), |hosted| hosted.answers.settled(group, replica.id(), before))
            })
        });
        self.judge(verdict);
        // Every member's state in full, not only where digests were due.
        for group in self.genesis.keys().copied().collect::<Vec<_>>() {
            for at in 0..self.hosts.len() {
                let state = self.hosts[at].process.as_ref().and_then(|process| process.state(group));
                let audit = state.map_or(Ok(()), |(_, machine)| machine.audit());
                self.check_state(at, group);
                let replica =
                    self.hosts[at].process.as_ref().and_then(|process| process.node().replica(group));
                if let Some(replica) = replica.filter(|_| self.is_witness_host(at)) {
                    self.judge(retention::witness(group, replica, self.profile.limits.append_entries));
                }
                if let Err(what) = audit {
                    let host = self.hosts[at].number;
                    self.fail(Check::Invariant, format!("{group}: the state of host {host}: {what}"));
                }
            }
        }
        (0..self.hosts.len()).for_each(|at| self.check_files(at));
        if let Err(anomaly) = sessions::check::<M::Model>(&self.clients.history) {
            self.fail(Check::SessionGuarantees, anomaly.to_string());
        }
        if self.profile.judged {
            self.judge_history();
        }
    }

    /// Checks the clients' history for linearizability.
    fn judge_history(&mut self) {
        let history = &self.clients.history;
        // An entry that the machine refused had no effect.
        let effect = |place: usize| self.effect(place);
        let judgement = linearizability::check_guided::<M::Model>(history, linearizability::STEPS, &effect);
        match judgement {
            Judgement::Linearizable => self.situations.count(Situation::Explained),
            Judgement::Unknown { .. } => self.situations.count(Situation::Unexplained),
            Judgement::NotLinearizable(witness) => self.fail(Check::Linearizability, witness.to_string()),
        }
    }

    /// Runs until a condition ends or time is up. Returns whether it ended.
    pub(super) fn run_while(&mut self, longest: TrueTime, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + longest;
        while condition(self) {
            if self.now >= end || self.violation.is_some() {
                return false;
            }
            self.run_until((self.now + GLANCE_NANOS).min(end));
        }
        true
    }

    pub(super) fn heal(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.paused_until = self.now;
        host.timers_from = self.now;
        self.resume_disk(at);
        self.room(at);
        if self.hosts[at].process.is_none() {
            self.start(at);
        }
        self.rewake(at);
    }

    /// Permanently breaks a host outside the core: it dies, its disk stalls, or it is cut off in one or both directions.
    fn break_for_good(&mut self, at: usize) {
        let number = self.hosts[at].number;
        let fate = self.choices.below(Topic::Core, number, 6);
        // A surviving host could tell witnesses of entries that only it holds.
        if fate < 2 || self.relies_on_lone_copies() || self.hosts[at].damage != Damage::None {
            self.crash(at);
            self.excluded.insert(at);
            return;
        }
        self.situations.count(Situation::BrokenAlive);
        self.heal(at);
        let (deaf, mute) = match fate {
            2 => {
                self.say(Kind::Disk, Some(at), || "its disk does not answer any more".to_owned());
                self.hosts[at].stalled_until = TrueTime::MAX;
                (false, false)
            }
            3 => (true, false),
            4 => (false, true),
            _ => (true, true),
        };
        for other in (0..self.hosts.len()).filter(|&other| other != at) {
            if deaf {
                self.set_link(other, at, LinkState::Cut);
            }
            if mute {
                self.set_link(at, other, LinkState::Cut);
            }
        }
        self.say(Kind::Fault, Some(at), || format!("hears nothing: {deaf}, is not heard: {mute}"));
    }

    /// Hosts that together hold a quorum of every configuration that may be in effect.
    fn draw_core(&mut self) -> Option<Vec<usize>> {
        let Self { choices, hosts, in_force, .. } = self;
        let sound = (0..hosts.len()).filter(|&at| hosts[at].damage == Damage::None).collect();
        let mut core = atlas::draw_core(choices, sound, |core| {
            in_force.iter().all(|(group, members)| {
                let runs = |at: usize, voter| {
                    hosts[at].groups.get(group).is_some_and(|stored| stored.replica == voter)
                };
                members.have_quorum(|voter| core.iter().any(|&at| runs(at, voter)))
                    && members.are(|members| witnesses::can_go_on(hosts, core, *group, members))
            })
        })?;
        core.sort_unstable();
        Some(core)
    }

    /// Whether all members have applied the whole log.
    fn agrees(&self) -> Verdict {
        for (&group, ledger) in &self.ledgers {
            if !self.is_settled(group) {
                let what = format!("{group}: members are not settled");
                return Err(Violation::new(Check::Convergence, what));
            }
            let applied = self.wanted[&group].iter().map(|replica| {
                let reached = self.host_of(group, *replica).map(|at| self.reached(at, group));
                (replica.to_string(), reached.unwrap_or(Index::ZERO))
            });
            convergence::check(
                group,
                iter::once(("the log".to_owned(), ledger.last().index)).chain(applied),
            )?;
        }
        Ok(())
    }

    /// What a host has applied of a group; a witness applies nothing, and knows what is committed.
    fn reached(&self, at: usize, group: GroupId) -> Index {
        let Some(process) = &self.hosts[at].process else { return Index::ZERO };
        if self.is_witness_host(at) {
            return process.node().replica(group).map_or(Index::ZERO, |replica| replica.commit());
        }
        process.applied(group)
    }

    /// Describes each replica in a line, for an error message.
    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for host in &self.hosts {
            let Some(process) = &host.process else {
                text.push_str(&format!("\n  host {} is down ({:?})", host.number, host.damage));
                continue;
            };
            for (group, replica) in process.node().groups() {
                text.push_str(&format!("\n  host {} {group} {}", host.number, replica.status()));
            }
        }
        for (group, wanted) in &self.wanted {
            text.push_str(&format!("\n  {group} wants {wanted:?}"));
        }
        text
    }
}
