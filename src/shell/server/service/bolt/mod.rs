//! The Bolt server for Neo4j's drivers: connects sockets to the sans-IO [`bolt`](kotoba_bolt) protocol, and runs its statements.
//!
//! | file | subject |
//! |---|---|
//! | `listen` | listening and admission control |
//! | `connection_task` | a connection's I/O and timeouts |
//! | `websocket` | Bolt for browsers, at the same port |
//! | `consistency` | consistency levels and bookmarks |
//! | `requests` | request handlers |
//! | `routes` | routing tables |

mod connection_task;
mod consistency;
mod listen;
mod requests;
mod routes;
mod websocket;

use std::{net::SocketAddr, path::PathBuf};

pub(crate) use self::listen::BoltListener;

/// The node's Bolt settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BoltConfig {
    /// `None`: the usual port or a free one, on loopback, and at the node's own address too once there are users.
    pub listen: Option<SocketAddr>,
    /// The `HOST:PORT` that drivers are told. `None`: the listen address.
    pub advertised: Option<String>,
    /// A certificate and its key. `None`: those of the node, if it has any.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Uniqueness is checked only at the commit.
    pub defers_uniqueness: kotoba_rpc::types::settings::Setting<bool>,
}

/// The host of `HOST:PORT`.
fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
