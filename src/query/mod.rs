//! Cypher: from a statement to rows.
//!
//! Pure, like the consensus engine: a statement is a future that asks a [`Graph`] for what it needs, and does nothing else.
//! Whoever embeds it polls that future in a runtime of its own.
//!
//! | module | is for |
//! |---|---|
//! | `syntax` | from text to a tree |
//! | `lower` | what names mean, and what cannot work; from the tree to a plan |
//! | `plan` | operators, and the order in which the parts of a pattern are found |
//! | `run` | the operators at work, in batches of rows |
//! | `eval` | what expressions are worth |
//! | `meter` | accounting of work and memory |
//! | `temporal` | dates, times and durations |
//! | [`tck`] | runs the language's own test suite |

mod context;
mod error;
mod eval;
mod excerpt;
mod fragment;
mod graph;
mod lower;
mod memory;
mod meter;
mod monitor;
mod plan;
mod planned;
mod pool;
mod procedures;
mod run;
mod stack;
mod statement;
mod summary;
mod syntax;
pub mod tck;
pub mod temporal;
#[cfg(test)]
mod tests;
mod transactions;
mod value;

#[cfg(all(feature = "node", not(madsim)))]
pub(crate) use self::eval::functions::functions;
#[cfg(feature = "node")]
pub(crate) use self::eval::{Key, show};
#[cfg(feature = "node")]
pub(crate) use self::excerpt::excerpt;
pub use self::{
    context::Context,
    error::{Error, Phase, Position},
    eval::equal as is_equal,
    fragment::{Fragment, Scanned},
    graph::{
        Counted, Direction, Expansion, Failure, Graph, Hop, Index, NodeFilter, Page, Schema, SchemaChange,
    },
    memory::MemoryGraph,
    monitor::Monitor,
    plan::Description,
    pool::Pool,
    procedures::{Procedure, Procedures},
    statement::{Cursor, Statement},
    summary::{Counters, Kind, Summary},
    transactions::{Termination, TransactionInfo},
    value::{
        Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Node, NodeId, Path, Point, Relationship,
        RelationshipId, Time, Value, Zone,
    },
};
#[cfg(feature = "node")]
pub(crate) use self::{eval::Same, meter::map_bytes, pool::Share, syntax::outline};
