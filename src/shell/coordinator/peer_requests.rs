//! Hands the requests of other nodes to the components that serve them.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    handle::fence::FenceCommand,
    peers::{CallHandler, CallReplier},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::LeaderWindow;
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Request, Response};

use crate::{
    calls::{Call, Reply, unreadable},
    contention::write_hot_keys,
    history::History,
    manager::TransactionManager,
    read::transport::ResponseMemory,
    timestamp::{client::Grant, leader_window},
};

/// The memory of a read beyond which it is abandoned, and made again through gRPC. The response has a third of it at most.
const READ_MEMORY_BYTES_MAX: usize = 384 << 10;

/// Serves other nodes' calls for as long as this node coordinates transactions.
pub(super) struct Server(pub(super) Weak<TransactionManager>);

impl CallHandler for Server {
    fn handle(&self, request: Bytes, reply: CallReplier) {
        let Some(transactions) = self.0.upgrade() else { return reply.reply(Bytes::new()) };
        let router = Arc::clone(&transactions.router);
        router.handle.spawn_until_stopped(Box::pin(async move {
            let within = transactions.router.deadline;
            let served = timeout(within, async {
                // The caller has seen the feature level rise, and this node is about to.
                transactions.router.handle.shared.migrated().await;
                let (manager, call) = decode(transactions, &request)?;
                manager.serve_call(call).await
            })
            .await
            .unwrap_or(Err(ClusterError::NoLeader));
            let response = served.unwrap_or_else(|error| match error.code() {
                ErrorCode::TooLarge => Reply::TooLarge,
                code => Reply::Failed { code: code.to_string(), message: error.to_string() },
            });
            reply.reply(postcard::to_vec(&response).expect("plain data always encodes").into());
        }));
    }
}

/// A call, and the manager of its database.
fn decode(
    default: Arc<TransactionManager>,
    request: &[u8],
) -> Result<(Arc<TransactionManager>, Call), ClusterError> {
    match postcard::take_from_bytes(request).map_err(|_| unreadable())? {
        (Call::Layout(id), rest) => {
            Ok((default.databases()?.for_peer(id)?, postcard::from_bytes(rest).map_err(|_| unreadable())?))
        }
        (call, _) => Ok((default, call)),
    }
}

impl TransactionManager {
    /// Serves another node's batch of read requests.
    pub fn answer(
        self: &Arc<Self>,
        request: Request<v1::SnapshotReadRequest>,
    ) -> BoxFuture<'_, Result<v1::SnapshotReadResponse, ClusterError>> {
        Box::pin(async move {
            let (window, memory) =
                (leader_window::read(request.metadata()), self.reads.response_memory(usize::MAX));
            self.answer_within(request.into_inner(), window, &memory).await
        })
    }

    /// Serves another node's gRPC request for a timestamp.
    pub fn serve_timestamp_request(
        &self,
        request: Request<v1::DrawRequest>,
    ) -> BoxFuture<'_, Result<Response<v1::DrawResponse>, ClusterError>> {
        Box::pin(async move {
            let requester = leader_window::read_requester(request.metadata());
            let Grant { window, registers, hot_keys } =
                self.timestamps.grant(requester, request.get_ref().registers, None).await?;
            let mut response =
                Response::new(v1::DrawResponse { number: window.through.0, registers: registers.into() });
            leader_window::write(window, response.metadata_mut());
            write_hot_keys(&hot_keys, response.metadata_mut());
            Ok(response)
        })
    }

    /// Serves another node's change of a register.
    pub fn serve_set_register(
        &self,
        request: v1::SetRegisterRequest,
    ) -> BoxFuture<'_, Result<v1::SetRegisterResponse, ClusterError>> {
        self.registers.serve_set_register(request)
    }

    async fn answer_within(
        self: &Arc<Self>,
        request: v1::SnapshotReadRequest,
        window: Option<LeaderWindow>,
        memory: &ResponseMemory,
    ) -> Result<v1::SnapshotReadResponse, ClusterError> {
        if request.remote_request.is_empty() {
            return self.reads.serve_batch(request, window, memory).await;
        }
        self.window.observe(window);
        let response = self.serve_remote_request(&request.remote_request).await?.into();
        Ok(v1::SnapshotReadResponse {
            answers: vec![v1::SnapshotReadResult {
                response_bytes: response,
                ..v1::SnapshotReadResult::default()
            }],
        })
    }

    async fn serve_call(self: &Arc<Self>, call: Call) -> Result<Reply, ClusterError> {
        let memory = || self.reads.response_memory(bound!(READ_MEMORY_BYTES_MAX, 2048));
        match call {
            Call::Layout(_) | Call::Retired => Err(unreadable()),
            Call::FanOut(request) => self.reads.serve_fan_out(request, &memory()).await.map(Reply::FanOut),
            Call::Timestamp { requester, registers_version, report } => {
                self.timestamps.grant(requester, registers_version, report).await.map(Reply::Timestamp)
            }
            Call::Term => Ok(Reply::Term(self.router.handle.fence_request(FenceCommand::Term).await)),
            Call::Admission(request) => Ok(Reply::Admission(self.reads.serve_admission(request).await)),
            Call::LogEnd => Ok(Reply::LogEnd(self.router.handle.fence_request(FenceCommand::LogEnd).await)),
            Call::Barrier(fence) => Ok(Reply::Barrier(self.projection.serve_barrier(fence).await)),
            Call::Closed(partitions) => Ok(Reply::Closed(self.closing.serve_closed(&partitions))),
            Call::Scrubbed => {
                // A node without a replica learns of the erasure only while the database is active.
                self.database().touch();
                Ok(Reply::Scrubbed(History::of(self).scrubbed()))
            }
            Call::Read { window, request } => {
                let request =
                    v1::SnapshotReadRequest::decode(Bytes::from(request)).map_err(|_| unreadable())?;
                let response = Box::pin(self.answer_within(request, window, &memory())).await?;
                let too_large = ErrorCode::TooLarge.to_string();
                if response.answers.iter().any(|answer| answer.error_code == too_large) {
                    return Ok(Reply::TooLarge);
                }
                Ok(Reply::Read(response.encode_to_vec()))
            }
        }
    }
}
