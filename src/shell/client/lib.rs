//! The network client for applications and the command line. It must not depend on node code.
//!
//! Any node accepts any request, so one seed address is enough. The client learns the partitions and their leaders from
//! [`GetClusterConfig`](v1::ClusterConfig) and from every response, and sends a write directly to its partition's leader, which saves a
//! hop.
//!
//! **Exactly once.** Every write carries `(client_id, request_id)`. The client retries with the *same* pair until it has a response or its
//! deadline has passed. The partition deduplicates by that pair, so a retry returns the first outcome and has no second effect.
//! [`ErrorCode`](kotoba_rpc::error::ErrorCode) distinguishes three results: a receipt or a refusal (definite), *unknown outcome* (sent
//! without a response, and safe to retry), and *unavailable* (no node accepted it).
//!
//! [`Client`] sends one request at a time per call; [`Pipeline`] keeps thousands of writes in flight
//! over one stream per node, and a [`Reader`] hundreds of reads.
// In the simulator, `tokio::time::Instant` is an alias of the standard library's type, but does not read the real clock.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[cfg(not(madsim))]
mod absence;
mod channels;
mod codec;
mod connection;
pub(crate) mod databases;
mod failure;
mod health;
mod history;
mod members;
mod options;
mod pipeline;
mod reader;
mod reads;
#[doc(hidden)]
pub mod routes;
mod session;
mod statements;
mod users;

pub use connection::{Client, Queued, Receipt};
pub use history::Changes;
/// The protobuf messages for operations and entities.
pub use kotoba_db_cluster_proto::v1;
pub use kotoba_rpc::{net::credentials::Credentials, types::Role};
pub use options::ClientOptions;
pub use pipeline::{Completion, Job, Pipeline, PipelineOptions, Refusals};
pub use reader::Reader;
pub use reads::{Asked, ReadFrom};
pub use statements::{Part, Records, Statements};
