//! A node's graph store: it tells the auditor what is durable, and can flush lazily like the default store.

mod file;

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use kotoba_db_cluster::{
    graph,
    raft::{GroupId, Index},
    storage::graph_store::{
        Batch, GraphStore, KeyRange, MemoryView, Order, PersistProgress, ReadView, StoreError, StoreMetrics,
        Visitor,
    },
};
use madsim::plugin::{node, simulator};

pub(super) use self::file::FileStore;
use super::{auditor::Auditor, capacity::REPLICA_BYTES, disk::Disks, profile::Profile, swarm::Feature};

/// The applied index of each group that has a state.
pub(super) type AppliedIndexes = BTreeMap<GroupId, Index>;

/// What a node finds wrong with its store when it starts.
#[derive(Clone, Copy, Debug)]
pub(super) enum StoreDamage {
    /// The rows of a partition do not decode.
    Garbled(GroupId),
    /// The state of a group is gone.
    Lost(GroupId),
}

impl StoreDamage {
    pub(super) fn inflict(self, store: &FileStore) -> Result<(), StoreError> {
        let (Self::Garbled(group) | Self::Lost(group)) = self;
        let mut batch = Batch::new();
        store.scan(&KeyRange::prefix(&graph::group_prefix(group)), Order::Ascending, &mut |key, _| {
            match self {
                Self::Garbled(_) => batch.put(key.to_vec(), vec![0xff]),
                Self::Lost(_) => batch.remove(key.to_vec()),
            }
            ControlFlow::Continue(())
        })?;
        store.commit(batch)?;
        store.persist()
    }
}

#[derive(Clone)]
pub(super) struct AuditedStore {
    store: FileStore,
    auditor: Auditor,
    partitions: u32,
    has_databases: bool,
    /// Whether its replicas take room on a finite disk.
    has_weight: bool,
    /// One in this many requests begins a flush, which ends with the next request. `None`: each flushes at once.
    flush_every: Option<u64>,
    flushes: Arc<Mutex<Flushes>>,
}

#[derive(Default)]
struct Flushes {
    progress: PersistProgress,
    requests: u64,
    waits_for_room: bool,
    /// What the flush in progress covers.
    pending: Option<(u64, AppliedIndexes)>,
}

impl AuditedStore {
    /// Wraps a store that was just opened, and so is durable.
    pub(super) fn new(
        store: FileStore,
        auditor: Auditor,
        profile: &Profile,
        flush_every: Option<u64>,
    ) -> Self {
        let (partitions, has_weight) = (profile.shared.groups, profile.swarm.has(Feature::FiniteDisks));
        let audited = Self {
            store,
            auditor,
            partitions,
            has_databases: profile.databases || profile.scaling,
            has_weight,
            flush_every,
            flushes: Arc::default(),
        };
        audited.weigh();
        audited.auditor.store_opened(node(), audited.applied());
        audited
    }

    fn weigh(&self) {
        if self.has_weight {
            let replicas =
                self.applied().keys().filter(|group| (1..=self.partitions).contains(&group.0)).count();
            simulator::<Disks>().set_stored(node(), replicas as u64 * REPLICA_BYTES);
        }
    }

    fn flushes(&self) -> MutexGuard<'_, Flushes> {
        self.flushes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn applied(&self) -> AppliedIndexes {
        let applied = |group| Some((group, graph::applied(&self.store, group).ok()??.position.index));
        let next = |group: &GroupId| self.first_group_from(GroupId(group.0 + 1));
        let others = std::iter::successors(
            self.has_databases.then(|| next(&GroupId(self.partitions))).flatten(),
            next,
        );
        (0..=self.partitions).map(GroupId).chain(others).filter_map(applied).collect()
    }

    fn first_group_from(&self, first: GroupId) -> Option<GroupId> {
        let (range, mut found) =
            (KeyRange { start: graph::group_prefix(first).to_vec(), ..KeyRange::prefix(&[0x7f]) }, None);
        let mut visit = |key: &[u8], _: &[u8]| {
            found = key.first_chunk().map(|prefix| GroupId(u32::from_be_bytes(*prefix)));
            ControlFlow::Break(())
        };
        self.store.scan(&range, Order::Ascending, &mut visit).ok().and(found)
    }

    fn flush(
        &self,
        flushes: &mut Flushes,
        (count, applied): (u64, AppliedIndexes),
    ) -> Result<(), StoreError> {
        self.store.persist()?;
        (flushes.progress.durable, flushes.pending) = (count, None);
        self.auditor.store_flushed(node(), applied);
        Ok(())
    }
}

impl ReadView for AuditedStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.store.scan(range, order, visit)
    }
}

impl GraphStore for AuditedStore {
    type View = MemoryView;

    fn view(&self) -> MemoryView {
        self.store.view()
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        self.flushes().progress.committed += 1;
        self.store.commit(batch).inspect(|()| self.weigh())
    }

    fn figures(&self) -> StoreMetrics {
        let mut figures = StoreMetrics::default();
        figures.disk_bytes = simulator::<Disks>().stored(node());
        figures
    }

    fn persist(&self) -> Result<(), StoreError> {
        let mut flushes = self.flushes();
        let everything = (flushes.progress.committed, self.applied());
        self.flush(&mut flushes, everything)
    }

    /// Like the default store, it keeps rows in memory while the disk has no room.
    fn try_persist(&self) -> Result<bool, StoreError> {
        let is_full = simulator::<Disks>().is_log_full(node());
        self.flushes().waits_for_room = is_full;
        if is_full { Ok(false) } else { self.persist().map(|()| true) }
    }

    fn is_full(&self) -> bool {
        self.flushes().waits_for_room && simulator::<Disks>().is_log_full(node())
    }

    fn begin_persist(&self, all: bool) -> Result<PersistProgress, StoreError> {
        let Some(every) = self.flush_every else { return self.persist().map(|()| self.flushes().progress) };
        let mut flushes = self.flushes();
        if let Some(pending) = flushes.pending.take() {
            self.flush(&mut flushes, pending)?;
        }
        flushes.requests += 1;
        if all || flushes.requests.is_multiple_of(every) {
            flushes.pending = Some((flushes.progress.committed, self.applied()));
        }
        Ok(flushes.progress)
    }
}
