//! The default graph store: an LSM tree without a journal of its own. The Raft log is the journal.

use std::{path::Path, sync::atomic::Ordering::Relaxed};

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;

use super::{
    Batch, Change, GraphStore, KeyRange, Known, Order, PersistProgress, ReadView, StoreError, StoreMetrics,
    Visitor, batch::INLINE_BYTES_MAX,
};
use crate::tables::{
    self, Directory, Row, ScanRange, StoreBuilder, Tables, TablesOptions, TablesStep, Value,
};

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
        Self::open_converting(directory, options, || Ok(()))
    }

    /// Like [`Self::open`]. If the tables are of an earlier format, `before_switch` runs after their conversion and before their removal.
    ///
    /// # Errors
    /// Like [`Self::open`], or if `before_switch` fails.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn open_converting(
        directory: &Path,
        options: &TablesOptions,
        before_switch: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<Self, StoreError> {
        let directory = Directory::lock(directory)?;
        crate::migrate::tables::convert(&directory, options, before_switch)?;
        Ok(Self(Tables::open(directory, options)?))
    }

    /// Opens the store without threads, for a simulator. Its background work happens in [`Self::step`], or when a caller waits for it.
    ///
    /// # Errors
    /// If the directory cannot be used, is open elsewhere, or holds a damaged store.
    #[doc(hidden)]
    pub fn open_stepped(directory: &Path, options: &TablesOptions) -> Result<Self, StoreError> {
        Ok(Self(Tables::open_stepped(Directory::lock(directory)?, options)?))
    }

    /// Takes one step of a store without threads.
    #[doc(hidden)]
    pub fn step(&self, step: TablesStep) {
        self.0.step(step);
    }

    /// Whether there is a store of any format in a directory.
    ///
    /// # Errors
    /// If that cannot be determined.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn exists(directory: &Path) -> Result<bool, StoreError> {
        let directory = Directory::lock(directory)?;
        Ok(directory.has_store()? || crate::migrate::tables::exist(&directory)?)
    }

    /// Creates a store from the rows that `fill` adds in key order. A crash leaves all of them or no store.
    ///
    /// # Errors
    /// If the disk fails or is full, or `fill` fails.
    ///
    /// # Panics
    /// If the directory has a store.
    #[doc(hidden)]
    pub fn import<E: From<StoreError>>(
        directory: &Path,
        options: &TablesOptions,
        fill: impl FnOnce(&mut dyn FnMut(&[u8], &[u8]) -> Result<(), StoreError>) -> Result<(), E>,
    ) -> Result<(), E> {
        let failed = |error: tables::Error| E::from(error.into());
        let directory = Directory::lock(directory).map_err(failed)?;
        assert!(
            !directory.has_store().map_err(failed)?,
            "{} holds a store already",
            directory.path.display()
        );
        let mut builder = StoreBuilder::new(&directory, options).map_err(failed)?;
        fill(&mut |key, value| Ok(builder.add(key, value)?))?;
        builder.finish(&[]).map_err(failed)
    }

    /// Bytes on disk.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.0.disk_bytes()
    }

    #[cfg(all(test, feature = "node"))]
    pub(super) const fn tables(&self) -> &Tables {
        &self.0
    }
}

fn group_of(prefix: &[u8]) -> Option<GroupId> {
    prefix.try_into().ok().map(u32::from_be_bytes).map(GroupId)
}

fn scan_range(range: &KeyRange, order: Order) -> ScanRange<'_> {
    ScanRange { start: &range.start, end: range.end.as_deref(), descending: order == Order::Descending }
}

impl ReadView for TablesView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.get(key)?)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        Ok(self.0.scan(&scan_range(range, order), visit)?)
    }
}

impl ReadView for TablesStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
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
        const { assert!(INLINE_BYTES_MAX <= tables::SMALL_VALUE_BYTES) };
        let rows = batch.changes().map(|Change { key, value, shared, before }| Row {
            key,
            value: shared.map(Value::of).or(value.map(Value::Small)),
            fresh: before == Known::Absent,
        });
        Ok(self.0.commit(rows)?)
    }

    fn groups(&self) -> Vec<GroupId> {
        self.0.groups().iter().filter_map(|(group, _)| group_of(group)).collect()
    }

    fn damaged_groups(&self) -> Vec<GroupId> {
        let damaged = self.0.groups().into_iter().filter(|(_, is_damaged)| *is_damaged);
        damaged.filter_map(|(group, _)| group_of(&group)).collect()
    }

    fn group_bytes(&self, group: GroupId) -> u64 {
        self.0.group_bytes(&group.0.to_be_bytes())
    }

    fn drop_group(&self, group: GroupId) -> Result<(), StoreError> {
        self.0.drop_group(&group.0.to_be_bytes());
        Ok(())
    }

    fn clone_groups(
        &self,
        pairs: &[(GroupId, GroupId)],
        prepare: &mut dyn FnMut() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.0.clone_groups(
            pairs.iter().map(|(source, clone)| [source.0, clone.0].map(u32::to_be_bytes)),
            prepare,
        )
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

    fn scrub(&self, request: u64, erased: &dyn Fn(GroupId) -> bool) -> Result<bool, StoreError> {
        Ok(self.0.scrub(request, &|group| group_of(group).is_none_or(erased))?)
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
