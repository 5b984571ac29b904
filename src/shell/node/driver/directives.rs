//! Schedules the directives of the replica set on the node's threads and streams, and reports their results.

use kotoba_consensus::{
    multiraft::{GroupMessage, Pulse},
    raft::{Body, GroupId, Input, PeerId, WriteFault},
};
use kotoba_host::{ReplicaError, replicas::Directive};
use kotoba_rpc::{
    error::ErrorCode,
    wire::{self, WireEntry},
};
use kotoba_storage::wal::{Payload, WalRequest, WriteError, WriteReceipt};

use super::{Driver, watcher};
use crate::{
    handle::status::GroupFault,
    state::{
        applier::{Install, Job},
        snapshots::{BuildJob, SnapshotEvent, SnapshotJob, received_name},
    },
};

impl<V: Send + 'static> Driver<V> {
    /// Some directives step the core, so this must not be called from within a step.
    pub(super) fn follow_directives(&mut self) {
        while let Some(directive) = self.replicas.next_directive() {
            match directive {
                Directive::Send(peer, message, payload) => self.send(peer, message, payload),
                Directive::Pulse(peer, pulse) => self.send_pulse(peer, pulse),
                Directive::Input(group, input) => self.step_group(group, input),
                Directive::Persisted(group, token, result, installed) => {
                    self.step_group(group, Input::Persisted { token, result });
                    if let Some(position) = installed {
                        self.step_group(group, Input::Applied(position.index));
                    }
                }
                Directive::Apply(group) => self.take_entries(group),
                Directive::ReadEntries(plan, purpose) => {
                    self.snapshots.send(SnapshotJob::ReadEntries { plan, purpose });
                }
                Directive::ReadChunk(group, peer, to, chunk) => {
                    self.snapshots.send(SnapshotJob::ReadChunk { group, peer, to, chunk });
                }
                Directive::StoreChunks(group, batch) => {
                    let bytes = batch.chunks.iter().map(|chunk| chunk.len() as u64).sum();
                    self.shared.metrics.snapshots.bytes_received.inc_by(bytes);
                    self.snapshots.send(SnapshotJob::Store { group, batch });
                }
                Directive::ReportChunks(group, position, offset) => {
                    if let Some(input) = self.replicas.report_chunks(group, position, offset) {
                        self.step_group(group, input);
                    }
                }
                Directive::Restore(group, position) => {
                    let file = self.settings.snapshots_dir.join(received_name(group, position));
                    self.applier.send(Job::Install(Install {
                        group,
                        position,
                        file,
                        applier: self.applier.sender(),
                    }));
                }
                // The job passes through each worker's queue in turn, after the replica's other jobs.
                Directive::Delete(group) => self.applier.send(Job::Forget { group }),
                Directive::Failed(group, error) => self.on_replica_failed(group, &error),
                Directive::Compact(group, _) => _ = self.housekeeping.unreadable.insert(group),
                Directive::Created(group) => self.on_created(group),
                Directive::Purged(..) => {}
            }
        }
    }

    fn on_replica_failed(&mut self, group: GroupId, error: &ReplicaError) {
        // A removal that could not be logged is finished at the next start.
        if let ReplicaError::EntriesUnreadable(first) = error {
            let problem = format!("committed entries from {first} on cannot be read from the log");
            self.take_out(group, &GroupFault::new(ErrorCode::DiskFailed, problem));
        } else if self.founding.contains(group) {
            self.abandon_founding(group);
            self.take_out(group, &GroupFault::new(ErrorCode::DiskFailed, error.to_string()));
        }
    }

    fn send(&mut self, peer: PeerId, GroupMessage { group, message }: GroupMessage, payload: Payload) {
        let Some(message) = self.unary.intercept(group, message) else { return };
        if watcher::should_drop(&message.body, self.settings.failure_rate) {
            return;
        }
        let encoded = match payload {
            Payload::Chunk(bytes) => {
                self.shared.metrics.snapshots.bytes_sent.inc_by(bytes.len() as u64);
                return self.peers.send_bulk(peer, wire::chunk_to_wire(group, &message, bytes));
            }
            Payload::Entries(entries) => {
                let entries = entries.into_iter().map(|(kind, payload)| WireEntry { kind, payload });
                Some(wire::append_to_wire(group, &message, entries))
            }
            Payload::None if matches!(message.body, Body::Append(_)) => {
                Some(wire::append_to_wire(group, &message, [].into_iter()))
            }
            Payload::None => wire::message_to_wire(group, &message),
        };
        if let Some(encoded) = encoded {
            self.peers.send(peer, encoded);
        }
    }

    fn send_pulse(&mut self, peer: PeerId, pulse: Pulse) {
        let for_stream = |GroupMessage { group, message }| {
            Some(GroupMessage { group, message: self.unary.intercept(group, message)? })
        };
        let messages: Vec<_> = pulse.messages.into_iter().filter_map(for_stream).collect();
        let (heartbeats, replies) = wire::heartbeats_to_wire(&messages);
        self.peers.send_pulse(peer, pulse.boot, heartbeats, replies);
    }

    /// Submits the queued writes, even if there are none, to the WAL writer, which keeps batches in order.
    pub(super) fn submit(&mut self) {
        let (tag, writes) = self.replicas.take_batch();
        self.shared.flushes.begin();
        watcher::submitted(tag);
        if self.wal.submit(WalRequest { tag, writes }).is_err() {
            self.on_written(&[tag], &Err(WriteError::Fault(WriteFault::WriteFailed)));
        }
    }

    /// Handles the completion or failure of WAL batches.
    pub(super) fn on_written(&mut self, tags: &[u64], result: &Result<WriteReceipt, WriteError>) {
        watcher::completed(tags, result);
        self.replicas.written(tags, result.as_ref().map_err(WriteError::as_fault));
        self.shared.flushes.finish();
        if self.replicas.is_flushing() {
            self.shared.flushes.begin();
        }
    }

    pub(super) fn on_snapshot_event(&mut self, event: SnapshotEvent) {
        match event {
            SnapshotEvent::Built { group, built } => {
                let snapshots = &self.shared.metrics.snapshots;
                if built.is_some() { &snapshots.built } else { &snapshots.failed }.inc();
                self.step_group(group, Input::SnapshotBuilt(built));
            }
            SnapshotEvent::Stored { group, transfer, length } => {
                self.replicas.chunks_stored(group, transfer, length);
            }
            SnapshotEvent::Complete(received) => self.builder.send(BuildJob::Check(received)),
            SnapshotEvent::Suspect { group, id } => self.builder.send(BuildJob::Inspect { group, id }),
            SnapshotEvent::ChunkRead { group, peer, bytes } => {
                self.replicas.payload_read(group, peer, bytes.map(Payload::Chunk));
            }
            SnapshotEvent::EntriesRead { group, purpose, entries } => {
                self.replicas.entries_read(group, purpose, entries);
            }
            SnapshotEvent::Forgotten(group) => self.on_forgotten(group),
        }
    }
}
