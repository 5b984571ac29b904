//! What a tenant has asked for: its subgraph now, its commits, and its earlier snapshots.

use std::collections::{BTreeMap, BTreeSet};

use crate::serial::graph::Id;

/// A node, or with its ends a relationship.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) ends: Option<[Id; 2]>,
    /// No two writes of an item set the same text.
    pub(super) text: String,
}

pub(super) type Items = BTreeMap<Id, Item>;

/// The states of an item before and after a commit.
type Change = [Option<Item>; 2];

#[derive(Clone, Debug)]
pub(super) struct Commit {
    pub(super) name: String,
    pub(super) timestamp: i64,
    changes: BTreeMap<Id, Change>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) items: Items,
    /// Those that a revert can still name.
    pub(super) commits: Vec<Commit>,
    /// By their timestamps. At most one commit lies between two of them.
    pub(super) snapshots: BTreeMap<i64, Items>,
    /// Erased nodes, each with a timestamp after its erasure.
    pub(super) erased: BTreeMap<Id, i64>,
    /// Nodes whose history alone is erased.
    truncated: BTreeSet<Id>,
}

fn involves(id: Id, item: &Item, is_named: impl Fn(Id) -> bool) -> bool {
    item.ends.into_iter().flatten().chain([id]).any(is_named)
}

/// The items without one, and without its relationships.
pub(super) fn without(items: &Items, gone: Id) -> Items {
    let mut items = items.clone();
    items.retain(|id, item| !involves(*id, item, |id| id == gone));
    items
}

impl Commit {
    fn involves(&self, is_named: impl Fn(Id) -> bool) -> bool {
        self.changes.iter().any(|(id, states)| states.iter().flatten().any(|it| involves(*id, it, &is_named)))
    }

    /// The items after its revert. `None`: a later change is in the way.
    pub(super) fn reverted(&self, items: &Items) -> Option<Items> {
        let mut items = items.clone();
        for (id, [before, after]) in &self.changes {
            let now = items.remove(id);
            if now != *before && now != *after {
                return None;
            }
            items.extend(before.clone().map(|item| (*id, item)));
        }
        let has_ends = |item: &Item| item.ends.iter().flatten().all(|end| items.contains_key(end));
        items.values().all(has_ends).then_some(items)
    }
}

impl Model {
    /// The timestamp of the last snapshot.
    pub(super) fn timestamp(&self) -> i64 {
        self.snapshots.keys().next_back().copied().unwrap_or_default()
    }

    /// Records a snapshot, and the name and timestamp of the commit that led to it.
    pub(super) fn advance(&mut self, timestamp: i64, items: Items, commit: Option<(String, i64)>) {
        let states = |id: &Id| (*id, [self.items.get(id).cloned(), items.get(id).cloned()]);
        let changes = self.items.keys().chain(items.keys()).map(states).filter(|(_, [old, new])| old != new);
        let commit = commit.map(|(name, timestamp)| Commit { name, timestamp, changes: changes.collect() });
        self.commits.extend(commit.filter(|commit| !commit.involves(|id| self.truncated.contains(&id))));
        self.snapshots.insert(timestamp, items.clone());
        self.items = items;
    }

    /// Notes an erasure that was complete at the last snapshot. A revert must then skip the node, and undo the rest.
    pub(super) fn erase(&mut self, node: Id) {
        self.erased.insert(node, self.timestamp());
        for Commit { changes, .. } in &mut self.commits {
            changes
                .retain(|id, states| !states.iter().flatten().any(|it| involves(*id, it, |id| id == node)));
        }
        self.commits.retain(|commit| !commit.changes.is_empty());
    }

    /// Notes an erasure of a node's history. A late duplicate may repeat it at any time, so its past is unknown from now on.
    pub(super) fn truncate(&mut self, node: Id) {
        self.truncated.insert(node);
        self.commits.retain(|commit| !commit.involves(|id| id == node));
    }

    /// Compares a past state with the snapshots around its timestamp. It was copied or read at `taken`, or later.
    pub(super) fn check_past(&self, found: &Items, timestamp: i64, taken: i64) -> Result<(), String> {
        if let Some(id) = found.keys().find(|id| self.erased.get(id).is_some_and(|done| *done <= taken)) {
            return Err(format!("the erased node {id} is in {found:?}"));
        }
        let unerased = |items: &Items| {
            let is_erased = |id| self.erased.contains_key(&id) || self.truncated.contains(&id);
            let mut items = items.clone();
            items.retain(|id, item| !involves(*id, item, is_erased));
            items
        };
        let before = self.snapshots.range(..=timestamp).next_back().map(|(_, items)| unerased(items));
        let after = self.snapshots.range(timestamp..).next().map(|(_, items)| unerased(items));
        let (found, before) = (unerased(found), before.unwrap_or_default());
        if found == before || Some(&found) == after.as_ref() {
            return Ok(());
        }
        Err(format!("timestamp {timestamp} has {found:?}, between {before:?} and {after:?}"))
    }
}
