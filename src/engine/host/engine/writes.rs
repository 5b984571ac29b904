//! The log's write tasks. Tasks may run in any order, so only one batch is in flight at a time.

use alloc::{boxed::Box, vec::Vec};
use core::{mem, time::Duration};

use kotoba_consensus::{multiraft::NodeInput, raft::Now};
use kotoba_storage::wal::{GroupWrite, WriteError, WriteReceipt};

use super::{Engine, LogJob, Step};
use crate::{Event, LogTask, StateMachine};

/// How long to wait before retrying a write that failed because the disk was full.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    /// The id of the latest batch.
    batch: u64,
    /// The latest batch, while it waits for a retry because the disk was full.
    paused: Option<Vec<GroupWrite>>,
    due: Option<Vec<GroupWrite>>,
    disk_full: bool,
}

impl Writes {
    pub(super) fn retry(&mut self) {
        if self.paused.is_some() {
            self.due = self.paused.take();
        }
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The next batch, if there is one and none is in flight. The later this is called, the more writes one flush covers.
    pub fn take_batch(&mut self) -> Option<LogTask> {
        if !self.replicas.is_flushing() && !self.queued_writes().is_empty() {
            let (id, writes) = self.replicas.take_batch();
            (self.writes.batch, self.writes.due) = (id, Some(writes));
        }
        Some(LogTask { origin: self.effects.origin, job: LogJob::Write(self.writes.due.take()?) })
    }

    /// The writes of the next batch.
    pub fn queued_writes(&self) -> &[GroupWrite] {
        self.replicas.queued_writes()
    }

    pub(super) fn written(&mut self, now: Now, receipt: &WriteReceipt) {
        self.set_disk_full(false);
        self.replicas.written(&[self.writes.batch], Ok(receipt));
        self.run_directives(now);
    }

    pub(super) fn not_written(&mut self, now: Now, batch: Vec<GroupWrite>, error: &WriteError) {
        // A fault also clears the disk-full flag. Otherwise replicas would not campaign, never write again, and never see the fault.
        self.set_disk_full(*error == WriteError::Full);
        if *error != WriteError::Full {
            return self.replicas.written(&[self.writes.batch], Err(error.as_fault()));
        }
        self.writes.paused = Some(if mutant!(DiskFullBatchDropped) { Vec::new() } else { batch });
        self.effects.timer(now.monotonic + RETRY_PAUSE, Step::RetryWrite);
    }

    fn set_disk_full(&mut self, full: bool) {
        if mem::replace(&mut self.writes.disk_full, full) != full {
            self.effects.event(Event::DiskFull(full));
            self.effects.step(Step::Input(Box::new(NodeInput::DiskFull(full))));
        }
    }
}
