//! A log in the application's own key-value store, in place of the built-in write-ahead log.
//!
//! The application implements [`LogBackend`], which knows nothing of Raft. `records` lays the groups' logs out as keys and values,
//! `batch` and `store` write and read them, and `recovery` verifies them all at a start. `conformance` tests an implementation.

mod batch;
mod conformance;
mod memory;
mod records;
mod recovery;
mod store;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use core::{fmt, ops::RangeInclusive};

use bytes::Bytes;
pub use conformance::check_log_backend;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_storage::disk::{AppendDisk, DiskError};
pub use memory::MemLogBackend;
pub use store::BackendLogStore;

use super::{Completion, SnapshotStore, Task};
use crate::StateMachine;

/// An ordered key-value store that holds the log of one host, such as a column family of RocksDB or a table of redb. Pass it to
/// [`Host::open_with_log`](crate::Host::open_with_log), and test it with [`check_log_backend`].
///
/// The host owns all keys, so nothing else may write to the store, and only one host may have it open. Values are opaque, and have
/// at most [`PACKET_BYTES_MAX`](crate::PACKET_BYTES_MAX) bytes. The host checksums them. Both methods may block. A range includes
/// both of its ends, and never starts after its end.
pub trait LogBackend {
    /// Applies the changes in order and atomically, and returns once they are durable.
    ///
    /// **Flush before you return.** The host then sends votes and acknowledgements, so a write that a power failure undoes can lose
    /// committed entries. Many stores do not flush by default. The first write after opening must also leave durable whatever the
    /// store recovered, which any store with a single journal does.
    ///
    /// # Errors
    /// [`DiskError::Full`] promises that nothing changed, and the host retries the write. After any other error, the host writes
    /// nothing more until it is reopened, and may then find all of the changes or none. It reports only that the write failed, so log
    /// the cause here.
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError>;

    /// Calls `visit` for each key in the range, in ascending order. A read sees every write that has returned.
    ///
    /// # Errors
    /// If the store fails. The host discards what was visited.
    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError>;
}

impl<L: LogBackend + ?Sized> LogBackend for Box<L> {
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError> {
        (**self).write(changes)
    }

    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError> {
        (**self).read(keys, visit)
    }
}

/// A key of a [`LogBackend`], ordered by group and then by index. Every key from [`MIN`](Self::MIN) to [`MAX`](Self::MAX) may occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogKey {
    /// The group.
    pub group: GroupId,
    /// An entry's index. The host keeps its other records at the lowest and the highest index.
    pub index: Index,
}

impl LogKey {
    /// The lowest key.
    pub const MIN: Self = Self::new(GroupId(0), Index::ZERO);
    /// The highest key.
    pub const MAX: Self = Self::new(GroupId(u32::MAX), Index(u64::MAX));

    /// The key of this index in this group.
    #[must_use]
    pub const fn new(group: GroupId, index: Index) -> Self {
        Self { group, index }
    }

    /// The group and the index in big-endian order, so that the bytes sort as the keys do.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.group.0.to_be_bytes());
        bytes[4..].copy_from_slice(&self.index.0.to_be_bytes());
        bytes
    }

    /// The inverse of [`to_bytes`](Self::to_bytes).
    #[must_use]
    pub const fn from_bytes([a, b, c, d, index @ ..]: [u8; 12]) -> Self {
        Self::new(GroupId(u32::from_be_bytes([a, b, c, d])), Index(u64::from_be_bytes(index)))
    }
}

impl fmt::Display for LogKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(group {}, index {})", self.group.0, self.index.0)
    }
}

/// One change of a [write](LogBackend::write). It sees the earlier changes of the same write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// Stores a value, replacing any that the key has.
    Put(LogKey, Bytes),
    /// Deletes the keys in a range, which may hold none. If your store excludes the end of a range, append a zero to the end's
    /// [bytes](LogKey::to_bytes).
    DeleteRange(RangeInclusive<LogKey>),
}

/// Runs the tasks of a host whose log is in a [`LogBackend`]. Its two stores may move to a thread each.
#[derive(Clone)]
pub struct BackendStorage<L, D> {
    /// Runs [`Task::Log`].
    pub log: BackendLogStore<L>,
    /// Runs [`Task::Snapshot`].
    pub snapshots: SnapshotStore<D>,
}

impl<L: LogBackend, D: AppendDisk> BackendStorage<L, D> {
    /// Runs a task on the calling thread, blocking on disk I/O.
    ///
    /// # Panics
    /// If the task belongs to another host.
    pub fn run<M: StateMachine>(&mut self, task: Task<M>) -> Completion<M> {
        match task {
            Task::Log(task) => self.log.run(task),
            Task::Snapshot(task) => self.snapshots.run(task),
        }
    }

    /// The backend and the snapshot directory. Every completed write is durable, so there is nothing to close.
    pub fn into_parts(self) -> (L, D) {
        (self.log.backend, self.snapshots.disk)
    }
}

impl<L, D: fmt::Debug> fmt::Debug for BackendStorage<L, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackendStorage").field("log", &self.log).field("snapshots", &self.snapshots).finish()
    }
}
