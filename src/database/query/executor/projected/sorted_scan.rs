//! The nodes of a scan in the order of their identities.
//!
//! The scan walks the projection's table of identities and skips nodes with other labels. For a rare label it does so only until that
//! has cost as much as sorting the label's nodes.

use super::{super::Run, scan::Pages};
use crate::{
    model::{error::Error, meter::MemoryReservation},
    projection::DenseId,
};

const NAME: &str = "A scan";
/// Nodes that are examined at a time. The first batch has about as many, and each further one doubles.
const STRIDE: usize = 32;
/// A label is rare if less than one in so many nodes have it.
const RARITY: usize = 16;

#[derive(Debug, Default)]
pub(super) struct SortedNodes {
    /// The nodes that were examined, and those that were returned.
    examined: usize,
    returned: usize,
    /// All nodes of a rare label, once they are sorted.
    all: Option<Vec<DenseId>>,
    batch_size: usize,
}

impl SortedNodes {
    pub(super) fn next_batch_size(&mut self, run: &Run) -> usize {
        self.batch_size = (2 * self.batch_size).max(STRIDE).min(run.batch);
        self.batch_size
    }

    /// Appends some more nodes, possibly none. Returns false at the end.
    pub(super) fn read(
        &mut self,
        pages: &Pages,
        ids: &mut Vec<DenseId>,
        memory: &mut MemoryReservation,
        run: &Run,
    ) -> Result<bool, Error> {
        let (projection, before) = (run.projection(), ids.len());
        let table = &projection.nodes;
        let (members, total) = (pages.members(table) as usize, table.members(None).count as usize);
        if self.all.is_none() && self.examined >= members && members * bound!(RARITY) < total {
            memory.add(members * size_of::<DenseId>(), NAME, &run.meter)?;
            run.meter.tick(members * members.max(1).ilog2() as usize)?;
            let (mut pages, mut all) = (pages.clone(), Vec::with_capacity(members));
            while pages.read(table, &mut all) {}
            all.sort_unstable_by_key(|id| table.identity(*id));
            self.all = Some(all);
        }
        let has_more = if let Some(all) = &self.all {
            ids.extend(all[self.returned..].iter().take(STRIDE));
            self.returned < all.len()
        } else {
            let examined = projection.nodes_by_identity(self.examined).take(STRIDE);
            ids.extend(examined.filter(|id| pages.has(table, *id)));
            let has_more = self.examined < total;
            self.examined = total.min(self.examined + STRIDE);
            has_more
        };
        self.returned += ids.len() - before;
        Ok(has_more)
    }

    pub(super) fn rewind(&mut self) {
        (self.examined, self.returned) = (0, 0);
    }
}
