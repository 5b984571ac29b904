//! What a member knows about each of its groups outside the replicated state, and the entries that a leader proposes by itself.
//!
//! A task owns the state machine most of the time, so the member copies what it needs whenever it has the machine in hand.

pub(crate) mod attachment;
mod divergence;
pub(crate) mod events;
mod leadership;
pub(crate) mod status;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::{mem, time::Duration};

use kotoba_consensus::raft::{Instant, Term};
use kotoba_host::{Event, GroupId, Index, ReplicaId, lag::CommitHistory};

use self::{attachment::Saver, divergence::Divergence, events::EventLog, status::Report};
use crate::{
    Deduplicated, Service, ServiceError,
    application::Application,
    executor::HostTag,
    state::{
        Header,
        checksum::CheckResult,
        entry::{Control, Stamp},
        time::millis,
    },
};

/// How many results of checks a replica keeps and reports.
const CHECKS_KEPT: usize = 4;
/// While timers are set, the leader advances the clock this many times before the next deadline, but at most once a second. A failover
/// loses the time since the last entry.
const TICKS_PER_WAIT: u64 = 16;
const TICK_MS_MIN: u64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct Group {
    /// Copies from the state machine.
    header: Header,
    next_deadline: Option<u64>,
    missing_version: Option<u32>,
    checks: VecDeque<CheckResult>,
    pub(crate) events: EventLog,
    pub(crate) saver: Saver,
    /// The other members' latest statuses.
    reports: BTreeMap<ReplicaId, Report>,
    divergence: Divergence,
    /// Gossip rounds since this replica's status last changed.
    quiet_rounds: u32,
    reported: Index,
    commits: CommitHistory,
    /// An index that another voter had applied and this replica had not, and when that was learned.
    overtaken: Option<(Index, Instant)>,
    /// The index of a committed configuration that no longer has this member.
    removed_at: Option<Index>,
    /// A control entry or a leadership transfer is in flight, or has just failed and must not be repeated before that time.
    busy_until: Instant,
    check_due: Instant,
    /// This group's entry in `Service::wakeups`.
    wakeup: Option<Instant>,
}

impl Group {
    /// Why this replica's state must not be read, and why it must not lead.
    pub(crate) fn suspension(&self) -> Option<ServiceError> {
        let diverged = || ServiceError::Suspended("its state differs from the majority's".into());
        self.missing_version.map(ServiceError::missing_version).or(self.divergence.is_outlier.then(diverged))
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed_at.is_some()
    }

    /// Whether a leader may propose commands. An application's new group first needs a version that it can run.
    pub(crate) fn accepts_commands<M: Application>(&self) -> bool {
        self.suspension().is_none()
            && !self.is_new::<M>()
            && self.header.version.max(1) >= *M::VERSIONS.start()
    }

    /// Whether this is an application's group without a version or a command, which no member of release 0.2.1 has run.
    fn is_new<M: Application>(&self) -> bool {
        M::PLAIN.is_none() && self.header.version == 0 && self.header.last_command == Index::ZERO
    }

    /// Copies the machine's news. Returns the events to report.
    fn observe<M: Application>(
        &mut self,
        id: GroupId,
        machine: &mut Deduplicated<M>,
        event_bytes: usize,
    ) -> Vec<Event> {
        let (news, header, mut events) = (mem::take(&mut machine.news), machine.state.header, Vec::new());
        if let Some(lost_to) = news.events_lost_to {
            (self.events, self.checks) = (EventLog::after(lost_to), VecDeque::new());
            self.divergence = Divergence::default();
        } else if header.version > self.header.version.max(1) {
            events.push(Event::Upgraded(id, header.version));
        }
        self.events.extend(news.events, event_bytes);
        self.checks.extend(news.checks);
        self.checks.drain(..self.checks.len().saturating_sub(CHECKS_KEPT));
        if mem::replace(&mut self.missing_version, machine.missing_version).is_none() {
            events.extend(machine.missing_version.map(|version| Event::VersionMissing(id, version)));
        }
        (self.header, self.next_deadline) = (header, machine.state.timers.next_deadline());
        events
    }

    /// When the leader of `term` must next advance the clock, on its own clock.
    fn tick_due(&self, term: Term) -> Option<Instant> {
        let clock = self.header.clock;
        let remaining = self.next_deadline.filter(|_| self.header.version > 0)?.saturating_sub(clock.now_ms);
        let wait = remaining.min(TICK_MS_MIN.max(remaining / TICKS_PER_WAIT));
        let reading = if clock.term == term { clock.reading_ms.saturating_add(wait) } else { 0 };
        Some(Instant(reading.saturating_mul(1_000_000)))
    }
}

impl<M: Application, T> Service<M, T> {
    /// Collects the news of a machine that a task is about to own, or else of the one that the host has.
    pub(crate) fn visit(&mut self, id: GroupId, machine: Option<&mut Deduplicated<M>>) {
        let (Some(group), Some(machine)) =
            (self.groups.get_mut(&id), machine.or(self.host.engine().machine_mut(id)))
        else {
            return;
        };
        let events = group.observe(id, machine, self.settings.event_bytes);
        let attachment = group.saver.advance(machine, self.clock, self.settings.host.timing.election);
        self.host.engine().withhold_snapshots(id, group.divergence.is_outlier);
        // A member that joins later may lack the old version, and so could not replay the entries before the upgrade.
        if events.iter().any(|event| matches!(event, Event::Upgraded(..))) {
            self.host.compact(id);
            self.has_host_work = true;
        }
        if let Some(attachment) = attachment {
            self.host.engine().save_attachment(id, attachment);
            self.has_host_work = true;
        }
        self.outputs.extend(events.into_iter().map(|event| crate::Output::Event(Box::new(event))));
        self.serve_subscribers(id);
        self.supervise(id);
    }

    /// Visits the groups whose wake-up time has come.
    pub(crate) fn wake_groups(&mut self) {
        while let Some(&(at, id)) = self.wakeups.first().filter(|(at, _)| *at <= self.clock) {
            self.wakeups.remove(&(at, id));
            self.groups.entry(id).and_modify(|group| group.wakeup = None);
            self.supervise(id);
            self.visit(id, None);
        }
    }

    /// Does what is due in a group, and plans its next wake-up.
    pub(crate) fn supervise(&mut self, id: GroupId) {
        let leading = self.term_as_leader(id).and_then(|term| self.lead(id, term));
        let Some(group) = self.groups.get_mut(&id) else { return };
        let next = leading.into_iter().chain(group.saver.due()).filter(|at| *at > self.clock).min();
        // Waking early costs less than moving the entry after each batch.
        if let Some(at) = next.filter(|at| group.wakeup.is_none_or(|planned| *at < planned)) {
            group.wakeup.replace(at).inspect(|planned| _ = self.wakeups.remove(&(*planned, id)));
            self.wakeups.insert((at, id));
        }
    }

    /// Begins a leader's most urgent action. Returns when the next one is due.
    fn lead(&mut self, id: GroupId, term: Term) -> Option<Instant> {
        let group = self.groups.get(&id)?;
        if self.clock < group.busy_until {
            return Some(group.busy_until);
        }
        let tick_due = group.tick_due(term);
        let check_due = self
            .settings
            .check_interval
            .filter(|_| group.header.version > 0 && group.header.checksum.is_outdated);
        let check_due = check_due.map(|_| group.check_due);
        let control = if let Some(successor) = self.replacement(id) {
            self.host.transfer_leadership(id, Some(successor), HostTag::Control(id));
            None
        } else if group.missing_version.is_some() {
            return None;
        } else if let Some(version) = self.next_version(id) {
            Some(Control::Upgrade(version))
        } else if tick_due.is_some_and(|due| due <= self.clock) {
            Some(Control::Tick)
        } else if check_due.is_some_and(|due| due <= self.clock) {
            Some(Control::Check(self.checksum_basis(id)?))
        } else {
            return tick_due.into_iter().chain(check_due).min();
        };
        let group = self.groups.get_mut(&id)?;
        (group.busy_until, self.has_host_work) = (Instant(u64::MAX), true);
        if let Some(control) = control {
            if let Control::Check(_) = control {
                group.check_due = self.clock
                    + self
                        .settings
                        .check_interval
                        .unwrap_or_default()
                        .max(self.settings.host.timing.election);
            }
            let stamp = Stamp::Control { clock_ms: millis(self.clock.since(Instant(0))), control };
            self.host.propose(id, stamp.with_body(&[]), HostTag::Control(id));
        }
        None
    }

    /// Lets the leader act again: at its next visit, when it sees the entry's effect, or after a pause.
    pub(crate) fn control_ended(&mut self, id: GroupId, has_succeeded: bool) {
        let pause = if has_succeeded { Duration::ZERO } else { self.settings.host.timing.heartbeat };
        self.groups.entry(id).and_modify(|group| group.busy_until = self.clock + pause);
        if !has_succeeded {
            self.supervise(id);
        }
    }
}
