//! The read cache: entities that this node's transactions have read, decoded. [`Invalidations`] decides which still hold.

use std::{
    fmt,
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use crate::{
    graph::{
        mvcc::Identity,
        watch::{Invalidations, Topic},
    },
    hashed::HashMap,
    node::txn::statement::values::{node_bytes, relationship_bytes},
    placement::PartitionId,
    query::{Node, Relationship},
    txn::Timestamp,
};

/// Invalidation stamps, which all topics share.
const STAMPS: usize = 1 << 18;
/// Shards of the cache. A full cache clears one at a time, which blocks nobody for long.
const SHELVES: usize = 256;
/// The overhead of an entry, in bytes.
const ENTRY_BYTES: usize = 192;

/// A live node, with its generation.
#[derive(Clone, Debug)]
pub(crate) struct Living {
    pub(crate) node: Arc<Node>,
    pub(crate) generation: u64,
}

/// A relationship whose source is live. It is visible while its target is in `target_generation`.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) relationship: Arc<Relationship>,
    pub(crate) target_generation: u64,
    /// The far endpoint, copied here because reading the relationship would be a CPU cache miss.
    pub(crate) far: Identity,
}

/// The cache key of a node's relationships.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LinksOf {
    pub(crate) node: Identity,
    pub(crate) is_incoming: bool,
    pub(crate) kinds: Arc<[String]>,
}

/// The cache key of a page of the nodes with some labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PageOf {
    pub(crate) partition: PartitionId,
    pub(crate) labels: Arc<[String]>,
    pub(crate) after: Option<Vec<u8>>,
}

pub(crate) type NodePage = crate::query::Page<Arc<Node>>;

pub(crate) struct ReadCache(RwLock<CacheEntries>);

impl fmt::Debug for ReadCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReadCache")
    }
}

impl ReadCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(RwLock::new(CacheEntries::new(bytes_max)))
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, CacheEntries> {
        self.0.read().expect("no holder of this lock panics")
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, CacheEntries> {
        self.0.write().expect("no holder of this lock panics")
    }
}

pub(crate) struct CacheEntries {
    pub(crate) invalidations: Invalidations,
    shelves: Vec<Shelf>,
    /// The shard that was cleared last.
    cleared: usize,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Default)]
struct Shelf {
    nodes: HashMap<Identity, Entry<Option<Living>>>,
    links: HashMap<LinksOf, Entry<Vec<Link>>>,
    pages: HashMap<PageOf, Entry<NodePage>>,
    bytes: usize,
}

struct Entry<T> {
    read_at: Timestamp,
    bytes: usize,
    value: T,
}

impl CacheEntries {
    fn new(bytes_max: usize) -> Self {
        Self {
            invalidations: Invalidations::new(STAMPS),
            shelves: std::iter::repeat_with(Shelf::default).take(SHELVES).collect(),
            cleared: 0,
            bytes: 0,
            bytes_max,
        }
    }

    /// A cached node, for a reader that has fetched its invalidations. `Some(None)`: the node is absent or deleted.
    pub(crate) fn node(&self, node: &Identity, timestamp: Timestamp) -> Option<&Option<Living>> {
        self.valid(self.shelves[shelf_of(node)].nodes.get(node)?, timestamp, [Topic::node(node)])
    }

    pub(crate) fn links(&self, of: &LinksOf, timestamp: Timestamp) -> Option<&Vec<Link>> {
        let entry = self.shelves[shelf_of(&of.node)].links.get(of)?;
        if !of.is_incoming {
            return self.valid(entry, timestamp, Topic::of_outgoing(&of.node));
        }
        self.valid(entry, timestamp, Topic::of_incoming(&of.node, entry.value.iter().map(|link| &link.far)))
    }

    pub(crate) fn page(&self, of: &PageOf, timestamp: Timestamp) -> Option<&NodePage> {
        let entry = self.shelves[of.partition.0 as usize % SHELVES].pages.get(of)?;
        self.valid(entry, timestamp, [Topic::nodes(of.partition.group())])
    }

    fn valid<'e, T>(
        &self,
        entry: &'e Entry<T>,
        timestamp: Timestamp,
        topics: impl IntoIterator<Item = Topic>,
    ) -> Option<&'e T> {
        self.invalidations.holds(entry.read_at, timestamp, topics).then_some(&entry.value)
    }

    pub(crate) fn keep_node(&mut self, node: Identity, value: Option<Living>, read_at: Timestamp) {
        let bytes = ENTRY_BYTES + value.as_ref().map_or(0, |living| node_bytes(&living.node));
        self.keep(shelf_of(&node), Entry { read_at, bytes, value }, |shelf, entry| {
            shelf.nodes.insert(node, entry)
        });
    }

    pub(crate) fn keep_links(&mut self, of: LinksOf, value: Vec<Link>, read_at: Timestamp) {
        let links = value.iter().map(|link| size_of::<Link>() + relationship_bytes(&link.relationship));
        let bytes = ENTRY_BYTES + of.kinds.iter().map(String::len).chain(links).sum::<usize>();
        self.keep(shelf_of(&of.node), Entry { read_at, bytes, value }, |shelf, entry| {
            shelf.links.insert(of, entry)
        });
    }

    pub(crate) fn keep_page(&mut self, of: PageOf, value: NodePage, read_at: Timestamp) {
        let nodes = value.items.iter().map(|node| node_bytes(node));
        let bytes = ENTRY_BYTES + of.labels.iter().map(String::len).chain(nodes).sum::<usize>();
        self.keep(of.partition.0 as usize % SHELVES, Entry { read_at, bytes, value }, |shelf, entry| {
            shelf.pages.insert(of, entry)
        });
    }

    fn keep<T>(
        &mut self,
        shelf: usize,
        entry: Entry<T>,
        put: impl FnOnce(&mut Shelf, Entry<T>) -> Option<Entry<T>>,
    ) {
        let (shelf, added) = (&mut self.shelves[shelf], entry.bytes);
        if added > self.bytes_max / 16 {
            return;
        }
        let replaced = put(shelf, entry).map_or(0, |old| old.bytes);
        shelf.bytes = shelf.bytes + added - replaced;
        self.bytes = self.bytes + added - replaced;
        while self.bytes > self.bytes_max {
            self.cleared = (self.cleared + 1) % SHELVES;
            self.bytes -= std::mem::take(&mut self.shelves[self.cleared]).bytes;
        }
    }
}

/// Prefetches what is about to be cloned into the CPU cache. Plain loads overlap their cache misses; reference count updates do not.
pub(crate) fn warm<'a, T: 'a>(shared: impl Iterator<Item = &'a Arc<T>>) {
    std::hint::black_box(shared.map(Arc::strong_count).fold(0, usize::wrapping_add));
}

fn shelf_of(node: &Identity) -> usize {
    usize::from(node[31]) % SHELVES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::graph::watch::News;

    #[test]
    fn what_was_read_holds_from_then_until_it_may_have_changed() {
        let (node, other) = ([1; 32], [2; 32]);
        let [own, other] = [node, other].map(|node| vec![Topic::node(&node)]);
        for (clock, changed, locked, holds) in [
            (6, Some(other.clone()), other, true),
            (4, Some(own.clone()), vec![], true),
            (5, Some(own.clone()), vec![], false),
            (4, Some(vec![]), own, false),
            (4, None, vec![], true),
            (5, None, vec![], false),
        ] {
            let mut memory = CacheEntries::new(1 << 20);
            memory.keep_node(node, None, Timestamp(5));
            let news = News { index: 1, clock: Timestamp(clock), changed, locked };
            memory.invalidations.enter(PartitionId(0).group(), &news, Timestamp(7));
            let known = [4, 5, 7].map(|timestamp| memory.node(&node, Timestamp(timestamp)).is_some());
            assert_eq!(known, [false, true, holds], "{news:?}");
        }
    }

    #[test]
    fn no_more_is_kept_than_there_is_room_for() {
        let mut memory = CacheEntries::new(100 * ENTRY_BYTES);
        (0..=u8::MAX).for_each(|byte| memory.keep_node([byte; 32], None, Timestamp(1)));
        assert_eq!((0..=u8::MAX).filter_map(|byte| memory.node(&[byte; 32], Timestamp(1))).count(), 100);
    }
}
