//! The `/metrics` endpoint, in the Prometheus text format.
//!
//! Events and latencies are recorded where they occur ([`Metrics`](kotoba_node::handle::metrics::Metrics)). State, such as a term, is read
//! at scrape time ([`NodeSnapshot`]). `docs/reference/metrics.md` lists all metrics.

use std::{
    collections::BTreeMap,
    fmt,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use futures_util::future::join_all;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, PeerId, RoleKind};
use kotoba_coordinator::supervision::load::Load;
use kotoba_coordinator::{ArchiveStatus, Databases, history::History};
use kotoba_graph::history::Usage;
use kotoba_node::{
    handle::{NodeHandle, status::GroupStatus},
    peers::PeerCounters,
};
use kotoba_placement::{MetaState, PartitionId, health::HealthView};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{fs, process, tasks};
use kotoba_store::graph_store::StoreMetrics;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, prometheus_text},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};

use super::{
    Services, Serving,
    health::{Condition, Health},
};

/// The prefix of all metric names.
const PREFIX: &str = "kotoba";

/// The node's state at the time of a scrape.
#[derive(Debug)]
struct NodeSnapshot {
    own: PeerId,
    meta: Arc<MetaState>,
    absent: usize,
    groups: Vec<GroupStatus>,
    connected: Vec<PeerId>,
    health: HealthView,
    disk_full: bool,
    queued: (usize, usize),
    databases: usize,
    /// The replicas of all layouts but the one that `groups` has.
    other_groups: Vec<GroupStatus>,
    violated_constraints: usize,
    log_bytes: u64,
    log_segments: u64,
    store: StoreMetrics,
    peers: PeerCounters,
    history: Option<Usage>,
    is_erasure_pending: bool,
    archive: Option<ArchiveStatus>,
    is_warming_up: bool,
    load: Load,
    dropped_lines: u64,
}

impl NodeSnapshot {
    async fn of(
        Serving { router, queue, node_usage, databases, logs, .. }: &Serving,
    ) -> Result<Self, ClusterError> {
        let groups = router.handle.status().await;
        let groups = groups.map_err(|error| kotoba_node::handle::of_request(error, PartitionId(0)))?;
        let (shared, routing) = (&router.handle.shared, &router.routing);
        let routers = || {
            let directory = shared.directory();
            let managers = directory.all().filter_map(|(_, database)| databases.get(database.layout));
            managers.map(|manager| Arc::clone(&manager.router)).collect()
        };
        let (history, other_groups) = (node_usage.get(routers).await, other_groups(&router.handle).await);
        Ok(Self {
            own: shared.peer,
            meta: routing.meta(),
            absent: shared.absent().len(),
            groups,
            connected: router.peers.connected(),
            health: shared.health.borrow().clone(),
            disk_full: shared.disk_full.load(Relaxed),
            queued: queue.counts(),
            databases: 1 + shared
                .directory()
                .iter()
                .filter(|(_, database)| !database.epoch.is_sealed())
                .count(),
            other_groups,
            violated_constraints: databases.with_violated_constraints().len(),
            log_bytes: shared.log.bytes.load(Relaxed),
            log_segments: shared.log.newest_segment.load(Relaxed) - shared.log.oldest_segment.load(Relaxed)
                + 1,
            store: shared.metrics.store.figures(),
            peers: router.peers.counters(),
            history,
            archive: databases.archive_status(),
            is_warming_up: databases.warm_up.is_running(),
            load: databases.load(),
            dropped_lines: logs.dropped(),
            is_erasure_pending: is_erasure_pending(databases)?,
        })
    }

    fn node(&self, peer: PeerId) -> String {
        self.meta.members.get(&peer).map_or_else(|| peer.0.to_string(), |member| member.node.0.clone())
    }

    /// Other databases are aggregated, because a scrape needs no password and a cluster may have thousands.
    fn encode_other_databases(&self, writer: &mut MetricWriter<'_>) -> fmt::Result {
        writer.gauge(
            "database_replicas_faulted",
            "Replicas of databases other than neo4j that are out of service",
            self.other_groups.iter().filter(|group| group.fault.is_some()).count(),
        )?;
        writer.gauge(
            "database_replicas_leaderless",
            "Sound replicas of databases other than neo4j that know no leader",
            self.other_groups.iter().filter(|group| is_leaderless(group)).count(),
        )?;
        let others = self.meta.active().map(|(peer, _)| peer).filter(|peer| *peer != self.own);
        let mut lags = BTreeMap::from_iter(others.map(|peer| (peer, 0)));
        for (peer, lag) in self.other_groups.iter().flat_map(|group| &group.follower_lags) {
            lags.entry(*peer).and_modify(|largest| *largest = (*lag).max(*largest));
        }
        writer.family(
            MetricType::Gauge,
            "database_follower_lag_entries",
            "The most entries that a follower lacks in a group of those databases that this node leads",
            lags.into_iter().map(|(peer, lag)| (vec![("node", self.node(peer))], lag)),
        )
    }

    /// One labelled value for each group that this node has a replica of.
    fn groups(&self, value: impl Fn(&GroupStatus) -> u64) -> impl Iterator<Item = (Vec<Pair>, u64)> {
        self.groups.iter().map(move |group| (vec![("group", label_of(group.group))], value(group)))
    }
}

async fn other_groups(handle: &NodeHandle) -> Vec<GroupStatus> {
    let directory = handle.shared.directory();
    // The control group of `neo4j` is the meta group, which its other layouts would list again.
    let layouts = directory.layouts().filter(|(id, _)| *id != handle.layout.id).filter_map(|(id, layout)| {
        let has_control = !layout.database.is_default() && directory.get(layout.database)?.layout == id;
        Some((handle.of_layout(id)?, has_control))
    });
    let requests = layouts.map(|(handle, has_control)| async move {
        let mut groups = handle.status().await.unwrap_or_default();
        groups.retain(|group| has_control || group.group != GroupId::META);
        groups
    });
    join_all(Vec::from_iter(requests)).await.into_iter().flatten().collect()
}

fn is_erasure_pending(databases: &Arc<Databases>) -> Result<bool, ClusterError> {
    let directory = databases.default.router.handle.shared.directory();
    for home in directory.all().filter_map(|(id, _)| databases.get(id.home())) {
        if History::of(&home).scrubbed() < home.retention()?.erased {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_leaderless(group: &GroupStatus) -> bool {
    group.fault.is_none() && group.leader.is_none()
}

type Pair = (&'static str, String);

fn label_of(group: GroupId) -> String {
    PartitionId::of_group(group).map_or_else(|| "meta".to_owned(), |partition| partition.0.to_string())
}

/// Writes single metrics and metric families.
struct MetricWriter<'a>(DescriptorEncoder<'a>);

impl MetricWriter<'_> {
    fn archive(&mut self, status: Option<&ArchiveStatus>) -> fmt::Result {
        let none = ArchiveStatus::default();
        let ArchiveStatus {
            lag,
            full_backup_overdue,
            expiry_overdue,
            has_lost_objects,
            failures,
            written_bytes,
            ..
        } = *status.unwrap_or(&none);
        self.gauge("archive_enabled", "1 where the node has an archive", status.is_some())?;
        self.gauge(
            "archive_lag_seconds",
            "For how long this node has been trying to archive changes",
            lag.as_secs(),
        )?;
        self.gauge(
            "archive_full_backup_overdue_seconds",
            "For how long a full backup has been due here",
            full_backup_overdue.as_secs(),
        )?;
        self.gauge(
            "archive_expiry_overdue_seconds",
            "For how long this node has been trying to check the archive or to delete expired backups",
            expiry_overdue.as_secs(),
        )?;
        self.gauge(
            "archive_objects_lost",
            "1 for a day after an object was found to be lost",
            has_lost_objects,
        )?;
        self.counter("archive_failures", "Failed attempts to archive or expire", failures)?;
        self.counter(
            "archive_written_bytes",
            "Bytes of the segments that this node has archived",
            written_bytes,
        )
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<u64>) -> fmt::Result {
        self.family(MetricType::Gauge, name, help, [(Vec::new(), value.try_into().unwrap_or(u64::MAX))])
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.family(MetricType::Counter, name, help, [(Vec::new(), value)])
    }

    fn family(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &str,
        rows: impl IntoIterator<Item = (Vec<Pair>, u64)>,
    ) -> fmt::Result {
        let mut rows = rows.into_iter().peekable();
        if rows.peek().is_none() {
            return Ok(());
        }
        let mut encoder = self.0.encode_descriptor(name, &format!("{help}."), None, kind)?;
        for (labels, value) in rows {
            let row = encoder.encode_family(&labels)?;
            match kind {
                MetricType::Counter => ConstCounter::new(value).encode(row)?,
                _ => ConstGauge::new(value).encode(row)?,
            }
        }
        Ok(())
    }
}

impl Collector for NodeSnapshot {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        use MetricType::{Counter, Gauge};
        let mut writer = MetricWriter(encoder);
        let members = self.meta.active().count();
        writer.gauge("cluster_nodes", "Members of the cluster", members)?;
        writer.gauge("cluster_nodes_total", "The earlier name of kotoba_cluster_nodes", members)?;
        writer.gauge("cluster_nodes_absent", "Members that are marked absent", self.absent)?;
        let active = "Members that this node has a connection to, itself included";
        writer.gauge("cluster_nodes_active", active, self.connected.len() + 1)?;

        let leads = |group: &GroupStatus| u64::from(group.role == RoleKind::Leader);
        writer.family(Gauge, "raft_leader", "1 where this node leads the group", self.groups(leads))?;
        let term = self.groups(|group| group.term.0);
        writer.family(Gauge, "raft_term", "The group's term", term)?;
        let commit = self.groups(|group| group.commit.0);
        writer.family(Gauge, "raft_commit_index", "The last entry known to be committed", commit)?;
        let applied = self.groups(|group| group.applied.0);
        writer.family(Gauge, "raft_applied_index", "The last entry in the state here", applied)?;
        let elections = self.groups(|group| group.elections);
        writer.family(
            Counter,
            "raft_elections",
            "Elections that this node began, pre-votes included",
            elections,
        )?;
        let lags = self.groups.iter().flat_map(|group| {
            let labels = |peer| vec![("group", label_of(group.group)), ("node", self.node(peer))];
            group.follower_lags.iter().map(move |&(peer, lag)| (labels(peer), lag))
        });
        let lag = "Where this node leads: entries that a follower is not known to have";
        writer.family(Gauge, "raft_follower_lag_entries", lag, lags)?;

        let partitions = self.groups.iter().filter(|group| group.group != GroupId::META);
        writer.gauge(
            "partition_replicas",
            "Partitions that this node has a replica of",
            partitions.count(),
        )?;
        let faulted = self.groups.iter().filter(|group| group.fault.is_some());
        writer.gauge("partition_faulted", "Replicas here that are out of service", faulted.count())?;
        let leaderless = self.groups.iter().filter(|group| is_leaderless(group));
        writer.gauge(
            "partition_leaderless",
            "Sound replicas here that know no leader",
            leaderless.count(),
        )?;
        writer.gauge("partition_map_epoch", "The version of the partition map", self.meta.map.epoch)?;

        let others = self.meta.active().map(|(peer, _)| peer).filter(|&peer| peer != self.own);
        let connected =
            others.map(|peer| (vec![("node", self.node(peer))], u64::from(self.connected.contains(&peer))));
        writer.family(Gauge, "peer_connected", "1 while there is a stream to the node", connected)?;
        let sick = self
            .health
            .sick
            .iter()
            .map(|(&peer, cause)| (vec![("node", self.node(peer)), ("cause", cause.name().into())], 1));
        writer.family(Gauge, "node_sick", "1 for each member that leaders and clients avoid", sick)?;
        let relayed = self.health.relayed.iter().map(|(&[a, b], relay)| {
            let ends = [("node", a), ("peer", b), ("relay", relay.via)]
                .map(|(label, peer)| (label, self.node(peer)));
            (ends.into_iter().chain([("cause", relay.fault.name().into())]).collect(), 1)
        });
        writer.family(
            Gauge,
            "link_broken",
            "1 for each link whose traffic goes through a third node",
            relayed,
        )?;
        let dropped = "Messages that found no connection or no room; what still matters is repeated";
        writer.counter("peer_messages_dropped", dropped, self.peers.messages_dropped)?;
        let received = "Messages from replicas on other nodes, heartbeats included";
        writer.counter("peer_messages_received", received, self.peers.messages_received)?;
        let frames = "Frames from other nodes; each has all that was ready to be sent";
        writer.counter("peer_frames_received", frames, self.peers.frames_received)?;

        writer.counter("wal_written_bytes", "Bytes written to the log", self.log_bytes)?;
        writer.gauge("wal_segments", "Files that the log consists of", self.log_segments)?;
        let history = |figure: fn(Usage) -> u64| self.history.map(|usage| (Vec::new(), figure(usage)));
        writer.family(
            Gauge,
            "history_versions",
            "Superseded versions in this node's replicas",
            history(|usage| usage.versions),
        )?;
        writer.family(
            Gauge,
            "history_bytes",
            "Rows of history there, before compression",
            history(|usage| usage.bytes),
        )?;
        writer.gauge(
            "erasure_pending",
            "1 while this node's files may hold erased data",
            self.is_erasure_pending,
        )?;
        let StoreMetrics { buffered_bytes, waits, flushes, merges, disk_bytes, .. } = self.store;
        writer.gauge("store_buffer_bytes", "Bytes of the graph that are in memory only", buffered_bytes)?;
        writer.gauge("store_disk_bytes", "Bytes of the graph store's tables", disk_bytes)?;
        writer.counter("store_waits", "Batches that waited for room in the graph store's memory", waits)?;
        writer.counter("store_flushes", "Times that the graph store wrote its memory to tables", flushes)?;
        writer.counter("store_merges", "Times that the graph store merged tables", merges)?;
        let full = "1 while there is no room on the disk, and nothing is written";
        writer.gauge("disk_full", full, u64::from(self.disk_full))?;
        writer.gauge("databases", "Databases that are not dropped", self.databases)?;
        self.encode_other_databases(&mut writer)?;
        writer.gauge(
            "constraints_violated",
            "Databases led here whose restored data violates a constraint",
            self.violated_constraints,
        )?;
        writer.archive(self.archive.as_ref())?;
        writer.gauge(
            "node_warming",
            "1 while the node rebuilds its projections after a restart",
            self.is_warming_up,
        )?;
        writer.counter(
            "log_lines_dropped",
            "Lines that the audit log or the slow-statement log has lost",
            self.dropped_lines,
        )?;
        writer.gauge(
            "transactions_open",
            "Open transactions that this node coordinates",
            self.load.transactions,
        )?;
        writer.gauge(
            "query_memory_bytes",
            "Memory that statements and transactions have reserved",
            self.load.bytes,
        )?;
        let (waiting, refused) = self.queued;
        writer.gauge("queue_waiting", "Writes taken and not yet delivered to their partitions", waiting)?;
        writer.gauge("queue_refused", "Writes that a partition refused and nobody has decided on", refused)
    }
}

/// Build information and the process's resource usage.
#[derive(Debug)]
struct ProcessMetrics {
    node: String,
    level: FeatureLevel,
    is_ready: bool,
    /// The certificates in use, and when each expires.
    expiries: Vec<(&'static str, u64)>,
    /// Name, help text, and the value if the OS reports it.
    resources: [(&'static str, &'static str, Option<u64>); 4],
}

impl Collector for ProcessMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut writer = MetricWriter(encoder);
        let build = vec![("version", env!("CARGO_PKG_VERSION").to_owned()), ("node", self.node.clone())];
        writer.family(
            MetricType::Gauge,
            "build_info",
            "The program's version, and the node's id",
            [(build, 1)],
        )?;
        writer.gauge("cluster_feature_level", "The cluster's feature level", self.level.number())?;
        writer.gauge("node_ready", "1 while /readyz says so", u64::from(self.is_ready))?;
        let expiries = self.expiries.iter().map(|&(name, at)| (vec![("certificate", name.to_owned())], at));
        let help = "When a certificate in use expires, in seconds since 1970";
        writer.family(MetricType::Gauge, "tls_certificate_expiry_timestamp_seconds", help, expiries)?;
        for (name, help, value) in self.resources {
            writer.family(MetricType::Gauge, name, help, value.map(|value| (Vec::new(), value)))?;
        }
        Ok(())
    }
}

impl Services {
    /// Renders the response to a scrape.
    pub(super) async fn metrics(&self, health: &Health, data_dir: &Path) -> Result<String, ClusterError> {
        let current = self.current();
        let (serving, data_dir) = (current.member()?, data_dir.to_owned());
        // Thousands of files take a while to count.
        let resources = tasks::blocking(move || {
            let wide = |count: Option<usize>| count.map(|count| count as u64);
            [
                ("disk_free_bytes", "Room on the disk of the data directory", fs::free_bytes(&data_dir).ok()),
                ("process_open_fds", "Open files, connections among them", wide(process::open_files())),
                ("process_max_fds", "The limit of open files", wide(process::open_files_max())),
                ("process_resident_memory_bytes", "Resident memory", wide(process::resident_bytes())),
            ]
        });
        let resources =
            resources.await.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?;
        let mut registry = Registry::with_prefix(PREFIX);
        serving.router.handle.shared.metrics.register(&mut registry);
        if let Some(time) = process::cpu_time() {
            registry.register(
                "process_cpu_seconds",
                "User and system CPU time",
                ConstCounter::new(time.as_secs_f64()),
            );
        }
        registry.register_collector(Box::new(NodeSnapshot::of(serving).await?));
        registry.register_collector(Box::new(ProcessMetrics {
            node: self.node_id().0.clone(),
            level: serving.router.routing.level(),
            is_ready: health.condition() == Condition::Ready,
            expiries: self.0.access.exposure.expiries(),
            resources,
        }));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry).expect("a string has room");
        Ok(text)
    }
}
