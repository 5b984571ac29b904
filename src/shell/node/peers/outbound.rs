//! Dials peers, and reconnects with exponential backoff.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use kotoba_base::limits::GRPC_MESSAGE_BYTES_MAX;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1::{self, peer_service_client::PeerServiceClient};
use kotoba_rpc::wire::errors;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        credentials::Signed,
        failure::is_tls_failure,
        path::{Path, Tunnel},
        serve::endpoint,
        tls::{error_chain, status_chain},
    },
};
use kotoba_runtime::{Backoff, jittered};
use prost::Message as _;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming, metadata::MetadataValue};

use super::{
    ERROR_CODE_METADATA, GoneReason, PeerRecord, Peers, count,
    inbound::{HELLO_TIMEOUT, receive},
    queue::{ConnectionId, FrameStream, PeerQueue},
};
use crate::handle::Command;

/// The metadata key for the encoded `Hello` of a snapshot stream or a tunnel.
pub(super) const HELLO_METADATA: &str = "kotoba-hello-bin";

/// The pause after a refusal: the other side must be reconfigured, or learn of this node.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// Consecutive failed attempts before a warning is logged.
const ATTEMPTS_QUIET: u32 = 4;

/// The result of a connection attempt.
enum Attempt {
    /// The connection was established, and has ended.
    Served,
    /// The peer is unreachable.
    Unreachable(ClusterError),
    /// One side has refused the other.
    Refused(ClusterError),
    /// The peer reports that this node's data directory is no longer a member.
    Evicted(GoneReason),
}

impl Attempt {
    /// Classifies a failed call.
    fn of_status(record: &PeerRecord, status: &Status) -> Self {
        let code = status.metadata().get(ERROR_CODE_METADATA).and_then(|code| code.to_str().ok());
        match code.map(|code| ClusterError::from_wire(code, status.message())) {
            Some(error) => match GoneReason::of_code(error.code()) {
                Some(reason) => Self::Evicted(reason),
                None => Self::of_refusal(error),
            },
            None if is_tls_failure(status) => {
                let what = format!(
                    "TLS with node {} at {} fails: {}",
                    record.node_id,
                    record.address,
                    status_chain(status)
                );
                Self::Refused(ClusterError::new(ErrorCode::Tls, what))
            }
            None => Self::not_reached(record, &status_chain(status)),
        }
    }

    /// A node that is not ready yet soon will be. Any other refusal needs an operator.
    fn of_refusal(error: ClusterError) -> Self {
        if error.code() == ErrorCode::Unavailable { Self::Unreachable(error) } else { Self::Refused(error) }
    }

    fn not_reached(record: &PeerRecord, why: &str) -> Self {
        let what = format!("node {} does not answer at {}: {why}", record.node_id, record.address);
        Self::Unreachable(ClusterError::new(ErrorCode::PeersDown, what))
    }
}

/// Keeps a stream to a peer for as long as the task lives.
pub(super) async fn keep_connected(
    peers: Peers,
    record: PeerRecord,
    queue: Arc<PeerQueue>,
    mut relay: watch::Receiver<Option<PeerId>>,
) {
    let network = &peers.0.config.network;
    let mut backoff = Backoff::new(network.reconnect_backoff_min, network.reconnect_backoff_max);
    let mut last_warning = None;
    let mut failed_attempts = 0;
    // When the path changes, the old stream is served until the new one is open: the peer must not take its end for a failure.
    let mut former = None;
    loop {
        let opened = tokio::select! {
            biased;
            Ok(()) = relay.changed() => continue,
            opened = open_anywhere(&peers, &record, &queue) => opened,
            never = serve_former(&peers, &record, former.as_mut()) => match never {},
        };
        let is_superseded = |former: &mut OpenStream<'_>| !queue.is_current(former.guard.connection);
        if former.take_if(is_superseded).is_some() && opened.is_err() {
            // The driver may have stopped.
            let _ = peers.0.config.commands.send(Command::PeerClosed(record.peer)).await;
        }
        let ended = match opened {
            Ok(mut stream) => tokio::select! {
                biased;
                Ok(()) = relay.changed() => {
                    former = Some(stream);
                    continue;
                }
                () = stream.serve(&peers, &record) => Attempt::Served,
            },
            Err(failure) => failure,
        };
        let pause = match ended {
            Attempt::Served => {
                (last_warning, failed_attempts) = (None, 0);
                backoff.reset();
                backoff.next_pause()
            }
            // Nodes that start together are not ready for each other at first.
            Attempt::Unreachable(reason) => {
                failed_attempts += 1;
                if failed_attempts > ATTEMPTS_QUIET {
                    warn_once(&mut last_warning, &record, reason);
                }
                backoff.next_pause()
            }
            Attempt::Refused(reason) => {
                count(&peers.0.counters.refusals, 1);
                warn_once(&mut last_warning, &record, reason);
                jittered(REFUSED_PAUSE)
            }
            Attempt::Evicted(reason) => {
                peers.evict(reason, &record);
                jittered(REFUSED_PAUSE)
            }
        };
        tokio::select! {
            biased;
            Ok(()) = relay.changed() => {}
            () = sleep(pause) => {}
            never = serve_former(&peers, &record, former.as_mut()) => match never {},
        }
    }
}

/// Polls the address of a peer that should have dialled this node and has not. It may be dialling this node's old address or a newer data
/// directory of this node, or a node of another cluster may have taken its place.
pub(super) async fn watch_address(peers: Peers, record: PeerRecord, queue: Arc<PeerQueue>) {
    let mut last_warning = None;
    loop {
        // As often as a dialler retries: an emptied node listens for that long before it founds a cluster.
        sleep(jittered(peers.0.config.network.reconnect_backoff_max)).await;
        if queue.is_connected() {
            last_warning = None;
            continue;
        }
        match check_address(&peers, &record).await {
            Attempt::Served | Attempt::Unreachable(_) => {}
            Attempt::Refused(reason) => warn_once(&mut last_warning, &record, reason),
            Attempt::Evicted(reason) => peers.evict(reason, &record),
        }
    }
}

async fn check_address(peers: &Peers, record: &PeerRecord) -> Attempt {
    match handshake(peers, &record.address, Some(record)).await {
        Ok(hello) => match peers.identify(&hello) {
            Ok(_) => Attempt::Served,
            Err(refusal) => Attempt::of_refusal(refusal.into()),
        },
        Err(status) => Attempt::of_status(record, &status),
    }
}

/// Exchanges hellos with the node at an address, where a member may be expected.
pub(super) async fn handshake(
    peers: &Peers,
    address: &str,
    expected: Option<&PeerRecord>,
) -> Result<v1::Hello, Status> {
    let own = &peers.0.config.hello;
    let hello = expected.map_or_else(|| own.brief(), |member| own.dialling(member));
    let request = async {
        let connected = connect(peers, address, peers.tunnel_at(address)).await;
        let mut client = connected.map_err(|error| Status::unavailable(error_chain(&error)))?;
        Ok(client.handshake(hello).await?.into_inner())
    };
    let late = |_| Status::deadline_exceeded("it sends no handshake");
    timeout(HELLO_TIMEOUT, request).await.map_err(late)?
}

/// Finds a peer that does not respond at its registered address, by trying the one it reported and the configured ones that belong to no
/// member. So moved nodes find each other before the meta group has a leader that could record their new addresses.
async fn locate(peers: &Peers, record: &PeerRecord) -> Option<String> {
    for address in peers.other_addresses(record.peer) {
        if let Ok(hello) = handshake(peers, &address, None).await
            && peers.identify(&hello).is_ok_and(|found| found == *record)
        {
            return Some(address);
        }
    }
    None
}

/// Logs a reason once, not at every attempt.
fn warn_once(last_warning: &mut Option<ClusterError>, record: &PeerRecord, reason: ClusterError) {
    if last_warning.as_ref() != Some(&reason) {
        tracing::warn!(node = %record.node_id, address = %record.address, "no stream: {}", reason.report());
        *last_warning = Some(reason);
    }
}

/// A stream whose handshake is complete.
struct OpenStream<'a> {
    guard: ConnectionGuard<'a>,
    inbound: Streaming<v1::PeerFrame>,
    /// Keeps the outgoing half open after its last frame.
    _outbound: mpsc::Sender<v1::PeerFrame>,
}

impl OpenStream<'_> {
    async fn serve(&mut self, peers: &Peers, record: &PeerRecord) {
        receive(peers, record.peer, self.guard.queue, self.guard.connection, &mut self.inbound).await;
    }
}

/// Serves the stream on the previous path, if there is one.
async fn serve_former(peers: &Peers, record: &PeerRecord, former: Option<&mut OpenStream<'_>>) -> Infallible {
    if let Some(stream) = former {
        stream.serve(peers, record).await;
    }
    pending().await
}

/// Opens the stream at the peer's known address, or where it has moved to.
async fn open_anywhere<'a>(
    peers: &Peers,
    record: &PeerRecord,
    queue: &'a Arc<PeerQueue>,
) -> Result<OpenStream<'a>, Attempt> {
    let opened = open(peers, record, &record.address, queue).await;
    if matches!(opened, Err(Attempt::Unreachable(_)))
        && let Some(address) = locate(peers, record).await
    {
        return open(peers, record, &address, queue).await;
    }
    opened
}

async fn open<'a>(
    peers: &Peers,
    record: &PeerRecord,
    address: &str,
    queue: &'a Arc<PeerQueue>,
) -> Result<OpenStream<'a>, Attempt> {
    let channel = match dial(peers, address, peers.tunnel_at(address)).await {
        Ok(channel) => channel,
        Err(error) => return Err(Attempt::not_reached(record, &error_chain(&error))),
    };
    let mut client = client_of(Signed::new(channel.clone(), peers.0.config.signature.clone()));
    let own = match timeout(HELLO_TIMEOUT, client.handshake(peers.0.config.hello.dialling(record))).await {
        Ok(Ok(other)) => answer(peers, record, address, other.get_ref())?,
        Ok(Err(status)) => return Err(Attempt::of_status(record, &status)),
        Err(_) => return Err(Attempt::not_reached(record, "it sends no handshake")),
    };
    check_secret(peers, record, &channel).await?;
    let guard = ConnectionGuard { queue, connection: queue.begin() };
    let frames = FrameStream::new(Arc::clone(queue), guard.connection, own);
    let (_outbound, tail) = mpsc::channel(1);
    let exchange = async {
        let mut inbound = client.peer_stream(frames.chain(ReceiverStream::new(tail))).await?.into_inner();
        let first = inbound.message().await?;
        Ok::<_, Status>((inbound, first))
    };
    let (inbound, first) = match timeout(HELLO_TIMEOUT, exchange).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(status)) => return Err(Attempt::of_status(record, &status)),
        Err(_) => return Err(Attempt::not_reached(record, "it sends no handshake")),
    };
    let Some(hello) = first.and_then(|frame| frame.hello) else {
        let what = format!("node {} at {address} sends no handshake", record.node_id);
        return Err(Attempt::Refused(ClusterError::new(ErrorCode::ProtocolVersion, what)));
    };
    match peers.recognise(&hello) {
        Ok(member) if member.record == *record => {}
        Ok(other) => {
            let what =
                format!("node {} answers at {address} in place of {}", other.record.node_id, record.node_id);
            return Err(Attempt::Refused(ClusterError::new(ErrorCode::NodeIdMismatch, what)));
        }
        Err(refusal) => return Err(Attempt::of_refusal(refusal.into())),
    }
    if !queue.establish(guard.connection) {
        return Err(Attempt::not_reached(record, "it was removed or replaced meanwhile"));
    }
    peers.note_connection(record.peer);
    Ok(OpenStream { guard, inbound, _outbound })
}

/// This node's hello for a stream. An attacker could claim that a member has moved, and replay the challenge of its real address there. So
/// only an address that the cluster or the operator has named may differ from the one that is signed.
fn answer(
    peers: &Peers,
    record: &PeerRecord,
    address: &str,
    other: &v1::Hello,
) -> Result<v1::Hello, Attempt> {
    let config = &peers.0.config;
    if [&other.address, &record.address].into_iter().chain(&config.listed).any(|known| known == address) {
        return Ok(config.hello.answering(other));
    }
    Err(Attempt::not_reached(record, "the node at its new address names another one"))
}

/// Refuses a peer that has no cluster secret, if this node requires one. Such a peer accepts a call with a wrong secret. One with another
/// secret refuses the stream by itself.
async fn check_secret(peers: &Peers, record: &PeerRecord, channel: &Channel) -> Result<(), Attempt> {
    let Some(wrong) = peers.0.config.signature.with_wrong_secret() else { return Ok(()) };
    let mut client = client_of(Signed::new(channel.clone(), wrong));
    match timeout(HELLO_TIMEOUT, client.peer_stream(tokio_stream::empty())).await {
        Ok(Err(status)) if errors::of_status(&status).code() == ErrorCode::ClusterSecret => Ok(()),
        // The handler's response to a stream without frames.
        Ok(Err(status)) if status.code() == tonic::Code::InvalidArgument => {
            let what = format!("node {} has no cluster secret, and is sent nothing", record.node_id);
            Err(Attempt::Refused(ClusterError::new(ErrorCode::ClusterSecret, what)))
        }
        Ok(Err(status)) => Err(Attempt::of_status(record, &status)),
        Ok(Ok(_)) | Err(_) => {
            Err(Attempt::not_reached(record, "it does not show that it has the cluster secret"))
        }
    }
}

/// A request whose metadata carries this node's hello for a member.
pub(super) fn request_with_hello<M>(peers: &Peers, receiver: PeerId, message: M) -> Request<M> {
    let hello = v1::Hello { proof: peers.proof_for_member(receiver), ..peers.0.config.hello.brief() };
    let (mut request, hello) = (Request::new(message), hello.encode_to_vec());
    request.metadata_mut().insert_bin(HELLO_METADATA, MetadataValue::from_bytes(&hello));
    request
}

/// A new connection to `address`.
pub(super) async fn channel(
    peers: &Peers,
    address: &str,
    tunnel: Option<Arc<dyn Tunnel>>,
) -> Result<Signed, tonic::transport::Error> {
    Ok(Signed::new(dial(peers, address, tunnel).await?, peers.0.config.signature.clone()))
}

async fn dial(
    peers: &Peers,
    address: &str,
    tunnel: Option<Arc<dyn Tunnel>>,
) -> Result<Channel, tonic::transport::Error> {
    let config = &peers.0.config;
    endpoint(address, config.tls.as_ref(), &config.network)?
        .over(Path { tunnel, abandoned: None })
        .connect()
        .await
}

/// A client of the peer service at `address`, connected.
pub(super) async fn connect(
    peers: &Peers,
    address: &str,
    tunnel: Option<Arc<dyn Tunnel>>,
) -> Result<PeerServiceClient<Signed>, tonic::transport::Error> {
    channel(peers, address, tunnel).await.map(client_of)
}

fn client_of(channel: Signed) -> PeerServiceClient<Signed> {
    PeerServiceClient::new(channel)
        .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
}

/// Closes a connection however its attempt ends, including cancellation.
struct ConnectionGuard<'a> {
    queue: &'a Arc<PeerQueue>,
    connection: ConnectionId,
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        self.queue.close(self.connection);
    }
}
