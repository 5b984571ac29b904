//! Sockets, and tonic's own server over them.

mod admission;
mod dial;
mod gathering;
mod silence;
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
    admission::{Admission, Guest},
    gathering::Gathering,
};
use crate::{
    net::{
        serve::{
            BUSY_PATH, CONNECTION_WINDOW_BYTES, Listener, STREAM_WINDOW_BYTES, ServeError, check_entry,
            code_refusal,
        },
        tls::{Tls, error_chain},
    },
    types::config::NetworkTuning,
    wire::errors,
};

pub(crate) use self::admission::Visitor;
pub use self::{
    admission::{certified_user, connection_state, is_certified_client},
    dial::{Dial, Timing, connect_plain, dial},
    socket::{Socket, lengthen_queue},
};
pub(crate) use tokio::net::TcpListener;

/// A crowd is pinged so many times less often, and has so many times as long to answer: thousands of pings a second would
/// take the processor from those who work.
const CROWD_INTERVALS: u32 = 30;
const CROWD_TIMEOUTS: u32 = 10;

/// Answers calls until `shutdown` is done, then lets those under way finish.
///
/// # Errors
/// Where the listener fails.
pub(crate) async fn serve(
    Listener { listener, address, refused, open }: Listener,
    routes: Routes,
    tls: Option<&Tls>,
    network: &NetworkTuning,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    lengthen_queue(&listener);
    let (interval, timeout) = (network.keep_alive_interval, network.keep_alive_timeout);
    let incoming =
        Admission::new(refused, open).incoming(listener, tls.cloned(), interval.saturating_add(timeout));
    let ((to_few, few), (to_crowd, crowd)) = (mpsc::channel(1), mpsc::channel(1));
    let accepting = async move {
        let mut incoming = pin!(incoming.take_until(shutdown));
        while let Some(guest) = incoming.next().await {
            let to = if guest.is_of_crowd() { &to_crowd } else { &to_few };
            // A server that has ended tells why.
            let _ = to.send(Ok(Gathering::new(guest))).await;
        }
        Ok(())
    };
    let routes: Routes =
        routes.into_axum_router().route_service(BUSY_PATH, service_fn(async |_| busy())).into();
    let seldom = (interval.saturating_mul(CROWD_INTERVALS), timeout.saturating_mul(CROWD_TIMEOUTS));
    let served = tokio::try_join!(
        accepting,
        answer(few, routes.clone(), (interval, timeout)),
        answer(crowd, routes, seldom)
    );
    served.map(drop).map_err(|error| ServeError::Ended { address, problem: error_chain(&error) })
}

/// Serves connections until no more can come, then lets the calls under way finish. A server pings all of them alike.
async fn answer(
    guests: mpsc::Receiver<io::Result<Gathering<Guest>>>,
    routes: Routes,
    (ping_interval, ping_timeout): (Duration, Duration),
) -> Result<(), Error> {
    let mut server = Server::builder()
        // Whoever scrapes the figures speaks no gRPC.
        .accept_http1(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(ping_interval))
        .http2_keepalive_timeout(Some(ping_timeout))
        .layer(MapRequestLayer::new(|request| check_entry(admission::note(request))))
        .layer(MapResponseLayer::new(code_refusal));
    // Without a signal, even one that never comes, it would not wait for its connections.
    server.add_routes(routes).serve_with_incoming_shutdown(ReceiverStream::new(guests), pending()).await
}

/// Whether a request's connection comes from a loopback address.
pub fn is_from_loopback(request: &tonic::Extensions) -> bool {
    client_address(request).is_some_and(|address| address.ip().to_canonical().is_loopback())
}

/// Where a request comes from.
pub fn client_address(request: &tonic::Extensions) -> Option<std::net::SocketAddr> {
    request.get::<Visitor>().map(|visitor| visitor.address)
}

fn busy() -> Result<tonic::codegen::http::Response<String>, Infallible> {
    let error = ClusterError::new(ErrorCode::Busy, "clients have all connections that this node serves");
    Ok(errors::status(&error).into_http())
}

/// Makes a call that both sides give up after `deadline`.
///
/// # Errors
/// What the other side answered, or that it did not in time.
pub async fn within<M, A, F: Future<Output = Result<Response<A>, Status>>>(
    deadline: Duration,
    message: M,
    call: impl FnOnce(Request<M>) -> F,
) -> Result<Response<A>, Status> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    call(request).await
}
