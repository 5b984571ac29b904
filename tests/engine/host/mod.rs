//! The host layer through its public interface, and the traps of the low-level interface under it.
//!
//! The simulator has the engine's rules under faults. These tests cover what it replaces: `Member`, `Host` and real files.

mod applying;
mod backend;
mod bounds;
mod cluster;
mod conformance;
#[cfg(feature = "disk")]
mod files;
mod groups;
#[cfg(feature = "disk")]
mod guide;
mod low_level;
mod recovery;
#[cfg(feature = "disk")]
mod released;
mod requests;
