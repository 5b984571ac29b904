//! The interface from a transaction to the node or the simulator that runs it.

use std::{
    fmt::Debug,
    sync::{Arc, Mutex, MutexGuard},
};

use kotoba_error::ClusterError;
use kotoba_graph::{
    conflict,
    mvcc::{Identity, ReadOp, ReadResponse},
};
use kotoba_placement::PartitionId;
use kotoba_query::{Benefit, BoxFuture, Index, IndexKey, Monitor, Pool, SearchIndex, search::SearchView};
use kotoba_txn::{Attempt, PropertySet, Timestamp};

use crate::{
    ReadSnapshot,
    constraints::Constraints,
    projection::{ProjectionPin, ProjectionSnapshot},
    reader::{Blocks, PartitionRead, View},
};

/// The cluster, as one of its nodes sees it.
pub trait Environment: Debug + Send + Sync {
    fn partition_count(&self) -> u32;

    fn partition_of(&self, node: &Identity) -> PartitionId;

    /// Serves requests by [`read`](crate::reader::read).
    fn read<'a>(
        &'a self,
        requests: &'a [PartitionRead],
        view: View<'a>,
        blocks: Blocks,
    ) -> BoxFuture<'a, Result<Vec<ReadResponse>, ClusterError>>;

    /// Whether the local replica, which has admitted the reader, is known to have no result.
    fn finds_nothing(&self, _partition: PartitionId, _read_op: &ReadOp, _timestamp: Timestamp) -> bool {
        false
    }

    /// The constraints as of the last timestamp that this node has allocated, or later ones.
    fn constraints(&self) -> Result<Arc<Constraints>, ClusterError>;

    /// The indexes and constraints on nodes.
    fn indexes(&self) -> Result<Vec<Index>, ClusterError>;

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, ClusterError>;

    /// A key that no other entity has.
    fn entity_key(&self) -> BoxFuture<'_, Result<String, ClusterError>>;

    fn latest_projection(&self) -> Option<Arc<ProjectionSnapshot>>;

    /// A projection that holds at this timestamp or a later one. `None`: it is not worth waiting for.
    fn await_projection(
        &self,
        timestamp: Timestamp,
        wait: ProjectionWait,
    ) -> BoxFuture<'_, Option<Arc<ProjectionSnapshot>>>;

    /// Asks for a projection that follows the graph loosely, from a timestamp on.
    fn want_projection(&self, _timestamp: Timestamp) {}

    /// Asks for indexes in later projections.
    fn want_indexes(&self, keys: &[IndexKey]);

    /// A search index for a snapshot, from [`IndexContents`](crate::access::search::IndexContents). Without a snapshot the search scans.
    fn index_view<'a>(
        &'a self,
        index: &'a SearchIndex,
        snapshot: Option<&'a ReadSnapshot>,
    ) -> BoxFuture<'a, Option<SearchView>>;

    /// Lets other tasks run.
    fn yield_now(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Whether there is no projection, and scanning a label in the store is quicker than building one.
    fn prefers_store_scan(&self, _label: &str) -> bool {
        false
    }

    /// A transaction has taken a later start timestamp.
    fn on_moved(&self, _attempt: Attempt, _timestamp: Timestamp) {}
}

/// What a reader would gain from the projection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProjectionWait {
    Statement(Benefit),
    /// The same at a closed timestamp, whose reader needs no leader.
    Closed(Benefit),
    /// It would save so many lookups in the store.
    Lookups(usize),
}

/// Limits and cancels a client's work, across its retries and batches.
pub trait Supervisor: Monitor {
    fn pool(&self) -> &Pool;

    fn statement_bytes_max(&self) -> usize;

    /// The properties reported to [`Monitor::reads_properties`]. A statement that commits in batches has one monitor for several
    /// transactions.
    fn properties(&self) -> &PropertyReads;

    /// Whether its reads are served under the seal of a drop. Only an erasure's are.
    fn reads_dropped(&self) -> bool {
        false
    }

    /// A transaction may keep a projection alive through this pin.
    fn on_pin(&self, _pin: &Arc<ProjectionPin>) {}
}

/// The properties that statements have read, in any entity.
#[derive(Debug, Default)]
pub struct PropertyReads(Mutex<PropertySet>);

impl PropertyReads {
    pub fn all() -> Self {
        Self(Mutex::new(PropertySet::All))
    }

    pub fn add<'a>(&self, names: impl IntoIterator<Item = &'a Arc<str>>) {
        let mut properties = self.lock();
        names.into_iter().for_each(|name| properties.insert(conflict::property(name)));
    }

    pub fn add_all(&self) {
        if !mutant!(WholeEntityReadNotRecorded) {
            *self.lock() = PropertySet::All;
        }
    }

    pub(crate) fn get(&self) -> PropertySet {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, PropertySet> {
        self.0.lock().expect("no holder of this lock panics")
    }
}
