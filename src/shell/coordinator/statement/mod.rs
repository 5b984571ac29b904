//! Runs Cypher statements in transactions.
//!
//! | module | role |
//! |---|---|
//! | `session` | a client's explicit transaction and open results |
//! | `autocommit` | a statement as its own transaction, with retries |
//! | `commands` | schema, user and database commands, which wait for the commit |
//! | `replay` | runs an explicit transaction again after a conflict |
//! | `embedded` | statements of the embedding application |
//! | `options` | what a client asks of a transaction |
//! | `planning` | the plan cache |
//! | `cardinality` | estimates for the planner |
//! | `graph` | the transaction as the query engine sees it |
//! | `results` | streamed and buffered rows |
//! | `spill` | temporary files |

pub(crate) mod autocommit;
pub(crate) mod cardinality;
pub(crate) mod commands;
pub(crate) mod embedded;
pub mod graph;
pub mod options;
pub(crate) mod planning;
mod replay;
pub mod results;
pub mod session;
#[cfg(not(madsim))]
pub mod spill;
mod use_clause;
