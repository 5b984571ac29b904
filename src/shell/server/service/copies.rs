//! The gRPC service for bulk loads and imports, and for snapshots that repair a damaged replica.

use kotoba_consensus::raft::{GroupId, Index};
use kotoba_db_cluster_proto::v1::{self, copy_service_server::CopyService};
use kotoba_node::handle::calls::Call;
use kotoba_placement::database::LayoutId;
use tonic::{Request, Response, Status};

use super::{ResponseStream, Services, access::Permit, answer};

#[tonic::async_trait]
impl CopyService for Services {
    async fn begin_load(
        &self,
        request: Request<v1::BeginLoadRequest>,
    ) -> Result<Response<v1::BeginLoadResponse>, Status> {
        let v1::BeginLoadRequest { name, partitions, fingerprint, last_index } = request.into_inner();
        let begun =
            async { self.serving()?.databases.begin_load(name, partitions, fingerprint, last_index).await };
        answer(begun.await.map(|LayoutId(layout)| v1::BeginLoadResponse { layout }))
    }

    async fn write_load(
        &self,
        request: Request<v1::WriteLoadRequest>,
    ) -> Result<Response<v1::WriteLoadResponse>, Status> {
        let v1::WriteLoadRequest { layout, records } = request.into_inner();
        let written = async { self.serving()?.databases.write_load(LayoutId(layout), &records).await };
        answer(written.await.map(|()| v1::WriteLoadResponse {}))
    }

    async fn finish_load(
        &self,
        request: Request<v1::FinishLoadRequest>,
    ) -> Result<Response<v1::FinishLoadResponse>, Status> {
        let v1::FinishLoadRequest { layout, control } = request.into_inner();
        let finished = async { self.serving()?.databases.finish_load(LayoutId(layout), &control).await };
        answer(finished.await.map(|()| v1::FinishLoadResponse {}))
    }

    async fn import_batch(
        &self,
        request: Request<v1::ImportBatchRequest>,
    ) -> Result<Response<v1::ImportBatchResponse>, Status> {
        let (services, user, stopwatch) =
            (self.of(&request), Permit::user_of(&request), self.stopwatch(Call::ImportBatch)?);
        answer(stopwatch.stop_with(
            async { services.serving()?.transactions.import_batch(request.into_inner(), &user).await }.await,
        ))
    }

    type FetchStateStream = ResponseStream<v1::BackupPart>;

    async fn fetch_state(
        &self,
        request: Request<v1::FetchStateRequest>,
    ) -> Result<Response<ResponseStream<v1::BackupPart>>, Status> {
        let v1::FetchStateRequest { group, min_index } = request.into_inner();
        answer(self.send_state(GroupId(group), Index(min_index)).await)
    }
}
