//! Forgetting the log's beginning.
//!
//! The embedder says how far the state machine's effect is durable; followers that are only a
//! little behind keep what they need within a budget, so that they are not sent the whole state.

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

/// What follows a snapshot on its way to a follower that answers stays, or the next one would be needed at once; but no
/// more of it than so many times the snapshot, because sending that anew is cheaper by then.
const SNAPSHOTS_KEPT: u64 = 4;
/// While a snapshot is built for a follower that answers, the log stays as it is, or the snapshot would be of no use when
/// it is ready; but no more of it than this.
const KEPT_FOR_BUILD: u64 = 1 << 30;

impl Replica {
    /// The log may forget entries up to `index`, but for some that followers still need.
    pub(super) fn compact(&mut self, now: Now, index: Index, keep_bytes: u64, most_bytes: u64) {
        let index = if mutant!(CompactBeyondDurableState) { self.applied } else { index };
        self.applied = self.applied.max(index.min(self.announced));
        let needed = self.needed_by_followers(now, keep_bytes, most_bytes);
        self.forget_to(index.min(self.commit).min(self.applied).min(needed));
    }

    /// Forgets entries up to `target`, which are applied.
    pub(super) fn forget_to(&mut self, target: Index) {
        let start = self.log.start().index;
        // A damaged entry cannot be rewritten: until it is purged, it keeps its segment and all later ones.
        if target < start || target == start && !self.owes_purge {
            return;
        }
        self.owes_purge = false;
        let start = self.begin_behind(target);
        self.outputs.push_back(Output::Purge(Box::new(start)));
    }

    /// Has the log begin behind an entry that is applied.
    pub(super) fn begin_behind(&mut self, target: Index) -> SnapshotMeta {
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

    /// The last entry no follower within the budget still needs.
    fn needed_by_followers(&self, now: Now, keep_bytes: u64, most_bytes: u64) -> Index {
        let Role::Leader(leader) = &self.role else { return self.log.last().index };
        // A witness behind the log is told where it begins.
        let full = leader.followers.iter().filter(|(_, progress)| !progress.witness);
        let start = self.log.start().index;
        let needs = full.map(|(_, progress)| match &progress.stage {
            Stage::Snapshot(sending) => {
                let answers = self.answers(now, progress);
                let (index, most) = match &sending.snapshot {
                    Some(SnapshotDescriptor { meta, bytes, .. }) => {
                        let window = self.settings.limits.inflight_bytes;
                        (meta.position.index, bytes.saturating_mul(SNAPSHOTS_KEPT).max(window))
                    }
                    None => (start, KEPT_FOR_BUILD),
                };
                let most = if answers { keep_bytes.max(most) } else { keep_bytes };
                let is_useful = |earlier: &Index| {
                    (start..index).contains(earlier)
                        && self.log.bytes_behind(*earlier) <= most.min(most_bytes)
                };
                (sending.abandoned.filter(is_useful).unwrap_or(index), most)
            }
            Stage::Probe { .. } | Stage::Replicate { .. } => (progress.matched, keep_bytes),
        });
        let most_bytes = if mutant!(LogRetentionIgnoresDiskSpace) { u64::MAX } else { most_bytes };
        let affordable = needs.filter(|&(index, most)| self.log.bytes_behind(index) <= most.min(most_bytes));
        affordable.map(|(index, _)| index).min().unwrap_or_else(|| self.log.last().index)
    }
}
