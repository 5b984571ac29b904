//! A clock of the node's own, which need not go as the runtime's does.

use std::time::Duration;

use tokio::time::Instant;

use super::host::host;

/// What the node's clock shows.
pub fn now() -> Instant {
    host().clock()
}

/// What the node's wall clock shows.
pub fn time_of_day() -> Duration {
    const DAYS: u64 = 20_000;
    Duration::from_secs(DAYS * 24 * 60 * 60) + host().wall_time()
}

/// When the runtime reaches a time of the node's clock.
pub fn wake_at(time: Instant) -> Instant {
    host().wake_at(time)
}
