//! The receiving side of Raft's `InstallSnapshot`: storing a peer's snapshot and installing it.
//!
//! The order makes every crash recoverable:
//!
//! 1. The file is verified and made durable; only then is its last chunk reported to the core.
//! 2. The log records that it begins at the snapshot. From here on, a restart restores the file.
//! 3. The state machine finishes its batches and is restored; only then is the log's write reported to the core.

use alloc::{boxed::Box, vec::Vec};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::raft::{BuiltSnapshot, GroupId, Input, Position, SnapshotChunk, WriteToken};
use kotoba_storage::wal::Payload;

use super::{Directive, ReplicaSet};

/// One attempt to receive a snapshot. The same snapshot may be received again while a task of the previous attempt still runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferId(u64);

/// Consecutive chunks of a snapshot.
#[derive(Clone, Debug)]
pub struct ChunkBatch {
    /// The transfer that the chunks belong to.
    pub transfer: TransferId,
    /// The snapshot's position.
    pub position: Position,
    /// The snapshot's id and length.
    pub whole: BuiltSnapshot,
    /// The offset of the first chunk. Offset zero starts a new file.
    pub offset: u64,
    /// The chunks.
    pub chunks: Vec<Bytes>,
}

/// A snapshot that is being received.
#[derive(Clone, Debug)]
pub(super) struct Incoming {
    /// The chunks queued behind the running task. The batch's offset is the number of bytes stored.
    pub(super) waiting: ChunkBatch,
    received: u64,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Storing,
    Failed,
}

/// An installation in progress: from the log write until the state machine is restored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Install {
    transfer: TransferId,
    position: Position,
    token: WriteToken,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Logging,
    Draining,
    Restoring,
}

impl Install {
    pub(super) fn is_logged(self) -> bool {
        self.phase != Phase::Logging
    }
}

impl ReplicaSet {
    /// The transfer whose file is still needed.
    pub fn transfer(&self, id: GroupId) -> Option<TransferId> {
        let replica = self.running.get(&id)?;
        let installing = replica.install.map(|install| install.transfer);
        installing.or_else(|| Some(replica.incoming.as_ref()?.waiting.transfer))
    }

    /// Whether the log starts at a snapshot from which the state machine is not restored yet.
    pub fn is_installing(&self, id: GroupId) -> bool {
        self.running.get(&id).is_some_and(|replica| replica.install.is_some())
    }

    fn incoming(&mut self, id: GroupId) -> Option<&mut Incoming> {
        self.running.get_mut(&id)?.incoming.as_deref_mut()
    }

    pub(super) fn store_chunk(&mut self, id: GroupId, chunk: &SnapshotChunk) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let Payload::Chunk(bytes) = mem::replace(&mut self.staged, Payload::None) else {
            unreachable!("the core stores only the chunk that it was given");
        };
        let (snapshot, position) = (&chunk.snapshot, chunk.snapshot.meta.position);
        if chunk.offset == 0 {
            self.transfers_begun += 1;
            let transfer = TransferId(self.transfers_begun);
            let whole = BuiltSnapshot { id: snapshot.id, index: position.index, bytes: snapshot.bytes };
            let waiting = ChunkBatch { transfer, position, whole, offset: 0, chunks: Vec::new() };
            replica.incoming = Some(Box::new(Incoming { waiting, received: 0, state: State::Idle }));
        }
        let incoming = replica.incoming.as_mut().expect("a transfer begins at offset zero");
        let expected = (incoming.waiting.position, incoming.waiting.whole.bytes, incoming.received);
        assert_eq!((position, snapshot.bytes, chunk.offset), expected, "the core stores chunks in order");
        incoming.received = chunk.end();
        incoming.waiting.chunks.push(bytes);
        self.store_waiting_chunks(id);
    }

    fn store_waiting_chunks(&mut self, id: GroupId) {
        if let Some(Incoming { waiting, state: state @ State::Idle, .. }) = self.incoming(id)
            && !waiting.chunks.is_empty()
        {
            *state = State::Storing;
            let batch = ChunkBatch { chunks: mem::take(&mut waiting.chunks), ..*waiting };
            self.directives.push_back(Directive::StoreChunks(id, batch));
        }
    }

    /// Records the new length of a transfer's file; `None` if the file is unusable.
    pub fn chunks_stored(&mut self, id: GroupId, transfer: TransferId, length: Option<u64>) {
        let Some(incoming) =
            self.incoming(id).filter(|it| it.waiting.transfer == transfer || mutant!(AbandonedChunksCounted))
        else {
            return;
        };
        assert_eq!(incoming.state, State::Storing, "one task stores chunks at a time");
        match length {
            Some(length) => (incoming.waiting.offset, incoming.state) = (length, State::Idle),
            None => incoming.state = State::Failed,
        }
        let report =
            Directive::ReportChunks(id, incoming.waiting.position, length.unwrap_or(incoming.received));
        self.directives.push_back(report);
        self.store_waiting_chunks(id);
    }

    /// The input that reports a transfer's progress. The transfer may have restarted since the directive, so the offset is rechecked.
    pub fn report_chunks(&mut self, id: GroupId, position: Position, next_offset: u64) -> Option<Input> {
        let incoming = self.incoming(id).filter(|incoming| incoming.waiting.position == position)?;
        if next_offset <= incoming.waiting.offset {
            Some(Input::ChunkStored { position, next_offset })
        } else if incoming.state == State::Failed {
            self.abort_transfer(id, position)
        } else {
            None
        }
    }

    /// Discards a partly received snapshot. Returns the input that makes the sender start over.
    pub fn abort_transfer(&mut self, id: GroupId, position: Position) -> Option<Input> {
        self.running.get_mut(&id)?.incoming.take_if(|incoming| incoming.waiting.position == position)?;
        Some(Input::SnapshotDamaged(position))
    }

    /// Starts an installation: the core's next write makes the log start at the received snapshot.
    pub(super) fn begin_install(&mut self, id: GroupId, position: Position, token: WriteToken) {
        let Some(replica) = self.running.get_mut(&id).filter(|replica| !replica.witness) else { return };
        let is_complete = |it: &ChunkBatch| it.position == position && it.offset == it.whole.bytes;
        let complete = replica.incoming.take().map(|incoming| incoming.waiting).filter(is_complete);
        let transfer =
            complete.expect("the core installs only a snapshot whose last chunk was reported").transfer;
        let earlier = replica.install.replace(Install { transfer, position, token, phase: Phase::Logging });
        assert!(earlier.is_none(), "the core installs one snapshot at a time");
    }

    /// Continues an installation once its log write is durable.
    pub(super) fn install_logged(&mut self, id: GroupId, position: Position, token: WriteToken) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let Some(install) = &mut replica.install else {
            // A witness has no state to restore.
            return self.directives.push_back(Directive::Persisted(id, token, Ok(()), Some(position)));
        };
        install.phase = Phase::Draining;
        self.restore_when_idle(id);
        if mutant!(InstallReportedBeforeRestore) {
            self.directives.push_back(Directive::Persisted(id, token, Ok(()), None));
        }
    }

    pub(super) fn restore_when_idle(&mut self, id: GroupId) {
        if let Some(replica) = self.running.get_mut(&id)
            && let Some(Install { position, phase: phase @ Phase::Draining, .. }) = &mut replica.install
            && (!replica.queue.is_applying() || mutant!(RestoreDuringApply))
        {
            *phase = Phase::Restoring;
            self.directives.push_back(Directive::Restore(id, *position));
        }
    }

    /// Finishes an installation once the state machine is restored.
    pub fn restored(&mut self, id: GroupId) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let Install { position, token, .. } = replica.install.take().expect("a restore was begun");
        replica.queue.skip_to(position.index);
        self.log.applied(id, position.index);
        self.directives.push_back(Directive::Persisted(id, token, Ok(()), Some(position)));
    }
}
