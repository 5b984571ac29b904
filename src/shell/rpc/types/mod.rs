//! The public API's settings, requests and responses.

pub mod cluster;
pub mod config;
mod freshness;
mod health;
mod query;
mod read_level;
mod receipt;
pub mod resources;
mod role;
pub mod settings;
mod table;

pub use kotoba_placement::health::{LinkFault, Sickness};

pub use self::{
    cluster::{
        ClusterEvent, ClusterStats, ClusterStatus, LogEntry, NodeId, NodeInfo, NodeRole, PartitionId,
        ReplicationHealth,
    },
    config::{
        ClusterConfig, ConfigError, LogTuning, MembershipConfig, NetworkTuning, RaftTuning,
        ReplicationConfig, StoreTuning, TlsConfig, Tuning,
    },
    freshness::{Answer, Consistency, ReadOptions, ReadPlace, SessionToken, Staleness},
    health::HealthProblem,
    query::{Direction, DistributedQuery, Entity, EntityKind, Neighbor, Query, QueryResult, Version},
    read_level::{Bookmark, Freshness, QueryOptions, ReadLevel},
    receipt::Receipt,
    resources::{AllowedHost, FullCopy, ResourceLimits},
    role::Role,
    table::Table,
};
