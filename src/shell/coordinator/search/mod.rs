//! The node's search indexes: how a transaction gets a view of one at its snapshot.
//!
//! | module | role |
//! |---|---|
//! | `supervisor` | runs an indexer for each definition in the catalogue, and deletes the files of dropped ones |
//! | `indexer` | the task that builds an index and follows the change rows |
//! | `resources` | the memory and the writers that all databases share |
//!
//! The store remains the source of truth. A search that gets no view scans, with the same results.

mod indexer;
mod resources;
mod supervisor;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    task::Poll,
    time::Duration,
};

use kotoba_isolation::{Locality, ReadSnapshot, access::search::IndexContents};
use kotoba_query::{SearchIndex, search::SearchView};
use kotoba_runtime::{MutexExt as _, left};
use kotoba_search::{self as search, IndexDirectory};
use kotoba_txn::Timestamp;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

pub(crate) use self::resources::SearchResources;
use self::resources::WriterQueue;
use crate::{manager::TransactionManager, transaction::Transaction};

/// How long a search waits for a round or a build, counted from the start of that work. Then it scans.
const WAIT: Duration = Duration::from_secs(10);
/// The limit for a weak reader, which must not wait long for a round that needs the leaders.
const CLOSED_WAIT: Duration = Duration::from_millis(500);

/// A hash of the cluster and of all that an index's contents depend on. It names the index's directory.
type IndexId = u128;

/// The searches' side of the indexes.
#[derive(Debug)]
pub(super) struct SearchService {
    indexes: Mutex<BTreeMap<IndexId, Arc<LocalIndex>>>,
    /// Wakes the supervisor when a search has added an index.
    added: Arc<Notify>,
    resources: Arc<SearchResources>,
    writers: WriterQueue,
    /// No index has files from before the erasure with this timestamp.
    built_after: AtomicU64,
    /// How many indexers have their files open.
    open_indexers: watch::Sender<usize>,
}

/// What an indexer shares with searches.
#[derive(Debug, Default)]
struct LocalIndex {
    status: watch::Sender<Status>,
    /// The highest timestamp that a search waits for.
    demand: watch::Sender<Timestamp>,
}

#[derive(Debug, Default)]
struct Status {
    contents: Option<IndexContents>,
    /// When the indexer began its current work.
    busy_since: Option<Instant>,
    /// The indexer has failed or stopped, so waiting is pointless.
    is_unavailable: bool,
    /// The HNSW graph lacks vectors.
    is_linking: bool,
    /// `None` until the indexer has opened the files, or failed to.
    file_bytes: Option<u64>,
}

impl SearchService {
    pub(super) fn new(resources: Arc<SearchResources>) -> Self {
        Self {
            indexes: Mutex::default(),
            added: Arc::default(),
            writers: resources.writer_queue(),
            resources,
            built_after: AtomicU64::new(0),
            open_indexers: watch::Sender::default(),
        }
    }

    /// The size of the indexes' files on this node. `None`: one is still being opened.
    pub(crate) fn file_bytes(&self) -> Option<u64> {
        self.indexes().values().map(|local| local.status.borrow().file_bytes).sum()
    }

    /// Without a directory, indexes live in memory.
    pub(super) fn start(transactions: &Arc<TransactionManager>, directory: Option<IndexDirectory>) {
        transactions.router.handle.spawn(supervisor::run(Arc::downgrade(transactions), directory));
    }

    fn indexes(&self) -> MutexGuard<'_, BTreeMap<IndexId, Arc<LocalIndex>>> {
        self.indexes.locked()
    }
}

impl LocalIndex {
    fn request(&self, timestamp: Timestamp) {
        self.demand.send_if_modified(|demand| {
            let is_later = timestamp > *demand;
            *demand = timestamp.max(*demand);
            is_later
        });
    }

    async fn view(&self, snapshot: &ReadSnapshot) -> Option<SearchView> {
        let wait = if snapshot.locality() == Locality::Closed { CLOSED_WAIT } else { WAIT };
        let (mut status, began) = (self.status.subscribe(), Instant::now());
        loop {
            let until = {
                let status = status.borrow_and_update();
                if let Some(Poll::Ready(view)) =
                    status.contents.as_ref().map(|contents| contents.view(snapshot))
                {
                    return view;
                }
                if status.is_unavailable {
                    return None;
                }
                status.busy_since.unwrap_or(began).min(began) + wait
            };
            self.request(snapshot.timestamp());
            timeout(left(until), status.changed()).await.ok()?.ok()?;
        }
    }
}

/// The search indexes of one layout on this node.
#[derive(Clone, Copy)]
pub struct SearchIndexes<'a> {
    manager: &'a TransactionManager,
}

impl<'a> SearchIndexes<'a> {
    pub fn of(manager: &'a TransactionManager) -> Self {
        Self { manager }
    }

    fn index_id(self, SearchIndex { kind, entity, labels, properties, .. }: &SearchIndex) -> IndexId {
        let cluster = self.manager.router.handle.meta().cluster_id;
        // After an erasure every index is built again: its files keep deleted documents.
        let erased = self.manager.retention().unwrap_or_default().erased;
        let bytes = postcard::to_vec(&(cluster, erased, kind, entity, labels, properties));
        xxhash_rust::xxh3::xxh3_128(&bytes.expect("plain data always encodes"))
    }

    /// Whether the files of all indexes were begun after an erasure.
    pub fn has_search_indexes_from(self, erased: Timestamp) -> bool {
        self.manager.search.built_after.load(Ordering::Acquire) >= erased.0
    }

    pub(crate) async fn view_of(
        self,
        index: &SearchIndex,
        snapshot: Option<&ReadSnapshot>,
    ) -> Option<SearchView> {
        let view = match self.local_index(index).zip(snapshot) {
            Some((local, snapshot)) => local.view(snapshot).await,
            None => None,
        };
        let metrics = &self.manager.router.handle.shared.metrics.search;
        if view.is_some() { &metrics.hits } else { &metrics.misses }.inc();
        view
    }

    fn local_index(self, index: &SearchIndex) -> Option<Arc<LocalIndex>> {
        let id = search::is_supported(index.kind).then(|| self.index_id(index))?;
        let add = || {
            self.manager.search.added.notify_one();
            Arc::default()
        };
        Some(Arc::clone(self.manager.search.indexes().entry(id).or_insert_with(add)))
    }
}

impl Transaction {
    /// Returns when the indexes have reached the transaction's snapshot and are complete, or cannot be built.
    pub(super) async fn await_built(&mut self, indexes: &[SearchIndex]) {
        let timestamp = self.core.timestamp();
        let is_over = |status: &Status| {
            let has_reached =
                status.contents.as_ref().is_some_and(|contents| contents.timestamp >= timestamp);
            status.is_unavailable || has_reached && !status.is_linking
        };
        for local in Vec::from_iter(
            indexes.iter().filter_map(|index| SearchIndexes::of(&self.manager).local_index(index)),
        ) {
            local.request(timestamp);
            drop(local.status.subscribe().wait_for(is_over).await);
        }
    }
}
