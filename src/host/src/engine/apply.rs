//! Loading committed entries from the log and applying them.

use alloc::{boxed::Box, collections::VecDeque, string::ToString as _, vec::Vec};
use core::mem;

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_storage::wal::{Entry, EntryKind, GatherError, ReadError};

use super::{Engine, LogJob, ReadPurpose, Step, known};
use crate::{ReplicaError, StateMachine};

/// No more entries are loaded while this many bytes wait, so that replaying a long log takes bounded memory.
const QUEUE_BYTES_MAX: u64 = 4 << 20;
/// What an entry costs besides its command, in memory and in the log.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

#[derive(Clone, Debug)]
pub(super) struct ApplyQueue {
    pub(super) entries: VecDeque<Entry>,
    bytes: u64,
    /// The last entry that was loaded.
    loaded: Index,
    commit: Index,
    reading: Option<DiskRead>,
    /// A `Step::Apply` is outstanding.
    scheduled: bool,
}

#[derive(Clone, Copy, Debug)]
struct DiskRead {
    first: Index,
    /// How many batches had ended when the read was planned.
    batches: u64,
}

impl ApplyQueue {
    pub(super) fn after(applied: Index) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            loaded: applied,
            commit: applied,
            reading: None,
            scheduled: false,
        }
    }

    /// Drops the entries that a snapshot covers.
    pub(super) fn skip_to(&mut self, index: Index) {
        self.entries.retain(|entry| entry.index > index || mutant!(M227));
        self.bytes = self.entries.iter().map(cost).sum();
        self.loaded = self.loaded.max(index);
    }

    fn extend(&mut self, entries: Vec<Entry>) {
        self.loaded = entries.last().map_or(self.loaded, |last| last.index);
        self.bytes += entries.iter().map(cost).sum::<u64>();
        self.entries.extend(entries);
    }
}

fn cost(entry: &Entry) -> u64 {
    entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES
}

impl<M: StateMachine, T> Engine<M, T> {
    pub(super) fn committed(&mut self, id: GroupId, index: Index) {
        known(&mut self.groups, id).queue.commit = index;
        self.fetch(id);
    }

    /// Loads committed entries, and schedules applying them.
    pub(super) fn fetch(&mut self, id: GroupId) {
        let group = known(&mut self.groups, id);
        let queue = &mut group.queue;
        // An installation has already cut the missing entries from the log.
        let may_load = group.install.is_none() && !group.stopped;
        while may_load
            && queue.loaded < queue.commit
            && queue.reading.is_none()
            && queue.bytes < QUEUE_BYTES_MAX
        {
            let first = queue.loaded.next();
            let last = queue.commit.min(Index(first.0 + QUEUE_BYTES_MAX / ENTRY_OVERHEAD_BYTES));
            match self.log.entries(id, first, last, QUEUE_BYTES_MAX) {
                Ok(entries) => {
                    assert!(!entries.is_empty(), "the log returns at least one entry");
                    queue.extend(entries);
                }
                Err(GatherError::OnDisk(plan)) => {
                    queue.reading = Some(DiskRead { first, batches: self.writes.ended });
                    self.effects.log_task(LogJob::Read(Box::new(plan), ReadPurpose::Apply));
                }
                Err(GatherError::Gone | GatherError::Damaged) => {
                    return self.stop(id, ReplicaError::EntriesUnreadable(first));
                }
            }
        }
        if !queue.entries.is_empty() && !mem::replace(&mut queue.scheduled, true) {
            self.effects.step(Step::Apply(id));
        }
    }

    pub(super) fn fetched(&mut self, id: GroupId, entries: Result<Vec<Entry>, ReadError>) {
        let group = known(&mut self.groups, id);
        let read = group.queue.reading.expect("a read was planned");
        let overtaken = group.install.is_some() || read.first != group.queue.loaded.next();
        match entries {
            _ if overtaken && !mutant!(M228) => {}
            Ok(entries) => group.queue.extend(entries),
            // A write may move entries to a new segment and delete the old one. Its receipt has their new places.
            Err(ReadError::Gone) if read.batches != self.writes.ended => {}
            Err(ReadError::Gone) if self.writes.is_busy() => return self.writes.fetch_after.push(id),
            Err(_) => return self.stop(id, ReplicaError::EntriesUnreadable(read.first)),
        }
        self.resume_fetch(id);
    }

    pub(super) fn resume_fetch(&mut self, id: GroupId) {
        known(&mut self.groups, id).queue.reading = None;
        self.fetch(id);
    }

    /// Applies one batch and answers its requests. Returns its last index.
    pub(super) fn apply(&mut self, id: GroupId) -> Option<Index> {
        let not_leader = self.not_leader(id);
        let group = known(&mut self.groups, id);
        group.queue.scheduled = false;
        let machine = group.machine.as_mut().filter(|_| !group.stopped)?;
        let count = self.config.apply_batch.min(group.queue.entries.len());
        let last = group.queue.entries.get(count.checked_sub(1)?)?.position();
        let (mut commands, mut bytes) = (Vec::with_capacity(count), 0);
        for entry in group.queue.entries.drain(..count) {
            bytes += cost(&entry);
            group.changes.applied(&entry, not_leader, &mut self.effects);
            if entry.kind == EntryKind::Normal {
                commands.push((entry.position(), entry.payload));
            }
        }
        let mut replies = Vec::with_capacity(commands.len());
        if let Err(error) = machine.apply_batch(&commands, &mut replies) {
            self.stop(id, ReplicaError::Apply(error.to_string()));
            return None;
        }
        assert_eq!(replies.len(), commands.len(), "apply_batch must push one reply for each command");
        group.queue.bytes -= bytes;
        let before = mem::replace(&mut group.applied, last);
        self.log.applied(id, last.index);
        let results = commands.iter().map(|(position, _)| *position).zip(replies);
        group.answer_proposals(results, not_leader, &mut self.effects);
        group.serve_reads(&mut self.effects);
        if last.term > before.term && group.has_requests() {
            self.effects.step(Step::Expire(id));
        }
        self.fetch(id);
        self.count_applied(id, bytes);
        Some(last.index)
    }
}
