//! The node's monotonic clock, converted to the core's time.

use kotoba_consensus::raft::{Instant, Now};
use kotoba_runtime::clock;
use tokio::time::Instant as RuntimeInstant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: RuntimeInstant,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { origin: clock::now() }
    }

    /// The time for the core. There is no bounded wall time here.
    pub(crate) fn now(&self) -> Now {
        let elapsed = clock::now().saturating_duration_since(self.origin);
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        Now { monotonic: Instant(nanos), wall: None }
    }

    /// The runtime deadline for a time of the core.
    pub(crate) fn at(&self, instant: Instant) -> RuntimeInstant {
        clock::wake_at(self.shown_at(instant))
    }

    /// The node clock's reading at a time of the core.
    pub(crate) fn shown_at(&self, instant: Instant) -> RuntimeInstant {
        self.origin + std::time::Duration::from_nanos(instant.0)
    }
}
