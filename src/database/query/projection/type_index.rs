//! Which adjacency lists of a node have links, so that a hop without a type need not try every type of the graph.
//!
//! The first few types are not indexed but *probed*: trying their lists costs less than a lookup, and a graph that has no others
//! pays nothing for the index.

use super::{DenseId, End, PageSize, Tag, directory::Directory, sequence::Sequence};

/// The lists of the probed types, two for each.
const PROBED_LISTS: usize = 32;
/// Bytes of an entry, with its leaf's slack.
const ENTRY_BYTES: usize = 10;

/// One of a node's adjacency lists: a type, and the end that the node is at. They are numbered by type, then by end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListId(u32);

impl ListId {
    pub(crate) fn new(tag: Tag, end: End) -> Self {
        Self(2 * tag + end as u32)
    }

    pub(crate) fn tag(self) -> Tag {
        self.0 / 2
    }

    pub(crate) fn end(self) -> End {
        if self.0.is_multiple_of(2) { End::Source } else { End::Target }
    }

    pub(crate) fn number(self) -> usize {
        self.0 as usize
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TypeIndex {
    /// The lists of the indexed types that are not empty.
    entries: Sequence<(DenseId, ListId)>,
    /// By label and end: how many relationships of all indexed types have a node with that label there.
    labelled: Directory<[u64; 2]>,
    size: PageSize,
}

impl TypeIndex {
    pub(super) fn new(size: PageSize) -> Self {
        Self { size, ..Self::default() }
    }

    /// The types below this one are probed.
    #[inline]
    pub(crate) fn first_type(&self) -> Tag {
        (self.size.limit(PROBED_LISTS) / 2) as Tag
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }

    /// A node's lists of the indexed types that have links, in ascending order from a number on.
    pub(crate) fn lists_from(&self, node: DenseId, first: usize) -> impl Iterator<Item = ListId> {
        let rank = self.entries.partition_point(|(other, list)| (*other, list.number()) < (node, first));
        self.entries.iter_from(rank).take_while(move |(other, _)| *other == node).map(|(_, list)| *list)
    }

    pub(crate) fn count_with_label(&self, end: End, label: Tag) -> u64 {
        self.labelled.get(label).map_or(0, |counts| counts[end as usize])
    }

    /// Notes that a list has got its first link.
    pub(super) fn insert(&mut self, node: DenseId, list: ListId) {
        if list.tag() >= self.first_type() {
            self.entries.insert(self.rank(node, list), (node, list), self.size);
        }
    }

    /// Notes that a list has lost its last link.
    pub(super) fn remove(&mut self, node: DenseId, list: ListId) {
        if list.tag() >= self.first_type() {
            self.entries.remove(self.rank(node, list));
        }
    }

    /// Counts links that have come to a list of a node with some labels, or gone.
    pub(super) fn count_labels(&mut self, list: ListId, labels: &[Tag], change: i64) {
        if list.tag() >= self.first_type() {
            for label in labels {
                let count = &mut self.labelled.page_mut(*label)[list.end() as usize];
                *count = count.wrapping_add_signed(change);
            }
        }
    }

    fn rank(&self, node: DenseId, list: ListId) -> usize {
        self.entries.partition_point(|entry| *entry < (node, list))
    }
}
