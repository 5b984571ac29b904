//! Allocates the [numeric ids](kotoba_graph::numeric_id) of new entities, from ranges that this node has claimed.
//!
//! A claim is a version of the registers, which only one node can win, so no two ranges of a cluster overlap. Restored and imported
//! entities bring ids from other clusters, so a range is used only if no partition has an id in it.

use std::{ops::Range, sync::Arc};

use futures_util::future::try_join_all;
use kotoba_graph::{
    mvcc::{IdQuery, ReadOp},
    numeric_id,
};
use kotoba_node::routing::Router;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::{sync::Mutex, time::timeout};

use crate::{read::transport::ReadService, schema::registers::RegisterClient};

/// A node's source of ids.
#[derive(Debug)]
pub(crate) struct IdAllocator {
    router: Arc<Router>,
    registers: Arc<RegisterClient>,
    reads: Arc<ReadService>,
    /// What is left of the latest range. A restart loses it.
    ids: Mutex<Range<i64>>,
}

impl IdAllocator {
    pub(crate) fn new(router: Arc<Router>, registers: Arc<RegisterClient>, reads: Arc<ReadService>) -> Self {
        Self { router, registers, reads, ids: Mutex::default() }
    }

    pub(crate) async fn allocate_numeric_id(&self) -> Result<i64, ClusterError> {
        if let Some(id) = self.ids.try_lock().ok().and_then(|mut ids| ids.next()) {
            return Ok(id);
        }
        let refill = async {
            let mut ids = self.ids.lock().await;
            loop {
                match ids.next() {
                    Some(id) => return Ok(id),
                    None => *ids = self.claim_ids().await?,
                }
            }
        };
        // Whatever became of the claim, the statement has had no effect.
        let unavailable = |why: &str| {
            ClusterError::new(
                ErrorCode::Unavailable,
                format!("no ids for new entities can be claimed: {why}"),
            )
        };
        match Box::pin(timeout(self.router.deadline, refill)).await {
            Ok(id) => id.map_err(|error: ClusterError| unavailable(&error.what().to_string())),
            Err(_) => Err(unavailable("the meta group or a partition does not answer")),
        }
    }

    /// A range that no other node has. It is empty if some of its ids are in use.
    async fn claim_ids(&self) -> Result<Range<i64>, ClusterError> {
        let claim = self.registers.claim_register_version().await?;
        let ids = numeric_id::claimed_range(&self.router.routing.meta().cluster_id.to_string(), claim);
        let (op, until) = (ReadOp::NumericIds(IdQuery::AnyIn(ids.clone())), self.router.deadline());
        let reads =
            self.router.partitions().map(|partition| self.reads.read_latest(partition, op.clone(), until));
        let is_free = try_join_all(reads).await?.iter().all(|response| response.found.is_empty());
        Ok(if is_free { ids } else { Range::default() })
    }
}
