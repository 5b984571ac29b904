//! Committed entries on their way to the state machines, and what those report.
//!
//! An entry that somebody waits for is applied at once. On a follower nobody does, nearly always: there the
//! entries of all groups wait a moment and are applied together, which costs much less than one by one.

use std::{
    mem::{replace, take},
    time::Duration,
};

use kotoba_consensus::raft::{GroupId, Index, Input};
use kotoba_rpc::error::ErrorCode;
use kotoba_storage::wal::GatherError;
use tokio::{sync::oneshot, time::Instant};

use super::Driver;
use crate::{
    driver::watcher,
    handle::{RequestError, status::GroupFault},
    state::applier::{ApplyEvent, Committed, Job, Portion, Reached},
};

/// Payload bytes after which nothing more joins a job for the applier, and of one group's part in it.
const APPLY_BYTES_MAX: u64 = 4 << 20;
/// How long committed entries that nobody waits for are gathered …
const GATHERING: Duration = Duration::from_millis(20);
/// … and how much later than the last ones they are applied at the earliest: the more there are, the less each costs.
const GATHERING_PAUSE: Duration = Duration::from_millis(100);
/// Entries of one group that are gathered, at most.
const GATHERED_MAX: u64 = 256;

/// Groups with committed entries that nobody waits for.
#[derive(Debug, Default)]
pub(super) struct DeferredApplies {
    groups: Vec<GroupId>,
    /// When they are applied.
    pub(super) due: Option<Instant>,
    /// When some were last.
    applied: Option<Instant>,
}

impl DeferredApplies {
    fn add(&mut self, group: GroupId) {
        self.groups.push(group);
        if self.due.is_none() {
            let soon = Instant::now() + GATHERING;
            self.due = self.applied.map(|applied| applied + GATHERING_PAUSE).max(Some(soon));
        }
    }

    /// Those that have waited long enough.
    fn take_due(&mut self) -> Vec<GroupId> {
        let now = Instant::now();
        if self.due.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        self.applied = Some(now);
        take(&mut self.groups)
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Entries up to this one are committed.
    pub(super) fn on_commit(&mut self, group: GroupId, index: Index) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let gathering = state.committed > state.dispatched;
        state.committed = index;
        let many = index.0 - state.dispatched.0 > GATHERED_MAX;
        // The meta group's state says where everything is.
        if group == GroupId::META || many || state.is_awaited() {
            self.dispatch(group);
        } else if !gathering {
            self.deferred_applies.add(group);
        }
    }

    /// Hands on what was gathered long enough.
    pub(super) fn apply_gathered(&mut self) {
        for group in self.deferred_applies.take_due() {
            self.dispatch(group);
        }
    }

    /// A snapshot takes the place of the state: what it would have been given is not applied any more.
    pub(super) fn supersede(&mut self, group: GroupId) {
        if let Some(state) = self.groups.get_mut(&group) {
            state.committed = state.dispatched;
        }
    }

    /// Answers once the local state of a group includes `index`.
    pub(super) fn await_applied(
        &mut self,
        group: GroupId,
        index: Index,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    ) {
        match self.groups.get_mut(&group) {
            Some(state) => {
                state.await_applied(index, reply);
                self.dispatch(group);
            }
            None => drop(reply.send(Err(RequestError::NotHere))),
        }
    }

    /// Puts the committed entries of a group beside those that leave for the applier with this turn.
    pub(super) fn dispatch(&mut self, group: GroupId) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let (mut first, index) = (state.dispatched.next(), state.committed);
        if first > index {
            return;
        }
        state.dispatched = index;
        let log = &self.log;
        let durations = &self.shared.metrics.commits;
        let mut waiters = state.take_committed(index, |at| log.term_at(group, at), durations);
        while first <= index {
            let (entries, last) = match self.log.entries(group, first, index, bound!(APPLY_BYTES_MAX, 2048)) {
                Ok(entries) => {
                    let last = entries.last().map(|entry| entry.index);
                    (Committed::Entries(entries), last)
                }
                Err(GatherError::OnDisk(plan)) => {
                    let last = plan.tail.last().map(|entry| entry.index);
                    let last = last.or_else(|| plan.reads.last().map(|read| read.position.index));
                    (Committed::OnDisk(plan), last)
                }
                Err(error @ (GatherError::Gone | GatherError::Damaged)) => {
                    let problem = format!("committed entries {first} to {index} cannot be read: {error}");
                    let code = ErrorCode::DiskFailed;
                    return self.on_applied(ApplyEvent::Failed { group, code, problem });
                }
            };
            let last = last.expect("a range with entries gathers at least one");
            let later = waiters.split_off(waiters.partition_point(|(at, _)| *at <= last));
            let answered = replace(&mut waiters, later);
            self.applying_bytes += match &entries {
                Committed::Entries(entries) => entries.iter().map(|entry| entry.payload.len() as u64).sum(),
                Committed::OnDisk(_) => APPLY_BYTES_MAX,
            };
            self.applying.push(Portion { group, entries, waiters: answered });
            first = last.next();
            if self.applying_bytes >= APPLY_BYTES_MAX {
                self.submit_entries();
            }
        }
    }

    /// Hands this turn's entries to the applier, as one job unless they are many.
    pub(super) fn submit_entries(&mut self) {
        self.applying_bytes = 0;
        if !self.applying.is_empty() {
            self.applier.send(Job::Apply(self.applying.split_off(0)));
        }
    }

    /// The applier reports.
    pub(super) fn on_applied(&mut self, event: ApplyEvent) {
        match event {
            ApplyEvent::Applied(done) => {
                // Before anybody hears that the markers are applied.
                for &(group, marker, digest) in &done.compared {
                    if let Some(state) = self.groups.get(&group) {
                        state.hint.set_digest_at(marker, digest);
                    }
                }
                for &Reached { group, index, digest, clock } in &done.reached {
                    watcher::applied(group, index, digest);
                    if let Some(state) = self.groups.get_mut(&group) {
                        state.set_applied(index, digest);
                        state.clock = clock;
                    }
                    self.shared.learn_timestamp(clock);
                    self.poll_read_tracker(group);
                    self.log.applied(group, index);
                    self.step_group(group, Input::Applied(index));
                }
                done.answer();
            }
            ApplyEvent::Installed { group, token, index, digest, clock } => {
                self.shared.metrics.snapshots.installed.inc();
                watcher::applied(group, index, digest);
                if let Some(state) = self.groups.get_mut(&group) {
                    state.set_applied(index, digest);
                    state.clock = clock;
                    state.hint.set_digest_at(index, digest);
                }
                self.step_group(group, Input::Persisted { token, result: Ok(()) });
                self.step_group(group, Input::Applied(index));
            }
            ApplyEvent::Meta(meta) => self.adopt_meta(&meta),
            ApplyEvent::Level(group, level) => {
                if let Some(state) = self.groups.get_mut(&group) {
                    state.level = level;
                }
            }
            ApplyEvent::Forgotten(group) => self.forget_snapshots(group),
            ApplyEvent::Persisted(reached) => self.compact(&reached),
            ApplyEvent::Full(full) => {
                self.full.store = full;
                self.on_room_changed();
            }
            // Its log is intact, so a restart may heal it.
            ApplyEvent::Failed { group, code, problem } => {
                self.take_out(group, &GroupFault::new(code, problem));
            }
        }
    }

    /// A replica whose state is of no use must not lead, nor vote for others.
    pub(super) fn take_out(&mut self, group: GroupId, fault: &GroupFault) {
        self.fail(group, fault);
        self.node.remove_group(group);
        watcher::set(&self.node);
    }
}
