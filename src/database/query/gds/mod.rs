//! Named graphs and their algorithms, under the names of Neo4j's Graph Data Science library. `docs/guide/algorithms.md` has the rules.
//!
//! | module | is for |
//! |---|---|
//! | `catalog` | the replicated definitions of named graphs |
//! | `named_graph`, `column` | a named graph in memory |
//! | `projection` | builds one from the database |
//! | `resolver` | finds, rebuilds and changes one |
//! | `view` | the part of one that an algorithm reads |
//! | `algorithms` | each algorithm's options and results |
//! | `modes`, `estimate`, `write_back` | `stream`, `stats`, `mutate`, `write` and `estimate` |
//! | `listing`, `properties` | the other procedures |
//! | `registry` | the signatures |

#![allow(missing_docs, reason = "not a part of the public API")]

mod algorithms;
mod catalog;
mod column;
mod distribution;
mod estimate;
mod job;
mod listing;
mod modes;
mod named_graph;
mod projection;
mod properties;
mod registry;
mod resolver;
mod view;
mod write_back;

pub use kotoba_algorithms::{Cancelled, Executor};

pub use self::{
    catalog::{Catalog, CatalogChange, CatalogView, ErasureState},
    job::JobInfo,
    resolver::CachedGraph,
};
pub(crate) use self::{
    projection::aggregate::{FINALIZER, is_finalizer},
    registry::procedures,
    resolver::StatementState,
};

/// The version of GDS that is followed. Its clients choose their statements by it.
pub(crate) const VERSION: &str = "2.13.0";

type Name = std::sync::Arc<str>;

#[cfg(test)]
pub(crate) fn is_algorithm(procedure: &str) -> bool {
    algorithms::Algorithm::of_procedure(procedure).is_some()
}
