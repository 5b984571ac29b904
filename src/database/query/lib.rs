//! Cypher: from a statement to rows. It must know nothing of storage, partitions or the network.
//!
//! It is sans-IO, like the consensus engine: a statement is a future whose only effects are calls to a [`Graph`]. The embedder polls that
//! future in its own runtime.
//!
//! | module | is for |
//! |---|---|
//! | `parser` | from text to a syntax tree |
//! | `binder` | resolves names and checks types; from the tree to a logical plan |
//! | `plan` | operators, join order and optimizer rules |
//! | `executor` | runs operators on batches |
//! | `projection` | a graph in memory, laid out for traversals and scans |
//! | `eval` | evaluates expressions |
//! | `procedures` | the registry of what `CALL` finds |
//! | `gds` | named graphs and their algorithms |
//! | `search` | full-text and vector search |
//! | `meter` | accounting of work and memory |
//! | `temporal` | dates, times and durations |
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod binder;
mod context;
mod csv;
mod effect;
mod error;
mod eval;
mod excerpt;
mod executor;
mod fragment;
#[doc(hidden)]
pub mod gds;
mod graph;
mod index_options;
mod literal;
mod memory;
mod meter;
mod monitor;
mod notification;
mod numeric_id;
mod parser;
mod plan;
mod planned;
mod pool;
mod procedures;
mod projection;
mod schema_command;
// Public for the indexes of a node. Its interface may still change.
#[doc(hidden)]
pub mod search;
mod stack;
mod statement;
mod summary;
pub mod temporal;
mod temporary;
#[cfg(test)]
mod tests;
mod transactions;
mod users;
mod value;

#[doc(hidden)]
pub use self::eval::functions::functions;
#[doc(hidden)]
pub use self::eval::{Key, show};
#[doc(hidden)]
pub use self::excerpt::excerpt;
#[doc(hidden)]
pub use self::literal::{Identifier, MapLiteral};
#[doc(hidden)]
pub use self::numeric_id::NumericIds;
#[doc(hidden)]
pub use self::numeric_id::{IdIndex, IdMatch, derived_id};
#[doc(hidden)]
pub use self::procedures::GraphProcedure;
pub use self::{
    context::Context,
    csv::{CsvFiles, CsvFormat, CsvPage, CsvReader},
    error::{Error, Phase, Position},
    eval::equal as is_equal,
    fragment::{Fragment, Scanned},
    graph::{
        Counted, Direction, Expansion, Failure, Graph, GraphAdministration, GraphHost, GraphReads,
        GraphSchema, GraphWrites, Hop, Index, NodeFilter, Page, Read, Schema, SchemaChange, Unread,
    },
    memory::MemoryGraph,
    monitor::Monitor,
    notification::{NameKind, Notification, Severity},
    numeric_id::EntityRef,
    plan::Description,
    pool::Pool,
    procedures::{Procedure, Procedures},
    projection::{EntityKind, IndexKey, Projection, ProjectionBytes, ProjectionEditor},
    search::{Analyzer, Language, SearchIndex, SearchKind, Similarity},
    statement::{Cursor, Statement},
    summary::{Counters, Kind, Summary},
    temporary::{TemporaryFile, TemporaryFiles},
    transactions::{Termination, TransactionInfo},
    users::{IfExists, Privilege, UserCommand, UserInfo},
    value::{
        Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Node, NodeId, Path, Point, Relationship,
        RelationshipId, Time, Value, Zone,
    },
};
#[doc(hidden)]
pub use self::{
    effect::Effect,
    eval::Same,
    graph::{
        BoxFuture, PreciseGraph, PreciseRead, ProcedureHost, RelationshipsBetween, Selection, SideKind,
        SideTransaction,
    },
    literal::Literal,
    meter::map_bytes,
    parser::{before_password, outline},
    plan::Benefit,
    pool::Share,
};
#[doc(hidden)]
pub mod databases;
