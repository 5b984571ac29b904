//! The blocking half of a host: tasks, and the stores that run them.
//!
//! The engine never has two conflicting tasks outstanding, so the application may run them in any order.

mod backend;
mod checkpoints;
mod directory;
mod log;
#[cfg(feature = "disk")]
mod shared;
mod snapshot_file;
mod snapshots;
mod stream;

use alloc::boxed::Box;
use core::fmt;

pub use backend::{
    BackendLogStore, BackendStorage, LogBackend, LogChange, LogKey, MemLogBackend, check_log_backend,
};
pub(crate) use checkpoints::{Checkpoints, RecoveredState};
pub use directory::Attachment;
pub(crate) use directory::{INCOMPLETE, Listing, Tombstone, replace_file};
use kotoba_consensus::raft::{BootEpoch, GroupId, PeerId};
use kotoba_storage::{
    disk::{AppendDisk, MemDisk},
    wal::WriteError,
};
pub use log::{LogJob, LogOutcome, LogStore, LogTask};
#[cfg(feature = "disk")]
pub use shared::SharedStorage;
pub use snapshot_file::{FileName, FileWriter, SnapshotFile};
pub use snapshots::{Progress, SnapshotJob, SnapshotOutcome, SnapshotStore, SnapshotTask, guarded};
pub use stream::{SnapshotReader, SnapshotWriter, restore_from_slice, snapshot_to_vec};

use super::StateMachine;

/// The two directories of a host.
#[derive(Clone, Debug, Default)]
pub struct Disks<D> {
    /// The write-ahead log.
    pub log: D,
    /// Snapshot files.
    pub snapshots: D,
}

impl Disks<MemDisk> {
    /// Empty directories in memory, for tests.
    #[must_use]
    pub fn in_memory() -> Self {
        Self::default()
    }
}

/// Runs the tasks of one host. Its two stores may move to a thread each.
#[derive(Clone, Debug)]
pub struct Storage<D> {
    /// Runs [`Task::Log`].
    pub log: LogStore<D>,
    /// Runs [`Task::Snapshot`].
    pub snapshots: SnapshotStore<D>,
}

impl<D: AppendDisk> Storage<D> {
    /// Runs a task on the calling thread, blocking on disk I/O.
    pub fn run<M: StateMachine>(&mut self, task: Task<M>) -> Completion<M> {
        match task {
            Task::Log(task) => self.log.run(task),
            Task::Snapshot(task) => self.snapshots.run(task),
        }
    }

    /// Marks the log as closed and returns the disks. Dropping the storage instead is as safe as a crash.
    ///
    /// # Errors
    /// If the disk fails. Nothing acknowledged is lost.
    pub fn close(self) -> Result<Disks<D>, WriteError> {
        Ok(Disks { log: self.log.writer.close()?, snapshots: self.snapshots.disk })
    }
}

/// Blocking disk work. A task is `Send` if the state machine and its snapshot are.
#[must_use = "the host waits for every task"]
pub enum Task<M: StateMachine> {
    /// One flush of all pending writes, or a read of uncached entries. Commits wait for these tasks.
    Log(LogTask),
    /// Writing, reading or restoring a snapshot, which may take long.
    Snapshot(SnapshotTask<M>),
}

impl<M: StateMachine> fmt::Debug for Task<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Log(_) => "Task::Log",
            Self::Snapshot(_) => "Task::Snapshot",
        })
    }
}

/// The result of a [`Task`], for `complete`.
#[must_use = "the host waits for every completion"]
pub struct Completion<M> {
    #[doc(hidden)]
    pub origin: Origin,
    #[doc(hidden)]
    pub outcome: Box<Outcome<M>>,
}

impl<M> fmt::Debug for Completion<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Completion").finish_non_exhaustive()
    }
}

/// The host that issued a task, and its incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin(pub PeerId, pub BootEpoch);

impl Origin {
    /// A write that reached another host's log would be acknowledged without being stored here.
    fn expect(self, task: Self) {
        assert_eq!(self, task, "a task must run on the storage that was opened with its host");
    }
}

/// The contents of a [`Completion`].
#[derive(Clone, Debug)]
pub enum Outcome<M> {
    /// The result of a log task.
    Log(LogOutcome),
    /// The result of a snapshot task.
    Snapshot(GroupId, SnapshotOutcome<M>),
}
