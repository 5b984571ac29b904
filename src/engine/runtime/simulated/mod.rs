//! The simulated runtime.
//!
//! Tasks, timers and channels are the simulator's own tokio. Everything else comes from the [`Host`](host::Host), which the
//! simulator installs before it starts a node.

pub mod clock;
pub mod fs;
pub(crate) mod host;
pub mod process;
pub mod random;
pub mod scheduler;
pub mod tasks;
pub mod thread;
