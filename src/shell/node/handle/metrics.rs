//! The node's Prometheus metrics, served at `/metrics`.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use kotoba_placement::NodeId;
use kotoba_runtime::clock;
use kotoba_store::graph_store::{GraphStore, StoreMetrics};
use prometheus_client::{
    metrics::{
        counter::Counter,
        family::Family,
        gauge::{ConstGauge, Gauge},
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use super::calls::Calls;

/// A label and its value.
type Label = [(&'static str, String); 1];

/// Clones share the same metrics.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Clients' requests.
    pub calls: Calls,
    /// The node's start time, in Unix seconds.
    started: u64,
    /// Commits coordinated here that a conflict aborted.
    pub conflicts: Counter,
    /// Leader changes that this node has observed.
    pub(crate) leader_changes: Counter,
    /// Sick nodes and broken links detected.
    pub(crate) health_alarms: Counter,
    /// Entries that this node has appended as leader.
    pub(crate) proposals: Counter,
    /// Proposals that it has refused.
    pub(crate) proposals_refused: Counter,
    /// Latency from proposal to commit.
    pub(crate) commits: Histogram,
    /// Latency of writing and flushing a WAL batch.
    pub(crate) syncs: Histogram,
    /// Round-trip time to each peer.
    round_trips: Family<Label, Histogram, fn() -> Histogram>,
    /// Damaged local replicas that were replaced.
    pub replaced: Counter,
    /// Local replicas whose state differed from the majority's.
    pub differed: Counter,
    /// Partitions led here whose replicas have diverged, with no state held by a majority.
    pub disputed: Gauge,
    /// 1 if other machines can reach the node without TLS.
    pub tls_missing: Gauge,
    pub(crate) snapshots: Snapshots,
    /// Transactions that began at the safe timestamp, or on the projection beyond it.
    pub weak_reads: Counter,
    /// Rounds of this node that have advanced all clocks.
    pub closing_rounds: Counter,
    /// The graph in memory.
    pub projection: ProjectionMetrics,
    pub search: SearchMetrics,
    /// The graph store keeps its own counters.
    pub store: StoreStatsSource,
    /// Connections refused because of the connection limit.
    pub connections_refused: Counter,
    /// Open connections, by port.
    connections: Family<Label, Gauge>,
}

/// Reads the statistics of a graph store of any type.
#[derive(Clone, Default)]
pub struct StoreStatsSource(Arc<OnceLock<Box<dyn Fn() -> StoreMetrics + Send + Sync>>>);

impl fmt::Debug for StoreStatsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreStatsSource")
    }
}

impl StoreStatsSource {
    pub(crate) fn begin(&self, store: impl GraphStore) {
        // A node has only one store.
        let _ = self.0.set(Box::new(move || store.figures()));
    }

    pub fn figures(&self) -> StoreMetrics {
        self.0.get().map_or_else(StoreMetrics::default, |figures| figures())
    }
}

/// Counters of Raft snapshots.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots {
    pub(crate) built: Counter,
    pub(crate) failed: Counter,
    pub(crate) installed: Counter,
    pub(crate) bytes_sent: Counter,
    pub(crate) bytes_received: Counter,
}

#[derive(Clone, Debug, Default)]
pub struct SearchMetrics {
    pub hits: Counter,
    pub misses: Counter,
    pub builds: Counter,
}

/// The size and the use of the projection.
#[derive(Clone, Debug, Default)]
pub struct ProjectionMetrics {
    /// Statements that have run on it.
    pub hits: Counter,
    /// Eligible statements that read the store instead.
    pub misses: Counter,
    /// Complete builds from the store.
    pub builds: Counter,
    /// Transactions that needed no timestamp, because a fence was in place.
    pub fenced_reads: Counter,
    /// The bytes of each of [`Self::PARTS`].
    bytes: [Gauge; 4],
    row_cache_bytes: Gauge,
}

impl ProjectionMetrics {
    const PARTS: [&str; 4] = ["topology", "columns", "indexes", "old_snapshots"];

    pub fn set_row_cache_bytes(&self, bytes: usize) {
        self.row_cache_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    pub fn set_bytes(&self, bytes: [usize; 4]) {
        for (gauge, bytes) in self.bytes.iter().zip(bytes) {
            gauge.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
    }
}

/// Buckets from 0.1 ms (a fast disk's flush) to 3 s (where clients time out).
fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(1e-4, 2.0, 16))
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            calls: Calls::default(),
            started: clock::time_of_day().as_secs(),
            conflicts: Counter::default(),
            leader_changes: Counter::default(),
            health_alarms: Counter::default(),
            proposals: Counter::default(),
            proposals_refused: Counter::default(),
            commits: seconds(),
            syncs: seconds(),
            round_trips: Family::new_with_constructor(seconds),
            replaced: Counter::default(),
            differed: Counter::default(),
            disputed: Gauge::default(),
            tls_missing: Gauge::default(),
            snapshots: Snapshots::default(),
            weak_reads: Counter::default(),
            closing_rounds: Counter::default(),
            projection: ProjectionMetrics::default(),
            search: SearchMetrics::default(),
            store: StoreStatsSource::default(),
            connections_refused: Counter::default(),
            connections: Family::default(),
        }
    }
}

impl Metrics {
    /// Counts the open connections of a port.
    pub fn connections(&self, port: &str) -> Gauge {
        self.connections.get_or_create(&[("port", port.to_owned())]).clone()
    }

    /// Records a round trip to a peer.
    pub(crate) fn round_trip(&self, node: &NodeId, took: std::time::Duration) {
        self.round_trips.get_or_create(&[("node", node.0.clone())]).observe(took.as_secs_f64());
    }

    pub fn register(&self, registry: &mut Registry) {
        let Self {
            calls,
            started,
            conflicts,
            leader_changes,
            health_alarms,
            proposals,
            proposals_refused,
            commits,
            syncs,
            round_trips,
            replaced,
            differed,
            disputed,
            tls_missing,
            snapshots,
            weak_reads,
            closing_rounds,
            projection,
            search,
            store: _,
            connections_refused,
            connections,
        } = self;
        registry.register_collector(Box::new(calls.clone()));
        let Snapshots { built, failed, installed, bytes_sent, bytes_received } = snapshots;
        let mut count = |name, help, counter: &Counter| registry.register(name, help, counter.clone());
        count("cluster_leader_changes", "Times this node learnt of a group's next leader", leader_changes);
        count("health_alarms", "Times this node learnt of a sick node or a broken link", health_alarms);
        count("transaction_conflicts", "Commits coordinated here that a conflict aborted", conflicts);
        count("raft_proposals", "Entries that this node appended as a leader", proposals);
        count("raft_proposals_refused", "Entries that it was asked to append and did not", proposals_refused);
        count(
            "partition_replaced",
            "Damaged replicas here that were replaced by new ones, or took the state of another",
            replaced,
        );
        let differ = "Replicas here that held another state than a majority, and were taken out of service";
        count("partition_differed", differ, differed);
        let refused = "Connections that were not served because clients had too many";
        count("connections_refused", refused, connections_refused);
        count("snapshot_built", "Snapshots built for followers that are far behind", built);
        count("snapshot_failures", "Snapshots that could not be built", failed);
        count("snapshot_installed", "Snapshots that took the place of a state here", installed);
        count("snapshot_sent_bytes", "Bytes of snapshots sent", bytes_sent);
        count("snapshot_received_bytes", "Bytes of snapshots received", bytes_received);
        count("weak_reads", "Session and eventual transactions that took no timestamp", weak_reads);
        count("closing_rounds", "Times this node advanced the clocks of all partitions", closing_rounds);
        count("search_index_hits", "Full-text and vector searches that an index served", &search.hits);
        count("search_index_misses", "Searches that scanned for lack of a current index", &search.misses);
        count("search_index_builds", "Search indexes that were begun without usable files", &search.builds);
        count("projection_hits", "Statements that ran on the projection", &projection.hits);
        count(
            "projection_misses",
            "Statements that read the store for lack of a projection",
            &projection.misses,
        );
        count("projection_builds", "Projections that were built from the store", &projection.builds);
        count(
            "projection_fenced_reads",
            "Transactions that began under a write fence",
            &projection.fenced_reads,
        );
        for (part, bytes) in ProjectionMetrics::PARTS.iter().zip(&projection.bytes) {
            let help = format!("Memory of the projection's {}", part.replace('_', " "));
            registry.register(format!("projection_{part}_bytes"), help, bytes.clone());
        }
        let cache_help = "Memory of the row cache, which a node without a projection keeps";
        registry.register("row_cache_bytes", cache_help, projection.row_cache_bytes.clone());
        let start_help = "When the node started, in seconds since 1970";
        registry.register("process_start_time_seconds", start_help, ConstGauge::new(*started));
        let dispute_help =
            "Partitions led here whose replicas hold different states, none of them a majority's";
        registry.register("partition_disputed", dispute_help, disputed.clone());
        let plain_help = "Whether other machines can reach this node without TLS";
        registry.register("tls_missing", plain_help, tls_missing.clone());
        let commit_help = "Time from an entry's proposal until a majority had it on disk";
        registry.register("raft_commit_duration_seconds", commit_help, commits.clone());
        let sync_help = "Time to write and flush one batch of the log";
        registry.register("wal_fsync_duration_seconds", sync_help, syncs.clone());
        registry.register("connections", "Accepted connections that are open", connections.clone());
        let trip_help = "Time until another node answered on the stream to it";
        registry.register("peer_round_trip_seconds", trip_help, round_trips.clone());
    }
}
