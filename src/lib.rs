//! KotobaDB Cluster: a content-addressed graph database made highly available.
//!
//! - [`service`]: replicate a state machine of your own. Start here; the feature `server` adds a ready runtime.
//! - [`host`]: the same without forwarding and sessions.
//! - [`raft`], [`multiraft`] and [`storage::wal`]: the consensus core and the log under it. Without default features the crate
//!   is all these, free of I/O and of the standard library; the feature `disk` adds real files.
//! - `KotobaCluster` and `client` (default features): a node of the database, and its clients.
//!
//! This crate only re-exports the internal crates under `src/`. Its paths are the stable ones: do not depend on those crates.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
/// What a node keeps on disk: the write-ahead log and, with the feature `graph`, the graph store.
pub mod storage {
    #[doc(inline)]
    pub use kotoba_storage::{disk, wal};
    #[cfg(feature = "graph")]
    #[doc(inline)]
    pub use kotoba_store::graph_store;
}
/// The clock, disk and network that a simulator gives to its nodes.
#[cfg(all(feature = "node", madsim))]
pub mod runtime {
    pub use kotoba_runtime::{Acceptor, Access, Connection, Disk, FileId, Host, Kind, Waiting, fs, install};
}
/// Observes the replicas of a simulated node.
#[cfg(madsim)]
pub mod watcher {
    pub use kotoba_node::driver::watcher::{DriverEvent, Watcher, install};
}
/// Writes and restores the backups of a simulated cluster.
#[cfg(madsim)]
pub mod backup {
    pub use kotoba_archive::{CHECKPOINT, Catalog, Folder, Pending, Store};
    pub use kotoba_coordinator::ArchiveConfig;
    pub use kotoba_node::backup::{Backup, FirstNode, Manifest, fetch, file_name, inspect, write_anchors};
}
/// Failpoints and trace events of a simulated node's transactions.
#[cfg(madsim)]
pub mod probe {
    pub use kotoba_node::probe::{Event, Failpoint, Probe, Step, install};
}

#[cfg(all(feature = "model", feature = "graph"))]
#[doc(hidden)]
pub use kotoba_base::bounds;
#[cfg(kotoba_mutants)]
#[doc(inline)]
pub use kotoba_base::mutants;
#[doc(inline)]
pub use kotoba_base::{
    level::{FeatureLevel, UnknownLevel},
    limits,
};
#[cfg(feature = "query")]
#[doc(inline)]
pub use kotoba_bolt as bolt;
#[cfg(all(feature = "node", not(madsim)))]
#[doc(inline)]
pub use kotoba_cli as cli;
#[cfg(feature = "node")]
#[doc(inline)]
pub use kotoba_client as client;
#[doc(inline)]
pub use kotoba_consensus::multiraft;
/// The Raft core.
///
/// Three replicas in one loop:
///
/// ```
#[doc = include_str!("../examples/embed.rs")]
/// ```
///
#[doc(inline)]
pub use kotoba_consensus::raft;
#[cfg(feature = "node")]
#[doc(inline)]
pub use kotoba_error as error;
#[cfg(feature = "graph")]
#[doc(inline)]
pub use kotoba_graph as graph;
/// Replication of a state machine of your own.
///
/// Three members in one process:
///
/// ```
#[doc = include_str!("../examples/counter.rs")]
/// ```
///
#[doc(inline)]
pub use kotoba_host as host;
#[cfg(feature = "graph")]
#[doc(inline)]
pub use kotoba_placement as placement;
#[cfg(feature = "query")]
#[doc(inline)]
pub use kotoba_query as query;
#[cfg(feature = "node")]
#[doc(inline)]
pub use kotoba_rpc::{
    net::secret::ClusterSecret,
    types::{
        AllowedHost, Answer, Bookmark, ClusterConfig, ClusterEvent, ClusterStats, ClusterStatus, Consistency,
        Direction, DistributedQuery, Entity, EntityKind, Freshness, FullCopy, HealthProblem, LinkFault,
        LogEntry, LogTuning, MembershipConfig, Neighbor, NetworkTuning, NodeId, NodeInfo, NodeRole,
        PartitionId, Query, QueryOptions, QueryResult, RaftTuning, ReadLevel, ReadOptions, ReadPlace,
        Receipt, ReplicationConfig, ReplicationHealth, ResourceLimits, SessionToken, Sickness, Staleness,
        StoreTuning, Table, TlsConfig, Tuning, Version,
    },
};
#[cfg(feature = "node")]
#[doc(inline)]
pub use kotoba_server::api;
#[doc(inline)]
pub use kotoba_service as service;
// Public for the simulator. Its interface may still change.
#[cfg(feature = "graph")]
#[doc(hidden)]
pub use kotoba_txn as txn;

#[cfg(feature = "node")]
pub use self::{
    api::{
        ClusterEvents, ClusterNetwork, Database, EventsEnded, KotobaCluster, KotobaClusterBuilder,
        Parameters, RaftMessage, RaftReply, ReplicationManager, ReplicationStatus, Transaction,
    },
    error::{ClusterError, ErrorCode},
    graph::{Cid, Operation, OperationDetails, Properties, Value},
    placement::manager::{DistributionStats, KeyRange, PartitionManager, RebalancePlan},
    raft::ReadMode,
};
