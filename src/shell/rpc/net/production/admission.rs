//! Connection admission control, so that clients cannot exhaust the file descriptors that the log, the store and peers need.
//!
//! Clients get slots for half of the process's descriptors. A connection beyond that is *pending*: it is admitted if its first call
//! identifies a member, and other calls get a busy error. Few connections may be pending, and a new one evicts the oldest.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{Stream, stream};
use kotoba_base::limits::{CONNECTIONS_MAX, NEWCOMERS_MAX};
use kotoba_runtime::{MutexExt as _, fs};
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, sleep},
};
use tonic::{codegen::http, transport::server::Connected};

use super::{
    idle_timer::{IdleTimer, PeerKind},
    socket::{Accepted, Socket},
};
use crate::net::{
    serve::is_from_member,
    tls::{Tls, certificate::ClientIdentity},
};

/// The pause after `accept` fails for lack of descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The minimum interval between warnings about refused connections.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Connections beyond this count form the *crowd*, which is pinged less often.
const CROWD_THRESHOLD: usize = 256;
/// The node warns if it has fewer slots than this.
const SLOTS_WARN_BELOW: usize = 2048;

/// Assigns slots to connections. Clones share the slots.
#[derive(Clone, Debug)]
pub(crate) struct Admission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    slots: Arc<Semaphore>,
    slots_max: usize,
    below_crowd: Arc<Semaphore>,
    pending_max: usize,
    pending: Mutex<Vec<PendingConnection>>,
    refused: Counter,
    open: Gauge,
    last_warning: Mutex<Option<Instant>>,
}

/// A connection without a slot.
#[derive(Debug)]
struct PendingConnection {
    /// Weak, so that dropping the connection releases its slot.
    slot: Weak<OnceLock<Slot>>,
    /// Ends the connection.
    evict: oneshot::Sender<()>,
}

/// Why a connection is admitted.
#[derive(Debug)]
enum Slot {
    /// It holds a client permit, which is released with the connection.
    Client { _permit: OwnedSemaphorePermit },
    /// It comes from another member.
    Member,
}

impl PendingConnection {
    fn is_pending(&self) -> bool {
        self.slot.upgrade().is_some_and(|slot| slot.get().is_none())
    }
}

impl Admission {
    /// Derives the number of slots from the descriptor limit. `refused` counts connections that got none.
    pub(crate) fn new(refused: Counter, open: Gauge) -> Self {
        let slots = fs::open_files_max().map_or(CONNECTIONS_MAX, |files| (files / 2).min(CONNECTIONS_MAX));
        if slots < SLOTS_WARN_BELOW {
            tracing::warn!(
                "only {slots} connections of clients are served: raise the limit of open files (ulimit -n) for more"
            );
        }
        Self::with_slots(slots, NEWCOMERS_MAX.min(slots / 4).max(1), refused, open)
    }

    fn with_slots(slots_max: usize, pending_max: usize, refused: Counter, open: Gauge) -> Self {
        let slots = Arc::new(Semaphore::new(slots_max));
        let (pending, last_warning) = (Mutex::default(), Mutex::default());
        let below_crowd = Arc::new(Semaphore::new(CROWD_THRESHOLD));
        Self(Arc::new(Inner {
            slots,
            below_crowd,
            slots_max,
            pending_max,
            pending,
            refused,
            open,
            last_warning,
        }))
    }

    /// Accepts connections, and retries after a pause if `accept` fails.
    pub(super) fn incoming(
        self,
        listener: TcpListener,
        tls: Option<Tls>,
        ping_round: Duration,
    ) -> impl Stream<Item = Connection> {
        stream::unfold((self, listener, tls), move |(admission, listener, tls)| async move {
            if admission.0.slots.available_permits() == 0 {
                // Let an evicted connection close its descriptor before another is opened.
                tokio::task::yield_now().await;
            }
            loop {
                match listener.accept().await {
                    Ok((stream, from)) => {
                        let connection = admission.admit(
                            Accepted::new(stream, tls.as_ref()),
                            from,
                            IdleTimer::new(ping_round),
                        );
                        return Some((connection, (admission, listener, tls)));
                    }
                    // The peer gave up meanwhile.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        admission.warn_throttled(|| format!("a connection cannot be accepted now: {error}"));
                        sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        })
    }

    fn admit(&self, stream: Accepted, from: SocketAddr, idle_timer: IdleTimer) -> Connection {
        self.0.open.inc();
        let info = ConnectionInfo {
            address: from,
            admission: self.clone(),
            slot: Arc::default(),
            peer: Arc::default(),
        };
        let evict = if info.try_acquire_slot() { None } else { Some(self.add_pending(&info)) };
        let below_crowd_permit = Arc::clone(&self.0.below_crowd).try_acquire_owned().ok();
        Connection { stream, idle_timer, below_crowd_permit, info, evict }
    }

    /// Registers a pending connection, and evicts the oldest if there are too many.
    fn add_pending(&self, info: &ConnectionInfo) -> oneshot::Receiver<()> {
        self.warn_throttled(|| {
            format!(
                "clients have all {} connections that this node serves: others are refused",
                self.0.slots_max
            )
        });
        let (evict, evicted) = oneshot::channel();
        let mut pending = self.0.pending.locked();
        // Dropping a sender does not evict its connection.
        pending.retain(|other| other.is_pending() && !other.evict.is_closed());
        if pending.len() >= self.0.pending_max {
            // The connection may have closed already.
            let _ = pending.remove(0).evict.send(());
        }
        pending.push(PendingConnection { slot: Arc::downgrade(&info.slot), evict });
        evicted
    }

    /// Logs a warning, at most once per `WARN_INTERVAL`.
    fn warn_throttled(&self, what: impl FnOnce() -> String) {
        let mut last_warning = self.0.last_warning.locked();
        if last_warning.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            *last_warning = Some(Instant::now());
            tracing::warn!("{}", what());
        }
    }
}

/// The connection's state, attached to each of its requests.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    pub(super) address: SocketAddr,
    admission: Admission,
    slot: Arc<OnceLock<Slot>>,
    peer: Arc<PeerState>,
}

/// What is known about the peer.
#[derive(Debug, Default)]
struct PeerState {
    peer_kind: OnceLock<PeerKind>,
    /// The identity in its certificate.
    identity: OnceLock<ClientIdentity>,
}

/// Records whether the connection's first request came from a member or a client.
pub(super) fn record_peer_kind<B>(request: http::Request<B>) -> http::Request<B> {
    if let Some(info) = request.extensions().get::<ConnectionInfo>() {
        info.peer
            .peer_kind
            .get_or_init(|| if is_from_member(&request) { PeerKind::Member } else { PeerKind::Client });
    }
    request
}

/// The user that the client certificate of a gRPC call names.
pub fn certified_user(call: &http::request::Parts) -> Option<&str> {
    let ClientIdentity::User(user) = call.extensions.get::<ConnectionInfo>()?.peer.identity.get()? else {
        return None;
    };
    // A browser also presents its certificate for cross-site requests, but those cannot have this content type.
    call.headers.get(http::header::CONTENT_TYPE)?.as_bytes().starts_with(b"application/grpc").then_some(user)
}

/// Whether the connection's certificate is marked as a client's, and so is not a node's.
pub fn is_certified_client(request: &http::Extensions) -> bool {
    request.get::<ConnectionInfo>().is_some_and(|info| info.peer.identity.get().is_some())
}

impl ConnectionInfo {
    /// Returns true if the connection has a slot or can take a free one.
    pub(crate) fn try_acquire_slot(&self) -> bool {
        if self.slot.get().is_some() {
            return true;
        }
        let permit = Arc::clone(&self.admission.0.slots).try_acquire_owned();
        // Another request of the connection may have been faster.
        permit.is_ok_and(|_permit| {
            let _ = self.slot.set(Slot::Client { _permit });
            true
        })
    }

    /// Admits a member's connection regardless of the number of clients.
    pub(crate) fn admit_as_member(&self) {
        if self.peer.identity.get().is_none() {
            let _ = self.slot.set(Slot::Member);
        }
    }
}

/// A connection that was accepted.
pub(super) struct Connection {
    stream: Accepted,
    idle_timer: IdleTimer,
    below_crowd_permit: Option<OwnedSemaphorePermit>,
    info: ConnectionInfo,
    /// Completes when this pending connection is evicted.
    evict: Option<oneshot::Receiver<()>>,
}

impl Connection {
    /// Whether `CROWD_THRESHOLD` connections were open when this one arrived.
    pub(super) fn is_in_crowd(&self) -> bool {
        self.below_crowd_permit.is_none()
    }

    fn socket(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Socket>>> {
        self.stream.poll_open(context, &self.info.peer.identity)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.info.admission.0.open.dec();
        if self.info.slot.get().is_none() {
            self.info.admission.0.refused.inc();
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(evict) = &mut self.evict
            && let Poll::Ready(evicted) = Pin::new(evict).poll(context)
        {
            self.evict = None;
            // Its first call may just have acquired a slot.
            if evicted.is_ok() && self.info.slot.get().is_none() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
        }
        let before = into.filled().len();
        let read = match self.socket(context)? {
            Poll::Ready(socket) => socket.poll_read(context, into),
            Poll::Pending => Poll::Pending,
        };
        let Self { idle_timer, info, stream, .. } = &mut *self;
        if read.is_ready() {
            idle_timer.on_read(&into.filled()[before..]);
        } else if idle_timer.has_expired(context, info.peer.peer_kind.get().copied()) {
            *stream = Accepted::Ended;
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.socket(context))?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket(context))?.poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.socket(context))?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slot_acquired_late_is_released_with_the_connection() {
        let admission = Admission::with_slots(1, 4, Counter::default(), Gauge::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connect = async || {
            let _client = tokio::net::TcpStream::connect(address).await.unwrap();
            admission.admit(
                Accepted::new(listener.accept().await.unwrap().0, None),
                address,
                IdleTimer::new(WARN_INTERVAL),
            )
        };
        let first = connect().await;
        let second = connect().await;
        assert!(!second.info.try_acquire_slot());
        drop(first);
        assert!(second.info.try_acquire_slot());
        drop(second);
        assert!(connect().await.info.slot.get().is_some());
    }
}
