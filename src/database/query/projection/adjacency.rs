//! The relationships of one type in one direction: sorted adjacency lists in copy-on-write pages.

use std::hint::black_box;

use super::{
    DenseId, PageSize,
    directory::Directory,
    sequence::{Sequence, insert_sparingly, remove_sparingly},
};

const PAGE_NODES: usize = 32;
/// A longer list lies apart from its page, so that a write copies only one of its leaves.
const INLINE_LINKS_MAX: usize = 128;
/// Bytes of a link, with its vector's slack.
const LINK_BYTES: usize = size_of::<Link>() + 1;
const PAGE_BYTES: usize = size_of::<Page>() + 48;

/// A relationship and the node at its far end. A list is sorted by that node, then by the relationship's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) node: DenseId,
    pub(crate) relationship: DenseId,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Adjacency(Directory<Page>);

#[derive(Clone, Debug, Default)]
struct Page {
    /// Node `i` has the links from `offsets[i]` to `offsets[i + 1]`.
    offsets: Offsets,
    links: Vec<Link>,
    long_lists: Vec<(usize, Sequence<Link>)>,
}

#[derive(Clone, Debug)]
struct Offsets([u16; PAGE_NODES + 1]);

impl Default for Offsets {
    fn default() -> Self {
        Self([0; _])
    }
}

/// One node's adjacency list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Links<'a> {
    Inline(&'a [Link]),
    Long(&'a Sequence<Link>),
}

impl Adjacency {
    #[inline]
    pub(crate) fn of(&self, node: DenseId) -> Links<'_> {
        let page = self.0.get(node / PAGE_NODES as u32);
        page.map_or(Links::Inline(&[]), |page| page.list(node as usize % PAGE_NODES))
    }

    /// Brings the lists of many nodes into the CPU's cache: their lengths, and with `has_links` their ends too. The misses of these
    /// short loops overlap, while those of a traversal come one after the other.
    pub(crate) fn prefetch(&self, nodes: &[DenseId], has_links: bool) {
        let lists = || {
            nodes.iter().filter_map(|node| {
                let (page, slot) = (self.0.get(node / PAGE_NODES as u32)?, *node as usize % PAGE_NODES);
                Some((page, usize::from(page.offsets.0[slot]), usize::from(page.offsets.0[slot + 1])))
            })
        };
        black_box(lists().fold(0, |bits, (page, start, _)| bits ^ start ^ page.links.len()));
        if has_links {
            let far = |page: &Page, rank: usize| page.links.get(rank).map_or(0, |link| link.node);
            black_box(lists().fold(0, |bits, (page, start, end)| {
                bits ^ far(page, start) ^ far(page, end.saturating_sub(1))
            }));
        }
    }

    /// Inserts a link at a rank of a node's list. Returns the bytes that this adds.
    pub(super) fn insert(&mut self, node: DenseId, rank: usize, link: Link, size: PageSize) -> usize {
        let (page, slot) = (self.0.page_mut(node / PAGE_NODES as u32), node as usize % PAGE_NODES);
        let bytes = LINK_BYTES + if page.is_empty() { PAGE_BYTES } else { 0 };
        if let Some((_, list)) = page.long_lists.iter_mut().find(|(own, _)| *own == slot) {
            list.insert(rank, link, size);
            return bytes;
        }
        let (start, end) = (usize::from(page.offsets.0[slot]), usize::from(page.offsets.0[slot + 1]));
        insert_sparingly(&mut page.links, start + rank, link);
        page.offsets.0[slot + 1..].iter_mut().for_each(|offset| *offset += 1);
        if end - start >= size.limit(INLINE_LINKS_MAX) {
            let links: Vec<Link> = page.links.drain(start..=end).collect();
            page.links.shrink_to_fit();
            page.offsets.0[slot + 1..].iter_mut().for_each(|offset| *offset -= links.len() as u16);
            page.long_lists.push((slot, Sequence::from_sorted(&links, size)));
        }
        bytes
    }

    /// Removes the link at a rank of a node's list. Returns the bytes that this frees.
    pub(super) fn remove(&mut self, node: DenseId, rank: usize) -> usize {
        let (page, slot) = (self.0.page_mut(node / PAGE_NODES as u32), node as usize % PAGE_NODES);
        if let Some((_, list)) = page.long_lists.iter_mut().find(|(own, _)| *own == slot) {
            list.remove(rank);
            page.long_lists.retain(|(_, list)| list.len() > 0);
        } else {
            remove_sparingly(&mut page.links, usize::from(page.offsets.0[slot]) + rank);
            page.offsets.0[slot + 1..].iter_mut().for_each(|offset| *offset -= 1);
        }
        if !page.is_empty() {
            return LINK_BYTES;
        }
        *self.0.entry(node / PAGE_NODES as u32) = None;
        LINK_BYTES + PAGE_BYTES
    }
}

impl Page {
    #[inline]
    fn list(&self, slot: usize) -> Links<'_> {
        let (start, end) = (usize::from(self.offsets.0[slot]), usize::from(self.offsets.0[slot + 1]));
        if start == end
            && let Some((_, list)) = self.long_lists.iter().find(|(own, _)| *own == slot)
        {
            return Links::Long(list);
        }
        Links::Inline(&self.links[start..end])
    }

    fn is_empty(&self) -> bool {
        self.links.is_empty() && self.long_lists.is_empty()
    }
}

impl<'a> Links<'a> {
    #[inline]
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Inline(links) => links.len(),
            Self::Long(links) => links.len(),
        }
    }

    /// Some links from a rank on. Empty at the end.
    #[inline]
    pub(crate) fn chunk(self, rank: usize) -> &'a [Link] {
        match self {
            Self::Inline(links) => &links[rank..],
            Self::Long(links) => links.chunk(rank),
        }
    }

    #[inline]
    pub(crate) fn partition_point(self, is_before: impl FnMut(&Link) -> bool) -> usize {
        match self {
            Self::Inline(links) => links.partition_point(is_before),
            Self::Long(links) => links.partition_point(is_before),
        }
    }

    #[inline]
    pub(crate) fn iter_from(self, mut rank: usize) -> impl Iterator<Item = Link> + 'a {
        let chunks = std::iter::from_fn(move || {
            let chunk = self.chunk(rank);
            rank += chunk.len();
            (!chunk.is_empty()).then_some(chunk)
        });
        chunks.flatten().copied()
    }
}
