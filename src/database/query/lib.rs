//! Cypher: from a statement to rows. It must know nothing of storage, partitions or the network.
//!
//! It is sans-IO, like the consensus engine: a statement is a future whose only effects are calls to a [`Graph`]. The embedder polls that
//! future in its own runtime.
//!
//! | module | is for |
//! |---|---|
//! | `model` | values, dates and times, errors, and the accounting of work and memory |
//! | `parser` | from text to a syntax tree |
//! | `binder` | resolves names and checks types; from the tree to a logical plan |
//! | `plan` | operators, join order and optimizer rules |
//! | `executor` | runs operators on batches |
//! | `projection` | a graph in memory, laid out for traversals and scans |
//! | `eval` | evaluates expressions |
//! | `procedures` | the registry of what `CALL` finds |
//! | `gds` | named graphs and their algorithms |
//! | `search` | full-text and vector search |
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod binder;
mod effect;
mod eval;
mod executor;
mod fragment;
#[doc(hidden)]
pub mod gds;
mod graph;
mod index_options;
mod memory;
mod model;
mod parser;
mod plan;
mod planned;
mod procedures;
mod projection;
// Public for the indexes of a node. Its interface may still change.
#[doc(hidden)]
pub mod search;
mod statement;
mod summary;
mod transactions;

#[doc(hidden)]
pub use self::eval::functions::functions;
#[doc(hidden)]
pub use self::model::excerpt::excerpt;
#[doc(hidden)]
pub use self::model::literal::{Identifier, MapLiteral};
#[doc(hidden)]
pub use self::model::{compare::Key, text::show};
pub use self::model::{databases, temporal};
#[doc(hidden)]
pub use self::procedures::GraphProcedure;
#[doc(hidden)]
pub use self::projection::numeric_id::NumericIds;
#[doc(hidden)]
pub use self::projection::numeric_id::{IdIndex, IdMatch, derived_id};
#[doc(hidden)]
pub use self::{
    effect::Effect,
    graph::{
        BoxFuture, PreciseGraph, PreciseRead, ProcedureHost, RelationshipsBetween, Selection, SideKind,
        SideTransaction,
    },
    model::{compare::Same, literal::Literal, meter::map_bytes, pool::Share},
    parser::{before_password, outline},
    plan::Benefit,
};
pub use self::{
    fragment::{Fragment, Scanned},
    graph::{Graph, GraphAdministration, GraphHost, GraphReads, GraphSchema, GraphWrites, Schema},
    memory::MemoryGraph,
    model::{
        analyzer::{Analyzer, Language},
        compare::equal as is_equal,
        context::Context,
        csv::{CsvFiles, CsvFormat, CsvPage, CsvReader},
        error::{Error, Failure, Phase, Position},
        monitor::Monitor,
        notification::{NameKind, Notification, Severity},
        pool::Pool,
        requests::{Counted, Direction, Expansion, Hop, NodeFilter, Page, Read, Unread},
        schema::{EntityKind, Index, SchemaChange},
        search_index::{SearchIndex, SearchKind},
        similarity::Similarity,
        temporary::{TemporaryFile, TemporaryFiles},
        users::{IfExists, Privilege, UserCommand, UserInfo},
        value::{
            Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Node, NodeId, Path, Point, Relationship,
            RelationshipId, Time, Value, Zone,
        },
    },
    plan::Description,
    procedures::{Procedure, Procedures},
    projection::{IndexKey, Projection, ProjectionBytes, ProjectionEditor, numeric_id::EntityRef},
    statement::{Cursor, Statement},
    summary::{Counters, Kind, Summary},
    transactions::{Termination, TransactionInfo},
};

/// Whether this crate was compiled without optimisation.
#[doc(hidden)]
pub const IS_UNOPTIMISED: bool = cfg!(unoptimised);
