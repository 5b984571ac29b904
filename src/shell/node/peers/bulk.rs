//! Sends snapshot chunks to a peer on a dedicated connection.
//!
//! The connection is opened on demand and closed when idle. Chunks that are queued when it breaks are lost: the core notices the missing
//! replies, and resumes from what has arrived.

use std::{
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use kotoba_db_cluster_proto::v1;
use kotoba_rpc::net::tls::{error_chain, status_chain};
use kotoba_runtime::MutexExt as _;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    PeerId, Peers,
    outbound::{connect, request_with_hello},
    queue::{Pushed, message_bytes},
};

/// The maximum number of queued chunks per peer.
const BULK_ITEMS_MAX: usize = 1024;
/// The maximum queued bytes per peer.
const BULK_BYTES_MAX: usize = 64 << 20;
/// The connection's idle timeout.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Sends snapshots to one peer.
#[derive(Default)]
pub(super) struct BulkSender(Mutex<Option<Link>>);

/// A connection's send queue.
#[derive(Clone)]
struct Link {
    chunks: mpsc::Sender<v1::RaftMessage>,
    bytes: Arc<AtomicUsize>,
}

impl fmt::Debug for BulkSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BulkSender")
    }
}

impl BulkSender {
    /// Queues a chunk, and opens a connection if there is none.
    pub(super) fn send(&self, peers: &Peers, peer: PeerId, message: v1::RaftMessage) -> Pushed {
        let mut link = self.0.locked();
        let live = link.take().filter(|link| !link.chunks.is_closed());
        let live = live.unwrap_or_else(|| open(peers.clone(), peer));
        let pushed = live.push(message);
        *link = Some(live);
        pushed
    }

    /// Closes the connection once its queue is drained.
    pub(super) fn close(&self) {
        *self.0.locked() = None;
    }
}

impl Link {
    fn push(&self, message: v1::RaftMessage) -> Pushed {
        let size = message_bytes(&message);
        if self.bytes.load(Ordering::Relaxed) + size > BULK_BYTES_MAX {
            return Pushed::Full;
        }
        self.bytes.fetch_add(size, Ordering::Relaxed);
        match self.chunks.try_send(message) {
            Ok(()) => Pushed::Queued,
            Err(refused) => {
                self.bytes.fetch_sub(size, Ordering::Relaxed);
                match refused {
                    mpsc::error::TrySendError::Full(_) => Pushed::Full,
                    mpsc::error::TrySendError::Closed(_) => Pushed::NotConnected,
                }
            }
        }
    }
}

fn open(peers: Peers, peer: PeerId) -> Link {
    let (chunks, waiting) = mpsc::channel(BULK_ITEMS_MAX);
    let bytes = Arc::new(AtomicUsize::new(0));
    let link = Link { chunks, bytes: Arc::clone(&bytes) };
    // Chunks come from a thread outside the runtime.
    let runtime = peers.0.runtime.clone();
    runtime.spawn(async move {
        let Some(mut relay) = peers.member_of(peer).map(|member| member.relay.subscribe()) else { return };
        let sent = tokio::select! {
            biased;
            Ok(()) = relay.changed() => Ok(()),
            sent = send_chunks(&peers, peer, waiting, &bytes) => sent,
        };
        if let Err(reason) = sent {
            tracing::warn!(peer = peer.0, "snapshot stream broke: {reason}");
        }
    });
    link
}

/// Connects, and sends until the connection is idle. Dropping `waiting` discards the queued chunks.
async fn send_chunks(
    peers: &Peers,
    peer: PeerId,
    mut waiting: mpsc::Receiver<v1::RaftMessage>,
    bytes: &AtomicUsize,
) -> Result<(), String> {
    let address = peers.address_of(peer).ok_or("the peer is no member any more")?;
    // The receiver authenticates itself only on the main stream.
    if peers.authenticator().is_enforcing() && !peers.is_connected(peer) {
        return Err("the node has not authenticated itself".to_owned());
    }
    let mut client =
        connect(peers, &address, peers.tunnel_to(peer)).await.map_err(|error| error_chain(&error))?;
    let (outgoing, stream) = mpsc::channel(1);
    let request = request_with_hello(peers, peer, ReceiverStream::new(stream));
    let mut answers =
        client.snapshot_stream(request).await.map_err(|status| status_chain(&status))?.into_inner();
    loop {
        tokio::select! {
            biased;
            answer = answers.message() => return match answer {
                Ok(_) => Err("the peer ended it".into()),
                Err(status) => Err(status_chain(&status)),
            },
            chunk = timeout(IDLE_MAX, waiting.recv()) => {
                let Ok(Some(chunk)) = chunk else { return Ok(()) };
                let size = message_bytes(&chunk);
                peers.0.pacer.pass(size as u64).await;
                bytes.fetch_sub(size, Ordering::Relaxed);
                // A transport failure shows up in `answers`, with its reason.
                let _ = outgoing.send(chunk).await;
            }
        }
    }
}
