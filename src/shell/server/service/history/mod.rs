//! The gRPC service for the change feed and history statistics.

mod follower;
pub(super) mod usage;

use std::sync::Arc;

use futures_util::StreamExt as _;
use kotoba_db_cluster_proto::v1::{self, history_service_server::HistoryService};
use kotoba_query::Value;
use kotoba_rpc::error::ClusterError;
use tonic::{Request, Response, Status};

use super::{ResponseStream, Services, access::Permit, answer};
use kotoba_coordinator::history::History;

#[tonic::async_trait]
impl HistoryService for Services {
    type ChangesStream = ResponseStream<v1::ChangesResponse>;

    async fn changes(
        &self,
        request: Request<v1::ChangesRequest>,
    ) -> Result<Response<ResponseStream<v1::ChangesResponse>>, Status> {
        answer(self.of(&request).do_changes(request).await)
    }

    async fn get_history(
        &self,
        request: Request<v1::GetHistoryRequest>,
    ) -> Result<Response<v1::GetHistoryResponse>, Status> {
        answer(self.of(&request).do_get_history().await)
    }

    async fn get_anchors(
        &self,
        request: Request<v1::GetAnchorsRequest>,
    ) -> Result<Response<v1::GetAnchorsResponse>, Status> {
        let anchors = async { Ok(self.of(&request).serving()?.transactions.anchors().await) }.await;
        answer(anchors.map(|anchors| {
            let anchors = anchors.as_slice().iter();
            let anchors = anchors.map(|anchor| v1::TimeAnchor {
                timestamp: anchor.timestamp,
                unix_micros: anchor.unix_micros,
            });
            v1::GetAnchorsResponse { anchors: anchors.collect() }
        }))
    }
}

impl Services {
    async fn do_changes(
        &self,
        request: Request<v1::ChangesRequest>,
    ) -> Result<ResponseStream<v1::ChangesResponse>, ClusterError> {
        let (serving, permit) = (self.serving()?, Permit::of(&request));
        let (v1::ChangesRequest { from, follow, json }, manager) =
            (request.into_inner(), Arc::clone(&serving.transactions));
        manager.drain.admit()?;
        let from =
            (!from.is_empty()).then(|| manager.point_in_time(&Value::String(from.into()))).transpose()?;
        let position = History::of(&manager).feed_start(from).await?;
        let responses = follower::start(manager, position, follow, json);
        // A client that keeps its stream open does not keep the node from stopping.
        let commands = serving.router.handle.commands.clone();
        Ok(self
            .while_permitted(permit, Box::pin(responses.take_until(async move { commands.closed().await }))))
    }

    async fn do_get_history(&self) -> Result<v1::GetHistoryResponse, ClusterError> {
        let serving = self.serving()?;
        let (retention, usage) = (
            serving.transactions.retention()?,
            serving.usage.get(|| vec![Arc::clone(&serving.router)]).await,
        );
        Ok(v1::GetHistoryResponse {
            retention_micros: retention.period,
            horizon: retention.horizon().0,
            versions: usage.map(|usage| usage.versions),
            bytes: usage.map(|usage| usage.bytes),
            erasure_pending: History::of(&serving.transactions).scrubbed() < retention.erased,
        })
    }
}
