//! The projection: an immutable in-memory copy of a graph, laid out for traversals and scans.
//!
//! Entities have *dense ids*, which index copy-on-write pages. A [`ProjectionEditor`] changes its own copy and publishes
//! snapshots, which share all unchanged pages. A reader therefore needs no lock and no visibility check.
//!
//! Dense ids are local to one editor. They never reach a disk that outlives the statement, the wire, or a result's order.

mod adjacency;
mod cells;
mod dictionary;
mod directory;
mod editor;
mod index;
pub(crate) mod lookup;
pub(crate) mod numeric_id;
mod sequence;
mod table;
mod table_editor;
#[cfg(test)]
mod tests;
mod type_index;

use std::{collections::BTreeSet, fmt, sync::Arc};

pub(crate) use self::{
    adjacency::{Adjacency, Link, Links},
    cells::Cell,
    index::{Bounds, SortedIndex},
    table::{Table, Tag},
    type_index::{ListId, TypeIndex},
};
use self::{directory::Directory, sequence::Sequence};
pub use self::{
    editor::{ProjectionBytes, ProjectionEditor},
    index::IndexKey,
};
use crate::model::{
    schema::EntityKind,
    value::{Map, Node, NodeId, Relationship, RelationshipId},
};

/// The place of a node or relationship in a projection.
pub(crate) type DenseId = u32;

/// The dense id of null.
pub(crate) const NO_ID: DenseId = DenseId::MAX;

/// An end of a relationship.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Source,
    Target,
}

impl End {
    pub(crate) fn opposite(self) -> Self {
        match self {
            Self::Source => Self::Target,
            Self::Target => Self::Source,
        }
    }
}

/// A cap on the items of every kind of page. Tests lower it, so that small graphs have many pages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageSize(usize);

impl Default for PageSize {
    fn default() -> Self {
        const PROJECTION_PAGE_ITEMS: usize = usize::MAX;
        Self(bound!(PROJECTION_PAGE_ITEMS, 2))
    }
}

impl PageSize {
    fn new(items: usize) -> Self {
        Self(items.max(2))
    }

    fn limit(self, items: usize) -> usize {
        self.0.min(items)
    }
}

/// One state of a graph in memory. Cloning it is cheap.
#[derive(Clone, Default)]
pub struct Projection {
    pub(crate) nodes: Table,
    pub(crate) relationships: Table,
    /// The nodes in the order of their identities: the first bytes of that in the upper half, and the dense id in the lower one.
    by_identity: Sequence<u64>,
    types: Directory<RelationshipType>,
    pub(crate) type_index: TypeIndex,
    adjacency_bytes: usize,
    indexes: Arc<Vec<SortedIndex>>,
    /// Snapshots share this while a plan for one suits the others.
    epoch: Arc<()>,
}

/// The relationships of one type.
#[derive(Clone, Debug, Default)]
pub(crate) struct RelationshipType {
    /// The lists of the nodes at each [`End`].
    adjacency: [Adjacency; 2],
    /// For each end, how many relationships have a node with some label there.
    labelled: [Vec<(Tag, u64)>; 2],
}

impl RelationshipType {
    pub(crate) fn lists_at(&self, end: End) -> &Adjacency {
        &self.adjacency[end as usize]
    }

    pub(crate) fn labels_at(&self, end: End) -> &[(Tag, u64)] {
        &self.labelled[end as usize]
    }

    pub(crate) fn count_with_label(&self, end: End, label: Tag) -> u64 {
        self.labels_at(end).iter().find(|(own, _)| *own == label).map_or(0, |(_, count)| *count)
    }
}

impl fmt::Debug for Projection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [nodes, relationships] =
            [EntityKind::Node, EntityKind::Relationship].map(|kind| self.count(kind));
        write!(f, "a projection of {nodes} nodes and {relationships} relationships")
    }
}

impl Projection {
    /// Whether it has every property value, so that a statement needs nothing from the graph.
    #[doc(hidden)]
    pub fn is_complete(&self) -> bool {
        [EntityKind::Node, EntityKind::Relationship].into_iter().all(|kind| self.table(kind).is_complete())
    }

    /// How many nodes or relationships it has.
    #[must_use]
    pub fn count(&self, kind: EntityKind) -> u64 {
        self.table(kind).members(None).count
    }

    /// The labels or the relationship types that are in use.
    #[must_use]
    pub fn tags(&self, kind: EntityKind) -> BTreeSet<Arc<str>> {
        let table = self.table(kind);
        let used = (0..table.tags.len()).filter(|tag| table.members(Some(*tag)).count > 0);
        used.map(|tag| Arc::clone(table.tags.name(tag))).collect()
    }

    /// The property names that are in use.
    #[must_use]
    pub fn property_names(&self) -> BTreeSet<Arc<str>> {
        let names = [&self.nodes, &self.relationships].into_iter().flat_map(|table| {
            let is_used = |property: &u32| {
                table.columns.get(*property).is_some_and(|column| column.stored + column.value_bytes > 0)
            };
            (0..table.properties.len())
                .filter(is_used)
                .map(|property| Arc::clone(table.properties.name(property)))
        });
        names.collect()
    }

    #[inline]
    pub(crate) fn table(&self, kind: EntityKind) -> &Table {
        match kind {
            EntityKind::Node => &self.nodes,
            EntityKind::Relationship => &self.relationships,
        }
    }

    pub(crate) fn epoch(&self) -> &Arc<()> {
        &self.epoch
    }

    #[doc(hidden)]
    pub fn index(&self, key: &IndexKey) -> Option<&SortedIndex> {
        self.indexes.iter().find(|index| *index.key == *key)
    }

    #[doc(hidden)]
    pub fn index_keys(&self) -> impl Iterator<Item = &IndexKey> {
        self.indexes.iter().map(|index| &*index.key)
    }

    /// The identities of the entities that have these values in an index.
    #[doc(hidden)]
    pub fn identities_with(&self, key: &IndexKey, values: &[super::Value]) -> Vec<[u8; 32]> {
        let Some(index) = self.index(key) else { return Vec::new() };
        let ranks = index.seek(values, &Bounds::default());
        let entries = index.entries.iter_from(ranks.start).take(ranks.len());
        entries.map(|entry| *self.table(key.kind).identity(entry.id)).collect()
    }

    /// For each numeric id, the entities that have it. `None`: the index for that is not built.
    pub(crate) fn with_numeric_ids(&self, kind: EntityKind, ids: &[i64]) -> Option<Vec<Vec<DenseId>>> {
        let index = self.index(&IndexKey::of_numeric_ids(kind))?;
        let ranges = index.seek_each(&Vec::from_iter(ids.iter().copied().map(super::Value::Integer)));
        let entities = |ranks: std::ops::Range<usize>| {
            index.entries.iter_from(ranks.start).take(ranks.len()).map(|entry| entry.id).collect()
        };
        Some(ranges.into_iter().map(entities).collect())
    }

    /// Whether an entity has had the name since the projection was built.
    #[doc(hidden)]
    pub fn knows_name(&self, kind: super::NameKind, name: &str) -> bool {
        match kind {
            super::NameKind::Label => self.nodes.tags.number(name).is_some(),
            super::NameKind::Type => self.relationships.tags.number(name).is_some(),
            super::NameKind::Property => {
                [&self.nodes, &self.relationships].iter().any(|table| table.properties.number(name).is_some())
            }
        }
    }

    /// `None`: the projection lacks the entity.
    #[doc(hidden)]
    pub fn numeric_id(&self, entity: &super::EntityRef) -> Option<i64> {
        Some(match entity {
            super::EntityRef::Node(node) => self.nodes.numeric_id(self.find_node(*node)?),
            super::EntityRef::Relationship(edge) => {
                self.relationships.numeric_id(self.find_relationship(edge)?)
            }
        })
    }

    pub(crate) fn relationship_type(&self, tag: Tag) -> &RelationshipType {
        self.types.get(tag).expect("every type has had a relationship")
    }

    #[inline]
    pub(crate) fn lists(&self, list: ListId) -> &Adjacency {
        self.relationship_type(list.tag()).lists_at(list.end())
    }

    /// The lists in which a node may have links, in ascending order from a number on.
    pub(crate) fn lists_of(&self, node: DenseId, first: usize) -> impl Iterator<Item = ListId> {
        let probed = (0..self.type_index.first_type()).take_while(|tag| self.types.get(*tag).is_some());
        let probed = probed.flat_map(|tag| [End::Source, End::Target].map(|end| ListId::new(tag, end)));
        probed.filter(move |list| list.number() >= first).chain(self.type_index.lists_from(node, first))
    }

    /// Like [`Self::types_named`], but no names stand only for the types that the [`TypeIndex`] leaves out.
    pub(crate) fn probed_types(&self, names: &[Arc<str>]) -> Vec<Tag> {
        if !names.is_empty() {
            return self.types_named(names);
        }
        let table = &self.relationships;
        (0..table.tags.len().min(self.type_index.first_type()))
            .filter(|tag| table.members(Some(*tag)).count > 0)
            .collect()
    }

    /// The types with these names that have relationships, each once. No names stand for all types.
    pub(crate) fn types_named(&self, names: &[Arc<str>]) -> Vec<Tag> {
        let table = &self.relationships;
        let mut tags: Vec<Tag> = match names {
            [] => (0..table.tags.len()).collect(),
            _ => names.iter().filter_map(|name| table.tags.number(name)).collect(),
        };
        tags.sort_unstable();
        tags.dedup();
        tags.retain(|tag| table.members(Some(*tag)).count > 0);
        tags
    }

    /// `None`: one of the labels is unknown, so no node has them all.
    pub(crate) fn labels_named(&self, names: &[Arc<str>]) -> Option<Vec<Tag>> {
        names.iter().map(|name| self.nodes.tags.number(name)).collect()
    }

    #[doc(hidden)]
    pub fn find_node(&self, node: NodeId) -> Option<DenseId> {
        self.find_node_in(&self.nodes, node)
    }

    fn find_node_in(&self, nodes: &Table, node: NodeId) -> Option<DenseId> {
        let prefix = identity_prefix(node);
        let first =
            self.by_identity.interpolate(prefix).filter(|entry| entry >> 32 == prefix >> 32)? as DenseId;
        if *nodes.identity(first) == node.0 {
            return Some(first);
        }
        // Several identities begin with these bytes.
        let id = *self.by_identity.get(self.identity_rank(nodes, node))? as DenseId;
        (*nodes.identity(id) == node.0).then_some(id)
    }

    /// Where a node is in `by_identity`, or belongs.
    fn identity_rank(&self, nodes: &Table, node: NodeId) -> usize {
        let prefix = identity_prefix(node);
        self.by_identity.partition_point(|entry| {
            *entry < prefix || *entry >> 32 == prefix >> 32 && *nodes.identity(*entry as DenseId) < node.0
        })
    }

    /// The nodes in the order of their identities, from a rank on.
    pub(crate) fn nodes_by_identity(&self, rank: usize) -> impl Iterator<Item = DenseId> {
        self.by_identity.iter_from(rank).map(|entry| *entry as DenseId)
    }

    pub(crate) fn find_relationship(&self, relationship: &Relationship) -> Option<DenseId> {
        let ends = [self.find_node(relationship.start)?, self.find_node(relationship.end)?];
        self.find_between(&self.relationships, ends, relationship)
    }

    fn find_between(
        &self,
        table: &Table,
        [source, target]: [DenseId; 2],
        wanted: &Relationship,
    ) -> Option<DenseId> {
        let links = self.relationship_type(table.tags.number(&wanted.kind)?).lists_at(End::Source).of(source);
        let link = links.chunk(link_rank(table, links, target, &wanted.id.0)).first()?;
        (*table.identity(link.relationship) == wanted.id.0).then_some(link.relationship)
    }

    #[doc(hidden)]
    pub fn node_id(&self, id: DenseId) -> NodeId {
        NodeId(*self.nodes.identity(id))
    }

    /// A node without its labels and properties, for comparing it.
    pub(crate) fn bare_node(&self, id: DenseId) -> Node {
        Node { id: self.node_id(id), labels: BTreeSet::new(), properties: Map::new() }
    }

    pub(crate) fn labelled_node(&self, id: DenseId) -> Node {
        let labels = self.nodes.tags_of(id).iter().map(|tag| Arc::clone(self.nodes.tags.name(*tag)));
        Node { labels: labels.collect(), ..self.bare_node(id) }
    }

    /// `None`: a property has to be read from the store.
    #[doc(hidden)]
    pub fn node(&self, id: DenseId) -> Option<Node> {
        Some(Node { properties: self.nodes.properties_of(id)?, ..self.labelled_node(id) })
    }

    pub(crate) fn type_name(&self, id: DenseId) -> &Arc<str> {
        self.relationships.tags.name(self.relationships.tags_of(id)[0])
    }

    /// A relationship without its properties.
    #[doc(hidden)]
    pub fn bare_relationship(&self, id: DenseId) -> Relationship {
        let [start, end] = self.relationships.ends(id).map(|node| self.node_id(node));
        let (kind, id) = (Arc::clone(self.type_name(id)), RelationshipId(*self.relationships.identity(id)));
        Relationship { id, kind, start, end, properties: Map::new() }
    }

    /// `None`: a property has to be read from the store.
    #[doc(hidden)]
    pub fn relationship(&self, id: DenseId) -> Option<Relationship> {
        Some(Relationship { properties: self.relationships.properties_of(id)?, ..self.bare_relationship(id) })
    }
}

fn identity_prefix(NodeId([a, b, c, d, ..]): NodeId) -> u64 {
    u64::from_be_bytes([a, b, c, d, 0, 0, 0, 0])
}

/// Where the link of a relationship to a far node is in a list, or belongs.
fn link_rank(relationships: &Table, links: Links<'_>, far: DenseId, identity: &[u8; 32]) -> usize {
    links.partition_point(|link| {
        link.node < far || link.node == far && relationships.identity(link.relationship) < identity
    })
}
