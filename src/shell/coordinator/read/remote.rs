//! Remote requests, which concern a whole node and not one partition, from feature level 4.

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
use crate::{TransactionManager, contention::LockRequest};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteRequest {
    /// The invalidations of a read cache, which earlier versions ask for. Refused.
    Invalidations,
    /// Returns [`Applied`](super::pushdown::Applied).
    Apply(Apply),
    /// Returns a list of [`Listing`](crate::supervision::registry::Listing). Earlier versions refuse this and the next as
    /// unreadable.
    List,
    /// Returns [`Terminations`](crate::supervision::registry::Terminations).
    Terminate(Vec<u64>),
    /// Returns an optional [`LockStatus`](kotoba_txn::LockStatus). Earlier versions refuse it too.
    Lock(LockRequest),
    /// Returns the optional bytes of the control group's state, from feature level 10.
    Control,
    /// Like `List`, with the name of each one's database, from feature level 10.
    ListWithDatabases,
    /// Returns an optional page of a partition, from feature level 10.
    Page(PartitionId, PageRequest),
    /// Returns whether the node has the latest directory, from feature level 10.
    Directory,
    /// This node warms up. Earlier versions refuse it and the next.
    WarmingUp(PeerId),
    /// Returns the node's statement statistics.
    Statistics,
}

impl TransactionManager {
    /// Serves another node's remote request.
    pub(crate) async fn serve_remote_request(
        self: &Arc<Self>,
        request: &[u8],
    ) -> Result<Vec<u8>, ClusterError> {
        match postcard::from_bytes(request).map_err(|_| unreadable())? {
            RemoteRequest::Invalidations => Err(unreadable()),
            RemoteRequest::Apply(apply) => {
                // The job is cancelled with the request: when its statement ends, or its coordinator dies.
                let manager = Arc::clone(self);
                self.job(Box::pin(async move { Ok(encoded(&manager.apply_here(apply).await?)) })).await?
            }
            RemoteRequest::List => {
                Ok(encoded(&Vec::from_iter(self.registry.list().into_iter().map(|(listing, _)| listing))))
            }
            RemoteRequest::ListWithDatabases => Ok(encoded(&self.registry.list())),
            RemoteRequest::Page(partition, request) => {
                Ok(encoded(&self.read_own_page(partition, request).await.map_err(|error| error.what())))
            }
            RemoteRequest::Directory => Ok(encoded(&self.databases()?.catch_up().await.is_ok())),
            RemoteRequest::WarmingUp(peer) => {
                self.databases()?.warm_up.on_notice(peer);
                Ok(Vec::new())
            }
            RemoteRequest::Statistics => Ok(encoded(&self.databases()?.statistics.list())),
            RemoteRequest::Control => {
                Ok(encoded(&self.read_own_control().await.then(|| self.database().control().encode())))
            }
            RemoteRequest::Terminate(ids) => Ok(encoded(&self.registry.terminate(&ids))),
            RemoteRequest::Lock(request) => Ok(encoded(&self.locks.serve(request).await)),
        }
    }
}

impl ReadService {
    /// `None`: the node is down, or does not know the remote request.
    pub(crate) async fn send_remote<T: DeserializeOwned>(
        &self,
        peer: PeerId,
        remote: &RemoteRequest,
        within: Duration,
    ) -> Option<T> {
        let request = v1::LookRequest { errand: encoded(remote).into(), ..v1::LookRequest::default() };
        let size = match remote {
            RemoteRequest::Lock(_) => ResponseSize::Small,
            _ => ResponseSize::Any,
        };
        let answers = self.request(peer, request, size, self.window.get(), within).await;
        let answers =
            answers.inspect_err(|error| tracing::debug!(peer = peer.0, %error, "a request failed")).ok()?;
        postcard::from_bytes(&answers.first()?.looked).ok()
    }
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("plain data always encodes")
}

pub(super) fn unreadable() -> ClusterError {
    errors::malformed("a remote request of a transaction cannot be read")
}
