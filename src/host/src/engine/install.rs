//! Receiving and installing a peer's snapshot.
//!
//! The order makes every crash recoverable:
//!
//! 1. The file is verified and made durable; only then is its last chunk reported to the core.
//! 2. The log records that it begins at the snapshot. From here on, a restart restores the file.
//! 3. The state machine is restored; only then is the log's write reported to the core.
//! 4. The previous checkpoint is deleted.

use alloc::{boxed::Box, format, string::String, vec::Vec};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::raft::{BuiltSnapshot, GroupId, Input, Position, SnapshotChunk, WriteToken};
use kotoba_storage::wal::{DiskError, Payload};

use super::{Engine, FileName, FileWriter, Progress, SnapshotFile, SnapshotJob, Staged, Step, known};
use crate::{Event, ReplicaError, RequestError, StateMachine};

/// A snapshot that is arriving.
#[derive(Clone, Debug)]
pub(super) struct Incoming {
    pub(super) name: FileName,
    pub(super) position: Position,
    whole: BuiltSnapshot,
    received: u64,
    stored: u64,
    /// Chunks that wait for the task before them.
    chunks: Vec<Bytes>,
    state: State,
}

#[derive(Clone, Debug)]
enum State {
    Idle(FileWriter),
    Storing,
    Complete(SnapshotFile),
    Failed,
}

/// A received snapshot, from the log's write until the state machine holds it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Install {
    pub(super) file: SnapshotFile,
    token: WriteToken,
}

impl<M: StateMachine, T> Engine<M, T> {
    pub(super) fn store_chunk(&mut self, id: GroupId, chunk: &SnapshotChunk) {
        let Staged::Received(Payload::Chunk(bytes)) = mem::replace(&mut self.staged, Staged::Nothing) else {
            unreachable!("the core stores only the chunk that it was given");
        };
        let group = known(&mut self.groups, id);
        let (snapshot, position) = (&chunk.snapshot, chunk.snapshot.meta.position);
        if chunk.offset == 0 {
            let name = group.snapshots.new_name(id, self.effects.origin);
            let whole = BuiltSnapshot { id: snapshot.id, index: position.index, bytes: snapshot.bytes };
            let state = State::Idle(FileWriter::new(name, position));
            let incoming =
                Incoming { name, position, whole, received: 0, stored: 0, chunks: Vec::new(), state };
            group.incoming = Some(Box::new(incoming));
        }
        let incoming = group.incoming.as_mut().expect("a transfer begins at offset zero");
        let expected = (incoming.position, incoming.whole.bytes, incoming.received);
        assert_eq!((position, snapshot.bytes, chunk.offset), expected, "the core stores chunks in order");
        incoming.received = chunk.end();
        incoming.chunks.push(bytes);
        self.store_waiting_chunks(id);
    }

    fn store_waiting_chunks(&mut self, id: GroupId) {
        let group = known(&mut self.groups, id);
        if let Some(incoming) = group.incoming.as_mut().filter(|incoming| !incoming.chunks.is_empty()) {
            match mem::replace(&mut incoming.state, State::Storing) {
                State::Idle(writer) => {
                    group.snapshots.files.retain(|name| *name != incoming.name);
                    let chunks = mem::take(&mut incoming.chunks);
                    self.effects.snapshot_task(id, SnapshotJob::StoreChunks(writer, chunks, incoming.whole));
                }
                other => incoming.state = other,
            }
        }
        self.collect_garbage(id);
    }

    pub(super) fn chunks_stored(
        &mut self,
        id: GroupId,
        name: FileName,
        progress: Result<Progress, DiskError>,
    ) {
        let group = known(&mut self.groups, id);
        group.snapshots.files.push(name);
        // Another transfer may have begun while the task ran.
        if let Some(incoming) =
            group.incoming.as_mut().filter(|incoming| incoming.name == name || mutant!(M239))
        {
            assert!(matches!(incoming.state, State::Storing), "one task stores chunks at a time");
            (incoming.stored, incoming.state) = match progress {
                Ok(Progress::Partial(writer)) => (writer.length(), State::Idle(writer)),
                Ok(Progress::Complete(file)) => (file.bytes, State::Complete(file)),
                Err(error) => {
                    self.effects
                        .warn(id, format!("cannot store {}: {error}; fetching it again", name.partial()));
                    (incoming.stored, State::Failed)
                }
            };
            let offset =
                if matches!(incoming.state, State::Failed) { incoming.received } else { incoming.stored };
            self.effects.step(Step::ChunksStored(id, incoming.position, offset));
        }
        self.store_waiting_chunks(id);
    }

    /// The report on a transfer. It may have begun anew since the step was issued, so the offset is checked again.
    pub(super) fn report_chunks(
        &mut self,
        id: GroupId,
        position: Position,
        next_offset: u64,
    ) -> Option<Input> {
        let incoming = self.group(id)?.incoming.as_ref().filter(|incoming| incoming.position == position)?;
        if next_offset <= incoming.stored {
            Some(Input::ChunkStored { position, next_offset })
        } else if matches!(incoming.state, State::Failed) {
            self.abort_transfer(id, position)
        } else {
            None
        }
    }

    /// Drops what has arrived of a snapshot. Returns the input that has it sent again.
    pub fn abort_transfer(&mut self, id: GroupId, position: Position) -> Option<Input> {
        self.groups.get_mut(&id)?.incoming.take_if(|incoming| incoming.position == position)?;
        self.collect_garbage(id);
        Some(Input::SnapshotDamaged(position))
    }

    /// The core's next write makes the log begin at the received snapshot.
    pub(super) fn begin_install(&mut self, id: GroupId, position: Position, token: WriteToken) {
        let group = known(&mut self.groups, id);
        if group.witness {
            return;
        }
        let file = match group.incoming.take().map(|incoming| incoming.state) {
            Some(State::Complete(file)) if file.position == position => file,
            _ => unreachable!("the core installs only a snapshot whose last chunk was reported"),
        };
        let earlier = group.install.replace(Install { file, token });
        assert!(earlier.is_none(), "the core installs one snapshot at a time");
        if mutant!(M220) {
            group.snapshots.checkpoint = None;
            self.collect_garbage(id);
        }
    }

    /// That write is durable.
    pub(super) fn install_logged(&mut self, id: GroupId, position: Position, token: WriteToken) {
        let group = known(&mut self.groups, id);
        if group.witness {
            group.applied = position;
            return self.effects.step(Step::Persisted(id, token, Ok(()), Some(position.index)));
        }
        if let (Some(install), Some(machine)) = (group.install, group.machine.take_if(|_| !group.stopped)) {
            self.effects.snapshot_task(id, SnapshotJob::Restore(install.file, machine));
        }
        if mutant!(M240) {
            self.effects.step(Step::Persisted(id, token, Ok(()), None));
        }
    }

    pub(super) fn restored(&mut self, id: GroupId, machine: Result<M, String>) {
        let group = known(&mut self.groups, id);
        let Install { file, token } = group.install.expect("a restore was begun");
        let machine = match machine {
            Ok(machine) => machine,
            Err(reason) => {
                return self.stop(id, ReplicaError::Restore { file: file.path(), reason });
            }
        };
        let index = file.position.index;
        group.snapshots.checkpoint = (machine.durable_index() < Some(index)).then_some(file);
        (group.machine, group.applied, group.install) = (Some(machine), file.position, None);
        group.queue.skip_to(index);
        self.log.applied(id, index);
        self.effects.event(Event::SnapshotInstalled(id, index));
        // The snapshot does not tell which entries it covers.
        let overtaken = if mutant!(M231) { RequestError::NotLeader(None) } else { RequestError::Unknown };
        group.end_appended(
            |request| (request.position.index <= index).then_some(overtaken),
            &mut self.effects,
        );
        if !mutant!(M234) {
            group.serve_reads(&mut self.effects);
        }
        if group.has_requests() {
            self.effects.step(Step::Expire(id));
        }
        self.effects.step(Step::Persisted(id, token, Ok(()), Some(index)));
        self.collect_garbage(id);
    }
}
