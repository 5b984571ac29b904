//! The node as the environment of its transactions.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_graph::{
    Cid,
    mvcc::{Identity, ReadOp, ReadResponse},
    numeric_id,
};
use kotoba_isolation::{
    Environment, ProjectionWait, ReadSnapshot,
    constraints::Constraints,
    projection::ProjectionSnapshot,
    reader::{Blocks, PartitionRead, View},
};
use kotoba_node::probe::{self, Event};
use kotoba_placement::PartitionId;
use kotoba_query::{Index, IndexKey, SearchIndex, search::SearchView};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Attempt, Timestamp};

use crate::{
    manager::{TransactionManager, random_bytes},
    read::requests::NodeTransport,
    search::SearchIndexes,
};

impl Environment for TransactionManager {
    fn partition_count(&self) -> u32 {
        self.router.routing.meta().map.partition_count
    }

    fn partition_of(&self, node: &Identity) -> PartitionId {
        self.router.partition_of_node(&Cid::from_digest(*node))
    }

    fn read<'a>(
        &'a self,
        requests: &'a [PartitionRead],
        view: View<'a>,
        blocks: Blocks,
    ) -> BoxFuture<'a, Result<Vec<ReadResponse>, ClusterError>> {
        Box::pin(async move {
            kotoba_isolation::reader::read(&NodeTransport::new(self, view.supervisor), requests, view, blocks)
                .await
        })
    }

    fn finds_nothing(&self, partition: PartitionId, op: &ReadOp, timestamp: Timestamp) -> bool {
        self.router.reads.finds_nothing(partition, op, timestamp)
    }

    fn constraints(&self) -> Result<Arc<Constraints>, ClusterError> {
        Ok(Arc::clone(&self.schema.current()?.constraints))
    }

    fn indexes(&self) -> Result<Vec<Index>, ClusterError> {
        Ok(self.schema.current()?.indexes.clone())
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, ClusterError> {
        Ok(self.schema.catalogue()?.search_indexes)
    }

    fn entity_key(&self) -> BoxFuture<'_, Result<String, ClusterError>> {
        Box::pin(async move {
            Ok(numeric_id::generated_key(self.id_allocator.allocate_numeric_id().await?, random_bytes()?))
        })
    }

    fn latest_projection(&self) -> Option<Arc<ProjectionSnapshot>> {
        self.projection.latest()
    }

    fn await_projection(
        &self,
        timestamp: Timestamp,
        wait: ProjectionWait,
    ) -> BoxFuture<'_, Option<Arc<ProjectionSnapshot>>> {
        Box::pin(async move {
            if self.projection.is_allowed() { self.projection.reach(timestamp, wait).await } else { None }
        })
    }

    fn prefers_store_scan(&self, label: &str) -> bool {
        /// The store reads so many nodes in about a tenth of a second.
        const NODES_MAX: u64 = 10_000;
        // A node without replicas has no estimate, and its build fetches the whole graph from other nodes.
        self.projection.latest().is_none()
            && self
                .cardinality
                .estimate(kotoba_query::Counted::Nodes(label))
                .is_none_or(|nodes| nodes <= NODES_MAX)
    }

    fn want_projection(&self, timestamp: Timestamp) {
        if self.projection.is_allowed() {
            self.projection.keep_following(timestamp);
        }
    }

    fn want_indexes(&self, keys: &[IndexKey]) {
        self.projection.want_indexes(keys);
    }

    fn index_view<'a>(
        &'a self,
        index: &'a SearchIndex,
        snapshot: Option<&'a ReadSnapshot>,
    ) -> BoxFuture<'a, Option<SearchView>> {
        Box::pin(SearchIndexes::of(self).view_of(index, snapshot))
    }

    fn yield_now(&self) -> BoxFuture<'_, ()> {
        Box::pin(tokio::task::yield_now())
    }

    fn on_moved(&self, attempt: Attempt, start_ts: Timestamp) {
        probe::trace(Event::Refreshed { attempt, start_ts });
    }
}
