//! Committed entries on their way to the state machines, and what those report.
//!
//! An entry that somebody waits for is applied at once. On a follower nobody does, nearly always: there the
//! entries of all groups wait a moment and are applied together, which costs much less than one by one.

use std::{mem::take, time::Duration};

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_placement::GroupIdExt as _;
use kotoba_rpc::error::ErrorCode;
use tokio::{sync::oneshot, time::Instant};

use super::{Driver, state_repair::Repair};
use crate::{
    driver::watcher,
    handle::{RequestError, status::GroupFault},
    state::{
        applier::{ApplyEvent, Job, Portion, Reached},
        snapshots::BuildJob,
    },
};

/// Bytes after which nothing more joins a job for the applier.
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
        // The node itself waits for the map and the registers.
        if group.is_control() || many || state.is_awaited() {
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

    /// Stops deferring a group's committed entries.
    pub(super) fn dispatch(&mut self, group: GroupId) {
        if let Some(state) = self.groups.get_mut(&group).filter(|state| state.dispatched < state.committed) {
            state.dispatched = state.committed;
            self.replicas.apply_through(group, state.committed);
        }
    }

    /// Adds a group's loaded entries to this turn's job for the applier.
    pub(super) fn take_entries(&mut self, group: GroupId) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let Some((entries, bytes)) = self.replicas.take_entries(group, usize::MAX) else { return };
        let waiters = state.take_committed(&entries, &self.shared.metrics.commits);
        self.applying.push(Portion { group, entries, waiters });
        self.applying_bytes += bytes;
        if self.applying_bytes >= APPLY_BYTES_MAX {
            self.submit_entries();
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
                for reached @ &Reached { group, index, digest, clock, .. } in &done.reached {
                    watcher::applied(group, index, digest);
                    if let Some(state) = self.groups.get_mut(&group) {
                        state.set_applied(reached);
                        state.layout.database.learn_timestamp(clock);
                    }
                    self.poll_read_tracker(group);
                    let input = self.replicas.applied(group, index);
                    self.step_group(group, input);
                }
                done.answer();
            }
            ApplyEvent::Founded(group, digest, seal) => self.on_founded(group, digest, seal),
            ApplyEvent::Installed(reached @ Reached { group, index, digest, .. }) => {
                self.shared.metrics.snapshots.installed.inc();
                watcher::applied(group, index, digest);
                if self.end_suspension(&reached) {
                    return;
                }
                if let Some(state) = self.groups.get_mut(&group) {
                    state.set_applied(&reached);
                    state.hint.set_digest_at(index, digest);
                    state.abandon_proposals(..=index);
                }
                self.replicas.restored(group);
            }
            ApplyEvent::Meta(meta) => self.adopt_meta(&meta),
            ApplyEvent::Level(group, level) => {
                if let Some(state) = self.groups.get_mut(&group) {
                    state.level = level;
                }
            }
            ApplyEvent::Forgotten(group) => self.builder.send(BuildJob::Forget { group }),
            ApplyEvent::Persisted(reached) => self.compact(&reached),
            ApplyEvent::Full(full) => {
                self.full.store = full;
                self.on_room_changed();
            }
            ApplyEvent::Failed { group, code: ErrorCode::DataDirDamaged, problem }
                if self.suspend(group, &problem) => {}
            ApplyEvent::Failed { group, problem, .. }
                if matches!(self.suspended.get(&group), Some(Repair::Importing(_))) =>
            {
                tracing::warn!(%group, "a fetched state cannot be imported: {problem}");
                self.suspended.insert(group, Repair::Fetching);
            }
            // Its log is intact, so a restart may heal it.
            ApplyEvent::Failed { group, code, problem } => {
                self.abandon_founding(group);
                self.take_out(group, &GroupFault::new(code, problem));
            }
        }
    }

    /// A replica whose state is of no use must not lead, nor vote for others.
    pub(super) fn take_out(&mut self, group: GroupId, fault: &GroupFault) {
        self.fail(group, fault);
        self.replicas.stop(group);
        watcher::set(self.replicas.node());
    }
}
