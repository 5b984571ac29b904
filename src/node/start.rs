//! Bringing a node up: from a data directory and a few addresses to a running driver.
//!
//! 1. Listen, lock the directory, read who it belongs to: wrong settings fail here, at once. An
//!    address or a certificate that cannot be used leaves no trace on the disk.
//! 2. Answer introductions, and bring the node into its cluster (`bootstrap`).
//! 3. Recover the log, open the store, make each group's first state durable where the node is
//!    new (`first_state`), and start the threads and the driver.

mod shutdown;

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, RwLock, atomic::AtomicBool},
    time::Duration,
};

use futures_util::future::join;
use tokio::{
    sync::{broadcast, mpsc, watch},
    task::JoinHandle,
};
use tonic::service::RoutesBuilder;

#[cfg(not(madsim))]
use super::service::bolt::{BoltConfig, BoltListener};
use super::{
    bootstrap::{self, Connector, Outcome, Plan},
    data_dir::{
        identity::{Genesis, Identity, Membership},
        room::Room,
        unwritable,
    },
    driver::{
        Clock, CommitRecorder, Driver, DriverSettings, Parts, ReplicaSettings,
        held::Held,
        threads::{obituary, snapshot_report, start_applier, wal_hooks},
    },
    handle::{COMMANDS_WAITING_MAX, NodeHandle, Shared, metrics::Metrics},
    monitor::Monitor,
    peers::{LocalHello, PeerServer, Peers, PeersConfig},
    queue::{Pace, Queue, QueueSettings},
    routing::{Coordinator, Routing},
    service::{
        Access, Services, Serving,
        comparing::Comparing,
        healing::Healing,
        health::{Condition, Health},
        http::Http,
        membership::Introduction,
        upgrade::Upgrade,
    },
    state::{
        StoredReads, finish_installs, first_state, graph_dir, machine,
        snapshots::{SnapshotBuilder, SnapshotWorker},
        views::KeptViews,
        worker::{Worker, no_thread},
    },
    txn::{Transactions, supervision::budget::Budget},
    writes::{ForwardedWrites, OwnSession},
};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::watch::Watched,
    level::FeatureLevel,
    net::{
        channels::Channels, credentials::Signature, exposure::Exposure, secret::ClusterSecret,
        serve::Listener, tls::Tls,
    },
    node::driver::watcher,
    placement::{Incarnation, MetaGroup, NodeId, health::Detector},
    raft::PeerId,
    runtime::{fs, scheduler::Scheduler, tasks},
    storage::{
        graph_store::{GraphStore, StoreError},
        wal::{DataDirLock, LogId, LogIndex, LogReader, OsDisk, Recovery, WalHandle, WalOptions, WalWriter},
    },
    types::{
        ClusterConfig, MembershipConfig, ReplicationConfig, ResourceLimits, StoreTuning, TlsConfig, Tuning,
    },
};

/// What a node is told.
#[derive(Clone, Debug)]
pub(crate) struct NodeConfig {
    pub(crate) node_id: NodeId,
    /// Where it listens.
    pub(crate) listen: SocketAddr,
    /// `HOST:PORT` at which others reach it; `None`: where it listens.
    pub(crate) address: Option<String>,
    pub(crate) data_dir: PathBuf,
    /// The other nodes of the cluster, `HOST:PORT`.
    pub(crate) peers: Vec<String>,
    /// Who is expected at which address, as far as that is known.
    pub(crate) expected: Vec<(String, NodeId)>,
    /// Of a cluster to begin; `None`: the default.
    pub(crate) partition_count: Option<u32>,
    /// Of a cluster to begin; `None`: the default.
    pub(crate) replication_factor: Option<u32>,
    pub(crate) tuning: Tuning,
    pub(crate) limits: ResourceLimits,
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) cluster_secret: Option<ClusterSecret>,
    /// What may fail together with it; empty where that is not known.
    pub(crate) zone: String,
    /// It joins to vote, and holds no data.
    pub(crate) tie_breaker: bool,
    pub(crate) replication: ReplicationConfig,
    pub(crate) membership: MembershipConfig,
    /// How long a member is missing before its replicas are rebuilt; `None`: for ever.
    pub(crate) rebuild_after: Option<Duration>,
    /// The highest feature level that the node says it can do.
    pub(crate) max_feature_level: FeatureLevel,
    /// Where it serves Neo4j's drivers, if it does.
    #[cfg(not(madsim))]
    pub(crate) bolt: Option<BoltConfig>,
    /// Its gRPC services ask nobody for a password.
    pub(crate) without_passwords: bool,
}

impl NodeConfig {
    fn peer_signature(&self) -> Signature {
        Signature::default().with_secret(self.cluster_secret.as_ref())
    }

    /// The partitions and the replication factor of a cluster to begin.
    fn counts(&self) -> (u32, u32) {
        let default = ClusterConfig::default();
        let or = |said: Option<u32>, default: usize| {
            said.unwrap_or_else(|| u32::try_from(default).unwrap_or(u32::MAX))
        };
        (
            or(self.partition_count, default.partition_count),
            or(self.replication_factor, default.replication_factor),
        )
    }

    /// Says of each count that differs from that of the cluster that it does not count.
    fn warn_of_ignored(&self, began: &Genesis) {
        let counts = [
            ("partitions", self.partition_count, began.partition_count),
            ("replication factor", self.replication_factor, began.replication_factor),
        ];
        for (what, said, is) in counts {
            if let Some(said) = said.filter(|said| *said != is) {
                let what = format!("{what} {said} is ignored: the cluster began with {is}");
                tracing::warn!("{}", ClusterError::new(ErrorCode::Configuration, what).report());
            }
        }
    }
}

/// A node that listens.
pub(crate) struct RunningNode {
    pub(crate) services: Services,
    pub(crate) address: SocketAddr,
    /// Names its data directory.
    pub(crate) incarnation: Incarnation,
    /// Tells the node to stop.
    stop: watch::Sender<bool>,
    stop_deadline: Duration,
    /// Ends when the node has stopped.
    ended: JoinHandle<Result<(), ClusterError>>,
}

impl RunningNode {
    /// Stops gracefully: answers what is under way, makes everything durable, lets go of the
    /// directory.
    ///
    /// # Errors
    /// Where the node failed before or while it stopped, or missed the deadline. Then the directory stays locked until
    /// the last write has returned.
    pub(crate) async fn stop(self) -> Result<(), ClusterError> {
        self.stop.send_replace(true);
        let (deadline, node) = (self.stop_deadline, self.services.node_id().clone());
        tokio::time::timeout(deadline, self.ended()).await.unwrap_or_else(|_| {
            let what = format!("node {node} has not closed its files within {deadline:?}, its disk may hang");
            Err(ClusterError::new(ErrorCode::Unavailable, what))
        })
    }

    /// Waits until the node ends by itself, which it only does where it fails.
    ///
    /// # Errors
    /// Why it failed.
    pub(crate) async fn ended(self) -> Result<(), ClusterError> {
        self.ended
            .await
            .unwrap_or_else(|error| Err(ClusterError::new(ErrorCode::Internal, error.to_string())))
    }

    /// Whether the node has ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_finished()
    }
}

/// Starts a node. Returns when it listens; it serves once its cluster is there.
///
/// # Errors
/// Where the directory, the address or the certificates cannot be used.
pub(crate) async fn start<S: GraphStore>(
    config: NodeConfig,
    open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError> + Send + 'static,
) -> Result<RunningNode, ClusterError> {
    let named = config.address.clone().unwrap_or_else(|| config.listen.to_string());
    let tls =
        config.tls.as_ref().map(|files| Tls::load_for_node(files, &named, &config.peers)).transpose()?;
    let metrics = Metrics::default();
    let refused = metrics.connections_refused.clone();
    let listener =
        Listener { refused, open: metrics.connections("grpc"), ..Listener::bind(config.listen).await? };
    let address = listener.address();
    let own_address = config.address.clone().unwrap_or_else(|| address.to_string());
    #[cfg(not(madsim))]
    let bolt = match &config.bolt {
        Some(bolt) => Some(BoltListener::bind(bolt, address, &own_address, tls.as_ref()).await?),
        None => None,
    };
    fs::create_private_dir(&config.data_dir).map_err(|error| unwritable(&config.data_dir, &error))?;
    #[cfg(not(madsim))]
    if fs::is_open_to_others(&config.data_dir) {
        let path = config.data_dir.display();
        tracing::warn!(
            "every account of this machine can enter {path}, with all data and password hashes: run `chmod o= {path}`"
        );
    }
    let lock = DataDirLock::acquire(&config.data_dir)?;
    let identity = Identity::open(&config.data_dir, &config.node_id)?;
    let (partitions, factor) = config.counts();
    let mut plan = Plan::new(own_address.clone(), config.peers.iter().cloned(), partitions, factor)
        .expecting(config.expected.iter().cloned());
    plan.is_tie_breaker = config.tie_breaker;
    let hello = LocalHello::new(&identity, own_address.clone(), plan.addresses(), partitions, factor);
    if !config.tuning.raft.hesitation.is_zero() {
        hello.hesitate();
    }
    hello.offer(config.max_feature_level);
    #[cfg(not(madsim))]
    let local_bolt = bolt.as_ref().map(|bolt| {
        hello.serve_bolt(bolt.advertised.clone());
        bolt.local
    });
    #[cfg(madsim)]
    let local_bolt = None;
    if config.without_passwords {
        tracing::warn!(
            "gRPC at {address} asks nobody for a password: restart without --without-passwords soon"
        );
    }

    let exposure = Exposure {
        grpc: (address, tls.clone()),
        #[cfg(not(madsim))]
        bolt: bolt.as_ref().map(|bolt| (bolt.wide, bolt.tls.clone())),
    };
    metrics.tls_missing.set(exposure.without_tls().is_some().into());
    let access = Access {
        local_bolt,
        exposure: exposure.clone(),
        without_passwords: config.without_passwords,
        cluster_secret: config.cluster_secret.clone(),
    };
    let services = Services::new(config.node_id.clone(), own_address, access);
    let server = PeerServer::new(hello.clone());
    let mut routes = RoutesBuilder::default();
    services.add_to(&mut routes)?;
    let health = Health::add_to(&mut routes).await;
    routes.add_service(server.clone().into_service());
    routes.add_service(server.clone().into_relay_service());
    let http = Http {
        services: services.clone(),
        health: health.clone(),
        data_dir: config.data_dir.clone(),
        is_encrypted: tls.is_some(),
    };
    let routes = http.behind(services.guard(routes.routes()));
    let (stop, stopping) = watch::channel(false);
    let (close, closing) = watch::channel(false);
    let stop_deadline = shutdown::deadline(config.tuning.network.shutdown_timeout);

    let incarnation = identity.incarnation();
    let bringing_up = BringUp {
        config: config.clone(),
        identity,
        plan,
        hello,
        tls: tls.clone(),
        server,
        services: services.clone(),
        health,
        metrics,
        close,
    };
    let network = config.tuning.network.clone();
    let ended = tokio::spawn(async move {
        let _lock = lock;
        let shutdown = told(closing.clone());
        let serving =
            tokio::spawn(async move { listener.serve(routes, tls.as_ref(), &network, shutdown).await });
        #[cfg(not(madsim))]
        let bolt = bolt.map(|bolt| {
            tokio::spawn(bolt.serve(
                bringing_up.services.clone(),
                bringing_up.metrics.connections("bolt"),
                closing,
            ))
        });
        #[cfg(not(madsim))]
        let warning = tokio::spawn(exposure.log_warnings());
        let result = bringing_up.run(open_store, stopping, serving).await;
        #[cfg(not(madsim))]
        warning.abort();
        #[cfg(not(madsim))]
        if let Some(bolt) = bolt {
            // A panic was reported when it happened.
            let _ = bolt.await;
        }
        if let Err(error) = &result {
            tracing::error!("{error}");
        }
        result
    });
    Ok(RunningNode { services, address, incarnation, stop, stop_deadline, ended })
}

async fn told(mut stopping: watch::Receiver<bool>) {
    // Where the sender is gone, so is the node's owner.
    let _ = stopping.wait_for(|stop| *stop).await;
}

struct BringUp {
    config: NodeConfig,
    identity: Identity,
    plan: Plan,
    hello: LocalHello,
    tls: Option<Tls>,
    server: PeerServer,
    services: Services,
    health: Health,
    metrics: Metrics,
    /// Tells the listeners to close.
    close: watch::Sender<bool>,
}

impl BringUp {
    async fn run<S: GraphStore>(
        mut self,
        open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError> + Send + 'static,
        stopping: watch::Receiver<bool>,
        mut serving: JoinHandle<Result<(), crate::net::serve::ServeError>>,
    ) -> Result<(), ClusterError> {
        let lived = self.live(open_store, stopping).await;
        self.close.send_replace(true);
        self.health.end().await;
        let timeout = self.config.tuning.network.shutdown_timeout;
        // A node that has failed or was removed only flushes its replies.
        let timeout = if lived.is_ok() { timeout } else { timeout.min(Duration::from_secs(1)) };
        // Clients that keep their streams open do not keep the node from stopping.
        let Ok(served) = tokio::time::timeout(timeout, &mut serving).await else {
            serving.abort();
            // The address is free when the node has ended.
            let _ = serving.await;
            return lived;
        };
        lived?;
        Ok(served.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??)
    }

    /// Comes to the cluster and takes part in it until the node is told to stop, or must.
    async fn live<S: GraphStore>(
        &mut self,
        open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError> + Send + 'static,
        stopping: watch::Receiver<bool>,
    ) -> Result<(), ClusterError> {
        let outcome = tokio::select! {
            biased;
            () = told(stopping.clone()) => return Ok(()),
            entered = self.enter() => entered?,
        };
        let membership = self.identity.membership().cloned().expect("set by the bootstrap");
        self.config.warn_of_ignored(&membership.genesis);
        let introduction =
            Introduction::new(&self.services, &self.identity, &membership, self.config.zone.clone());
        let healing = Healing::new(&self.services, &self.identity, &membership);
        let node = self.assemble(membership, outcome, open_store).await?;
        let health = tokio::spawn(self.health.clone().watch(self.services.clone()));
        let upgrade =
            Upgrade::new(&self.services, &node.handle, &node.peers, &self.hello, &self.config.data_dir);
        let upgrading = tokio::spawn(upgrade.run());
        let absences = tokio::spawn(self.services.clone().watch_absences(self.config.rebuild_after));
        let comparing = Comparing::new(&self.services, self.config.replication.full_sync_interval);
        let comparing = tokio::spawn(comparing.run());
        let drain_limit = self.config.tuning.network.shutdown_timeout;
        let ended = tokio::select! {
            biased;
            () = told(stopping) => Ok(()),
            error = node.peers.ousted() => Err(error),
            error = introduction.keep_known(&node.handle) => Err(error),
            never = node.drain_before_removal(drain_limit) => match never {},
            never = healing.run(&mut self.identity) => never,
        };
        health.abort();
        upgrading.abort();
        absences.abort();
        comparing.abort();
        // Aborted as asked; what it was about to say would come too late.
        let _ = health.await;
        self.health.tell(Condition::Stopping).await;
        node.stop(drain_limit, &self.close).await;
        ended
    }

    /// Brings the node into its cluster; meanwhile its services say for whom it waits.
    async fn enter(&mut self) -> Result<Outcome, ClusterError> {
        let (waiting, mut told) = watch::channel(Vec::new());
        let services = self.services.clone();
        let telling = tokio::spawn(async move {
            while told.changed().await.is_ok() {
                services.wait_for(told.borrow_and_update().clone());
            }
        });
        let connector = self.connector();
        let entered = bootstrap::run(&mut self.identity, &self.plan, &self.hello, &connector, &waiting).await;
        telling.abort();
        entered
    }

    async fn assemble<S: GraphStore>(
        &self,
        membership: Membership,
        outcome: Outcome,
        open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError> + Send + 'static,
    ) -> Result<Assembled, ClusterError> {
        tracing::info!(cluster = %membership.cluster_id, peer = membership.peer.0, ?outcome, "in the cluster");
        let config = self.config.clone();
        let incarnation = self.identity.incarnation();
        let first = membership.first_state()?;
        let loading = {
            let membership = membership.clone();
            move || Loaded::load(&config, &membership, LogId(incarnation.0), first, open_store)
        };
        let loaded = tasks::blocking(loading)
            .await
            .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        if let Some(member) = loaded.held.meta.members.get(&membership.peer) {
            // Where it was last: a copy of this directory may run there.
            let (plan, hello, known) = (&self.plan, &self.hello, [member.address.as_str()]);
            bootstrap::come_back(&self.identity, &membership, plan, hello, &self.connector(), known).await?;
        }
        loaded.launch(self, &membership)
    }

    fn connector(&self) -> Connector {
        Connector {
            tls: self.tls.clone(),
            signature: self.config.peer_signature(),
            network: self.config.tuning.network.clone(),
        }
    }
}

/// What a node's disk holds, opened.
struct Loaded<S> {
    store: Watched<S>,
    writer: WalWriter<OsDisk>,
    recovery: Recovery,
    held: Held,
    absent: BTreeSet<PeerId>,
    anchors: crate::placement::TimeAnchors,
}

impl<S: GraphStore> Loaded<S> {
    fn load(
        config: &NodeConfig,
        membership: &Membership,
        log_id: LogId,
        first: MetaGroup,
        open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError>,
    ) -> Result<Self, ClusterError> {
        let store = Watched::new(open_store(&config.data_dir, &config.tuning.store)?);
        let (defaults, segment_bytes) = (WalOptions::new(log_id), config.tuning.log.segment_bytes);
        let rewrite_bytes_max = bound!(defaults.rewrite_bytes_max, 2048).min(segment_bytes / 2);
        let options = WalOptions { segment_bytes, rewrite_bytes_max, ..defaults };
        let log_dir = config.data_dir.join("wal");
        let disk = OsDisk::open(&log_dir)?.with_reserve(config.tuning.log.disk_reserve_bytes);
        let known = machine::stored_meta(&store)?;
        let living = known.as_ref().unwrap_or(&first).state().map.living_at(membership.peer);
        let living = living.map(|(group, _)| group).collect();
        let (mut writer, mut recovery) = WalWriter::open_with(disk, options, &living)?;
        if !first_state::is_there(&config.data_dir)? {
            first_state::begin(&store, &mut writer, membership, &first, first_state::empty)?;
            first_state::mark(&config.data_dir)?;
            let disk = writer.close()?;
            (writer, recovery) = WalWriter::open(disk, options)?;
        }
        watcher::recovered(&recovery);
        finish_installs(&store, &recovery, &config.data_dir.join("snapshots"))?;
        let begun = first.state().map.replicas_of(membership.peer).collect();
        // One that has just joined was told a state that its own replica may not have arrived at.
        let is_as_late = |stored: &MetaGroup| stored.state().map.epoch >= first.state().map.epoch;
        let last = machine::stored_meta(&store)?.filter(is_as_late).unwrap_or(first);
        let (peer, level, numbers) = (membership.peer, last.level(), last.numbers());
        let (absent, anchors) = (last.absent().clone(), last.anchors().clone());
        let held = Held {
            peer,
            begun,
            level,
            numbers,
            registers: last.registers().clone(),
            meta: last.into_state(),
        };
        held.forget_ended(&store, &mut writer, &mut recovery)?;
        Ok(Self { store, writer, recovery, held, absent, anchors })
    }

    fn launch(self, node: &BringUp, membership: &Membership) -> Result<Assembled, ClusterError> {
        let Self { store, mut writer, recovery, held, absent, anchors } = self;
        if let Some(torn) = &recovery.torn {
            tracing::info!(
                "cut what the last crash left unfinished: {} of the log ends at byte {}",
                torn.segment,
                torn.offset
            );
        }
        let tuning = &node.config.tuning;
        let peer = membership.peer;
        let clock = Clock::start();
        let replica = ReplicaSettings::new(&tuning.raft, peer, recovery.boot)?;
        let (commit_files, commit_points) = held.commit_points(writer.disk(), &recovery);
        let (pure, groups) = held.recover(&store, &mut writer, &recovery, &commit_points, &replica, clock)?;

        let (meta, level) = (Arc::new(held.meta), held.level);
        if level > node.hello.offered() {
            let what = format!("feature level {} is ignored: the cluster has {level}", node.hello.offered());
            tracing::warn!("{}", ClusterError::new(ErrorCode::Configuration, what).report());
            node.hello.offer(level);
        }
        let (commands, arriving) = mpsc::channel(COMMANDS_WAITING_MAX);
        let (event_sender, events) = mpsc::unbounded_channel();
        let log = LogIndex::of_recovery(&recovery, tuning.log.cache_bytes);
        let reader = LogReader::new(writer.disk().clone(), recovery.log_id);
        let commits =
            CommitRecorder::start(writer.disk().clone(), commit_files, commit_points, &event_sender)?;
        let spare_disk = writer.disk().clone();
        let metrics = node.metrics.clone();
        metrics.store.begin(store.clone());
        let wal = WalHandle::start(writer, spare_disk, wal_hooks(&event_sender, &metrics, &tuning.log))
            .map_err(no_thread)?;
        let wal_metrics = Arc::clone(wal.metrics());
        let (timestamps_wanted, wanted) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            meta: RwLock::new(Arc::clone(&meta)),
            absent: RwLock::new(absent),
            level: level.number().into(),
            reserved: held.numbers.into(),
            registers: watch::channel(Arc::new(held.registers)).0,
            known: 0.into(),
            timestamp_age: Default::default(),
            anchors: RwLock::new(Arc::new(anchors)),
            scrubbed: 0.into(),
            timestamps_wanted,
            blocking_fence: watch::Sender::default(),
            hints: RwLock::default(),
            log: wal_metrics,
            metrics: metrics.clone(),
            events: broadcast::channel(1024).0,
            changes: watch::channel(0).0,
            stirred: 0.into(),
            append_counts: std::sync::Mutex::default(),
            disk_full: AtomicBool::new(false),
            flushes: Default::default(),
            health: watch::Sender::default(),
            draining: AtomicBool::new(false),
            peer,
        });
        let peers = Peers::new(PeersConfig {
            own: peer,
            cluster_id: membership.cluster_id,
            hello: node.hello.clone(),
            tls: node.tls.clone(),
            signature: node.config.peer_signature(),
            network: tuning.network.clone(),
            commands: commands.clone(),
            metrics,
            listed: node.plan.peers().to_vec(),
        });

        let views = Arc::new(KeptViews::default());
        let room = Arc::new(Room::new(
            node.config.data_dir.clone(),
            tuning.log.disk_reserve_bytes,
            tuning.log.disk_full_poll_interval,
        ));
        let living = graph_dir::living_nodes(&tuning.store);
        let applier = start_applier(&store, living, reader.clone(), &views, &shared, &room, &event_sender)?;
        let snapshots_dir = node.config.data_dir.join("snapshots");
        let mut worker = SnapshotWorker::open(
            snapshots_dir.clone(),
            reader,
            peers.clone(),
            Box::new(snapshot_report(&event_sender)),
        )
        .map_err(|error| unwritable(&snapshots_dir, &error))?;
        let snapshots = Worker::start(
            "snapshots",
            move |job| {
                worker.run(job);
                true
            },
            obituary(&event_sender),
        )
        .map_err(no_thread)?;
        let mut builder = SnapshotBuilder::new(
            snapshots_dir.clone(),
            snapshots.sender(),
            Box::new(snapshot_report(&event_sender)),
        );
        let builder = Worker::start(
            "builder",
            move |job| {
                builder.run(job);
                true
            },
            obituary(&event_sender),
        )
        .map_err(no_thread)?;

        let (driver, arriving, events) = Driver::new(Parts {
            node: pure,
            clock,
            shared: Arc::clone(&shared),
            log,
            wal,
            commits,
            applier,
            snapshots,
            builder,
            peers: peers.clone(),
            room,
            commands: arriving,
            events,
            event_sender,
            settings: DriverSettings {
                persist_interval: tuning.store.persist_interval,
                keep_bytes: tuning.raft.keep_bytes,
                segments_max: tuning.log.disk_budget_bytes / tuning.log.segment_bytes,
                replica,
                snapshots_dir,
                failure_rate: node.config.replication.failure_rate,
            },
            groups,
        });
        let handle = NodeHandle { commands, shared };
        let routing = Arc::new(Routing::new(handle.clone()));
        let channels = Arc::new(Channels::new(node.tls.clone(), tuning.network.clone()));
        channels.sign_as(node.identity.incarnation().0, node.config.cluster_secret.as_ref());
        let detector = Detector::new(peer, recovery.boot, tuning.raft.election_timeout);
        let monitor = Monitor::new(detector, handle.clone(), peers.clone(), Arc::clone(&channels));
        let reads = Arc::new(StoredReads::new(store));
        let deadline = tuning.network.request_timeout;
        let coordinator =
            Coordinator::new(handle.clone(), Arc::clone(&routing), peers.clone(), channels, reads, deadline);
        peers.set_forward_handler(Arc::new(ForwardedWrites::new(handle.clone(), Arc::clone(&routing))));
        peers.set_members_of(&meta, level);
        // One task, so that an idle node wakes once for both.
        tokio::spawn(join(peers.clone().gossip(node.config.membership.clone()), monitor.run()));
        node.server.attach(peers.clone());
        let driving = tokio::spawn(driver.run(arriving, events));
        let settings = QueueSettings {
            data_dir: node.config.data_dir.clone(),
            disk_reserve_bytes: tuning.log.disk_reserve_bytes,
            pace: pace(&node.config.replication),
        };
        let own_session = Arc::new(OwnSession::default());
        let queue = Queue::start(settings, Arc::clone(&coordinator), Arc::clone(&own_session));
        let budget = Budget::of_process(&node.config.limits);
        // In a cluster one CPU is left to replication.
        let scheduler = Scheduler::new(budget.threads, usize::from(!node.config.peers.is_empty()));
        #[cfg(not(madsim))]
        let files = super::txn::StatementFiles {
            temporary: Some(Arc::new(super::txn::statement::spill::SpillDirectory::new(
                node.config.data_dir.clone(),
                tuning.log.disk_reserve_bytes,
                budget.spill_bytes(),
            ))),
            csv: Some(Arc::new(super::load_csv::AllowedSources::new(&node.config.limits))),
        };
        #[cfg(madsim)]
        let files = super::txn::StatementFiles::default();
        let index_directory = cfg!(not(madsim)).then(|| crate::search::IndexDirectory {
            path: node.config.data_dir.join("search"),
            reserve_bytes: tuning.log.disk_reserve_bytes,
        });
        let transactions =
            Transactions::start(Arc::clone(&coordinator), wanted, budget, scheduler, files, index_directory)?;
        let scrubber = super::service::Scrubber {
            coordinator: Arc::clone(&coordinator),
            transactions: Arc::downgrade(&transactions),
            queue: queue.clone(),
            data_dir: node.config.data_dir.clone(),
        };
        tokio::spawn(scrubber.run());
        node.services.open(Serving::new(
            coordinator,
            own_session,
            views,
            queue.clone(),
            Arc::clone(&transactions),
        ));
        Ok(Assembled { handle, queue, peers, driving, transactions })
    }
}

/// A node's running parts.
struct Assembled {
    handle: NodeHandle,
    queue: Queue,
    peers: Peers,
    driving: JoinHandle<()>,
    transactions: Arc<Transactions>,
}

/// How often queued writes are tried.
fn pace(replication: &ReplicationConfig) -> Pace {
    Pace {
        burst: replication.max_retries,
        soon: replication.queue_processing_interval,
        later: replication.status_check_interval,
    }
}

#[cfg(test)]
mod tests;
