//! A node of a cluster inside an application.

mod cluster;
mod database;
mod events;
mod failures;
mod members;
mod network;
mod replication;
mod shared;
mod transaction;

pub use kotoba_rpc::types::{
    Answer, ClusterConfig, ClusterEvent, ClusterStats, ClusterStatus, ConfigError, Consistency, Direction,
    DistributedQuery, Entity, EntityKind, LogEntry, LogTuning, MembershipConfig, Neighbor, NetworkTuning,
    NodeId, NodeInfo, NodeRole, PartitionId, Query, QueryResult, RaftTuning, ReadOptions, ReadPlace, Receipt,
    ReplicationConfig, ReplicationHealth, SessionToken, Staleness, StoreTuning, Table, TlsConfig, Tuning,
    Version, cluster as types, config,
};

pub use self::{
    cluster::{KotobaCluster, KotobaClusterBuilder},
    database::Database,
    events::{ClusterEvents, EventsEnded},
    network::{ClusterNetwork, RaftMessage, RaftReply, wire},
    replication::{ReplicationManager, ReplicationStatus},
    transaction::{Parameters, Transaction},
};
