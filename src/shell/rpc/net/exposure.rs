//! Operator warnings about listeners without TLS and about expiring certificates.

use std::{fmt, net::SocketAddr};

use super::tls::Tls;
#[cfg(not(madsim))]
use super::tls::{RELOAD_INTERVAL, drivers::BoltTls};

/// Where a node listens, and with which certificates.
#[derive(Clone)]
pub struct Exposure {
    pub grpc: (SocketAddr, Option<Tls>),
    #[cfg(not(madsim))]
    pub bolt: Option<(SocketAddr, Option<BoltTls>)>,
}

impl fmt::Debug for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exposure").field("grpc", &self.grpc).finish_non_exhaustive()
    }
}

impl Exposure {
    /// An address that other machines can reach without TLS.
    pub fn without_tls(&self) -> Option<SocketAddr> {
        let plain = self.grpc.1.is_none().then_some(self.grpc.0).into_iter();
        #[cfg(not(madsim))]
        let plain =
            plain.chain(self.bolt.iter().filter(|(_, tls)| tls.is_none()).map(|(address, _)| *address));
        { plain }.find(|address| !address.ip().to_canonical().is_loopback())
    }

    /// The certificates in use, and when each expires, in seconds since 1970.
    pub fn expiries(&self) -> Vec<(&'static str, u64)> {
        let all = self.grpc.1.iter().flat_map(Tls::expiries);
        #[cfg(not(madsim))]
        let all = all.chain(self.bolt.iter().filter_map(|(_, tls)| Some(("bolt", tls.as_ref()?.expiry()?))));
        all.collect()
    }

    /// The current warnings, one sentence each.
    pub fn warnings(&self) -> Vec<String> {
        let plain = self.without_tls().map(|address| {
            format!(
                "other machines can reach {address} without TLS: `kotoba-cluster cert` makes certificates"
            )
        });
        let all = plain.into_iter().chain(self.grpc.1.iter().flat_map(Tls::warnings));
        #[cfg(not(madsim))]
        let all = all.chain(self.bolt.iter().flat_map(|(_, tls)| tls).flat_map(BoltTls::warnings));
        all.collect()
    }

    /// Logs each warning when it first appears. The polling also reloads renewed certificates while no client connects.
    #[cfg(not(madsim))]
    pub async fn log_warnings(self) {
        let mut logged = Vec::new();
        loop {
            let warnings = self.warnings();
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
    }
}
