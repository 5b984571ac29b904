//! Periodic maintenance: membership changes, leader balancing, store flushes and log compaction.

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

/// The log may grow by so many further budgets while responsive followers receive a snapshot, because the entries after the snapshot must
/// be kept for them.
const CATCH_UP_BUDGETS: u64 = 3;

/// A group may keep this much for a lagging follower even if its snapshot is smaller.
const KEEP_BYTES_MIN: u64 = 4 << 20;

/// The store's durable indexes are checked after this many WAL bytes. Segments that are freed soon are recycled, whereas new ones must be
/// zero-filled.
const PERSIST_CHECK_BYTES: u64 = 4 << 20;

/// Housekeeping visits an idle database once in this many rounds.
const IDLE_ROUNDS: u32 = 64;

/// The state that housekeeping keeps between rounds.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    persisted: Option<Instant>,
    /// The WAL's byte count at that time.
    persisted_bytes: u64,
    /// A persist request to the applier is in flight.
    persisting: bool,
    /// The newest WAL segment when a long log last forced a full flush of the store.
    persisted_all: u64,
    /// The newest WAL segment at the last size check.
    segment: u64,
    round: u32,
    /// Acknowledged entries that followers have lost since this node started.
    lost_entries: u64,
    lags: LagTracker,
    /// How long the log may grow for lagging followers, beyond its budget.
    pub(super) lag_bytes_max: u64,
    /// Until then the logs keep nothing for followers, because they hold erased data.
    pub(super) purges_until: Option<Instant>,
    /// Groups whose next compaction keeps nothing for followers, because an entry is unreadable.
    pub(super) unreadable: BTreeSet<GroupId>,
}

impl<V: Send + 'static> Driver<V> {
    pub(super) fn run_housekeeping(&mut self) {
        let groups = self.groups_due();
        self.check_disk_space();
        self.connections.update(&self.peers.connected());
        self.retry_clones();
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
        self.warn_of_lost_entries(lost);
    }

    /// Warns the operator that a follower's disk has lost acknowledged entries. They are sent again.
    fn warn_of_lost_entries(&mut self, lost: u64) {
        self.housekeeping.lost_entries += lost;
        if lost > 0 {
            tracing::warn!(
                "a follower's disk lost entries of the log that it had acknowledged, {} times since this node \
                 started; they were sent again",
                self.housekeeping.lost_entries
            );
        }
    }

    /// Checks the log's size at each new segment, because a fast disk writes many between two housekeeping rounds.
    pub(super) fn check_log_size(&mut self) {
        let newest = self.wal.metrics().newest_segment.load(Relaxed);
        if std::mem::replace(&mut self.housekeeping.segment, newest) != newest && self.log_is_long() {
            // Pacing also grants a round's allowance, so it must not be repeated while writes are throttled.
            if !self.catch_ups.is_throttling() {
                self.pace_catch_ups(&Vec::from_iter(self.groups.keys().copied()));
            }
            self.persist_when_due();
        }
    }

    /// Periodically asks the applier for its durable indexes, so that logs can be compacted. While the log is long, forces a full flush.
    fn persist_when_due(&mut self) {
        let now = Instant::now();
        let due = self
            .housekeeping
            .persisted
            .is_none_or(|at| now.duration_since(at) >= self.settings.persist_interval);
        let bytes = self.wal.metrics().bytes.load(Relaxed);
        let due = due || bytes - self.housekeeping.persisted_bytes >= PERSIST_CHECK_BYTES;
        let is_long = self.log_is_long();
        if !self.housekeeping.persisting && (due || is_long) {
            self.housekeeping.persisting = true;
            self.housekeeping.persisted = Some(now);
            self.housekeeping.persisted_bytes = bytes;
            // If the log is kept long for a follower, flushing many small tables would not shorten it.
            let newest = self.wal.metrics().newest_segment.load(Relaxed);
            let written = newest - self.housekeeping.persisted_all;
            let all = is_long && written >= self.settings.segments_max.div_ceil(4);
            if all {
                self.housekeeping.persisted_all = newest;
            }
            self.applier.send(Job::Persist { all: all || !self.housekeeping.unreadable.is_empty() });
        }
    }

    /// Whether the log has reached its disk budget.
    fn log_is_long(&self) -> bool {
        self.segments() >= self.settings.segments_max
    }

    /// The length from which the log keeps nothing for lagging followers. Below the size of the tables, its entries cost a follower less
    /// than snapshots would.
    fn lag_segments_max(&self) -> u64 {
        self.settings.segments_max.max(self.housekeeping.lag_bytes_max / self.settings.segment_bytes)
    }

    fn catch_up_segments_max(&self) -> u64 {
        self.lag_segments_max() + self.settings.segments_max * CATCH_UP_BUDGETS
    }

    /// Whether the log must be compacted even if followers then need another snapshot.
    fn log_must_shrink(&self) -> bool {
        self.shared.disk_full.load(Relaxed) || self.segments() >= self.catch_up_segments_max()
    }

    /// How much the log may still grow for followers, once it is within two budgets of its limit. It falls with the square of the space
    /// left, so that the space lasts.
    pub(super) fn scarce_log_bytes(&self) -> Option<u64> {
        let (left, scarce) =
            (self.catch_up_segments_max().saturating_sub(self.segments()), 2 * self.settings.segments_max);
        (1..=scarce).contains(&left).then(|| left * self.settings.segment_bytes / scarce * left)
    }

    fn segments(&self) -> u64 {
        let metrics = self.wal.metrics();
        metrics.newest_segment.load(Relaxed) - metrics.oldest_segment.load(Relaxed)
    }

    /// Compacts the logs up to the store's durable indexes, each of which comes with its group's size.
    pub(super) fn compact(&mut self, reached: &[(GroupId, Index, u64)]) {
        if mutant!(EmptyRoundStopsCompaction) && reached.is_empty() {
            return;
        }
        self.housekeeping.persisting = false;
        // Entries that a follower still needs may pin the oldest segment. It then gets a snapshot instead.
        let is_scrubbing = self.housekeeping.purges_until.is_some_and(|until| Instant::now() < until);
        let keep_bytes = if self.segments() >= self.lag_segments_max() || is_scrubbing {
            0
        } else {
            self.settings.keep_bytes
        };
        let most_bytes = if self.log_must_shrink() || is_scrubbing { 0 } else { u64::MAX };
        let may_keep = keep_bytes.min(most_bytes) > 0;
        // Witnesses have no state to flush. Without this, idle ones would pin old segments for ever.
        let witnesses =
            self.replicas.node().groups().filter(|(group, _)| self.shared.peer.is_witness_of(*group));
        let witnessed: Vec<_> =
            witnesses.map(|(group, replica)| (group, replica.status().commit, 0)).collect();
        let unreadable = std::mem::take(&mut self.housekeeping.unreadable);
        for &(group, index, group_bytes) in reached.iter().chain(&witnessed) {
            if self.suspended.contains_key(&group) {
                continue;
            }
            let keep_bytes = match () {
                () if unreadable.contains(&group) => 0,
                () if self.is_catching_up(group, index) => most_bytes,
                () => keep_bytes.min(group_bytes.max(KEEP_BYTES_MIN)),
            };
            if keep_bytes > 0 && may_keep && self.keeps_log_as_follower(group) {
                continue;
            }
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
                let fault = fault.or_else(|| GroupFault::of_damaged_entries(replica));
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
