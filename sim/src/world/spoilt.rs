//! Corrupts entry payloads, on all hosts but one at most. Replicas must repair them from their peers, without being replaced.

use kotoba_db_cluster::{
    host::engine::Retention,
    raft::{GroupId, Index, Position, Replica, RoleKind},
    storage::wal::{
        EntryKind, Place,
        codec::{RECORD_HEADER_BYTES, RecordHeader, RecordKind, Seal},
        recovery::segment_name,
    },
};

use super::{World, event::Event, host::Damage};
use crate::{check::Check, choice::Topic, machine::StateMachine, situations::Situation, trace::Kind};

impl<M: StateMachine> World<M> {
    /// Corrupts entries on this host, and usually on others too.
    pub(super) fn spoil(&mut self, first: usize) {
        let hosts = self.hosts.len();
        let more = self.choices.below(Topic::Spoil, 0, hosts as u64);
        for at in (first..first + hosts).map(|at| at % hosts).take(1 + usize::try_from(more).expect("few")) {
            for _ in 0..=self.choices.below(Topic::Spoil, self.hosts[at].number, SPOILT_TOGETHER) {
                self.spoil_entry(at);
            }
        }
    }

    fn spoil_entry(&mut self, at: usize) {
        let number = self.hosts[at].number;
        let groups: Vec<_> = self.hosts[at].groups.keys().copied().collect();
        let chosen = self.choices.below(Topic::Spoil, number, groups.len().max(1) as u64);
        let back = self.choices.below(Topic::Spoil, number, SPOILT_BEHIND);
        let Some(&group) = groups.get(usize::try_from(chosen).expect("few")) else { return };
        let Some((position, place)) = self.entry_to_spoil(at, group, back) else { return };
        if !matches!(self.hosts[at].damage, Damage::None | Damage::Spoilt)
            || !self.may_spoil(at, group, position)
        {
            return;
        }
        self.flip_payload(at, group, position, place);
        if self.choices.below(Topic::Spoil, number, 3) == 1 {
            self.situations.count(Situation::Forgotten);
            (0..self.hosts.len())
                .filter(|&other| other != at)
                .for_each(|other| self.forget_log(other, group));
        }
        if std::mem::replace(&mut self.hosts[at].damage, Damage::Spoilt) == Damage::None {
            // Usually a restart finds it.
            let wait = self.choices.below(Topic::Spoil, number, SPOILT_LIFE);
            let life = self.hosts[at].life;
            self.agenda.plan(self.now + wait, Event::Kill { host: at, life });
        }
    }

    pub(super) fn flip_payload(&mut self, at: usize, group: GroupId, position: Position, place: Place) {
        let number = self.hosts[at].number;
        let name = place.segment.map(segment_name).expect("it is durable");
        let within = self.choices.below(Topic::Spoil, number, u64::from(place.length));
        let offset = u64::from(place.offset) + RECORD_HEADER_BYTES as u64 + within;
        let host = &mut self.hosts[at];
        let process = host.process.as_mut().expect("it has the entry");
        process.storage.log.writer.disk_mut().flip_bit(
            &name,
            usize::try_from(offset).expect("files are small"),
            0,
        );
        host.spoilt.push((group, position));
        self.situations.count(Situation::Spoilt);
        if (0..self.hosts.len()).any(|other| other != at && !self.hosts[other].spoilt.is_empty()) {
            self.situations.count(Situation::SpoiltTogether);
        }
        self.say(Kind::Fault, Some(at), || format!("{group}: what is in {position} is spoilt"));
    }

    /// Makes a host's state durable, and compacts its whole log up to there.
    pub(super) fn forget_log(&mut self, at: usize, group: GroupId) {
        let host = &mut self.hosts[at];
        let process = host.process.as_mut().filter(|_| host.paused_until <= self.now);
        let Some(process) = process else { return };
        let Some(copy) = process.copy_of(group) else { return };
        // A flush in progress would cover an older state.
        process.groups.entry(group).and_modify(|hosted| hosted.flushing = None);
        self.compact(at, group, copy, Retention { entries: 0, keep_bytes: 0, most_bytes: u64::MAX });
    }

    /// A command in a host's log, `back` entries before the last, and not in its last batch.
    pub(super) fn entry_to_spoil(&self, at: usize, group: GroupId, back: u64) -> Option<(Position, Place)> {
        let host = &self.hosts[at];
        let process = host.process.as_ref()?;
        let (_, start, entries) = process.storage.log.writer.durable(group)?;
        let index = Index(entries.last().index.0.checked_sub(back)?);
        let (position, place) = entries.range(index, index).next()?;
        let segment = place.segment?;
        let older =
            Some(segment) != host.last_batch.segment || u64::from(place.offset) < host.last_batch.begin;
        let file = process.storage.log.writer.disk().contents(&segment_name(segment))?;
        let seal = Seal::new(process.storage.log.writer.log_id(), segment);
        let record = file.get(usize::try_from(place.offset).ok()?..)?;
        let header = RecordHeader::decode(record, place.offset.into(), &seal)?;
        let is_command = header.kind == RecordKind::Entry(position, EntryKind::Normal) && place.length > 0;
        let known = host.spoilt.contains(&(group, position));
        (older && is_command && !known && index > start.position.index).then_some((position, place))
    }

    /// Whether an entry may be corrupted: either the host's whole disk is expendable, or another member has the entry or a later state and
    /// no disk has worse damage.
    pub(super) fn may_spoil(&self, at: usize, group: GroupId, position: Position) -> bool {
        if self.may_harm(at) {
            return true;
        }
        let members = self.in_force[&group].committed_members();
        let all_there = self.in_force[&group]
            .are(|members| members.members().iter().all(|member| self.host_of(group, *member).is_some()));
        let only_spoilt =
            self.hosts.iter().all(|host| !matches!(host.damage, Damage::Hidden | Damage::Known));
        let has_it = |other: usize| {
            let host = &self.hosts[other];
            let member = host.groups.get(&group).is_some_and(|stored| members.is_member(stored.replica));
            let held = host.process.as_ref().and_then(|process| process.storage.log.writer.durable(group));
            // A log that begins after the entry has a state that includes it.
            let held = held.is_some_and(|(_, start, entries)| {
                start.position.index >= position.index || entries.holds(position)
            });
            let replica = host.process.as_ref().and_then(|process| process.node().replica(group));
            let lacks = replica.is_some_and(|replica| replica.lacking().any(|index| index == position.index));
            other != at && member && held && !lacks && !host.spoilt.contains(&(group, position))
        };
        members.witnesses.is_empty() && all_there && only_spoilt && (0..self.hosts.len()).any(has_it)
    }

    /// Whether any corrupted entry is still unrepaired.
    pub(super) fn any_spoilt(&self) -> bool {
        self.hosts.iter().any(|host| matches!(host.damage, Damage::Spoilt | Damage::Repairing))
    }

    /// Restarts a process that ran into corruption, so that recovery finds all of it.
    pub(super) fn restart_spoilt(&mut self, at: usize) {
        if self.hosts[at].damage == Damage::Spoilt {
            let life = self.hosts[at].life;
            self.agenda.plan(self.now, Event::Kill { host: at, life });
        }
    }

    /// Records when a host has repaired all its corrupted entries.
    pub(super) fn check_repaired(&mut self, at: usize) {
        let host = &self.hosts[at];
        let Some(process) = host.process.as_ref().filter(|_| host.damage == Damage::Repairing) else {
            return;
        };
        // A removed replica gets no more repairs.
        let counts = |group: GroupId, id| {
            self.wanted[&group].contains(&id) || !self.in_force[&group].are(|members| !members.is_member(id))
        };
        let lacks = |(group, replica): (GroupId, &Replica)| {
            replica.lacking().next().is_some() && counts(group, replica.id())
        };
        // A pending write may still be lost, and a failed one is not on disk.
        let is_written = |(group, _): &(GroupId, Position)| {
            let has_failed =
                process.node().replica(*group).is_some_and(|it| it.role().role == RoleKind::Faulted);
            process.oldest_write(*group).is_none() && !has_failed
        };
        if !process.node().groups().any(lacks) && host.spoilt.iter().all(is_written) {
            let whole = process.node().groups().all(|(_, replica)| replica.lacking().next().is_none());
            let host = &mut self.hosts[at];
            host.damage = Damage::None;
            host.spoilt.retain(|_| !whole);
            self.situations.count(Situation::Mended);
            self.say(Kind::Fault, Some(at), || "has back what was spoilt".to_owned());
        }
    }

    /// Without faults, all corrupted entries must be repaired under any leader.
    pub(super) fn await_repairs(&mut self) {
        if !self.any_spoilt() || self.violation.is_some() {
            return;
        }
        self.calm = true;
        self.profile.disable_faults();
        self.heal_links();
        for at in 0..self.hosts.len() {
            self.heal(at);
            if self.hosts[at].damage == Damage::Spoilt {
                self.crash(at);
            }
        }
        let end = self.now + MENDED_NANOS;
        while self.any_spoilt() && self.now < end && self.violation.is_none() {
            self.run_until(self.now + POLL_INTERVAL);
            // Members may have been removed meanwhile.
            (0..self.hosts.len()).for_each(|at| self.check_repaired(at));
        }
        if self.any_spoilt() && self.violation.is_none() {
            let what = format!("what other replicas have does not come back: {}", self.describe());
            self.fail(Check::Convergence, what);
        }
    }
}

/// The maximum number of entries corrupted on a host at once.
const SPOILT_TOGETHER: u64 = 4;
/// How far before the last entry they are.
const SPOILT_BEHIND: u64 = 8;
/// The longest time for which a process runs on after a corruption.
const SPOILT_LIFE: u64 = 200_000_000;
/// The deadline for all repairs.
const MENDED_NANOS: u64 = 60_000_000_000;
/// How often the repairs are polled.
const POLL_INTERVAL: u64 = 200_000_000;
