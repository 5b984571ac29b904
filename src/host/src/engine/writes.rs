//! Group commit: one batch is at the disk, and all writes issued meanwhile form the next.

use alloc::{boxed::Box, vec::Vec};
use core::{mem, time::Duration};

use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{GroupId, Now, Position, SnapshotMeta, WriteFault, WritePlan, WriteToken},
};
use kotoba_storage::wal::{EntryKind, GroupWrite, Payload, WriteError, WriteReceipt};

use super::{Engine, LogJob, Staged, Step, known};
use crate::{Event, LogTask, StateMachine};

/// How long a write waits after it found the disk full.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    queued: Vec<GroupWrite>,
    queued_plans: Vec<Pending>,
    batch: Batch,
    batch_plans: Vec<Pending>,
    disk_full: bool,
    /// Batches that have ended.
    pub(super) ended: u64,
    /// Groups whose entries the batch at the disk has moved: its receipt tells where.
    pub(super) fetch_after: Vec<GroupId>,
}

#[derive(Clone, Debug, Default)]
enum Batch {
    #[default]
    None,
    AtDisk,
    /// It found the disk full. Nothing may overtake it.
    Paused(Vec<GroupWrite>),
    Due(Vec<GroupWrite>),
}

/// A write whose completion the core waits for.
#[derive(Clone, Copy, Debug)]
struct Pending {
    group: GroupId,
    token: WriteToken,
    install: Option<Position>,
}

impl Writes {
    pub(super) fn is_busy(&self) -> bool {
        !matches!(self.batch, Batch::None)
    }

    pub(super) fn retry(&mut self) {
        if let Batch::Paused(writes) = &mut self.batch {
            self.batch = Batch::Due(mem::take(writes));
        }
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The next batch, if there is one and the disk is free. The later this is called, the more one flush covers.
    pub fn take_batch(&mut self) -> Option<LogTask> {
        let writes = &mut self.writes;
        let batch = match &mut writes.batch {
            Batch::Due(batch) => mem::take(batch),
            Batch::None if !writes.queued.is_empty() => {
                writes.batch_plans.append(&mut writes.queued_plans);
                mem::take(&mut writes.queued)
            }
            Batch::None | Batch::AtDisk | Batch::Paused(_) => return None,
        };
        writes.batch = Batch::AtDisk;
        Some(LogTask { origin: self.effects.origin, job: LogJob::Write(batch) })
    }

    /// The writes of the next batch.
    pub fn queued_writes(&self) -> &[GroupWrite] {
        &self.writes.queued
    }

    pub(super) fn write(&mut self, id: GroupId, plan: WritePlan) {
        let (token, install) = (plan.token, plan.install.as_ref().map(|meta| meta.position));
        if known(&mut self.groups, id).damaged {
            return self.effects.step(Step::Persisted(id, token, Err(WriteFault::Damaged), None));
        }
        if let Some(position) = install {
            self.begin_install(id, position, token);
        }
        let write = GroupWrite::of_plan(id, plan, || match &mut self.staged {
            Staged::Proposal { commands, .. } => {
                commands.drain(..).map(|command| (EntryKind::Normal, command)).collect()
            }
            Staged::Received(Payload::Entries(entries)) => mem::take(entries),
            Staged::Nothing | Staged::Received(_) | Staged::Change(_) | Staged::Promotion(_) => Vec::new(),
        });
        self.enqueue(write);
        self.writes.queued_plans.push(Pending { group: id, token, install });
    }

    pub(super) fn purge(&mut self, now: Now, id: GroupId, meta: SnapshotMeta) {
        let (group, position) = (known(&mut self.groups, id), meta.position);
        if group.damaged {
            return;
        }
        if group.witness {
            group.applied = position;
        }
        self.enqueue(GroupWrite { purge: Some(meta), ..GroupWrite::of(id) });
        self.effects.event(Event::Compacted(id, position.index));
        self.release_snapshots(now, id, position.index);
    }

    fn enqueue(&mut self, write: GroupWrite) {
        self.log.submitted(&write);
        self.writes.queued.push(write);
    }

    pub(super) fn written(&mut self, receipt: &WriteReceipt) {
        self.log.written(receipt);
        self.set_disk_full(false);
        if mutant!(M223) {
            self.writes.batch_plans.append(&mut self.writes.queued_plans);
        }
        self.end_batch(Ok(()));
    }

    pub(super) fn not_written(&mut self, now: Now, batch: Vec<GroupWrite>, error: &WriteError) {
        if *error != WriteError::Full {
            return self.end_batch(if mutant!(M224) { Ok(()) } else { Err(error.as_fault()) });
        }
        self.writes.batch = Batch::Paused(if mutant!(M225) { Vec::new() } else { batch });
        self.set_disk_full(true);
        self.effects.timer(now.monotonic + RETRY_PAUSE, Step::RetryWrite);
    }

    fn end_batch(&mut self, result: Result<(), WriteFault>) {
        self.writes.batch = Batch::None;
        self.writes.ended += 1;
        let mut plans = mem::take(&mut self.writes.batch_plans);
        for Pending { group, token, install } in plans.drain(..) {
            match install.filter(|_| result.is_ok()) {
                Some(position) => self.install_logged(group, position, token),
                None => self.effects.step(Step::Persisted(group, token, result, None)),
            }
        }
        self.writes.batch_plans = plans;
        for group in mem::take(&mut self.writes.fetch_after) {
            self.resume_fetch(group);
        }
    }

    fn set_disk_full(&mut self, full: bool) {
        if mem::replace(&mut self.writes.disk_full, full) != full {
            self.effects.event(Event::DiskFull(full));
            self.effects.step(Step::Input(Box::new(NodeInput::DiskFull(full))));
        }
    }
}
