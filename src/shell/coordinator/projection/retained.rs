//! Charges the pages that only old snapshots keep alive to the statements' memory, and aborts their readers when that runs out.

use std::sync::{Arc, Weak};

use kotoba_isolation::projection::ProjectionSnapshot;
use kotoba_query::{Projection, Share};

use crate::{manager::TransactionManager, supervision::activity::Abort};

/// The approximate size of the pages that one changed entity copies.
const CHANGE_BYTES: usize = 16 << 10;

/// The published projections that are still in use, oldest first.
#[derive(Debug, Default)]
pub(super) struct Retained {
    versions: Vec<Version>,
    memory: Option<Share>,
}

#[derive(Debug)]
struct Version {
    number: u64,
    projection: Weak<Projection>,
    bytes: usize,
    /// The changed entities between the previous version in the list and this one.
    changes: u64,
}

impl Retained {
    /// Records a published projection, with the number of changes since the previous one.
    pub(super) fn add(&mut self, snapshot: &ProjectionSnapshot, changes: u64) {
        let projection = Arc::downgrade(&snapshot.projection);
        self.versions.push(Version { number: snapshot.version, projection, bytes: snapshot.bytes, changes });
    }

    /// Updates the charge, and returns it.
    pub(super) fn charge(&mut self, manager: &TransactionManager) -> usize {
        let mut skipped = 0;
        self.versions.retain_mut(|version| {
            version.changes = version.changes.saturating_add(std::mem::take(&mut skipped));
            let is_used = version.projection.strong_count() > 0;
            skipped = if is_used { 0 } else { version.changes };
            is_used
        });
        let own_bytes = |pair: &[Version]| {
            let copied = usize::try_from(pair[1].changes).unwrap_or(usize::MAX).saturating_mul(CHANGE_BYTES);
            pair[0].bytes.min(copied)
        };
        let bytes = self.versions.windows(2).map(own_bytes).sum();
        // Half of the statements' memory stays theirs.
        let memory = self.memory.insert(Share::new(
            manager.pool.clone(),
            "old snapshots",
            manager.budget.query_bytes / 2,
        ));
        if memory.hold(bytes).is_err() && bytes > manager.budget.query_bytes / 8 {
            let oldest = self.versions[0].number;
            let readers = manager.activities().filter(|(_, reader)| !reader.revoke_projection(oldest));
            readers.for_each(|(_, reader)| _ = reader.terminate(Abort::SnapshotTooOld));
        }
        bytes
    }

    /// Whether any but the latest version is in use.
    pub(super) fn has_old_versions(&self) -> bool {
        self.versions.len() > 1
    }
}
