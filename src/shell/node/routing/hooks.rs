//! Transaction hooks: what single reads and writes request from the node's transactions, which are built on top of them.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use bytes::Bytes;
use kotoba_consensus::raft::{Index, ReadMode};
use kotoba_graph::transaction::ReadScope;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Holder;
use tokio::sync::oneshot;

use super::Router;
use crate::handle::timestamp_age::Refresh;

/// A request to the node's transactions.
#[derive(Debug)]
pub enum TransactionHook {
    /// Fetch the oracle's latest timestamp.
    LearnTimestamp,
    /// The same, but only if that is quick. It never fails.
    RefreshTimestamp,
    /// Commit a user's constrained write that a partition has returned. Its session tells afterwards whether that succeeded.
    Commit(PartitionId, String, Bytes),
    /// Resolve the intents of those of these transactions that have committed. The others are not waited for.
    Finish(PartitionId, BTreeSet<Holder>),
}

/// The reply channel of a hook.
pub type Reply = oneshot::Sender<Result<(), ClusterError>>;

impl Router {
    /// Returns once this node's replica can serve a linearizable read of `scope`.
    ///
    /// A transaction is acknowledged when its primary has committed it, and may then still have intents in other partitions.
    pub(crate) async fn fresh(
        &self,
        partition: PartitionId,
        mode: ReadMode,
        scope: ReadScope<'_>,
    ) -> Result<Index, ClusterError> {
        let index = self.barriers.fresh(partition, mode).await?;
        let holders = self.reads.holders(partition, scope)?;
        if holders.is_empty() {
            return Ok(index);
        }
        // Boxed, because a read's future is copied several times, and few reads need this part.
        Box::pin(async {
            self.hook(TransactionHook::Finish(partition, holders)).await?;
            self.barriers.fresh(partition, mode).await
        })
        .await
    }

    /// Whether a single write has to wait for a recent timestamp. A cluster without transactions does not depend on the oracle.
    pub(crate) fn needs_recent_timestamp(&self) -> bool {
        let database = &self.handle.database;
        let has_times = !database.id.is_default() || database.reserved.load(Ordering::Relaxed) > 0;
        let Some(hooks) = self.hooks.get().filter(|_| has_times) else { return false };
        let refresh = database.timestamp_age.due();
        if refresh == Refresh::InBackground {
            // A node that is stopping needs none.
            _ = hooks.send((TransactionHook::RefreshTimestamp, oneshot::channel().0));
        }
        refresh == Refresh::First
    }

    /// Runs a hook. The queue is bounded by the requests in progress.
    pub(crate) async fn hook(&self, hook: TransactionHook) -> Result<(), ClusterError> {
        let (reply, answer) = oneshot::channel();
        let stopping = || ClusterError::Unavailable("this node is starting or stopping".into());
        self.hooks.get().and_then(|hooks| hooks.send((hook, reply)).ok()).ok_or_else(stopping)?;
        let late = |_| ClusterError::Unavailable("the node's transactions did not get to it in time".into());
        tokio::time::timeout(self.deadline, answer).await.map_err(late)?.map_err(|_| stopping())?
    }
}
