//! Removes erased data from the log and from snapshot files.

use std::time::Duration;

use kotoba_consensus::raft::{GroupId, Index};
use tokio::{sync::oneshot, time::Instant};

use super::Driver;
use crate::state::{applier::Job, snapshots::BuildJob};

/// How long after a request the logs keep nothing for followers.
const PURGING: Duration = Duration::from_secs(2);

impl<V: Send + 'static> Driver<V> {
    /// Continues removing from the log what was applied at the first call with this `request`. Returns whether that is done.
    pub(super) fn scrub_log(&mut self, request: u64) -> bool {
        if self.wal.scrub(request, || self.applied_indexes()) {
            return true;
        }
        self.housekeeping.purges_until = Some(Instant::now() + PURGING);
        self.applier.send(Job::Persist { all: true });
        self.submit();
        false
    }

    /// Replies whether all files of earlier states are gone.
    pub(super) fn scrub_snapshots(&mut self, reply: oneshot::Sender<bool>) {
        self.builder.send(BuildJob::Scrub { applied: self.applied_indexes(), reply });
    }

    /// Whether a replica that does not run may have rows: it is being removed, or it is being founded and may be a clone.
    pub(super) fn has_leftovers(&self) -> bool {
        let directory = self.shared.directory();
        self.replicas.has_removals()
            || !self.founding.is_empty()
            || self.groups.keys().any(|group| directory.has_ended(*group))
    }

    fn applied_indexes(&self) -> Vec<(GroupId, Index)> {
        self.replicas.node().groups().map(|(group, replica)| (group, replica.status().applied)).collect()
    }
}
