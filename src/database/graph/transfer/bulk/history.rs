//! A digest of a graph's history that does not depend on its partitions.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};

use super::{Item, item::node_of, scan_items};
use crate::{Cid, state::content};

/// The count and the sum of versions, each with its CID, log index and explicit timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryDigest {
    pub versions: u64,
    pub sum: u128,
}

impl HistoryDigest {
    /// Adds a version.
    pub fn add(&mut self, version: &Item) {
        self.add_sum(version.sum);
    }

    /// Adds the versions that a reader finds in a stored partition: those of the nodes that belong there, and of their edges.
    ///
    /// # Errors
    /// If the store fails or a row is damaged.
    pub fn add_stored(
        &mut self,
        view: &dyn ReadView,
        group: GroupId,
        group_of: impl Fn(Cid) -> GroupId,
    ) -> Result<(), StoreError> {
        scan_items(view, group, &mut |key, value| {
            if content::split_key(key).is_some() && group_of(node_of(key)?) == group {
                self.add_sum(content::sum(key, value));
            }
            Ok(())
        })
    }

    fn add_sum(&mut self, sum: u128) {
        self.versions += 1;
        self.sum = self.sum.wrapping_add(sum);
    }
}
