//! What single reads and writes ask of the node's transactions, which are built on top of them.

use std::collections::BTreeSet;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::Coordinator;
use crate::{
    error::ClusterError,
    graph::transaction::Concern,
    placement::PartitionId,
    raft::{Index, ReadMode},
    txn::Holder,
};

/// What is asked.
#[derive(Debug)]
pub(crate) enum TransactionHook {
    /// Learn up to where numbers were given out.
    LearnTimestamp,
    /// Carry out what a partition has handed back. Its session tells afterwards whether that was done.
    Commit(PartitionId, Bytes),
    /// Turn the locks of those transactions into versions that have committed. The others are not waited for.
    Finish(PartitionId, BTreeSet<Holder>),
}

/// Where the answer goes.
pub(crate) type Reply = oneshot::Sender<Result<(), ClusterError>>;

impl Coordinator {
    /// Returns once this node's replica answers linearizably about what concerns a reader.
    ///
    /// A transaction is acknowledged when its home has committed it, and its other rows may still be locked then.
    pub(crate) async fn fresh(
        &self,
        partition: PartitionId,
        mode: ReadMode,
        concern: Concern<'_>,
    ) -> Result<Index, ClusterError> {
        let index = self.barriers.fresh(partition, mode).await?;
        let holders = self.reads.holders(partition, concern)?;
        if holders.is_empty() {
            return Ok(index);
        }
        // In a box: a read's future is copied several times, and few reads need this part.
        Box::pin(async {
            self.hook(TransactionHook::Finish(partition, holders)).await?;
            self.barriers.fresh(partition, mode).await
        })
        .await
    }

    /// Has it done. There are no more of them than requests under way.
    pub(crate) async fn hook(&self, hook: TransactionHook) -> Result<(), ClusterError> {
        let (reply, answer) = oneshot::channel();
        let stopping = || ClusterError::Unavailable("this node is starting or stopping".into());
        self.hooks.get().and_then(|hooks| hooks.send((hook, reply)).ok()).ok_or_else(stopping)?;
        let late = |_| ClusterError::Unavailable("the node's transactions did not get to it in time".into());
        tokio::time::timeout(self.deadline, answer).await.map_err(late)?.map_err(|_| stopping())?
    }
}
