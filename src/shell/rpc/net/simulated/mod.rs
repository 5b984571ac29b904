//! The simulator's connections, with the product's TLS, HTTP/2 and gRPC over them.
//!
//! tonic's own accept loop and connector spawn tasks and set timers on the operating system's
//! runtime; these do the same on the simulator's.

mod stream;

use std::{
    convert::Infallible,
    fmt,
    future::{Future, poll_fn},
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper::{
    body::{Body, Bytes, Frame, Incoming, SizeHint},
    rt::{Executor, Sleep, Timer},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kotoba_runtime::{Acceptor, Connection, host, tasks::JoinSet};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tonic::{
    Request, Response, Status,
    codegen::Service,
    codegen::http::{self, Uri},
    service::Routes,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Error, Identity},
};

use self::stream::Watched;
use crate::{
    net::{
        path::Path,
        serve::{CONNECTION_WINDOW_BYTES, Listener, STREAM_WINDOW_BYTES, ServeError, add_error_code},
        tls::Tls,
    },
    types::config::NetworkTuning,
};

pub use kotoba_runtime::Connection as Socket;

/// A configured endpoint that connects eagerly or on first use.
#[derive(Clone, Debug)]
pub struct Dial {
    endpoint: Endpoint,
    connector: Connector,
}

/// Connection timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The timeout for establishing a connection.
    pub connect: Duration,
    /// The interval between pings on an idle connection.
    pub keep_alive_interval: Duration,
    /// The timeout for a ping's reply.
    pub keep_alive_timeout: Duration,
}

/// An endpoint with its timeouts and certificates. The idle timeout also ends a handshake that hangs.
pub fn dial(mut endpoint: Endpoint, timing: Timing, tls: Option<&Tls>) -> Result<Dial, Error> {
    if let Some(configs) = tls.map(Tls::current) {
        let [cert, key, authority] = &configs.files;
        let config = ClientTlsConfig::new().identity(Identity::from_pem(&cert.bytes, &key.bytes));
        endpoint = endpoint.tls_config(config.ca_certificate(Certificate::from_pem(&authority.bytes)))?;
    }
    Ok(Dial { endpoint: endpoint.executor(Tasks), connector: Connector { timing, path: Path::default() } })
}

/// A connection to `HOST:PORT` without TLS.
pub async fn connect_plain(address: &str) -> io::Result<Box<dyn Socket>> {
    Ok(Box::new(Watched::new(host().connect(address).await?, None)))
}

impl Dial {
    pub fn over(mut self, path: Path) -> Self {
        self.connector.path = path;
        self
    }

    pub async fn connect(&self) -> Result<Channel, Error> {
        self.endpoint.connect_with_connector(self.connector.clone()).await
    }

    pub fn connect_lazy(&self) -> Channel {
        self.endpoint.connect_with_connector_lazy(self.connector.clone())
    }
}

/// Simulated clients have no user certificates.
pub fn certified_user(_call: &http::request::Parts) -> Option<&str> {
    None
}

/// Simulated clients use node certificates.
pub fn is_certified_client(_request: &http::Extensions) -> bool {
    false
}

/// Makes a call with a deadline that only this side enforces.
///
/// # Errors
/// The peer's error, or a timeout.
pub async fn within<M, A, F: Future<Output = Result<Response<A>, Status>>>(
    deadline: Duration,
    message: M,
    call: impl FnOnce(Request<M>) -> F,
) -> Result<Response<A>, Status> {
    match timeout(deadline, call(Request::new(message))).await {
        Ok(answer) => answer,
        Err(_) => Err(Status::deadline_exceeded("the request timed out")),
    }
}

/// The executor for the background tasks of hyper and tonic.
#[derive(Clone, Copy, Debug)]
struct Tasks;

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Tasks {
    fn execute(&self, task: F) {
        tokio::spawn(task);
    }
}

/// hyper's timers, on the simulated clock.
#[derive(Clone, Copy, Debug)]
struct Timers;

struct Sleeping(tokio::time::Sleep);

impl Future for Sleeping {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(context)
    }
}

impl Sleep for Sleeping {}

impl Timer for Timers {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(Sleeping(tokio::time::sleep(duration)))
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Sleeping(tokio::time::sleep_until(deadline)))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now()
    }
}

#[derive(Clone, Debug)]
struct Connector {
    timing: Timing,
    path: Path,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Watched>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Watched>>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { timing: Timing { connect, keep_alive_interval, keep_alive_timeout }, path } = self.clone();
        Box::pin(async move {
            let address = uri.authority().map_or("", |authority| authority.as_str());
            let direct = async {
                timeout(connect, host().connect(address)).await.map_err(|_| io::ErrorKind::TimedOut)?
            };
            let connection = path.connect(direct).await?;
            Ok(TokioIo::new(Watched::new(connection, Some(keep_alive_interval + keep_alive_timeout))))
        })
    }
}

/// Listens at an address of the node.
#[derive(Debug)]
pub(crate) struct TcpListener(Box<dyn Acceptor>);

impl TcpListener {
    #[expect(clippy::unused_async, reason = "as tokio's")]
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        host().listen(address).map(Self)
    }

    #[expect(clippy::unnecessary_wraps, reason = "as tokio's")]
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address())
    }

    async fn accept(&mut self) -> io::Result<Box<dyn Connection>> {
        poll_fn(|context| self.0.poll_accept(context)).await
    }
}

/// Serves calls until `shutdown` completes, then drains those in flight.
///
/// # Errors
/// If the listener fails.
pub(crate) async fn serve(
    Listener { mut listener, address, .. }: Listener,
    routes: Routes,
    tls: Option<&Tls>,
    network: &NetworkTuning,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let tls = tls.map(Tls::acceptor);
    let routes = routes.prepare();
    let (stop, stopping) = watch::channel(());
    let mut connections = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            accepted = listener.accept() => accepted,
        };
        let accepted = accepted.map_err(|error| ServeError::Ended { address, problem: error.to_string() })?;
        let serving = serve_one(accepted, routes.clone(), tls.clone(), network.clone(), stopping.clone());
        connections.spawn(serving);
    }
    drop(listener);
    drop(stop);
    connections.join_all().await;
    Ok(())
}

async fn serve_one(
    accepted: Box<dyn Connection>,
    routes: Routes,
    tls: Option<TlsAcceptor>,
    network: NetworkTuning,
    stopping: watch::Receiver<()>,
) {
    let accepted = Watched::new(accepted, None);
    // A client's disconnect or protocol error affects only its connection.
    let _ = match tls {
        None => serve_http2(accepted, routes, &network, stopping).await,
        Some(tls) => match timeout(network.connect_timeout * 5, tls.accept(accepted)).await {
            Ok(Ok(accepted)) => serve_http2(accepted, routes, &network, stopping).await,
            Ok(Err(_)) | Err(_) => return,
        },
    };
}

async fn serve_http2(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Routes,
    network: &NetworkTuning,
    mut stopping: watch::Receiver<()>,
) -> hyper::Result<()> {
    let answer = service_fn(move |request: http::Request<Incoming>| {
        let mut routes = routes.clone();
        async move {
            host().overheard("call", request.uri().path().as_bytes());
            let is_opaque = request.uri().path().ends_with("/Tunnel");
            let request = request.map(|body| TracedBody { body, what: "asked", is_opaque });
            let response = add_error_code(routes.call(request).await?);
            Ok::<_, Infallible>(response.map(|body| TracedBody { body, what: "answered", is_opaque }))
        }
    });
    let mut settings = http2::Builder::new(Tasks);
    settings
        .timer(Timers)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(network.keep_alive_interval)
        .keep_alive_timeout(network.keep_alive_timeout);
    let mut connection = pin!(settings.serve_connection(TokioIo::new(io), answer));
    tokio::select! {
        biased;
        ended = &mut connection => return ended,
        // The sender is dropped when the node stops.
        _ = stopping.changed() => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}

/// A body that reports its frames to the simulator.
struct TracedBody<B> {
    body: B,
    what: &'static str,
    /// A tunnel carries TLS records with nondeterministic keys, so only their length is reported. The far end reports its messages.
    is_opaque: bool,
}

impl<B: Body<Data = Bytes> + Unpin> Body for TracedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(data) = frame.data_ref()
        {
            let length = (data.len() as u64).to_le_bytes();
            host().overheard(self.what, if self.is_opaque { &length } else { data });
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watched")
    }
}

/// Simulated clients are on machines of their own.
pub fn is_from_loopback(_request: &tonic::Extensions) -> bool {
    false
}

/// Simulated requests do not tell where they come from.
pub fn client_address(_request: &tonic::Extensions) -> Option<std::net::SocketAddr> {
    None
}
