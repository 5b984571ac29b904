//! The schema: its catalogue, how that changes, and constraints as transactions see them.

pub mod catalogue;
pub mod change;
mod check;
pub mod schema_history;
pub mod violation;

use kotoba_query::{EntityKind, Index, IndexKey};

/// One version of the cluster's constraints.
#[derive(Clone, Debug, Default)]
pub struct Constraints {
    /// Partitions refuse writes that were checked against an older version than theirs.
    pub version: u64,
    /// All that writes must keep to, also while one is being created or dropped.
    pub enforced: Vec<(EntityKind, Index)>,
    /// The keys of nodes that are known to be unique, and whose drop has not begun.
    pub unique_keys: Vec<IndexKey>,
}
