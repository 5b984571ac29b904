//! A writer's latest small reads from the store. The checks of its commit repeat them, and would each take a round trip.

use std::collections::VecDeque;

use kotoba_graph::mvcc::{Filter, Found, Identity, ReadResponse};
use kotoba_query::NodeFilter;

use crate::values;

const ENTRIES_MAX: usize = 16;
const BLOCK_BYTES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct ReadCache {
    nodes: VecDeque<Found>,
    /// Seeks that no partition had a result for. They are in the read set.
    misses: VecDeque<Filter>,
    /// Lookups that the projection could have served.
    pub(super) lookups: usize,
}

impl ReadCache {
    pub(super) fn add_nodes(&mut self, responses: &[ReadResponse]) {
        let found = responses.iter().flat_map(|response| &response.found).take(ENTRIES_MAX);
        for node in found.filter(|found| !found.deleted && found.block.len() <= BLOCK_BYTES_MAX) {
            push(&mut self.nodes, node.clone());
        }
    }

    pub(super) fn node(&self, identity: &Identity) -> Option<&Found> {
        self.nodes.iter().find(|node| node.identity == *identity)
    }

    pub(super) fn add_miss(&mut self, filter: Filter) {
        push(&mut self.misses, filter);
    }

    pub(super) fn is_miss(&self, filter: &NodeFilter) -> bool {
        !self.misses.is_empty() && self.misses.contains(&values::filter(filter))
    }
}

fn push<T>(entries: &mut VecDeque<T>, entry: T) {
    entries.truncate(ENTRIES_MAX - 1);
    entries.push_front(entry);
}
