//! Bolt, for the drivers of Neo4j: sockets around [`bolt`](kotoba_bolt), and statements behind it.
//!
//! | file | subject |
//! |---|---|
//! | `listen` | where drivers connect, and how many |
//! | `connection_task` | the bytes of one connection, and how long they may take |
//! | `websocket` | Bolt for browsers, at the same port |
//! | `consistency` | consistency levels and bookmarks |
//! | `requests` | what is done about a request |
//! | `routes` | the table that leads drivers to all nodes |

mod connection_task;
mod consistency;
mod listen;
mod requests;
mod routes;
mod websocket;

use std::{net::SocketAddr, path::PathBuf};

pub(crate) use self::listen::BoltListener;

/// How a node is to serve Bolt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BoltConfig {
    /// `None`: the usual port or a free one, on loopback, and at the node's own address too once there are users.
    pub listen: Option<SocketAddr>,
    /// `HOST:PORT` at which drivers reach it. `None`: where it listens.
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
