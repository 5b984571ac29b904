//! The file I/O for sending and receiving snapshots. The previous checkpoint is deleted only after a restore.

use alloc::{format, string::String};

use bytes::Bytes;
use kotoba_consensus::raft::{
    Body, Delegate, GroupId, Input, Message, Now, PeerId, Position, ReplicaId, SnapshotChunk,
};
use kotoba_storage::wal::{DiskError, Payload};

use super::{Engine, FileName, FileWriter, Progress, SnapshotFile, SnapshotJob, Step, expect_group};
use crate::{
    Event, ReplicaError, RequestError, StateMachine,
    replicas::{ChunkBatch, TransferId},
};

/// The file of the latest transfer to this replica.
#[derive(Clone, Debug)]
pub(super) struct Received {
    pub(super) transfer: TransferId,
    pub(super) name: FileName,
    /// `None` while a task owns the file, and after a failure.
    progress: Option<Progress>,
}

impl Received {
    fn file(received: Option<&Self>) -> SnapshotFile {
        match received.and_then(|received| received.progress.as_ref()) {
            Some(Progress::Complete(file)) => *file,
            Some(Progress::Partial(_)) | None => unreachable!("only a complete snapshot is restored"),
        }
    }
}

/// The receiver and the size of the snapshot that a message sends, or delegates to a follower.
pub(super) fn receiver_and_size(message: &Message) -> Option<(ReplicaId, u64)> {
    match &message.body {
        Body::SnapshotChunk(chunk) => Some((message.to, chunk.snapshot.bytes)),
        Body::Delegate(delegate) => match &**delegate {
            Delegate::Send { to, chunk } => Some((*to, chunk.snapshot.bytes)),
            Delegate::Prepare { .. } | Delegate::Ready(_) => None,
        },
        _ => None,
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    pub(super) fn read_chunk(&mut self, now: Now, id: GroupId, peer: PeerId, chunk: &SnapshotChunk) {
        match expect_group(&mut self.groups, id).snapshots.serve(now, &chunk.snapshot) {
            Some(file) => {
                self.effects.snapshot_task(id, SnapshotJob::ReadChunk(file, chunk.offset..chunk.end(), peer));
            }
            None => self.replicas.payload_read(id, peer, None),
        }
    }

    pub(super) fn chunk_read(
        &mut self,
        id: GroupId,
        peer: PeerId,
        file: SnapshotFile,
        chunk: Result<Bytes, DiskError>,
    ) {
        if let Err(error) = &chunk {
            self.snapshot_unreadable(id, file, error);
        }
        self.replicas.payload_read(id, peer, chunk.ok().map(Payload::Chunk));
    }

    pub(super) fn store_chunks(&mut self, id: GroupId, batch: ChunkBatch) {
        let group = expect_group(&mut self.groups, id);
        if batch.offset == 0 {
            let name = group.snapshots.new_name(id, self.effects.origin);
            let progress = Some(Progress::Partial(FileWriter::new(name, batch.position)));
            group.received = Some(Received { transfer: batch.transfer, name, progress }.into());
        }
        let received = group.received.as_mut().expect("a transfer begins at offset zero");
        let Some(Progress::Partial(writer)) = received.progress.take() else {
            unreachable!("one task stores chunks at a time");
        };
        group.snapshots.files.retain(|name| *name != received.name);
        self.effects.snapshot_task(id, SnapshotJob::StoreChunks(writer, batch));
        self.collect_garbage(id);
    }

    pub(super) fn chunks_stored(
        &mut self,
        now: Now,
        transfer: TransferId,
        name: FileName,
        progress: Result<Progress, DiskError>,
    ) {
        let id = name.group;
        let group = expect_group(&mut self.groups, id);
        group.snapshots.files.push(name);
        self.replicas.chunks_stored(id, transfer, progress.as_ref().ok().map(Progress::length));
        if let Some(received) = group.received.as_mut().filter(|received| received.transfer == transfer) {
            let warn = |error| {
                self.effects.warn(id, format!("cannot store {}: {error}; fetching it again", name.partial()));
            };
            received.progress = progress.map_err(warn).ok();
        }
        self.run_directives(now);
        self.collect_garbage(id);
    }

    /// Discards a partly received snapshot. Returns the input that makes the sender start over.
    pub fn abort_transfer(&mut self, id: GroupId, position: Position) -> Option<Input> {
        self.replicas.abort_transfer(id, position).inspect(|_| self.collect_garbage(id))
    }

    pub(super) fn restore(&mut self, id: GroupId) {
        let group = expect_group(&mut self.groups, id);
        let machine = group.machine.take().expect("a restore waits for the batch that is being applied");
        self.effects
            .snapshot_task(id, SnapshotJob::Restore(Received::file(group.received.as_deref()), machine));
    }

    pub(super) fn restored(&mut self, now: Now, id: GroupId, machine: Result<M, String>) {
        let group = expect_group(&mut self.groups, id);
        let file = Received::file(group.received.as_deref());
        let machine = match machine {
            Ok(machine) => machine,
            Err(reason) => return self.stop(id, ReplicaError::Restore { file: file.path(), reason }),
        };
        let index = file.position.index;
        group.snapshots.checkpoint = (machine.durable_index() < Some(index)).then_some(file);
        (group.machine, group.applied) = (Some(machine), file.position);
        self.effects.changed.insert(id);
        self.effects.event(Event::SnapshotInstalled(id, index));
        // A snapshot does not show whether the proposals at the indexes that it covers were committed or overwritten.
        let overtaken = if mutant!(OvertakenProposalRefused) {
            RequestError::NotLeader(None)
        } else {
            RequestError::Unknown
        };
        group.end_appended(|position, _| (position.index <= index).then_some(overtaken), &mut self.effects);
        if !mutant!(InstallStrandsReads) {
            group.serve_reads(&mut self.effects);
        }
        if group.has_requests() {
            self.effects.step(Step::Expire(id));
        }
        self.replicas.restored(id);
        self.run_directives(now);
        self.collect_garbage(id);
    }
}
