//! The graph store: one ordered map of bytes per node.
//!
//! Every key begins with the group it belongs to, as four big-endian bytes, so that one store serves all groups of a node and a
//! group's state is one contiguous range. The state machine needs three things of a store: reads, atomic batches, and snapshot
//! views. Durability comes from the log: a commit may be lost in a crash as long as *all* commits of the same group after it are
//! lost too; [`GraphStore::persist`] says when the log may be compacted.

mod batch;
mod memory;
#[cfg(feature = "tables")]
mod tables;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::batch::{Change, Known};
#[cfg(feature = "tables")]
pub use self::tables::{TablesStore, TablesView};
pub use self::{
    batch::{Batch, BatchIntoIter},
    memory::{MemoryStore, MemoryView},
};
#[cfg(feature = "tables")]
pub use crate::tables::{TablesOptions, TablesStep};

use std::ops::ControlFlow;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;

/// A store error. A failed read changed nothing; after a failed commit the state on disk is unknown, and the store must be
/// reopened before it is used again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The disk or the engine below failed.
    #[error("the graph store failed to {action}: {cause}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The storage engine's message.
        cause: String,
    },
    /// The disk is full. Unless [`GraphStore::is_full`] reports that the rows are waiting for space, the store must be reopened.
    #[error("the graph store failed to {action}: the disk is full; start the node again when there is room")]
    Full {
        /// The operation that failed.
        action: &'static str,
    },
    /// A row is corrupt.
    #[error("the graph store holds a damaged row: {0}")]
    Damaged(&'static str),
    /// The group has no state here, or its import did not finish: it needs a snapshot.
    #[error("group {0} has no complete state in this store; it needs a snapshot")]
    NoState(u32),
    /// A read needs history that is no longer kept.
    #[error("timestamp {wanted} is no longer retained: the history of a partition begins at {oldest}")]
    Expired {
        /// The timestamp of the read.
        wanted: u64,
        /// The lowest one that can be read.
        oldest: u64,
    },
}

const NO_FILES: &str = "the process has as many files open as it may";

impl StoreError {
    /// Whether too many files were open. Nothing is wrong with the disk then.
    #[doc(hidden)]
    pub fn is_fd_exhaustion(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if cause == NO_FILES)
    }
}

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Smallest key first.
    Ascending,
    /// Largest key first.
    Descending,
}

/// The half-open key range `start..end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The inclusive lower bound.
    pub start: Vec<u8>,
    /// The exclusive upper bound. `None` means unbounded.
    pub end: Option<Vec<u8>>,
}

impl KeyRange {
    /// All keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        let mut end = prefix.to_vec();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return Self { start: prefix.to_vec(), end: Some(end) };
            }
        }
        Self { start: prefix.to_vec(), end: None }
    }

    /// The part of this range after `key`.
    #[must_use]
    pub fn after(mut self, key: &[u8]) -> Self {
        if key >= self.start.as_slice() {
            self.start = key.to_vec();
            self.start.push(0);
        }
        self
    }

    /// Whether no key can lie within.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

/// Receives one row of a scan and decides whether to continue.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Read access to a store or a view. Only the thread that commits a group's batches reads the store directly. All others take a
/// view, which never shows a partial batch.
pub trait ReadView {
    /// The value of a key.
    ///
    /// # Errors
    /// If the storage engine fails.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Visits the rows of a range in order, until the visitor breaks.
    ///
    /// # Errors
    /// If the storage engine fails. The rows visited until then were correct.
    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError>;
}

/// Lets code that is compiled once for all stores call the public functions, which are generic.
#[doc(hidden)]
impl ReadView for &dyn ReadView {
    #[inline]
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        (**self).get(key)
    }

    #[inline]
    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        (**self).scan(range, order, visit)
    }
}

/// An ordered map of bytes with atomic batches and consistent views. Clones share the same map.
pub trait GraphStore: ReadView + Clone + Send + Sync + 'static {
    /// An immutable snapshot of the map.
    type View: ReadView + Clone + Send + Sync + 'static;

    /// Takes a snapshot, which later commits do not change. A view costs memory or disk until dropped.
    fn view(&self) -> Self::View;

    /// Like [`GraphStore::view`], for reading one group: other groups' rows may be missing or stale. It costs only that group's
    /// share, even if many views are kept.
    fn group_view(&self, _group: GroupId) -> Self::View {
        self.view()
    }

    /// Applies a batch atomically. It is visible to reads on return, and durable only after the next [`GraphStore::persist`].
    ///
    /// # Errors
    /// If the engine fails: see [`StoreError`].
    fn commit(&self, batch: Batch) -> Result<(), StoreError>;

    /// Returns once everything committed before the call is on disk.
    ///
    /// # Errors
    /// If the disk fails. It must not be retried: what is on disk is unknown from then on.
    fn persist(&self) -> Result<(), StoreError>;

    /// Like [`GraphStore::persist`], but returns false if the rows wait in memory for room on the disk. It may then be retried.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    #[doc(hidden)]
    fn try_persist(&self) -> Result<bool, StoreError> {
        self.persist().map(|()| true)
    }

    /// The groups that have rows, and perhaps some that had. By default it costs a seek for each, and ends at the first damaged one.
    #[doc(hidden)]
    fn groups(&self) -> Vec<GroupId> {
        let view = self.view();
        let first_from = |group: u32| {
            let (range, mut first) = (KeyRange { start: group.to_be_bytes().into(), end: None }, None);
            let scanned = view.scan(&range, Order::Ascending, &mut |key, _| {
                first = key.first_chunk().map(|group| GroupId(u32::from_be_bytes(*group)));
                ControlFlow::Break(())
            });
            scanned.ok().and(first)
        };
        std::iter::successors(first_from(0), |group| first_from(group.0.checked_add(1)?)).collect()
    }

    /// The groups in which a read or a compaction has found damage. They are refused until they are dropped.
    #[doc(hidden)]
    fn damaged_groups(&self) -> Vec<GroupId> {
        Vec::new()
    }

    /// About the bytes that a group's rows take, or 0 if the store does not know.
    #[doc(hidden)]
    fn group_bytes(&self, _group: GroupId) -> u64 {
        0
    }

    /// Deletes all rows of a group, which its next row recreates. A crash leaves all of them, none, or, unless the store
    /// documents otherwise, a part without the smallest keys.
    ///
    /// # Errors
    /// If the store fails; some rows may be gone.
    fn drop_group(&self, group: GroupId) -> Result<(), StoreError> {
        clear_prefix(self, &group.0.to_be_bytes())
    }

    /// Replaces the rows of the second group of each pair with those that the first has at some moment during the call, and then calls
    /// `prepare`. Only that may write to the clones meanwhile, and the rows that it deletes are also [scrubbed](Self::scrub) with their
    /// source. By default the rows are copied.
    ///
    /// # Errors
    /// If the store fails or the disk is full. The clones must be dropped then.
    #[doc(hidden)]
    fn clone_groups(
        &self,
        pairs: &[(GroupId, GroupId)],
        prepare: &mut dyn FnMut() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        pairs.iter().try_for_each(|&(source, clone)| copy_group(self, source, clone)).and_then(|()| prepare())
    }

    /// Makes batches durable in the background, if the store can. With `all` it flushes everything soon, and otherwise only what
    /// is worth a table.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    fn begin_persist(&self, _all: bool) -> Result<PersistProgress, StoreError> {
        self.persist().map(|()| PersistProgress::default())
    }

    /// Whether the disk is too full for the committed rows. They stay in memory until there is space, and nothing more should be
    /// committed before then.
    fn is_full(&self) -> bool {
        false
    }

    /// Advances the erasure of deleted rows from the store's files. Returns whether the rows are gone that were deleted before the first
    /// call with this `request`, from the `erased` groups and from those that no longer exist. By default the store has no files.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    #[doc(hidden)]
    fn scrub(&self, _request: u64, _erased: &dyn Fn(GroupId) -> bool) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// The store's metrics.
    fn figures(&self) -> StoreMetrics {
        StoreMetrics::default()
    }
}

/// A store's metrics. Those that it does not track are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreMetrics {
    /// Bytes of rows in memory that are not on disk yet.
    pub buffered_bytes: u64,
    /// Batches that stalled on a full write buffer.
    pub waits: u64,
    /// Memtable flushes.
    pub flushes: u64,
    /// Compactions.
    pub merges: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
}

/// A store's progress in making batches durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PersistProgress {
    /// The count of commits, as of this call.
    pub committed: u64,
    /// The commits up to this count are on disk.
    pub durable: u64,
}

/// The rows of one batch of [`clear_prefix`] or [`copy_group`].
const STEP_ROWS: usize = 1024;

fn copy_group<S: GraphStore>(store: &S, source: GroupId, clone: GroupId) -> Result<(), StoreError> {
    let (view, mut batch, mut result) = (store.group_view(source), Batch::new(), Ok(()));
    store.drop_group(clone)?;
    view.scan(&KeyRange::prefix(&source.0.to_be_bytes()), Order::Ascending, &mut |key, row| {
        batch.write(&[&clone.0.to_be_bytes(), &key[size_of::<u32>()..]].concat(), &[row], Known::Absent);
        if batch.len() >= bound!(STEP_ROWS, 32) {
            result = store.commit(std::mem::take(&mut batch));
        }
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    result.and_then(|()| store.commit(batch))
}

/// Removes all keys that begin with `prefix`, in steps of bounded size: not atomic.
///
/// # Errors
/// If the store fails; some keys may be gone.
pub fn clear_prefix<S: GraphStore>(store: &S, prefix: &[u8]) -> Result<(), StoreError> {
    let mut range = KeyRange::prefix(prefix);
    loop {
        let mut batch = Batch::new();
        store.scan(&range, Order::Ascending, &mut |key, _| {
            batch.remove(key.to_vec());
            if batch.len() < bound!(STEP_ROWS, 32) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        let Some(last) = batch.changes().last() else { return Ok(()) };
        // A scan from the start would pass the tombstones of all earlier steps.
        range = range.after(last.key);
        store.commit(batch)?;
    }
}
