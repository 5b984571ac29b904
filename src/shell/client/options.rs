//! Client options.

use std::time::Duration;

use kotoba_rpc::types::config::TlsConfig;

/// Options of a [`Client`](super::Client). The default suits a program that waits for each response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// The session's id. `None`: a random one. Concurrent clients must not share an id.
    pub client_id: Option<String>,
    /// How long a call is retried (10 s).
    pub deadline: Duration,
    /// The timeout of one attempt, after which another node is tried (3 s).
    pub attempt_timeout: Duration,
    /// The timeout for establishing a connection (1 s).
    pub connect_timeout: Duration,
    /// The client's certificate and trusted authority. `None`: plaintext.
    pub tls: Option<TlsConfig>,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: None,
            deadline: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(3),
            connect_timeout: Duration::from_secs(1),
            tls: None,
        }
    }
}
