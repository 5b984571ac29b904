//! Code that nodes and clients share: settings, requests and responses, their protobuf forms, and connections. This crate must hold no node
//! state.
// In the simulator, `tokio::time::Instant` is an alias of the standard library's type, but does not read the real clock.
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
