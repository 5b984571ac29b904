//! Sockets, and tonic's own server over them.

mod admission;
mod dial;
mod silence;
mod socket;

use std::{convert::Infallible, future::Future, time::Duration};

use tonic::{
    Request, Response, Status,
    service::Routes,
    transport::{Error, Server},
};

use tower::{
    service_fn,
    util::{MapRequestLayer, MapResponseLayer},
};

use self::admission::Admission;
use crate::{
    error::{ClusterError, ErrorCode},
    net::{
        serve::{
            BUSY_PATH, CONNECTION_WINDOW_BYTES, Listener, STREAM_WINDOW_BYTES, ServeError, check_entry,
            code_refusal,
        },
        tls::{Tls, whole_story},
    },
    types::config::NetworkTuning,
    wire::errors,
};

pub(crate) use self::{
    admission::{Visitor, certified_user},
    dial::{Dial, Timing, dial},
    socket::{Socket, lengthen_queue},
};
pub(crate) use tokio::net::TcpListener;

/// Answers calls until `shutdown` is done, then lets those under way finish.
///
/// # Errors
/// Where the listener fails.
pub(crate) async fn serve(
    Listener { listener, address, refused }: Listener,
    routes: Routes,
    tls: Option<&Tls>,
    network: &NetworkTuning,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let server = Server::builder()
        // Whoever scrapes the figures speaks no gRPC.
        .accept_http1(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(network.keep_alive_interval))
        .http2_keepalive_timeout(Some(network.keep_alive_timeout));
    lengthen_queue(&listener);
    let ping_round = network.keep_alive_interval.saturating_add(network.keep_alive_timeout);
    let incoming = Admission::new(refused).incoming(listener, tls.cloned(), ping_round);
    let ended = |error: Error| ServeError::Ended { address, problem: whole_story(&error) };
    let server = server.layer(MapRequestLayer::new(|request| check_entry(admission::note(request))));
    let mut server = server.layer(MapResponseLayer::new(code_refusal));
    let routes = routes.into_axum_router().route_service(BUSY_PATH, service_fn(async |_| busy())).into();
    server.add_routes(routes).serve_with_incoming_shutdown(incoming, shutdown).await.map_err(ended)
}

fn busy() -> Result<tonic::codegen::http::Response<String>, Infallible> {
    let error = ClusterError::new(ErrorCode::Busy, "clients have all connections that this node serves");
    Ok(errors::status(&error).into_http())
}

/// Makes a call that both sides give up after `deadline`.
///
/// # Errors
/// What the other side answered, or that it did not in time.
pub(crate) async fn within<M, A, F: Future<Output = Result<Response<A>, Status>>>(
    deadline: Duration,
    message: M,
    call: impl FnOnce(Request<M>) -> F,
) -> Result<Response<A>, Status> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    call(request).await
}
