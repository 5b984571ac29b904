//! Hands committed entries to the applier, and processes its reports.
//!
//! An entry with a waiter is applied at once. Followers rarely have waiters, so they defer the entries of all groups briefly and apply them
//! as one batch, which is much cheaper.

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
        applier::{ApplyEvent, GroupEntries, Job, Reached},
        snapshots::BuildJob,
    },
};

/// The size at which an apply job is submitted.
const APPLY_BYTES_MAX: u64 = 4 << 20;
/// How long committed entries without waiters are deferred.
const DEFER_DELAY: Duration = Duration::from_millis(20);
/// The minimum interval between deferred batches: larger batches cost less per entry.
const DEFERRED_APPLY_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of deferred entries per group.
const DEFERRED_ENTRIES_MAX: u64 = 256;

/// Groups with committed entries that have no waiter.
#[derive(Debug, Default)]
pub(super) struct DeferredApplies {
    groups: Vec<GroupId>,
    /// When the next batch is applied.
    pub(super) due: Option<Instant>,
    /// When the last batch was applied.
    applied: Option<Instant>,
}

impl DeferredApplies {
    fn add(&mut self, group: GroupId) {
        self.groups.push(group);
        if self.due.is_none() {
            let soon = Instant::now() + DEFER_DELAY;
            self.due = self.applied.map(|applied| applied + DEFERRED_APPLY_INTERVAL).max(Some(soon));
        }
    }

    /// Takes the groups if their batch is due.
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
    /// Handles a new commit index.
    pub(super) fn on_commit(&mut self, group: GroupId, index: Index) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let is_deferred = state.committed > state.dispatched;
        state.committed = index;
        let many = index.0 - state.dispatched.0 > DEFERRED_ENTRIES_MAX;
        // The node itself waits for the map and the registers.
        if group.is_control() || many || state.is_awaited() {
            self.dispatch(group);
        } else if !is_deferred {
            self.deferred_applies.add(group);
        }
    }

    /// Dispatches the deferred entries that are due.
    pub(super) fn apply_deferred(&mut self) {
        for group in self.deferred_applies.take_due() {
            self.dispatch(group);
        }
    }

    /// Replies once the group's applied index reaches `index`.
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
        self.applying.push(GroupEntries { group, entries, waiters });
        self.applying_bytes += bytes;
        if self.applying_bytes >= APPLY_BYTES_MAX {
            self.submit_entries();
        }
    }

    /// Submits this turn's entries to the applier, as one job unless they are many.
    pub(super) fn submit_entries(&mut self) {
        self.applying_bytes = 0;
        if !self.applying.is_empty() {
            self.applier.send(Job::Apply(self.applying.split_off(0)));
        }
    }

    pub(super) fn on_applied(&mut self, event: ApplyEvent) {
        match event {
            ApplyEvent::Applied(done) => {
                // Publish the digests before waiters learn that the markers are applied.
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
            ApplyEvent::Cloned(group, cloned) => self.on_cloned(group, cloned),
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
                self.on_disk_space_changed();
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

    /// Stops a replica whose state is unusable, so that it neither leads nor votes.
    pub(super) fn take_out(&mut self, group: GroupId, fault: &GroupFault) {
        self.fail(group, fault);
        self.replicas.stop(group);
        watcher::state_changed(self.replicas.node());
    }
}
