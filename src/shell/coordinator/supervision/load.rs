//! What transactions hold on a node, for its metrics.

use crate::Databases;

/// What the transactions of all databases hold on a node. An idle node holds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The open transactions that it coordinates.
    pub transactions: usize,
    /// The bytes that statements and transactions have reserved.
    pub bytes: usize,
}

impl Databases {
    /// What transactions hold now.
    pub fn load(&self) -> Load {
        let resources = &self.resources;
        Load {
            transactions: resources.registry.count(),
            // Search indexes share the pool, and outlive statements.
            bytes: resources.pool.held_bytes().saturating_sub(resources.search.held_bytes()),
        }
    }
}
