//! KotobaDB Cluster: a content-addressed graph database made highly available.
//!
//! - [`host`]: replicate a state machine of your own, on any runtime. Start here to embed the engine.
//! - [`raft`], [`multiraft`] and [`storage::wal`]: the consensus core and the log under it. Without default features the crate
//!   is these and `host`, free of I/O and of the standard library; the feature `disk` adds real files.
//! - `KotobaCluster` and `client` (default features): a node of the database, and its clients.
// The simulator's `tokio::time::Instant` is the standard library's by another name, and no real time.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

/// Whether a known bug is to be made here, to see that the tests find it (see `docs/testing.md`).
#[cfg(not(kotoba_mutants))]
macro_rules! mutant {
    ($id:ident) => {
        false
    };
}
#[cfg(kotoba_mutants)]
macro_rules! mutant {
    ($id:ident) => {
        $crate::mutants::is_active($crate::mutants::Mutant::$id)
    };
}

/// An internal bound that a simulation may shrink (see `bounds.rs`).
#[cfg(not(all(feature = "model", feature = "graph")))]
#[allow(unused_macros, reason = "some sets of features have no such bound")]
macro_rules! bound {
    ($name:expr $(, $least:expr)?) => {
        $name
    };
}
#[cfg(all(feature = "model", feature = "graph"))]
macro_rules! bound {
    ($name:expr) => {
        bound!($name, 1)
    };
    ($name:expr, $least:expr) => {
        $crate::bounds::value(const { $crate::bounds::hash(stringify!($name)) }, $name, $least)
    };
}

#[cfg(feature = "node")]
pub mod api;
#[cfg(feature = "query")]
pub mod bolt;
#[cfg(all(feature = "model", feature = "graph"))]
#[doc(hidden)]
pub mod bounds;
#[cfg(all(feature = "node", not(madsim)))]
pub mod cli;
#[cfg(feature = "node")]
pub mod client;
#[cfg(feature = "node")]
pub mod error;
#[cfg(all(feature = "node", not(madsim)))]
mod files;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "graph")]
pub mod graph;
#[cfg(any(feature = "graph", feature = "query"))]
mod hashed;
pub mod host;
mod level;
pub mod limits;
pub mod multiraft;
#[cfg(kotoba_mutants)]
pub mod mutants;
#[cfg(feature = "node")]
mod net;
#[cfg(feature = "node")]
mod node;
pub mod placement;
#[cfg(feature = "query")]
pub mod query;
pub mod raft;
#[cfg(all(feature = "disk", not(madsim)))]
mod runtime;
#[cfg(all(feature = "disk", madsim))]
pub mod runtime;
#[cfg(feature = "node")]
mod search;
pub mod storage;
// Public for the simulator. Its interface may still change.
#[doc(hidden)]
pub mod txn;
#[cfg(feature = "node")]
mod types;
/// Who looks on while a simulated node works.
#[cfg(madsim)]
pub mod watcher {
    pub use crate::node::driver::watcher::{Moment, Watcher, install};
}
/// Failpoints and trace events of a simulated node's transactions.
#[cfg(madsim)]
pub mod probe {
    pub use crate::node::probe::{Event, Failpoint, Probe, Step, install};
}
#[cfg(feature = "wire")]
mod wire;

pub use self::level::{FeatureLevel, UnknownLevel};
#[cfg(feature = "node")]
pub use self::{
    api::{
        ClusterEvents, ClusterNetwork, EventsEnded, KotobaCluster, KotobaClusterBuilder, Parameters,
        RaftMessage, RaftReply, ReplicationManager, ReplicationStatus, Transaction,
    },
    error::{ClusterError, ErrorCode},
    graph::{Cid, Operation, OperationDetails, Properties, Value},
    net::secret::ClusterSecret,
    placement::manager::{DistributionStats, KeyRange, PartitionManager, RebalancePlan},
    raft::ReadMode,
    types::{
        AllowedHost, Answer, ClusterConfig, ClusterEvent, ClusterStats, ClusterStatus, Consistency,
        Direction, DistributedQuery, Entity, EntityKind, FullCopy, LogEntry, LogTuning, MembershipConfig,
        Neighbor, NetworkTuning, NodeId, NodeInfo, NodeRole, PartitionId, Query, QueryResult, RaftTuning,
        ReadOptions, ReadPlace, Receipt, ReplicationConfig, ReplicationHealth, ResourceLimits, SessionToken,
        Staleness, StoreTuning, Table, TlsConfig, Tuning, Version,
    },
};
#[cfg(feature = "node")]
pub use crate::types::{Bookmark, Freshness, HealthProblem, LinkFault, QueryOptions, ReadLevel, Sickness};
