//! The graph that a statement reads and changes.

mod administration;
mod forwarding;
mod host;
mod precise;
mod reads;
pub(crate) mod schema;
mod sorted_scan;
mod writes;

pub use self::{
    administration::GraphAdministration,
    forwarding::BoxFuture,
    host::{GraphHost, ProcedureHost, SideKind, SideTransaction},
    precise::{PreciseGraph, PreciseRead, RelationshipsBetween, Selection},
    reads::GraphReads,
    schema::{GraphSchema, Schema},
    writes::GraphWrites,
};
pub(crate) use self::{forwarding::DynGraph, precise::Condition};

/// One transaction's view of the graph: a snapshot with the transaction's own writes. A type is a graph if it implements the five
/// parts, of which [`GraphAdministration`] and [`GraphHost`] require no method.
pub trait Graph: GraphReads + GraphWrites + GraphSchema + GraphAdministration + GraphHost {}

impl<G: GraphReads + GraphWrites + GraphSchema + GraphAdministration + GraphHost> Graph for G {}
