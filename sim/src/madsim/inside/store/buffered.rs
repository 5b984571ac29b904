//! A write-back buffer in front of redb, which stands in for the default store's and makes a run faster.
//!
//! A group's rows are flushed in one batch, so the underlying store always holds the group as of one of its commits. Rows lost in
//! a crash are reapplied from the Raft log.
//!
//! Reads check the buffer first. Views share the maps, and a commit copies a group's map only if a view still holds it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::{Bound, ControlFlow},
    sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_db_cluster::raft::GroupId;
use kotoba_db_cluster::storage::graph_store::{
    Batch, Change, GraphStore, KeyRange, Known, Order, PersistProgress, ReadView, StoreError, StoreMetrics,
    Visitor,
};

/// The bytes that are buffered for one group, and for all.
const GROUP_BYTES_MAX: usize = 512 << 10;
const BYTES_MAX: usize = 32 << 20;
/// The memory overhead of a row, in bytes.
const ROW_OVERHEAD_BYTES: usize = 96;

/// A store behind a write buffer. Clones share both.
#[derive(Clone, Debug)]
pub(in crate::madsim) struct BufferedStore<S> {
    below: S,
    buffer: Arc<RwLock<Buffer>>,
}

/// A snapshot of a [`BufferedStore`].
#[derive(Clone, Debug)]
pub(in crate::madsim) struct BufferedView<V> {
    below: V,
    groups: Groups,
}

type GroupKey = [u8; 4];
type Groups = Arc<BTreeMap<GroupKey, Arc<GroupRows>>>;

#[derive(Debug, Default)]
struct Buffer {
    groups: Groups,
    bytes: usize,
    /// The underlying store failed. Its contents are unknown, so nothing more may be written to it.
    failed: Option<StoreError>,
}

/// Changed rows of one group.
#[derive(Clone, Debug, Default)]
struct GroupRows {
    rows: BTreeMap<Vec<u8>, Row>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Row {
    /// `None` is a tombstone.
    value: Option<Bytes>,
    /// Whether the underlying store may hold the row.
    below: Known,
}

fn group_of(key: &[u8]) -> GroupKey {
    let mut group = GroupKey::default();
    let length = key.len().min(group.len());
    group[..length].copy_from_slice(&key[..length]);
    group
}

impl<S: GraphStore> BufferedStore<S> {
    /// Wraps a store in a write buffer.
    #[must_use]
    pub(in crate::madsim) fn new(below: S) -> Self {
        Self { below, buffer: Arc::default() }
    }

    fn read(&self) -> RwLockReadGuard<'_, Buffer> {
        // Nothing panics in the middle of a batch, so a poisoned buffer is consistent.
        self.buffer.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Buffer> {
        self.buffer.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Flushes these groups' rows to the underlying store as one batch.
    fn flush(&self, buffer: &mut Buffer, groups: &[GroupKey]) -> Result<(), StoreError> {
        if let Some(error) = &buffer.failed {
            return Err(error.clone());
        }
        let mut batch = Batch::new();
        for rows in groups.iter().filter_map(|group| buffer.groups.get(group)) {
            for (key, row) in &rows.rows {
                match &row.value {
                    Some(value) => batch.put(key.clone(), value.clone()),
                    None => batch.remove(key.clone()),
                }
            }
        }
        if let Err(error) = self.below.commit(batch) {
            buffer.failed = Some(error.clone());
            return Err(error);
        }
        // Drop the rows only now: reads must find them here until the underlying store has them.
        let maps = Arc::make_mut(&mut buffer.groups);
        for group in groups {
            buffer.bytes -= maps.remove(group).map_or(0, |rows| rows.bytes);
        }
        Ok(())
    }

    fn flush_all(&self) -> Result<(), StoreError> {
        let groups: Vec<_> = self.read().groups.keys().copied().collect();
        // Flush one group at a time, so that reads can run in between.
        for group in groups {
            self.flush(&mut self.write(), &[group])?;
        }
        if let Some(error) = &self.read().failed {
            return Err(error.clone());
        }
        Ok(())
    }
}

impl Buffer {
    fn change(&mut self, change: Change<'_>) -> GroupKey {
        let group = group_of(change.key);
        let rows = Arc::make_mut(&mut self.groups).entry(group).or_default();
        let rows = Arc::make_mut(rows);
        let before = rows.bytes;
        rows.change(change);
        self.bytes = self.bytes + rows.bytes - before;
        group
    }

    fn bytes_of(&self, group: &GroupKey) -> usize {
        self.groups.get(group).map_or(0, |rows| rows.bytes)
    }

    fn fullest(&self) -> Option<GroupKey> {
        self.groups.iter().max_by_key(|(_, rows)| rows.bytes).map(|(&group, _)| group)
    }
}

impl GroupRows {
    fn change(&mut self, change: Change<'_>) {
        let (key, value, before) = (change.key.to_vec(), change.to_value(), change.before);
        let cost = |key: &[u8], value: &Option<Bytes>| {
            key.len() + value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD_BYTES
        };
        // Deleting a row that the underlying store never had needs no tombstone.
        match self.rows.entry(key) {
            Entry::Vacant(vacant) => {
                if value.is_some() || before == Known::Nothing {
                    self.bytes += cost(vacant.key(), &value);
                    vacant.insert(Row { value, below: before });
                }
            }
            Entry::Occupied(mut row) => {
                self.bytes -= cost(row.key(), &row.get().value);
                if value.is_some() || row.get().below == Known::Nothing {
                    self.bytes += cost(row.key(), &value);
                    row.get_mut().value = value;
                } else {
                    row.remove();
                }
            }
        }
    }
}

impl<S: GraphStore> ReadView for BufferedStore<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if let Some(row) = row(&self.read().groups, key) {
            return Ok(row.value.clone());
        }
        // Rows only move from the buffer to the store, so a row missing here is there or does not exist.
        self.below.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.view().scan(range, order, visit)
    }
}

impl<V: ReadView> ReadView for BufferedView<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match row(&self.groups, key) {
            Some(row) => Ok(row.value.clone()),
            None => self.below.get(key),
        }
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        if range.is_empty() {
            return Ok(());
        }
        match order {
            Order::Ascending => merge(changed(&self.groups, range), &self.below, range, order, visit),
            Order::Descending => merge(changed(&self.groups, range).rev(), &self.below, range, order, visit),
        }
    }
}

fn row<'g>(groups: &'g Groups, key: &[u8]) -> Option<&'g Row> {
    groups.get(&group_of(key))?.rows.get(key)
}

/// The changed rows of a range, in order of their keys.
fn changed<'g>(
    groups: &'g Groups,
    range: &'g KeyRange,
) -> impl DoubleEndedIterator<Item = (&'g Vec<u8>, &'g Row)> {
    let end = range.end.as_ref();
    let last = end.map_or(GroupKey::from([u8::MAX; 4]), |end| group_of(end));
    let groups = groups.range(group_of(&range.start)..=last);
    groups.flat_map(move |(_, rows)| {
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        rows.rows.range::<Vec<u8>, _>((Bound::Included(&range.start), end))
    })
}

/// Visits the rows of both sources in order. Buffered rows shadow stored ones.
fn merge<'g>(
    changed: impl Iterator<Item = (&'g Vec<u8>, &'g Row)>,
    below: &impl ReadView,
    range: &KeyRange,
    order: Order,
    visit: Visitor<'_>,
) -> Result<(), StoreError> {
    let mut changed = changed.peekable();
    let mut flow = ControlFlow::Continue(());
    let mut show = |key: &[u8], row: &Row| match &row.value {
        Some(value) => visit(key, value),
        None => ControlFlow::Continue(()),
    };
    let precedes = |ours: &[u8], theirs: &[u8]| match order {
        Order::Ascending => ours < theirs,
        Order::Descending => ours > theirs,
    };
    below.scan(range, order, &mut |key, value| {
        while flow.is_continue()
            && let Some((ours, row)) = changed.next_if(|(ours, _)| precedes(ours, key))
        {
            flow = show(ours, row);
        }
        if flow.is_continue() {
            flow = match changed.next_if(|(ours, _)| ours.as_slice() == key) {
                Some((ours, row)) => show(ours, row),
                None => show(key, &Row { value: Some(Bytes::copy_from_slice(value)), below: Known::Nothing }),
            };
        }
        flow
    })?;
    while flow.is_continue()
        && let Some((ours, row)) = changed.next()
    {
        flow = show(ours, row);
    }
    Ok(())
}

impl<S: GraphStore> GraphStore for BufferedStore<S> {
    type View = BufferedView<S::View>;

    fn view(&self) -> Self::View {
        // Take both views under one lock: a flush between them would hide rows.
        let buffer = self.read();
        BufferedView { groups: Arc::clone(&buffer.groups), below: self.below.view() }
    }

    fn group_view(&self, group: GroupId) -> Self::View {
        let buffer = self.read();
        let key = group.0.to_be_bytes();
        let groups = buffer.groups.get(&key).map(|rows| (key, Arc::clone(rows)));
        let groups = Arc::new(groups.into_iter().insert_all());
        BufferedView { groups, below: self.below.group_view(group) }
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let mut buffer = self.write();
        if let Some(error) = &buffer.failed {
            return Err(error.clone());
        }
        let mut touched: Option<GroupKey> = None;
        let mut several = false;
        for change in batch.changes() {
            let group = buffer.change(change);
            several |= touched.is_some_and(|other| other != group);
            touched = Some(group);
        }
        if several {
            // A batch that spans several groups must survive a crash atomically.
            let all: Vec<_> = buffer.groups.keys().copied().collect();
            return self.flush(&mut buffer, &all);
        }
        if let Some(group) = touched
            && buffer.bytes_of(&group) > GROUP_BYTES_MAX
        {
            self.flush(&mut buffer, &[group])?;
        }
        while buffer.bytes > BYTES_MAX
            && let Some(group) = buffer.fullest()
        {
            self.flush(&mut buffer, &[group])?;
        }
        Ok(())
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.flush_all()?;
        self.below.persist()
    }

    fn try_persist(&self) -> Result<bool, StoreError> {
        self.flush_all()?;
        self.below.try_persist()
    }

    fn begin_persist(&self, all: bool) -> Result<PersistProgress, StoreError> {
        self.flush_all()?;
        self.below.begin_persist(all)
    }

    fn is_full(&self) -> bool {
        self.below.is_full()
    }

    fn scrub(&self, request: u64) -> Result<bool, StoreError> {
        self.flush_all()?;
        self.below.scrub(request)
    }

    fn figures(&self) -> StoreMetrics {
        let mut figures = self.below.figures();
        figures.buffered_bytes += self.read().bytes as u64;
        figures
    }
}
