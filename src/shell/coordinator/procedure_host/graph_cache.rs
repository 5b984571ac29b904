//! The named graphs that a node has in memory, for all its databases. One that is evicted is rebuilt when it is next used.

use std::sync::{Arc, Mutex, MutexGuard};

use kotoba_node::handle::NodeHandle;
use kotoba_placement::database::DatabaseId;
use kotoba_query::gds::CachedGraph;
use kotoba_runtime::MutexExt as _;
use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct GraphCache {
    /// The least recently used first.
    entries: Mutex<Vec<Entry>>,
    /// The last entry stays even beyond this.
    bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    key: (DatabaseId, u64),
    graph: CachedGraph,
    /// Dropping it ends the entry's watcher.
    watcher: oneshot::Sender<()>,
}

/// Removes its entry when it ends, also with the database.
struct Watcher {
    cache: Arc<GraphCache>,
    evicted: oneshot::Receiver<()>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.evicted.close();
        self.cache.entries().retain(|entry| !entry.watcher.is_closed());
    }
}

impl GraphCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: Mutex::default(), bytes_max }
    }

    pub(super) fn get(&self, database: DatabaseId, id: u64) -> Option<CachedGraph> {
        let mut entries = self.entries();
        let index = entries.iter().position(|entry| entry.key == (database, id))?;
        entries[index..].rotate_left(1);
        entries.last().map(|entry| entry.graph.clone())
    }

    /// Keeps a graph until it is dropped, an erasure begins or ends, or others need the room.
    pub(super) fn insert(self: &Arc<Self>, handle: &NodeHandle, id: u64, graph: CachedGraph) {
        let (key, erasure, (sender, evicted)) = ((handle.database.id, id), graph.erasure, oneshot::channel());
        let mut entries = self.entries();
        entries.retain(|entry| entry.key != key);
        entries.push(Entry { key, graph, watcher: sender });
        while entries.len() > 1
            && entries.iter().map(|entry| entry.graph.bytes()).sum::<usize>() > self.bytes_max
        {
            entries.remove(0);
        }
        drop(entries);
        let (watcher, mut registers) =
            (Watcher { cache: Arc::clone(self), evicted }, handle.database.registers.subscribe());
        handle.spawn(async move {
            let mut watcher = watcher;
            let outdated = registers.wait_for(|registers| {
                !super::decode(registers).is_ok_and(|(catalog, now)| {
                    catalog.contains(id) && (now == erasure || mutant!(CachedGraphOutlivesErasure))
                })
            });
            tokio::select! {
                biased;
                _ = &mut watcher.evicted => {}
                _ = outdated => {}
            }
        });
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.entries.locked()
    }
}
