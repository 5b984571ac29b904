//! A node's replicas: the driver loop around the consensus core, its disk and its peers, and the routing of single reads and
//! writes. It must not run statements or accept clients' connections.
// The simulator's `tokio::time::Instant` is the standard library's by another name, and no real time.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have no tables, Bolt or restore"))]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

pub mod backup;
pub mod bootstrap;
pub mod data_dir;
pub mod driver;
pub mod handle;
pub mod launch;
mod monitor;
pub mod peers;
pub mod probe;
pub mod queue;
pub mod reads;
pub mod routing;
pub mod state;
pub mod users;
pub mod writes;
