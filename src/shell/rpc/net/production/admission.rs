//! Which connections a node takes, so that clients never use up the files that log, store and other members need.
//!
//! A connection is an open file. Clients may have half of those that the process can open. A connection beyond that is a
//! newcomer: another member shows with its first call who it is, and stays; every other call is answered that the node is
//! busy. There are few newcomers at a time, and a further one takes the place of the oldest.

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
use kotoba_runtime::fs;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, sleep},
};
use tonic::{codegen::http, transport::server::Connected};

use super::{
    silence::{Asker, Silence},
    socket::{Accepted, Socket},
};
use crate::net::{
    serve::is_of_member,
    tls::{Tls, certificate::Holder},
};

/// The pause after the system could not give a connection: it lacks files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often it is said that connections are refused.
const SAY_AGAIN: Duration = Duration::from_secs(60);

/// Connections beyond so many are the crowd.
const BEFORE_CROWD: usize = 256;
/// With fewer places the operator is told.
const PLACES_FEW: usize = 2048;

/// Gives connections their places. Clones are the same places.
#[derive(Clone, Debug)]
pub(crate) struct Admission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    places: Arc<Semaphore>,
    places_max: usize,
    few: Arc<Semaphore>,
    newcomers_max: usize,
    newcomers: Mutex<Vec<Newcomer>>,
    refused: Counter,
    open: Gauge,
    said: Mutex<Option<Instant>>,
}

/// A connection without a place.
#[derive(Debug)]
struct Newcomer {
    /// Gone with the connection, which gives its place back.
    place: Weak<OnceLock<Place>>,
    /// Ends the connection.
    end: oneshot::Sender<()>,
}

/// Why a connection may stay.
#[derive(Debug)]
enum Place {
    /// One of those that clients have, given back with the connection.
    OfClients { _permit: OwnedSemaphorePermit },
    /// It is another member's.
    OfMember,
}

impl Newcomer {
    fn still_waits(&self) -> bool {
        self.place.upgrade().is_some_and(|place| place.get().is_none())
    }
}

impl Admission {
    /// Places for as many clients as this process has files for. `refused` counts connections that got none.
    pub(crate) fn new(refused: Counter, open: Gauge) -> Self {
        let places = fs::open_files_max().map_or(CONNECTIONS_MAX, |files| (files / 2).min(CONNECTIONS_MAX));
        if places < PLACES_FEW {
            tracing::warn!(
                "only {places} connections of clients are served: raise the limit of open files (ulimit -n) for more"
            );
        }
        Self::with_places(places, NEWCOMERS_MAX.min(places / 4).max(1), refused, open)
    }

    fn with_places(places_max: usize, newcomers_max: usize, refused: Counter, open: Gauge) -> Self {
        let places = Arc::new(Semaphore::new(places_max));
        let (newcomers, said) = (Mutex::default(), Mutex::default());
        let few = Arc::new(Semaphore::new(BEFORE_CROWD));
        Self(Arc::new(Inner { places, few, places_max, newcomers_max, newcomers, refused, open, said }))
    }

    /// The connections that arrive. What the system cannot give now, it is asked for again later.
    pub(super) fn incoming(
        self,
        listener: TcpListener,
        tls: Option<Tls>,
        ping_round: Duration,
    ) -> impl Stream<Item = Guest> {
        stream::unfold((self, listener, tls), move |(admission, listener, tls)| async move {
            if admission.0.places.available_permits() == 0 {
                // A newcomer that has to leave closes its file before another one is opened.
                tokio::task::yield_now().await;
            }
            loop {
                match listener.accept().await {
                    Ok((stream, from)) => {
                        let guest = admission.receive(
                            Accepted::new(stream, tls.as_ref()),
                            from,
                            Silence::new(ping_round),
                        );
                        return Some((guest, (admission, listener, tls)));
                    }
                    // The other side gave up meanwhile.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        admission.say(|| format!("a connection cannot be accepted now: {error}"));
                        sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        })
    }

    fn receive(&self, stream: Accepted, from: SocketAddr, silence: Silence) -> Guest {
        self.0.open.inc();
        let visitor =
            Visitor { address: from, admission: self.clone(), place: Arc::default(), shown: Arc::default() };
        let end = if visitor.takes_place() { None } else { Some(self.wait(&visitor)) };
        let among_few = Arc::clone(&self.0.few).try_acquire_owned().ok();
        Guest { stream, silence, among_few, visitor, end }
    }

    /// Lets a connection wait for what it turns out to be, in the place of the oldest if need be.
    fn wait(&self, visitor: &Visitor) -> oneshot::Receiver<()> {
        self.say(|| {
            format!(
                "clients have all {} connections that this node serves: others are refused",
                self.0.places_max
            )
        });
        let (end, ended) = oneshot::channel();
        let mut newcomers = self.0.newcomers.lock().expect("no holder of this lock panics");
        // A sender that is dropped ends nothing.
        newcomers.retain(|other| other.still_waits() && !other.end.is_closed());
        if newcomers.len() >= self.0.newcomers_max {
            // One that is gone by itself needs no end.
            let _ = newcomers.remove(0).end.send(());
        }
        newcomers.push(Newcomer { place: Arc::downgrade(&visitor.place), end });
        ended
    }

    /// Says something about connections, unless that was done a moment ago.
    fn say(&self, what: impl FnOnce() -> String) {
        let mut said = self.0.said.lock().expect("no holder of this lock panics");
        if said.is_none_or(|at| at.elapsed() >= SAY_AGAIN) {
            *said = Some(Instant::now());
            tracing::warn!("{}", what());
        }
    }
}

/// What each request knows of its connection.
#[derive(Clone, Debug)]
pub(crate) struct Visitor {
    pub(super) address: SocketAddr,
    admission: Admission,
    place: Arc<OnceLock<Place>>,
    shown: Arc<Shown>,
}

/// What the other side has shown of itself.
#[derive(Debug, Default)]
struct Shown {
    asker: OnceLock<Asker>,
    /// Whom its certificate was made for.
    holder: OnceLock<Holder>,
    /// What services remember of it.
    state: Mutex<http::Extensions>,
}

/// The value of a type that all requests of a connection share. It is dropped with the connection.
pub fn connection_state<T: Default + Send + Sync + 'static>(request: &http::Extensions) -> Arc<T> {
    let Some(visitor) = request.get::<Visitor>() else { return Arc::default() };
    Arc::clone(
        visitor.shown.state.lock().expect("no holder of this lock panics").get_or_insert_default::<Arc<T>>(),
    )
}

/// Tells a request's connection that it is in use.
pub(super) fn note<B>(request: http::Request<B>) -> http::Request<B> {
    if let Some(visitor) = request.extensions().get::<Visitor>() {
        visitor
            .shown
            .asker
            .get_or_init(|| if is_of_member(&request) { Asker::Member } else { Asker::Client });
    }
    request
}

/// The user whose certificate the client of a gRPC call has shown.
pub fn certified_user(call: &http::request::Parts) -> Option<&str> {
    let Holder::User(user) = call.extensions.get::<Visitor>()?.shown.holder.get()? else { return None };
    // A browser shows its certificate for strange pages too, but does not let them send this type.
    call.headers.get(http::header::CONTENT_TYPE)?.as_bytes().starts_with(b"application/grpc").then_some(user)
}

/// Whether the certificate of a request's connection says that it is no node's.
pub fn is_certified_client(request: &http::Extensions) -> bool {
    request.get::<Visitor>().is_some_and(|visitor| visitor.shown.holder.get().is_some())
}

impl Visitor {
    /// Whether the connection has a place, or gets one of those that are free.
    pub(crate) fn takes_place(&self) -> bool {
        if self.place.get().is_some() {
            return true;
        }
        let permit = Arc::clone(&self.admission.0.places).try_acquire_owned();
        // Another request of the connection may have been faster.
        permit.is_ok_and(|_permit| {
            let _ = self.place.set(Place::OfClients { _permit });
            true
        })
    }

    /// Another member made a call on the connection: it stays, however many clients there are.
    pub(crate) fn is_member(&self) {
        if self.shown.holder.get().is_none() {
            let _ = self.place.set(Place::OfMember);
        }
    }
}

/// A connection that was accepted.
pub(super) struct Guest {
    stream: Accepted,
    silence: Silence,
    among_few: Option<OwnedSemaphorePermit>,
    visitor: Visitor,
    /// Completes where a newcomer has to leave.
    end: Option<oneshot::Receiver<()>>,
}

impl Guest {
    /// Whether there were many others when it came.
    pub(super) fn is_of_crowd(&self) -> bool {
        self.among_few.is_none()
    }

    fn socket(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Socket>>> {
        self.stream.poll_open(context, &self.visitor.shown.holder)
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.visitor.admission.0.open.dec();
        if self.visitor.place.get().is_none() {
            self.visitor.admission.0.refused.inc();
        }
    }
}

impl Connected for Guest {
    type ConnectInfo = Visitor;

    fn connect_info(&self) -> Visitor {
        self.visitor.clone()
    }
}

impl AsyncRead for Guest {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(end) = &mut self.end
            && let Poll::Ready(ended) = Pin::new(end).poll(context)
        {
            self.end = None;
            // Its first call may have come just now.
            if ended.is_ok() && self.visitor.place.get().is_none() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
        }
        let before = into.filled().len();
        let read = match self.socket(context)? {
            Poll::Ready(socket) => socket.poll_read(context, into),
            Poll::Pending => Poll::Pending,
        };
        let Self { silence, visitor, stream, .. } = &mut *self;
        if read.is_ready() {
            silence.heard(&into.filled()[before..]);
        } else if silence.is_too_long(context, visitor.shown.asker.get().copied()) {
            *stream = Accepted::Ended;
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        read
    }
}

impl AsyncWrite for Guest {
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
    async fn a_place_that_was_taken_late_is_given_back_with_the_connection() {
        let admission = Admission::with_places(1, 4, Counter::default(), Gauge::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connect = async || {
            let _client = tokio::net::TcpStream::connect(address).await.unwrap();
            admission.receive(
                Accepted::new(listener.accept().await.unwrap().0, None),
                address,
                Silence::new(SAY_AGAIN),
            )
        };
        let first = connect().await;
        let second = connect().await;
        assert!(!second.visitor.takes_place());
        drop(first);
        assert!(second.visitor.takes_place());
        drop(second);
        assert!(connect().await.visitor.place.get().is_some());
    }
}
