//! State that the driver shares with the rest of the node. It holds hints, never decisions.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc, RwLock,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupMap, PeerId};
use kotoba_placement::{
    MetaGroup, MetaState, Plan,
    database::{DEFAULT_NAME, DatabaseId, Directory, LayoutId},
    health::HealthView,
};
use kotoba_rpc::types::ClusterEvent;
use kotoba_runtime::RwLockExt as _;
use kotoba_storage::wal::WalMetrics;
use tokio::sync::{Notify, broadcast, watch};

use super::{
    GroupHint,
    database::{DatabaseState, Phase},
    disks::Disks,
    flushes::FlushTimer,
    layout::LayoutState,
    metrics::Metrics,
};

pub struct Shared {
    /// The meta group's state as applied here.
    meta: RwLock<Arc<MetaState>>,
    /// The members that are marked absent. Never older than `meta`, like the next two.
    absent: RwLock<BTreeSet<PeerId>>,
    pub directory: watch::Sender<Arc<Directory>>,
    /// The directory's layouts, and the home layout of each database.
    layouts: RwLock<BTreeMap<LayoutId, Arc<LayoutState>>>,
    /// The default database. Its registers also have the cluster's users and settings.
    pub default_database: Arc<DatabaseState>,
    /// The highest known feature level of the cluster. It only rises.
    pub(crate) level: AtomicU32,
    /// Notified when the level rises.
    raised: Notify,
    /// The hints of local replicas, by global group id.
    pub hints: RwLock<GroupMap<Arc<GroupHint>>>,
    pub log: Arc<WalMetrics>,
    pub metrics: Metrics,
    /// Events for subscribers.
    pub events: broadcast::Sender<ClusterEvent>,
    /// Changes whenever any group's role or leader does.
    pub changes: watch::Sender<u64>,
    pub disk_full: AtomicBool,
    pub disks: Disks,
    pub(crate) flushes: FlushTimer,
    /// Which members are sick.
    pub health: watch::Sender<HealthView>,
    /// The node is stopping: it sheds leaderships, and its health reports tell the peers.
    pub draining: AtomicBool,
    /// This node's id.
    pub peer: PeerId,
}

impl Shared {
    pub(crate) fn new(peer: PeerId, meta: MetaGroup, log: Arc<WalMetrics>, metrics: Metrics) -> Arc<Self> {
        let default_database = DatabaseState::new(DatabaseId::DEFAULT, DEFAULT_NAME);
        let genesis = LayoutState::new(
            LayoutId::GENESIS,
            Arc::clone(&default_database),
            meta.state().map.partition_count,
        );
        let shared = Self {
            meta: RwLock::new(Arc::new(meta.state().clone())),
            absent: RwLock::default(),
            directory: watch::Sender::default(),
            layouts: RwLock::new([(genesis.id, genesis)].into()),
            default_database,
            level: 0.into(),
            raised: Notify::new(),
            hints: RwLock::default(),
            log,
            metrics,
            events: broadcast::channel(1024).0,
            changes: watch::Sender::default(),
            disk_full: false.into(),
            disks: Disks::default(),
            flushes: FlushTimer::default(),
            health: watch::Sender::default(),
            draining: false.into(),
            peer,
        };
        shared.learn_meta(meta);
        Arc::new(shared)
    }

    /// The cluster's feature level.
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel::common(self.level.load(Ordering::Acquire))
    }

    /// Whether the cluster has a feature level that this program serves. Until then it only replicates and changes its members.
    pub fn is_migrated(&self) -> bool {
        self.level() >= FeatureLevel::OLDEST_SERVED
    }

    /// Returns once [`Self::is_migrated`] holds.
    pub async fn migrated(&self) {
        loop {
            let raised = self.raised.notified();
            if self.is_migrated() {
                return;
            }
            raised.await;
        }
    }

    /// The members, and the groups of all databases.
    pub fn meta(&self) -> Arc<MetaState> {
        Arc::clone(&self.meta.read_locked())
    }

    /// The meta state together with the matching directory.
    pub fn meta_and_directory(&self) -> (Arc<MetaState>, Arc<Directory>) {
        let meta = self.meta.read_locked();
        (Arc::clone(&meta), self.directory())
    }

    pub fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory.borrow())
    }

    /// `None`: it is deleted, or not known yet.
    pub fn layout(&self, id: LayoutId) -> Option<Arc<LayoutState>> {
        self.layouts.read_locked().get(&id).cloned()
    }

    /// The members that are marked absent.
    pub fn absent(&self) -> BTreeSet<PeerId> {
        self.absent.read_locked().clone()
    }

    /// Plans the next replica moves, given the absent members.
    pub fn plan<'a>(&self, meta: &'a MetaState, absent: &BTreeSet<PeerId>) -> Plan<'a> {
        Plan::with_directory(meta, absent, &self.directory())
    }

    /// Caches and returns the meta group's state, unless a newer one is known.
    pub fn learn_meta(&self, meta: MetaGroup) -> Option<Arc<MetaState>> {
        // The registers come first: a node that begins to serve must know the users and the settings.
        self.default_database.learn_control(meta.control());
        if self.level.fetch_max(meta.level().number(), Ordering::AcqRel) < meta.level().number() {
            self.raised.notify_waiters();
        }
        let (absent, directory, meta) = (meta.absent().clone(), meta.directory(), meta.into_state());
        let mut known = self.meta.write_locked();
        if meta.map.epoch < known.map.epoch {
            return None;
        }
        *self.absent.write_locked() = absent;
        if directory.version() > self.directory().version() {
            self.learn_directory(&directory);
        }
        *known = Arc::new(meta);
        Some(Arc::clone(&known))
    }

    fn learn_directory(&self, directory: &Arc<Directory>) {
        let mut layouts = self.layouts.write_locked();
        for (id, database) in directory.all() {
            let count = directory.partitions(id.home()).unwrap_or(1);
            let new = || LayoutState::new(id.home(), DatabaseState::new(id, &database.name), count);
            let state = &layouts.entry(id.home()).or_insert_with(new).database;
            state.is_over_quota.store(database.is_over_quota, Ordering::Relaxed);
            state.change_phase(|phase| match database.is_open() {
                true => (phase == Phase::Closed).then_some(Phase::Active),
                false => Some(Phase::Closed),
            });
        }
        for (id, layout) in directory.layouts() {
            let database = Arc::clone(&layouts[&layout.database.home()].database);
            layouts.entry(id).or_insert_with(|| LayoutState::new(id, database, layout.partitions()));
        }
        // Publish before the stages change: a caller that finds a layout retired looks up its successor in the directory.
        self.directory.send_replace(Arc::clone(directory));
        layouts.retain(|id, layout| {
            layout.follow(directory);
            let is_purged = directory.is_purged(layout.database.id);
            layout.database.change_phase(|_| is_purged.then_some(Phase::Purged));
            if layout.is_home() { !is_purged } else { !directory.is_deleted(*id) }
        });
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("peer", &self.peer).finish_non_exhaustive()
    }
}
