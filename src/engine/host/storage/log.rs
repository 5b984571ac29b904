//! Tasks on the write-ahead log.

use alloc::{boxed::Box, vec::Vec};

use kotoba_consensus::raft::{GroupId, WriteFault};
use kotoba_storage::wal::{
    Disk, Entry, GroupWrite, LogId, LogReader, ReadDisk, ReadError, ReadPlan, SegmentNumber, WalWriter,
    WriteError, WriteReceipt,
};

use super::{Completion, Origin, Outcome};
use crate::replicas::ReadPurpose;

/// A task for the [`LogStore`].
#[derive(Debug)]
pub struct LogTask {
    #[doc(hidden)]
    pub origin: Origin,
    #[doc(hidden)]
    pub job: LogJob,
}

/// The contents of a [`LogTask`].
#[derive(Clone, Debug)]
pub enum LogJob {
    /// Write one batch and flush it.
    Write(Vec<GroupWrite>),
    /// Read entries that are no longer cached.
    Read(Box<ReadPlan>, ReadPurpose),
}

/// The result of a [`LogJob`].
#[derive(Clone, Debug)]
pub enum LogOutcome {
    /// The batch is durable. The first batch in a segment also reports how many older segments each group pins.
    Written(WriteReceipt, Vec<(GroupId, u32)>),
    /// The batch is not known to be durable, and is returned.
    NotWritten(Vec<GroupWrite>, WriteError),
    /// Entries were read.
    Read(GroupId, ReadPurpose, Result<Vec<Entry>, ReadError>),
}

/// The write-ahead log of a host.
#[derive(Clone, Debug)]
pub struct LogStore<D> {
    #[doc(hidden)]
    pub writer: WalWriter<D>,
    origin: Origin,
    /// The first write fault. Later batches depend on the failed one, so none of them may be written.
    fault: Option<WriteFault>,
    /// The segment of the last batch.
    reported: Option<SegmentNumber>,
}

impl<D: Disk> LogStore<D> {
    pub(crate) fn new(writer: WalWriter<D>, origin: Origin) -> Self {
        Self { writer, origin, fault: None, reported: None }
    }

    /// Runs a task, blocking on disk I/O.
    ///
    /// # Panics
    /// If the task belongs to another host.
    pub fn run<M>(&mut self, task: LogTask) -> Completion<M> {
        self.origin.expect(task.origin);
        let outcome = match task.job {
            LogJob::Write(writes) => self.write(writes),
            LogJob::Read(plan, purpose) => read(self.writer.disk(), self.writer.log_id(), &plan, purpose),
        };
        Completion { origin: task.origin, outcome: Box::new(Outcome::Log(outcome)) }
    }

    fn write(&mut self, writes: Vec<GroupWrite>) -> LogOutcome {
        if let Some(fault) = self.fault {
            return LogOutcome::NotWritten(writes, WriteError::Fault(fault));
        }
        match self.writer.write(&writes) {
            Ok(receipt) => {
                let (newest, _) = self.writer.tail();
                let is_new = self.reported.replace(newest) != Some(newest);
                let pinned = if is_new { self.writer.segments_pinned() } else { Vec::new() };
                LogOutcome::Written(
                    receipt,
                    pinned.iter().map(|it| (it.group, newest.0 - it.segment.0)).collect(),
                )
            }
            Err(error) => {
                self.fault = (error != WriteError::Full).then(|| error.as_fault());
                LogOutcome::NotWritten(writes, error)
            }
        }
    }
}

pub(super) fn read(disk: &impl ReadDisk, log: LogId, plan: &ReadPlan, purpose: ReadPurpose) -> LogOutcome {
    LogOutcome::Read(plan.group, purpose, LogReader::new(disk, log).read(plan))
}
