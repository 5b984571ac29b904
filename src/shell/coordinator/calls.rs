//! Timestamp requests, admissions, fences and small reads as [calls on the peer stream](kotoba_node::peers::Peers::call), with gRPC as the
//! fallback.

use std::time::Duration;

use kotoba_consensus::raft::{Index, PeerId};
use kotoba_node::{peers::ForwardError, routing::Router};
use kotoba_placement::database::LayoutId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_txn::{LeaderWindow, LogEnd, Requester, TermReport, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::read::{
    admission::{AdmissionRequest, Position},
    fan_out::{FanOut, FanOutAnswer},
};
use crate::timestamp::client::Grant;

/// A larger request uses gRPC, so that it does not delay Raft's messages.
pub(super) const REQUEST_BYTES_MAX: usize = 32 << 10;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    /// Unused. It keeps the numbers of the other variants.
    Retired,
    /// An encoded `SnapshotReadRequest`.
    Read {
        window: Option<LeaderWindow>,
        #[serde(with = "serde_bytes")]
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
    Timestamp {
        requester: Requester,
        registers_version: u64,
        report: Option<TermReport>,
    },
    /// Asks for the node's term in the meta group.
    Term,
    /// Prefixes a call for a layout other than the genesis layout.
    Layout(LayoutId),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Timestamp(Grant),
    /// An encoded `SnapshotReadResponse`.
    Read(#[serde(with = "serde_bytes")] Vec<u8>),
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
    Term(Option<TermReport>),
}

/// `None`: the request has to be made through gRPC.
pub(super) async fn send(
    router: &Router,
    peer: PeerId,
    call: impl FnOnce() -> Call,
    within: Duration,
) -> Result<Option<Reply>, ClusterError> {
    let request = match router.handle.layout.id {
        LayoutId::GENESIS => postcard::to_vec(&call()),
        id => postcard::to_vec(&(Call::Layout(id), call())),
    };
    let request = request.expect("plain data always encodes");
    if request.len() > REQUEST_BYTES_MAX {
        return Ok(None);
    }
    let response = match timeout(within, router.peers.call(peer, request.into())).await {
        Ok(Ok(response)) => response,
        Ok(Err(ForwardError::Unavailable | ForwardError::Busy)) => return Ok(None),
        Ok(Err(ForwardError::Unknown)) | Err(_) => {
            let address = router.routing.address(peer).unwrap_or_default();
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

pub(super) fn unreadable() -> ClusterError {
    errors::malformed("a call between nodes cannot be read")
}
