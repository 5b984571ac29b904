//! The write buffer: each group's active memtable, and the immutable one that is being flushed.
//!
//! A state machine overwrites a few rows with every batch (the applied position, the session) and removes others soon after
//! writing them (outcomes that the client has acknowledged). Here such rows change in place, and a row deleted before its flush
//! never reaches the disk.

use std::{collections::BTreeMap, mem::take, sync::Arc};

use bytes::Bytes;
use kotoba_base::InsertAll as _;

use super::{
    Error,
    key::GroupKey,
    manifest::Incarnation,
    row::{Row, Value},
    rows::Rows,
    version::Version,
};

/// Rows of a batch that go to the memtables together. Sorting so few allocates nothing.
const ROWS_AT_ONCE: usize = 64;

/// A group's memtables.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    /// The manifest's runs count only if they are of this incarnation.
    pub(super) incarnation: Incarnation,
    pub(super) changed: Rows,
    /// The immutable memtable that is being flushed. It is older than `changed`.
    pub(super) flushing: Rows,
    /// The group whose runs the next flush gives to this one.
    source: Option<GroupKey>,
}

impl Group {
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
    /// All groups that exist, with their changed rows.
    pub(super) groups: BTreeMap<GroupKey, (Incarnation, Rows)>,
    /// Each source with its new clone.
    pub(super) clones: Vec<(GroupKey, GroupKey)>,
    /// The flush covers all batches up to this one.
    committed: u64,
}

impl Buffer {
    pub(super) fn new(version: Arc<Version>) -> Self {
        let groups = version.manifest.groups.iter();
        Self {
            groups: groups
                .map(|(&key, runs)| {
                    (key, Group { incarnation: runs.incarnation.clone(), ..Group::default() })
                })
                .insert_all(),
            version,
            changed_bytes: 0,
            flushing_bytes: 0,
            committed: 0,
            durable: 0,
            full: false,
            failed: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.changed_bytes + self.flushing_bytes
    }

    pub(super) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// The most runs that an intact group has in one family.
    pub(super) fn runs_max(&self) -> usize {
        let intact = self.groups.iter().filter(|(_, group)| !group.incarnation.is_damaged());
        let groups = intact.filter_map(|(&key, group)| self.version.runs_of(key, &group.incarnation));
        groups.flat_map(|group| group.families.values()).map(Vec::len).max().unwrap_or(0)
    }

    /// Fails if the store has failed, or one of these rows belongs to a damaged group.
    pub(super) fn check<'r>(&self, changes: impl Iterator<Item = Row<'r>>) -> Result<(), Error> {
        self.failed.clone().map_or(Ok(()), Err)?;
        let mut last = None;
        let keys =
            changes.map(|change| GroupKey::of(change.key)).filter(|key| last.replace(*key) != Some(*key));
        keys.filter_map(|key| self.groups.get(&key)).try_for_each(|group| group.incarnation.check())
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
            let group = self.groups.entry(key).or_default();
            let before = group.changed.bytes();
            group.changed.apply(&mut rows[..count]);
            self.changed_bytes = self.changed_bytes + group.changed.bytes() - before;
        }
        self.committed += 1;
    }

    /// Drops a group. Its next row begins a new incarnation.
    pub(super) fn end(&mut self, key: GroupKey) {
        if let Some(group) = self.groups.remove(&key) {
            self.changed_bytes -= group.changed.bytes();
            self.committed += 1;
        }
    }

    /// Begins a new incarnation of a group, which is empty until the next flush.
    pub(super) fn begin_clone(&mut self, source: GroupKey, clone: GroupKey) -> Incarnation {
        let incarnation = Incarnation::default();
        incarnation.set_prepared_below(u64::MAX);
        self.end(clone);
        self.groups.insert(
            clone,
            Group { incarnation: incarnation.clone(), source: Some(source), ..Group::default() },
        );
        self.committed += 1;
        incarnation
    }

    /// Freezes the active memtables for a flush. Their rows stay readable until [`Buffer::finish_flush`].
    pub(super) fn begin_flush(&mut self) -> Option<Flush> {
        assert!(self.flushing_bytes == 0, "the previous flush has finished");
        if self.committed == self.durable {
            return None;
        }
        let freeze = |(&key, group): (&GroupKey, &mut Group)| {
            if group.changed.bytes() > 0 {
                group.flushing = take(&mut group.changed);
            }
            (key, (group.incarnation.clone(), group.flushing.clone()))
        };
        self.flushing_bytes = take(&mut self.changed_bytes);
        let clones =
            self.groups.iter_mut().filter_map(|(&key, group)| Some((group.source.take()?, key))).collect();
        Some(Flush {
            groups: self.groups.iter_mut().map(freeze).insert_all(),
            clones,
            committed: self.committed,
        })
    }

    /// Completes a flush, whose rows are now in the version.
    pub(super) fn finish_flush(&mut self, flush: &Flush) {
        for group in self.groups.values_mut().filter(|group| group.flushing.bytes() > 0) {
            group.flushing = Rows::default();
        }
        self.flushing_bytes = 0;
        self.full = false;
        self.durable = if mutant!(FlushReportsLaterBatches) { self.committed } else { flush.committed };
    }
}
