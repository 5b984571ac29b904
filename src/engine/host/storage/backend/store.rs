//! Log tasks on a backend.

use alloc::{boxed::Box, collections::BTreeMap, format, vec::Vec};
use core::fmt;

use kotoba_consensus::raft::{GroupId, Index, WriteFault};
use kotoba_storage::wal::{DiskError, Entry, GroupWrite, ReadError, ReadPlan, WriteError, WriteReceipt};

use super::{
    LogBackend, LogKey,
    batch::Batch,
    records::{GroupRecord, Header, decode_entry},
};
use crate::storage::{Completion, LogJob, LogOutcome, LogTask, Origin, Outcome};

/// The log of a host, in a [`LogBackend`].
#[derive(Clone)]
pub struct BackendLogStore<L: ?Sized> {
    pub(crate) origin: Origin,
    pub(super) header: Header,
    /// The durable state, which changes only after a successful write.
    pub(super) groups: BTreeMap<GroupId, GroupRecord>,
    /// The first write fault. Later batches depend on the failed one, so none of them may be written.
    pub(super) fault: Option<WriteFault>,
    pub(super) backend: L,
}

impl<L: LogBackend + ?Sized> BackendLogStore<L> {
    /// Runs a task, blocking on disk I/O.
    ///
    /// # Panics
    /// If the task belongs to another host.
    pub fn run<M>(&mut self, task: LogTask) -> Completion<M> {
        self.origin.expect(task.origin);
        let outcome = match task.job {
            LogJob::Write(writes) => match self.write(&writes) {
                // A backend has no segments that a group could pin.
                Ok(receipt) => LogOutcome::Written(receipt, Vec::new()),
                Err(error) => LogOutcome::NotWritten(writes, error),
            },
            LogJob::Read(plan, purpose) => LogOutcome::Read(plan.group, purpose, self.read(&plan)),
        };
        Completion { origin: task.origin, outcome: Box::new(Outcome::Log(outcome)) }
    }

    /// The backend.
    pub const fn backend(&self) -> &L {
        &self.backend
    }

    /// The backend, for maintenance or fault injection. Changing its keys damages the log.
    pub const fn backend_mut(&mut self) -> &mut L {
        &mut self.backend
    }

    /// Makes the writes durable as one atomic batch.
    pub(crate) fn write(&mut self, writes: &[GroupWrite]) -> Result<WriteReceipt, WriteError> {
        if let Some(fault) = self.fault {
            return Err(WriteError::Fault(fault));
        }
        Batch::of(self.header, &self.groups, writes)
            .and_then(|batch| self.commit(batch))
            .inspect_err(|error| self.fault = (*error != WriteError::Full).then(|| error.as_fault()))
    }

    fn commit(&mut self, batch: Batch) -> Result<WriteReceipt, WriteError> {
        if !batch.changes.is_empty() {
            self.backend.write(&batch.changes).map_err(|error| match error {
                DiskError::Full => WriteError::Full,
                DiskError::NotFound | DiskError::Unreadable { .. } | DiskError::Failed(_) => {
                    WriteError::Fault(WriteFault::WriteFailed)
                }
            })?;
        }
        self.header = batch.header;
        for (group, record) in batch.groups {
            match record {
                Some(record) => self.groups.insert(group, record),
                None => self.groups.remove(&group),
            };
        }
        assert_eq!(self.header.groups, self.groups.len() as u64, "the header counts the groups");
        Ok(batch.receipt)
    }

    /// The entries of a plan, each checked against its checksum, key and term.
    pub(super) fn read(&self, plan: &ReadPlan) -> Result<Vec<Entry>, ReadError> {
        let (Some(first), Some(last)) = (plan.reads.first(), plan.reads.last()) else {
            return Ok(plan.tail.clone());
        };
        let (first, last) = (first.position.index, last.position.index);
        // A write may have purged, truncated or removed the entries since the read was planned.
        if !self.groups.get(&plan.group).is_some_and(|log| log.has_entry(first) && log.has_entry(last)) {
            return Err(ReadError::Gone);
        }
        let key = |index| LogKey::new(plan.group, index);
        let mut values = BTreeMap::new();
        self.backend
            .read(key(first)..=key(last), &mut |key, value| _ = values.insert(key, value))
            .map_err(ReadError::Disk)?;
        let damaged = |index: Index, state| {
            ReadError::Disk(DiskError::Failed(format!(
                "entry {} of group {} is {state}",
                index.0, plan.group.0
            )))
        };
        let stored = plan.reads.iter().map(|read| {
            let index = read.position.index;
            let value = values.remove(&key(index)).ok_or_else(|| damaged(index, "missing"))?;
            let entry =
                decode_entry(self.header.log, key(index), value).ok_or_else(|| damaged(index, "corrupt"))?;
            if entry.term == read.position.term { Ok(entry) } else { Err(ReadError::Gone) }
        });
        stored.chain(plan.tail.iter().cloned().map(Ok)).collect()
    }
}

impl<L: ?Sized> fmt::Debug for BackendLogStore<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackendLogStore")
            .field("header", &self.header)
            .field("fault", &self.fault)
            .finish_non_exhaustive()
    }
}
