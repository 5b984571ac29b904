//! Group commit and log purging. Writes reach the disk in order, and work that depends on a write waits until its batch is durable.

use alloc::{collections::VecDeque, vec::Vec};
use core::mem;

use kotoba_consensus::raft::{
    GroupId, Index, Input, Position, SnapshotMeta, WriteFault, WritePlan, WriteToken,
};
use kotoba_storage::wal::{GroupWrite, Payload, WriteReceipt};

use super::{Directive, ReplicaSet};
use crate::ReplicaError;

/// How much of the log a compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of entries to keep before the durable index.
    pub entries: u64,
    /// See [`Input::Compact`].
    pub keep_bytes: u64,
    /// See [`Input::Compact`].
    pub most_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    queued: Vec<GroupWrite>,
    /// Pending continuations, in ascending order of their batch ids.
    continuations: VecDeque<(u64, GroupId, Continuation)>,
    /// The number of batches taken, which is also the last one's id.
    taken: u64,
    /// The number of batches that have completed.
    pub(super) flushes: u64,
    /// Groups whose entries an in-flight batch has moved. They are read again once its receipt gives the new locations.
    pub(super) fetch_after: Vec<GroupId>,
}

/// What follows when a write is durable.
#[derive(Clone, Copy, Debug)]
pub(super) enum Continuation {
    Report(WriteToken),
    Restore(WriteToken, Position),
    Begin,
    Delete,
}

impl Writes {
    pub(super) fn is_busy(&self) -> bool {
        self.flushes < self.taken
    }
}

impl ReplicaSet {
    /// The writes of the next batch.
    #[inline]
    pub fn queued_writes(&self) -> &[GroupWrite] {
        &self.writes.queued
    }

    /// Whether a batch is in flight.
    #[inline]
    pub fn is_flushing(&self) -> bool {
        self.writes.is_busy()
    }

    /// The next batch and its id, counted from 1. The later this is called, the more writes one flush covers.
    pub fn take_batch(&mut self) -> (u64, Vec<GroupWrite>) {
        self.writes.taken += 1;
        (self.writes.taken, self.writes.queued.split_off(0))
    }

    /// Records that these batches are durable, or have failed. The log may reject a batch before an earlier one completes.
    pub fn written(&mut self, batches: &[u64], result: Result<&WriteReceipt, WriteFault>) {
        let result = result.map(|receipt| self.log.written(receipt));
        let result = if mutant!(FailedFlushReportedDone) { Ok(()) } else { result };
        for &batch in batches {
            self.writes.flushes += 1;
            let at = self.writes.continuations.partition_point(|(of, ..)| *of < batch);
            while let Some(&(of, id, continuation)) = self.writes.continuations.get(at)
                && (of == batch || mutant!(FlushCoversQueuedWrites))
            {
                self.writes.continuations.remove(at);
                self.continue_after_write(id, continuation, result);
            }
        }
        for id in mem::take(&mut self.writes.fetch_after) {
            self.resume_fetch(id);
        }
    }

    fn continue_after_write(
        &mut self,
        id: GroupId,
        continuation: Continuation,
        result: Result<(), WriteFault>,
    ) {
        let directive = match (continuation, result) {
            (Continuation::Restore(token, position), Ok(())) => {
                return self.install_logged(id, position, token);
            }
            (Continuation::Report(token) | Continuation::Restore(token, _), _) => {
                Directive::Persisted(id, token, result, None)
            }
            (Continuation::Begin, Ok(())) => Directive::Created(id),
            (Continuation::Delete, Ok(())) => Directive::Delete(id),
            (Continuation::Begin | Continuation::Delete, Err(fault)) => {
                Directive::Failed(id, ReplicaError::Write(fault))
            }
        };
        self.directives.push_back(directive);
    }

    /// The input that compacts the log of a state machine that is durable up to `durable`.
    pub fn compact(&self, id: GroupId, durable: Index, retention: Retention) -> Option<Input> {
        let (replica, Retention { entries, keep_bytes, most_bytes }) = (self.running.get(&id)?, retention);
        let applied = if replica.witness { durable } else { replica.queue.applied };
        let covered = if mutant!(CompactBeyondDurableIndex) { applied } else { durable.min(applied) };
        Some(Input::Compact { index: Index(covered.0.saturating_sub(entries)), keep_bytes, most_bytes })
    }

    pub(super) fn write(&mut self, id: GroupId, plan: WritePlan) {
        let Some(replica) = self.running.get(&id) else { return };
        let token = plan.token;
        // The log would reject the whole batch, including the writes of undamaged groups.
        if replica.damaged {
            return self.directives.push_back(Directive::Persisted(
                id,
                token,
                Err(WriteFault::Damaged),
                None,
            ));
        }
        let mut continuation = Some(Continuation::Report(token));
        if let Some(position) = plan.install.as_ref().map(|meta| meta.position) {
            self.begin_install(id, position, token);
            continuation = Some(Continuation::Restore(token, position));
            if mutant!(RestoreBeforeInstallLogged) {
                continuation = None;
                self.install_logged(id, position, token);
            }
        }
        let write = GroupWrite::of_plan(id, plan, || match &mut self.staged {
            Payload::Entries(entries) => mem::take(entries),
            Payload::None | Payload::Chunk(_) => Vec::new(),
        });
        self.enqueue(write, continuation);
    }

    pub(super) fn purge(&mut self, id: GroupId, meta: SnapshotMeta) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        replica.incoming.take_if(|incoming| incoming.waiting.position.index <= meta.position.index);
        self.directives.push_back(Directive::Purged(id, meta.position));
        self.enqueue(GroupWrite { purge: Some(meta), ..GroupWrite::of(id) }, None);
    }

    pub(super) fn enqueue(&mut self, write: GroupWrite, continuation: Option<Continuation>) {
        // Entries may be sent to peers before they are durable here.
        self.log.submitted(&write);
        if let Some(continuation) = continuation {
            self.writes.continuations.push_back((self.writes.taken + 1, write.group, continuation));
        }
        self.writes.queued.push(write);
    }
}
