//! Remote requests, which concern a whole node and not one partition.

use std::{sync::Arc, time::Duration};

use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::copy::PageRequest;
use kotoba_placement::PartitionId;
use kotoba_rpc::{error::ClusterError, wire::errors};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    pushdown::Apply,
    transport::{ReadService, ResponseSize},
};
use crate::{contention::LockRequest, databases::Partitions, manager::TransactionManager};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteRequest {
    /// Unused, like `RetiredList`. They keep the numbers of the other variants.
    RetiredInvalidations,
    /// Returns [`Applied`](super::pushdown::Applied).
    Apply(Apply),
    RetiredList,
    /// Returns [`Terminations`](crate::supervision::registry::Terminations).
    Terminate(Vec<u64>),
    /// Returns an optional [`LockStatus`](kotoba_txn::LockStatus).
    Lock(LockRequest),
    /// Returns the optional bytes of the control group's state.
    Control,
    /// Returns each [`Listing`](crate::supervision::registry::Listing) with the name of its database.
    List,
    /// Returns an optional page of a partition.
    Page(PartitionId, PageRequest),
    /// Returns whether the node has the latest directory.
    Directory,
    /// This node warms up.
    WarmingUp(PeerId),
    /// Returns the node's statement statistics.
    Statistics,
    /// Limits the proposals to a partition that is being repartitioned. From feature level 11.
    Throttle(PartitionId, Option<u64>),
}

impl TransactionManager {
    /// Serves another node's remote request.
    pub(crate) async fn serve_remote_request(
        self: &Arc<Self>,
        request: &[u8],
    ) -> Result<Vec<u8>, ClusterError> {
        match postcard::from_bytes(request).map_err(|_| unreadable())? {
            RemoteRequest::RetiredInvalidations | RemoteRequest::RetiredList => Err(unreadable()),
            RemoteRequest::Apply(apply) => {
                // The job is cancelled with the request: when its statement ends, or its coordinator dies.
                let manager = Arc::clone(self);
                self.job(Box::pin(async move { Ok(encoded(&manager.apply_here(apply).await?)) })).await?
            }
            RemoteRequest::List => Ok(encoded(&self.registry.list())),
            RemoteRequest::Page(partition, request) => Ok(encoded(
                &Partitions::of(self).read_own_page(partition, request).await.map_err(|error| error.what()),
            )),
            RemoteRequest::Directory => Ok(encoded(&self.databases()?.catch_up().await.is_ok())),
            RemoteRequest::WarmingUp(peer) => {
                self.databases()?.warm_up.on_notice(peer);
                Ok(Vec::new())
            }
            RemoteRequest::Statistics => Ok(encoded(&self.databases()?.statistics.list())),
            RemoteRequest::Throttle(partition, bytes) => {
                Partitions::of(self).throttle_here(partition, bytes).await.map(|()| Vec::new())
            }
            RemoteRequest::Control => {
                Ok(encoded(&self.read_own_control().await.then(|| self.database().control().encode())))
            }
            RemoteRequest::Terminate(ids) => Ok(encoded(&self.registry.terminate(&ids))),
            RemoteRequest::Lock(request) => Ok(encoded(&self.locks.serve(request).await)),
        }
    }
}

impl ReadService {
    /// `None`: the node is down.
    pub(crate) async fn send_remote<T: DeserializeOwned>(
        &self,
        peer: PeerId,
        remote: &RemoteRequest,
        within: Duration,
    ) -> Option<T> {
        let request = v1::SnapshotReadRequest {
            remote_request: encoded(remote).into(),
            ..v1::SnapshotReadRequest::default()
        };
        let size = match remote {
            RemoteRequest::Lock(_) | RemoteRequest::Throttle(..) => ResponseSize::Small,
            _ => ResponseSize::Any,
        };
        let answers = self.request(peer, request, size, self.window.get(), within).await;
        let answers =
            answers.inspect_err(|error| tracing::debug!(peer = peer.0, %error, "a request failed")).ok()?;
        postcard::from_bytes(&answers.first()?.response_bytes).ok()
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("plain data always encodes")
}

pub(super) fn unreadable() -> ClusterError {
    errors::malformed("a remote request of a transaction cannot be read")
}
