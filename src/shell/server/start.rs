//! Node startup: from a data directory and a few addresses to a running driver.
//!
//! 1. Bind, lock the directory and read its identity, so that wrong settings fail at once. An unusable address or certificate leaves no
//!    trace on the disk.
//! 2. Serve handshakes, and found or join the cluster (`bootstrap`).
//! 3. Recover the log, open the store, persist each group's initial state if the node is new, and start the threads and the driver
//!    (`launch`).

mod protection;
mod shutdown;

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kotoba_base::level::FeatureLevel;
use kotoba_coordinator::{ArchiveConfig, Databases, TransactionManager, supervision::budget::Budget};
use kotoba_node::{
    bootstrap::{self, Connector, Outcome, Plan, standalone},
    data_dir::{
        identity::{Genesis, Identity, Membership},
        node_key::NodeKey,
        unwritable,
    },
    handle::{NodeHandle, metrics::Metrics},
    launch::{Directory, LaunchContext, Loader, Replicas},
    peers::{LocalHello, PeerServer, Peers},
    queue::{Pace, Queue, QueueSettings},
    writes::NodeSession,
};
use kotoba_placement::{Incarnation, NodeId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        credentials::{Credentials, Signature},
        exposure::Exposure,
        secret::ClusterSecret,
        serve::Listener,
        tls::Tls,
    },
    types::{ClusterConfig, MembershipConfig, ReplicationConfig, ResourceLimits, TlsConfig, Tuning},
};
use kotoba_runtime::{fs, scheduler::Scheduler, tasks};
use kotoba_storage::wal::{DataDirLock, LogId};
use tokio::{sync::watch, task::JoinHandle, time::Instant};
use tonic::service::RoutesBuilder;

#[cfg(not(madsim))]
use super::service::bolt::{BoltConfig, BoltListener};
use super::service::{
    Access, Services, Serving,
    audit::Logs,
    consistency_checker::ConsistencyChecker,
    health::{Condition, Health},
    http::Http,
    membership::AddressAnnouncer,
    replica_repair::ReplicaRepair,
    upgrade::Upgrade,
};

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node_id: NodeId,
    /// The listen address.
    pub listen: SocketAddr,
    /// The advertised `HOST:PORT`. `None`: the listen address.
    pub address: Option<String>,
    pub data_dir: PathBuf,
    /// The other nodes of the cluster, `HOST:PORT`.
    pub peers: Vec<String>,
    /// The expected node id at each address, as far as it is known.
    pub expected: Vec<(String, NodeId)>,
    /// The partition count of a new cluster. `None`: the default.
    pub partition_count: Option<u32>,
    /// The replication factor of a new cluster. `None`: the default.
    pub replication_factor: Option<u32>,
    pub tuning: Tuning,
    pub limits: ResourceLimits,
    pub tls: Option<TlsConfig>,
    pub cluster_secret: Option<ClusterSecret>,
    /// The node's failure domain, or empty if it is unknown.
    pub zone: String,
    /// Whether it joins only to vote, without data.
    pub tie_breaker: bool,
    pub replication: ReplicationConfig,
    pub membership: MembershipConfig,
    /// How long a member is missing before its replicas are rebuilt; `None`: for ever.
    pub rebuild_after: kotoba_rpc::types::settings::Setting<Option<Duration>>,
    /// The highest feature level that the node offers.
    pub max_feature_level: FeatureLevel,
    /// The Bolt settings, if it serves Bolt.
    #[cfg(not(madsim))]
    pub bolt: Option<BoltConfig>,
    /// Whether gRPC skips password authentication.
    pub without_passwords: bool,
    /// Whether it may listen beyond loopback without users or TLS.
    pub insecure: bool,
    /// The user to create if there is none.
    pub first_admin: Option<Credentials>,
    pub archive: Option<ArchiveConfig>,
    pub logs: Logs,
}

/// The partitions of a cluster without a stated count, if a founder cannot repartition automatically. Release 0.2.1 has this default.
const FALLBACK_PARTITIONS: u32 = 64;

impl NodeConfig {
    fn peer_signature(&self) -> Signature {
        Signature::default().with_secret(self.cluster_secret.as_ref())
    }

    fn check_level(&self) -> Result<(), ClusterError> {
        let (level, oldest) = (self.max_feature_level, FeatureLevel::OLDEST_SERVED);
        let what = format!(
            "the maximum feature level is {level}, and this version serves no cluster below level {oldest}"
        );
        if level >= oldest { Ok(()) } else { Err(ClusterError::new(ErrorCode::Configuration, what)) }
    }

    /// The partition count and replication factor of a new cluster.
    fn counts(&self) -> (u32, u32) {
        let factor = ClusterConfig::default().replication_factor as u32;
        (self.partition_count.unwrap_or(FALLBACK_PARTITIONS), self.replication_factor.unwrap_or(factor))
    }

    /// Warns about each configured count that differs from the cluster's, and so is ignored.
    fn warn_of_ignored(&self, began: &Genesis) {
        let counts = [
            ("partitions", self.partition_count, began.partition_count),
            ("replication factor", self.replication_factor, began.replication_factor),
        ];
        if self.partition_count == Some(began.partition_count) && began.has_automatic_partitions {
            let what = "the stated partitions are ignored: the cluster began with an automatic count, which ALTER DATABASE can change";
            tracing::warn!("{}", ClusterError::new(ErrorCode::Configuration, what).report());
        }
        for (what, configured, is) in counts {
            if let Some(configured) = configured.filter(|configured| *configured != is) {
                let what = format!("{what} {configured} is ignored: the cluster began with {is}");
                tracing::warn!("{}", ClusterError::new(ErrorCode::Configuration, what).report());
            }
        }
    }
}

/// A node that listens.
pub struct RunningNode {
    pub services: Services,
    pub address: SocketAddr,
    /// The identity of its data directory.
    pub(crate) incarnation: Incarnation,
    /// Tells the node to stop.
    stop: watch::Sender<bool>,
    stop_deadline: Duration,
    /// Ends when the node has stopped.
    ended: JoinHandle<Result<(), ClusterError>>,
    /// The error that ended the node, for callers that do not own `ended`.
    pub(crate) failure: Arc<OnceLock<String>>,
}

impl RunningNode {
    /// Stops gracefully: drains requests in flight, flushes everything and unlocks the directory.
    ///
    /// # Errors
    /// If the node failed before or while it stopped, or missed the deadline. Then the directory stays locked until
    /// the last write has returned.
    pub async fn stop(self) -> Result<(), ClusterError> {
        self.stop.send_replace(true);
        let (deadline, node) = (self.stop_deadline, self.services.node_id().clone());
        tokio::time::timeout(deadline, self.ended()).await.unwrap_or_else(|_| {
            let what = format!("node {node} has not closed its files within {deadline:?}, its disk may hang");
            Err(ClusterError::new(ErrorCode::Unavailable, what))
        })
    }

    /// Waits until the node stops after a failure.
    ///
    /// # Errors
    /// Why it failed.
    pub async fn ended(self) -> Result<(), ClusterError> {
        self.ended
            .await
            .unwrap_or_else(|error| Err(ClusterError::new(ErrorCode::Internal, error.to_string())))
    }

    /// Whether the node has ended.
    pub fn has_ended(&self) -> bool {
        self.ended.is_finished()
    }
}

/// Starts a node. Returns once it listens; it serves once its cluster has formed.
///
/// # Errors
/// If the directory, the address or the certificates cannot be used.
#[inline(never)]
pub fn start(config: NodeConfig, loader: Loader) -> BoxFuture<'static, Result<RunningNode, ClusterError>> {
    Box::pin(listen(config, loader))
}

async fn listen(config: NodeConfig, loader: Loader) -> Result<RunningNode, ClusterError> {
    let named = config.address.clone().unwrap_or_else(|| config.listen.to_string());
    let tls =
        config.tls.as_ref().map(|files| Tls::load_for_node(files, &named, &config.peers)).transpose()?;
    protection::check_settings(&config)?;
    config.check_level()?;
    let metrics = Metrics::default();
    let open = metrics.connections("grpc");
    let mut listener = Listener::bind(config.listen).await?;
    (listener.refused, listener.open) = (metrics.connections_refused.clone(), open);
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
    standalone::check(&config.data_dir)?;
    let (key, (partitions, factor)) = (NodeKey::open(&config.data_dir)?, config.counts());
    let mut plan = Plan::new(own_address.clone(), config.peers.iter().cloned(), partitions, factor)
        .expecting(config.expected.iter().cloned());
    (plan.level, plan.is_tie_breaker) = (config.max_feature_level, config.tie_breaker);
    plan.founding_refusal = protection::founding_refusal(&config).map(|error| error.what());
    plan.has_fixed_port = config.listen.port() != 0;
    let hello = LocalHello::new(&identity, key, own_address.clone(), plan.addresses(), partitions, factor);
    if config.partition_count.is_none() {
        plan.has_automatic_partitions = true;
        hello.set_automatic_partitions();
    }
    if !config.tuning.raft.election_delay.is_zero() {
        hello.set_election_delay();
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
        tracing::warn!("gRPC at {address} requires no password: restart without --without-passwords soon");
    }

    let exposure = Exposure {
        grpc: (address, tls.clone()),
        #[cfg(not(madsim))]
        bolt: bolt.as_ref().map(|bolt| (bolt.public, bolt.tls.clone())),
    };
    metrics.tls_missing.set(exposure.without_tls().is_some().into());
    let access = Access {
        local_bolt,
        exposure: exposure.clone(),
        without_passwords: config.without_passwords,
        cluster_secret: config.cluster_secret.clone(),
        first_admin: config.first_admin.clone(),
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
    let routes = http.add_as_fallback(services.guard(routes.routes()));
    let (stop, stopping) = watch::channel(false);
    let (close, closing) = watch::channel(false);
    let stop_deadline = shutdown::deadline(config.tuning.network.shutdown_timeout);

    let incarnation = identity.incarnation();
    let startup = Startup {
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
    let failure = Arc::new(OnceLock::new());
    let recorded = Arc::clone(&failure);
    let ended = kotoba_runtime::spawn(async move {
        let _lock = lock;
        let shutdown = stop_requested(closing.clone());
        let serving =
            kotoba_runtime::spawn(
                async move { listener.serve(routes, tls.as_ref(), &network, shutdown).await },
            );
        #[cfg(not(madsim))]
        let bolt = bolt.map(|bolt| {
            kotoba_runtime::spawn(bolt.serve(
                startup.services.clone(),
                startup.metrics.connections("bolt"),
                closing,
            ))
        });
        #[cfg(not(madsim))]
        let warning = kotoba_runtime::spawn(exposure.log_warnings());
        let result = startup.run(loader, stopping, serving).await;
        #[cfg(not(madsim))]
        warning.abort();
        #[cfg(not(madsim))]
        if let Some(bolt) = bolt {
            // A panic was reported when it happened.
            let _ = bolt.await;
        }
        if let Err(error) = &result {
            tracing::error!("{error}");
            recorded.get_or_init(|| error.what());
        }
        result
    });
    Ok(RunningNode { services, address, incarnation, stop, stop_deadline, ended, failure })
}

async fn stop_requested(mut stopping: watch::Receiver<bool>) {
    // A dropped sender means that the node's owner is gone.
    let _ = stopping.wait_for(|stop| *stop).await;
}

struct Startup {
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

impl Startup {
    async fn run(
        mut self,
        loader: Loader,
        stopping: watch::Receiver<bool>,
        mut serving: JoinHandle<Result<(), kotoba_rpc::net::serve::ServeError>>,
    ) -> Result<(), ClusterError> {
        let run_result = self.run_until_stopped(loader, stopping).await;
        self.close.send_replace(true);
        self.health.end().await;
        let timeout = self.config.tuning.network.shutdown_timeout;
        // A node that has failed or was removed only flushes its replies.
        let timeout = if run_result.is_ok() { timeout } else { timeout.min(Duration::from_secs(1)) };
        // Clients that keep their streams open do not keep the node from stopping.
        let Ok(served) = tokio::time::timeout(timeout, &mut serving).await else {
            serving.abort();
            // Wait, so that the address is free once the node has stopped.
            let _ = serving.await;
            return run_result;
        };
        run_result?;
        Ok(served.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??)
    }

    /// Joins the cluster and runs until the node is told to stop, or fails.
    async fn run_until_stopped(
        &mut self,
        loader: Loader,
        stopping: watch::Receiver<bool>,
    ) -> Result<(), ClusterError> {
        let outcome = tokio::select! {
            biased;
            () = stop_requested(stopping.clone()) => return Ok(()),
            entered = self.enter() => entered?,
        };
        let membership = self.identity.membership().cloned().expect("set by the bootstrap");
        self.config.warn_of_ignored(&membership.genesis);
        let request = bootstrap::join_request(
            self.identity.node_id(),
            self.services.address(),
            (membership.cluster_id, self.hello.challenge()),
            self.identity.incarnation(),
            &self.hello,
        );
        let replica_repair = ReplicaRepair::new(&self.services, request.clone());
        let announcer = AddressAnnouncer::new(&self.services, request, &membership, self.config.zone.clone());
        let is_standalone = standalone::check(&self.config.data_dir)?;
        let node = self.assemble(membership, outcome, loader).await?;
        let health = kotoba_runtime::spawn(self.health.clone().watch(self.services.clone()));
        let upgrade =
            Upgrade::new(&self.services, &node.handle, &node.peers, &self.hello, &self.config.data_dir);
        let services = self.services.clone();
        let upgrading = kotoba_runtime::spawn(async move {
            upgrade.run().await;
            services.collect_member_keys().await;
        });
        let absences = kotoba_runtime::spawn(self.services.clone().watch_absences(self.config.rebuild_after));
        let consistency_checker =
            ConsistencyChecker::new(&self.services, self.config.replication.full_sync_interval);
        let consistency_checker = kotoba_runtime::spawn(consistency_checker.run());
        let drain_limit = self.config.tuning.network.shutdown_timeout;
        let (config, began) = (&self.config, Instant::now());
        let yields = || {
            let uptime = (outcome == Outcome::Founded).then(|| began.elapsed());
            is_standalone
                && node.handle.meta().members.len() == 1
                && protection::trusts_claims(config, node.transactions.users.exist(), uptime)
        };
        let ended = tokio::select! {
            biased;
            () = stop_requested(stopping) => Ok(()),
            error = node.peers.evicted() => Err(error),
            error = standalone::claimed(&config.data_dir, self.server.claims(), yields) => Err(error),
            error = protection::until_unprotected(config, &node.transactions) => Err(error),
            error = announcer.keep_registered(&node.handle) => Err(error),
            never = node.drain_before_removal(drain_limit) => match never {},
            never = replica_repair.run(&mut self.identity) => never,
        };
        health.abort();
        upgrading.abort();
        absences.abort();
        consistency_checker.abort();
        // Wait for the abort, so that it cannot overwrite the condition below.
        let _ = health.await;
        self.health.set_condition(Condition::Stopping).await;
        node.stop(drain_limit, &self.close).await;
        ended
    }

    /// Founds or joins the cluster. Meanwhile the services report which nodes it is waiting for.
    async fn enter(&mut self) -> Result<Outcome, ClusterError> {
        let (waiting, mut updates) = watch::channel(Vec::new());
        let services = self.services.clone();
        let reporter = kotoba_runtime::spawn(async move {
            while updates.changed().await.is_ok() {
                services.wait_for(updates.borrow_and_update().clone());
            }
        });
        let (connector, claims) = (self.connector(), self.server.claims());
        let entered =
            bootstrap::run(&mut self.identity, &self.plan, &self.hello, &connector, claims, &waiting).await;
        reporter.abort();
        entered
    }

    async fn assemble(
        &self,
        membership: Membership,
        outcome: Outcome,
        loader: Loader,
    ) -> Result<Assembled, ClusterError> {
        tracing::info!(cluster = %membership.cluster_id, peer = membership.peer.0, ?outcome, "in the cluster");
        let config = self.config.clone();
        let incarnation = self.identity.incarnation();
        let first = membership.first_state()?;
        let loading = {
            let membership = membership.clone();
            move || {
                loader(Directory {
                    data_dir: &config.data_dir,
                    tuning: &config.tuning,
                    membership: &membership,
                    log_id: LogId(incarnation.0),
                    first,
                })
            }
        };
        let loaded = tasks::blocking(loading)
            .await
            .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        if let Some(member) = loaded.meta().members.get(&membership.peer) {
            // Probe the node's previous address, where a copy of this directory may be running.
            let (plan, hello, known) = (&self.plan, &self.hello, [member.address.as_str()]);
            bootstrap::verify_membership(&self.identity, &membership, plan, hello, &self.connector(), known)
                .await?;
        }
        let replicas = loaded.launch(LaunchContext {
            data_dir: &self.config.data_dir,
            tuning: &self.config.tuning,
            membership: &membership,
            incarnation,
            gossip: &self.config.membership,
            failure_rate: self.config.replication.failure_rate,
            cluster_secret: self.config.cluster_secret.as_ref(),
            tls: self.tls.as_ref(),
            listed_peers: self.plan.peers(),
            hello: &self.hello,
            server: &self.server,
            metrics: &self.metrics,
        })?;
        self.open_services(replicas)
    }

    /// Starts the write queue and the transactions on the replicas, and lets clients in.
    fn open_services(&self, replicas: Replicas) -> Result<Assembled, ClusterError> {
        let Replicas { router, views, driving } = replicas;
        let (handle, peers, tuning) = (router.handle.clone(), router.peers.clone(), &self.config.tuning);
        let settings = QueueSettings {
            data_dir: self.config.data_dir.clone(),
            disk_reserve_bytes: tuning.log.disk_reserve_bytes,
            pace: pace(&self.config.replication),
        };
        let own_session = Arc::new(NodeSession::default());
        let queue = Queue::start(settings, Arc::clone(&router), Arc::clone(&own_session));
        let budget = Budget::of_process(&self.config.limits);
        // In a cluster one CPU is left to replication.
        let scheduler = Scheduler::new(budget.threads, usize::from(!self.config.peers.is_empty()));
        #[cfg(not(madsim))]
        let files = kotoba_coordinator::StatementFiles {
            temporary: Some(Arc::new(kotoba_coordinator::statement::spill::SpillDirectory::new(
                self.config.data_dir.clone(),
                tuning.log.disk_reserve_bytes,
                budget.spill_bytes(),
            ))),
            csv: Some(Arc::new(super::load_csv::AllowedSources::new(&self.config.limits))),
        };
        #[cfg(madsim)]
        let files = kotoba_coordinator::StatementFiles::default();
        let data_dir = cfg!(not(madsim)).then(|| kotoba_search::IndexDirectory {
            path: self.config.data_dir.clone(),
            reserve_bytes: tuning.log.disk_reserve_bytes,
        });
        let databases = Databases::start(&router, budget, scheduler, files, data_dir)?;
        let transactions = Arc::clone(&databases.default);
        if let Some(admin) = &self.config.first_admin {
            transactions.ensure_first_admin(admin.clone());
        } else if protection::needs_users(&self.config) && !transactions.users.exist() {
            transactions.users.set_awaits_first(true);
        }
        if let Some(archive) = &self.config.archive {
            databases.start_archive(archive.clone());
        }
        self.services.open(Serving::new(
            router,
            own_session,
            views,
            queue.clone(),
            databases,
            self.config.logs.clone(),
        ));
        kotoba_runtime::spawn(self.services.clone().clean_files(self.config.data_dir.clone()));
        kotoba_runtime::spawn(self.services.clone().repair_states(self.config.data_dir.clone()));
        Ok(Assembled { handle, queue, peers, driving, transactions })
    }

    fn connector(&self) -> Connector {
        Connector {
            tls: self.tls.clone(),
            signature: self.config.peer_signature(),
            network: self.config.tuning.network.clone(),
            admin: self.config.first_admin.clone(),
        }
    }
}

/// A node's running parts.
struct Assembled {
    handle: NodeHandle,
    queue: Queue,
    peers: Peers,
    driving: JoinHandle<()>,
    transactions: Arc<TransactionManager>,
}

/// The retry schedule of queued writes.
fn pace(replication: &ReplicationConfig) -> Pace {
    Pace {
        burst: replication.max_retries,
        soon: replication.queue_processing_interval,
        later: replication.status_check_interval,
    }
}
