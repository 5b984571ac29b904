//! Connecting. tonic would keep one certificate for the life of a channel; here each connection gets the current one.

use std::{
    error::Error as StdError,
    io,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{TryFutureExt as _, future::BoxFuture};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;
use tonic::{
    ConnectError,
    transport::{Channel, Endpoint, Error, Uri},
};
use tower::{Service, ServiceExt as _};

use super::{coalescing::CoalescingWriter, socket::Socket};
use crate::net::{
    path::Path,
    tls::{Tls, server_name},
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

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

/// A configured endpoint that connects eagerly or on first use.
#[derive(Debug)]
pub struct Dial {
    endpoint: Endpoint,
    connector: Connector,
}

/// An endpoint with its time-outs and certificates.
///
/// # Errors
/// Only under simulation.
pub fn dial(endpoint: Endpoint, timing: Timing, tls: Option<&Tls>) -> Result<Dial, Error> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(endpoint.get_tcp_nodelay());
    tcp.set_keepalive(endpoint.get_tcp_keepalive());
    tcp.set_connect_timeout(Some(timing.connect));
    let endpoint = endpoint
        .http2_keep_alive_interval(timing.keep_alive_interval)
        .keep_alive_timeout(timing.keep_alive_timeout);
    Ok(Dial { endpoint, connector: Connector { tcp, tls: tls.cloned(), path: Path::default() } })
}

/// A connection to `HOST:PORT` without TLS.
pub async fn connect_plain(address: &str) -> io::Result<Box<dyn Socket>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

impl Dial {
    pub fn over(mut self, path: Path) -> Self {
        self.connector.path = path;
        self
    }

    pub async fn connect(self) -> Result<Channel, Error> {
        Channel::connect(self.connector, self.endpoint).await
    }

    pub fn connect_lazy(self) -> Channel {
        Channel::new(self.connector, self.endpoint)
    }
}

#[derive(Clone, Debug)]
struct Connector {
    tcp: HttpConnector,
    tls: Option<Tls>,
    path: Path,
}

impl Connector {
    async fn connect(self, uri: Uri) -> Result<Box<dyn Socket>, Box<dyn StdError + Send + Sync>> {
        let direct =
            self.tcp.oneshot(uri.clone()).map_ok(|stream| Box::new(stream.into_inner()) as Box<dyn Socket>);
        let stream = self.path.connect(direct.map_err(io::Error::other)).await?;
        let Some(tls) = self.tls else { return Ok(stream) };
        let nameless = || io::Error::new(io::ErrorKind::InvalidData, "no certificate can name this host");
        let name = uri.host().and_then(server_name).ok_or_else(nameless)?;
        let handshake = TlsConnector::from(tls.current().client.clone()).connect(name, stream);
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out");
        Ok(Box::new(timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(late)??))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<CoalescingWriter<Box<dyn Socket>>>;
    /// This type tells callers that nothing was sent.
    type Error = ConnectError;
    type Future = BoxFuture<'static, Result<Self::Response, ConnectError>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.clone().connect(uri);
        Box::pin(async move {
            connecting.await.map(CoalescingWriter::new).map(TokioIo::new).map_err(ConnectError)
        })
    }
}
