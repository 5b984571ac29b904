//! Tasks on snapshot files.

use alloc::{
    boxed::Box,
    string::{String, ToString as _},
    vec::Vec,
};
use core::{fmt, ops::Range};

use bytes::Bytes;
use kotoba_consensus::raft::{BuiltSnapshot, GroupId, PeerId};
use kotoba_storage::{
    disk::{AppendDisk, DiskError},
    wal::RecoveredGroup,
};

use super::{
    Attachment, Checkpoints, Completion, FileName, FileWriter, Origin, Outcome, RecoveredState, SnapshotFile,
    SnapshotReader, SnapshotWriter, Tombstone, replace_file,
};
use crate::{
    ClusterId, ReplicaError, SnapshotError, StateMachine,
    replicas::{ChunkBatch, TransferId},
};

/// A task for the [`SnapshotStore`].
pub struct SnapshotTask<M: StateMachine> {
    #[doc(hidden)]
    pub origin: Origin,
    #[doc(hidden)]
    pub group: GroupId,
    #[doc(hidden)]
    pub job: Box<SnapshotJob<M, M::Snapshot>>,
}

impl<M: StateMachine> fmt::Debug for SnapshotTask<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotTask").field("group", &self.group).finish_non_exhaustive()
    }
}

/// The contents of a [`SnapshotTask`].
#[derive(Clone, Debug)]
pub enum SnapshotJob<M, S> {
    /// Write a point-in-time view to a file.
    Save(FileWriter, S),
    /// Read the chunk of the first queued message to a peer.
    ReadChunk(SnapshotFile, Range<u64>, PeerId),
    /// Append received chunks, and finish the file after the last one.
    StoreChunks(FileWriter, ChunkBatch),
    /// Restore a state machine from a file.
    Restore(SnapshotFile, M),
    /// Delete a file, complete or not.
    Remove(FileName),
    /// Restore the state of a stored group from its files.
    Recover(Box<RecoveredGroup>, Vec<FileName>, Option<M>),
    /// Store a tombstone.
    BeginRemoval(Tombstone),
    /// Delete a removed group's files.
    FinishRemoval(Tombstone),
    /// Write a small file for a layer above the host, which also handles the completion.
    ReplaceFile(&'static str, Vec<u8>),
    /// Replace the group's attachment.
    SaveAttachment(Attachment),
}

/// The result of a [`SnapshotJob`].
#[derive(Clone, Debug)]
pub enum SnapshotOutcome<M> {
    /// The result of `Save`.
    Saved(Result<SnapshotFile, String>),
    /// The result of `ReadChunk`.
    ChunkRead(SnapshotFile, PeerId, Result<Bytes, DiskError>),
    /// The result of `StoreChunks`.
    ChunksStored(TransferId, FileName, Result<Progress, DiskError>),
    /// The result of `Restore`.
    Restored(Result<M, String>),
    /// The result of `Remove`.
    Removed(FileName, Result<(), DiskError>),
    /// The result of `Recover`.
    Recovered(Option<M>, Result<RecoveredState, ReplicaError>),
    /// The result of `BeginRemoval` or `FinishRemoval`.
    Removal(Result<(), DiskError>),
    /// The result of `ReplaceFile`.
    FileReplaced(&'static str, Result<(), DiskError>),
    /// The result of `SaveAttachment`.
    AttachmentSaved(Result<(), DiskError>),
}

/// How much of a received snapshot is stored.
#[derive(Clone, Debug)]
pub enum Progress {
    /// More chunks must follow.
    Partial(FileWriter),
    /// The file is verified and durable.
    Complete(SnapshotFile),
}

impl Progress {
    pub(crate) fn length(&self) -> u64 {
        match self {
            Self::Partial(writer) => writer.length(),
            Self::Complete(file) => file.bytes,
        }
    }
}

/// The snapshot files of a host.
#[derive(Clone, Debug)]
pub struct SnapshotStore<D> {
    #[doc(hidden)]
    pub disk: D,
    pub(crate) cluster: ClusterId,
    #[doc(hidden)]
    pub origin: Origin,
}

impl<D: AppendDisk> SnapshotStore<D> {
    /// Runs a task, blocking on disk I/O.
    ///
    /// # Panics
    /// If the task belongs to another host.
    pub fn run<M: StateMachine>(&mut self, task: SnapshotTask<M>) -> Completion<M> {
        self.origin.expect(task.origin);
        let outcome = match *task.job {
            SnapshotJob::Save(writer, view) => SnapshotOutcome::Saved(guarded(|| {
                SnapshotWriter::save(&mut self.disk, writer, self.cluster, view)
            })),
            SnapshotJob::ReadChunk(file, range, peer) => {
                SnapshotOutcome::ChunkRead(file, peer, file.read_range(&self.disk, range))
            }
            SnapshotJob::StoreChunks(writer, ChunkBatch { transfer, chunks, whole, .. }) => {
                SnapshotOutcome::ChunksStored(transfer, writer.file.name, self.store(writer, &chunks, whole))
            }
            SnapshotJob::Restore(file, mut machine) => {
                let restored = guarded(|| SnapshotReader::restore(&self.disk, file, &mut machine));
                SnapshotOutcome::Restored(restored.map(|()| machine))
            }
            SnapshotJob::Remove(name) => SnapshotOutcome::Removed(name, self.remove(name)),
            SnapshotJob::Recover(log, files, mut machine) => {
                let checkpoints =
                    Checkpoints { disk: &self.disk, cluster: self.cluster, log: &log, files: &files };
                let state = checkpoints.recover(machine.as_mut());
                SnapshotOutcome::Recovered(machine, state)
            }
            SnapshotJob::BeginRemoval(tombstone) => SnapshotOutcome::Removal(tombstone.begin(&mut self.disk)),
            SnapshotJob::FinishRemoval(tombstone) => {
                SnapshotOutcome::Removal(tombstone.finish(&mut self.disk))
            }
            SnapshotJob::ReplaceFile(name, bytes) => {
                SnapshotOutcome::FileReplaced(name, replace_file(&mut self.disk, name, &bytes))
            }
            SnapshotJob::SaveAttachment(Attachment(encode)) => {
                let name = Attachment::file_name(task.group);
                SnapshotOutcome::AttachmentSaved(replace_file(&mut self.disk, &name, &encode()))
            }
        };
        Completion { origin: task.origin, outcome: Box::new(Outcome::Snapshot(task.group, outcome)) }
    }

    /// Writes a small file of a layer above the host, atomically and durably.
    ///
    /// # Errors
    /// If the disk fails.
    #[doc(hidden)]
    pub fn replace_file(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        replace_file(&mut self.disk, name, bytes)
    }

    fn store(
        &mut self,
        mut writer: FileWriter,
        chunks: &[Bytes],
        whole: BuiltSnapshot,
    ) -> Result<Progress, DiskError> {
        chunks.iter().try_for_each(|chunk| writer.write(&mut self.disk, chunk))?;
        if writer.length() < whole.bytes {
            return Ok(Progress::Partial(writer));
        }
        writer.finish(&mut self.disk, self.cluster, Some(whole.id)).map(Progress::Complete)
    }

    fn remove(&mut self, name: FileName) -> Result<(), DiskError> {
        self.disk.remove(&name.partial())?;
        self.disk.remove(&name.complete())
    }
}

/// Runs application code, and turns a panic into an error. A panic would only end a worker thread and leave the host waiting.
///
/// # Errors
/// The message of the error or panic.
pub fn guarded<T>(work: impl FnOnce() -> Result<T, SnapshotError>) -> Result<T, String> {
    #[cfg(feature = "std")]
    let work = || {
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
            Err(format!("the state machine panicked: {}", text.unwrap_or("no message")).into())
        })
    };
    work().map_err(|error| error.to_string())
}
