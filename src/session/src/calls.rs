//! Timestamp requests, admissions, fences and small reads as [calls on the peer stream](kotoba_node::peers::Peers::call). Whatever cannot go that
//! way uses gRPC.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, PeerId};
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    handle::fence::FenceCommand,
    peers::{CallHandler, CallReplier, ForwardError},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_txn::{LeaderWindow, LogEnd, Requester, Timestamp};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    TransactionManager,
    projection::admission::{AdmissionRequest, Position},
    read::{
        fan_out::{FanOut, FanOutAnswer},
        transport::ResponseMemory,
    },
    timestamp::oracle::Grant,
};

/// Bytes of a request beyond which it uses gRPC, so that Raft's messages do not wait behind it.
pub(super) const REQUEST_BYTES_MAX: usize = 32 << 10;
/// The memory of a read beyond which it is abandoned, and made again through gRPC. The response has a third of it at most.
const READ_MEMORY_BYTES_MAX: usize = 384 << 10;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    Timestamp {
        is_for_leader: bool,
        registers_version: u64,
    },
    /// An encoded `LookRequest`.
    Read {
        window: Option<LeaderWindow>,
        request: Vec<u8>,
    },
    Admission(AdmissionRequest),
    FanOut(FanOut),
    /// Asks where the log of the meta group ends.
    LogEnd,
    /// Asks the meta group's leader for a committed entry above a fence.
    Barrier(Index),
    /// Asks for the closed timestamps of partitions.
    Closed(Vec<u32>),
    /// Asks for the last erasure that the node has removed from its files.
    Scrubbed,
    /// From feature level 10.
    CommitTimestamp {
        registers_version: u64,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Timestamp(Grant),
    /// An encoded `LookResponse`.
    Read(Vec<u8>),
    Failed {
        code: String,
        message: String,
    },
    TooLarge,
    Admission(Vec<Option<Position>>),
    FanOut(Vec<FanOutAnswer>),
    LogEnd(Option<LogEnd>),
    Barrier(Option<Index>),
    Closed(Vec<Option<Timestamp>>),
    Scrubbed(Timestamp),
}

/// Serves other nodes' calls for as long as this node coordinates transactions.
pub(super) struct Server(pub(super) Weak<TransactionManager>);

impl CallHandler for Server {
    fn handle(&self, request: Bytes, reply: CallReplier) {
        let Some(transactions) = self.0.upgrade() else { return reply.reply(Bytes::new()) };
        kotoba_runtime::spawn(async move {
            let within = transactions.router.deadline;
            let served = timeout(within, transactions.serve_call(&request))
                .await
                .unwrap_or(Err(ClusterError::NoLeader));
            let response = served.unwrap_or_else(|error| match error.code() {
                ErrorCode::TooLarge => Reply::TooLarge,
                code => Reply::Failed { code: code.to_string(), message: error.to_string() },
            });
            reply.reply(postcard::to_allocvec(&response).expect("plain data always encodes").into());
        });
    }
}

impl TransactionManager {
    /// `None`: the request has to be made through gRPC.
    pub(super) async fn call(
        &self,
        peer: PeerId,
        call: impl FnOnce() -> Call,
        within: Duration,
    ) -> Result<Option<Reply>, ClusterError> {
        if self.router.handle.shared.level() < FeatureLevel::CHANGE_ROWS {
            return Ok(None);
        }
        let request = postcard::to_allocvec(&call()).expect("plain data always encodes");
        if request.len() > REQUEST_BYTES_MAX {
            return Ok(None);
        }
        let response = match timeout(within, self.router.peers.call(peer, request.into())).await {
            Ok(Ok(response)) => response,
            Ok(Err(ForwardError::Unavailable | ForwardError::Busy)) => return Ok(None),
            Ok(Err(ForwardError::Unknown)) | Err(_) => {
                let address = self.router.routing.address(peer).unwrap_or_default();
                return Err(ClusterError::new(
                    ErrorCode::Unavailable,
                    format!("the node at {address} did not answer"),
                ));
            }
        };
        match postcard::from_bytes(&response).map_err(|_| unreadable())? {
            Reply::TooLarge => Ok(None),
            Reply::Failed { code, message } => Err(ClusterError::from_wire(&code, &message)),
            reply => Ok(Some(reply)),
        }
    }

    async fn serve_call(self: &Arc<Self>, request: &[u8]) -> Result<Reply, ClusterError> {
        let memory =
            || ResponseMemory::up_to(&*self.internal_activity(), bound!(READ_MEMORY_BYTES_MAX, 2048));
        match postcard::from_bytes(request).map_err(|_| unreadable())? {
            Call::FanOut(request) => self.serve_fan_out(request, &memory()).await.map(Reply::FanOut),
            Call::Timestamp { is_for_leader, registers_version } => {
                let requester = if is_for_leader { Requester::Leader } else { Requester::Reader };
                self.grant(requester, registers_version).await.map(Reply::Timestamp)
            }
            Call::CommitTimestamp { registers_version } => {
                self.grant(Requester::Committer, registers_version).await.map(Reply::Timestamp)
            }
            Call::Admission(request) => Ok(Reply::Admission(self.serve_admission(request).await)),
            Call::LogEnd => Ok(Reply::LogEnd(self.router.handle.ask_fence(FenceCommand::LogEnd).await)),
            Call::Barrier(fence) => Ok(Reply::Barrier(self.serve_barrier(fence).await)),
            Call::Closed(partitions) => Ok(Reply::Closed(self.serve_closed(&partitions))),
            Call::Scrubbed => Ok(Reply::Scrubbed(self.scrubbed())),
            Call::Read { window, request } => {
                let request = v1::LookRequest::decode(Bytes::from(request)).map_err(|_| unreadable())?;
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

pub(super) fn unreadable() -> ClusterError {
    errors::malformed("a call between nodes cannot be read")
}
