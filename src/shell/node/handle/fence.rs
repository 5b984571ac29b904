//! Requests to the driver about [write fences](kotoba_txn::Fence), and the other quorum reads of the control group.

use kotoba_consensus::raft::{GroupId, Index, PeerId};
use kotoba_txn::{Fence, Leadership, LogEnd, TermReport};
use tokio::sync::oneshot;

use super::{Command, NodeHandle};

#[derive(Debug)]
pub enum FenceCommand {
    /// Replies with a new fence, and the nodes of its voters.
    Create(oneshot::Sender<Option<(Fence, Vec<PeerId>)>>),
    /// Replies whether this node leads all these partitions, and has fenced them.
    Accept { groups: Vec<GroupId>, index: Index, reply: oneshot::Sender<bool> },
    /// Replies with the end of this node's log of the control group.
    LogEnd(oneshot::Sender<Option<LogEnd>>),
    /// Replies with this node's term in the control group.
    Term(oneshot::Sender<Option<TermReport>>),
    /// Replies with this node's leadership of the control group, and the nodes of its voters.
    Leadership(oneshot::Sender<Option<(Leadership, Vec<PeerId>)>>),
    /// The control group has committed this entry.
    Lift(Index),
}

impl NodeHandle {
    /// Sends a command and waits for its reply. A stopping node returns the default, which guarantees nothing.
    pub async fn fence_request<T: Default>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> FenceCommand,
    ) -> T {
        let (reply, answer) = oneshot::channel();
        match self.send(Command::Fence(self.database.id, command(reply))).await {
            Ok(()) => answer.await.unwrap_or_default(),
            Err(_) => T::default(),
        }
    }
}
