//! The keys of a partition's latest change rows. They spare a validation the range scan, which seeks in every table of the store.

use std::collections::VecDeque;

use kotoba_consensus::raft::GroupId;
use kotoba_txn::Timestamp;

use crate::state::changes::{self, ChangeKey};

/// Keys that are kept. An older transaction scans the store.
const KEYS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct RecentChanges {
    /// All change rows above this timestamp are among the keys.
    floor: Timestamp,
    /// In ascending order.
    keys: VecDeque<ChangeKey>,
}

impl RecentChanges {
    pub(super) fn new(clock: Timestamp) -> Self {
        Self { floor: clock, keys: VecDeque::new() }
    }

    /// A change row is about to be written.
    pub(super) fn note(&mut self, key: ChangeKey) {
        if self.keys.back() < Some(&key) {
            self.keys.push_back(key);
        } else if let Err(place) = self.keys.binary_search(&key) {
            self.keys.insert(place, key);
        }
        if self.keys.len() > bound!(KEYS_MAX)
            && let Some(oldest) = self.keys.pop_front()
            && let Some(timestamp) =
                changes::timestamp_of(&oldest).filter(|_| !mutant!(ChangeCacheIgnoresEviction))
        {
            self.floor = self.floor.max(timestamp);
        }
    }

    /// The keys from `start` on and below `end`, if all are known. A view may not have the latest of them yet.
    pub(super) fn between(&self, group: GroupId, start: Timestamp, end: Timestamp) -> Option<Vec<Vec<u8>>> {
        let range = changes::range(group, start, end);
        let keys = self
            .keys
            .range(self.keys.partition_point(|key| key[..] < range.start[..])..)
            .take_while(|key| range.end.as_deref() > Some(&key[..]));
        (start > self.floor).then(|| keys.map(Vec::from).collect())
    }
}
