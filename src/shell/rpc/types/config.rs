//! Cluster and node configuration.
//!
//! [`ClusterConfig`], [`MembershipConfig`] and [`ReplicationConfig`] are exhaustive: users write them as full literals, so they never gain
//! a field. All other settings are in [`Tuning`] and [`TlsConfig`]. Every type has a `Default`, every duration and size states its unit,
//! and `check` reports an invalid setting in one sentence.
#![expect(clippy::disallowed_types, reason = "the public API gives ClusterConfig.nodes this type")]

use std::{collections::HashMap, fmt, path::PathBuf, time::Duration};

use kotoba_base::limits::{HIBERNATION_MAX, PARTITIONS_MAX, PROMISE_MAX};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::REPLICATION_FACTOR_MAX;

use super::cluster::{NodeId, NodeInfo};

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The setting, as in `raft.election_timeout`.
    pub setting: &'static str,
    /// What is wrong with it.
    pub problem: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.setting, self.problem)
    }
}

impl std::error::Error for ConfigError {}

/// The initial configuration, used at bootstrap. Afterwards the meta group's state applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The initial members, including this node. Empty means a single-node cluster.
    pub nodes: HashMap<NodeId, NodeInfo>,
    /// The target number of replicas per partition, capped by the number of nodes.
    pub replication_factor: usize,
    /// The number of partitions that the cluster is founded with. `ALTER DATABASE` changes it later. The default, 0, is automatic: the
    /// cluster begins with one partition, and repartitions when more nodes can share a large or busy database.
    pub partition_count: usize,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self { nodes: HashMap::new(), replication_factor: 3, partition_count: 0 }
    }
}

impl ClusterConfig {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        within("partition_count", self.partition_count, 0, PARTITIONS_MAX as usize)?;
        within("replication_factor", self.replication_factor, 1, REPLICATION_FACTOR_MAX as usize)?;
        for (id, info) in &self.nodes {
            if !id.is_valid() {
                return Err(problem("nodes", format!("{:?} cannot be a node id", id.0)));
            }
            if info.id != *id {
                return Err(problem("nodes", format!("the entry of {id} has the id {}", info.id)));
            }
        }
        Ok(())
    }
}

/// Gossip and failure detection, which work in seconds. Elections work in milliseconds and follow [`RaftTuning`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipConfig {
    /// How often a node sends heartbeats.
    pub heartbeat_interval: Duration,
    /// How often silent nodes are checked against `failure_timeout`; at least once in that time.
    pub failure_detection_interval: Duration,
    /// Heartbeats in a row that may be missing before a node is suspected.
    pub max_missed_heartbeats: u32,
    /// How long a node must be silent to count as failed.
    pub failure_timeout: Duration,
    /// How often nodes gossip.
    pub gossip_interval: Duration,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_secs(1),
            failure_detection_interval: Duration::from_secs(5),
            max_missed_heartbeats: 3,
            failure_timeout: Duration::from_secs(15),
            gossip_interval: Duration::from_secs(2),
        }
    }
}

impl MembershipConfig {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        positive("membership.heartbeat_interval", self.heartbeat_interval)?;
        positive("membership.failure_detection_interval", self.failure_detection_interval)?;
        positive("membership.gossip_interval", self.gossip_interval)?;
        if self.max_missed_heartbeats == 0 {
            return Err(problem("membership.max_missed_heartbeats", "must be at least 1".into()));
        }
        longer(
            "membership.failure_timeout",
            self.failure_timeout,
            "heartbeat_interval",
            self.heartbeat_interval,
        )
    }
}

/// How writes of the `Eventual` consistency level are queued and delivered.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicationConfig {
    /// Replicas of each partition; [`ClusterConfig::replication_factor`] decides where both are given.
    pub replication_factor: usize,
    /// Delivery attempts, one per `queue_processing_interval`, before backing off from a partition. A write is never discarded.
    pub max_retries: u32,
    /// The pause between later attempts.
    pub status_check_interval: Duration,
    /// The pause between the first attempts.
    pub queue_processing_interval: Duration,
    /// How often the replicas of a partition are compared, if it was written to since (5 min). A replica that differs from the majority is
    /// replaced. Zero: never.
    pub full_sync_interval: Duration,
    /// The replication lag from which the cluster is reported as unhealthy.
    pub node_failure_timeout: Duration,
    /// Fault injection: the fraction of replication messages that a simulator drops (`kotoba-sim run --failure-rate`). **A node always
    /// ignores it**, and only checks that it is between 0 and 1.
    pub failure_rate: f32,
}

impl Default for ReplicationConfig {
    fn default() -> Self {
        Self {
            replication_factor: 3,
            max_retries: 3,
            status_check_interval: Duration::from_secs(5),
            queue_processing_interval: Duration::from_millis(100),
            full_sync_interval: Duration::from_secs(300),
            node_failure_timeout: Duration::from_secs(30),
            failure_rate: 0.01,
        }
    }
}

impl ReplicationConfig {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        within(
            "replication.replication_factor",
            self.replication_factor,
            1,
            REPLICATION_FACTOR_MAX as usize,
        )?;
        positive("replication.status_check_interval", self.status_check_interval)?;
        positive("replication.queue_processing_interval", self.queue_processing_interval)?;
        positive("replication.node_failure_timeout", self.node_failure_timeout)?;
        if !(0.0..=1.0).contains(&self.failure_rate) {
            return Err(problem(
                "replication.failure_rate",
                format!("{} is no share of 1", self.failure_rate),
            ));
        }
        Ok(())
    }
}

/// Everything else that can be tuned on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tuning {
    /// Elections and replication.
    pub raft: RaftTuning,
    /// The write-ahead log.
    pub log: LogTuning,
    /// The graph store.
    pub store: StoreTuning,
    /// Connections and requests.
    pub network: NetworkTuning,
}

impl Tuning {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        self.raft.check()?;
        self.log.check()?;
        self.store.check()?;
        self.network.check()
    }
}

/// Elections and replication. All nodes of a cluster should have the same values, except for `election_delay`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftTuning {
    /// How often a leader sends heartbeats (100 ms).
    pub heartbeat_interval: Duration,
    /// How long a follower waits for its leader before it starts an election (500 ms). Each wait is randomized between this and twice this,
    /// to avoid split votes.
    pub election_timeout: Duration,
    /// How long the leader of an idle group may send no heartbeats (10 s). Nodes still exchange node-level heartbeats ten times a second,
    /// so failure detection is no slower. Zero disables hibernation.
    pub hibernation: Duration,
    /// Added to this node's election timeout, and at most `election_timeout` (0). Use it for a node that is slow or far from the clients:
    /// it leads only if no other node can, and others take over once the cluster has been quiet for a while.
    pub election_delay: Duration,
    /// The most payload bytes of applied entries that a group keeps for a follower that lags (1 GiB). A group keeps no more than its own
    /// size, or 4 MiB if it is smaller, because a snapshot is then cheaper.
    pub keep_bytes: u64,
    /// With lease reads, how long followers promise not to elect another leader (250 ms). Failover takes at most that much longer. Zero:
    /// lease reads are confirmed like other reads.
    pub lease_promise: Duration,
    /// The maximum clock drift of any node, in parts per million (100,000, or 10 %). Lease reads depend on this bound.
    pub clock_drift_ppm: u32,
}

impl Default for RaftTuning {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(500),
            hibernation: Duration::from_secs(10),
            election_delay: Duration::ZERO,
            keep_bytes: 1 << 30,
            lease_promise: Duration::from_millis(250),
            clock_drift_ppm: 100_000,
        }
    }
}

impl RaftTuning {
    fn check(&self) -> Result<(), ConfigError> {
        positive("raft.heartbeat_interval", self.heartbeat_interval)?;
        // One lost or late heartbeat must not cost a leader its term.
        if self.election_timeout < self.heartbeat_interval.saturating_mul(3) {
            let text = format!(
                "{:?} is less than three times the heartbeat interval of {:?}",
                self.election_timeout, self.heartbeat_interval
            );
            return Err(problem("raft.election_timeout", text));
        }
        if self.hibernation > HIBERNATION_MAX {
            let text = format!("{:?} is more than {HIBERNATION_MAX:?}", self.hibernation);
            return Err(problem("raft.hibernation", text));
        }
        if self.election_delay > self.election_timeout {
            let text = format!(
                "{:?} is more than the election timeout of {:?}",
                self.election_delay, self.election_timeout
            );
            return Err(problem("raft.election_delay", text));
        }
        if self.lease_promise > PROMISE_MAX {
            let text = format!("{:?} is more than {PROMISE_MAX:?}", self.lease_promise);
            return Err(problem("raft.lease_promise", text));
        }
        if self.clock_drift_ppm >= 1_000_000 {
            let text = format!("{} says nothing: such a clock may stand still", self.clock_drift_ppm);
            return Err(problem("raft.clock_drift_ppm", text));
        }
        Ok(())
    }
}

/// The write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogTuning {
    /// Bytes of one segment file (16 MiB). Filled with zeros when it is created.
    pub segment_bytes: u64,
    /// Bytes of recent entries kept in memory for followers and the state machine (32 MiB, all
    /// groups together).
    pub cache_bytes: u64,
    /// The log size at which the graph store is flushed early, so that the log can be truncated (256 MiB). The log may grow to four times
    /// this while a follower receives a snapshot, since it will need the entries that follow.
    pub disk_budget_bytes: u64,
    /// Disk space to keep free. With less, the node accepts no writes and leads no group (256 MiB).
    pub disk_reserve_bytes: u64,
    /// How often a node with a full disk checks for free space (500 ms).
    pub disk_full_poll_interval: Duration,
}

impl Default for LogTuning {
    fn default() -> Self {
        Self {
            segment_bytes: 16 << 20,
            cache_bytes: 32 << 20,
            disk_budget_bytes: 256 << 20,
            disk_reserve_bytes: 256 << 20,
            disk_full_poll_interval: Duration::from_millis(500),
        }
    }
}

/// The lower limit of a size, which a simulation with shrunk bounds waives.
fn minimum(bytes: u64) -> u64 {
    #[cfg(feature = "model")]
    if kotoba_base::bounds::are_shrunk() {
        return 1;
    }
    bytes
}

impl LogTuning {
    fn check(&self) -> Result<(), ConfigError> {
        in_bytes("log.segment_bytes", self.segment_bytes, minimum(4 << 20), 1 << 30)?;
        in_bytes("log.cache_bytes", self.cache_bytes, minimum(1 << 20), 1 << 40)?;
        in_bytes(
            "log.disk_budget_bytes",
            self.disk_budget_bytes,
            self.segment_bytes.saturating_mul(4),
            1 << 50,
        )?;
        in_bytes("log.disk_reserve_bytes", self.disk_reserve_bytes, 0, 1 << 50)?;
        positive("log.disk_full_poll_interval", self.disk_full_poll_interval)
    }
}

/// The graph store: sorted tables on disk. Its flushes may be lazy: the log makes writes durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreTuning {
    /// Read cache: half for table blocks, half for the liveness of graph nodes (32 MiB).
    pub cache_bytes: u64,
    /// Memory for writes that are not yet in a table on disk (64 MiB). When it is full, writes stall.
    pub write_buffer_bytes: u64,
    /// Bits of bloom filter per key (10: about 1 % of look-ups of absent keys touch the disk).
    pub bloom_bits_per_key: u32,
    /// Compactions that may run at once (2). With more than one, flushed tables do not wait for a long compaction.
    pub compaction_threads: usize,
    /// How often the store's durable index is reported to the log, which may then be truncated (10 s).
    pub persist_interval: Duration,
}

impl Default for StoreTuning {
    fn default() -> Self {
        Self {
            cache_bytes: 32 << 20,
            write_buffer_bytes: 64 << 20,
            bloom_bits_per_key: 10,
            compaction_threads: 2,
            persist_interval: Duration::from_secs(10),
        }
    }
}

impl StoreTuning {
    fn check(&self) -> Result<(), ConfigError> {
        in_bytes("store.cache_bytes", self.cache_bytes, 1 << 20, 1 << 40)?;
        in_bytes("store.write_buffer_bytes", self.write_buffer_bytes, 1 << 20, 1 << 32)?;
        within("store.bloom_bits_per_key", self.bloom_bits_per_key as usize, 1, 64)?;
        within("store.compaction_threads", self.compaction_threads, 1, 64)?;
        positive("store.persist_interval", self.persist_interval)
    }
}

/// Connections and requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkTuning {
    /// The timeout for establishing a connection (1 s).
    pub connect_timeout: Duration,
    /// How often an idle connection is pinged (1 s).
    pub keep_alive_interval: Duration,
    /// The timeout for a ping's reply (2 s).
    pub keep_alive_timeout: Duration,
    /// The initial backoff for reconnecting to a peer (20 ms). It doubles with each attempt.
    pub reconnect_backoff_min: Duration,
    /// The maximum backoff (1 s).
    pub reconnect_backoff_max: Duration,
    /// The rate limit for all snapshots that a node sends, in bytes per second (0: unlimited).
    pub snapshot_bytes_per_second: u64,
    /// How long a request may wait for its outcome before it is answered as unknown (5 s).
    pub request_timeout: Duration,
    /// How long a graceful shutdown waits for requests in flight (5 s).
    pub shutdown_timeout: Duration,
}

impl Default for NetworkTuning {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            keep_alive_interval: Duration::from_secs(1),
            keep_alive_timeout: Duration::from_secs(2),
            reconnect_backoff_min: Duration::from_millis(20),
            reconnect_backoff_max: Duration::from_secs(1),
            snapshot_bytes_per_second: 0,
            request_timeout: Duration::from_secs(5),
            shutdown_timeout: Duration::from_secs(5),
        }
    }
}

impl NetworkTuning {
    fn check(&self) -> Result<(), ConfigError> {
        positive("network.connect_timeout", self.connect_timeout)?;
        positive("network.keep_alive_interval", self.keep_alive_interval)?;
        positive("network.keep_alive_timeout", self.keep_alive_timeout)?;
        positive("network.reconnect_backoff_min", self.reconnect_backoff_min)?;
        if self.reconnect_backoff_max < self.reconnect_backoff_min {
            let text =
                format!("must not be less than reconnect_backoff_min ({:?})", self.reconnect_backoff_min);
            return Err(problem("network.reconnect_backoff_max", text));
        }
        if self.snapshot_bytes_per_second > 0 {
            in_bytes("network.snapshot_bytes_per_second", self.snapshot_bytes_per_second, 1 << 20, 1 << 40)?;
        }
        positive("network.request_timeout", self.request_timeout)?;
        positive("network.shutdown_timeout", self.shutdown_timeout)
    }
}

/// Mutual TLS for nodes and clients: both sides present a certificate from the same authority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// This side's certificate chain, PEM.
    pub cert: PathBuf,
    /// Its private key, PEM.
    pub key: PathBuf,
    /// The authority's certificate, PEM. Only what it signed is trusted.
    pub ca: PathBuf,
}

impl TlsConfig {
    /// Takes all three files, or returns `None` if none is given.
    ///
    /// # Errors
    /// If only some are given.
    pub fn from_parts(
        cert: Option<PathBuf>,
        key: Option<PathBuf>,
        ca: Option<PathBuf>,
    ) -> Result<Option<Self>, ConfigError> {
        match (cert, key, ca) {
            (None, None, None) => Ok(None),
            (Some(cert), Some(key), Some(ca)) => Ok(Some(Self { cert, key, ca })),
            _ => Err(problem(
                "tls",
                "certificate, key and authority belong together: give all three or none".into(),
            )),
        }
    }
}

fn problem(setting: &'static str, problem: String) -> ConfigError {
    ConfigError { setting, problem }
}

fn positive(setting: &'static str, value: Duration) -> Result<(), ConfigError> {
    if value.is_zero() { Err(problem(setting, "must be longer than zero".into())) } else { Ok(()) }
}

fn longer(setting: &'static str, value: Duration, than: &str, other: Duration) -> Result<(), ConfigError> {
    if value > other {
        return Ok(());
    }
    Err(problem(setting, format!("{value:?} is not longer than {than} ({other:?})")))
}

fn within(setting: &'static str, value: usize, min: usize, max: usize) -> Result<(), ConfigError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(problem(setting, format!("{value} is not within {min} to {max}")))
}

pub(super) fn in_bytes(setting: &'static str, value: u64, min: u64, max: u64) -> Result<(), ConfigError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(problem(setting, format!("{value} bytes are not within {min} to {max}")))
}

impl From<ConfigError> for ClusterError {
    fn from(error: ConfigError) -> Self {
        Self::new(ErrorCode::Configuration, error.to_string())
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
