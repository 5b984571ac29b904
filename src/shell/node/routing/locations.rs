//! Caches of immutable facts about entities that do not follow from their CIDs.
//!
//! A node's partition follows from its CID. An edge is stored with its source and a version with its entity, so their partitions must be
//! looked up, as must an edge's target. These facts never change, so the caches are never stale. An evicted entry is looked up again.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
};

use kotoba_base::limits::LOCATIONS_MAX;
use kotoba_graph::Cid;
use kotoba_placement::PartitionId;
use kotoba_runtime::MutexExt as _;

/// The partitions of entities and versions.
pub(crate) type Locations = FifoCache<PartitionId>;

/// The target nodes of edges.
pub(crate) type Targets = FifoCache<Cid>;

/// A bounded cache by CID, with FIFO eviction.
#[derive(Debug)]
pub(crate) struct FifoCache<T>(Mutex<Known<T>>);

#[derive(Debug)]
struct Known<T> {
    facts: BTreeMap<Cid, T>,
    order: VecDeque<Cid>,
}

impl<T> Default for FifoCache<T> {
    fn default() -> Self {
        Self(Mutex::new(Known { facts: BTreeMap::new(), order: VecDeque::new() }))
    }
}

impl<T: Copy> FifoCache<T> {
    pub(crate) fn get(&self, cid: &Cid) -> Option<T> {
        self.known().facts.get(cid).copied()
    }

    pub(crate) fn remember(&self, cid: Cid, fact: T) {
        let mut known = self.known();
        if known.facts.insert(cid, fact).is_some() {
            return;
        }
        known.order.push_back(cid);
        if known.order.len() > LOCATIONS_MAX
            && let Some(oldest) = known.order.pop_front()
        {
            known.facts.remove(&oldest);
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Known<T>> {
        self.0.locked()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_location_is_forgotten_first() {
        let locations = Locations::default();
        let cids: Vec<Cid> =
            (0..=LOCATIONS_MAX as u64).map(|number| Cid::of(&number.to_be_bytes())).collect();
        for &cid in &cids {
            locations.remember(cid, PartitionId(7));
            locations.remember(cid, PartitionId(7));
        }
        assert_eq!(locations.get(&cids[0]), None);
        assert_eq!(locations.get(&cids[1]), Some(PartitionId(7)));
        assert_eq!(locations.get(&cids[LOCATIONS_MAX]), Some(PartitionId(7)));
        assert_eq!(locations.known().facts.len(), LOCATIONS_MAX);
    }
}
