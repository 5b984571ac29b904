//! Listening and connecting: the settings every gRPC connection of a node shares.

use std::{future::Future, io, net::SocketAddr, time::Duration};

use kotoba_error::{ClusterError, ErrorCode};
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use thiserror::Error;
use tonic::{Status, codegen::http::Response, service::Routes, transport::Endpoint};
#[cfg(not(madsim))]
use {
    super::{LIVE_PATH, METRICS_PATH, READY_PATH, is_grpc},
    crate::net::Visitor,
    tonic::codegen::http::{Request, Uri, header::USER_AGENT},
};

use super::tls::Tls;
use crate::{
    net::{self, Dial, TcpListener, Timing},
    types::config::NetworkTuning,
    wire::errors,
};

/// Bytes one stream may send ahead of its reader.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Bytes all streams of a connection may send ahead of their readers.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// How nodes name themselves in their calls to each other.
const MEMBER_AGENT: &str = "kotoba-node";
/// Where calls are sent that are answered with [`ErrorCode::Busy`].
#[cfg(not(madsim))]
pub(crate) const BUSY_PATH: &str = "/busy";
/// What tells whether a node serves is answered however busy it is.
#[cfg(not(madsim))]
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";

/// Why a node does not serve.
#[derive(Debug, Error)]
#[doc(hidden)]
pub enum ServeError {
    /// The address cannot be listened at.
    #[error("cannot listen at {address}: {error}")]
    Bind { address: SocketAddr, error: io::Error },
    /// The server ended by itself.
    #[error("the server at {address} ended: {problem}")]
    Ended { address: SocketAddr, problem: String },
}

impl From<ServeError> for ClusterError {
    fn from(error: ServeError) -> Self {
        let code = match error {
            ServeError::Bind { .. } => ErrorCode::AddressInUse,
            ServeError::Ended { .. } => ErrorCode::Network,
        };
        Self::new(code, error.to_string())
    }
}

/// An address that is being listened at; connections wait until [`Listener::serve`].
#[derive(Debug)]
pub struct Listener {
    pub(crate) listener: TcpListener,
    pub(crate) address: SocketAddr,
    /// Counts connections that were not served because there were too many.
    pub refused: Counter,
    /// Counts those that are open.
    pub open: Gauge,
}

impl Listener {
    /// Begins to listen. Port 0 takes any free one.
    ///
    /// # Errors
    /// Where the address is taken or not this machine's.
    pub async fn bind(address: SocketAddr) -> Result<Self, ServeError> {
        let bind = |error| ServeError::Bind { address, error };
        let listener = TcpListener::bind(address).await.map_err(bind)?;
        let address = listener.local_addr().map_err(bind)?;
        Ok(Self { listener, address, refused: Counter::default(), open: Gauge::default() })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers calls until `shutdown` is done, then lets those under way finish.
    ///
    /// # Errors
    /// Where the listener fails.
    pub async fn serve(
        self,
        routes: Routes,
        tls: Option<&Tls>,
        network: &NetworkTuning,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ServeError> {
        net::serve(self, routes, tls, network, shutdown).await
    }
}

/// A call whose message the transport refused is answered without any service having seen it: the
/// answer gets the error's code and advice here.
pub(crate) fn code_refusal<B>(mut response: Response<B>) -> Response<B> {
    let refused = Status::from_header_map(response.headers());
    if let Some(coded) = refused.as_ref().and_then(errors::of_transport) {
        // Where the text were no header the answer would stay as it was.
        let _ = coded.add_header(response.headers_mut());
    }
    response
}

/// Sends calls away from the services that they may not reach.
#[cfg(not(madsim))]
pub(crate) fn check_entry<B>(mut request: Request<B>) -> Request<B> {
    let path = request.uri().path();
    if !is_grpc(&request) {
        // It may be of a browser that a strange page makes send a write: it reaches no service.
        if ![METRICS_PATH, LIVE_PATH, READY_PATH, "/"].contains(&path) && !path.starts_with("/page/") {
            *request.uri_mut() = Uri::from_static("/not-found");
        }
    } else if !path.starts_with(HEALTH_PATH) && !may_stay(&request) {
        *request.uri_mut() = Uri::from_static(BUSY_PATH);
    }
    request
}

/// Whether the connection of a call has a place among those that the node serves.
#[cfg(not(madsim))]
fn may_stay<B>(request: &Request<B>) -> bool {
    let Some(visitor) = request.extensions().get::<Visitor>() else { return true };
    if is_of_member(request) {
        visitor.is_member();
    }
    visitor.takes_place()
}

/// Whether a call says that another member makes it.
#[cfg(not(madsim))]
pub(super) fn is_of_member<B>(request: &Request<B>) -> bool {
    request
        .headers()
        .get(USER_AGENT)
        .is_some_and(|agent| agent.as_bytes().starts_with(MEMBER_AGENT.as_bytes()))
}

/// How to reach `address` (`HOST:PORT`).
///
/// # Errors
/// Where the address is none, or TLS cannot be set up.
pub fn endpoint(
    address: &str,
    tls: Option<&Tls>,
    network: &NetworkTuning,
) -> Result<Dial, tonic::transport::Error> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?
        .user_agent(MEMBER_AGENT)?
        .tcp_nodelay(true)
        .tcp_keepalive(Some(Duration::from_secs(10)))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_while_idle(true);
    let timing = Timing {
        connect: network.connect_timeout,
        keep_alive_interval: network.keep_alive_interval,
        keep_alive_timeout: network.keep_alive_timeout,
    };
    net::dial(endpoint, timing, tls)
}
