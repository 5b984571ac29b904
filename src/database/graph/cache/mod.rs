//! In-memory summaries of a node's partitions, maintained from each batch on its way into the store.
//!
//! A range scan seeks in every table of the LSM tree even if it finds nothing, as most scans of a transaction do: no later clock, no
//! intent, no node with that value in this partition. A partition's summary, its *watch*, avoids those scans. It starts when a transaction
//! first reads the partition, so until then batches pay only for its lock. It is never persisted.
//!
//! A watch is conservative: it records a batch's additions before the store shows them, and its removals afterwards.

mod membership;
mod names;
mod recent;
mod row_cache;
#[cfg(feature = "node")]
mod search;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard},
};

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, GroupMap, Index};
use kotoba_placement::database::LayoutId;
use kotoba_store::graph_store::{
    Batch, Change, GraphStore, KeyRange, Order, PersistProgress, ReadView, StoreError, StoreMetrics, Visitor,
};
use kotoba_txn::{self as txn, Attempt, Holder, Timestamp};

pub use self::row_cache::{CacheLoad, CachedTable};
use self::{
    membership::MembershipFilters,
    names::NameCatalogue,
    recent::RecentChanges,
    row_cache::{CachedView, RowCache, TableCopy},
};
use crate::{
    Applied, applied,
    read::closed,
    read::{
        mvcc::{
            ChangeQuery, Hints, HistoryQuery, Quota, ReadOp, ReadRequest, ReadResponse, Until, read_with,
        },
        validation::ConflictQuery,
    },
    state::{
        changes,
        horizon::Horizon,
        level::activation_of,
        rows::{self, APPLIED, CHANGE, CLOCK, HELD, HORIZON, IMPORTING, INTENT, LEVEL, RECORD},
        seal::Seal,
        transaction::{FirstLocks, Left, ReadScope, clock_of, holders_of, left_from, split_held_key},
    },
};

/// Intents that are read one by one. More are found faster by a scan.
const LOCKED_MAX: usize = 256;

/// A store with caches that follow its batches. Nothing may write to the inner store directly.
#[derive(Clone, Debug)]
pub struct CachingStore<S> {
    store: S,
    groups: Arc<RwLock<GroupStates>>,
    versions: Arc<Mutex<BTreeMap<LayoutId, u64>>>,
}

type GroupStates = GroupMap<Arc<Mutex<GroupState>>>;

/// The state of one group, which all its batches pass through.
#[derive(Debug, Default)]
struct GroupState {
    /// Batches that were recorded and may not be in the store yet. A watch that started now would miss them.
    batches_in_flight: u32,
    /// Counts the started watches, so that a reader does not update a later one.
    watch_count: u64,
    watch: Option<Watch>,
    /// How many batches have changed intents or transaction records.
    lock_changes: u64,
    /// The value of `lock_changes` when a reader last found no intent.
    unlocked_at: Option<u64>,
    /// The value of `lock_changes` when there was last neither an intent nor a record.
    clean_at: Option<u64>,
}

#[derive(Debug)]
struct Watch {
    clock: Timestamp,
    /// No version has a higher timestamp. Without change rows this is the clock.
    newest: Timestamp,
    has_change_rows: bool,
    /// No version was collected that this snapshot or a later one needs.
    retained: Timestamp,
    /// The highest timestamp at which the store was seen closed.
    closed: Timestamp,
    seal: Seal,
    /// The [`HELD`] keys of all intents, which sort by transaction.
    locked: BTreeSet<Vec<u8>>,
    /// The last log entry that it has seen.
    applied: Index,
    recent: RecentChanges,
    filters: MembershipFilters,
    catalogue: Option<NameCatalogue>,
    cache: RowCache,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}

impl<S: GraphStore> CachingStore<S> {
    /// Wraps a store.
    pub fn new(store: S) -> Self {
        Self { store, groups: Arc::default(), versions: Arc::default() }
    }

    /// How many versions with change rows were written through this store.
    pub fn versions_written(&self) -> u64 {
        lock(&self.versions).values().sum()
    }

    /// Like [`Self::versions_written`], for one layout.
    #[doc(hidden)]
    pub fn versions_written_in(&self, layout: LayoutId) -> u64 {
        lock(&self.versions).get(&layout).copied().unwrap_or(0)
    }

    /// Whether the watch proves that an admitted reader would find no result and no intent.
    pub fn finds_nothing(&self, group: GroupId, read_op: &ReadOp, timestamp: Timestamp) -> bool {
        let lacks = |watch: &Watch| {
            (watch.locked.is_empty() || mutant!(PruningIgnoresIntents))
                && match read_op {
                    ReadOp::Conflicts(query) | ReadOp::Candidates(query) => watch.newest < query.since,
                    ReadOp::Changes(ChangeQuery { since, .. })
                    | ReadOp::History(HistoryQuery::Changes { since, .. }) => watch.newest < *since,
                    _ => timestamp >= watch.retained && watch.filters.lack_all(read_op),
                }
        };
        self.states().get(&group).is_some_and(|state| lock(state).watch.as_ref().is_some_and(lacks))
    }

    /// Whether even a small read may pass very many rows or tombstones: to begin the watch, to fill a membership filter, or among the
    /// intents of a large commit.
    pub fn may_scan_long(&self, group: GroupId, read_op: Option<&ReadOp>) -> bool {
        let is_long = |watch: &Watch| {
            read_op
                .is_some_and(|read_op| watch.locked.len() > LOCKED_MAX || watch.filters.would_read(read_op))
        };
        self.states().get(&group).is_none_or(|state| lock(state).watch.as_ref().is_none_or(is_long))
    }

    /// Executes an admitted reader's request, like [`read_snapshot`](crate::read::mvcc::read_snapshot).
    pub fn read_snapshot(
        &self,
        group: GroupId,
        request: &ReadRequest<&ReadOp>,
        quota: Quota<'_>,
    ) -> Result<ReadResponse, StoreError> {
        let state = self.group_state(group);
        let mut guard = lock(&state);
        let view = self.store.group_view(group);
        guard.begin(&view, group)?;
        let (is_idle, watch_count) = (guard.batches_in_flight == 0, guard.watch_count);
        let Some(watch) = &mut guard.watch else {
            drop(guard);
            applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
            return read_with(&view, group, request, &Hints::default(), quota);
        };
        let view = if is_idle { watch.cache.before(view) } else { CachedView::uncached(view) };
        let wants_names = matches!(request.read_op, ReadOp::Names { .. });
        if is_idle {
            watch.filters.begin_for(group, request.read_op);
            if wants_names {
                watch.catalogue.get_or_insert_with(|| NameCatalogue::new(group));
            }
        }
        let mut hints = Hints {
            closed: watch.closed,
            retained: Some(watch.retained),
            sees_all: watch.newest < request.timestamp,
            locked: watch.intents(group, &request.ignored),
            first_locks: matches!(request.read_op, ReadOp::Changes(_) | ReadOp::History(_))
                .then(|| watch.first_locks(group))
                .flatten(),
            lacking: watch.filters.lacking(request.read_op),
            only: match request.read_op {
                ReadOp::NodesLike(filters) => {
                    filters.iter().map(|filter| watch.filters.only(filter)).collect()
                }
                _ => Vec::new(),
            },
            names: None,
            changes: match request.read_op {
                ReadOp::Conflicts(ConflictQuery { since, .. })
                | ReadOp::Candidates(ConflictQuery { since, .. })
                | ReadOp::Changes(ChangeQuery { since, .. })
                | ReadOp::History(HistoryQuery::Changes { since, .. }) => {
                    watch.recent.between(group, *since, request.timestamp)
                }
                _ => None,
            },
        };
        let pending = watch.filters.unread_for(request.read_op);
        let (catalogue, clock) = (watch.catalogue.as_ref().filter(|_| wants_names).cloned(), watch.clock);
        // Batches must not wait for a reader's disk I/O.
        drop(guard);
        let learn = |learn: &dyn Fn(&mut Watch)| {
            let mut state = lock(&state);
            let is_same = state.watch_count == watch_count;
            state.watch.iter_mut().filter(|_| is_same).for_each(learn);
        };
        if let Some(pending) = pending {
            let scanned = pending.read(&view)?;
            learn(&|watch| watch.filters.take(&scanned));
        }
        if let (Some(mut catalogue), ReadOp::Names { of_edges }) = (catalogue, request.read_op) {
            if catalogue.read_on(&view, group, clock)? {
                learn(&|watch| watch.catalogue.iter_mut().for_each(|known| known.take(&catalogue)));
            }
            let wants_all = request.after.is_none() && !matches!(request.until, Some(Until::Place(_)));
            if wants_all && catalogue.covers(request.timestamp) {
                hints.names = catalogue.names(&view, group, request.timestamp, *of_edges)?;
                if hints.names.is_none() && hints.sees_all {
                    // A name may be gone. Readers that are still scanning must not add to the next catalogue.
                    let mut state = lock(&state);
                    state.watch_count += 1;
                    state.watch.iter_mut().for_each(|watch| watch.catalogue = None);
                }
            }
        }
        read_with(&view, group, request, &hints, quota)
    }

    /// Whether an admitted reader would meet no intent, and find no version from a timestamp on. `false` if that is not known.
    pub fn is_unchanged(&self, group: GroupId, since: Timestamp) -> Result<bool, StoreError> {
        let state = self.group_state(group);
        let mut state = lock(&state);
        if state.watch.is_none() {
            state.begin(&self.store.group_view(group), group)?;
        }
        Ok(state.watch.as_ref().is_some_and(|watch| {
            (watch.locked.is_empty() || mutant!(UnchangedDespiteIntents)) && watch.newest < since
        }))
    }

    /// A timestamp at which the replica is [closed](txn::closed_timestamp): `wanted` or above, or else the highest.
    pub fn closed(&self, group: GroupId, wanted: Timestamp) -> Result<Timestamp, StoreError> {
        let state = self.group_state(group);
        // The order matters: the clock still advances after a seal, while other partitions take the writes.
        let closed = self.closed_by_clock(&state, group, wanted)?;
        let seal = lock(&state).watch.as_ref().map(|watch| watch.seal);
        let seal = seal.map_or_else(|| Seal::of(&self.store.group_view(group), group), Ok)?;
        Ok(closed.min(Timestamp(seal.limit().0.0.saturating_sub(1))))
    }

    fn closed_by_clock(
        &self,
        state: &Mutex<GroupState>,
        group: GroupId,
        wanted: Timestamp,
    ) -> Result<Timestamp, StoreError> {
        let mut guard = lock(state);
        let is_idle = guard.batches_in_flight == 0;
        if let Some(watch) = &mut guard.watch {
            let is_known = is_idle && watch.locked.is_empty();
            if is_known {
                watch.closed = txn::closed_timestamp(watch.clock, []);
            }
            if is_known || watch.closed >= wanted {
                return Ok(watch.closed);
            }
        }
        let view = self.store.group_view(group);
        guard.begin(&view, group)?;
        let (watch_count, first) =
            (guard.watch_count, guard.watch.as_ref().and_then(|watch| watch.first_locks(group)));
        let clock = guard.watch.as_ref().filter(|_| is_idle).map(|watch| watch.clock);
        drop(guard);
        applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
        let closed = closed::closed_timestamp(&view, group, clock, first.as_ref())?;
        let mut guard = lock(state);
        let is_same = guard.watch_count == watch_count;
        guard.watch.iter_mut().filter(|_| is_same).for_each(|watch| watch.closed = watch.closed.max(closed));
        Ok(closed)
    }

    /// A timestamp that no version is above, if the replica is watched.
    pub fn newest_version(&self, group: GroupId) -> Option<Timestamp> {
        lock(self.states().get(&group)?).watch.as_ref().map(|watch| watch.newest)
    }

    /// Loads a table into the row cache. Loads of one group must not overlap.
    pub fn cache(
        &self,
        group: GroupId,
        table: CachedTable,
        bytes_max: usize,
    ) -> Result<CacheLoad, StoreError> {
        let state = self.group_state(group);
        let mut guard = lock(&state);
        let (view, is_idle) = (self.store.group_view(group), guard.batches_in_flight == 0);
        guard.begin(&view, group)?;
        let Some(watch) = guard.watch.as_mut().filter(|_| is_idle) else { return Ok(CacheLoad::Busy) };
        watch.cache.begin_load(table);
        drop(guard);
        let copy = TableCopy::read(&view, group, table, bytes_max)?;
        Ok(lock(&state).watch.as_mut().map_or(CacheLoad::Busy, |watch| watch.cache.end_load(copy)))
    }

    /// The size of a table, if it is in the row cache.
    pub fn cached_bytes(&self, group: GroupId, table: CachedTable) -> Option<usize> {
        lock(self.states().get(&group)?).watch.as_ref()?.cache.bytes(table)
    }

    /// Removes a table from the row cache.
    pub fn evict(&self, group: GroupId, table: CachedTable) {
        let state = self.group_state(group);
        // Freed after the lock is released.
        let _copy = lock(&state).watch.as_mut().map(|watch| watch.cache.evict(table));
    }

    /// The transactions whose locks may hide something from a reader.
    pub fn holders(&self, group: GroupId, concern: ReadScope<'_>) -> Result<BTreeSet<Holder>, StoreError> {
        let state = self.group_state(group);
        let guard = lock(&state);
        if guard.unlocked_at == Some(guard.lock_changes) {
            return Ok(BTreeSet::new());
        }
        let (view, idle_at) =
            (self.store.group_view(group), (guard.batches_in_flight == 0).then_some(guard.lock_changes));
        let first = guard.watch.as_ref().and_then(|watch| watch.first_locks(group));
        drop(guard);
        applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
        let holders = holders_of(&view, group, concern, first.as_ref())?;
        if holders.is_none() {
            lock(&state).unlocked_at = idle_at;
        }
        Ok(holders.unwrap_or_default())
    }

    /// The records and lock holders that cleanup looks for. Every leader asks twice a second, and nearly always there are none.
    pub fn left(&self, group: GroupId) -> Result<Left, StoreError> {
        let state = self.group_state(group);
        let guard = lock(&state);
        if guard.clean_at == Some(guard.lock_changes) {
            return Ok(Left::default());
        }
        let (view, idle_at) =
            (self.store.group_view(group), (guard.batches_in_flight == 0).then_some(guard.lock_changes));
        let first = guard.watch.as_ref().and_then(|watch| watch.first_locks(group));
        drop(guard);
        applied(&view, group)?.ok_or(StoreError::NoState(group.0))?;
        let (records, holders) = left_from(&view, group, first.as_ref())?;
        if first.is_none() && !holders.is_empty() {
            // A large commit that has read nothing has begun no watch.
            let mut state = lock(&state);
            state.begin(&self.store.group_view(group), group)?;
        }
        if records.is_empty() && holders.is_empty() {
            lock(&state).clean_at = idle_at;
        }
        Ok((records, holders))
    }

    fn group_state(&self, group: GroupId) -> Arc<Mutex<GroupState>> {
        let known = self.states().get(&group).cloned();
        known.unwrap_or_else(|| {
            let mut groups = self.groups.write().expect("no holder of this lock panics");
            Arc::clone(groups.get_or_insert_with(group, Arc::default))
        })
    }

    fn states(&self) -> RwLockReadGuard<'_, GroupStates> {
        self.groups.read().expect("no holder of this lock panics")
    }
}

impl GroupState {
    /// Starts the watch, if that is possible now. The view must have been taken under the group's lock.
    fn begin(&mut self, view: &dyn ReadView, group: GroupId) -> Result<(), StoreError> {
        if self.watch.is_some() || self.batches_in_flight > 0 {
            return Ok(());
        }
        let index = applied(&view, group)?.ok_or(StoreError::NoState(group.0))?.position.index;
        let mut locked = BTreeSet::new();
        view.scan(&KeyRange::prefix(&rows::key(group, HELD, &[])), Order::Ascending, &mut |key, _| {
            locked.insert(key.to_vec());
            ControlFlow::Continue(())
        })?;
        let clock = clock_of(view, group)?;
        let activation = activation_of(view, group)?;
        let horizon = Horizon::of(view, group)?;
        let newest = match activation {
            Some(activation) => activation
                .floor
                .max(changes::newest(view, group)?.unwrap_or_default())
                .max(horizon.last_removed()),
            None => clock,
        };
        self.watch = Some(Watch {
            clock,
            newest,
            has_change_rows: activation.is_some(),
            retained: horizon.oldest,
            closed: Timestamp::ZERO,
            seal: Seal::of(view, group)?,
            locked,
            applied: index,
            recent: RecentChanges::new(clock),
            filters: MembershipFilters::default(),
            catalogue: None,
            cache: RowCache::default(),
        });
        self.watch_count += 1;
        Ok(())
    }

    /// Records a batch. Returns the intents that it removes.
    fn record_batch<'b>(&mut self, changes: impl Iterator<Item = Change<'b>> + Clone) -> BTreeSet<Vec<u8>> {
        self.batches_in_flight += 1;
        let is_of_transaction =
            |change: Change<'_>| matches!(rows::table_of(change.key), Some(INTENT | RECORD));
        self.lock_changes += u64::from(changes.clone().any(is_of_transaction));
        let unlocked = self.watch.as_mut().and_then(|watch| watch.note(changes));
        if unlocked.is_none() {
            self.watch = None;
        }
        unlocked.unwrap_or_default()
    }
}

impl Watch {
    fn first_locks(&self, group: GroupId) -> Option<FirstLocks> {
        let (mut first, mut rest) = (Vec::new(), self.locked.range::<Vec<u8>, _>(..));
        while let Some(key) = rest.next() {
            rest = self.locked.range(KeyRange::prefix(split_held_key(group, key)?.0).end?..);
            first.push(key.clone());
        }
        Some(first)
    }

    /// The keys of the intents of all other transactions; `None` if they are too many. A commit validates each of its reads, and
    /// must not pass all its own locks each time.
    fn intents(&self, group: GroupId, ignored: &[Attempt]) -> Option<BTreeSet<Vec<u8>>> {
        let (mut intents, mut rest) = (BTreeSet::new(), self.locked.range::<Vec<u8>, _>(..));
        while let Some(key) = rest.next() {
            let (prefix, attempt, intent) = split_held_key(group, key)?;
            if ignored.contains(&attempt) {
                rest = self.locked.range(KeyRange::prefix(prefix).end?..);
            } else if intents.insert(intent) && intents.len() > bound!(LOCKED_MAX) {
                return None;
            }
        }
        Some(intents)
    }

    /// Records a batch. `None`: it does not apply the log's next entries, and the watch is invalid.
    fn note<'b>(&mut self, changes: impl Iterator<Item = Change<'b>> + Clone) -> Option<BTreeSet<Vec<u8>>> {
        let applied = changes.clone().filter(|change| rows::table_of(change.key) == Some(APPLIED)).last()?;
        self.applied = Some(Applied::decode(applied.value?).ok()?.position.index)
            .filter(|index| *index > self.applied)?;
        let mut unlocked = BTreeSet::new();
        for change @ Change { key, value, .. } in changes {
            self.cache.note(change);
            match (rows::table_of(key)?, value) {
                (IMPORTING | LEVEL | rows::SEAL, _) => return None,
                (CLOCK, Some(row)) => {
                    self.clock = self.clock.max(Timestamp(u64::from_le_bytes(row[..].try_into().ok()?)));
                    self.newest = if self.has_change_rows { self.newest } else { self.clock };
                }
                (CHANGE, Some(_)) => {
                    self.newest = self.newest.max(changes::timestamp_of(key)?);
                    self.recent.note(key.try_into().ok()?);
                }
                (HORIZON, Some(row)) => {
                    // A change row may have come and gone within the batch.
                    let horizon = Horizon::parse(row).ok()?;
                    self.retained = horizon.oldest;
                    self.newest = self.newest.max(if mutant!(CollectedChangeUnnoticed) {
                        Timestamp::ZERO
                    } else {
                        horizon.last_removed()
                    });
                }
                (INTENT, _) => {}
                (HELD, Some(_)) => {
                    unlocked.remove(key);
                    self.locked.insert(key.to_vec());
                }
                (HELD, None) => drop(unlocked.insert(key.to_vec())),
                (_, Some(row)) => {
                    self.filters.note(key);
                    self.catalogue.as_mut().map_or(Ok(()), |catalogue| catalogue.note(key, row)).ok()?;
                }
                (_, None) => {}
            }
        }
        Some(unlocked)
    }
}

impl<S: GraphStore> ReadView for CachingStore<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.store.scan(range, order, visit)
    }
}

impl<S: GraphStore> GraphStore for CachingStore<S> {
    type View = S::View;

    fn view(&self) -> S::View {
        self.store.view()
    }

    fn group_view(&self, group: GroupId) -> S::View {
        self.store.group_view(group)
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let group_at =
            |at| batch.change(at).key.first_chunk().map(|group| GroupId(u32::from_be_bytes(*group)));
        // Nearly always there is one group, which needs no list.
        let (mut earlier, mut last, mut start) = (Vec::new(), None, 0);
        while start < batch.len() {
            let group = group_at(start);
            let end = (start + 1..batch.len()).find(|&at| group_at(at) != group).unwrap_or(batch.len());
            if let Some(group) = group {
                let state = self.group_state(group);
                let unlocked = lock(&state).record_batch((start..end).map(|at| batch.change(at)));
                earlier.extend(last.replace((state, unlocked)));
            }
            start = end;
        }
        let is_version =
            |change: &Change<'_>| change.value.is_some() && rows::table_of(change.key) == Some(CHANGE);
        let versions = batch.changes().filter(is_version).count();
        // The versions of a batch are of one partition.
        let prefix = batch.changes().find(is_version).and_then(|change| change.key.first_chunk().copied());
        let committed = self.store.commit(batch);
        if let Some(group) = prefix.map(u32::from_be_bytes).map(GroupId) {
            *lock(&self.versions).entry(LayoutId::of(group)).or_default() += versions as u64;
        }
        for (state, unlocked) in earlier.into_iter().chain(last) {
            let mut state = lock(&state);
            state.batches_in_flight -= 1;
            match &mut state.watch {
                Some(watch) if committed.is_ok() => {
                    unlocked.iter().for_each(|key| _ = watch.locked.remove(key));
                }
                watch => *watch = None,
            }
        }
        committed
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.store.persist()
    }

    fn try_persist(&self) -> Result<bool, StoreError> {
        self.store.try_persist()
    }

    fn groups(&self) -> Vec<GroupId> {
        self.store.groups()
    }

    fn damaged_groups(&self) -> Vec<GroupId> {
        self.store.damaged_groups()
    }

    fn group_bytes(&self, group: GroupId) -> u64 {
        self.store.group_bytes(group)
    }

    fn drop_group(&self, group: GroupId) -> Result<(), StoreError> {
        let state = self.group_state(group);
        {
            let mut state = lock(&state);
            state.batches_in_flight += 1;
            state.lock_changes += 1;
            state.watch = None;
        }
        let ended = self.store.drop_group(group);
        lock(&state).batches_in_flight -= 1;
        ended
    }

    /// Nothing is cached of a group that is not founded yet.
    fn clone_groups(
        &self,
        pairs: &[(GroupId, GroupId)],
        prepare: &mut dyn FnMut() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.store.clone_groups(pairs, prepare)
    }

    fn begin_persist(&self, all: bool) -> Result<PersistProgress, StoreError> {
        self.store.begin_persist(all)
    }

    fn scrub(&self, request: u64, erased: &dyn Fn(GroupId) -> bool) -> Result<bool, StoreError> {
        self.store.scrub(request, erased)
    }

    fn is_full(&self) -> bool {
        self.store.is_full()
    }

    fn figures(&self) -> StoreMetrics {
        self.store.figures()
    }
}

/// Visits the first rows of a range. Returns the rest of the range, if any.
fn read_some(
    view: &dyn ReadView,
    range: &KeyRange,
    mut rows: usize,
    mut on_row: impl FnMut(&[u8], &[u8]),
) -> Result<Option<KeyRange>, StoreError> {
    let mut rest = None;
    view.scan(range, Order::Ascending, &mut |key, row| {
        if rows == 0 {
            rest = Some(KeyRange { start: key.to_vec(), end: range.end.clone() });
            return ControlFlow::Break(());
        }
        rows -= 1;
        on_row(key, row);
        ControlFlow::Continue(())
    })?;
    Ok(rest)
}

/// The range that is left after two scans from the same start. `None`: nothing is left.
fn shorter(one: Option<&KeyRange>, other: Option<&KeyRange>) -> Option<KeyRange> {
    one.zip(other).map(|(one, other)| if one.start > other.start { one } else { other }).cloned()
}
