//! The graph: values, blocks, operations, and the deterministic state machine that applies a partition's log to a graph
//! store. It must not use a clock, randomness or a thread, nor do I/O except through that store.
//!
//! An entity (node or edge) is identified by the CID of its first block. Each change appends a block that links to the previous one; only
//! retention and erasure remove blocks. The same log gives the same rows on every replica, which the [`digest`] verifies.
#![cfg_attr(not(feature = "node"), allow(unreachable_pub, reason = "exported only to a node"))]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod block;
mod block_contents;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod bulk;
mod changes;
mod cid;
mod command;
#[doc(hidden)]
pub mod commit;
#[doc(hidden)]
pub mod conflict;
mod content;
mod cursor;
#[doc(hidden)]
pub mod cut;
mod dag_cbor;
pub mod digest;
mod entry;
#[doc(hidden)]
pub mod feed;
#[doc(hidden)]
pub mod guard;
#[doc(hidden)]
pub mod history;
mod index;
#[cfg(feature = "node")]
pub mod json;
mod keys;
mod layout;
mod level;
mod live_nodes;
mod machine;
#[doc(hidden)]
pub mod migrate;
#[doc(hidden)]
pub mod mvcc;
#[doc(hidden)]
pub mod numeric_id;
mod operate;
mod operation;
mod outcome;
mod overlay;
mod packed_edge;
pub mod read;
#[doc(hidden)]
pub mod read_set;
mod rows;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod sample;
mod session;
#[doc(hidden)]
pub mod single;
pub mod snapshot;
mod stored;
#[doc(hidden)]
pub mod transaction;
#[doc(hidden)]
pub mod validation;
mod value;
#[doc(hidden)]
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "only nodes seek in memory"))]
pub mod watch;

#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::block_contents::BlockContents;
pub use self::{
    block::{Block, EdgeBlock, Generation, Kind, Marks, NodeBlock, VersionBlock},
    cid::{Cid, CidError},
    command::{Command, CommandError, Execute, RequestId, VerifyId},
    dag_cbor::{DagCborError, DagCborFault},
    level::{level_entry, level_of},
    machine::{ENTITY_BYTES_MAX, Effect, GraphMachine},
    operation::{
        Changes, GraphOperation, Operation, OperationDetails, OperationError, RoutingKey, routing_key,
    },
    outcome::{Change, GraphError, Outcome, Receipt},
    rows::{Applied, applied, group_prefix},
    session::{CLIENTS_MAX, FORGOTTEN_ENTRIES, IDLE_ENTRIES},
    value::{Properties, Value, ValueError, canonical_properties},
};
#[cfg(feature = "node")]
#[doc(hidden)]
pub use self::{live_nodes::SharedLiveNodes, machine::ApplyResult, transaction::clock_of};
#[doc(hidden)]
pub mod archive;
#[doc(hidden)]
pub mod copy;
#[doc(hidden)]
pub mod import;
#[doc(hidden)]
pub mod seal;
