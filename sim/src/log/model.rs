//! The reference log: each group's state, with all its entries in memory.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_db_cluster::{
    raft::{GroupId, HardState, Index, Position, SnapshotMeta},
    storage::wal::{Entry, GroupWrite},
};

#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    pub(super) hard_state: HardState,
    pub(super) start: SnapshotMeta,
    pub(super) entries: Vec<Entry>,
    /// Entries whose payloads the disk has lost.
    pub(super) lost: BTreeSet<Index>,
    /// The log has reported worse damage, so the other fields mean nothing.
    pub(super) is_damaged: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model(pub(super) BTreeMap<GroupId, Group>);

impl Group {
    pub(super) fn last(&self) -> Position {
        self.entries.last().map_or(self.start.position, Entry::position)
    }

    pub(super) fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.index == index)
    }

    fn retain(&mut self, is_kept: impl Fn(Index) -> bool) {
        self.entries.retain(|entry| is_kept(entry.index));
        self.lost.retain(|index| is_kept(*index));
    }

    fn begin_at(&mut self, meta: &SnapshotMeta) {
        self.retain(|index| index > meta.position.index);
        self.start = meta.clone();
    }
}

impl Model {
    pub(super) fn apply(&mut self, write: &GroupWrite) {
        if write.remove {
            self.0.remove(&write.group);
            if write.hard_state.is_none() {
                return;
            }
        }
        let group = self.0.entry(write.group).or_default();
        group.hard_state = write.hard_state.unwrap_or(group.hard_state);
        write.install.iter().for_each(|meta| group.begin_at(meta));
        write.truncate_from.iter().for_each(|from| group.retain(|index| index < *from));
        for entry in &write.entries {
            if !group.lost.remove(&entry.index) {
                group.entries.push(entry.clone());
            }
        }
        write.purge.iter().for_each(|meta| group.begin_at(meta));
    }

    pub(super) fn with(mut self, writes: &[GroupWrite]) -> Self {
        writes.iter().for_each(|write| self.apply(write));
        self
    }
}
