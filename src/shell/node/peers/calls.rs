//! Small requests that travel on the peer stream, from feature level 9. They share frames with Raft's messages, and cost a
//! fraction of a gRPC call.
//!
//! The released protocol can get no new field, so a call is a forward to a partition that no cluster has.

use std::sync::Arc;

use bytes::Bytes;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use tokio::sync::mpsc;

use super::{ForwardError, ForwardReplier, ForwardResponder, Peers};

const CALL_PARTITION: u32 = u32::MAX;
/// A longer response is withheld while the stream has a backlog, so that responses never crowd out Raft's messages.
const SHORT_RESPONSE_BYTES: usize = 1 << 10;
const BACKLOG_BYTES_MAX: usize = 1 << 20;

/// Serves the calls of other nodes.
pub trait CallHandler: Send + Sync {
    /// Must return without waiting.
    fn handle(&self, request: Bytes, reply: CallReplier);
}

/// Replies to one call.
#[derive(Debug)]
pub struct CallReplier {
    id: u64,
    replier: ForwardReplier,
}

impl CallReplier {
    /// An empty response tells the caller to use gRPC. Calls may be repeated.
    pub fn reply(self, mut response: Bytes) {
        if response.len() > SHORT_RESPONSE_BYTES && self.replier.queue.backlog_bytes() > BACKLOG_BYTES_MAX {
            response.clear();
        }
        self.replier
            .reply(self.id, v1::ClientResponse { transaction: response, ..v1::ClientResponse::default() });
    }
}

impl Peers {
    /// Until this is called, no call is served.
    pub fn set_call_handler(&self, handler: Arc<dyn CallHandler>) {
        self.0.call_handler.get_or_init(|| handler);
    }

    /// Sends a request and waits for its response, without a deadline.
    pub async fn call(&self, peer: PeerId, request: Bytes) -> Result<Bytes, ForwardError> {
        let (to, mut responses) = mpsc::unbounded_channel();
        self.forward_with(peer, CALL_PARTITION, request, ForwardResponder { id: 0, to });
        let response = responses.recv().await.ok_or(ForwardError::Unknown)?.1?.transaction;
        if response.is_empty() { Err(ForwardError::Unavailable) } else { Ok(response) }
    }

    /// Takes the calls out of a frame's forwards, and serves them.
    pub(super) fn serve_calls(&self, forwards: &mut Vec<v1::Forward>, replier: &ForwardReplier) {
        for call in forwards.extract_if(.., |forward| forward.partition == CALL_PARTITION) {
            let reply = CallReplier { id: call.id, replier: replier.clone() };
            match self.0.call_handler.get() {
                Some(handler) => handler.handle(call.command, reply),
                None => reply.reply(Bytes::new()),
            }
        }
    }
}
