//! The keys of a partition's latest change rows. They spare a validation the range scan, which seeks in every table of the store.

use std::collections::BTreeSet;

use kotoba_consensus::raft::GroupId;
use kotoba_txn::Timestamp;

use crate::changes;

/// Keys that are kept. An older transaction scans the store.
const KEYS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct RecentChanges {
    /// All change rows above this timestamp are among the keys.
    floor: Timestamp,
    keys: BTreeSet<Vec<u8>>,
}

impl RecentChanges {
    pub(super) fn new(clock: Timestamp) -> Self {
        Self { floor: clock, keys: BTreeSet::new() }
    }

    /// A change row is about to be written.
    pub(super) fn note(&mut self, key: &[u8]) {
        self.keys.insert(key.to_vec());
        if self.keys.len() > bound!(KEYS_MAX)
            && let Some(oldest) = self.keys.pop_first()
            && let Some(timestamp) = changes::timestamp_of(&oldest).filter(|_| !mutant!(M341))
        {
            self.floor = self.floor.max(timestamp);
        }
    }

    /// The keys from `start` on and below `end`, if all are known. A view may not have the latest of them yet.
    pub(super) fn between(&self, group: GroupId, start: Timestamp, end: Timestamp) -> Option<Vec<Vec<u8>>> {
        let range = changes::range(group, start, end);
        let keys = self.keys.range(range.start..).take_while(|key| range.end.as_ref() > Some(key));
        (start > self.floor).then(|| keys.cloned().collect())
    }
}
