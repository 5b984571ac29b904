//! Rows in memory: those that change, and those that are being written to a table.
//!
//! A state machine overwrites a few rows with every batch (the applied position, the session) and removes others soon
//! after it wrote them (outcomes that the client has acknowledged). Here such rows change in place, and what came and
//! went never reaches the disk.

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

/// A group's rows in memory, and where those on disk are.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) space: Space,
    pub(super) changed: Rows,
    /// Older than the changed ones: on their way to the disk.
    pub(super) leaving: Rows,
    /// Rows of it were in a damaged table: it can only end.
    pub(super) is_lost: bool,
}

impl Group {
    fn new(space: Space) -> Self {
        Self { space, changed: Rows::default(), leaving: Rows::default(), is_lost: false }
    }

    /// The value of a row that is in memory; `Some(None)`: it is removed.
    pub(super) fn value(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let row = self.changed.get(key).or_else(|| self.leaving.get(key))?;
        Some(row.value.map(Value::to_bytes))
    }
}

/// All rows, as of now.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) groups: BTreeMap<GroupKey, Group>,
    /// Where the disk says that groups are: it may still name ended ones.
    pub(super) named: BTreeMap<GroupKey, Space>,
    next_space: Space,
    /// Whether a group was ever lost.
    has_lost: bool,
    /// What is on disk.
    pub(super) version: Arc<Version>,
    changed_bytes: usize,
    leaving_bytes: usize,
    /// Counts the batches.
    pub(super) committed: u64,
    /// Batches up to this one are on disk.
    pub(super) durable: u64,
    /// The disk has no room: what is here waits.
    pub(super) full: bool,
    /// What is on disk is unknown: nothing more may be written.
    pub(super) failed: Option<Error>,
}

/// Rows to write to the disk together.
#[derive(Debug)]
pub(super) struct Leaving {
    /// By the space they go to.
    pub(super) rows: BTreeMap<Space, (GroupKey, Rows)>,
    /// Groups that are somewhere else than the disk says.
    pub(super) named: BTreeMap<GroupKey, Space>,
    /// Groups that are no more.
    pub(super) ended: BTreeSet<GroupKey>,
    pub(super) next_space: Space,
    /// They hold everything up to this batch.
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
            leaving_bytes: 0,
            committed: 0,
            durable: 0,
            full: false,
            failed: None,
        }
    }

    /// No group has been here, or behind it.
    pub(super) fn next_space(&self) -> Space {
        self.next_space
    }

    pub(super) fn bytes(&self) -> usize {
        self.changed_bytes + self.leaving_bytes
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

    /// Gives up groups whose rows on disk are damaged.
    pub(super) fn lose(&mut self, groups: &BTreeSet<GroupKey>) {
        self.has_lost = true;
        for key in groups {
            let damaged = self.named.remove(key);
            // One that has begun anew since needs nothing of them.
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

    /// Ends a group: its next row begins another one, in a space of its own.
    pub(super) fn end(&mut self, key: GroupKey) {
        if let Some(group) = self.groups.remove(&key) {
            self.changed_bytes -= group.changed.bytes();
            self.committed += 1;
        }
    }

    /// Takes what has changed, to be written to the disk. It stays readable here until [`Buffer::arrived`].
    pub(super) fn leave(&mut self) -> Option<Leaving> {
        assert!(self.leaving_bytes == 0, "what left before has arrived");
        if self.committed == self.durable {
            return None;
        }
        let mut rows = BTreeMap::new();
        for (&key, group) in &mut self.groups {
            if group.changed.bytes() > 0 {
                group.leaving = take(&mut group.changed);
                rows.insert(group.space, (key, group.leaving.clone()));
            }
        }
        self.leaving_bytes = take(&mut self.changed_bytes);
        let is_new =
            |(key, group): &(&GroupKey, &Group)| !group.is_lost && self.named.get(key) != Some(&group.space);
        let named = self.groups.iter().filter(is_new).map(|(&key, group)| (key, group.space)).insert_all();
        let ended = self.named.keys().filter(|key| !self.groups.contains_key(key)).copied().insert_all();
        Some(Leaving { rows, named, ended, next_space: self.next_space, committed: self.committed })
    }

    /// What left is on disk, in this version of it.
    pub(super) fn arrived(&mut self, leaving: &Leaving, version: Arc<Version>) {
        for (key, _) in leaving.rows.values() {
            if let Some(group) = self.groups.get_mut(key) {
                group.leaving = Rows::default();
            }
        }
        self.named.retain(|key, _| !leaving.ended.contains(key));
        self.named.extend(&leaving.named);
        self.leaving_bytes = 0;
        self.full = false;
        self.durable = leaving.committed;
        self.version = version;
    }
}
