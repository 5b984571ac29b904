//! One connection per node, opened when first needed and shared by all calls.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use kotoba_base::limits::{ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX};
use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, copy_service_client::CopyServiceClient,
    history_service_client::HistoryServiceClient, transaction_service_client::TransactionServiceClient,
    user_service_client::UserServiceClient,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{
        self, Dial, Timing,
        credentials::{Signature, Signed},
        tls::Tls,
    },
    types::config::TlsConfig,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tonic::transport::Endpoint;

/// The ping interval of an idle connection, and the timeout for the reply.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The content type of a TLS alert record.
const TLS_ALERT: u8 = 21;
const WINDOW_BYTES: u32 = 4 << 20;

/// The generated client over a shared connection.
pub(super) type Service = ClusterServiceClient<Signed>;

#[derive(Debug)]
pub(super) struct Channels {
    connect_timeout: Duration,
    tls: Option<Tls>,
    pub(super) signature: Signature,
    open: Mutex<BTreeMap<String, Signed>>,
    /// Nodes that have responded, which proves that the TLS handshake succeeded.
    answered: Mutex<BTreeSet<String>>,
}

impl Channels {
    pub(super) fn new(
        connect_timeout: Duration,
        tls: Option<&TlsConfig>,
        signature: Signature,
    ) -> Result<Self, ClusterError> {
        let tls = tls.map(Tls::load).transpose()?;
        Ok(Self { connect_timeout, tls, signature, open: Mutex::default(), answered: Mutex::default() })
    }

    /// The channel to `HOST:PORT`, which connects lazily.
    pub(super) fn channel(&self, address: &str) -> Result<Signed, ClusterError> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = open.get(address) {
            return Ok(channel.clone());
        }
        let channel = Signed::new(self.endpoint(address)?.connect_lazy(), self.signature.clone());
        open.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    pub(super) fn service(&self, address: &str) -> Result<Service, ClusterError> {
        let service = ClusterServiceClient::new(self.channel(address)?);
        Ok(service
            .max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    pub(super) fn transactions(
        &self,
        address: &str,
    ) -> Result<TransactionServiceClient<Signed>, ClusterError> {
        let service = TransactionServiceClient::new(self.channel(address)?);
        Ok(service
            .max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    pub(super) fn history(&self, address: &str) -> Result<HistoryServiceClient<Signed>, ClusterError> {
        Ok(HistoryServiceClient::new(self.channel(address)?)
            .max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX))
    }

    pub(super) fn copies(&self, address: &str) -> Result<CopyServiceClient<Signed>, ClusterError> {
        Ok(CopyServiceClient::new(self.channel(address)?))
    }

    pub(super) fn users(&self, address: &str) -> Result<UserServiceClient<Signed>, ClusterError> {
        Ok(UserServiceClient::new(self.channel(address)?))
    }

    /// Whether this node may still reject the handshake. With TLS 1.3 the client learns that only after it has begun to send.
    pub(super) fn may_be_refused(&self, address: &str) -> bool {
        self.is_secure() && !self.answered.lock().unwrap_or_else(PoisonError::into_inner).contains(address)
    }

    pub(super) fn record_response(&self, address: &str) {
        if self.is_secure() {
            self.answered.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_owned());
        }
    }

    /// Whether connections use TLS.
    pub(super) fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// Explains why a reachable node closes every connection at once, if TLS is the likely reason.
    pub(super) async fn diagnose_close(&self, address: &str) -> Option<&'static str> {
        if self.tls.is_some() {
            return Some("closes secure connections at once: it may not accept this side's certificate");
        }
        let answer = timeout(self.connect_timeout, first_byte(address)).await;
        let speaks_tls = matches!(answer, Ok(Ok(TLS_ALERT)));
        speaks_tls.then_some("speaks TLS, and this client was given no certificate")
    }

    fn endpoint(&self, address: &str) -> Result<Dial, ClusterError> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(|_| not_an_address(address))?
            .tcp_nodelay(true)
            .tcp_keepalive(Some(KEEP_ALIVE))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let timing = Timing {
            connect: self.connect_timeout,
            keep_alive_interval: KEEP_ALIVE,
            keep_alive_timeout: KEEP_ALIVE,
        };
        net::dial(endpoint, timing, self.tls.as_ref()).map_err(|error| {
            ClusterError::new(ErrorCode::Tls, format!("TLS for {address}: {}", net::failure::deepest(&error)))
        })
    }
}

/// The first byte of a node's reply to a plaintext HTTP/2 preface.
async fn first_byte(address: &str) -> io::Result<u8> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
    stream.read_u8().await
}

fn not_an_address(address: &str) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, format!("{address:?} is no address of the form HOST:PORT"))
}

/// Checks that a text has the form `HOST:PORT`.
pub(super) fn check_address(address: &str) -> Result<(), ClusterError> {
    let well_formed = address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty()
            && !host.contains(|c: char| c.is_whitespace() || matches!(c, '/' | '@' | '?' | '#'))
            && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if well_formed { Ok(()) } else { Err(not_an_address(address)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_a_host_and_a_port() {
        for good in ["127.0.0.1:8080", "localhost:1", "[::1]:65535", "db-1.example.org:443"] {
            assert_eq!(check_address(good), Ok(()), "{good}");
        }
        for bad in ["", "localhost", ":80", "host:", "host:0", "host:70000", "http://host:80", "a b:1"] {
            let error = check_address(bad).unwrap_err();
            assert_eq!(error.code(), ErrorCode::Usage, "{bad}");
        }
    }
}
