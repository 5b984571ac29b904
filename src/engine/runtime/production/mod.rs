//! The production runtime, on the operating system and tokio.

mod claim;
#[cfg(feature = "node")]
pub mod clock;
pub mod fs;
#[cfg(feature = "node")]
mod memory;
#[cfg(feature = "node")]
pub mod process;
#[cfg(feature = "node")]
pub mod random;
#[cfg(feature = "node")]
pub mod scheduler;
#[cfg(feature = "node")]
pub mod tasks;
#[cfg(feature = "node")]
pub mod thread;
