//! Transactions and statements on a node: it is the environment of [`kotoba_isolation`], and drives [`kotoba_txn`]. It must not
//! accept clients' connections, nor write to a partition except through its log.
//!
//! Any node coordinates the transactions that its clients begin. It reads from the partitions' leaders, buffers the write set until
//! the commit, and proposes the commit's entries to the partitions. `docs/internals/transactions.md` has the protocol.
// In the simulator, `tokio::time::Instant` is an alias of the standard library's type, but does not read the real clock.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod administration;
mod archive;
mod backoff;
mod backup;
mod calls;
mod closed;
mod commit;
mod contention;
mod databases;
mod effects;
mod environment;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod history;
mod import;
mod layouts;
mod locks;
mod maintenance;
mod manager;
pub mod past;
mod peer_requests;
mod procedure_host;
mod projection;
mod read;
mod read_only;
mod schema;
mod search;
mod settings;
mod single_flight;
mod start;
pub mod statement;
pub mod supervision;
mod timestamp;
mod transaction;

pub use self::{
    archive::{ArchiveConfig, ArchiveStatus},
    databases::Databases,
    manager::{StatementFiles, TransactionManager},
    search::SearchIndexes,
    transaction::Transaction,
};
