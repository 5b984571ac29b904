//! What clients did and saw.

use std::collections::BTreeMap;

use serde::Serialize;

use super::rows::{Row, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    /// One write, in no transaction.
    Single,
    Query,
    Transaction,
}

/// One operation. Times are only compared with each other.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Event {
    pub(crate) kind: Kind,
    pub(crate) client: u32,
    pub(crate) begun: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) reads: BTreeMap<Row, Value>,
    pub(crate) writes: Vec<Row>,
    /// Whether the client was told that it happened. Nothing: it does not know.
    pub(crate) done: Option<bool>,
    /// The node that a new edge leads to.
    pub(crate) target: Option<Row>,
    /// The edge was written, and its target found deleted then.
    pub(crate) is_refused: bool,
    /// The node that a transaction deletes, which no edge may lead to.
    pub(crate) deletes: Option<Row>,
}

impl Event {
    /// One that has done nothing yet.
    pub(crate) const fn new(kind: Kind, client: u32, begun: u64) -> Self {
        Self {
            kind,
            client,
            begun,
            ended: None,
            reads: BTreeMap::new(),
            writes: Vec::new(),
            done: None,
            target: None,
            is_refused: false,
            deletes: None,
        }
    }
}
