//! The peer service, and the receiving half of every stream.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use kotoba_base::limits::GRPC_MESSAGE_BYTES_MAX;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1::{
    self,
    peer_service_server::{PeerService, PeerServiceServer},
};
use kotoba_placement::ClusterId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{InboundFrame, frame_from_wire, members_from_wire, message_from_wire},
};
use prost::Message as _;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_stream::{Stream, StreamExt as _, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::{
    Claims, ForwardReplier, HelloRefusal, LocalHello, Peers, claims, count,
    outbound::HELLO_METADATA,
    probe,
    queue::{ConnectionId, FrameStream, PeerQueue},
    reports::REPORT_ID,
};
use crate::handle::Command;

/// The timeout of a handshake.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The peer service. It serves handshakes from the start, and streams once the node is in a cluster.
#[derive(Clone, Debug)]
pub struct PeerServer {
    hello: LocalHello,
    peers: Arc<OnceLock<Peers>>,
    claims: watch::Sender<BTreeMap<String, ClusterId>>,
}

impl PeerServer {
    pub fn new(hello: LocalHello) -> Self {
        Self { hello, peers: Arc::default(), claims: watch::Sender::default() }
    }

    /// The members of other clusters that claim this node.
    pub fn claims(&self) -> Claims {
        self.claims.subscribe()
    }

    /// Accepts streams from now on. A second call is ignored.
    pub(crate) fn attach(&self, peers: Peers) {
        let _ = self.peers.set(peers);
    }

    /// The service, for a server's routes.
    pub fn into_service(self) -> PeerServiceServer<Self> {
        PeerServiceServer::new(self)
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(super) fn peers(&self) -> Result<&Peers, Status> {
        self.peers.get().ok_or_else(|| {
            let node = self.hello.current().node_id;
            HelloRefusal::new(ErrorCode::Unavailable, format!("node {node} is not ready for streams yet"))
                .status()
        })
    }
}

#[tonic::async_trait]
impl PeerService for PeerServer {
    type PeerStreamStream = Pin<Box<dyn Stream<Item = Result<v1::PeerFrame, Status>> + Send>>;
    type SnapshotStreamStream = ReceiverStream<Result<v1::RaftMessage, Status>>;

    /// Responds to any caller, except a data directory that was replaced or removed.
    async fn handshake(&self, request: Request<v1::Hello>) -> Result<Response<v1::Hello>, Status> {
        if let Some(peers) = self.peers.get()
            && let Err(refusal) = peers.on_handshake(request.get_ref())
        {
            return Err(refusal.status());
        }
        let mut hello = self.hello.current();
        // A claim counts even if the caller is refused: its cluster may have a lower level than one that this node has founded.
        claims::note(&self.claims, &hello, request.get_ref());
        super::hello::check_caller(&hello, request.get_ref()).map_err(|refusal| refusal.status())?;
        probe::echo_padding(request.into_inner(), &mut hello);
        Ok(Response::new(hello))
    }

    async fn peer_stream(
        &self,
        request: Request<Streaming<v1::PeerFrame>>,
    ) -> Result<Response<Self::PeerStreamStream>, Status> {
        let peers = self.peers()?.clone();
        let mut inbound = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, inbound.message())
            .await
            .map_err(|_| Status::deadline_exceeded("the node sends no handshake"))??;
        let hello = first
            .and_then(|frame| frame.hello)
            .ok_or_else(|| Status::invalid_argument("the first frame of a stream must be a handshake"))?;
        let member = peers.admit(&hello).map_err(|refusal| refusal.status())?;
        let queue = Arc::clone(&member.queue);
        let connection = queue.begin();
        // This fails only if a newer connection of the same peer has taken over. This one's frames then end at once.
        let _ = queue.establish(connection);
        let frames = FrameStream::new(Arc::clone(&queue), connection, self.hello.answering(&hello));
        let peer = member.record.peer;
        peers.note_connection(peer);
        kotoba_runtime::spawn(async move { receive(&peers, peer, &queue, connection, &mut inbound).await });
        Ok(Response::new(Box::pin(frames.map(Ok))))
    }

    async fn snapshot_stream(
        &self,
        request: Request<Streaming<v1::RaftMessage>>,
    ) -> Result<Response<Self::SnapshotStreamStream>, Status> {
        let peers = self.peers()?.clone();
        let hello = hello_of(request.metadata())?;
        let member = peers.admit(&hello).map_err(|refusal| refusal.status())?;
        let peer = member.record.peer;
        let inbound = request.into_inner();
        // Nothing is sent back. The channel closes when reading ends.
        let (open, answers) = mpsc::channel(1);
        let sender_gone = member.dropped();
        kotoba_runtime::spawn(async move {
            tokio::select! {
                biased;
                () = receive_bulk(&peers, peer, inbound) => {}
                () = sender_gone => {}
            }
            drop(open);
        });
        Ok(Response::new(ReceiverStream::new(answers)))
    }
}

pub(super) fn hello_of(metadata: &MetadataMap) -> Result<v1::Hello, Status> {
    let malformed =
        || Status::invalid_argument("a snapshot stream or a tunnel introduces its node in its metadata");
    let value = metadata.get_bin(HELLO_METADATA).ok_or_else(malformed)?;
    let bytes = value.to_bytes().map_err(|_| malformed())?;
    v1::Hello::decode(bytes).map_err(|_| malformed())
}

/// Dispatches incoming frames until the connection ends, and then notifies the driver at once.
pub(super) async fn receive(
    peers: &Peers,
    peer: PeerId,
    queue: &Arc<PeerQueue>,
    connection: ConnectionId,
    inbound: &mut Streaming<v1::PeerFrame>,
) {
    while let Ok(Some(frame)) = inbound.message().await {
        if !queue.is_current(connection) || !dispatch_frame(peers, peer, queue, connection, frame).await {
            break;
        }
    }
    // A stream that a newer one replaced, or that this node ended, says nothing about the peer.
    if queue.close(connection) {
        tracing::debug!(peer = peer.0, counters = ?peers.counters(), "stream closed");
        let _ = peers.0.config.commands.send(Command::PeerClosed(peer)).await;
    }
}

/// Returns false if the driver has stopped.
async fn dispatch_frame(
    peers: &Peers,
    peer: PeerId,
    queue: &Arc<PeerQueue>,
    connection: ConnectionId,
    frame: v1::PeerFrame,
) -> bool {
    count(&peers.0.counters.frames_received, 1);
    let v1::PeerFrame {
        hello: _,
        life,
        messages,
        heartbeats,
        heartbeat_replies,
        mut forwards,
        forward_replies,
        group_members,
        ping,
        pong,
        gossip,
    } = frame;
    for message in &gossip {
        peers.receive_gossip(peer, message);
    }
    if ping != 0 {
        queue.push_pong(connection, ping);
    }
    if pong != 0
        && let Some(took) = queue.returned(connection, pong)
        && let Some(member) = peers.member_of(peer)
    {
        peers.0.config.metrics.round_trip(&member.record.node_id, took);
    }
    for reply in forward_replies {
        queue.complete(connection, reply);
    }
    if let Some(report) = forwards.pop_if(|forward| forward.id == REPORT_ID)
        && !queue.receive_report(connection, &report.command)
    {
        count(&peers.0.counters.messages_malformed, 1);
    }
    if !forwards.is_empty() {
        let replier = ForwardReplier { queue: Arc::clone(queue), connection };
        peers.serve_calls(&mut forwards, &replier);
        match peers.0.handler.get() {
            _ if forwards.is_empty() => {}
            Some(handler) => handler.handle(peer, forwards, replier),
            None => refuse(&forwards, &replier),
        }
    }
    count(
        &peers.0.counters.messages_received,
        (messages.len() + heartbeats.len() + heartbeat_replies.len()) as u64,
    );
    let (frame, mut errors) = frame_from_wire(life, messages, &heartbeats, &heartbeat_replies);
    let (reports, malformed): (Vec<_>, Vec<_>) =
        group_members.iter().map(members_from_wire).partition(Result::is_ok);
    errors.extend(malformed.into_iter().filter_map(Result::err));
    count(&peers.0.counters.messages_malformed, errors.len() as u64);
    for error in errors {
        tracing::debug!(peer = peer.0, "message dropped: {error}");
    }
    let reports: Vec<_> = reports.into_iter().flatten().collect();
    if !reports.is_empty() && peers.0.config.commands.send(Command::Members(reports)).await.is_err() {
        return false;
    }
    if frame.messages.is_empty() && frame.pulse.is_none() {
        return true;
    }
    peers.0.config.commands.send(Command::Frame { peer, frame }).await.is_ok()
}

fn refuse(forwards: &[v1::Forward], replier: &ForwardReplier) {
    let error = ClusterError::new(ErrorCode::Unavailable, "the node is starting");
    for forward in forwards {
        replier.reply(
            forward.id,
            v1::ClientResponse {
                error_code: error.code().to_string(),
                error_message: error.to_string(),
                partition: forward.partition,
                ..v1::ClientResponse::default()
            },
        );
    }
}

async fn receive_bulk(peers: &Peers, peer: PeerId, mut inbound: Streaming<v1::RaftMessage>) {
    while let Ok(Some(message)) = inbound.message().await {
        let message = match message_from_wire(message) {
            Ok(message) => message,
            Err(error) => {
                count(&peers.0.counters.messages_malformed, 1);
                tracing::debug!(peer = peer.0, "part of a snapshot dropped: {error}");
                continue;
            }
        };
        let frame = InboundFrame { messages: vec![message], pulse: None };
        if peers.0.config.commands.send(Command::Frame { peer, frame }).await.is_err() {
            return;
        }
    }
}
