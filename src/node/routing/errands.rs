//! What single writes ask of the node's transactions, which are built on top of them.

use bytes::Bytes;
use tokio::sync::oneshot;

use super::Coordinator;
use crate::{error::ClusterError, placement::PartitionId};

/// What is asked.
#[derive(Debug)]
pub(crate) enum Errand {
    /// Learn up to where numbers were given out.
    Draw,
    /// Carry out what a partition has handed back. Its session tells afterwards whether that was done.
    CarryOut(PartitionId, Bytes),
}

/// Where the answer goes.
pub(crate) type Reply = oneshot::Sender<Result<(), ClusterError>>;

impl Coordinator {
    /// Has it done. There are no more of them than writes under way.
    pub(crate) async fn errand(&self, errand: Errand) -> Result<(), ClusterError> {
        let (reply, answer) = oneshot::channel();
        let stopping = || ClusterError::Unavailable("this node is starting or stopping".into());
        self.errands.get().and_then(|errands| errands.send((errand, reply)).ok()).ok_or_else(stopping)?;
        let late = |_| ClusterError::Unavailable("the node's transactions did not get to it in time".into());
        tokio::time::timeout(self.deadline, answer).await.map_err(late)?.map_err(|_| stopping())?
    }
}
