//! On-demand comparison of a partition's replicas at one log index.
//!
//! A marker entry makes every replica keep a snapshot view at that entry. The client fetches each view's digest, and the rows of views that
//! differ.

use std::sync::Arc;

use kotoba_base::limits::VERIFY_ROWS_MAX;
use kotoba_consensus::raft::Index;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Command, VerifyId};
use kotoba_node::{
    handle::{Applied, of_request},
    reads::remote,
    routing::Route,
    state::views::{BACKGROUND, VerifyView},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::random;
use prost::Message as _;

use super::{Services, reads_service::fill};

impl Services {
    pub(super) async fn do_start_verify(
        &self,
        request: v1::StartVerifyRequest,
    ) -> Result<v1::StartVerifyResponse, ClusterError> {
        let serving = self.serving()?;
        let router = &serving.router;
        let partition = router.checked_partition(request.partition)?;
        if router.routing.route(partition.group(), 0) == Route::Here || request.forwarded {
            let mut id = [0; 8];
            random::fill(&mut id)
                .map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))?;
            let id = VerifyId(u64::from_le_bytes(id).max(BACKGROUND.0 + 1));
            let marker = Command::Verify(id).encode();
            let applied = router.handle.propose(partition.group(), marker).await;
            let Applied { index, .. } = applied.map_err(|error| of_request(error, partition))?;
            return Ok(v1::StartVerifyResponse { log_index: index.0 });
        }
        let request = v1::StartVerifyRequest { forwarded: true, ..request };
        router
            .call_replicas(partition, |address| {
                let client = router.channels.cluster(&address);
                async move {
                    let mut client = client?;
                    let call = |request| async move { client.start_verify(request).await };
                    let answer = net::within(router.deadline, request, call).await;
                    answer.map(tonic::Response::into_inner).map_err(|status| errors::of_status(&status))
                }
            })
            .await
    }

    pub(super) async fn do_verify_digest(
        &self,
        request: v1::VerifyDigestRequest,
    ) -> Result<v1::VerifyDigestResponse, ClusterError> {
        if request.kept {
            return self.do_compare(request).await;
        }
        let Some(view) = self.view(request.partition, request.log_index)? else {
            return Ok(v1::VerifyDigestResponse::default());
        };
        let (digest, keys) = remote::blocking(move || view.digest()).await?;
        Ok(v1::VerifyDigestResponse { ready: true, digest, keys })
    }

    pub(super) async fn do_verify_scan(
        &self,
        request: v1::VerifyScanRequest,
    ) -> Result<v1::VerifyScanResponse, ClusterError> {
        let Some(view) = self.view(request.partition, request.log_index)? else {
            let what = format!(
                "this node has not applied the log of partition {} up to index {}",
                request.partition, request.log_index
            );
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        };
        let limit =
            if request.limit == 0 { VERIFY_ROWS_MAX } else { request.limit.min(VERIFY_ROWS_MAX) } as usize;
        let rows = remote::blocking(move || view.rows(&request.after_key, limit)).await?;
        let last = rows.len() < limit;
        let rows =
            rows.into_iter().map(|(key, hash)| v1::VerifyRow { key: key.into(), value_hash: hash.into() });
        let (rows, cut) = fill(rows, limit, v1::VerifyRow::encoded_len);
        Ok(v1::VerifyScanResponse { rows, done: last && !cut })
    }

    /// The view kept at a marker, or `None` if this node has not applied the marker yet.
    fn view(&self, partition: u32, index: u64) -> Result<Option<Arc<dyn VerifyView>>, ClusterError> {
        let serving = self.serving()?;
        let routing = &serving.router.routing;
        let partition: PartitionId = serving.router.checked_partition(partition)?;
        let (group, index) = (partition.group(), Index(index));
        if let Some(fault) = routing.fault(group) {
            return Err(fault);
        }
        let Some(applied) = routing.applied(group) else {
            let what = format!("this node has no replica of partition {}", partition.0);
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        };
        // A view is kept before its index counts as applied.
        let view = serving.verify.view(serving.router.handle.layout.group(group), index);
        if view.is_none() && applied >= index {
            let what = format!("partition {} keeps no state at index {} on this node", partition.0, index.0);
            return Err(ClusterError::new(ErrorCode::NotFound, what));
        }
        Ok(view)
    }
}
