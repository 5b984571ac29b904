//! What nodes and clients share: errors, settings, requests and responses, their protobuf forms, and connections. It must
//! hold none of a node's state.
// The simulator's `tokio::time::Instant` is the standard library's by another name, and no real time.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

#[cfg(feature = "node")]
#[macro_use]
extern crate kotoba_base;

#[cfg(feature = "node")]
pub use kotoba_error as error;
#[cfg(feature = "node")]
#[allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
pub mod net;
#[cfg(feature = "node")]
pub mod types;
#[allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
pub mod wire;
