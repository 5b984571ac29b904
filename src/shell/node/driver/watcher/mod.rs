//! Hooks through which the simulator observes the driver loop's interaction with the core.

#[cfg(not(madsim))]
mod production;
#[cfg(madsim)]
mod simulated;

#[cfg(not(madsim))]
pub(crate) use self::production::*;
#[cfg(madsim)]
pub(crate) use self::simulated::{
    AT_START, applied, completed, input, input_handled, output, recovered, removing_logs, should_drop,
    state_changed, submitted, write_queued,
};
#[cfg(madsim)]
pub use self::simulated::{DriverEvent, Watcher, install};
