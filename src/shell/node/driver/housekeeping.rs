//! What is looked after now and then: members as the map wants them, the log's length.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed};

use kotoba_consensus::raft::{GroupId, Index, ReplicaId};
use kotoba_host::replicas::Retention;
use kotoba_placement::{GroupIdExt as _, PeerIdExt as _, database::LayoutId};
use kotoba_rpc::error::ErrorCode;
use tokio::time::Instant;

use super::{
    Driver,
    groups::GroupState,
    lag::{LagTracker, Progress},
};
use crate::{
    handle::{
        layout::LayoutState,
        status::{GroupFault, GroupStatus},
    },
    state::applier::Job,
};

/// So many times its budget the log may take while followers that answer are sent the state: what follows that must stay
/// until they have it.
const BUDGETS_MAX: u64 = 4;

/// With so many bytes of the log it is asked how far the state is durable. Segments that are free soon are used again, and new
/// ones would have to be filled with zeros.
const ASKED_EVERY_BYTES: u64 = 4 << 20;

/// Housekeeping visits an idle database in one of so many rounds.
const IDLE_ROUNDS: u32 = 64;

/// When what was last done.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    persisted: Option<Instant>,
    /// The bytes that the log had written by then.
    persisted_bytes: u64,
    /// A request to the applier is under way.
    persisting: bool,
    /// The log's segment when the whole state was made durable last because the log was long.
    persisted_all: u64,
    /// The log's newest segment when its length was last looked at.
    segment: u64,
    round: u32,
    /// Since this node started.
    promises_broken: u64,
    lags: LagTracker,
    /// Until then the logs keep nothing for followers, because they hold erased data.
    pub(super) purges_until: Option<Instant>,
    /// Groups whose next compaction keeps nothing for followers, because an entry is unreadable.
    pub(super) unreadable: BTreeSet<GroupId>,
}

impl<V: Send + 'static> Driver<V> {
    pub(super) fn keep_house(&mut self) {
        let groups = self.groups_due();
        self.look_at_disk();
        self.inspect_replicas(&groups);
        self.change_members_of(&groups);
        self.evacuate_if_unfit();
        self.hand_over_suspended(self.housekeeping.round as usize);
        self.pace_catch_ups(&groups);
        self.spread_leaderships(&groups);
        self.raise_partitions(&groups);
        self.retry_read_trackers(&groups);
        self.persist_when_due();
        self.record_commits(&groups);
    }

    /// The groups of this round, in order: those of active databases, those that another node should lead, and a few of the others.
    fn groups_due(&mut self) -> Vec<GroupId> {
        self.housekeeping.round = (self.housekeeping.round + 1) % IDLE_ROUNDS;
        let is_due = |(group, state): &(&GroupId, &GroupState)| {
            state.layout.database.is_active()
                || self.leaderships.watches(**group)
                || LayoutId::of(**group).0 % IDLE_ROUNDS == self.housekeeping.round
        };
        self.groups.iter().filter(is_due).map(|(group, _)| *group).collect()
    }

    /// One pass over the replicas, for their lag and their counters.
    fn inspect_replicas(&mut self, groups: &[GroupId]) {
        let (mut previous, mut lost) = (std::mem::take(&mut self.housekeeping.lags), 0);
        for &group in groups {
            let Some((replica, state)) = self.replicas.node().replica(group).zip(self.groups.get_mut(&group))
            else {
                continue;
            };
            let status = replica.status();
            let total = status.counters.acknowledged_lost;
            lost += total.saturating_sub(std::mem::replace(&mut state.acknowledged_lost, total));
            self.housekeeping.lags.sample(
                &mut previous,
                self.now.monotonic,
                group,
                Progress::of(&self.meta, group, replica, &status),
            );
        }
        self.tell_of_broken_promises(lost);
    }

    /// A follower that lost entries it had acknowledged is sent them again; whoever keeps its disk should
    /// hear of it.
    fn tell_of_broken_promises(&mut self, lost: u64) {
        self.housekeeping.promises_broken += lost;
        if lost > 0 {
            tracing::warn!(
                "a follower's disk lost entries of the log that it had acknowledged, {} times since this node \
                 started; they were sent again",
                self.housekeeping.promises_broken
            );
        }
    }

    /// A fast disk takes many segments between two rounds of housekeeping: the log's length is looked at with each new one.
    pub(super) fn look_at_log(&mut self) {
        let newest = self.wal.metrics().newest_segment.load(Relaxed);
        if std::mem::replace(&mut self.housekeeping.segment, newest) != newest && self.log_is_long() {
            // Pacing also grants a round's allowance, so it must not be repeated while writes are throttled.
            if !self.catch_ups.is_throttling() {
                self.pace_catch_ups(&Vec::from_iter(self.groups.keys().copied()));
            }
            self.persist_when_due();
        }
    }

    /// Asks the applier how far its state is durable, so that the log may forget what it holds: now and then; and to
    /// make all of it so while the log is long.
    fn persist_when_due(&mut self) {
        let now = Instant::now();
        let due = self
            .housekeeping
            .persisted
            .is_none_or(|at| now.duration_since(at) >= self.settings.persist_interval);
        let bytes = self.wal.metrics().bytes.load(Relaxed);
        let due = due || bytes - self.housekeeping.persisted_bytes >= ASKED_EVERY_BYTES;
        let is_long = self.log_is_long();
        if !self.housekeeping.persisting && (due || is_long) {
            self.housekeeping.persisting = true;
            self.housekeeping.persisted = Some(now);
            self.housekeeping.persisted_bytes = bytes;
            // Where the log is long for a follower's sake, writing many small tables would not make it shorter.
            let newest = self.wal.metrics().newest_segment.load(Relaxed);
            let written = newest - self.housekeeping.persisted_all;
            let all = is_long && written >= self.settings.segments_max.div_ceil(4);
            if all {
                self.housekeeping.persisted_all = newest;
            }
            self.applier.send(Job::Persist { all: all || !self.housekeeping.unreadable.is_empty() });
        }
    }

    /// Whether the log takes as much of the disk as it may.
    fn log_is_long(&self) -> bool {
        self.segments() >= self.settings.segments_max
    }

    /// Whether there is no room left to spare, not even for followers that would need another snapshot.
    fn log_must_shrink(&self) -> bool {
        self.shared.disk_full.load(Relaxed) || self.segments() >= self.settings.segments_max * BUDGETS_MAX
    }

    /// What the log may still grow by for followers, once half of that is used up. It falls with the square of the room, to last long.
    pub(super) fn scarce_log_bytes(&self) -> Option<u64> {
        let most = self.settings.segments_max * BUDGETS_MAX;
        let left = most.saturating_sub(self.segments());
        (1..=most / 2).contains(&left).then(|| left * self.settings.segment_bytes / (most / 2) * left)
    }

    fn segments(&self) -> u64 {
        let metrics = self.wal.metrics();
        metrics.newest_segment.load(Relaxed) - metrics.oldest_segment.load(Relaxed)
    }

    /// The state is durable up to these indexes.
    pub(super) fn compact(&mut self, reached: &[(GroupId, Index)]) {
        if mutant!(EmptyRoundStopsCompaction) && reached.is_empty() {
            return;
        }
        self.housekeeping.persisting = false;
        // Entries that a follower still needs may be in the oldest segment of all: it gets a snapshot then.
        let is_scrubbing = self.housekeeping.purges_until.is_some_and(|until| Instant::now() < until);
        let keep_bytes = if self.log_is_long() || is_scrubbing { 0 } else { self.settings.keep_bytes };
        let most_bytes = if self.log_must_shrink() || is_scrubbing { 0 } else { u64::MAX };
        // Witnesses wait for no state. Left to themselves, quiet ones would keep old segments for ever.
        let witnesses =
            self.replicas.node().groups().filter(|(group, _)| self.shared.peer.is_witness_of(*group));
        let witnessed: Vec<_> = witnesses.map(|(group, replica)| (group, replica.status().commit)).collect();
        let unreadable = std::mem::take(&mut self.housekeeping.unreadable);
        for &(group, index) in reached.iter().chain(&witnessed) {
            if self.suspended.contains_key(&group) {
                continue;
            }
            let keep_bytes = match () {
                () if unreadable.contains(&group) => 0,
                () if self.is_catching_up(group, index) => most_bytes,
                () => keep_bytes,
            };
            if let Some(input) =
                self.replicas.compact(group, index, Retention { entries: 0, keep_bytes, most_bytes })
            {
                self.step_group(group, input);
            }
        }
    }

    /// The groups of a database, by their local ids.
    pub(super) fn status(&self, layout: &LayoutState) -> Vec<GroupStatus> {
        self.groups
            .iter()
            .filter(|(group, _)| layout.group(group.local()) == **group)
            .map(|(&group, state)| {
                let fault = state.fault().cloned();
                let digest = format!("{:032x}", state.digest);
                let Some(replica) = self.replicas.node().replica(group) else {
                    let unknown = || GroupFault::new(ErrorCode::Internal, "the replica does not run");
                    let fault = fault.unwrap_or_else(unknown);
                    return GroupStatus::stopped(group.local(), state.applied, digest, state.level, fault);
                };
                let fault = fault.or_else(|| GroupFault::of_lacking(replica));
                let status = replica.status();
                let leader =
                    status.role.leader.and_then(|leader| self.replicas.node().peer_of(group, leader));
                let lag = |(follower, matched): (ReplicaId, Index)| {
                    let node = self.replicas.node().peer_of(group, follower)?;
                    Some((node, status.last.index.0.saturating_sub(matched.0)))
                };
                let progress = Progress::of(&self.meta, group, replica, &status);
                GroupStatus {
                    group: group.local(),
                    role: status.role.role,
                    learner: !status.configuration.is_voter(status.id),
                    term: status.role.term,
                    leader,
                    last: status.last.index,
                    commit: status.commit,
                    applied: if self.shared.peer.is_witness_of(group) {
                        status.commit
                    } else {
                        state.applied
                    },
                    elections: status.counters.campaigns,
                    follower_lags: replica.followers().filter_map(lag).collect(),
                    replication_lag: self.housekeeping.lags.lag(self.now.monotonic, group, progress),
                    digest,
                    level: state.level,
                    fault,
                }
            })
            .collect()
    }
}
