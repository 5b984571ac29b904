//! The write set: a transaction's uncommitted changes, which only its own reads see.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{Hash as _, Hasher as _},
    sync::Arc,
};

use bytes::Bytes;
use kotoba_base::hashed::{Fixed, HashMap};
use kotoba_graph::{
    BlockContents,
    mvcc::{Found, Identity},
    numeric_id,
};
use kotoba_query::{
    Direction, Error, Failure, Node, NodeFilter, NodeId, Pool, Relationship, RelationshipId, Same, Share,
    Value,
};
use kotoba_txn::Timestamp;

use crate::{
    replay::EntityKeys,
    values::{self, node_bytes, relationship_bytes},
};

/// Entities whose base versions are kept in case a write needs them. Others are read again on demand.
const BASES_MAX: usize = 1 << 22;
/// Bytes of a base version in its hash table.
const BASE_BYTES: usize = 192;
/// The overhead of a change in bytes, including its base version.
const CHANGE_BYTES: usize = 384;

/// The version of an entity that a transaction has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    pub(crate) version: Identity,
    pub(crate) generation: u64,
    pub(crate) deleted: bool,
}

impl From<&Found> for Base {
    fn from(found: &Found) -> Self {
        Self { version: found.version, generation: found.generation, deleted: found.deleted }
    }
}

/// An entity that was changed, created or deleted.
#[derive(Clone, Debug)]
pub(crate) struct Changed<T> {
    /// The entity's first block, if this transaction has created it.
    pub(crate) first: Option<Bytes>,
    /// Whether the entity still equals its first block.
    pub(crate) is_first: bool,
    /// The current value. `None`: deleted.
    pub(crate) now: Option<Arc<T>>,
    /// An edge's endpoints and type.
    pub(crate) place: Option<EdgePlace>,
}

/// An edge's endpoints and type, which locate its row and its links in a projection.
#[derive(Clone, Debug)]
pub(crate) struct EdgePlace {
    pub(crate) source: Identity,
    pub(crate) target: Identity,
    pub(crate) kind: Arc<str>,
}

impl EdgePlace {
    fn of(edge: &Relationship) -> Self {
        Self { source: edge.start.0, target: edge.end.0, kind: Arc::clone(&edge.kind) }
    }
}

/// All changes of a transaction.
#[derive(Debug)]
pub struct WriteSet {
    pub(crate) nodes: BTreeMap<Identity, Changed<Node>>,
    pub(crate) edges: BTreeMap<Identity, Changed<Relationship>>,
    /// New edges by their endpoints.
    touching: BTreeMap<Identity, BTreeSet<Identity>>,
    /// The live nodes of `nodes` by the hashes of their values, for the properties that were used in seeks.
    by_value: BTreeMap<Arc<str>, BTreeSet<(u64, Identity)>>,
    /// The live nodes of `nodes` by label, for the labels that were scanned.
    by_label: BTreeMap<Arc<str>, BTreeSet<Identity>>,
    /// New entities by numeric id, including those that a rollback has removed. Built for the first seek.
    by_numeric_id: Option<HashMap<i64, Identity>>,
    bases: HashMap<Identity, Base>,
    bases_max: usize,
    /// The stored nulls of bases. Statements do not see them, and the next version keeps them.
    nulls: HashMap<Identity, Vec<String>>,
    /// The place of each edge that was read.
    places: HashMap<Identity, EdgePlace>,
    memory: Share,
    /// Bytes that the share does not count yet.
    grown: usize,
    /// Nodes that were deleted while they had relationships, which the transaction has yet to delete.
    pub(crate) pending_deletes: BTreeSet<NodeId>,
    /// Deleted entities that a revert has given their next generation.
    revived: BTreeSet<Identity>,
    savepoint: Option<Savepoint>,
    /// The entities that were written since the fork of the projection was updated. `None`: the fork has to begin anew.
    journal: Option<BTreeSet<Identity>>,
    /// A write may differ from its base in nothing but stored nulls.
    pub(crate) has_restored_nulls: bool,
    pub(crate) keys: EntityKeys,
    /// The entities that were created since a statement checked uniqueness. `None`: none has.
    unchecked: Option<BTreeSet<Identity>>,
    /// The catalogue version and the timestamp of a statement's check of uniqueness, and its entities. Any write ends it.
    pub(crate) checked: Option<((u64, Timestamp), BTreeSet<Identity>)>,
}

/// The undo log since a savepoint: the entries that were replaced, oldest first.
#[derive(Debug, Default)]
struct Savepoint {
    nodes: Vec<(NodeId, Option<Changed<Node>>)>,
    edges: Vec<(RelationshipId, Option<Changed<Relationship>>)>,
    /// Copied when a statement first asks for the set.
    pending_deletes: Option<BTreeSet<NodeId>>,
    used_keys: usize,
}

impl WriteSet {
    pub(crate) fn new(pool: Pool, bytes_max: usize) -> Self {
        Self {
            nodes: BTreeMap::new(),
            edges: BTreeMap::new(),
            touching: BTreeMap::new(),
            by_value: BTreeMap::new(),
            by_label: BTreeMap::new(),
            by_numeric_id: None,
            bases: HashMap::default(),
            nulls: HashMap::default(),
            places: HashMap::default(),
            memory: Share::new(pool, "a transaction", bytes_max),
            grown: 0,
            pending_deletes: BTreeSet::new(),
            revived: BTreeSet::new(),
            savepoint: None,
            journal: None,
            has_restored_nulls: false,
            keys: EntityKeys::default(),
            unchecked: None,
            checked: None,
            bases_max: bound!(BASES_MAX).min(bytes_max / 4 / BASE_BYTES),
        }
    }

    pub fn set_savepoint(&mut self) {
        self.savepoint = Some(Savepoint { used_keys: self.keys.used, ..Savepoint::default() });
    }

    pub fn has_savepoint(&self) -> bool {
        self.savepoint.is_some()
    }

    pub fn release_savepoint(&mut self) {
        self.savepoint = None;
    }

    pub fn roll_back_to_savepoint(&mut self) {
        let Some(Savepoint { nodes, edges, pending_deletes, used_keys }) = self.savepoint.take() else {
            return;
        };
        self.keys.used = used_keys;
        self.journal = None;
        for (id, old) in nodes.into_iter().rev() {
            self.put_node(id, old.as_ref().and_then(|old| old.now.clone()));
            let undone = self.nodes.remove(&id.0).filter(|_| old.is_none());
            self.uncharge(undone);
            self.nodes.extend(old.map(|old| (id.0, old)));
        }
        for (id, old) in edges.into_iter().rev() {
            self.put_edge(id, old.as_ref().and_then(|old| old.now.clone()));
            let undone = self.edges.remove(&id.0).filter(|_| old.is_none());
            self.uncharge(undone);
            self.edges.extend(old.map(|old| (id.0, old)));
        }
        if let Some(old) = pending_deletes {
            self.pending_deletes = old;
        }
    }

    /// Releases the memory of an entry that a rollback has emptied and removed.
    fn uncharge<T>(&mut self, undone: Option<Changed<T>>) {
        if let Some(Changed { first, .. }) = undone {
            self.grown -= CHANGE_BYTES;
            self.memory.release(first.map_or(0, |first| first.len()));
        }
    }

    pub(crate) fn pending_deletes_mut(&mut self) -> &mut BTreeSet<NodeId> {
        if let Some(savepoint) = &mut self.savepoint {
            savepoint.pending_deletes.get_or_insert_with(|| self.pending_deletes.clone());
        }
        &mut self.pending_deletes
    }

    /// Fails the clause whose latest changes do not fit in memory.
    pub fn check(&mut self, clause: &str) -> Result<(), Failure> {
        self.memory.hold(std::mem::take(&mut self.grown)).map_err(|more| Failure {
            code: Error::MEMORY,
            message: format!(
                "{clause} needs {more}: commit less at a time, as CALL {{ }} IN TRANSACTIONS does"
            ),
        })
    }

    /// Keeps a version that was read as a base, while there is room.
    pub(crate) fn read(&mut self, found: &Found) {
        let before = self.bases.len();
        if before < self.bases_max {
            self.keep_base(found);
            if self.memory.hold((self.bases.len() - before) * BASE_BYTES).is_err() {
                self.bases_max = 0;
            }
        }
    }

    /// Drops all bases, because the transaction has moved to another snapshot.
    pub(crate) fn forget_bases(&mut self) {
        self.bases.clear();
        self.nulls.clear();
    }

    /// Keeps a base version that a change needs.
    pub fn keep_base(&mut self, found: &Found) {
        if self.bases.insert(found.identity, found.into()).is_none() {
            self.keep_nulls(found.identity, &found.block);
        }
        if let Some(edge) = &found.edge {
            let place =
                EdgePlace { source: edge.source, target: edge.target, kind: edge.label.as_str().into() };
            if let Some(changed) = self.edges.get_mut(&found.identity) {
                changed.place.get_or_insert_with(|| place.clone());
            }
            self.places.insert(found.identity, place);
        }
    }

    /// Gives an entity's next version the stored nulls of a block.
    pub fn restore_nulls(&mut self, identity: Identity, block: &[u8]) {
        self.has_restored_nulls = true;
        self.keep_nulls(identity, block);
    }

    fn keep_nulls(&mut self, identity: Identity, block: &[u8]) {
        let names = BlockContents::null_names(block).unwrap_or_default();
        if !names.is_empty() {
            self.nulls.insert(identity, names.into_iter().map(str::to_owned).collect());
        } else if !self.nulls.is_empty() {
            self.nulls.remove(&identity);
        }
    }

    pub(crate) fn nulls(&self, identity: &Identity) -> &[String] {
        self.nulls.get(identity).map_or(&[], Vec::as_slice)
    }

    /// Notes where an edge is stored, so that the commit does not look for it in all partitions.
    pub(crate) fn locate(&mut self, edge: &Relationship) {
        self.places.insert(edge.id.0, EdgePlace::of(edge));
    }

    /// Whether this transaction has created the node.
    pub(crate) fn has_created(&self, node: &Identity) -> bool {
        self.nodes.get(node).is_some_and(|changed| changed.first.is_some())
    }

    /// The first block of an entity that this transaction has created.
    pub(crate) fn first_block(&self, identity: &Identity) -> Option<&Bytes> {
        let node = self.nodes.get(identity).and_then(|changed| changed.first.as_ref());
        node.or_else(|| self.edges.get(identity)?.first.as_ref())
    }

    /// The live entity that this transaction has created with a numeric id.
    pub(crate) fn created_with_id(&mut self, id: i64) -> Option<Value> {
        let index = self.by_numeric_id.get_or_insert_with(|| {
            let nodes = self.nodes.iter().map(|(identity, changed)| (identity, &changed.first));
            let all = nodes.chain(self.edges.iter().map(|(identity, changed)| (identity, &changed.first)));
            all.filter_map(|(identity, first)| Some((numeric_id::in_block(first.as_ref()?)?, *identity)))
                .collect()
        });
        let identity = index.get(&id)?;
        match self.nodes.get(identity) {
            Some(changed) => changed.now.clone().map(Value::Node),
            None => self.edges.get(identity)?.now.clone().map(Value::Relationship),
        }
    }

    /// Nodes that the transaction has created or changed, and that pass a filter.
    pub(crate) fn nodes_like(&mut self, filter: &NodeFilter) -> Vec<Arc<Node>> {
        if let ([], [label, ..]) = (&filter.equal[..], &filter.labels[..])
            && !self.nodes.is_empty()
        {
            if !self.by_label.contains_key(label) {
                let index = self
                    .living_nodes()
                    .filter(|node| node.labels.contains(label))
                    .map(|node| node.id.0)
                    .collect();
                self.by_label.insert(Arc::clone(label), index);
            }
            let nodes = self.by_label[label].iter().filter_map(|node| self.nodes.get(node)?.now.clone());
            return nodes.filter(|node| values::passes(node, filter)).collect();
        }
        if filter.equal.is_empty() || self.nodes.is_empty() {
            return self.living_nodes().filter(|node| values::passes(node, filter)).cloned().collect();
        }
        for (name, _) in &filter.equal {
            if !self.by_value.contains_key(name) {
                let index = self.living_nodes().filter_map(|node| entry_of(node, name)).collect();
                self.by_value.insert(Arc::clone(name), index);
            }
        }
        let having = |(name, value): &(Arc<str>, Value)| {
            let hash = hash_of(value);
            self.by_value[name].range((hash, [0; 32])..=(hash, [u8::MAX; 32]))
        };
        // The ranges advance in lockstep, so that finding the rarest value takes no longer than going through its nodes.
        let mut ranges: Vec<_> = filter.equal.iter().map(having).collect();
        let rarest = (0..ranges.len()).cycle().find(|place| ranges[*place].next().is_none()).unwrap_or(0);
        let nodes = having(&filter.equal[rarest]).filter_map(|(_, node)| self.nodes.get(node)?.now.clone());
        nodes.filter(|node| values::passes(node, filter)).collect()
    }

    /// The version that was read of an entity.
    pub(crate) fn base(&self, identity: &Identity) -> Option<Base> {
        self.bases.get(identity).copied()
    }

    /// Whether nothing was changed.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.edges.is_empty() && self.pending_deletes.is_empty()
    }

    /// A node that was read, with this transaction's changes applied.
    pub(crate) fn node(&self, read: Arc<Node>) -> Option<Arc<Node>> {
        self.nodes.get(&read.id.0).map_or(Some(read), |changed| changed.now.clone())
    }

    /// An edge that was read, with this transaction's changes applied.
    pub(crate) fn edge(&self, read: Arc<Relationship>) -> Option<Arc<Relationship>> {
        self.edges.get(&read.id.0).map_or(Some(read), |changed| changed.now.clone())
    }

    /// Nodes that the transaction has created or changed, and not deleted.
    pub(crate) fn living_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values().filter_map(|changed| changed.now.as_ref())
    }

    /// Edges that the transaction has created or changed, and not deleted.
    pub(crate) fn living_edges(&self) -> impl Iterator<Item = &Arc<Relationship>> {
        self.edges.values().filter_map(|changed| changed.now.as_ref())
    }

    /// Edges that the transaction has created or revived.
    pub(crate) fn new_edges(&self) -> impl Iterator<Item = &Arc<Relationship>> {
        self.edges
            .iter()
            .filter(|(id, changed)| changed.first.is_some() || self.is_revived(id))
            .filter_map(|(_, changed)| changed.now.as_ref())
    }

    /// New edges of a node.
    pub(crate) fn new_edges_of(&self, node: NodeId, direction: Direction) -> Vec<Arc<Relationship>> {
        let touching = self.touching.get(&node.0).into_iter().flatten();
        let living = touching.filter_map(|edge| self.edges.get(edge)?.now.clone());
        let is_wanted = |edge: &Arc<Relationship>| match direction {
            Direction::Out => edge.start == node,
            Direction::In => edge.end == node,
            Direction::Both => true,
        };
        living.filter(is_wanted).collect()
    }

    /// New edges from one node to another, found from the end that has fewer.
    pub(crate) fn new_edges_between(&self, ends: [NodeId; 2]) -> impl Iterator<Item = &Arc<Relationship>> {
        let fewer = ends
            .into_iter()
            .map(|end| self.touching.get(&end.0))
            .min_by_key(|edges| edges.map(BTreeSet::len));
        let living =
            fewer.flatten().into_iter().flatten().filter_map(|edge| self.edges.get(edge)?.now.as_ref());
        living.filter(move |edge| [edge.start, edge.end] == ends)
    }

    pub(crate) fn create_node(&mut self, node: &Arc<Node>, first: Bytes) {
        self.note_creation(node.id.0, &first);
        let changed = self.put_node(node.id, Some(Arc::clone(node)));
        (changed.first, changed.is_first) = (Some(first), true);
    }

    pub(crate) fn create_edge(&mut self, edge: &Arc<Relationship>, first: Bytes) {
        for end in [edge.start, edge.end] {
            self.touching.entry(end.0).or_default().insert(edge.id.0);
        }
        self.note_creation(edge.id.0, &first);
        let changed = self.put_edge(edge.id, Some(Arc::clone(edge)));
        (changed.first, changed.is_first) = (Some(first), true);
    }

    /// Gives a deleted node its next generation. Its tombstone must be a base.
    pub fn revive_node(&mut self, node: Node) {
        self.revived.insert(node.id.0);
        self.set_node(node);
    }

    /// The same for an edge whose endpoints still have its generations.
    pub fn revive_edge(&mut self, edge: &Arc<Relationship>) {
        self.revived.insert(edge.id.0);
        for end in [edge.start, edge.end] {
            self.touching.entry(end.0).or_default().insert(edge.id.0);
        }
        self.put_edge(edge.id, Some(Arc::clone(edge)));
    }

    pub fn is_revived(&self, identity: &Identity) -> bool {
        self.revived.contains(identity) && self.base(identity).is_some_and(|base| base.deleted)
    }

    /// The generation that a stored node has after the commit. `None`: it is deleted then, or has no base.
    pub fn live_generation(&self, node: &Identity) -> Option<u64> {
        let (base, change) = (self.base(node)?, self.nodes.get(node));
        let is_live = change.map_or(!base.deleted, |changed| changed.now.is_some());
        is_live.then(|| base.generation + u64::from(self.is_revived(node)))
    }

    pub fn set_node(&mut self, node: Node) {
        self.put_node(node.id, Some(Arc::new(node)));
    }

    pub fn set_edge(&mut self, edge: Relationship) {
        self.put_edge(edge.id, Some(Arc::new(edge)));
    }

    pub fn delete_node(&mut self, node: NodeId) {
        self.put_node(node, None);
    }

    /// Deletes an edge. Its row may be unknown until the commit reads it.
    pub fn delete_edge(&mut self, edge: RelationshipId) {
        self.put_edge(edge, None);
    }

    /// The entities that were created since the last call.
    pub(crate) fn take_unchecked(&mut self) -> BTreeSet<Identity> {
        self.unchecked.replace(BTreeSet::new()).unwrap_or_else(|| {
            let nodes = self.nodes.iter().filter(|(_, changed)| changed.first.is_some()).map(|(id, _)| *id);
            let edges = self.edges.iter().filter(|(_, changed)| changed.first.is_some()).map(|(id, _)| *id);
            nodes.chain(edges).collect()
        })
    }

    /// Starts a new journal, and returns the last one.
    pub(crate) fn take_journal(&mut self) -> Option<BTreeSet<Identity>> {
        self.journal.replace(BTreeSet::new())
    }

    /// Whether nothing has changed since then.
    pub(crate) fn is_journal_empty(&self) -> bool {
        self.journal.as_ref().is_some_and(BTreeSet::is_empty)
    }

    pub(crate) fn has_revived(&self) -> bool {
        !self.revived.is_empty()
    }

    pub fn has_deleted_edge(&self, edge: &Identity) -> bool {
        self.edges.get(edge).is_some_and(|changed| changed.now.is_none())
    }

    /// Drops an update, when no statement can follow.
    pub(crate) fn discard(&mut self, identity: &Identity) {
        self.journal = None;
        self.nodes.remove(identity);
        self.edges.remove(identity);
    }

    fn note_write(&mut self, identity: Identity) {
        self.checked = None;
        if let Some(journal) = self.journal.as_mut().filter(|_| !mutant!(ForkMissesLatestWrites)) {
            journal.insert(identity);
        }
    }

    fn note_creation(&mut self, identity: Identity, first: &[u8]) {
        self.grown += first.len();
        if let Some(index) = &mut self.by_numeric_id {
            index.extend(numeric_id::in_block(first).map(|id| (id, identity)));
        }
        if let Some(unchecked) = &mut self.unchecked {
            unchecked.insert(identity);
        }
    }

    fn put_node(&mut self, id: NodeId, now: Option<Arc<Node>>) -> &mut Changed<Node> {
        self.note_write(id.0);
        if let Some(savepoint) = &mut self.savepoint {
            savepoint.nodes.push((id, self.nodes.get(&id.0).cloned()));
        }
        let bytes = |node: &Option<Arc<Node>>| CHANGE_BYTES + node.as_deref().map_or(0, node_bytes);
        self.grown += bytes(&now);
        let entry = self.nodes.entry(id.0).and_modify(|changed| self.memory.release(bytes(&changed.now)));
        let changed = entry.or_insert(Changed { first: None, is_first: false, now: None, place: None });
        for (label, index) in &mut self.by_label {
            if now.as_ref().is_some_and(|node| node.labels.contains(label)) {
                index.insert(id.0);
            } else {
                index.remove(&id.0);
            }
        }
        for (name, index) in &mut self.by_value {
            if let Some(old) = changed.now.as_ref().and_then(|node| entry_of(node, name)) {
                index.remove(&old);
            }
            if !mutant!(ValueIndexLosesRewrittenNode) || changed.now.is_none() {
                index.extend(now.as_ref().and_then(|node| entry_of(node, name)));
            }
        }
        (changed.is_first, changed.now) = (false, now);
        changed
    }

    fn put_edge(&mut self, id: RelationshipId, now: Option<Arc<Relationship>>) -> &mut Changed<Relationship> {
        self.note_write(id.0);
        if let Some(savepoint) = &mut self.savepoint {
            savepoint.edges.push((id, self.edges.get(&id.0).cloned()));
        }
        let bytes =
            |edge: &Option<Arc<Relationship>>| CHANGE_BYTES + edge.as_deref().map_or(0, relationship_bytes);
        self.memory.release(self.edges.get(&id.0).map_or(0, |changed| bytes(&changed.now)));
        self.grown += bytes(&now);
        let place = now.as_ref().map(|edge| EdgePlace::of(edge));
        let place = place.or_else(|| self.places.get(&id.0).cloned());
        let changed =
            self.edges.entry(id.0).or_insert(Changed { first: None, is_first: false, now: None, place });
        (changed.is_first, changed.now) = (false, now);
        changed
    }
}

fn entry_of(node: &Node, name: &str) -> Option<(u64, Identity)> {
    Some((hash_of(node.properties.get(name)?), node.id.0))
}

/// A hash that is the same for equal values.
pub(crate) fn hash_of(value: &Value) -> u64 {
    let mut hasher = Fixed::default();
    Same(value.clone()).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use kotoba_graph::mvcc::Edge;

    use super::*;

    fn identity(number: usize) -> Identity {
        let mut identity = [0; 32];
        identity[..8].copy_from_slice(&(number as u64).to_be_bytes());
        identity
    }

    fn node(number: usize, x: i64) -> Node {
        let properties = [("all".into(), Value::Integer(0)), ("x".into(), Value::Integer(x))].into();
        Node { id: NodeId(identity(number)), labels: BTreeSet::new(), properties }
    }

    #[test]
    fn the_base_of_a_change_is_kept_however_much_was_read() {
        const REMEMBERED: usize = 1000;
        let mut changes = WriteSet::new(Pool::new(usize::MAX), 4 * BASE_BYTES * REMEMBERED);
        let found = |number| Found {
            of: 0,
            identity: identity(number),
            version: [7; 32],
            generation: 1,
            deleted: false,
            edge: None,
            block: Vec::new(),
            id: None,
        };
        (0..=REMEMBERED).for_each(|number| changes.read(&found(number)));
        let last = identity(REMEMBERED);
        assert_eq!(changes.base(&last), None);
        changes.delete_edge(RelationshipId(last));
        let edge = Edge { label: "L".to_owned(), source: [1; 32], target: [2; 32], target_generation: 1 };
        changes.keep_base(&Found { edge: Some(edge), ..found(REMEMBERED) });
        assert_eq!(changes.base(&last).map(|base| base.version), Some([7; 32]));
        let place = changes.edges[&last].place.as_ref().unwrap();
        assert_eq!((place.source, place.target, &*place.kind), ([1; 32], [2; 32], "L"));
    }

    #[test]
    fn changed_nodes_are_found_by_the_values_that_they_have_now() {
        let mut changes = WriteSet::new(Pool::new(usize::MAX), usize::MAX);
        let equal = vec![("all".into(), Value::Integer(0)), ("x".into(), Value::Float(1.0))];
        let filter = NodeFilter { labels: Vec::new(), equal };
        [node(1, 1), node(2, 1), node(3, 2)].into_iter().for_each(|node| changes.set_node(node));
        assert_eq!(changes.nodes_like(&filter), [node(1, 1), node(2, 1)].map(Arc::new));
        [node(1, 2), node(3, 1)].into_iter().for_each(|node| changes.set_node(node));
        changes.delete_node(NodeId(identity(2)));
        assert_eq!(changes.nodes_like(&filter), [Arc::new(node(3, 1))]);
        assert_eq!(changes.by_value["x"].len(), 2);
    }

    #[test]
    fn a_rollback_to_the_savepoint_restores_nodes_and_their_indexes() {
        let mut changes = WriteSet::new(Pool::new(usize::MAX), usize::MAX);
        let labelled = |number| Node { labels: ["L".into()].into(), ..node(number, 1) };
        let by_label = NodeFilter { labels: vec!["L".into()], equal: Vec::new() };
        let by_value = NodeFilter { labels: Vec::new(), equal: vec![("x".into(), Value::Integer(1))] };
        let found = |changes: &mut WriteSet| [&by_label, &by_value].map(|filter| changes.nodes_like(filter));
        changes.set_node(labelled(1));
        let before = found(&mut changes);
        changes.set_savepoint();
        [node(1, 2), node(1, 3), labelled(2)].into_iter().for_each(|node| changes.set_node(node));
        changes.delete_edge(RelationshipId(identity(3)));
        changes.pending_deletes_mut().insert(NodeId(identity(1)));
        assert_eq!(found(&mut changes), [[Arc::new(labelled(2))], [Arc::new(labelled(2))]]);
        changes.roll_back_to_savepoint();
        assert_eq!(found(&mut changes), before);
        assert_eq!((changes.nodes.len(), changes.edges.len(), changes.pending_deletes.len()), (1, 0, 0));
    }

    #[test]
    fn a_rollback_returns_the_memory_of_what_it_undoes() {
        let mut changes = WriteSet::new(Pool::new(usize::MAX), 1 << 20);
        for _ in 0..20 {
            changes.set_savepoint();
            for number in 0..200 {
                changes.create_node(&Arc::new(node(number, 1)), vec![0; 500].into());
                assert_eq!(changes.check("CREATE"), Ok(()));
            }
            changes.roll_back_to_savepoint();
        }
    }

    #[test]
    fn changes_are_refused_by_what_they_hold_and_not_by_their_number() {
        let mut changes = WriteSet::new(Pool::new(1 << 20), usize::MAX);
        let mut set = |number| {
            changes.set_node(node(number, 1));
            changes.check("SET")
        };
        assert_eq!((0..2000).try_for_each(|_| set(0)), Ok(()));
        assert!(
            (0..2000).try_for_each(set).is_err_and(|failure| failure.message.starts_with("SET needs more"))
        );
    }
}
