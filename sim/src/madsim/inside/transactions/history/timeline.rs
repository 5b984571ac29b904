//! The reference history: every change, from which each snapshot follows.

use std::collections::BTreeMap;

use kotoba_db_cluster::query::Value;

use super::require;
use crate::check::Verdict;

/// A relationship's type, start and end.
pub(super) type Link = Option<[String; 3]>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entity {
    pub(super) link: Link,
    /// As the feed's `after` has them.
    pub(super) contents: Value,
}

/// The live entities, by element id.
pub(super) type Graph = BTreeMap<String, Entity>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Change {
    pub(super) timestamp: i64,
    /// `None`: it is older than feature level 10.
    pub(super) commit: Option<String>,
    pub(super) id: String,
    /// `None`: a relationship has ended with its node, without a version.
    pub(super) operation: Option<String>,
    pub(super) link: Link,
    pub(super) before: Value,
    pub(super) after: Value,
}

#[derive(Debug, Default)]
pub(super) struct Timeline {
    pub(super) changes: Vec<Change>,
    /// All changes below this timestamp are known.
    pub(super) end: i64,
    pub(super) numeric_ids: BTreeMap<String, Value>,
    /// For each relationship that a revert has created, the id of its first incarnation.
    pub(super) origins: BTreeMap<String, String>,
    /// For each entity whose history was erased, the timestamp of its last deletion before that.
    erased_deletions: BTreeMap<String, i64>,
}

pub(super) fn touches(link: &Link, node: &str) -> bool {
    link.as_ref().is_some_and(|[_, ends @ ..]| ends.iter().any(|end| end == node))
}

/// The first entity in which two graphs differ.
pub(super) fn difference(found: &Graph, expected: &Graph) -> Option<String> {
    let id = found.keys().chain(expected.keys()).find(|id| found.get(*id) != expected.get(*id))?;
    Some(format!("{id} is {:?}, not {:?}", found.get(id), expected.get(id)))
}

impl Change {
    pub(super) fn is_erasure(&self) -> bool {
        self.operation.as_deref() == Some("erase")
    }
}

impl Timeline {
    pub(super) fn at(&self, timestamp: i64) -> Graph {
        let mut graph = Graph::new();
        for Change { id, link, after, .. } in
            self.changes.iter().filter(|change| change.timestamp < timestamp)
        {
            graph.remove(id);
            if *after != Value::Null {
                graph.insert(id.clone(), Entity { link: link.clone(), contents: after.clone() });
            }
        }
        let has_ends = |entity: &Entity| {
            entity.link.iter().all(|link| link[1..].iter().all(|end| graph.contains_key(end)))
        };
        graph.iter().filter(|(_, entity)| has_ends(entity)).map(|(id, it)| (id.clone(), it.clone())).collect()
    }

    pub(super) fn present(&self) -> Graph {
        self.at(self.end)
    }

    pub(super) fn origin<'t>(&'t self, id: &'t str) -> &'t str {
        self.origins.get(id).map_or(id, String::as_str)
    }

    /// A graph in which each relationship has the id of its first incarnation.
    pub(super) fn by_origin(&self, graph: Graph) -> Graph {
        graph.into_iter().map(|(id, entity)| (self.origin(&id).to_owned(), entity)).collect()
    }

    pub(super) fn versions(&self, id: &str) -> Vec<&Change> {
        self.changes.iter().filter(|change| change.id == id && change.operation.is_some()).collect()
    }

    /// Whether the feed has a change. It leaves out the live versions of a node's relationships from before a deletion that
    /// was erased since: no snapshot has them, and a consumer might never see their end.
    pub(super) fn is_in_feed(&self, change: &Change) -> bool {
        let has_ended = |(node, deleted_at): (&String, &i64)| {
            change.after != Value::Null && change.timestamp < *deleted_at && touches(&change.link, node)
        };
        change.operation.is_some() && !self.erased_deletions.iter().any(has_ended)
    }

    /// Appends the feed up to `end`. Each change must continue its entity's last.
    pub(super) fn extend(&mut self, changes: Vec<Change>, end: i64) -> Verdict {
        for change in changes {
            let Change { timestamp, ref commit, ref id, ref before, ref after, .. } = change;
            if change.is_erasure() {
                self.changes.retain(|earlier| earlier.id != *id);
            }
            // Once its node's tombstone is purged, a relationship that has ended with it can be created again.
            let counts =
                |last: &&Change| last.id == *id && (last.operation.is_some() || *before == Value::Null);
            let held = self.changes.iter().rfind(counts).map_or(Value::Null, |last| last.after.clone());
            let operation = match (&held, after) {
                (Value::Null, Value::Null) => "erase",
                (Value::Null, _) => "create",
                (_, Value::Null) => "delete",
                _ => "update",
            };
            let is_in_order = (self.end..end).contains(&timestamp)
                && self.changes.last().is_none_or(|last| last.timestamp <= timestamp);
            require(
                is_in_order && *before == held && change.operation.as_deref() == Some(operation),
                || format!("the feed from {} to {end} has {change:?}, after {held:?}", self.end),
            )?;
            if *after == Value::Null {
                let ended = self.at(i64::MAX).into_iter().filter(|(_, entity)| touches(&entity.link, id));
                self.changes.extend(ended.map(|(id, Entity { link, contents })| Change {
                    timestamp,
                    commit: commit.clone(),
                    id,
                    operation: None,
                    link,
                    before: contents,
                    after: Value::Null,
                }));
            }
            self.changes.push(change);
        }
        self.end = end;
        Ok(())
    }

    /// Keeps only an entity's last version.
    pub(super) fn erase_history(&mut self, id: &str) {
        let versions = self.versions(id);
        let count = versions.len();
        let deleted_at = versions.iter().rfind(|change| change.after == Value::Null).map(|it| it.timestamp);
        self.erased_deletions.extend(deleted_at.map(|timestamp| (id.to_owned(), timestamp)));
        let mut seen = 0;
        self.changes.retain_mut(|change| {
            let is_version = change.id == id && change.operation.is_some();
            seen += usize::from(is_version);
            if is_version && seen == count && count > 1 {
                (change.operation, change.before) = (Some("erase".to_owned()), Value::Null);
            }
            !is_version || seen == count
        });
    }
}
