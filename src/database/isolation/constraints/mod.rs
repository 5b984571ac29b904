//! The schema catalogue, online schema changes, and constraint checks in transactions.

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
    /// The constraints that writes must satisfy, including those being created or dropped.
    pub enforced: Vec<(EntityKind, Index)>,
    /// The keys of nodes that are known to be unique, and whose drop has not begun.
    pub unique_keys: Vec<IndexKey>,
}
