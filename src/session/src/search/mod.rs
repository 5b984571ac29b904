//! The node's search indexes: how a transaction gets a view of one at its snapshot.
//!
//! | module | role |
//! |---|---|
//! | `supervisor` | runs an indexer for each definition in the catalogue, and deletes the files of dropped ones |
//! | `indexer` | the task that builds an index and follows the change rows |
//!
//! The store stays the truth. Whoever gets no view scans, with the same results.

mod indexer;
mod supervisor;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kotoba_query::{
    EntityKind, NodeFilter, Pool, Read, SearchIndex,
    search::{ChangeLog, EntityKey, IndexReader, SearchView},
};
use kotoba_runtime::left;
use kotoba_search::{self as search, IndexDirectory};
use kotoba_txn::Timestamp;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{Locality, Transaction, TransactionManager};

/// How long a search waits for a round or a build, from the beginning of that. Then it scans.
const WAIT: Duration = Duration::from_secs(10);
/// The same for a weak reader, which must not wait long for a round that needs the leaders.
const CLOSED_WAIT: Duration = Duration::from_millis(500);

/// A hash of the cluster and of all that an index's contents depend on. It names the index's directory.
type IndexId = u128;

/// The searches' side of the indexes.
#[derive(Debug)]
pub(super) struct SearchService {
    indexes: Mutex<BTreeMap<IndexId, Arc<LocalIndex>>>,
    /// Wakes the supervisor when a search has added an index.
    added: Arc<Notify>,
    /// The part of the statements' memory that the indexes hold.
    pool: Pool,
    /// No index has files from before the erasure with this timestamp.
    built_after: AtomicU64,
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
    contents: Option<Contents>,
    /// When the work began that the indexer is busy with.
    busy_since: Option<Instant>,
    /// The indexer has failed or stopped, so waiting is in vain.
    is_unavailable: bool,
    /// The HNSW graph lacks vectors.
    is_linking: bool,
}

#[derive(Debug)]
struct Contents {
    reader: Arc<dyn IndexReader>,
    /// The timestamp of the snapshot that the reader equals.
    timestamp: Timestamp,
    log: ChangeLog<Timestamp>,
}

impl SearchService {
    pub(super) fn new(pool: &Pool) -> Self {
        Self {
            indexes: Mutex::default(),
            added: Arc::default(),
            pool: pool.child(),
            built_after: AtomicU64::new(0),
        }
    }

    /// Without a directory, indexes live in memory.
    pub(super) fn start(transactions: &Arc<TransactionManager>, directory: Option<IndexDirectory>) {
        kotoba_runtime::spawn(supervisor::run(Arc::downgrade(transactions), directory));
    }

    fn indexes(&self) -> MutexGuard<'_, BTreeMap<IndexId, Arc<LocalIndex>>> {
        self.indexes.lock().expect("no holder of this lock panics")
    }
}

impl LocalIndex {
    fn ask_for(&self, timestamp: Timestamp) {
        self.demand.send_if_modified(|demand| {
            let is_later = timestamp > *demand;
            *demand = timestamp.max(*demand);
            is_later
        });
    }

    /// The index for a reader whose snapshot is the same at all timestamps from `lowest` to `own`.
    async fn view(&self, lowest: Timestamp, own: Timestamp, wait: Duration) -> Option<SearchView> {
        let (mut status, began) = (self.status.subscribe(), Instant::now());
        loop {
            let until = {
                let status = status.borrow_and_update();
                if let Some(Contents { reader, timestamp, log }) = &status.contents
                    && log.through() >= lowest
                    && log.reaches(*timestamp)
                {
                    let changed = log.differences(*timestamp, own.min(log.through()))?;
                    return Some(SearchView { reader: Arc::clone(reader), changed });
                }
                if status.is_unavailable {
                    return None;
                }
                status.busy_since.unwrap_or(began).min(began) + wait
            };
            self.ask_for(own);
            timeout(left(until), status.changed()).await.ok()?.ok()?;
        }
    }
}

impl TransactionManager {
    fn index_id(&self, SearchIndex { kind, entity, labels, properties, .. }: &SearchIndex) -> IndexId {
        let cluster = self.router.handle.meta().cluster_id;
        // After an erasure every index is built again: its files keep deleted documents.
        let erased = self.retention().unwrap_or_default().erased;
        let bytes = postcard::to_allocvec(&(cluster, erased, kind, entity, labels, properties));
        xxhash_rust::xxh3::xxh3_128(&bytes.expect("plain data always encodes"))
    }

    /// Whether the files of all indexes were begun after an erasure.
    pub fn has_search_indexes_from(&self, erased: Timestamp) -> bool {
        self.search.built_after.load(Ordering::Acquire) >= erased.0
    }

    fn local_index(&self, index: &SearchIndex) -> Option<Arc<LocalIndex>> {
        let id = search::is_supported(index.kind).then(|| self.index_id(index))?;
        let add = || {
            self.search.added.notify_one();
            Arc::default()
        };
        Some(Arc::clone(self.search.indexes().entry(id).or_insert_with(add)))
    }
}

impl Transaction {
    /// A view of an index at the transaction's snapshot. All that the index covers enters the read set, which excludes phantoms.
    pub(super) async fn view_of(&mut self, index: &SearchIndex) -> Option<SearchView> {
        let wait = if self.locality == Locality::Closed { CLOSED_WAIT } else { WAIT };
        // A transaction that began below feature level 9 validates results, not keys.
        let may_use_index = self.reads.repeated.is_none() && !self.reads_past();
        let view = match self.manager.local_index(index).filter(|_| may_use_index) {
            Some(local) => local.view(self.lowest_equal_timestamp(), self.timestamp, wait).await,
            None => None,
        };
        let metrics = &self.manager.router.handle.shared.metrics.search;
        if view.is_some() { &metrics.hits } else { &metrics.misses }.inc();
        let mut view = view?;
        if !mutant!(M373) {
            view.changed.extend(self.written_keys(index));
        }
        view.changed.sort_unstable();
        view.changed.dedup();
        if !self.is_read_only() && !mutant!(M371) {
            match index.entity {
                EntityKind::Relationship => self.record_projected(Read::Relationships(index.labels.clone())),
                EntityKind::Node => index.labels.iter().for_each(|label| {
                    let filter = NodeFilter { labels: vec![Arc::clone(label)], equal: Vec::new() };
                    self.record_projected(Read::Nodes(filter));
                }),
            }
        }
        Some(view)
    }

    /// The entities in the write set that the index may have, or would have.
    fn written_keys(&self, index: &SearchIndex) -> Vec<EntityKey> {
        let writes = &self.write_set;
        if index.entity == EntityKind::Node {
            let nodes = writes.nodes.iter().filter(|(_, changed)| {
                let mut labels = changed.now.iter().flat_map(|node| &node.labels);
                changed.first.is_none() || labels.any(|label| index.labels.contains(label))
            });
            return nodes.map(|(id, _)| EntityKey::of_node(*id)).collect();
        }
        // Only a deleted relationship can lack its place, and that is not read.
        let places = writes.edges.iter().map(|(id, changed)| (*id, changed.place.as_ref()));
        let covered = places.filter(|(_, place)| place.is_none_or(|(_, kind)| index.labels.contains(kind)));
        covered
            .map(|(id, place)| EntityKey { id, source: place.map_or([0; 32], |(source, _)| *source) })
            .collect()
    }

    /// Returns when the indexes have reached the transaction's snapshot and are complete, or cannot be built.
    pub(super) async fn await_built(&mut self, indexes: &[SearchIndex]) {
        let timestamp = self.timestamp;
        let is_over = |status: &Status| {
            let has_reached =
                status.contents.as_ref().is_some_and(|contents| contents.timestamp >= timestamp);
            status.is_unavailable || has_reached && !status.is_linking
        };
        for local in Vec::from_iter(indexes.iter().filter_map(|index| self.manager.local_index(index))) {
            local.ask_for(timestamp);
            drop(local.status.subscribe().wait_for(is_over).await);
        }
    }
}
