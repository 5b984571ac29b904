//! The production transport: real sockets and tonic's server.

mod admission;
mod coalescing;
mod dial;
mod idle_timer;
mod socket;

use std::{
    convert::Infallible,
    future::{Future, pending},
    io,
    pin::pin,
    time::Duration,
};

use futures_util::StreamExt as _;
use kotoba_error::{ClusterError, ErrorCode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Response, Status,
    service::Routes,
    transport::{Error, Server},
};

use tower::{
    service_fn,
    util::{MapRequestLayer, MapResponseLayer},
};

use self::{
    admission::{Admission, Connection},
    coalescing::CoalescingWriter,
};
use crate::{
    net::{
        serve::{
            BUSY_PATH, CONNECTION_WINDOW_BYTES, Listener, STREAM_WINDOW_BYTES, ServeError, add_error_code,
            filter_request,
        },
        tls::{Tls, error_chain},
    },
    types::config::NetworkTuning,
    wire::errors,
};

pub(crate) use self::admission::ConnectionInfo;
pub use self::{
    admission::{certified_user, is_certified_client},
    dial::{Dial, Timing, connect_plain, dial},
    socket::{Socket, raise_backlog},
};
pub(crate) use tokio::net::TcpListener;

/// Factors for the ping interval and timeout of crowd connections. Thousands of pings a second would take CPU time from requests.
const CROWD_INTERVAL_FACTOR: u32 = 30;
const CROWD_TIMEOUT_FACTOR: u32 = 10;

/// Serves calls until `shutdown` completes, then drains those in flight.
///
/// # Errors
/// If the listener fails.
pub(crate) async fn serve(
    Listener { listener, address, refused, open }: Listener,
    routes: Routes,
    tls: Option<&Tls>,
    network: &NetworkTuning,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    raise_backlog(&listener);
    let (interval, timeout) = (network.keep_alive_interval, network.keep_alive_timeout);
    let incoming =
        Admission::new(refused, open).incoming(listener, tls.cloned(), interval.saturating_add(timeout));
    let ((to_few, few), (to_crowd, crowd)) = (mpsc::channel(1), mpsc::channel(1));
    let accepting = async move {
        let mut incoming = pin!(incoming.take_until(shutdown));
        while let Some(connection) = incoming.next().await {
            let to = if connection.is_in_crowd() { &to_crowd } else { &to_few };
            // If the server has stopped, its own future reports why.
            let _ = to.send(Ok(CoalescingWriter::new(connection))).await;
        }
        Ok(())
    };
    let routes: Routes =
        routes.into_axum_router().route_service(BUSY_PATH, service_fn(async |_| busy())).into();
    let crowd_timing =
        (interval.saturating_mul(CROWD_INTERVAL_FACTOR), timeout.saturating_mul(CROWD_TIMEOUT_FACTOR));
    let served = tokio::try_join!(
        accepting,
        serve_connections(few, routes.clone(), (interval, timeout)),
        serve_connections(crowd, routes, crowd_timing)
    );
    served.map(drop).map_err(|error| ServeError::Ended { address, problem: error_chain(&error) })
}

/// Serves connections until the channel closes, then drains them. A tonic server has one ping setting for all its connections.
async fn serve_connections(
    connections: mpsc::Receiver<io::Result<CoalescingWriter<Connection>>>,
    routes: Routes,
    (ping_interval, ping_timeout): (Duration, Duration),
) -> Result<(), Error> {
    let mut server = Server::builder()
        // Metrics scrapers use HTTP/1.
        .accept_http1(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(ping_interval))
        .http2_keepalive_timeout(Some(ping_timeout))
        .layer(MapRequestLayer::new(|request| filter_request(admission::record_peer_kind(request))))
        .layer(MapResponseLayer::new(add_error_code));
    // tonic drains its connections only if it has a shutdown signal, even one that never fires.
    server.add_routes(routes).serve_with_incoming_shutdown(ReceiverStream::new(connections), pending()).await
}

/// Whether a request's connection comes from a loopback address.
pub fn is_from_loopback(request: &tonic::Extensions) -> bool {
    client_address(request).is_some_and(|address| address.ip().to_canonical().is_loopback())
}

/// Where a request comes from.
pub fn client_address(request: &tonic::Extensions) -> Option<std::net::SocketAddr> {
    request.get::<ConnectionInfo>().map(|info| info.address)
}

fn busy() -> Result<tonic::codegen::http::Response<String>, Infallible> {
    let error = ClusterError::new(ErrorCode::Busy, "clients have all connections that this node serves");
    Ok(errors::status(&error).into_http())
}

/// Makes a call with a deadline that both sides enforce.
///
/// # Errors
/// The peer's error, or a timeout.
pub async fn within<M, A, F: Future<Output = Result<Response<A>, Status>>>(
    deadline: Duration,
    message: M,
    call: impl FnOnce(Request<M>) -> F,
) -> Result<Response<A>, Status> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    call(request).await
}
