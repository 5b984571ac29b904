//! Tunnels around a broken link: the dialler's end, and the relay in the middle.
//!
//! A tunnel is one gRPC stream of bytes. The relay copies them to a connection of its own to the target, which sees an ordinary
//! caller. It dials only members' addresses and only directly, so a tunnel has one hop. When either side closes, so does the other.

use std::{io, pin::Pin, sync::Arc};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1::{
    TunnelChunk,
    relay_service_client::RelayServiceClient,
    relay_service_server::{RelayService, RelayServiceServer},
};
use kotoba_rpc::net::{self, Socket, path::Tunnel, tls::status_chain};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, split},
    sync::mpsc,
    time::timeout,
};
use tokio_stream::{Stream, StreamExt as _, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};

use super::{
    PeerServer, Peers,
    inbound::{HELLO_TIMEOUT, hello_of},
    outbound::{channel, request_with_hello},
};

/// Metadata of a tunnel: the peer id of its target.
const TARGET_METADATA: &str = "kotoba-target";
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Chunks that wait for the stream's flow control.
const CHUNKS_QUEUED_MAX: usize = 4;

impl Peers {
    /// Dials a peer through another member from now on, or directly. Returns whether that is a change.
    pub(crate) fn set_relay(&self, peer: PeerId, relay: Option<PeerId>) -> bool {
        self.member_of(peer).is_some_and(|member| {
            member.relay.send_if_modified(|current| std::mem::replace(current, relay) != relay)
        })
    }

    /// The tunnel for connections to a peer. `None`: they are direct.
    pub(crate) fn tunnel_to(&self, target: PeerId) -> Option<Arc<dyn Tunnel>> {
        let relay = (*self.member_of(target)?.relay.borrow())?;
        Some(Arc::new(RelayTunnel { peers: self.clone(), relay, target }))
    }
}

#[derive(Debug)]
struct RelayTunnel {
    peers: Peers,
    relay: PeerId,
    target: PeerId,
}

impl RelayTunnel {
    async fn dial(&self) -> io::Result<Box<dyn Socket>> {
        let address =
            self.peers.address_of(self.relay).ok_or_else(|| io::Error::other("the relay is no member"))?;
        let channel = channel(&self.peers, &address, None).await.map_err(io::Error::other)?;
        let (outbound, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
        let mut request = request_with_hello(&self.peers, self.relay, ReceiverStream::new(chunks));
        request.metadata_mut().insert(TARGET_METADATA, self.target.0.into());
        let refused =
            |status| io::Error::other(format!("through the relay at {address}: {}", status_chain(&status)));
        let inbound = RelayServiceClient::new(channel).tunnel(request).await.map_err(refused)?.into_inner();
        let (near, far) = duplex(CHUNK_BYTES_MAX);
        kotoba_runtime::spawn(splice(Box::new(far), inbound, outbound));
        Ok(Box::new(near))
    }
}

impl Tunnel for RelayTunnel {
    fn open(&self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async { timeout(HELLO_TIMEOUT, self.dial()).await.map_err(|_| io::ErrorKind::TimedOut)? })
    }
}

impl PeerServer {
    /// The service that relays for other members.
    pub fn into_relay_service(self) -> RelayServiceServer<Self> {
        RelayServiceServer::new(self).max_decoding_message_size(2 * CHUNK_BYTES_MAX)
    }
}

#[tonic::async_trait]
impl RelayService for PeerServer {
    type TunnelStream = Pin<Box<dyn Stream<Item = Result<TunnelChunk, Status>> + Send>>;

    async fn tunnel(
        &self,
        request: Request<Streaming<TunnelChunk>>,
    ) -> Result<Response<Self::TunnelStream>, Status> {
        let peers = self.peers()?;
        let caller = peers.admit(&hello_of(request.metadata())?).map_err(|refusal| refusal.status())?;
        let target = request.metadata().get(TARGET_METADATA).and_then(|id| id.to_str().ok()?.parse().ok());
        let target = target.and_then(|id| peers.member_of(PeerId(id)));
        let target = target.ok_or_else(|| Status::not_found("a tunnel must lead to another member"))?;
        let permit = Arc::clone(&peers.0.tunnels).try_acquire_owned();
        let permit =
            permit.map_err(|_| Status::resource_exhausted("this node relays too many connections"))?;
        let address = &target.current_address();
        let socket = timeout(peers.0.config.network.connect_timeout, net::connect_plain(address)).await;
        let socket = socket.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let socket = socket.map_err(|error| Status::unavailable(format!("{address}: {error}")))?;
        let (outbound, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
        let caller_gone = caller.dropped();
        kotoba_runtime::spawn(async move {
            tokio::select! {
                biased;
                () = splice(socket, request.into_inner(), outbound) => {}
                () = caller_gone => {}
            }
            drop(permit);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(chunks).map(Ok))))
    }
}

/// Copies in both directions until one of them ends.
async fn splice(
    socket: Box<dyn Socket>,
    mut inbound: Streaming<TunnelChunk>,
    outbound: mpsc::Sender<TunnelChunk>,
) {
    let (mut reader, mut writer) = split(socket);
    let receiving = async {
        while let Ok(Some(chunk)) = inbound.message().await
            && writer.write_all(&chunk.data).await.is_ok()
            && writer.flush().await.is_ok()
        {}
    };
    let sending = async {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        while let Ok(length @ 1..) = reader.read(&mut buffer).await
            && outbound.send(TunnelChunk { data: Bytes::copy_from_slice(&buffer[..length]) }).await.is_ok()
        {
        }
    };
    tokio::select! {
        biased;
        () = receiving => {}
        () = sending => {}
    }
}
