//! Listening and connecting: the settings every gRPC connection of a node shares.

use std::{future::Future, io, net::SocketAddr, time::Duration};

use kotoba_error::{ClusterError, ErrorCode};
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use thiserror::Error;
use tonic::{Status, codegen::http::Response, service::Routes, transport::Endpoint};
#[cfg(not(madsim))]
use {
    super::{LIVE_PATH, METRICS_PATH, READY_PATH, is_grpc},
    crate::net::ConnectionInfo,
    tonic::codegen::http::{Request, Uri, header::USER_AGENT},
};

use super::tls::Tls;
use crate::{
    net::{self, Dial, TcpListener, Timing},
    types::config::NetworkTuning,
    wire::errors,
};

/// The HTTP/2 flow-control window of a stream.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The HTTP/2 flow-control window of a connection.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// The user agent of calls between nodes.
const MEMBER_AGENT: &str = "kotoba-node";
/// Calls that are redirected here get [`ErrorCode::Busy`].
#[cfg(not(madsim))]
pub(crate) const BUSY_PATH: &str = "/busy";
/// Health checks bypass admission control.
#[cfg(not(madsim))]
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";

/// Why a node does not serve.
#[derive(Debug, Error)]
#[doc(hidden)]
pub enum ServeError {
    /// Binding the address failed.
    #[error("cannot listen at {address}: {error}")]
    Bind { address: SocketAddr, error: io::Error },
    /// The server stopped unexpectedly.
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

/// A bound socket. Connections wait until [`Listener::serve`].
#[derive(Debug)]
pub struct Listener {
    pub(crate) listener: TcpListener,
    pub(crate) address: SocketAddr,
    /// Counts connections that were not served because there were too many.
    pub refused: Counter,
    /// The number of open connections.
    pub open: Gauge,
}

impl Listener {
    /// Binds `address`. Port 0 selects a free port.
    ///
    /// # Errors
    /// If the address is taken or not this machine's.
    pub async fn bind(address: SocketAddr) -> Result<Self, ServeError> {
        let bind = |error| ServeError::Bind { address, error };
        let listener = TcpListener::bind(address).await.map_err(bind)?;
        let address = listener.local_addr().map_err(bind)?;
        Ok(Self { listener, address, refused: Counter::default(), open: Gauge::default() })
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves calls until `shutdown` completes, then drains those in flight.
    ///
    /// # Errors
    /// If the listener fails.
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

/// Adds the error code and advice to the response if the transport rejected a message before any service saw it.
pub(crate) fn add_error_code<B>(mut response: Response<B>) -> Response<B> {
    let refused = Status::from_header_map(response.headers());
    if let Some(coded) = refused.as_ref().and_then(errors::of_transport) {
        // If the text is not a valid header, the response stays unchanged.
        let _ = coded.add_header(response.headers_mut());
    }
    response
}

/// Redirects requests that must not reach a service.
#[cfg(not(madsim))]
pub(crate) fn filter_request<B>(mut request: Request<B>) -> Request<B> {
    let path = request.uri().path();
    if !is_grpc(&request) {
        // This may be a cross-site request from a browser (CSRF), so it must not reach a gRPC service.
        if ![METRICS_PATH, LIVE_PATH, READY_PATH, "/"].contains(&path) && !path.starts_with("/page/") {
            *request.uri_mut() = Uri::from_static("/not-found");
        }
    } else if !path.starts_with(HEALTH_PATH) && !is_admitted(&request) {
        *request.uri_mut() = Uri::from_static(BUSY_PATH);
    }
    request
}

/// Whether the call's connection has, or can get, a slot.
#[cfg(not(madsim))]
fn is_admitted<B>(request: &Request<B>) -> bool {
    let Some(info) = request.extensions().get::<ConnectionInfo>() else { return true };
    if is_from_member(request) {
        info.admit_as_member();
    }
    info.try_acquire_slot()
}

/// Whether a call claims to come from another member.
#[cfg(not(madsim))]
pub(super) fn is_from_member<B>(request: &Request<B>) -> bool {
    request
        .headers()
        .get(USER_AGENT)
        .is_some_and(|agent| agent.as_bytes().starts_with(MEMBER_AGENT.as_bytes()))
}

/// Configures an endpoint for `address` (`HOST:PORT`).
///
/// # Errors
/// If the address is invalid, or TLS cannot be set up.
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
