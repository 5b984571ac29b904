//! The adjacency lists that one relationship of a pattern stands for, and the rows that begin at them.

use super::{
    super::batch::{Batch, Column},
    Step,
};
use crate::{
    model::{error::Error, requests::Direction, schema::EntityKind, value::Value},
    plan::{Expand, Slot},
    projection::{Adjacency, DenseId, End, Link, ListId, NO_ID, Projection, Tag, lookup::near_ends},
};

/// Nodes whose lists are prefetched together. More would push the first ones out of the CPU's cache and TLB.
const PREFETCHED_NODES: usize = 64;

/// One list of each node for each type and direction. Each has a *position*: first come the probed lists, then those that the
/// projection's type index has for the node.
#[derive(Debug, Default)]
pub(super) struct Hops {
    probed: Vec<Probed>,
    /// Only a hop without a type has it, and only in a graph with many types.
    indexed: Option<Indexed>,
}

#[derive(Debug)]
struct Probed {
    lists: Adjacency,
    skips_loops: bool,
    /// Without those that all relationships of the type have at the far node.
    labels: Vec<Tag>,
}

#[derive(Debug)]
struct Indexed {
    direction: Direction,
    labels: Vec<Tag>,
}

/// The lists of one type in one direction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part<'a> {
    pub(super) lists: &'a Adjacency,
    /// A self-loop is in both lists of its node, and matches an undirected pattern once.
    pub(super) skips_loops: bool,
    /// The labels that the far node has to be checked for.
    pub(super) labels: &'a [Tag],
}

impl Hops {
    pub(super) fn of(expand: &Expand, projection: &Projection) -> Self {
        Self::new(&expand.kinds, expand.direction, &expand.labels, projection)
    }

    /// The same, to nodes with any labels.
    pub(super) fn unlabelled(expand: &Expand, projection: &Projection) -> Self {
        Self::new(&expand.kinds, expand.direction, &[], projection)
    }

    pub(super) fn new(
        types: &[std::sync::Arc<str>],
        direction: Direction,
        labels: &[std::sync::Arc<str>],
        projection: &Projection,
    ) -> Self {
        let (mut probed, Some(labels)) = (Vec::new(), projection.labels_named(labels)) else {
            return Self::default();
        };
        for tag in projection.probed_types(types) {
            let (lists, all) =
                (projection.relationship_type(tag), projection.relationships.members(Some(tag)).count);
            for end in near_ends(direction) {
                let count = |label: &Tag| lists.count_with_label(end.opposite(), *label);
                if labels.iter().all(|label| count(label) > 0) {
                    probed.push(Probed {
                        lists: lists.lists_at(*end).clone(),
                        skips_loops: direction == Direction::Both && *end == End::Target,
                        labels: labels.iter().copied().filter(|label| count(label) < all).collect(),
                    });
                }
            }
        }
        let is_indexed = types.is_empty() && !projection.type_index.is_empty();
        Self { probed, indexed: is_indexed.then_some(Indexed { direction, labels }) }
    }

    /// The first part from a position on in which a node may have links, and its position.
    #[inline]
    pub(super) fn part_from<'a>(
        &'a self,
        position: usize,
        node: DenseId,
        projection: &'a Projection,
    ) -> Option<(usize, Part<'a>)> {
        match self.probed.get(position) {
            Some(probed) => Some((position, probed.part())),
            None => {
                let (list, part) =
                    self.indexed.as_ref()?.first_part(node, position - self.probed.len(), projection)?;
                Some((self.probed.len() + list.number(), part))
            }
        }
    }

    #[inline]
    fn parts<'a>(&'a self, node: DenseId, projection: &'a Projection) -> impl Iterator<Item = Part<'a>> {
        let mut next = 0;
        std::iter::from_fn(move || {
            let (position, part) = self.part_from(next, node, projection)?;
            next = position + 1;
            Some(part)
        })
    }

    /// All links of a node, whatever the labels of their far nodes. A self-loop comes once.
    #[inline]
    pub(super) fn links<'a>(
        &'a self,
        node: DenseId,
        projection: &'a Projection,
    ) -> impl Iterator<Item = Link> {
        self.parts(node, projection).flat_map(move |Part { lists, skips_loops, .. }| {
            lists.of(node).iter_from(0).filter(move |link| !skips_loops || link.node != node)
        })
    }

    /// To be called before each of some nodes is expanded: see [`Adjacency::prefetch`]. The CPU finds ascending nodes by itself,
    /// as a scan returns them.
    #[inline]
    pub(super) fn prefetch(&self, nodes: &[DenseId], next: usize, has_links: bool) {
        if !next.is_multiple_of(PREFETCHED_NODES) || next >= nodes.len() {
            return;
        }
        let nodes = &nodes[next..nodes.len().min(next + PREFETCHED_NODES)];
        if !nodes.is_sorted() {
            self.probed.iter().for_each(|part| part.lists.prefetch(nodes, has_links));
        }
    }

    pub(super) fn degree(&self, node: DenseId, projection: &Projection) -> usize {
        self.parts(node, projection).map(|part| part.lists.of(node).len()).sum()
    }
}

impl Probed {
    #[inline]
    fn part(&self) -> Part<'_> {
        Part { lists: &self.lists, skips_loops: self.skips_loops, labels: &self.labels }
    }
}

impl Indexed {
    /// Out of line, so that the loops of typed hops stay small.
    #[inline(never)]
    fn first_part<'a>(
        &'a self,
        node: DenseId,
        first: usize,
        projection: &'a Projection,
    ) -> Option<(ListId, Part<'a>)> {
        let ends = near_ends(self.direction);
        let list = projection.type_index.lists_from(node, first).find(|list| ends.contains(&list.end()))?;
        let skips_loops = self.direction == Direction::Both && list.end() == End::Target;
        Some((list, Part { lists: projection.lists(list), skips_loops, labels: &self.labels }))
    }
}

impl Part<'_> {
    /// Whether a link from a node matches, unless its relationship is one of those that the row has already.
    #[inline]
    pub(super) fn accepts(
        &self,
        from: DenseId,
        link: Link,
        taken: &[DenseId],
        projection: &Projection,
    ) -> bool {
        !(self.skips_loops && link.node == from || taken.contains(&link.relationship))
            && (self.labels.is_empty() || projection.nodes.has_tags(link.node, self.labels))
    }
}

/// An input batch of a hop, and the row that is being worked on.
#[derive(Debug, Default)]
pub(super) struct Starts {
    pub(super) batch: Batch,
    pub(super) from: Vec<DenseId>,
    /// The second known node of each row, where there is one.
    pub(super) second: Vec<DenseId>,
    pub(super) row: usize,
}

impl Starts {
    pub(super) fn new(batch: Batch, from: Slot, second: Option<Slot>, step: Step<'_>) -> Result<Self, Error> {
        let ids = |slot| step.run.dense_ids(batch.column(slot), EntityKind::Node, batch.len());
        Ok(Self { from: ids(from)?, second: second.map_or(Ok(Vec::new()), ids)?, row: 0, batch })
    }

    pub(super) fn is_done(&self) -> bool {
        self.row == self.from.len()
    }

    /// Whether the current row has its nodes, and a `LIMIT` does not have enough for it.
    #[inline]
    pub(super) fn is_open(&self, step: Step<'_>) -> bool {
        self.from[self.row] != NO_ID
            && self.second.get(self.row) != Some(&NO_ID)
            && step.is_wanted(&self.batch, self.row)
    }
}

/// Replaces `taken` by the relationships in some slots of a row.
#[inline]
pub(super) fn find_taken(
    batch: &Batch,
    row: usize,
    slots: &[Slot],
    projection: &Projection,
    taken: &mut Vec<DenseId>,
) {
    fn add(value: &Value, projection: &Projection, taken: &mut Vec<DenseId>) {
        match value {
            Value::Relationship(relationship) => taken.extend(projection.find_relationship(relationship)),
            Value::List(items) => items.iter().for_each(|item| add(item, projection, taken)),
            _ => {}
        }
    }
    taken.clear();
    for slot in slots {
        match batch.column(*slot) {
            Column::Entities(_, ids) => taken.push(ids[row]),
            column => add(&column.value(row), projection, taken),
        }
    }
}
