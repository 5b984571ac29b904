//! Log compaction (Raft paper, section 7; thesis, chapter 5).
//!
//! The embedder reports how far the state machine is durable, and the log discards that prefix. Within a budget, a leader retains
//! the entries that slightly lagging followers need, so that they get no snapshot.

use alloc::boxed::Box;

use super::{
    configuration::ConfigurationEntry,
    contract::Output,
    progress::Stage,
    replica::Replica,
    role::Role,
    snapshot::{SnapshotDescriptor, SnapshotMeta},
    types::{Index, Now, Position},
};

/// While a responsive follower receives a snapshot, the entries after it are retained, or it would need another one at once. They
/// are capped at this multiple of the snapshot's size, beyond which a new snapshot is cheaper.
const RETAINED_SNAPSHOT_MULTIPLE: u64 = 4;
/// While a snapshot is built for a responsive follower, the log is retained up to this size, or the snapshot would be obsolete when ready.
const RETAINED_FOR_BUILD_BYTES: u64 = 1 << 30;

impl Replica {
    /// Purges the entries up to `index`, except those retained for followers.
    pub(super) fn compact(&mut self, now: Now, index: Index, keep_bytes: u64, most_bytes: u64) {
        let index = if mutant!(CompactBeyondDurableState) { self.applied } else { index };
        self.applied = self.applied.max(index.min(self.announced));
        let needed = self.needed_by_followers(now, keep_bytes, most_bytes);
        self.purge_to(index.min(self.commit).min(self.applied).min(needed));
    }

    /// Purges the entries up to `target`, which must be applied.
    pub(super) fn purge_to(&mut self, target: Index) {
        // A damaged log may have lost a configuration, so its new start could record the wrong members.
        if self.damaged && !mutant!(DamagedReplicaPurges) {
            return;
        }
        let start = self.log.start().index;
        // A damaged entry cannot be rewritten: until it is purged, it keeps its segment and all later ones.
        if target < start || target == start && !self.purge_pending {
            return;
        }
        self.purge_pending = false;
        let start = self.move_log_start(target);
        self.outputs.push_back(Output::Purge(Box::new(start)));
    }

    /// Moves the log's start to `target`, an applied entry, and makes the configuration there the base configuration.
    pub(super) fn move_log_start(&mut self, target: Index) -> SnapshotMeta {
        assert!(target <= self.applied, "only applied entries are compacted");
        let term = self.log.term_at(target).expect("between the log's start and its end");
        let position = Position::new(target, term);
        let members_at = if mutant!(CompactionUsesNewestConfig) { self.log.last().index } else { target };
        let configuration = self.configuration_at(members_at).clone();
        self.configurations.retain(|entry| entry.index > target);
        let base = ConfigurationEntry { index: target, configuration: configuration.clone() };
        self.configurations.insert(0, base);
        self.log.purge_to(position);
        SnapshotMeta { position, configuration }
    }

    /// The last entry that may be purged without affecting a follower within the budget.
    fn needed_by_followers(&self, now: Now, keep_bytes: u64, most_bytes: u64) -> Index {
        let Role::Leader(leader) = &self.role else { return self.log.last().index };
        // A lagging witness needs only `LogStart`.
        let full = leader.followers.iter().filter(|(_, progress)| !progress.witness);
        let start = self.log.start().index;
        let needs = full.map(|(_, progress)| match &progress.stage {
            Stage::Snapshot(sending) => {
                let responsive = self.is_responsive(now, progress);
                let (index, budget) = match &sending.snapshot {
                    Some(SnapshotDescriptor { meta, bytes, .. }) => {
                        let window = self.settings.limits.inflight_bytes;
                        (meta.position.index, bytes.saturating_mul(RETAINED_SNAPSHOT_MULTIPLE).max(window))
                    }
                    None => (start, RETAINED_FOR_BUILD_BYTES),
                };
                let budget = if responsive { keep_bytes.max(budget) } else { keep_bytes };
                let is_useful = |earlier: &Index| {
                    (start..index).contains(earlier)
                        && self.log.bytes_after(*earlier) <= budget.min(most_bytes)
                };
                (sending.abandoned.filter(is_useful).unwrap_or(index), budget)
            }
            Stage::Probe { .. } | Stage::Replicate { .. } => (progress.matched, keep_bytes),
        });
        let most_bytes = if mutant!(LogRetentionIgnoresDiskSpace) { u64::MAX } else { most_bytes };
        let affordable =
            needs.filter(|&(index, budget)| self.log.bytes_after(index) <= budget.min(most_bytes));
        affordable.map(|(index, _)| index).min().unwrap_or_else(|| self.log.last().index)
    }
}
