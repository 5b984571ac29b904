//! The entry cache and log index on the driver's side: recent entries in memory, and the disk locations of older ones.
//!
//! A [`LogIndex`] sees each write twice. Once it is [submitted](LogIndex::submitted) its entries can be read, and once it is
//! [durable](LogIndex::written) they can be evicted. Each group caches a suffix of its log. When the caches together exceed the
//! budget, durable and applied entries are evicted, oldest first. Other entries stay, bounded by the engine's own limits.

use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::fmt;

use kotoba_consensus::raft::{GroupMap, Index, Position, TermRuns};

use super::{
    Damage, Entry, EntryIndex, GroupId, GroupWrite, Place, Recovery, SegmentNumber, WriteReceipt,
    repair::is_repair,
};

/// The memory overhead of a cached entry, in bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 64;
/// The minimum length of the eviction queue before stale items are pruned.
const EVICTION_QUEUE_MIN: usize = 1024;

/// Entries that were all in memory, in order.
pub type Gathered = Vec<Entry>;

/// One entry to be read from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedRead {
    /// The entry.
    pub position: Position,
    /// The segment that holds its record.
    pub segment: SegmentNumber,
    /// Where the record begins.
    pub offset: u32,
    /// Length of the payload in bytes.
    pub length: u32,
}

impl PlannedRead {
    /// `None` if the entry is not durable yet.
    pub(super) fn of(position: Position, place: Place) -> Option<Self> {
        let Place { segment, offset, length } = place;
        Some(Self { position, segment: segment?, offset, length })
    }
}

/// Entries that must be read from disk, by a [`LogReader`](super::LogReader) on a thread that may block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadPlan {
    /// The group.
    pub group: GroupId,
    /// The entries on disk, in order.
    pub reads: Vec<PlannedRead>,
    /// The cached entries that follow them.
    pub tail: Vec<Entry>,
}

/// Why entries cannot be returned from memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GatherError {
    /// Some must be read from disk.
    OnDisk(ReadPlan),
    /// The log does not hold these entries: they are purged, truncated, or of another term.
    Gone,
    /// Some of them are known to be damaged.
    Damaged,
}

impl fmt::Display for GatherError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OnDisk(_) => "the entries must be read from disk",
            Self::Gone => "the log does not hold these entries",
            Self::Damaged => "some of these entries are damaged",
        })
    }
}

impl core::error::Error for GatherError {}

/// The entry caches and indexes of all groups of a node.
#[derive(Clone, Debug, Default)]
pub struct LogIndex {
    groups: GroupMap<CachedLog>,
    cache_bytes_max: u64,
    cached_bytes: u64,
    /// The eviction queue, oldest first: the last index of each run of entries added to a cache.
    eviction_queue: VecDeque<(GroupId, Index)>,
    eviction_queue_max: usize,
}

/// One group's log.
#[derive(Clone, Debug)]
struct CachedLog {
    index: EntryIndex,
    /// The last entries of the log.
    cache: VecDeque<Entry>,
    applied: Index,
    unreadable: BTreeSet<Index>,
    damage: Option<Damage>,
}

impl LogIndex {
    /// An index that keeps about this many bytes of entries in memory.
    #[must_use]
    pub fn new(cache_bytes_max: u64) -> Self {
        Self { cache_bytes_max, ..Self::default() }
    }

    /// The index of a recovered log, with empty caches.
    #[must_use]
    pub fn of_recovery(recovery: &Recovery, cache_bytes_max: u64) -> Self {
        let groups = recovery.groups.iter().map(|(&id, group)| {
            let mut log = CachedLog::new();
            log.index = group.index.clone();
            log.unreadable.clone_from(&group.unreadable);
            log.damage = group.damage;
            (id, log)
        });
        Self { groups: groups.collect(), ..Self::new(cache_bytes_max) }
    }

    /// Records that a write was submitted to the writer. Its entries can be read from now on.
    pub fn submitted(&mut self, write: &GroupWrite) {
        if write.remove
            && let Some(gone) = self.groups.remove(&write.group)
        {
            self.cached_bytes -= gone.cache.iter().map(cost).sum::<u64>();
        }
        let adds_nothing = write.hard_state.is_none()
            && write.install.is_none()
            && write.truncate_from.is_none()
            && write.entries.is_empty()
            && write.purge.is_none();
        if adds_nothing {
            return;
        }
        let log = self.groups.get_or_insert_with(write.group, CachedLog::new);
        let mut freed = 0;
        if let Some(meta) = &write.install {
            freed += log.purge(meta.position);
        }
        if let Some(from) = write.truncate_from {
            freed += log.truncate(from);
        }
        // Repaired entries become readable only once they are durable.
        let added = if is_repair(write, log.index.last().index) { &[][..] } else { &write.entries };
        for entry in added {
            log.index.push(entry.term, Place { segment: None, offset: 0, length: length_of(entry) });
            self.cached_bytes += cost(entry);
        }
        log.cache.extend(added.iter().cloned());
        if let Some(meta) = &write.purge {
            freed += log.purge(meta.position);
        }
        self.cached_bytes -= freed;
        if let Some(last) = added.last() {
            self.enqueue_for_eviction(write.group, last.index);
        }
        self.evict();
    }

    /// Records that a write is durable.
    pub fn written(&mut self, receipt: &WriteReceipt) {
        for &(group, position, place) in &receipt.places {
            if let Some(log) = self.groups.get_mut(&group) {
                log.index.locate(position, place);
                if log.index.holds(position) {
                    log.unreadable.remove(&position.index);
                }
            }
        }
        self.evict();
    }

    /// Records that the state machine has applied a group's entries up to `index`.
    pub fn applied(&mut self, group: GroupId, index: Index) {
        if let Some(log) = self.groups.get_mut(&group) {
            log.applied = log.applied.max(index);
        }
        self.evict();
    }

    /// The last position of a group's log, or its base if it has no entries.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Option<Position> {
        self.groups.get(&group).map(|log| log.index.last())
    }

    /// The term of an entry, or of the log's base.
    #[must_use]
    pub fn term_at(&self, group: GroupId, index: Index) -> Option<kotoba_consensus::raft::Term> {
        self.groups.get(&group)?.index.term_at(index)
    }

    pub(super) fn index_of(&self, group: GroupId) -> Option<&EntryIndex> {
        self.groups.get(&group).map(|log| &log.index)
    }

    /// The size of the cached entries in bytes, including overhead.
    #[must_use]
    pub const fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// The entries from `first` to the end of `runs`, whose terms must be these.
    ///
    /// # Errors
    /// If the entries are not in memory, or the log has other terms there.
    pub fn gather(&self, group: GroupId, first: Index, runs: &TermRuns) -> Result<Gathered, GatherError> {
        let log = self.groups.get(&group).ok_or(GatherError::Gone)?;
        let last = runs.last().ok_or(GatherError::Gone)?;
        log.check_terms(first, runs)?;
        log.collect(group, first, last.index)
    }

    /// The longest prefix of `first..=last` with at most `bytes_max` payload bytes, but at least one entry.
    ///
    /// # Errors
    /// If they are not in memory, or not in the log.
    pub fn entries(
        &self,
        group: GroupId,
        first: Index,
        last: Index,
        bytes_max: u64,
    ) -> Result<Gathered, GatherError> {
        let log = self.groups.get(&group).ok_or(GatherError::Gone)?;
        if first <= log.index.base().index || last > log.index.last().index || first > last {
            return Err(GatherError::Gone);
        }
        let mut bytes = 0;
        let fitting = log.index.range(first, last).take_while(|(position, place)| {
            bytes += u64::from(place.length);
            position.index == first || bytes <= bytes_max
        });
        let last = fitting.last().map_or(first, |(position, _)| position.index);
        log.collect(group, first, last)
    }

    /// Adds a group's cached entries up to `last` to the eviction queue.
    fn enqueue_for_eviction(&mut self, group: GroupId, last: Index) {
        match self.eviction_queue.back_mut() {
            Some(piece) if piece.0 == group => piece.1 = last,
            _ => self.eviction_queue.push_back((group, last)),
        }
        if self.eviction_queue.len() >= self.eviction_queue_max {
            // Purging does not update the queue, so prune the items that are no longer cached.
            let groups = &self.groups;
            self.eviction_queue.retain(|(group, last)| {
                let first = groups.get(group).and_then(|log| log.cache.front());
                first.is_some_and(|entry| entry.index <= *last)
            });
            self.eviction_queue_max = 2 * self.eviction_queue.len() + EVICTION_QUEUE_MIN;
        }
    }

    /// Evicts durable and applied entries, oldest first, until the caches fit the budget.
    fn evict(&mut self) {
        for _ in 0..self.eviction_queue.len() {
            if self.cached_bytes <= self.cache_bytes_max {
                return;
            }
            let Some((group, last)) = self.eviction_queue.pop_front() else { return };
            let Some(log) = self.groups.get_mut(&group) else { continue };
            self.cached_bytes -= log.evict(last);
            if log.cache.front().is_some_and(|entry| entry.index <= last) {
                self.eviction_queue.push_back((group, last));
            }
        }
    }
}

impl CachedLog {
    fn new() -> Self {
        Self {
            index: EntryIndex::new(Position::ZERO),
            cache: VecDeque::new(),
            applied: Index::ZERO,
            unreadable: BTreeSet::new(),
            damage: None,
        }
    }

    fn purge(&mut self, to: Position) -> u64 {
        self.index.purge(to);
        self.unreadable.retain(|&index| index > to.index);
        // Entries covered by a snapshot count as applied.
        self.applied = self.applied.max(to.index);
        self.drop_front(|entry| entry.index <= to.index)
    }

    fn truncate(&mut self, from: Index) -> u64 {
        self.index.truncate(if mutant!(IndexTruncationOffByOne) { from.next() } else { from });
        self.unreadable.retain(|&index| index < from);
        let mut freed = 0;
        while let Some(entry) =
            self.cache.pop_back_if(|entry| entry.index >= from && !mutant!(TruncatedEntriesStayCached))
        {
            freed += cost(&entry);
        }
        freed
    }

    fn evict(&mut self, last: Index) -> u64 {
        let (index, applied) = (&self.index, self.applied);
        let mut freed = 0;
        while let Some(entry) = self.cache.pop_front_if(|entry| {
            let durable = index.place(entry.index).is_some_and(|place| place.segment.is_some());
            entry.index <= last && entry.index <= applied && durable
        }) {
            freed += cost(&entry);
        }
        freed
    }

    fn drop_front(&mut self, gone: impl Fn(&Entry) -> bool) -> u64 {
        let mut freed = 0;
        while let Some(entry) = self.cache.pop_front_if(|entry| gone(entry)) {
            freed += cost(&entry);
        }
        freed
    }

    /// Whether the log has entries of these terms from `first` on.
    fn check_terms(&self, first: Index, runs: &TermRuns) -> Result<(), GatherError> {
        let mut from = first;
        for run in runs.as_slice() {
            if from <= self.index.base().index || run.index < from {
                return Err(GatherError::Gone);
            }
            // Terms never decrease along a log, so matching both ends of a run matches all of it.
            let ends = [self.index.term_at(from), self.index.term_at(run.index)];
            if ends != [Some(run.term), Some(run.term)] && !mutant!(EntryFetchIgnoresTerms) {
                return Err(GatherError::Gone);
            }
            from = run.index.next();
        }
        Ok(())
    }

    fn collect(&self, group: GroupId, first: Index, last: Index) -> Result<Gathered, GatherError> {
        if self.unreadable.range(first..=last).next().is_some() {
            return Err(GatherError::Damaged);
        }
        let cached_from = self.cache.front().map_or(self.index.last().index.next(), |entry| entry.index);
        let skip = usize::try_from(first.0.saturating_sub(cached_from.0)).unwrap_or(usize::MAX);
        let cached = self.cache.range(skip.min(self.cache.len())..).take_while(|entry| entry.index <= last);
        let tail: Vec<_> = cached.cloned().collect();
        if first >= cached_from {
            return Ok(tail);
        }
        let on_disk = self.index.range(first, last.min(Index(cached_from.0 - 1)));
        let reads = on_disk.map(|(position, place)| PlannedRead::of(position, place)).collect();
        match reads {
            Some(reads) => Err(GatherError::OnDisk(ReadPlan { group, reads, tail })),
            // Neither in memory nor on disk: only a damaged log has such entries.
            None => Err(if self.damage.is_some() { GatherError::Damaged } else { GatherError::Gone }),
        }
    }
}

fn cost(entry: &Entry) -> u64 {
    entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES
}

fn length_of(entry: &Entry) -> u32 {
    u32::try_from(entry.payload.len()).unwrap_or(u32::MAX)
}
