//! The graph store: one ordered map of bytes per node.
//!
//! Every key begins with the group it belongs to, as four big-endian bytes, so that one store serves all
//! groups of a node and a group's state is one contiguous range. The state machine needs three things of
//! a store: reads, batches that take effect wholly or not at all, and views that later batches do not
//! change. Durability comes from the log: a commit may be lost in a crash as long as *all* commits of the
//! same group after it are lost too; [`GraphStore::persist`] says when the log may be shortened.

mod batch;
mod buffered;
#[cfg(feature = "node")]
mod fjall;
#[cfg(feature = "node")]
mod key_length;
mod memory;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "node")]
mod tables;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::batch::{Change, Known};
#[cfg(feature = "node")]
pub use self::fjall::{Compaction, FjallStore, FjallView, StoreOptions};
#[cfg(feature = "redb")]
pub use self::redb::{RedbStore, RedbView};
#[cfg(feature = "node")]
pub use self::tables::{TablesStore, TablesView};
pub use self::{
    batch::{Batch, BatchIntoIter},
    buffered::{BufferedStore, BufferedView},
    memory::{MemoryStore, MemoryView},
};
#[cfg(feature = "node")]
pub use crate::tables::TablesOptions;

use std::ops::ControlFlow;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;

/// Why the store could not answer. A failed read changed nothing; after a failed commit the state on
/// disk is unknown, and the store must be reopened before it is used again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The disk or the engine below failed.
    #[error("the graph store failed to {action}: {cause}")]
    Io {
        /// What was being done.
        action: &'static str,
        /// What the engine said.
        cause: String,
    },
    /// The disk is full. Unless [`GraphStore::is_full`] says that the rows wait for room, the store must be reopened.
    #[error("the graph store failed to {action}: the disk is full; start the node again when there is room")]
    Full {
        /// What was being done.
        action: &'static str,
    },
    /// A row is not what was written there.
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
    pub fn lacks_files(&self) -> bool {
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

/// The keys from `start`, which is included, to `end`, which is not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key, where it exists.
    pub start: Vec<u8>,
    /// The first key behind the range; `None`: no bound.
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

    /// The part of this range behind `key`.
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

/// Receives one row of a scan and says whether to go on.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Reading, from a store or from a view of it. The store itself is for the one thread that commits a
/// group's batches; everybody else takes a view, which never shows half a batch.
pub trait ReadView {
    /// The value of a key.
    ///
    /// # Errors
    /// Where the engine below fails.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Shows the rows of a range one by one, in order, until the visitor breaks.
    ///
    /// # Errors
    /// Where the engine below fails; rows shown until then were right.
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
    /// The map as it was at one moment.
    type View: ReadView + Clone + Send + Sync + 'static;

    /// The map as it is now; later commits do not change it. A view costs memory or disk until dropped.
    fn view(&self) -> Self::View;

    /// Like [`GraphStore::view`], for whoever reads one group: rows of others may be missing or old. Costs
    /// no more than that group's share, also where many are kept.
    fn group_view(&self, _group: GroupId) -> Self::View {
        self.view()
    }

    /// Makes all changes of a batch, or none. Visible to reads when this returns; durable only after the
    /// next [`GraphStore::persist`].
    ///
    /// # Errors
    /// Where the engine fails: see [`StoreError`].
    fn commit(&self, batch: Batch) -> Result<(), StoreError>;

    /// Returns once everything committed before the call is on disk.
    ///
    /// # Errors
    /// Where the disk fails. It must not be retried: what is on disk is unknown from then on.
    fn persist(&self) -> Result<(), StoreError>;

    /// Like [`GraphStore::persist`], but returns false if the rows wait in memory for room on the disk. It may then be retried.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    #[doc(hidden)]
    fn try_persist(&self) -> Result<bool, StoreError> {
        self.persist().map(|()| true)
    }

    /// Removes everything that is kept of a group, whose next row begins it anew. A crash leaves all of it, nothing,
    /// or, unless the store says otherwise, a part that lacks its smallest keys.
    ///
    /// # Errors
    /// Where the store fails; some rows may be gone.
    fn end_group(&self, group: GroupId) -> Result<(), StoreError> {
        clear_prefix(self, &group.0.to_be_bytes())
    }

    /// Goes on making batches durable without keeping the caller waiting, where the store can do that. With `all` it
    /// is to write everything soon; without, only what is worth a table.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    fn begin_persist(&self, _all: bool) -> Result<Persisting, StoreError> {
        self.persist().map(|()| Persisting::default())
    }

    /// Whether the disk has no room for what was committed. It waits in memory, and is written when there is room;
    /// nothing more should be committed before.
    fn is_full(&self) -> bool {
        false
    }

    /// Goes on removing the bytes of deleted rows from the store's files. Returns whether all are gone that were deleted before
    /// the first call with this `request`. By default the store has no files.
    ///
    /// # Errors
    /// Like [`GraphStore::persist`].
    #[doc(hidden)]
    fn scrub(&self, _request: u64) -> Result<bool, StoreError> {
        Ok(true)
    }

    /// What the store has done so far.
    fn figures(&self) -> StoreFigures {
        StoreFigures::default()
    }
}

/// What a store has done, for metrics. All are 0 where it does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreFigures {
    /// Bytes of rows in memory that are not on disk yet.
    pub buffered_bytes: u64,
    /// Batches that waited for room in memory.
    pub waits: u64,
    /// Times that rows left memory for a table.
    pub flushes: u64,
    /// Times that tables were merged.
    pub merges: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
}

/// How far a store is with making batches durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Persisting {
    /// Counts what was committed, the call included.
    pub committed: u64,
    /// What was committed up to this count is on disk.
    pub durable: u64,
}

/// Keys that one step of [`clear_prefix`] removes.
const CLEAR_KEYS: usize = 1024;

/// Removes all keys that begin with `prefix`, in steps of bounded size: not atomic.
///
/// # Errors
/// Where the store fails; some keys may be gone.
pub fn clear_prefix<S: GraphStore>(store: &S, prefix: &[u8]) -> Result<(), StoreError> {
    let mut range = KeyRange::prefix(prefix);
    loop {
        let mut batch = Batch::new();
        store.scan(&range, Order::Ascending, &mut |key, _| {
            batch.remove(key.to_vec());
            if batch.len() < bound!(CLEAR_KEYS, 32) {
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
