//! What a node's process does after its removal from the cluster. A restart would not help.

use std::{convert::Infallible, future::pending, net::SocketAddr};

use clap::ValueEnum;
use kotoba_rpc::{
    error::ClusterError,
    net::{LIVE_PATH, serve::Listener, tls::Tls},
    types::config::{NetworkTuning, TlsConfig},
};
use serde::Deserialize;
use tonic::{
    codegen::http::{Request, Response, StatusCode},
    service::Routes,
};
use tower::service_fn;

/// What suits the supervisor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum WhenRemoved {
    /// End with status 0: for supervisors that restart what has failed.
    #[default]
    Exit,
    /// Stay until it is stopped, alive and not ready: for those that restart whatever ends, as Kubernetes does.
    Wait,
    /// End with status 1.
    Fail,
}

/// Answers liveness probes, and reports unavailability for all other requests, so that clients try another node.
pub(super) async fn wait(listen: SocketAddr, tls: Option<&TlsConfig>) -> Result<(), ClusterError> {
    let answer = service_fn(async |request: Request<_>| {
        let mut answer = Response::new(String::new());
        if request.uri().path() != LIVE_PATH {
            *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        Ok::<_, Infallible>(answer)
    });
    let routes = Routes::default().into_axum_router().fallback_service(answer).into();
    let tls = tls.map(Tls::load).transpose()?;
    Ok(Listener::bind(listen)
        .await?
        .serve(routes, tls.as_ref(), &NetworkTuning::default(), pending())
        .await?)
}
