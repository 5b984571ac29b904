//! The real world.

mod claim;
#[cfg(feature = "node")]
pub(crate) mod clock;
pub(crate) mod fs;
#[cfg(feature = "node")]
mod memory;
#[cfg(feature = "node")]
pub(crate) mod process;
#[cfg(feature = "node")]
pub(crate) mod random;
#[cfg(feature = "node")]
pub(crate) mod scheduler;
#[cfg(feature = "node")]
pub(crate) mod tasks;
#[cfg(feature = "node")]
pub(crate) mod thread;
