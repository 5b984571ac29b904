//! A whole node: it starts the parts, and serves gRPC, Bolt, HTTP and the application that embeds it. It must not decide what
//! a transaction reads or whether it commits.
// In the simulator, `tokio::time::Instant` is an alias of the standard library's type, but does not read the real clock.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod api;
#[cfg(not(madsim))]
mod load_csv;
#[allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
pub mod service;
#[allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
pub mod start;
