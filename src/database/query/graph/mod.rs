//! The graph that a statement reads and changes.

mod administration;
mod forwarding;
mod host;
mod precise;
mod reads;
mod requests;
mod schema;
mod sorted_scan;
mod writes;

use std::fmt;

pub use self::{
    administration::GraphAdministration,
    forwarding::BoxFuture,
    host::{GraphHost, ProcedureHost, SideKind, SideTransaction},
    precise::{PreciseGraph, PreciseRead, RelationshipsBetween, Selection},
    reads::GraphReads,
    requests::{Counted, Direction, Expansion, Hop, NodeFilter, Page, Read, Unread},
    schema::{GraphSchema, Index, Schema, SchemaChange},
    writes::GraphWrites,
};
pub(crate) use self::{forwarding::DynGraph, precise::Condition};
use super::error::Error;

/// One transaction's view of the graph: a snapshot with the transaction's own writes. A type is a graph if it implements the five
/// parts, of which [`GraphAdministration`] and [`GraphHost`] require no method.
pub trait Graph: GraphReads + GraphWrites + GraphSchema + GraphAdministration + GraphHost {}

impl<G: GraphReads + GraphWrites + GraphSchema + GraphAdministration + GraphHost> Graph for G {}

/// An error of the graph, which ends the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Neo4j's status code. Drivers decide by it whether to retry.
    pub code: &'static str,
    /// What, where, and what to do next.
    pub message: String,
}

impl Failure {
    fn no_history() -> Self {
        Self { code: Error::SEMANTIC, message: "This graph keeps no history".into() }
    }

    /// The error for batches inside an explicit transaction, which a statement cannot commit.
    #[doc(hidden)]
    pub fn no_batches() -> Self {
        // Libraries look for the words "tried to execute in an explicit transaction", and then repeat the statement by itself.
        let message = "CALL { } IN TRANSACTIONS commits by itself, but you tried to execute in an explicit transaction: run it outside of a transaction".to_owned();
        Self { code: Error::SEMANTIC, message }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
