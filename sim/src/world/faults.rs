//! Injects the faults that [`crate::faults`] draws.

use kotoba_db_cluster::raft::{GroupId, Input, LeaseKind, WriteToken};

use super::{
    World,
    event::Event,
    network::{LinkState, nanos},
    packet::Packet,
};
use crate::{
    choice::Topic,
    faults::{self, Deposition, Fault, Links, LostAnswers, Pattern, Sight},
    history::TrueTime,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

const SILENCE_MAX: TrueTime = 1_000_000_000;
/// All followers are notified within this window that their leader is gone.
const HINTS_WITHIN: TrueTime = 10_000_000;
/// The number of probe reads sent to a deposed leader.
const PROBES: usize = 6;

impl<M: StateMachine> World<M> {
    /// Injects the next fault.
    pub(super) fn fault(&mut self) {
        let leaders = self.genesis.keys().map(|&group| (group, self.leader_of(group))).collect();
        let sight = Sight { hosts: self.hosts.len(), leaders, left_out: &[] };
        let (wait, fault) = faults::next(&mut self.choices, &self.profile, &sight);
        self.agenda.plan(self.now + wait, Event::Fault);
        match fault {
            None => {}
            Some(Fault::Crash(at)) => self.crash(at),
            Some(Fault::Outage(spared)) => self.outage(spared),
            Some(Fault::Pause(at, length)) => self.pause(at, length),
            Some(Fault::Wipe(at)) if self.may_harm(at) => {
                self.count_harm(at);
                self.wipe(at);
            }
            Some(Fault::StaleCompletion(at)) => self.stale_completion(at),
            Some(Fault::Deposition(deposition)) => self.depose(deposition),
            Some(Fault::LostAnswers(lost)) => self.lose_answers(lost),
            Some(Fault::Hint(at, about)) => self.hint(at, about),
            Some(Fault::Links(links)) => self.change_links(links),
            Some(Fault::Stall(at, length)) => {
                self.hosts[at].stalled_until = self.now + length;
                self.situations.count(Situation::DiskStalled);
                self.say(Kind::Disk, Some(at), || format!("its disk stalls for {} ms", length / 1_000_000));
            }
            Some(Fault::Full(at, length)) => self.fill_disk(at, length),
            Some(Fault::FailedFlush(at)) => self.fail_flush(at),
            Some(Fault::Damage(at))
                if self.choices.below(Topic::Spoil, 0, 2) == 1 || self.profile.disk.spoils_only =>
            {
                self.spoil(at);
            }
            Some(Fault::Damage(at)) if self.may_harm(at) => self.damage(at),
            // A group could not recover.
            Some(Fault::Wipe(_) | Fault::Damage(_)) => {}
            Some(Fault::Jump(at, by)) => {
                self.hosts[at].clock.jump(self.now, by);
                self.situations.count(Situation::ClockJumped);
                self.say(Kind::Fault, Some(at), || format!("its clock jumps by {} ms", by / 1_000_000));
                self.rewake(at);
            }
            Some(Fault::Resize) => self.resize(),
        }
    }

    pub(super) fn fail_flush(&mut self, at: usize) {
        if let Some(process) = &mut self.hosts[at].process {
            process.storage.log.writer.disk_mut().fail_sync_after(0);
            process.flush_fails = true;
            self.situations.count(Situation::FlushFailed);
        }
    }

    fn outage(&mut self, spared: Option<usize>) {
        self.situations.count(Situation::Outage);
        for at in (0..self.hosts.len()).filter(|&at| Some(at) != spared) {
            self.crash(at);
        }
    }

    /// Reports a duplicate write completion, or one from an earlier incarnation, but never a write in flight.
    pub(super) fn stale_completion(&mut self, at: usize) {
        let under_way = self.earlier_like_one_under_way(at);
        let count = self.hosts[at].old_tokens.len() as u64;
        let chosen = self.choices.below(Topic::Process, self.hosts[at].number, count.max(1));
        let chosen = usize::try_from(chosen).expect("few tokens");
        let told_before = self.hosts[at].old_tokens.get(chosen).copied();
        let Some((group, token)) = under_way.or(told_before) else { return };
        if !self.hosts[at].is_running(self.now) {
            return;
        }
        self.situations.count(Situation::StaleCompletion);
        self.stale_task(at);
        self.group_input(at, group, Input::Persisted { token, result: Ok(()) });
        self.check_group(at, group);
    }

    /// A write from an earlier incarnation with the same number as one in flight.
    fn earlier_like_one_under_way(&self, at: usize) -> Option<(GroupId, WriteToken)> {
        let host = &self.hosts[at];
        let under_way = &host.process.as_ref()?.writing.as_ref()?.tokens;
        let alike = |submitted: &super::host::Submitted| {
            let issued = |(group, last): &&(GroupId, WriteToken)| {
                *group == submitted.group && last.sequence >= submitted.token.sequence
            };
            let (group, last) = *host.earlier.iter().find(issued)?;
            Some((group, WriteToken { sequence: submitted.token.sequence, ..last }))
        };
        under_way.iter().rev().find_map(alike)
    }

    /// Deposes a leader: its followers are notified that its connections closed, and messages between them are held back for a while. Probe
    /// reads keep arriving at it.
    pub(super) fn depose(&mut self, Deposition { group, leader, held, length, begin }: Deposition) {
        self.situations.count(Situation::Deposed);
        self.say(Kind::Fault, Some(leader), || format!("{group}: followers are told that it is gone"));
        let about = self.hosts[leader].peer;
        for other in (0..self.hosts.len()).filter(|&other| other != leader) {
            for (is_held, from, to) in [(held.0, other, leader), (held.1, leader, other)] {
                if is_held && self.network.state(from, to) == LinkState::Open {
                    self.set_link(from, to, LinkState::Clogged);
                    self.agenda.plan(self.now + length, Event::Unclog { from, to });
                }
            }
            let number = self.hosts[other].number;
            let wait = begin + self.choices.below(Topic::Process, number, HINTS_WITHIN);
            self.agenda.plan(self.now + wait, Event::Hint { host: other, about });
        }
        self.break_promises(group, leader);
        let by_log = self.profile.clock.lease.is_some_and(|terms| terms.kind == LeaseKind::Log);
        if by_log && self.choices.below(Topic::Aim, 0, 3) == 1 {
            self.restart_heir(group, leader);
        }
        let (life, longest) = (self.hosts[leader].life, 2 * nanos(self.profile.election));
        for _ in 0..PROBES {
            let wait = self.choices.below(Topic::Process, 0, longest);
            self.agenda.plan(self.now + wait, Event::Probe { host: leader, life, group });
        }
    }

    /// Restarts a possible successor and makes it campaign. After the restart it does not know the age of its log.
    fn restart_heir(&mut self, group: GroupId, leader: usize) {
        let others: Vec<_> = (0..self.hosts.len()).filter(|&at| at != leader).collect();
        let heir =
            others[usize::try_from(self.choices.below(Topic::Aim, 0, others.len() as u64)).expect("few")];
        self.crash(heir);
        let (life, back) = (self.hosts[heir].life + 1, self.now + faults::DOWN_MIN);
        self.agenda.plan(back, Event::Start { host: heir });
        self.agenda.plan(back + 1, Event::Campaign { host: heir, life, group });
    }

    fn lose_answers(&mut self, lost: LostAnswers) {
        let LostAnswers { group, follower, leader, length, killed_after } = lost;
        self.situations.count(Situation::AnswersLost);
        self.say(Kind::Fault, Some(follower), || format!("{group}: its answers are lost"));
        self.set_link(follower, leader, LinkState::Cut);
        self.agenda.plan(self.now + length, Event::Reconnect { from: follower, to: leader });
        if let Some(wait) = killed_after {
            let life = self.hosts[follower].life;
            self.agenda.plan(self.now + wait, Event::Kill { host: follower, life });
        }
    }

    /// Drops a host's outgoing messages for a while.
    pub(super) fn silence(&mut self, at: usize, link: u32) {
        let length = 1 + self.choices.below(Topic::Aim, link, SILENCE_MAX);
        self.situations.count(Situation::Partitioned);
        self.say(Kind::Fault, Some(at), || format!("is not heard for {} ms", length / 1_000_000));
        for to in (0..self.hosts.len()).filter(|&to| to != at) {
            self.set_link(at, to, LinkState::Cut);
            self.agenda.plan(self.now + length, Event::Reconnect { from: at, to });
        }
    }

    /// A link that was cut for a while opens.
    pub(super) fn reconnect(&mut self, from: usize, to: usize) {
        if !self.calm && self.network.state(from, to) == LinkState::Cut {
            self.set_link(from, to, LinkState::Open);
        }
    }

    fn hint(&mut self, at: usize, about: usize) {
        if !self.hosts[at].is_running(self.now) {
            return;
        }
        self.situations.count(Situation::ConnectionsBroken);
        if about == at {
            let groups: Vec<_> = self.hosts[at].groups.keys().copied().collect();
            for group in groups {
                self.group_input(at, group, Input::Campaign);
                self.check_group(at, group);
            }
        } else {
            let peer = self.hosts[about].peer;
            self.close(at, peer);
        }
    }

    fn fill_disk(&mut self, at: usize, length: TrueTime) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else { return };
        process.storage.log.writer.disk_mut().refuse_writes(true);
        host.full_until = self.now + length;
        self.agenda.plan(self.now + length, Event::Room { host: at });
        self.situations.count(Situation::DiskFull);
        self.say(Kind::Disk, Some(at), || "its disk is full".to_owned());
    }

    /// Frees disk space, which the next retry will notice.
    pub(super) fn room(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.full_until = 0;
        if let Some(process) = &mut host.process {
            process.storage.log.writer.disk_mut().refuse_writes(false);
        }
    }

    fn change_links(&mut self, links: Links) {
        match links {
            Links::Heal => self.heal_links(),
            Links::Cut(pattern) => self.cut(pattern),
            Links::Clog(from, to, length) => {
                self.set_link(from, to, LinkState::Clogged);
                self.situations.count(Situation::Clogged);
                self.agenda.plan(self.now + length, Event::Unclog { from, to });
            }
            Links::Flap(from, to, length) => {
                let until = self.now + length;
                self.situations.count(Situation::Flapping);
                self.agenda.plan(self.now, Event::Flap { from, to, until });
            }
        }
    }

    fn cut(&mut self, pattern: Pattern) {
        self.situations.count(Situation::Partitioned);
        let hosts = self.hosts.len();
        for (from, to) in self.network.pairs() {
            let state = if pattern.cuts(hosts, from, to) { LinkState::Cut } else { LinkState::Open };
            self.set_link(from, to, state);
        }
        self.say(Kind::Fault, None, || format!("links are cut: {pattern:?}"));
    }

    /// Opens every link.
    pub(super) fn heal_links(&mut self) {
        for (from, to) in self.network.pairs() {
            self.set_link(from, to, LinkState::Open);
        }
        self.say(Kind::Fault, None, || "every link is open".to_owned());
    }

    /// Changes a link's state, and releases its held messages in another order.
    pub(super) fn set_link(&mut self, from: usize, to: usize, state: LinkState) {
        self.show_link((from, to), self.network.state(from, to), state);
        let released = self.network.set(from, to, state);
        let number = self.network.number(from, to);
        let peer = self.hosts[to].peer;
        for packet in released {
            let wait = 1 + self.choices.below(Topic::Delay, number, 5_000_000);
            let packet: Packet = packet;
            self.agenda.plan(self.now + wait, Event::Deliver { from, to, peer, sent: self.now, packet });
        }
    }

    /// A clogged link opens.
    pub(super) fn unclog(&mut self, from: usize, to: usize) {
        if self.network.state(from, to) == LinkState::Clogged {
            self.set_link(from, to, LinkState::Open);
        }
    }

    /// Toggles a flapping link.
    pub(super) fn flap(&mut self, from: usize, to: usize, until: u64) {
        if self.calm {
            return;
        }
        if self.now >= until {
            return self.set_link(from, to, LinkState::Open);
        }
        let state = match self.network.state(from, to) {
            LinkState::Cut => LinkState::Open,
            LinkState::Open | LinkState::Clogged => LinkState::Cut,
        };
        self.set_link(from, to, state);
        let wait = faults::flap(&mut self.choices);
        self.agenda.plan(self.now + wait, Event::Flap { from, to, until });
    }
}
