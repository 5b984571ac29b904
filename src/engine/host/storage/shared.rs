//! Storage in real files, for a thread pool.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use kotoba_storage::wal::{DataDirLock, DiskError, LogId, OsDisk};

use super::{
    BackendLogStore, BackendStorage, Completion, Disks, LogBackend, LogJob, LogStore, LogTask, Outcome,
    SnapshotStore, Storage, Task, log,
};
use crate::{StartError, StateMachine};

impl Disks<OsDisk> {
    /// The subdirectories `log` and `snapshots` of `path`, created if missing. `path` stays locked while either is in use.
    ///
    /// # Errors
    /// If the directory is in use, also by this process, or cannot be written.
    pub fn directory(path: impl AsRef<Path>) -> Result<Self, StartError> {
        let failed = |reason: String| StartError::Disk(DiskError::Failed(reason));
        let path =
            std::path::absolute(path).map_err(|error| failed(format!("the data directory: {error}")))?;
        let lock = Arc::new(DataDirLock::acquire(&path).map_err(|error| failed(error.to_string()))?);
        let open = |path: &Path| match OsDisk::open(path) {
            Ok(disk) => Ok(disk.holding(Arc::clone(&lock))),
            Err(error) => Err(failed(format!("{}: {error}", path.display()))),
        };
        // Opening a directory makes its name durable.
        open(&path)?;
        Ok(Self { log: open(&path.join("log"))?, snapshots: open(&path.join("snapshots"))? })
    }
}

/// A [`Storage`] or [`BackendStorage`] that any number of threads can use at once. Clones are cheap.
#[derive(Clone, Debug)]
pub struct SharedStorage {
    log: SharedLog,
    snapshots: SnapshotStore<OsDisk>,
}

#[derive(Clone, Debug)]
enum SharedLog {
    Wal {
        store: Arc<Mutex<LogStore<OsDisk>>>,
        /// Reads bypass the mutex, so they neither wait for a flush nor delay one.
        reader: (OsDisk, LogId),
    },
    Backend(Arc<Mutex<BackendLogStore<dyn LogBackend + Send>>>),
}

impl Storage<OsDisk> {
    /// This storage, for a thread pool.
    #[must_use]
    pub fn shared(self) -> SharedStorage {
        let reader = (self.log.writer.disk().clone(), self.log.writer.log_id());
        let log = SharedLog::Wal { store: Arc::new(Mutex::new(self.log)), reader };
        SharedStorage { log, snapshots: self.snapshots }
    }
}

impl<L: LogBackend + Send + 'static> BackendStorage<L, OsDisk> {
    /// This storage, for a thread pool. The backend serves one read or write at a time, and is dropped with the last clone.
    #[must_use]
    pub fn shared(self) -> SharedStorage {
        SharedStorage { log: SharedLog::Backend(Arc::new(Mutex::new(self.log))), snapshots: self.snapshots }
    }
}

impl SharedStorage {
    /// Runs a task on the calling thread, blocking on disk I/O.
    ///
    /// # Panics
    /// If the task belongs to another host.
    pub fn run<M: StateMachine>(&self, task: Task<M>) -> Completion<M> {
        match (task, &self.log) {
            (
                Task::Log(LogTask { origin, job: LogJob::Read(plan, purpose) }),
                SharedLog::Wal { reader, .. },
            ) => {
                self.snapshots.origin.expect(origin);
                let outcome = log::read(&reader.0, reader.1, &plan, purpose);
                Completion { origin, outcome: Box::new(Outcome::Log(outcome)) }
            }
            (Task::Log(task), SharedLog::Wal { store, .. }) => {
                store.lock().expect("no earlier write panicked").run(task)
            }
            (Task::Log(task), SharedLog::Backend(store)) => {
                store.lock().expect("the backend has not panicked").run(task)
            }
            (Task::Snapshot(task), _) => self.snapshots.clone().run(task),
        }
    }
}
