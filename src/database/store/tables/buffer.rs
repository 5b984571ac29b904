//! The write buffer: each group's active memtable, and the immutable one that is being flushed.
//!
//! A state machine overwrites a few rows with every batch (the applied position, the session) and removes others soon after
//! writing them (outcomes that the client has acknowledged). Here such rows change in place, and a row deleted before its flush
//! never reaches the disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use bytes::Bytes;

use kotoba_base::InsertAll as _;

use super::{
    Error, GroupKey, Space,
    row::{Row, Value},
    rows::Rows,
    tree::Version,
};

/// Rows of a batch that go to the memtables together. Sorting so few allocates nothing.
const ROWS_AT_ONCE: usize = 64;

/// A group's memtables, and the space that holds its rows on disk.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) space: Space,
    pub(super) changed: Rows,
    /// The immutable memtable that is being flushed. It is older than `changed`.
    pub(super) flushing: Rows,
    /// The group had rows in a damaged table, and can only be dropped.
    pub(super) is_lost: bool,
}

impl Group {
    fn new(space: Space) -> Self {
        Self { space, changed: Rows::default(), flushing: Rows::default(), is_lost: false }
    }

    /// Looks a key up in the memtables. `Some(None)` is a tombstone.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let row = self.changed.get(key).or_else(|| self.flushing.get(key))?;
        Some(row.value.map(Value::to_bytes))
    }
}

/// The store's current state: the memtables and the version of the tables.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) groups: BTreeMap<GroupKey, Group>,
    /// Each group's space as recorded on disk. It may still include dropped groups.
    pub(super) named: BTreeMap<GroupKey, Space>,
    next_space: Space,
    /// Whether a group was ever lost.
    has_lost: bool,
    /// The current version of the tables.
    pub(super) version: Arc<Version>,
    changed_bytes: usize,
    flushing_bytes: usize,
    /// Counts the batches.
    pub(super) committed: u64,
    /// Batches up to this one are on disk.
    pub(super) durable: u64,
    /// The disk is full, so the buffered rows cannot be flushed yet.
    pub(super) full: bool,
    /// What is on disk is unknown: nothing more may be written.
    pub(super) failed: Option<Error>,
}

/// The contents of one flush.
#[derive(Debug)]
pub(super) struct Flush {
    /// The rows, by destination space.
    pub(super) rows: BTreeMap<Space, (GroupKey, Rows)>,
    /// Groups whose space differs from the one recorded on disk.
    pub(super) named: BTreeMap<GroupKey, Space>,
    /// Groups that were dropped.
    pub(super) ended: BTreeSet<GroupKey>,
    pub(super) next_space: Space,
    /// The flush covers all batches up to this one.
    committed: u64,
}

impl Buffer {
    pub(super) fn new(spaces: BTreeMap<GroupKey, Space>, next_space: Space, version: Arc<Version>) -> Self {
        Self {
            groups: spaces.iter().map(|(&key, &space)| (key, Group::new(space))).insert_all(),
            named: spaces,
            next_space,
            has_lost: false,
            version,
            changed_bytes: 0,
            flushing_bytes: 0,
            committed: 0,
            durable: 0,
            full: false,
            failed: None,
        }
    }

    /// The first space that has never been allocated.
    pub(super) fn next_space(&self) -> Space {
        self.next_space
    }

    pub(super) fn bytes(&self) -> usize {
        self.changed_bytes + self.flushing_bytes
    }

    pub(super) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Whether one of these rows belongs to a group that is lost.
    pub(super) fn is_lost<'r>(&self, mut changes: impl Iterator<Item = Row<'r>>) -> bool {
        self.has_lost
            && changes
                .any(|change| self.groups.get(&GroupKey::of(change.key)).is_some_and(|group| group.is_lost))
    }

    /// Marks groups whose rows on disk are damaged as lost.
    pub(super) fn lose(&mut self, groups: &BTreeSet<GroupKey>) {
        self.has_lost = true;
        for key in groups {
            let damaged = self.named.remove(key);
            // A group that was recreated since does not need those rows.
            if let Some(group) = self.groups.get_mut(key).filter(|group| Some(group.space) == damaged) {
                self.changed_bytes -= group.changed.bytes();
                *group = Group { is_lost: true, ..Group::new(group.space) };
            }
        }
    }

    pub(super) fn commit<'r>(&mut self, changes: impl Iterator<Item = Row<'r>>) {
        let mut changes = changes.peekable();
        let mut rows = [Row { key: &[], value: None, fresh: false }; ROWS_AT_ONCE];
        while let Some(key) = changes.peek().map(|change| GroupKey::of(change.key)) {
            let mut count = 0;
            while count < ROWS_AT_ONCE
                && let Some(change) = changes.next_if(|change| GroupKey::of(change.key) == key)
            {
                rows[count] = Row { key: key.strip(change.key), ..change };
                count += 1;
            }
            let group = self.groups.entry(key).or_insert_with(|| {
                let space = self.next_space;
                self.next_space = space.next();
                Group::new(space)
            });
            let before = group.changed.bytes();
            group.changed.apply(&mut rows[..count]);
            self.changed_bytes = self.changed_bytes + group.changed.bytes() - before;
        }
        self.committed += 1;
    }

    /// Drops a group. Its next row recreates it in a new space.
    pub(super) fn end(&mut self, key: GroupKey) {
        if let Some(group) = self.groups.remove(&key) {
            self.changed_bytes -= group.changed.bytes();
            self.committed += 1;
        }
    }

    /// Freezes the active memtables for a flush. Their rows stay readable until [`Buffer::finish_flush`].
    pub(super) fn begin_flush(&mut self) -> Option<Flush> {
        assert!(self.flushing_bytes == 0, "the previous flush has finished");
        if self.committed == self.durable {
            return None;
        }
        let mut rows = BTreeMap::new();
        for (&key, group) in &mut self.groups {
            if group.changed.bytes() > 0 {
                group.flushing = take(&mut group.changed);
                rows.insert(group.space, (key, group.flushing.clone()));
            }
        }
        self.flushing_bytes = take(&mut self.changed_bytes);
        let is_new = |(key, group): &(&GroupKey, &Group)| {
            !group.is_lost
                && self
                    .named
                    .get(key)
                    .is_none_or(|space| *space != group.space && !mutant!(RecreatedGroupKeepsSpace))
        };
        let named = self.groups.iter().filter(is_new).map(|(&key, group)| (key, group.space)).insert_all();
        let ended = self.named.keys().filter(|key| !self.groups.contains_key(key)).copied().insert_all();
        Some(Flush { rows, named, ended, next_space: self.next_space, committed: self.committed })
    }

    /// Completes a flush, whose rows are now in `version`.
    pub(super) fn finish_flush(&mut self, flush: &Flush, version: Arc<Version>) {
        for (key, _) in flush.rows.values() {
            if let Some(group) = self.groups.get_mut(key) {
                group.flushing = Rows::default();
            }
        }
        self.named.retain(|key, _| !flush.ended.contains(key));
        self.named.extend(&flush.named);
        self.flushing_bytes = 0;
        self.full = false;
        self.durable = if mutant!(FlushReportsLaterBatches) { self.committed } else { flush.committed };
        self.version = version;
    }
}
