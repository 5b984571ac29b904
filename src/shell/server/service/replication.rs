//! `ReplicationService`, and the cluster's replication lag, which is gathered from the groups' leaders on demand.

use std::time::Duration;

use futures_util::future::join_all;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1::{self, replication_service_server::ReplicationService};
use kotoba_placement::NodeId;
use kotoba_rpc::net;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::{Services, Serving, answer, refused, status::NODE_TIMEOUT};

#[tonic::async_trait]
impl ReplicationService for Services {
    async fn get_lag(&self, _: Request<v1::GetLagRequest>) -> Result<Response<v1::GetLagResponse>, Status> {
        let lag =
            self.current().member().map_err(|error| refused(&error))?.local_lag().await.unwrap_or_default();
        Ok(Response::new(v1::GetLagResponse { millis: u64::try_from(lag.as_millis()).unwrap_or(u64::MAX) }))
    }

    async fn mark_absent(
        &self,
        request: Request<v1::MarkAbsentRequest>,
    ) -> Result<Response<v1::MarkAbsentResponse>, Status> {
        let node = NodeId(request.into_inner().node_id);
        answer(self.do_mark_absent(&node).await.map(|()| v1::MarkAbsentResponse {}))
    }
}

impl Serving {
    /// The longest time for which any replica has lacked a committed entry. Nodes that do not answer are left out.
    pub(crate) async fn replication_lag(&self) -> Duration {
        let shared = &self.router.handle.shared;
        let mut peers = self.router.peers.connected();
        peers.retain(|peer| !shared.health.borrow().silent.contains(peer));
        let calls =
            peers.into_iter().chain([shared.peer]).map(|peer| timeout(NODE_TIMEOUT, self.lag_at(peer)));
        join_all(calls).await.into_iter().filter_map(|lag| lag.ok()?).max().unwrap_or_default()
    }

    async fn lag_at(&self, peer: PeerId) -> Option<Duration> {
        let router = &self.router;
        if peer == router.handle.shared.peer {
            return self.local_lag().await;
        }
        let mut client = router.channels.replication(&router.routing.address(peer)?).ok()?;
        let call = |request| async move { client.get_lag(request).await };
        let lag = net::within(NODE_TIMEOUT, v1::GetLagRequest {}, call).await.ok()?;
        Some(Duration::from_millis(lag.into_inner().millis))
    }

    async fn local_lag(&self) -> Option<Duration> {
        self.router.handle.status().await.ok()?.iter().map(|group| group.replication_lag).max()
    }
}
