//! The transport: TLS, listening, connecting, and the classification of failed calls.

pub mod channels;
pub mod credentials;
pub mod database;
pub mod exposure;
pub mod failure;
pub mod path;
pub mod secret;
pub mod serve;
pub mod tls;

#[cfg(not(madsim))]
mod production;
#[cfg(madsim)]
mod simulated;

use tonic::codegen::http::{Request, Version, header::CONTENT_TYPE};

#[cfg(not(madsim))]
pub use self::production::*;
#[cfg(madsim)]
pub use self::simulated::*;

/// The path of the metrics, on the gRPC port.
pub const METRICS_PATH: &str = "/metrics";
/// The paths of the liveness and readiness probes.
pub const LIVE_PATH: &str = "/livez";
pub const READY_PATH: &str = "/readyz";

/// Whether a request is a gRPC call. A cross-site page cannot send one, because this content type needs a CORS preflight.
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    request.version() >= Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}
