//! The graph: values, blocks, operations, and the deterministic state machine that applies a partition's log to a graph
//! store. It must not use a clock, randomness or a thread, nor do I/O except through that store.
//!
//! An entity (node or edge) is identified by the CID of its first block. Each change appends a block that links to the previous one; only
//! retention and erasure remove blocks. The same log gives the same rows on every replica, which the [`digest`] verifies.
#![cfg_attr(not(feature = "node"), allow(unreachable_pub, reason = "exported only to a node"))]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod apply;
#[doc(hidden)]
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "only nodes seek in memory"))]
pub mod cache;
#[doc(hidden)]
pub mod history;
#[doc(hidden)]
pub mod migrate;
mod model;
pub mod read;
mod state;
mod transfer;

#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::model::block_contents::BlockContents;
#[cfg(feature = "node")]
#[doc(hidden)]
pub use self::{
    apply::ApplyResult,
    state::{live_nodes::SharedLiveNodes, transaction::clock_of},
};
pub use self::{
    apply::{ENTITY_BYTES_MAX, Effect, GraphMachine},
    model::{
        block::{Block, EdgeBlock, Generation, Kind, Marks, NodeBlock, VersionBlock},
        cid::{Cid, CidError},
        command::{Command, CommandError, Execute, RequestId, VerifyId},
        dag_cbor::{DagCborError, DagCborFault},
        operation::{
            Changes, GraphOperation, Operation, OperationDetails, OperationError, RoutingKey, routing_key,
        },
        outcome::{Change, GraphError, Outcome, Receipt},
        value::{Properties, Value, ValueError, canonical_properties},
    },
    state::{
        level::{level_entry, level_of},
        rows::{Applied, applied, group_prefix},
        session::{CLIENTS_MAX, FORGOTTEN_ENTRIES, IDLE_ENTRIES},
    },
};
pub use self::{
    apply::{import, is_client_write, is_coordinated},
    read::{conflict, feed, mvcc, read_set, validation},
    state::{commit, digest, guard, numeric_id, seal, single, transaction},
    transfer::{archive, copy, cut, snapshot},
};
#[cfg(feature = "node")]
pub use self::{model::json, state::sample, transfer::bulk};
