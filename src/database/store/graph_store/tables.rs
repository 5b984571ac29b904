//! The default graph store: an LSM tree without a journal of its own. The Raft log is the journal.

use std::{path::Path, sync::atomic::Ordering::Relaxed};

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;

use super::{
    Batch, Change, GraphStore, KeyRange, Known, Order, PersistProgress, ReadView, StoreError, StoreMetrics,
    Visitor, batch::INLINE_BYTES_MAX, key_length,
};
use crate::tables::{self, Row, ScanRange, Tables, TablesOptions, TablesStep, Value};

/// A graph store in a directory of its own. Clones share it.
///
/// What was committed and not persisted is lost when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct TablesStore(Tables);

/// A snapshot of a [`TablesStore`]. Tables that it can see are kept on disk until it is dropped.
#[derive(Clone, Debug)]
pub struct TablesView(tables::TablesView);

impl From<tables::Error> for StoreError {
    fn from(error: tables::Error) -> Self {
        match error {
            tables::Error::Full { action } => Self::Full { action },
            tables::Error::Busy { action } => Self::Io { action, cause: super::NO_FILES.to_owned() },
            tables::Error::Io { action, cause } => Self::Io { action, cause },
            tables::Error::Damaged { action, cause } => {
                tracing::error!("a table of the graph store is damaged; it failed to {action}: {cause}");
                Self::Damaged("in a table")
            }
        }
    }
}

impl TablesStore {
    /// Opens the store in a directory, creating both if necessary.
    ///
    /// # Errors
    /// If the directory cannot be used, is open elsewhere, or holds a damaged store.
    #[cfg(feature = "node")]
    pub fn open(directory: &Path, options: &TablesOptions) -> Result<Self, StoreError> {
        Ok(Self(Tables::open(directory, options)?))
    }

    /// Opens the store without threads, for a simulator. Its background work happens in [`Self::step`], or when a caller waits for it.
    ///
    /// # Errors
    /// If the directory cannot be used, is open elsewhere, or holds a damaged store.
    #[doc(hidden)]
    pub fn open_stepped(directory: &Path, options: &TablesOptions) -> Result<Self, StoreError> {
        Ok(Self(Tables::open_stepped(directory, options)?))
    }

    /// Takes one step of a store without threads.
    #[doc(hidden)]
    pub fn step(&self, step: TablesStep) {
        self.0.step(step);
    }

    /// Whether there is a store in a directory.
    ///
    /// # Errors
    /// If that cannot be determined.
    #[doc(hidden)]
    pub fn exists(directory: &Path) -> Result<bool, StoreError> {
        Ok(tables::exists(directory)?)
    }

    /// Creates a store from another one's rows, given in key order. A crash leaves all of them or no store.
    ///
    /// # Errors
    /// If the disk fails or is full, or the rows end with an error.
    #[doc(hidden)]
    pub fn import<V: AsRef<[u8]>>(
        directory: &Path,
        options: &TablesOptions,
        rows: impl Iterator<Item = Result<(V, V), StoreError>>,
    ) -> Result<(), StoreError> {
        tables::import(directory, options, rows)
    }

    /// The groups that have rows, or had some.
    #[doc(hidden)]
    pub fn groups(&self) -> Vec<GroupId> {
        let groups = self.0.groups().into_iter();
        groups.filter_map(|group| group.try_into().ok().map(u32::from_be_bytes).map(GroupId)).collect()
    }

    /// Bytes on disk.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.0.disk_bytes()
    }

    #[cfg(test)]
    pub(super) fn merge_now(&self) {
        self.0.merge_now();
    }

    #[cfg(test)]
    pub(super) fn newest_runs(&self) -> usize {
        self.0.newest_runs()
    }

    #[cfg(test)]
    pub(super) fn wait_for_merges(&self) {
        self.0.wait_for_merges();
    }
}

fn scan_range(range: &KeyRange, order: Order) -> ScanRange<'_> {
    ScanRange { start: &range.start, end: range.end.as_deref(), descending: order == Order::Descending }
}

impl ReadView for TablesView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if !key_length::fits(key) {
            return Ok(None);
        }
        Ok(self.0.get(key)?)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        let Some(range) = key_length::clamp(range) else { return Ok(()) };
        Ok(self.0.scan(&scan_range(&range, order), visit)?)
    }
}

impl ReadView for TablesStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if !key_length::fits(key) {
            return Ok(None);
        }
        Ok(self.0.get(key)?)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        let group = range.start.first_chunk::<4>();
        let view = match group.filter(|&group| range.end.as_ref().is_some_and(|end| end.starts_with(group))) {
            Some(group) => self.0.group_view(group),
            None => self.0.view(),
        };
        TablesView(view).scan(range, order, visit)
    }
}

impl GraphStore for TablesStore {
    type View = TablesView;

    fn view(&self) -> TablesView {
        TablesView(self.0.view())
    }

    fn group_view(&self, group: GroupId) -> TablesView {
        TablesView(self.0.group_view(&group.0.to_be_bytes()))
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        key_length::check(&batch)?;
        const { assert!(INLINE_BYTES_MAX <= tables::SMALL_VALUE_BYTES) };
        let rows = batch.changes().map(|Change { key, value, shared, before }| Row {
            key,
            value: shared.map(Value::of).or(value.map(Value::Small)),
            fresh: before == Known::Absent,
        });
        Ok(self.0.commit(rows)?)
    }

    fn drop_group(&self, group: GroupId) -> Result<(), StoreError> {
        self.0.drop_group(&group.0.to_be_bytes());
        Ok(())
    }

    fn persist(&self) -> Result<(), StoreError> {
        Ok(self.0.persist()?)
    }

    fn try_persist(&self) -> Result<bool, StoreError> {
        match self.0.persist() {
            Err(tables::Error::Full { .. }) => Ok(false),
            persisted => Ok(persisted.map(|()| true)?),
        }
    }

    fn begin_persist(&self, all: bool) -> Result<PersistProgress, StoreError> {
        if all {
            self.0.begin_persist();
        }
        let (committed, durable) = self.0.progress()?;
        Ok(PersistProgress { committed, durable })
    }

    fn scrub(&self, request: u64) -> Result<bool, StoreError> {
        Ok(self.0.scrub(request)?)
    }

    fn is_full(&self) -> bool {
        self.0.is_full()
    }

    fn figures(&self) -> StoreMetrics {
        let tables::Counters { waits, flushes, merges } = self.0.counters();
        StoreMetrics {
            buffered_bytes: self.0.buffered_bytes() as u64,
            waits: waits.load(Relaxed),
            flushes: flushes.load(Relaxed),
            merges: merges.load(Relaxed),
            disk_bytes: self.0.disk_bytes(),
        }
    }
}
