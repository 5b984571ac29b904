//! [`KotobaCluster`]: one node of a cluster, inside an application.

use std::{
    fmt,
    net::SocketAddr,
    num::NonZeroU32,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_graph::{Cid, Operation, OperationDetails};
use kotoba_node::{
    launch::{self, Loader},
    reads::{
        context::{ReadContext, ReadRequest},
        neighbors::NeighborQuery,
    },
    writes::Session,
};
use kotoba_placement::{PartitionId, PeerIdExt as _, absence, manager::PartitionManager};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{channels::Channels, credentials::Credentials, secret::ClusterSecret, tls::Tls},
    types::{
        Answer, Consistency, Direction, DistributedQuery, Entity, EntityKind, Neighbor, Query, QueryResult,
        ReadOptions, Receipt, ResourceLimits,
        cluster::{ClusterStatus, NodeId, NodeInfo, NodeRole, ReplicationHealth},
        config::{ClusterConfig, MembershipConfig, ReplicationConfig, TlsConfig, Tuning},
        settings::Setting,
    },
    wire::convert,
};
use kotoba_store::graph_store::GraphStore;
use tokio::task::JoinHandle;

use super::{
    events::ClusterEvents,
    network::{ClusterNetwork, NodeProver},
    replication::ReplicationManager,
    shared::Shared,
};
#[cfg(not(madsim))]
use crate::service::bolt::BoltConfig;
use crate::{
    service::{Services, Serving, config::split_address},
    start::{self, NodeConfig, RunningNode},
};

/// One embedded node of a cluster. It serves peers and clients, holds its share of the data, and accepts any operation, which it forwards
/// to other nodes as needed.
///
/// Without peers ([`ClusterConfig::nodes`] is empty) it is a single-node cluster that serves at once.
pub struct KotobaCluster {
    shared: Arc<Shared>,
    settings: Settings,
    network: ClusterNetwork,
    loader: Option<Loader>,
    running: Option<Running>,
}

/// The node's local settings.
#[derive(Clone, Debug)]
struct Settings {
    data_dir: PathBuf,
    peers: Vec<String>,
    tls: Option<TlsConfig>,
    cluster_secret: Option<ClusterSecret>,
    first_admin: Option<Credentials>,
    insecure: bool,
    zone: String,
    limits: ResourceLimits,
    max_feature_level: FeatureLevel,
    rebuild_after: Setting<Option<Duration>>,
    #[cfg(madsim)]
    archive: Option<kotoba_coordinator::ArchiveConfig>,
    #[cfg_attr(madsim, expect(dead_code, reason = "simulated nodes serve no drivers"))]
    bolt: Option<SocketAddr>,
}

struct Running {
    node: RunningNode,
    background_task: JoinHandle<()>,
}

impl fmt::Debug for KotobaCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, running) = (&self.shared.node_id, self.running.is_some());
        f.debug_struct("KotobaCluster").field("node", node).field("running", &running).finish_non_exhaustive()
    }
}

/// Builds a [`KotobaCluster`]. Unset options have their defaults.
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until `build`"]
pub struct KotobaClusterBuilder {
    node_id: NodeId,
    config: ClusterConfig,
    membership: MembershipConfig,
    replication: ReplicationConfig,
    tuning: Tuning,
    tls: Option<TlsConfig>,
    cluster_secret: Option<ClusterSecret>,
    first_admin: Option<Credentials>,
    insecure: bool,
    data_dir: Option<PathBuf>,
    peers: Vec<String>,
    zone: String,
    limits: ResourceLimits,
    max_feature_level: FeatureLevel,
    rebuild_after: Setting<Option<Duration>>,
    #[cfg(madsim)]
    archive: Option<kotoba_coordinator::ArchiveConfig>,
    bolt: Option<SocketAddr>,
}

impl KotobaClusterBuilder {
    /// The cluster as a whole: nodes, replication factor, partitions.
    pub fn config(mut self, config: ClusterConfig) -> Self {
        self.config = config;
        self
    }

    /// Gossip and failure detection.
    pub fn membership(mut self, membership: MembershipConfig) -> Self {
        self.membership = membership;
        self
    }

    /// Replication monitoring. The replication factor comes from [`KotobaClusterBuilder::config`].
    pub fn replication(mut self, replication: ReplicationConfig) -> Self {
        self.replication = replication;
        self
    }

    /// Elections, log, store and connections.
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.tuning = tuning;
        self
    }

    /// The memory and time that statements may use. By default the node sizes itself as if it had the process to itself.
    pub fn limits(mut self, limits: ResourceLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Mutual TLS, between nodes and for clients.
    pub fn tls(mut self, tls: TlsConfig) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Authenticates calls between nodes, without mutual TLS. All nodes need the same one.
    pub fn cluster_secret(mut self, secret: ClusterSecret) -> Self {
        self.cluster_secret = Some(secret);
        self
    }

    /// Creates this admin if the cluster has no users. Until then the node admits no client over the network.
    pub fn first_admin(mut self, admin: Credentials) -> Self {
        self.first_admin = Some(admin);
        self
    }

    /// Lets the node listen beyond loopback without users or TLS. Anyone who reaches it then has full access.
    pub fn insecure(mut self) -> Self {
        self.insecure = true;
        self
    }

    /// Where the node keeps its data. The default is `./kotoba-data/NODE-ID`.
    pub fn data_dir(mut self, data_dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(data_dir.into());
        self
    }

    /// The other founding nodes, each as `HOST:PORT`. Their ids are discovered.
    pub fn peers<A: Into<String>>(mut self, peers: impl IntoIterator<Item = A>) -> Self {
        self.peers = peers.into_iter().map(Into::into).collect();
        self
    }

    /// The node's failure domain: a rack, a building or a region. A partition's replicas are spread over as many zones as possible.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = zone.into();
        self
    }

    /// Caps the cluster's feature level, so that this node can be downgraded to a version that supports this level. The cap holds until the
    /// node is started without it, and is at least [`FeatureLevel::OLDEST_SERVED`]. The default is the highest level that this version supports.
    pub fn max_feature_level(mut self, level: FeatureLevel) -> Self {
        self.max_feature_level = level;
        self
    }

    #[cfg(madsim)]
    #[doc(hidden)]
    pub fn archive(self, archive: kotoba_coordinator::ArchiveConfig) -> Self {
        Self { archive: Some(archive), ..self }
    }

    /// How long a member may be dead or sick before its replicas are rebuilt on the others: at least a second, by default five
    /// minutes. `None` turns that off. The value of the meta group's leader counts, so give all nodes the same.
    pub fn rebuild_after(mut self, delay: Option<Duration>) -> Self {
        self.rebuild_after = Setting::Node(delay);
        self
    }

    /// Serves Bolt at this address (port 0 selects a free port), to other machines only once there are users. Bolt is off by default.
    pub fn bolt(mut self, address: SocketAddr) -> Self {
        self.bolt = Some(address);
        self
    }

    /// Validates the settings. Only the TLS files are opened at this point.
    ///
    /// # Errors
    /// The first invalid setting.
    pub async fn build(self) -> Result<KotobaCluster, ClusterError> {
        if !self.node_id.is_valid() {
            let what = format!("{:?} cannot be a node id: 1 to 128 printable characters", self.node_id.0);
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        if !self.zone.is_empty() && !NodeId(self.zone.clone()).is_valid() {
            let what = format!("{:?} cannot be a zone: 1 to 128 printable characters", self.zone);
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        if let Some(delay) =
            self.rebuild_after.or_cluster(|| None).filter(|delay| *delay < absence::DELAY_MIN)
        {
            let what = format!("rebuild_after is {delay:?}: give at least {:?}, or None", absence::DELAY_MIN);
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        self.config.check()?;
        self.membership.check()?;
        self.replication.check()?;
        self.tuning.check()?;
        self.limits.check()?;
        let tls = self.tls.as_ref().map(Tls::load).transpose()?;
        let network = ClusterNetwork::new(Arc::new(Channels::new(tls, self.tuning.network.clone())));
        let partition_count =
            u32::try_from(self.config.partition_count.max(1)).ok().and_then(NonZeroU32::new);
        let partition_count = partition_count.expect("the configuration was checked");
        let partitioning = PartitionManager::new(partition_count, self.config.replication_factor);
        let data_dir = self.data_dir.unwrap_or_else(|| Path::new("kotoba-data").join(&self.node_id.0));
        let shared = Shared::new(
            self.node_id,
            self.config,
            self.membership,
            self.replication,
            self.tuning,
            partitioning,
        );
        Ok(KotobaCluster {
            shared: Arc::new(shared),
            settings: Settings {
                data_dir,
                peers: self.peers,
                tls: self.tls,
                cluster_secret: self.cluster_secret,
                first_admin: self.first_admin,
                insecure: self.insecure,
                zone: self.zone,
                limits: self.limits,
                max_feature_level: self.max_feature_level,
                rebuild_after: self.rebuild_after,
                #[cfg(madsim)]
                archive: self.archive,
                bolt: self.bolt,
            },
            network,
            loader: Some(launch::default_loader()),
            running: None,
        })
    }
}

impl KotobaCluster {
    /// A node with default settings; its data is in `./kotoba-data/NODE-ID`. Nothing runs before
    /// [`KotobaCluster::start`].
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub async fn new(node_id: NodeId, config: ClusterConfig) -> Result<Self, ClusterError> {
        Self::builder(node_id).config(config).build().await
    }

    /// A builder for a node with custom settings.
    pub fn builder(node_id: NodeId) -> KotobaClusterBuilder {
        KotobaClusterBuilder {
            node_id,
            config: ClusterConfig::default(),
            membership: MembershipConfig::default(),
            replication: ReplicationConfig::default(),
            tuning: Tuning::default(),
            tls: None,
            cluster_secret: None,
            first_admin: None,
            insecure: false,
            data_dir: None,
            peers: Vec::new(),
            zone: String::new(),
            limits: ResourceLimits::default(),
            max_feature_level: FeatureLevel::CURRENT,
            rebuild_after: Setting::Cluster,
            #[cfg(madsim)]
            archive: None,
            bolt: None,
        }
    }

    /// Starts the node, which listens at `address` when this returns (port 0 selects a free port, see [`KotobaCluster::address`]). A
    /// single-node cluster is then ready. With peers, operations wait until the cluster has formed.
    ///
    /// # Errors
    /// If the address, the data directory or the certificates cannot be used, or the node runs
    /// already.
    pub async fn start(&mut self, address: SocketAddr) -> Result<(), ClusterError> {
        let Some(loader) = self.loader.take() else {
            let what = format!("node {} was started before", self.shared.node_id);
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        };
        let config = self.node_config(address);
        let alone = config.peers.is_empty();
        let node = start::start(config, loader).await?;
        let prover = Arc::new(NodeProver(Arc::downgrade(&self.shared)));
        self.network.channels.sign_as(node.incarnation.0, self.settings.cluster_secret.as_ref(), prover);
        let services = node.services.clone();
        self.shared.run(services.clone());
        let background_task = kotoba_runtime::spawn(watch(Arc::clone(&self.shared), services.clone()));
        self.running = Some(Running { node, background_task });
        if alone { self.until_ready(&services).await } else { Ok(()) }
    }

    /// Where the node listens, while it runs.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.running.as_ref().map(|running| running.node.address)
    }

    /// Returns once the cluster serves: every group has a leader that answers.
    ///
    /// # Errors
    /// If the node does not run, or stopped by itself.
    pub async fn ready(&self) -> Result<(), ClusterError> {
        let services = self.shared.services()?;
        tokio::select! {
            biased;
            () = services.ready() => Ok(()),
            () = self.until_ended() => {
                let failure = self.running.as_ref().and_then(|running| running.node.failure.get());
                let cause = failure.map_or("it panicked", String::as_str);
                let what = format!("node {} has stopped by itself: {cause}", self.shared.node_id);
                Err(ClusterError::new(ErrorCode::NotRunning, what))
            }
        }
    }

    /// Uses this store instead of the one in the data directory. Call it before [`KotobaCluster::start`]. The store must be empty, or have
    /// belonged to this node.
    ///
    /// # Errors
    /// If the node was started already.
    pub async fn add_database(&mut self, database: impl GraphStore) -> Result<(), ClusterError> {
        if self.loader.is_none() {
            let what =
                format!("node {} was started before, its store cannot be changed", self.shared.node_id);
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        self.loader = Some(launch::loader(move |_, _| Ok(database)));
        Ok(())
    }

    /// Executes an operation, and returns once a quorum of its partition has it on disk. It takes effect exactly once despite failures.
    ///
    /// # Errors
    /// See [`ClusterError`]: each says whether anything changed.
    pub async fn execute_operation(&self, operation: Operation) -> Result<Receipt, ClusterError> {
        self.execute_with(operation, OperationDetails::default(), None).await
    }

    /// Like [`KotobaCluster::execute_operation`], with details: a node's key, the properties that an update removes, and an edge's
    /// partition (from a receipt, which saves a search).
    ///
    /// # Errors
    /// See [`ClusterError`].
    pub async fn execute_with(
        &self,
        operation: Operation,
        details: OperationDetails,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        let operation = convert::canonical(operation, details)?;
        self.shared.execute(operation, partition).await
    }

    /// Like [`KotobaCluster::execute_with`], with labels, property types or an edge key. Also reports whether the entity was created,
    /// changed or already present, which a cluster below feature level 4 may not know.
    ///
    /// # Errors
    /// See [`ClusterError`].
    pub async fn execute_marked(
        &self,
        operation: Operation,
        details: OperationDetails,
        marks: kotoba_graph::Marks,
    ) -> Result<(Receipt, Option<kotoba_graph::Change>), ClusterError> {
        self.shared.execute_marked(convert::canonical(operation, details)?, marks).await
    }

    /// Executes an operation with the idempotency key `(client_id, request_id)`. A retry on any node, even after the application has
    /// crashed, takes effect at most once and returns the first outcome, as long as the partition remembers it
    /// ([`SESSION_OUTCOMES_MAX`](kotoba_base::limits::SESSION_OUTCOMES_MAX) requests per client).
    ///
    /// # Errors
    /// See [`ClusterError`]. Also if the ids are invalid, or were used for another operation.
    pub async fn execute_as(
        &self,
        client_id: &str,
        request_id: u64,
        operation: Operation,
        details: OperationDetails,
    ) -> Result<Receipt, ClusterError> {
        let operation = convert::canonical(operation, details)?;
        let session = Session { client_id: client_id.to_owned(), request_id, acked_below: 0 };
        self.shared.execute_as(session, operation, None).await
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Runs a query, linearizably for each entity. Partitions are read in turn; [`KotobaCluster::query`] reads one snapshot of all.
    ///
    /// # Errors
    /// If the query does not match its scope, or cannot be served now.
    pub async fn execute_query(&self, query: DistributedQuery) -> Result<QueryResult, ClusterError> {
        Ok(self.execute_query_with(query, ReadOptions::default()).await?.value)
    }

    /// Runs a query with these read options.
    ///
    /// # Errors
    /// If the query does not match its scope, or cannot be served now.
    pub async fn execute_query_with(
        &self,
        query: DistributedQuery,
        options: ReadOptions,
    ) -> Result<Answer<QueryResult>, ClusterError> {
        self.execute_query_from(query, options, &[]).await
    }

    /// Continues a query from the `resume` cursor of an earlier result. Concurrent changes may or may not be seen. With [`Query::ByLabel`],
    /// a node may be returned again with further edges.
    ///
    /// # Errors
    /// As for [`KotobaCluster::execute_query_with`], and if `resume` is not a valid cursor.
    pub async fn execute_query_from(
        &self,
        query: DistributedQuery,
        options: ReadOptions,
        resume: &[u8],
    ) -> Result<Answer<QueryResult>, ClusterError> {
        let services = self.shared.data_services().await?;
        let serving = services.serving()?;
        let read = ReadRequest::from(options);
        let (query, context) = match query {
            DistributedQuery::MultiPartition { query } => (query, read.context()),
            DistributedQuery::SinglePartition { query } => {
                let partition = single_partition(serving, &query)?;
                (query, ReadContext { partition, ..read.context() })
            }
        };
        let value = serving.reads.query(&query, resume, 0, None, context).await?;
        Ok(Answer { value, staleness: read.staleness() })
    }

    /// A node by its identity, deleted or not; `None` if there is no such node.
    ///
    /// # Errors
    /// If the read cannot be served now.
    pub async fn get_node(&self, cid: &Cid) -> Result<Option<Entity>, ClusterError> {
        let entity = self.get_entity(cid, Consistency::Strong).await?;
        Ok(entity.filter(|entity| matches!(entity.kind, EntityKind::Node { .. })))
    }

    /// An edge by its identity, deleted or not; `None` if there is no such edge.
    ///
    /// # Errors
    /// If the read cannot be served now.
    pub async fn get_edge(&self, cid: &Cid) -> Result<Option<Entity>, ClusterError> {
        let entity = self.get_entity(cid, Consistency::Strong).await?;
        Ok(entity.filter(|entity| matches!(entity.kind, EntityKind::Edge { .. })))
    }

    /// A node or an edge by its identity, at this consistency level.
    ///
    /// # Errors
    /// If the read cannot be served now.
    pub async fn get_entity(
        &self,
        cid: &Cid,
        consistency: Consistency,
    ) -> Result<Option<Entity>, ClusterError> {
        Ok(self.get_entity_with(cid, consistency.into()).await?.value)
    }

    /// Like [`KotobaCluster::get_entity`], with read options. Also returns the staleness.
    ///
    /// # Errors
    /// If the read cannot be served now.
    pub async fn get_entity_with(
        &self,
        cid: &Cid,
        options: ReadOptions,
    ) -> Result<Answer<Option<Entity>>, ClusterError> {
        let services = self.shared.data_services().await?;
        let reads = &services.serving()?.reads;
        let read = ReadRequest::from(options);
        let found = reads.entity(*cid, read.context()).await?;
        Ok(Answer { value: found.map(|found| found.value), staleness: read.staleness() })
    }

    /// A node's neighbours, over both outgoing and incoming edges.
    ///
    /// # Errors
    /// If there is no such node, it has more than [`NEIGHBORS_MAX`](kotoba_base::limits::NEIGHBORS_MAX) neighbours, or the read cannot be
    /// served now.
    pub async fn neighbors(&self, cid: &Cid) -> Result<Vec<Neighbor>, ClusterError> {
        let services = self.shared.data_services().await?;
        let reads = &services.serving()?.reads;
        let neighbor_query = NeighborQuery { node: *cid, direction: Direction::Both, label: None };
        reads.neighbors(neighbor_query, ReadContext::default()).await
    }

    /// The cluster as this node sees it.
    pub async fn get_status(&self) -> ClusterStatus {
        let (factor, partitions) = self.shared.counts();
        let mut status = ClusterStatus::default();
        status.replication = self.shared.health().await;
        status.membership = self.shared.members().stats(factor, partitions);
        let Ok(services) = self.shared.services() else { return status };
        let services = services.current();
        if let Ok(serving) = services.member() {
            describe(serving, &mut status);
            status.serving = services.is_serving().await;
        }
        status
    }

    /// The replication lag. Asks the other nodes, and skips those that take over a second.
    pub async fn check_health(&self) -> ReplicationHealth {
        self.shared.health().await
    }

    /// The sick nodes and broken links that this node knows of.
    #[must_use]
    pub fn health_problems(&self) -> Vec<kotoba_rpc::types::HealthProblem> {
        let Ok(services) = self.shared.services() else { return Vec::new() };
        services.serving().map(|serving| serving.router.handle.health_problems()).unwrap_or_default()
    }

    /// What transactions hold on this node, and how many commits a conflict has aborted here.
    #[cfg(madsim)]
    #[doc(hidden)]
    pub fn load(&self) -> Option<(kotoba_coordinator::supervision::load::Load, u64)> {
        let services = self.shared.services().ok()?;
        let serving = services.member().ok()?;
        Some((serving.databases.load(), serving.router.handle.shared.metrics.conflicts.get()))
    }

    /// Subscribes to the cluster's events.
    pub async fn subscribe_events(&self) -> ClusterEvents {
        ClusterEvents::new(self.shared.subscribe())
    }

    /// Which nodes are responsible for which keys.
    #[must_use]
    pub fn partitioning(&self) -> PartitionManager {
        self.shared.partitioning.clone()
    }

    /// A handle for queued writes and replication status.
    #[must_use]
    pub fn replication(&self) -> ReplicationManager {
        ReplicationManager::new(Arc::clone(&self.shared))
    }

    /// The unary consensus RPCs to other nodes.
    #[must_use]
    pub fn network(&self) -> ClusterNetwork {
        self.network.clone()
    }

    /// Stops the node: drains requests in flight, flushes everything and unlocks the data directory. Does nothing if it is not running.
    ///
    /// # Errors
    /// If the node failed before or while it stopped.
    pub async fn stop(&mut self) -> Result<(), ClusterError> {
        let Some(running) = self.running.take() else { return Ok(()) };
        running.background_task.abort();
        self.shared.end();
        running.node.stop().await
    }

    /// Returns when the node has stopped after a failure. [`KotobaCluster::stop`] then returns the reason.
    pub async fn until_ended(&self) {
        while self.running.as_ref().is_some_and(|running| !running.node.has_ended()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until a single-node cluster is ready.
    async fn until_ready(&mut self, services: &Services) -> Result<(), ClusterError> {
        let ready = tokio::select! {
            biased;
            () = services.ready() => true,
            () = self.until_ended() => false,
        };
        if ready { Ok(()) } else { self.stop().await }
    }

    fn node_config(&self, listen: SocketAddr) -> NodeConfig {
        let config = &self.shared.config;
        let own = config.nodes.get(&self.shared.node_id).map(address_of);
        let others = config.nodes.values().filter(|node| node.id != self.shared.node_id);
        let expected: Vec<(String, NodeId)> =
            others.map(|node| (address_of(node), node.id.clone())).collect();
        let listed = expected.iter().map(|(address, _)| address.clone());
        let mut peers: Vec<String> = self.settings.peers.iter().cloned().chain(listed).collect();
        peers.sort_unstable();
        peers.dedup();
        NodeConfig {
            node_id: self.shared.node_id.clone(),
            listen,
            address: own,
            data_dir: self.settings.data_dir.clone(),
            peers,
            expected,
            partition_count: u32::try_from(config.partition_count).ok().filter(|count| *count > 0),
            replication_factor: Some(u32::try_from(config.replication_factor).unwrap_or(u32::MAX)),
            tuning: self.shared.tuning.clone(),
            tls: self.settings.tls.clone(),
            cluster_secret: self.settings.cluster_secret.clone(),
            zone: self.settings.zone.clone(),
            limits: self.settings.limits.clone(),
            replication: self.shared.replication.clone(),
            membership: self.shared.membership.clone(),
            rebuild_after: self.settings.rebuild_after,
            max_feature_level: self.settings.max_feature_level,
            #[cfg(not(madsim))]
            bolt: self
                .settings
                .bolt
                .map(|address| BoltConfig { listen: Some(address), ..BoltConfig::default() }),
            without_passwords: false,
            insecure: self.settings.insecure,
            first_admin: self.settings.first_admin.clone(),
            #[cfg(madsim)]
            archive: self.settings.archive.clone(),
            #[cfg(not(madsim))]
            archive: None,
            logs: crate::service::audit::Logs::default(),
            tie_breaker: false,
        }
    }
}

async fn watch(shared: Arc<Shared>, services: Services) {
    shared.watch(services).await;
}

fn address_of(node: &NodeInfo) -> String {
    format!("{}:{}", node.address, node.port)
}

/// The one partition that a query concerns.
fn single_partition(serving: &Serving, query: &Query) -> Result<Option<PartitionId>, ClusterError> {
    match query {
        Query::Get(cid) | Query::Neighbors { cid, direction: Direction::Out, .. } => {
            Ok(Some(serving.reads.home(cid)))
        }
        Query::Neighbors { .. } | Query::ByLabel(_) | Query::ByProperty { .. } => {
            let what = "a query for one partition names no node whose partition it could be";
            Err(ClusterError::new(ErrorCode::Usage, what))
        }
    }
}

/// Fills in what this node knows of the cluster.
fn describe(serving: &Serving, status: &mut ClusterStatus) {
    let routing = &serving.router.routing;
    let meta = routing.meta();
    let leader = routing.leader(GroupId::META);
    status.leader = leader.and_then(|peer| meta.members.get(&peer)).map(|member| member.node.clone());
    status.map_epoch = meta.map.epoch;
    let mut nodes: Vec<NodeInfo> = meta
        .active()
        .map(|(peer, member)| {
            let (address, port) = split_address(&member.address);
            let votes = meta.map.groups[0].replicas.iter().any(|place| place.peer == peer);
            let role = match leader {
                Some(leader) if leader == peer => NodeRole::Leader,
                _ if votes => NodeRole::Follower,
                _ => NodeRole::Learner,
            };
            let partitions = meta
                .map
                .replicas_of(peer)
                .filter_map(|(group, _)| PartitionId::of_group(group))
                .filter(|partition| !peer.is_tie_breaker() && partition.0 < meta.map.partition_count);
            NodeInfo {
                id: member.node.clone(),
                address,
                port: u16::try_from(port).unwrap_or_default(),
                role,
                partitions: partitions.collect(),
            }
        })
        .collect();
    nodes.sort_by(|a, b| a.id.cmp(&b.id));
    status.nodes = nodes;
}
