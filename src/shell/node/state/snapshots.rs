//! Raft snapshot files: building them from store views, transferring them in chunks, and installing them.
//!
//! Two threads per node run these jobs in order, apart from the driver loop and the applier. The builder builds and verifies whole
//! snapshots, which may take long. The worker reads and stores chunks, and reads uncached log entries. An incoming snapshot is one file,
//! named after its group and position. Its last chunk is reported stored only once the whole file is verified and durable: the log relies
//! on it from then on, so it must be installable even after a crash.

use std::{
    collections::BTreeMap,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kotoba_base::hashed::HashMap;
use kotoba_consensus::raft::{
    BuiltSnapshot, GroupId, Index, PeerId, Position, ReplicaId, SnapshotChunk, SnapshotId,
};
use kotoba_graph::{
    self as graph,
    snapshot::{self, ImportError, SnapshotHeader},
};
use kotoba_host::replicas::{ChunkBatch, ReadPurpose, TransferId, needs_snapshot};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::{
    fs::{self, File, OpenOptions},
    thread::Outbox,
};
use kotoba_storage::wal::{Entry, ReadError, ReadPlan, Recovery};
use kotoba_store::graph_store::{GraphStore, ReadView, StoreError};

use super::NodeLogReader;
use crate::data_dir::unwritable;

pub(crate) type Report = Box<dyn Fn(SnapshotEvent) + Send>;

/// A snapshot whose chunks have all been written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Received {
    group: GroupId,
    transfer: TransferId,
    position: Position,
    bytes: u64,
}

/// A job for the snapshot builder.
#[derive(Debug)]
pub(crate) enum BuildJob<V> {
    /// Build a snapshot of a group from a view.
    Build { group: GroupId, view: V },
    /// Verify a fully received snapshot, and make it durable.
    Check(Received),
    /// Verify a locally built snapshot that another node could not use, and remove it if it is damaged.
    Inspect { group: GroupId, id: SnapshotId },
    /// Remove the snapshots of a removed replica.
    Forget { group: GroupId },
    /// Remove all built snapshots, and the received ones that are not ahead of their replicas. They may hold erased data.
    Scrub { applied: Vec<(GroupId, Index)>, reply: tokio::sync::oneshot::Sender<bool> },
}

/// A job for the snapshot worker.
#[derive(Debug)]
pub(crate) enum SnapshotJob {
    /// Read a chunk for a peer.
    ReadChunk { group: GroupId, peer: PeerId, to: ReplicaId, chunk: Box<SnapshotChunk> },
    /// Store chunks that arrived.
    Store { group: GroupId, batch: ChunkBatch },
    /// Remove the remaining files of a removed replica.
    Forget { group: GroupId },
    /// Read entries that are no longer cached.
    ReadEntries { plan: Box<ReadPlan>, purpose: ReadPurpose },
}

/// What the snapshot worker reports to the driver.
#[derive(Debug)]
pub(crate) enum SnapshotEvent {
    /// A snapshot is ready, or could not be built.
    Built { group: GroupId, built: Option<BuiltSnapshot> },
    /// A received file has this length, or is unusable. A complete one is verified and durable.
    Stored { group: GroupId, transfer: TransferId, length: Option<u64> },
    /// All chunks of a snapshot have arrived, so it must be verified.
    Complete(Received),
    /// A snapshot was requested from offset 0 again, so it may be damaged.
    Suspect { group: GroupId, id: SnapshotId },
    /// A chunk was read, or its snapshot is gone.
    ChunkRead { group: GroupId, peer: PeerId, bytes: Option<Bytes> },
    /// Entries were read.
    EntriesRead { group: GroupId, purpose: ReadPurpose, entries: Result<Vec<Entry>, ReadError> },
    /// All snapshot files of the group are removed.
    Forgotten(GroupId),
}

/// The name of the file a snapshot is received into.
pub(crate) fn received_name(group: GroupId, position: Position) -> String {
    format!("received-{}-{}-{}.snapshot", group.0, position.index.0, position.term.0)
}

fn built_name(group: GroupId, id: SnapshotId) -> String {
    format!("built-{}-{}.snapshot", group.0, id.0)
}

/// Builds the snapshots of a node.
pub(crate) struct SnapshotBuilder {
    dir: PathBuf,
    built: HashMap<GroupId, SnapshotId>,
    next_id: u64,
    worker: Outbox<SnapshotJob>,
    report: Report,
}

impl SnapshotBuilder {
    /// The directory must be that of an open worker.
    pub(crate) fn new(dir: PathBuf, worker: Outbox<SnapshotJob>, report: Report) -> Self {
        Self { dir, built: HashMap::default(), next_id: 0, worker, report }
    }

    pub(crate) fn run<V: ReadView>(&mut self, job: BuildJob<V>) {
        match job {
            BuildJob::Build { group, view } => self.build(group, view),
            BuildJob::Check(received) => self.check(received),
            BuildJob::Inspect { group, id } => self.inspect(group, id),
            BuildJob::Scrub { applied, reply } => {
                let scrubbed = self
                    .scrub(&applied)
                    .inspect_err(|error| tracing::warn!("a snapshot cannot be removed: {error}"));
                _ = reply.send(scrubbed.is_ok());
            }
            BuildJob::Forget { group } => {
                self.built.remove(&group);
                // The job is queued after all builds. A stopped worker has nothing to remove.
                let _ = self.worker.send(SnapshotJob::Forget { group });
            }
        }
    }

    fn scrub(&mut self, applied: &[(GroupId, Index)]) -> io::Result<()> {
        // A later request for a chunk finds the snapshot gone.
        self.built.clear();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_outdated = match Vec::from_iter(name.split('-'))[..] {
                ["built", ..] => true,
                ["received", group, index, _] => applied.iter().any(|(own, applied)| {
                    group.parse() == Ok(own.0) && index.parse().is_ok_and(|index| Index(index) <= *applied)
                }),
                _ => false,
            };
            if is_outdated {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    fn build<V: ReadView>(&mut self, group: GroupId, view: V) {
        self.next_id += 1;
        let id = SnapshotId(self.next_id);
        let path = self.dir.join(built_name(group, id));
        let built = match write_snapshot(view, group, &path) {
            Ok((index, bytes)) => {
                let before = self.built.insert(group, id);
                // Chunks of the previous snapshot may still be requested. They count as lost.
                before.map(|id| fs::remove_file(self.dir.join(built_name(group, id))));
                tracing::info!(%group, %index, bytes, "built a snapshot");
                Some(BuiltSnapshot { id, index, bytes })
            }
            Err(problem) => {
                tracing::warn!(%group, "cannot build a snapshot: {problem}");
                // Free the space, since the disk may be full. The file may not exist.
                let _ = fs::remove_file(&path);
                None
            }
        };
        self.report(SnapshotEvent::Built { group, built });
    }

    fn report(&self, event: SnapshotEvent) {
        (self.report)(event);
    }

    fn check(&self, Received { group, transfer, position, bytes }: Received) {
        let path = self.dir.join(received_name(group, position));
        let accepted = accept(&path, group, position).inspect_err(|error| {
            tracing::warn!(%group, path = %path.display(), "a snapshot that arrived is fetched again: {error}");
        });
        self.report(SnapshotEvent::Stored { group, transfer, length: accepted.is_ok().then_some(bytes) });
    }

    fn inspect(&mut self, group: GroupId, id: SnapshotId) {
        if self.built.get(&group) != Some(&id) {
            return;
        }
        let path = self.dir.join(built_name(group, id));
        if let Err(error) = read_whole(&path, group) {
            tracing::warn!(%group, path = %path.display(), "a snapshot is built again, because it is damaged: {error}");
            self.built.remove(&group);
            // A later request for a chunk finds the snapshot gone. If the file stayed, it would be inspected again.
            let _ = fs::remove_file(&path);
        }
    }
}

/// Reads and stores snapshot chunks, and reads uncached log entries.
pub(crate) struct SnapshotWorker {
    dir: PathBuf,
    /// The snapshot whose first chunk was last sent to each replica.
    begun: BTreeMap<(GroupId, ReplicaId), SnapshotId>,
    reader: NodeLogReader,
    report: Report,
}

impl SnapshotWorker {
    /// Opens a worker on `dir`, creating it if necessary. Snapshots built before the restart are removed. Received ones stay until they are
    /// installed.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub(crate) fn open(dir: PathBuf, reader: NodeLogReader, report: Report) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        // Sync the parent directory too: the log will rely on snapshots received here.
        if let Some(parent) = dir.parent() {
            File::open(parent)?.sync_all()?;
        }
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("built-")) {
                fs::remove_file(path)?;
            }
        }
        Ok(Self { dir, begun: BTreeMap::new(), reader, report })
    }

    pub(crate) fn run(&mut self, job: SnapshotJob) {
        match job {
            SnapshotJob::ReadChunk { group, peer, to, chunk } => self.read_chunk(group, peer, to, &chunk),
            SnapshotJob::Store { group, batch } => self.store(group, batch),
            SnapshotJob::ReadEntries { plan, purpose } => self.read_entries(&plan, purpose),
            SnapshotJob::Forget { group } => self.forget(group),
        }
    }

    fn report(&self, event: SnapshotEvent) {
        (self.report)(event);
    }

    fn read_chunk(&mut self, group: GroupId, peer: PeerId, to: ReplicaId, chunk: &SnapshotChunk) {
        let id = chunk.snapshot.id;
        if chunk.offset == 0 && self.begun.insert((group, to), id) == Some(id) {
            self.report(SnapshotEvent::Suspect { group, id });
        }
        let path = self.dir.join(built_name(group, id));
        let bytes = read_at(&path, chunk.offset, chunk.length).inspect_err(|error| {
            tracing::warn!(%group, path = %path.display(), "a snapshot cannot be read: {error}");
        });
        self.report(SnapshotEvent::ChunkRead { group, peer, bytes: bytes.ok() });
    }

    fn store(&self, group: GroupId, ChunkBatch { transfer, position, whole, offset, chunks }: ChunkBatch) {
        let path = self.dir.join(received_name(group, position));
        // An earlier partial transfer is never resumed. If it cannot be removed, this transfer is repeated.
        let cleared = if offset == 0 { self.remove(&format!("received-{}-", group.0)) } else { Ok(()) };
        let write = |at, chunk: &Bytes| write_at(&path, at, chunk).map(|()| at + chunk.len() as u64);
        let length = cleared.and_then(|()| chunks.iter().try_fold(offset, write)).inspect_err(|error| {
            tracing::warn!(%group, path = %path.display(), "a snapshot cannot be stored: {error}");
        });
        self.report(match length {
            Ok(bytes) if bytes == whole.bytes => {
                SnapshotEvent::Complete(Received { group, transfer, position, bytes })
            }
            length => SnapshotEvent::Stored { group, transfer, length: length.ok() },
        });
    }

    fn forget(&mut self, group: GroupId) {
        self.begun.retain(|(begun, _), _| *begun != group);
        for kind in ["built", "received"] {
            if let Err(error) = self.remove(&format!("{kind}-{}-", group.0)) {
                // The files only waste space: their names contain positions, which never recur.
                tracing::warn!(%group, "obsolete snapshots cannot be removed: {error}");
            }
        }
        self.report(SnapshotEvent::Forgotten(group));
    }

    /// Removes the files whose names have this prefix.
    fn remove(&self, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix)) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn read_entries(&self, plan: &ReadPlan, purpose: ReadPurpose) {
        let (group, entries) = (plan.group, self.reader.read(plan));
        if let Err(error @ (ReadError::Damaged { .. } | ReadError::Disk(_))) = &entries {
            tracing::warn!(%group, "log entries cannot be read: {error}");
        }
        self.report(SnapshotEvent::EntriesRead { group, purpose, entries });
    }
}

fn graph_applied(view: &impl ReadView, group: GroupId) -> Result<Index, StoreError> {
    Ok(kotoba_graph::applied(view, group)?.ok_or(StoreError::NoState(group.0))?.position.index)
}

/// Writes a group's state in `view` to a file. Returns its log index and its size in bytes.
pub(crate) fn write_snapshot<V: ReadView>(
    view: V,
    group: GroupId,
    path: &Path,
) -> Result<(Index, u64), String> {
    let index = graph_applied(&view, group).map_err(|error| error.to_string())?;
    Ok((index, write_frames(snapshot::export(view, group).map_err(|error| error.to_string())?, path)?))
}

/// Returns the file's length.
pub(crate) fn write_frames<V: ReadView>(frames: snapshot::Export<V>, path: &Path) -> Result<u64, String> {
    let file = fs::retry_on_fd_exhaustion(|| File::create(path)).map_err(|error| error.to_string())?;
    let mut file = io::BufWriter::new(file);
    let mut bytes = 0;
    for frame in frames {
        let frame = frame.map_err(|error| error.to_string())?;
        file.write_all(&frame).map_err(|error| error.to_string())?;
        bytes += frame.len() as u64;
    }
    file.flush().map_err(|error| error.to_string())?;
    Ok(bytes)
}

fn read_at(path: &Path, offset: u64, length: u64) -> io::Result<Bytes> {
    let mut file = fs::retry_on_fd_exhaustion(|| File::open(path))?;
    file.seek(SeekFrom::Start(offset))?;
    let length = usize::try_from(length).map_err(|_| io::ErrorKind::InvalidInput)?;
    let mut bytes = vec![0; length];
    file.read_exact(&mut bytes)?;
    Ok(bytes.into())
}

fn write_at(path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.create(true).write(true).truncate(offset == 0);
    let mut file = fs::retry_on_fd_exhaustion(|| options.open(path))?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(bytes)
}

fn read_whole(path: &Path, group: GroupId) -> Result<Position, ImportError> {
    let mut file = io::BufReader::new(fs::retry_on_fd_exhaustion(|| File::open(path))?);
    Ok(snapshot::check(group, &mut file)?.position)
}

/// Makes a received snapshot durable, if it is intact and has the position that the leader announced.
fn accept(path: &Path, group: GroupId, position: Position) -> Result<(), ImportError> {
    if read_whole(path, group)? != position {
        return Err(ImportError::Damaged(OTHER_POSITION));
    }
    fs::retry_on_fd_exhaustion(|| File::open(path))?.sync_all()?;
    if let Some(dir) = path.parent().filter(|_| !mutant!(ReceivedSnapshotDirNotSynced)) {
        fs::retry_on_fd_exhaustion(|| File::open(dir))?.sync_all()?;
    }
    Ok(())
}

const OTHER_POSITION: &str = "its position is not the one that the leader announced";

/// Replaces a group's state with a received snapshot. The file must stay until the store is persisted.
///
/// # Errors
/// If the file or the store cannot be used.
pub(crate) fn import<S: GraphStore>(
    store: &S,
    group: GroupId,
    position: Position,
    path: &Path,
) -> Result<(), ImportError> {
    let mut file = io::BufReader::new(fs::retry_on_fd_exhaustion(|| File::open(path))?);
    if SnapshotHeader::read(&mut file)?.position != position {
        return Err(ImportError::Damaged(OTHER_POSITION));
    }
    file.rewind()?;
    snapshot::import(store, group, &mut file)?;
    Ok(())
}

/// Finishes the snapshot installations that a crash interrupted: the log has them, but the store does not. A group whose snapshot is
/// unusable stays behind its log, and only that group goes out of service.
pub(crate) fn finish_installs<S: GraphStore>(
    store: &S,
    recovery: &Recovery,
    dir: &Path,
) -> Result<(), ClusterError> {
    for (&group, recovered) in &recovery.groups {
        let applied = match graph::applied(store, group) {
            // Its replica is taken out of service, and replaced.
            Err(StoreError::Damaged(_)) => continue,
            applied => applied?.map_or(Index::ZERO, |applied| applied.position.index),
        };
        let start = &recovered.start;
        let file = dir.join(received_name(group, start.position));
        if needs_snapshot(recovered, applied)
            && fs::exists(&file).map_err(|error| unwritable(&file, &error))?
        {
            let installed = import(store, group, start.position, &file)
                .and_then(|()| Ok(store.persist()?))
                .and_then(|()| Ok(fs::remove_file(&file)?));
            match installed {
                Ok(()) => {}
                // Every group needs the store.
                Err(ImportError::Store(error)) if !matches!(error, StoreError::Damaged(_)) => {
                    return Err(error.into());
                }
                Err(error) => {
                    tracing::error!(%group, path = %file.display(), "a snapshot cannot be installed: {error}");
                }
            }
        }
    }
    Ok(())
}
