//! Recovers a node's replicas from its disk, and starts their threads and the driver.
//!
//! The type of the graph store ends here. Other crates see trait objects, and so do not compile the state machine again.

use std::{path::Path, sync::Arc};

use futures_util::future::join;
use kotoba_base::InsertAll as _;
use kotoba_graph::cache::CachingStore;
use kotoba_host::replicas::ReplicaSet;
use kotoba_placement::{Incarnation, MetaGroup, MetaState, health::Detector};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{channels::Channels, credentials::Signature, secret::ClusterSecret, tls::Tls},
    types::{MembershipConfig, StoreTuning, Tuning},
};
use kotoba_storage::wal::{LogId, LogIndex, LogReader, OsDisk, Recovery, WalHandle, WalOptions, WalWriter};
use kotoba_store::graph_store::{GraphStore, StoreError};
use tokio::{sync::mpsc, task::JoinHandle};

use crate::{
    data_dir::{disk_space::DiskSpaceMonitor, identity::Membership, unwritable},
    driver::{
        Clock, CommitRecorder, Driver, DriverSettings, Parts, ReplicaSettings,
        held::Held,
        threads::{panic_reporter, snapshot_report, start_applier, wal_hooks},
        watcher,
    },
    handle::{COMMANDS_WAITING_MAX, NodeHandle, Shared, metrics::Metrics},
    monitor::Monitor,
    peers::{Authenticator, LocalHello, PeerServer, Peers, PeersConfig},
    routing::{Router, Routing},
    state::{
        StoredReads, finish_installs, first_state, graph_dir, machine,
        map_file::MapFile,
        snapshots::{SnapshotBuilder, SnapshotWorker},
        views::{KeptViews, VerifyViews},
        worker::{Worker, no_thread},
    },
    writes::ForwardedWrites,
};

/// Bytes of entries that a group loads ahead of the applier.
const APPLY_WINDOW_BYTES: u64 = 1 << 20;

/// Opens the graph store and recovers the log. It blocks.
pub type Loader =
    Box<dyn FnOnce(Directory<'_>) -> Result<Box<dyn RecoveredNode>, ClusterError> + Send + Sync>;

/// The loader for any graph store.
pub fn loader<S: GraphStore>(
    open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError> + Send + Sync + 'static,
) -> Loader {
    Box::new(|directory| Ok(Box::new(DiskState::load(directory, open_store)?)))
}

/// The loader for the tables in the data directory.
#[cfg(not(madsim))]
#[inline(never)]
pub fn default_loader() -> Loader {
    loader(graph_dir::open)
}

/// The tables use real files and threads, which a simulation cannot replay.
#[cfg(madsim)]
pub fn default_loader() -> Loader {
    Box::new(|_| Err(ClusterError::new(ErrorCode::Configuration, "a simulated node needs `add_database`")))
}

/// A data directory and its identity.
pub struct Directory<'a> {
    pub data_dir: &'a Path,
    pub tuning: &'a Tuning,
    pub membership: &'a Membership,
    pub log_id: LogId,
    /// The meta group's state when the node entered the cluster.
    pub first: MetaGroup,
}

/// A node whose disk is recovered, and which does not run yet.
pub trait RecoveredNode: Send {
    /// The latest state of the meta group that the disk has.
    fn meta(&self) -> &MetaState;

    /// Starts the threads, the connections to peers and the driver.
    fn launch(self: Box<Self>, node: LaunchContext<'_>) -> Result<Replicas, ClusterError>;
}

/// The settings and the listening parts of a node that is about to run.
pub struct LaunchContext<'a> {
    pub data_dir: &'a Path,
    pub tuning: &'a Tuning,
    pub membership: &'a Membership,
    pub incarnation: Incarnation,
    pub gossip: &'a MembershipConfig,
    pub failure_rate: f32,
    pub cluster_secret: Option<&'a ClusterSecret>,
    pub tls: Option<&'a Tls>,
    pub listed_peers: &'a [String],
    pub hello: &'a LocalHello,
    pub server: &'a PeerServer,
    pub metrics: &'a Metrics,
}

/// A node's running replicas.
pub struct Replicas {
    pub router: Arc<Router>,
    pub views: Arc<dyn VerifyViews>,
    /// The driver's task.
    pub driving: JoinHandle<()>,
}

/// A node's opened store and recovered log.
struct DiskState<S> {
    store: CachingStore<S>,
    writer: WalWriter<OsDisk>,
    recovery: Recovery,
    held: Held,
    map_file: MapFile,
    disk_space: Arc<DiskSpaceMonitor>,
}

impl<S: GraphStore> DiskState<S> {
    fn load(
        Directory { data_dir, tuning, membership, log_id, first }: Directory<'_>,
        open_store: impl FnOnce(&Path, &StoreTuning) -> Result<S, StoreError>,
    ) -> Result<Self, ClusterError> {
        let store = CachingStore::new(open_store(data_dir, &tuning.store)?);
        let (defaults, segment_bytes) = (WalOptions::new(log_id), tuning.log.segment_bytes);
        let rewrite_bytes_max = bound!(defaults.rewrite_bytes_max, 2048).min(segment_bytes / 2);
        let options = WalOptions { segment_bytes, rewrite_bytes_max, ..defaults };
        let log_dir = data_dir.join("wal");
        let (reserve_bytes, poll_interval) =
            (tuning.log.disk_reserve_bytes, tuning.log.disk_full_poll_interval);
        let disk_space =
            Arc::new(DiskSpaceMonitor::new(data_dir.to_path_buf(), reserve_bytes, poll_interval));
        // A member with a full disk may be needed.
        disk_space.use_reserve(first_state::is_marked(data_dir)?);
        let disk = OsDisk::open(&log_dir)?.with_shared_reserve(disk_space.floor());
        let mut map_file = MapFile::new(data_dir);
        let epoch = |meta: &MetaGroup| meta.state().map.epoch;
        // A state that was fetched from another replica may be older than the file.
        let stored_meta = || match (map_file.read(), machine::stored_meta(&store)) {
            (Some(copy), Err(StoreError::Damaged(_))) => Ok(Some(copy)),
            (copy, stored) => stored.map(|stored| copy.into_iter().chain(stored).max_by_key(epoch)),
        };
        let known = stored_meta()?;
        let living = known.as_ref().unwrap_or(&first).state().map.hosted_at(membership.peer);
        let living = living.map(|(group, _)| group).insert_all();
        let (mut writer, mut recovery) = WalWriter::open_with(disk, options, &living)?;
        if !first_state::is_marked(data_dir)? {
            let empty = |store: &_, partition| first_state::empty(store, partition, membership.genesis.level);
            first_state::begin(&store, &mut writer, membership, &first, empty)?;
            first_state::mark(data_dir)?;
            let disk = writer.close()?;
            (writer, recovery) = WalWriter::open(disk, options)?;
        }
        watcher::recovered(&recovery);
        finish_installs(&store, &recovery, &data_dir.join("snapshots"))?;
        let begun = first.state().map.hosted_at(membership.peer).insert_all();
        // A node that has just joined was given a state that its own replica may not have reached.
        let is_as_late = |stored: &MetaGroup| stored.state().map.epoch >= first.state().map.epoch;
        let last = stored_meta()?.filter(is_as_late);
        last.iter()
            .try_for_each(|last| map_file.update(last))
            .map_err(|error| unwritable(data_dir, &error))?;
        let held =
            Held { peer: membership.peer, begun, is_map_latest: last.is_some(), meta: last.unwrap_or(first) };
        held.finish_deletions(&store, &mut writer, &mut recovery)?;
        Ok(Self { store, writer, recovery, held, disk_space, map_file })
    }
}

impl<S: GraphStore> RecoveredNode for DiskState<S> {
    fn meta(&self) -> &MetaState {
        self.held.meta.state()
    }

    fn launch(self: Box<Self>, node: LaunchContext<'_>) -> Result<Replicas, ClusterError> {
        let Self { store, mut writer, recovery, held, disk_space, map_file } = *self;
        if let Some(torn) = &recovery.torn {
            tracing::info!(
                "cut what the last crash left unfinished: {} of the log ends at byte {}",
                torn.segment,
                torn.offset
            );
        }
        let LaunchContext { tuning, membership, .. } = node;
        let peer = membership.peer;
        let clock = Clock::start();
        let replica = ReplicaSettings::new(&tuning.raft, peer, recovery.boot)?;
        let (commit_files, commit_points) = held.commit_points(writer.disk(), &recovery);
        let log = LogIndex::of_recovery(&recovery, tuning.log.cache_bytes);
        let mut replicas = ReplicaSet::new(log, bound!(APPLY_WINDOW_BYTES, 2048));
        let groups = held.recover(
            &store,
            (&mut writer, &recovery),
            &commit_points,
            &replica,
            clock.now(),
            &mut replicas,
        )?;

        let level = held.meta.level();
        if level > node.hello.offered() {
            let what = format!("feature level {} is ignored: the cluster has {level}", node.hello.offered());
            tracing::warn!("{}", ClusterError::new(ErrorCode::Configuration, what).report());
            node.hello.offer(level);
        }
        let (commands, arriving) = mpsc::channel(COMMANDS_WAITING_MAX);
        let (event_sender, events) = mpsc::unbounded_channel();
        let reader = LogReader::new(writer.disk().clone(), recovery.log_id);
        let commits =
            CommitRecorder::start(writer.disk().clone(), commit_files, commit_points, &event_sender)?;
        let spare_disk = writer.disk().clone();
        let metrics = node.metrics.clone();
        metrics.store.begin(store.clone());
        let wal = WalHandle::start(writer, spare_disk, wal_hooks(&event_sender, &metrics, &tuning.log))
            .map_err(no_thread)?;
        let shared = Shared::new(peer, held.meta, Arc::clone(wal.metrics()), metrics.clone());
        let peers = Peers::new(PeersConfig {
            own: peer,
            cluster_id: membership.cluster_id,
            hello: node.hello.clone(),
            tls: node.tls.cloned(),
            signature: Signature::default().with_secret(node.cluster_secret),
            authenticator: Authenticator::new(shared.default_database.registers.subscribe()),
            network: tuning.network.clone(),
            commands: commands.clone(),
            metrics,
            listed: node.listed_peers.to_vec(),
        });

        let views = Arc::new(KeptViews::default());
        let living = graph_dir::living_nodes(&tuning.store);
        let applier = start_applier(&store, living, map_file, &views, &shared, &disk_space, &event_sender)?;
        let snapshots_dir = node.data_dir.join("snapshots");
        let mut worker =
            SnapshotWorker::open(snapshots_dir.clone(), reader, Box::new(snapshot_report(&event_sender)))
                .map_err(|error| unwritable(&snapshots_dir, &error))?;
        let snapshots = Worker::start(
            "snapshots",
            move |job| {
                worker.run(job);
                true
            },
            panic_reporter(&event_sender),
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
            panic_reporter(&event_sender),
        )
        .map_err(no_thread)?;

        let (driver, arriving, events) = Driver::new(Parts {
            replicas,
            clock,
            shared: Arc::clone(&shared),
            wal,
            commits,
            applier,
            snapshots,
            builder,
            peers: peers.clone(),
            disk_space,
            commands: arriving,
            events,
            settings: DriverSettings {
                persist_interval: tuning.store.persist_interval,
                keep_bytes: tuning.raft.keep_bytes,
                segment_bytes: tuning.log.segment_bytes,
                segments_max: tuning.log.disk_budget_bytes / tuning.log.segment_bytes,
                replica,
                snapshots_dir,
                failure_rate: node.failure_rate,
            },
            groups,
        });
        let handle = NodeHandle::new(commands, shared);
        let routing = Arc::new(Routing::new(handle.clone()));
        let channels = Arc::new(Channels::new(node.tls.cloned(), tuning.network.clone()));
        channels.sign_as(node.incarnation.0, node.cluster_secret, Arc::new(peers.clone()));
        let detector = Detector::new(peer, recovery.boot, tuning.raft.election_timeout);
        let monitor = Monitor::new(detector, handle.clone(), peers.clone(), Arc::clone(&channels));
        let reads = Arc::new(StoredReads::new(store));
        let deadline = tuning.network.request_timeout;
        let router = Arc::new(Router::new(
            handle.clone(),
            Arc::clone(&routing),
            peers.clone(),
            channels,
            reads,
            deadline,
        ));
        peers.set_forward_handler(Arc::new(ForwardedWrites::new(handle.clone(), Arc::clone(&routing))));
        peers.set_members_of(&handle.meta(), level);
        // One task, so that an idle node wakes once for both.
        kotoba_runtime::spawn(join(peers.clone().gossip(node.gossip.clone()), monitor.run()));
        node.server.attach(peers.clone());
        let driving = kotoba_runtime::spawn(driver.run(arriving, events));
        Ok(Replicas { router, views, driving })
    }
}
