//! Connections: TLS, listening, connecting, and what a failed call says of them.

pub(crate) mod channels;
pub(crate) mod credentials;
pub(crate) mod failure;
pub(crate) mod serve;
pub(crate) mod tls;

#[cfg(not(madsim))]
mod production;
#[cfg(madsim)]
mod simulated;

#[cfg(not(madsim))]
pub(crate) use self::production::*;
#[cfg(madsim)]
pub(crate) use self::simulated::*;

/// Where a node's figures are, on its one port.
pub(crate) const METRICS_PATH: &str = "/metrics";
