//! The node's simulated clock, which may drift from the runtime's.

use std::time::Duration;

use tokio::time::Instant;

use super::host::host;

/// The current time on the node's clock.
pub fn now() -> Instant {
    host().clock()
}

/// The node's wall-clock time since the Unix epoch.
pub fn time_of_day() -> Duration {
    const DAYS: u64 = 20_000;
    Duration::from_secs(DAYS * 24 * 60 * 60) + host().wall_time()
}

/// Converts a time on the node's clock to a deadline for the runtime's timers.
pub fn wake_at(time: Instant) -> Instant {
    host().wake_at(time)
}
