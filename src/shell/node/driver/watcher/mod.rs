//! Hooks through which the simulator observes the driver loop's interaction with the core.

#[cfg(not(madsim))]
mod production;
#[cfg(madsim)]
mod simulated;

#[cfg(not(madsim))]
pub(crate) use self::production::*;
#[cfg(madsim)]
pub(crate) use self::simulated::{
    AT_START, applied, completed, done, forgets, given, loses, recovered, set, submitted, wants, wrote,
};
#[cfg(madsim)]
pub use self::simulated::{DriverEvent, Watcher, install};
