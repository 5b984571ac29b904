//! One transaction, without I/O. It owns its snapshot, its read set and its write set, and every access path gets its data through it.
//! It must have no clock, randomness, file, socket or thread: a node or a simulator is its [`Environment`].
//!
//! | module | role |
//! |---|---|
//! | `transaction` | statements, savepoints, and when the snapshot may move |
//! | `snapshot` | the start timestamp, and what is known at it |
//! | `shared_snapshot` | when the readers of a single node may reuse one |
//! | `weak_reads` | closing rounds, and the snapshot of a session or eventual read |
//! | `read_set`, `write_set` | what was read and its validation; the buffered writes |
//! | `access`, `graph` | the access paths, and the query engine's view of them |
//! | `projection` | snapshots of the projection, their fences, and a writer's fork of one |
//! | `reader` | repeats read requests until no lock blocks them |
//! | `constraints` | the schema catalogue, its online changes, and the check of a write set |
//! | `commit` | encodes the write set, and chooses the protocol |
//! | `recovery` | ends the transactions of dead coordinators |
//! | `footprint` | what advisory locks are taken on |
//! | `replay` | runs the statements again after a conflict, and after nothing else |
//! | `values`, `memory` | converts blocks to values, and charges those |
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

pub mod access;
pub mod commit;
pub mod constraints;
mod environment;
pub mod errors;
pub mod footprint;
mod graph;
pub mod memory;
pub mod projection;
pub mod read_set;
pub mod reader;
pub mod recovery;
pub mod replay;
pub mod shared_snapshot;
mod snapshot;
mod transaction;
pub mod values;
pub mod weak_reads;
pub mod write_set;

pub use self::{
    environment::{Environment, ProjectionWait, PropertyReads, Supervisor},
    snapshot::{Locality, ReadSnapshot},
    transaction::{Transaction, TransactionOptions},
};
