//! Tracks when this node last got a timestamp from the oracle. Single writes use the highest known timestamp, so this bounds its age.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tokio::time::Instant;

/// The maximum age of a single write's timestamp. At half of it, a new one is fetched in the background.
const AGE_MAX: Duration = Duration::from_secs(1);
/// How long writes skip the refresh after the oracle has failed to respond.
const BACKOFF: Duration = Duration::from_secs(5);

/// What a single write has to do about its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refresh {
    Nothing,
    InBackground,
    First,
}

#[derive(Debug)]
pub struct TimestampAge {
    began: Instant,
    /// In milliseconds since `began`.
    allocated_at: AtomicU64,
    refresh_at: AtomicU64,
    stale_at: AtomicU64,
}

impl Default for TimestampAge {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            allocated_at: AtomicU64::new(0),
            refresh_at: AtomicU64::new(0),
            stale_at: AtomicU64::new(0),
        }
    }
}

impl TimestampAge {
    fn millis_in(&self, wait: Duration) -> u64 {
        (self.began.elapsed() + wait).as_millis() as u64
    }

    /// Only one caller is told to refresh in the background.
    pub(crate) fn due(&self) -> Refresh {
        let now = self.millis_in(Duration::ZERO);
        if now >= self.stale_at.load(Relaxed) {
            Refresh::First
        } else if now >= self.refresh_at.load(Relaxed) && now >= self.refresh_at.swap(u64::MAX, Relaxed) {
            Refresh::InBackground
        } else {
            Refresh::Nothing
        }
    }

    pub fn age(&self) -> Duration {
        self.began.elapsed().saturating_sub(Duration::from_millis(self.allocated_at.load(Relaxed)))
    }

    pub fn on_allocated(&self) {
        self.allocated_at.store(self.millis_in(Duration::ZERO), Relaxed);
        self.postpone(AGE_MAX);
    }

    pub fn on_unanswered(&self) {
        self.postpone(BACKOFF);
    }

    fn postpone(&self, wait: Duration) {
        self.refresh_at.store(self.millis_in(wait / 2), Relaxed);
        self.stale_at.store(self.millis_in(wait), Relaxed);
    }
}
