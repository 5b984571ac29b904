//! Proposes the writes that other nodes forward to this one.
//!
//! A forwarded write takes one hop: if this node is not the leader, it replies with a leader hint, and the forwarding node retries. All
//! writes of a frame are proposed together and share one channel. Their replies are sent as they become ready.

use std::sync::Arc;

use kotoba_base::limits::TRANSACTION_BYTES_MAX;
use kotoba_consensus::raft::{GroupId, PeerId, Refusal};
use kotoba_db_cluster_proto::v1::{ClientResponse, Forward};
use kotoba_placement::{GroupIdExt as _, PartitionId, database::LayoutId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::sync::mpsc;

use super::{outcome, prepare::Session};
use crate::{
    handle::{Command, NodeHandle, ProposalResult, RequestError, Responder, of_request},
    peers::{ForwardHandler, ForwardReplier},
    routing::Routing,
};

/// The maximum overhead of an entry beyond its operation.
const ENVELOPE_BYTES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct ForwardedWrites {
    handle: NodeHandle,
    routing: Arc<Routing>,
}

impl ForwardedWrites {
    pub(crate) fn new(handle: NodeHandle, routing: Arc<Routing>) -> Self {
        Self { handle, routing }
    }
}

impl ForwardHandler for ForwardedWrites {
    fn handle(&self, from: PeerId, forwards: Vec<Forward>, reply: ForwardReplier) {
        let (to, answers) = mpsc::unbounded_channel();
        let mut partitions = Vec::with_capacity(forwards.len());
        for forward in forwards {
            let place = partitions.len() as u64;
            partitions.push((forward.id, PartitionId(forward.partition)));
            let responder = Responder::Many(place, to.clone());
            self.propose(from, PartitionId(forward.partition), forward.command, responder);
        }
        drop(to);
        let routing = Arc::clone(&self.routing);
        kotoba_runtime::spawn(send_answers(partitions, answers, reply, routing));
    }
}

impl ForwardedWrites {
    fn propose(&self, from: PeerId, partition: PartitionId, entry: bytes::Bytes, responder: Responder) {
        // The driver refuses the groups of a database that this node has not heard of yet.
        let known =
            partition.0 < self.routing.meta().map.partition_count || database_group(partition).is_some();
        if !known || entry.len() > TRANSACTION_BYTES_MAX + ENVELOPE_BYTES_MAX {
            responder.answer(Err(RequestError::Refused(Refusal::Malformed)));
            return;
        }
        // The sender has seen the feature level rise, and this node has not yet.
        if !self.handle.shared.is_migrated() {
            return responder.answer(Err(RequestError::NotHere));
        }
        let proposal = Command::Forwarded { from, group: partition.group(), entry, responder };
        match self.handle.commands.try_send(proposal) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(Command::Forwarded { responder, .. })) => {
                let reason = Refusal::Busy(kotoba_consensus::raft::BusyReason::UncommittedBytes);
                responder.answer(Err(RequestError::Refused(reason)));
            }
            Err(error) => {
                if let Command::Forwarded { responder, .. } = error.into_inner() {
                    responder.answer(Err(RequestError::NotHere));
                }
            }
        }
    }
}

/// Sends the replies to one frame's writes as they become ready.
async fn send_answers(
    writes: Vec<(u64, PartitionId)>,
    mut answers: mpsc::UnboundedReceiver<(u64, ProposalResult)>,
    reply: ForwardReplier,
    routing: Arc<Routing>,
) {
    let mut ready = Vec::new();
    let mut left = writes.len();
    while left > 0 {
        let count = answers.recv_many(&mut ready, left).await;
        if count == 0 {
            // The driver has stopped and dropped the rest. The other node notices when the stream closes.
            return;
        }
        left -= count;
        for (place, result) in ready.drain(..) {
            if let Some(&(id, partition)) = usize::try_from(place).ok().and_then(|place| writes.get(place)) {
                reply.reply(id, response(partition, result, &routing));
            }
        }
    }
}

/// The group of a forward for a non-default database.
fn database_group(partition: PartitionId) -> Option<GroupId> {
    partition
        .0
        .checked_add(1)
        .map(GroupId)
        .filter(|group| !LayoutId::of(*group).is_genesis() && !group.is_control())
}

/// The forwarding node fills in the session.
fn response(partition: PartitionId, result: ProposalResult, routing: &Routing) -> ClientResponse {
    let session = Session { client_id: String::new(), request_id: 0, acked_below: 0 };
    let global = database_group(partition);
    let partition = global.and_then(|group| PartitionId::of_group(group.local())).unwrap_or(partition);
    match result {
        Ok(applied) => outcome::answer(&session, partition, &applied),
        Err(error) => {
            let not_leader = matches!(&error, RequestError::Refused(Refusal::NotLeader(_)));
            let error = match error {
                RequestError::Refused(Refusal::NotLeader(_)) => ClusterError::new(
                    ErrorCode::NoLeader,
                    format!("the node asked does not lead partition {}", partition.0),
                ),
                // A stopping node may already have the entry in its log.
                RequestError::Stopping => {
                    ClusterError::new(ErrorCode::UnknownOutcome, "the node that led is stopping")
                }
                other => of_request(other, partition),
            };
            let mut response = outcome::failed(&session, &error);
            response.partition = partition.0;
            if not_leader {
                let own =
                    global.and_then(|group| routing.handle.of_layout(LayoutId::of(group))).map(Routing::new);
                response.leader_address = own.as_ref().unwrap_or(routing).leader_address(partition.group());
            }
            response
        }
    }
}
