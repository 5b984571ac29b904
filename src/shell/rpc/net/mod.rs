//! Connections: TLS, listening, connecting, and what a failed call says of them.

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

/// Where a node's figures are, on its one port.
pub const METRICS_PATH: &str = "/metrics";
/// Where it says whether it works, and whether it can serve clients.
pub const LIVE_PATH: &str = "/livez";
pub const READY_PATH: &str = "/readyz";

/// Whether a request is a gRPC call. No other site can make a browser send one: that asks first before it sends this type.
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    request.version() >= Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}
