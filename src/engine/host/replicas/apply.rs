//! The apply queue, which loads committed entries in order, once each, and within a bounded window.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::mem;

use kotoba_consensus::raft::{GroupId, Index, Input};
use kotoba_storage::wal::{Entry, GatherError, ReadError};

use super::{Directive, ReadPurpose, ReplicaSet};
use crate::ReplicaError;

/// The bytes that an entry takes besides its command, in memory and in the log.
const ENTRY_OVERHEAD_BYTES: u64 = 64;
/// When the cache holds this many windows, a slow state machine's backlog is evicted, and later read from disk.
const CACHED_WINDOWS_MAX: u64 = 64;

#[derive(Clone, Debug)]
pub(super) struct ApplyQueue {
    pub(super) applied: Index,
    /// The last index and the cost of each batch that is being applied.
    batches: VecDeque<(Index, u64)>,
    entries: VecDeque<Entry>,
    /// The cost of `batches` and `entries`.
    bytes: u64,
    loaded: Index,
    commit: Index,
    reading: Option<DiskRead>,
    /// A `Directive::Apply` is outstanding.
    scheduled: bool,
    /// The state machine's state is lost, so nothing is applied.
    is_suspended: bool,
}

#[derive(Clone, Copy, Debug)]
struct DiskRead {
    first: Index,
    /// How many flushes had ended when the read was planned.
    flushes: u64,
}

impl ApplyQueue {
    pub(super) fn after(applied: Index) -> Self {
        Self {
            applied,
            batches: VecDeque::new(),
            entries: VecDeque::new(),
            bytes: 0,
            loaded: applied,
            commit: applied,
            reading: None,
            scheduled: false,
            is_suspended: false,
        }
    }

    pub(super) fn is_applying(&self) -> bool {
        !self.batches.is_empty()
    }

    /// Drops the entries that a snapshot covers.
    pub(super) fn skip_to(&mut self, index: Index) {
        self.entries.retain(|entry| entry.index > index || mutant!(EntriesReappliedOverSnapshot));
        self.bytes = self.entries.iter().map(cost).sum();
        (self.applied, self.loaded, self.is_suspended) = (index, self.loaded.max(index), false);
    }

    fn extend(&mut self, entries: Vec<Entry>) {
        self.loaded = entries.last().map_or(self.loaded, |last| last.index);
        self.bytes += entries.iter().map(cost).sum::<u64>();
        if self.entries.is_empty() {
            self.entries = entries.into();
        } else {
            self.entries.extend(entries);
        }
    }
}

fn cost(entry: &Entry) -> u64 {
    entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES
}

impl ReplicaSet {
    /// Schedules the entries up to a commit index for applying. The later this is called, the larger the batch.
    pub fn apply_through(&mut self, id: GroupId, commit: Index) {
        if let Some(replica) = self.running.get_mut(&id) {
            replica.queue.commit = commit;
            self.fetch(id);
        }
    }

    /// Suspends applying for a replica that has lost its state and the batches in progress. It keeps voting and storing entries until
    /// it gets a new state, from its leader or through [`Self::resume`]. Returns false if it cannot be suspended.
    pub fn suspend(&mut self, id: GroupId) -> bool {
        let is_intact =
            |replica: &&mut super::Running| !replica.damaged && !replica.witness && replica.install.is_none();
        let Some(queue) = self.running.get_mut(&id).filter(is_intact).map(|replica| &mut replica.queue)
        else {
            return false;
        };
        *queue = ApplyQueue {
            commit: queue.commit,
            reading: queue.reading,
            is_suspended: true,
            ..ApplyQueue::after(queue.applied)
        };
        true
    }

    /// Whether a suspended replica's log can be replayed onto a state at this index. That must also hold after a crash.
    pub fn can_resume(&self, id: GroupId, index: Index) -> bool {
        self.running.get(&id).is_some_and(|super::Running { queue, install, .. }| {
            queue.is_suspended && install.is_none() && (queue.applied..=queue.commit).contains(&index)
        })
    }

    /// Resumes applying once a suspended replica has a durable state again. Returns the input that tells the core.
    pub fn resume(&mut self, id: GroupId, index: Index) -> Input {
        if let Some(replica) = self.running.get_mut(&id) {
            replica.queue.skip_to(index);
            self.log.applied(id, index);
            self.fetch(id);
        }
        Input::Applied(index)
    }

    /// How many entries wait for the state machine.
    pub fn backlog(&self, id: GroupId) -> u64 {
        self.running
            .get(&id)
            .map_or(0, |replica| replica.queue.commit.0.saturating_sub(replica.queue.applied.0))
    }

    /// Committed entries that are loaded and not taken yet.
    pub fn unapplied(&self, id: GroupId) -> Option<&VecDeque<Entry>> {
        self.running.get(&id).map(|replica| &replica.queue.entries)
    }

    /// Up to `count` entries to apply next, and their cost in bytes.
    pub fn take_entries(&mut self, id: GroupId, count: usize) -> Option<(Vec<Entry>, u64)> {
        let replica = self.running.get_mut(&id)?;
        let queue = &mut replica.queue;
        queue.scheduled = false;
        if replica.install.is_some_and(|install| install.is_logged()) {
            return None;
        }
        let entries: Vec<_> = if count < queue.entries.len() {
            queue.entries.drain(..count).collect()
        } else {
            mem::take(&mut queue.entries).into()
        };
        let bytes = entries.iter().map(cost).sum();
        queue.batches.push_back((entries.last()?.index, bytes));
        Some((entries, bytes))
    }

    /// Records that the entries up to `index` are applied. Returns the input that tells the core.
    pub fn applied(&mut self, id: GroupId, index: Index) -> Input {
        if let Some(queue) = self.running.get_mut(&id).map(|replica| &mut replica.queue) {
            assert!(
                queue.applied < index && index <= queue.loaded,
                "{id}: entries are applied once, in order"
            );
            queue.applied = index;
            while let Some((_, bytes)) = queue.batches.pop_front_if(|(last, _)| *last <= index) {
                queue.bytes -= bytes;
            }
            self.log.applied(id, index);
            self.restore_when_idle(id);
            self.fetch(id);
        }
        Input::Applied(index)
    }

    fn fetch(&mut self, id: GroupId) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let (queue, window) = (&mut replica.queue, self.apply_window_bytes);
        // Installing a snapshot has already removed the unloaded entries from the log.
        let may_load = replica.install.is_none() && !queue.is_suspended;
        while may_load && queue.loaded < queue.commit && queue.reading.is_none() && queue.bytes < window {
            let first = queue.loaded.next();
            let last = queue.commit.min(Index(first.0 + window / ENTRY_OVERHEAD_BYTES));
            match self.log.entries(id, first, last, window) {
                Ok(entries) => {
                    assert!(!entries.is_empty(), "the log returns at least one entry");
                    queue.extend(entries);
                }
                Err(GatherError::OnDisk(plan)) => {
                    queue.reading = Some(DiskRead { first, flushes: self.writes.flushes });
                    self.directives.push_back(Directive::ReadEntries(Box::new(plan), ReadPurpose::Apply));
                }
                Err(GatherError::Gone | GatherError::Damaged) => {
                    return self.fail(id, ReplicaError::EntriesUnreadable(first));
                }
            }
        }
        if queue.loaded < queue.commit && self.log.cached_bytes() > CACHED_WINDOWS_MAX * window {
            self.log.applied(id, queue.commit);
        }
        if !queue.entries.is_empty() && !mem::replace(&mut queue.scheduled, true) {
            self.directives.push_back(Directive::Apply(id));
        }
    }

    pub(super) fn fetched(&mut self, id: GroupId, entries: Result<Vec<Entry>, ReadError>) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let queue = &mut replica.queue;
        let read = queue.reading.expect("a read was planned");
        let overtaken = replica.install.is_some() || queue.is_suspended || read.first != queue.loaded.next();
        match entries {
            _ if overtaken && !mutant!(OvertakenFetchApplied) => {}
            Ok(entries) => {
                queue.extend(entries);
                if mutant!(FetchSkipsNewCommits) {
                    queue.loaded = queue.commit;
                }
            }
            // A write may move entries to a new segment and delete the old one. Its receipt has their new locations.
            Err(ReadError::Gone) if read.flushes != self.writes.flushes => {}
            Err(ReadError::Gone) if self.writes.is_busy() => return self.writes.fetch_after.push(id),
            Err(_) => return self.fail(id, ReplicaError::EntriesUnreadable(read.first)),
        }
        self.resume_fetch(id);
    }

    pub(super) fn resume_fetch(&mut self, id: GroupId) {
        if let Some(replica) = self.running.get_mut(&id) {
            replica.queue.reading = None;
            self.fetch(id);
        }
    }
}
