//! Lookups for readers that work on rows and not on column batches. They return dense ids, and record no read.

use std::sync::Arc;

use crate::{
    model::{
        compare::equal,
        requests::{Direction, Expansion, NodeFilter},
        schema::EntityKind,
        value::{Node, NodeId, Value},
    },
    projection::{Bounds, Cell, DenseId, End, IndexKey, ListId, Projection},
};

/// Nodes of a label up to which a seek needs no index.
const SCANNED_MAX: u64 = 64;

/// Where a page of hops ends: the place of its node, the adjacency list, and the rank there.
type HopPosition = (usize, usize, usize);

/// The place of a hop's first node in its expansion, its relationship, and its far node.
type DenseHop = (usize, DenseId, DenseId);

impl Projection {
    /// The nodes that may pass a filter: the caller checks those of which only the store has a value.
    ///
    /// # Errors
    /// The index that the seek needs, if that can be built.
    #[doc(hidden)]
    pub fn seek_nodes(&self, filter: &NodeFilter) -> Result<Vec<DenseId>, Option<IndexKey>> {
        let (table, Some(labels)) = (&self.nodes, self.labels_named(&filter.labels)) else {
            return Ok(Vec::new());
        };
        let wanted = |name: &Arc<str>| {
            filter.equal.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone())
        };
        let indexes = self.indexes.iter().filter(|index| {
            index.key.kind == EntityKind::Node
                && index.key.tag.as_ref().is_none_or(|tag| filter.labels.contains(tag))
        });
        let seeks = indexes.filter_map(|index| {
            let known = Vec::from_iter(index.key.properties.iter().map_while(wanted));
            let ranks = (!known.is_empty()).then(|| index.seek(&known, &Bounds::default()))?;
            (known.len() == filter.equal.len() || ranks.len() as u64 <= bound!(SCANNED_MAX))
                .then_some((index, ranks))
        });
        let rarest = labels.iter().copied().min_by_key(|label| table.members(Some(*label)).count);
        let mut ids = Vec::new();
        if let Some((index, ranks)) = seeks.min_by_key(|(_, ranks)| ranks.len()) {
            ids.extend(index.entries.iter_from(ranks.start).take(ranks.len()).map(|entry| entry.id));
        } else if table.members(rarest).count <= bound!(SCANNED_MAX) {
            table
                .members(rarest)
                .pages
                .iter_from(0)
                .for_each(|page| table.scan_page(*page, &labels, &mut ids));
        } else {
            let tag = rarest.map(|tag| Arc::clone(table.tags.name(tag)));
            let properties = filter.equal.iter().map(|(name, _)| Arc::clone(name)).collect();
            let key = IndexKey { kind: EntityKind::Node, tag, properties };
            return Err(Some(key).filter(|key| !key.properties.is_empty() && key.is_buildable(table)));
        }
        ids.retain(|id| table.has_tags(*id, &labels) && self.may_have_values(*id, filter));
        Ok(ids)
    }

    /// Like [`Self::seek_nodes`], in one page of a scan. Also returns whether there is a next page.
    #[doc(hidden)]
    pub fn scan_nodes(&self, filter: &NodeFilter, page: usize) -> (Vec<DenseId>, bool) {
        let (table, Some(labels)) = (&self.nodes, self.labels_named(&filter.labels)) else {
            return (Vec::new(), false);
        };
        let rarest = labels.iter().copied().min_by_key(|label| table.members(Some(*label)).count);
        let (pages, mut ids) = (&table.members(rarest).pages, Vec::new());
        pages.get(page).inspect(|page| table.scan_page(**page, &labels, &mut ids));
        ids.retain(|id| self.may_have_values(*id, filter));
        (ids, page + 1 < pages.len())
    }

    /// Whether the projection has a node with a label, and with the same values for some properties as `node` has.
    #[doc(hidden)]
    pub fn has_same_key(&self, node: &Node, label: &str, properties: &[Arc<str>]) -> bool {
        let (table, Some(id)) = (&self.nodes, self.find_node(node.id)) else { return false };
        let is_same = |name: &Arc<str>| {
            let cell = table.properties.number(name).map(|property| table.cell(id, property));
            matches!(cell, Some(Cell::Value(own)) if !matches!(own, Value::Null) && node.properties.get(name) == Some(&own))
        };
        table.tags_of(id).iter().any(|tag| **table.tags.name(*tag) == *label)
            && properties.iter().all(is_same)
    }

    fn may_have_values(&self, node: DenseId, filter: &NodeFilter) -> bool {
        filter.equal.iter().all(|(name, wanted)| {
            self.nodes.properties.number(name).is_some_and(|property| match self.nodes.cell(node, property) {
                Cell::Value(value) => equal(&value, wanted) == Some(true),
                Cell::Stored => true,
            })
        })
    }

    /// One page of the relationships of some types or of all, and whether there may be a next one.
    #[doc(hidden)]
    pub fn scan_relationships(&self, kinds: &[Arc<str>], mut page: usize) -> (Vec<DenseId>, bool) {
        let (table, mut ids) = (&self.relationships, Vec::new());
        let tags = if kinds.is_empty() {
            vec![None]
        } else {
            self.types_named(kinds).into_iter().map(Some).collect()
        };
        for pages in tags.into_iter().map(|tag| &table.members(tag).pages) {
            if let Some(page) = pages.get(page) {
                table.scan_page(*page, &[], &mut ids);
                return (ids, true);
            }
            page -= pages.len();
        }
        (ids, false)
    }

    /// The relationships from one node to another, by a binary search for each type.
    #[doc(hidden)]
    pub fn relationships_between(&self, ends: [NodeId; 2], kinds: &[Arc<str>]) -> Vec<DenseId> {
        let [Some(source), Some(target)] = ends.map(|node| self.find_node(node)) else { return Vec::new() };
        let in_list = |list| {
            let links = self.lists(list).of(source);
            links
                .iter_from(links.partition_point(|link| link.node < target))
                .take_while(move |link| link.node == target)
        };
        let named = self.lists_named(kinds);
        let lists = self.lists_among(named.as_deref(), source, 0).filter(|list| list.end() == End::Source);
        lists.flat_map(in_list).map(|link| link.relationship).collect()
    }

    /// One page of an expansion's hops, whatever their far nodes are like, and where the next begins.
    #[doc(hidden)]
    pub fn hops(
        &self,
        Expansion { from, direction, kinds, .. }: &Expansion,
        (first, mut first_list, mut rank): HopPosition,
        limit: usize,
    ) -> (Vec<DenseHop>, Option<HopPosition>) {
        let (named, ends, mut found) = (self.lists_named(kinds), near_ends(*direction), Vec::new());
        for (place, node) in from.iter().enumerate().skip(first) {
            let Some(node) = self.find_node(*node) else { continue };
            let lists = self.lists_among(named.as_deref(), node, std::mem::take(&mut first_list));
            for list in lists.filter(|list| ends.contains(&list.end())) {
                let (links, start) = (self.lists(list).of(node), std::mem::take(&mut rank));
                // A self-loop is in both lists of its node.
                let skips_loops = *direction == Direction::Both && list.end() == End::Target;
                for (rank, link) in (start..).zip(links.iter_from(start)) {
                    if found.len() == limit {
                        return (found, Some((place, list.number(), rank)));
                    }
                    found.extend((!skips_loops || link.node != node).then_some((
                        place,
                        link.relationship,
                        link.node,
                    )));
                }
            }
        }
        (found, None)
    }

    /// The lists of some types, in ascending order. `None` stands for those of all types.
    fn lists_named(&self, kinds: &[Arc<str>]) -> Option<Vec<ListId>> {
        let both = |tag| [End::Source, End::Target].map(|end| ListId::new(tag, end));
        (!kinds.is_empty()).then(|| self.types_named(kinds).into_iter().flat_map(both).collect())
    }

    /// Those of them in which a node may have links, from a number on.
    fn lists_among(
        &self,
        named: Option<&[ListId]>,
        node: DenseId,
        first: usize,
    ) -> impl Iterator<Item = ListId> {
        let own = named.is_none().then(|| self.lists_of(node, first));
        named
            .into_iter()
            .flatten()
            .copied()
            .filter(move |list| list.number() >= first)
            .chain(own.into_iter().flatten())
    }
}

/// The ends at which a hop in a direction begins.
pub(crate) fn near_ends(direction: Direction) -> &'static [End] {
    match direction {
        Direction::Out => &[End::Source],
        Direction::In => &[End::Target],
        Direction::Both => &[End::Source, End::Target],
    }
}
