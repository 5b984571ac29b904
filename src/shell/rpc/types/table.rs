//! The result of a Cypher statement.

use std::sync::Arc;

use kotoba_query::{Summary, Value};

use super::Freshness;

/// The result of a statement.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Table {
    /// The names of the columns. A statement that only writes has none.
    pub columns: Vec<Arc<str>>,
    /// The rows, each with a value for every column.
    pub rows: Vec<Vec<Value>>,
    /// What the statement did.
    pub summary: Summary,
    /// Which snapshot it has read. Within an explicit transaction its bookmark is empty.
    pub freshness: Freshness,
}

impl Table {
    #[doc(hidden)]
    pub fn new(columns: Vec<Arc<str>>, rows: Vec<Vec<Value>>, summary: Summary) -> Self {
        Self { columns, rows, summary, freshness: Freshness::default() }
    }
}
