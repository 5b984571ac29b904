//! Runs Cypher statements in transactions.
//!
//! | module | role |
//! |---|---|
//! | `session` | a client's explicit transaction and open results |
//! | `autocommit` | a statement as its own transaction, with retries |
//! | `embedded` | statements of the embedding application |
//! | `options` | what a client asks of a transaction |
//! | `planning` | the plan cache and cardinality estimates |
//! | `graph` | the transaction as the query engine sees it |
//! | `results` | streamed and buffered rows |
//! | `spill` | temporary files |
//! | `values` | conversion between stored blocks and query values |

pub(crate) mod autocommit;
pub(crate) mod embedded;
pub(crate) mod graph;
pub(crate) mod options;
pub(crate) mod planning;
pub(crate) mod results;
pub(crate) mod session;
#[cfg(not(madsim))]
pub(crate) mod spill;
pub(crate) mod values;
