//! The only writer of a projection.

use std::{cell::Cell, sync::Arc};

use crate::{
    model::{
        schema::EntityKind,
        value::{Node, NodeId, Relationship},
    },
    projection::{
        DenseId, End, IndexKey, Link, ListId, PageSize, Projection, SortedIndex, TypeIndex, identity_prefix,
        link_rank, table_editor::TableEditor,
    },
};

/// Sorted indexes beyond which the oldest is dropped. A statement that wants it has it built again.
const INDEXES_MAX: usize = 256;
/// Bytes of a node's entry in the table of identities.
const IDENTITY_BYTES: usize = 10;
/// About the leaves that a change of one entity copies, of indexes or of adjacency lists.
const COPIED_LEAF_BYTES: usize = 8 << 10;

/// Builds and changes a [`Projection`]. Every change is idempotent.
#[derive(Debug, Default)]
pub struct ProjectionEditor {
    nodes: TableEditor,
    relationships: TableEditor,
    /// Everything but its tables, which the editors above hold.
    projection: Projection,
    size: PageSize,
    invalidates_plans: bool,
    /// The nodes that were found last. Consecutive changes often name the same ones.
    recent: Cell<[Option<(NodeId, DenseId)>; 2]>,
}

/// The memory of a projection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProjectionBytes {
    /// Identities, labels, types and adjacency lists.
    pub topology: usize,
    /// Property values.
    pub columns: usize,
    /// Sorted indexes.
    pub indexes: usize,
}

impl ProjectionBytes {
    /// The sum of all parts.
    #[must_use]
    pub fn total(self) -> usize {
        self.topology + self.columns + self.indexes
    }
}

impl ProjectionEditor {
    /// An editor of an empty graph.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The same, with pages of at most so many items. Tests use it to cross the borders of pages.
    #[must_use]
    pub fn with_page_size(items: usize) -> Self {
        let size = PageSize::new(items);
        let projection = Projection { type_index: TypeIndex::new(size), ..Projection::default() };
        Self {
            nodes: TableEditor::new(size),
            relationships: TableEditor::new(size),
            projection,
            size,
            ..Self::default()
        }
    }

    /// An editor of a private copy of a snapshot. It takes constant time: pages are copied when they change.
    #[doc(hidden)]
    #[must_use]
    pub fn fork(snapshot: &Projection) -> Self {
        let [nodes, relationships] =
            [&snapshot.nodes, &snapshot.relationships].map(|table| TableEditor::fork(table.clone()));
        Self { nodes, relationships, projection: snapshot.clone(), ..Self::default() }
    }

    /// About the bytes of the shared pages that a fork has copied, to change so many nodes and relationships.
    #[doc(hidden)]
    #[must_use]
    pub fn copied_bytes(&self, nodes: usize, relationships: usize) -> usize {
        let ProjectionBytes { columns, indexes, .. } = self.bytes();
        let leaves = |entities: usize, bytes_max: usize| (entities * COPIED_LEAF_BYTES).min(bytes_max);
        (self.nodes.copied_bytes + self.relationships.copied_bytes).min(columns)
            + leaves(nodes + relationships, indexes + self.projection.by_identity.len() * IDENTITY_BYTES)
            + leaves(relationships, self.projection.adjacency_bytes)
            + leaves(relationships, self.projection.type_index.bytes())
    }

    /// The current state. Later changes do not affect it.
    pub fn snapshot(&mut self) -> Projection {
        let is_stale = [&mut self.nodes.invalidates_plans, &mut self.relationships.invalidates_plans];
        self.invalidates_plans |= is_stale.map(std::mem::take).contains(&true);
        if self.invalidates_plans {
            self.drop_unbuildable_indexes();
        }
        for place in 0..self.projection.indexes.len() {
            let index = &self.projection.indexes[place];
            let candidates = index.key.candidates(&self.editor(index.key.kind).table);
            if index.is_complete != (index.entries.len() as u64 == candidates) {
                Arc::make_mut(&mut self.projection.indexes)[place].is_complete ^= true;
                self.invalidates_plans = true;
            }
        }
        if std::mem::take(&mut self.invalidates_plans) {
            self.projection.epoch = Arc::default();
        }
        let (nodes, relationships) = (self.nodes.table.clone(), self.relationships.table.clone());
        Projection { nodes, relationships, ..self.projection.clone() }
    }

    /// Whether a node is in the projection.
    #[must_use]
    pub fn has_node(&self, node: NodeId) -> bool {
        self.find_node(node).is_some()
    }

    /// Adds a node, or replaces its labels and properties.
    pub fn put_node(&mut self, node: &Node) {
        self.put_node_with_id(node, None);
    }

    /// The same, with the numeric id that the graph has allocated. Without one a node keeps its id, or gets the derived one.
    pub fn put_node_with_id(&mut self, node: &Node, allocated: Option<i64>) {
        let tag_set = self.nodes.tag_set(&node.labels);
        let Some(id) = self.find_node(node.id) else {
            let id = self.nodes.insert(node.id.0, tag_set, None);
            let rank = self.projection.identity_rank(&self.nodes.table, node.id);
            self.projection.by_identity.insert(rank, identity_prefix(node.id) | u64::from(id), self.size);
            return self.reindexing(EntityKind::Node, id, |this| {
                this.nodes.assign_numeric_id(id, allocated);
                this.nodes.set_properties(id, &node.properties);
            });
        };
        self.reindexing(EntityKind::Node, id, |this| {
            let (page, slot) = this.nodes.table.page(id);
            if page.tag_set_of(slot) != tag_set {
                this.relabel(id, tag_set);
            }
            this.nodes.assign_numeric_id(id, allocated);
            this.nodes.set_properties(id, &node.properties);
        });
    }

    fn relabel(&mut self, id: DenseId, tag_set: u32) {
        let degree = |list| (list, self.projection.lists(list).of(id).len() as i64);
        let degrees = Vec::from_iter(
            self.projection
                .lists_of(id, 0)
                .map(degree)
                .filter(|(_, degree)| *degree > 0 && !mutant!(RelabelKeepsStaleCounts)),
        );
        degrees.iter().for_each(|(list, degree)| self.count_labels(*list, id, -degree));
        self.nodes.set_tags(id, tag_set);
        degrees.iter().for_each(|(list, degree)| self.count_labels(*list, id, *degree));
    }

    /// Removes a node with all its relationships.
    pub fn remove_node(&mut self, node: NodeId) {
        let Some(id) = self.find_node(node) else { return };
        for list in Vec::from_iter(self.projection.lists_of(id, 0)) {
            while let Some(link) = self.projection.lists(list).of(id).chunk(0).last() {
                self.unlink(link.relationship);
            }
        }
        self.reindexing(EntityKind::Node, id, |this| this.nodes.clear(id));
        let rank = self.projection.identity_rank(&self.nodes.table, node);
        self.projection.by_identity.remove(rank);
        self.nodes.remove(id);
        self.recent.take();
    }

    /// Adds a relationship, or replaces its properties. Returns false, and changes nothing, if one of its nodes is missing.
    pub fn put_relationship(&mut self, relationship: &Relationship) -> bool {
        self.put_relationship_with_id(relationship, None)
    }

    /// The same, with a numeric id like that of [`Self::put_node_with_id`].
    pub fn put_relationship_with_id(&mut self, relationship: &Relationship, allocated: Option<i64>) -> bool {
        let Some(ends) = self.ends_of(relationship) else { return false };
        let id = self.find_between(ends, relationship).unwrap_or_else(|| self.link(ends, relationship));
        self.reindexing(EntityKind::Relationship, id, |this| {
            this.relationships.assign_numeric_id(id, allocated);
            this.relationships.set_properties(id, &relationship.properties);
        });
        true
    }

    /// Removes a relationship. Its properties do not matter.
    pub fn remove_relationship(&mut self, relationship: &Relationship) {
        if let Some(id) = self.ends_of(relationship).and_then(|ends| self.find_between(ends, relationship)) {
            self.unlink(id);
        }
    }

    fn link(&mut self, ends: [DenseId; 2], relationship: &Relationship) -> DenseId {
        let tag_set = self.relationships.tag_set([&relationship.kind]);
        let tag = self.relationships.table.tag_set(tag_set)[0];
        let id = self.relationships.insert(relationship.id.0, tag_set, Some(ends));
        for end in [End::Source, End::Target] {
            let (near, far) = (ends[end as usize], ends[end.opposite() as usize]);
            let lists = &mut self.projection.types.page_mut(tag).adjacency[end as usize];
            let (list, links) = (ListId::new(tag, end), lists.of(near));
            let rank = link_rank(&self.relationships.table, links, far, &relationship.id.0);
            if links.len() == 0 {
                self.projection.type_index.insert(near, list);
            }
            self.projection.adjacency_bytes +=
                lists.insert(near, rank, Link { node: far, relationship: id }, self.size);
            self.count_labels(list, near, 1);
        }
        id
    }

    fn unlink(&mut self, id: DenseId) {
        self.reindexing(EntityKind::Relationship, id, |this| this.relationships.clear(id));
        let table = &self.relationships.table;
        let (ends, tag, identity) = (table.ends(id), table.tags_of(id)[0], *table.identity(id));
        for end in [End::Source, End::Target] {
            let (near, far) = (ends[end as usize], ends[end.opposite() as usize]);
            let lists = &mut self.projection.types.page_mut(tag).adjacency[end as usize];
            let (list, links) = (ListId::new(tag, end), lists.of(near));
            let rank = link_rank(&self.relationships.table, links, far, &identity);
            if links.len() == 1 {
                self.projection.type_index.remove(near, list);
            }
            self.projection.adjacency_bytes -= lists.remove(near, rank);
            self.count_labels(list, near, -1);
        }
        self.relationships.remove(id);
    }

    /// Counts relationships of a type that have come to a node, or gone.
    fn count_labels(&mut self, list: ListId, node: DenseId, change: i64) {
        let labels = self.nodes.table.tags_of(node);
        self.projection.type_index.count_labels(list, labels, change);
        let counts = &mut self.projection.types.page_mut(list.tag()).labelled[list.end() as usize];
        for label in labels {
            match counts.iter_mut().find(|(own, _)| own == label) {
                Some((_, count)) => *count = count.wrapping_add_signed(change),
                None => counts.push((*label, change.cast_unsigned())),
            }
        }
    }

    /// Changes an entity's labels or properties, and its entries in all indexes.
    fn reindexing(&mut self, kind: EntityKind, id: DenseId, change: impl FnOnce(&mut Self)) {
        let entry = |this: &Self, place: usize| {
            let key = &this.projection.indexes[place].key;
            (key.kind == kind).then(|| key.entry(&this.editor(kind).table, id)).flatten()
        };
        let places = 0..self.projection.indexes.len();
        let old: Vec<_> = places.clone().filter_map(|place| Some((place, entry(self, place)?))).collect();
        change(self);
        for place in places {
            let (old, new) = (old.iter().find(|(own, _)| *own == place), entry(self, place));
            let is_same = old.zip(new.as_ref()).is_some_and(|((_, old), new)| old.compare(new).is_eq());
            if !is_same && (old.is_some() || new.is_some()) {
                let old = old
                    .map(|(_, entry)| entry)
                    .filter(|_| new.is_none() || !mutant!(SortedIndexKeepsOldValue));
                Arc::make_mut(&mut self.projection.indexes)[place].replace(old, new, self.size);
            }
        }
    }

    /// Builds a sorted index and maintains it from now on. Returns false if the projection lacks some of its values, or would
    /// then take more than `bytes_max`.
    pub fn add_index(&mut self, key: &IndexKey, bytes_max: usize) -> bool {
        if self.projection.index(key).is_some() {
            return true;
        }
        if !self.can_add_index(key, bytes_max) {
            return false;
        }
        let index = SortedIndex::build(key.clone(), &self.editor(key.kind).table, self.size);
        let indexes = Arc::make_mut(&mut self.projection.indexes);
        if indexes.len() >= bound!(INDEXES_MAX, 2) {
            indexes.remove(0);
        }
        indexes.push(index);
        self.invalidates_plans = true;
        true
    }

    /// Whether [`Self::add_index`] would build an index.
    #[must_use]
    pub fn can_add_index(&self, key: &IndexKey, bytes_max: usize) -> bool {
        let table = &self.editor(key.kind).table;
        // Sorting needs the entries a second time.
        let bytes = 2 * key.entry_bytes() * key.candidates(table) as usize;
        self.projection.index(key).is_none()
            && key.is_buildable(table)
            && self.bytes().total() + bytes <= bytes_max
    }

    fn drop_unbuildable_indexes(&mut self) {
        let mut indexes = std::mem::take(&mut self.projection.indexes);
        Arc::make_mut(&mut indexes)
            .retain(|index| index.key.is_buildable(&self.editor(index.key.kind).table));
        self.projection.indexes = indexes;
    }

    /// The memory of the current state. Snapshots keep further pages alive.
    #[must_use]
    pub fn bytes(&self) -> ProjectionBytes {
        let tables = [&self.nodes, &self.relationships];
        ProjectionBytes {
            topology: tables.map(TableEditor::topology_bytes).iter().sum::<usize>()
                + self.projection.adjacency_bytes
                + self.projection.type_index.bytes()
                + self.projection.by_identity.len() * IDENTITY_BYTES,
            columns: tables
                .map(|editor| editor.table.column_bytes + editor.table.properties.bytes)
                .iter()
                .sum(),
            indexes: self.projection.indexes.iter().map(SortedIndex::bytes).sum(),
        }
    }

    /// Evicts the largest columns, with their indexes, until the projection takes at most so many bytes. Statements then read
    /// those properties from the graph. Returns false if that is not enough.
    pub fn shrink_to(&mut self, bytes_max: usize) -> bool {
        while self.bytes().total() > bytes_max {
            match (self.nodes.largest_column(), self.relationships.largest_column()) {
                (Some(column), other) if Some(column) >= other => self.nodes.evict(column.1),
                (_, Some(column)) => self.relationships.evict(column.1),
                _ => return false,
            }
            self.drop_unbuildable_indexes();
            self.invalidates_plans = true;
        }
        true
    }

    fn editor(&self, kind: EntityKind) -> &TableEditor {
        match kind {
            EntityKind::Node => &self.nodes,
            EntityKind::Relationship => &self.relationships,
        }
    }

    fn find_node(&self, node: NodeId) -> Option<DenseId> {
        let [last, earlier] = self.recent.get();
        let known = last.into_iter().chain(earlier).find(|(own, _)| *own == node);
        let found = known.or_else(|| Some((node, self.projection.find_node_in(&self.nodes.table, node)?)))?;
        if last != Some(found) {
            self.recent.set([Some(found), last]);
        }
        Some(found.1)
    }

    fn ends_of(&self, relationship: &Relationship) -> Option<[DenseId; 2]> {
        Some([self.find_node(relationship.start)?, self.find_node(relationship.end)?])
    }

    fn find_between(&self, ends: [DenseId; 2], relationship: &Relationship) -> Option<DenseId> {
        self.projection.find_between(&self.relationships.table, ends, relationship)
    }
}
