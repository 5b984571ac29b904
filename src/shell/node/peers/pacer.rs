//! Rate-limits snapshot transfers, so that they leave bandwidth for clients.

use std::{sync::Mutex, time::Duration};

use kotoba_runtime::MutexExt as _;
use tokio::time::{Instant, sleep};

/// Admits bytes at a fixed rate, first come, first served.
#[derive(Debug)]
pub(super) struct Pacer {
    /// Zero means unlimited.
    bytes_per_second: u64,
    /// When all admitted bytes will have been sent at that rate.
    free: Mutex<Option<Instant>>,
}

impl Pacer {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free: Mutex::default() }
    }

    /// Waits until `bytes` may be sent.
    pub(super) async fn pass(&self, bytes: u64) {
        let wait = self.wait(Instant::now(), bytes);
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }

    /// The delay for `bytes` that are requested at `now`.
    fn wait(&self, now: Instant, bytes: u64) -> Duration {
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second);
        let takes = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut free = self.free.locked();
        let leaves = free.map_or(now, |free| free.max(now));
        *free = Some(leaves + takes);
        leaves - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_senders_share_the_rate() {
        let start = Instant::now();
        let pacer = Pacer::new(1_000);
        let millis = |millis| Duration::from_millis(millis);
        assert_eq!(pacer.wait(start, 500), Duration::ZERO);
        assert_eq!(pacer.wait(start, 250), millis(500));
        assert_eq!(pacer.wait(start + millis(100), 250), millis(650));
        // Unused bandwidth does not accumulate.
        assert_eq!(pacer.wait(start + millis(9_000), 1_000), Duration::ZERO);
        assert_eq!(pacer.wait(start + millis(9_000), 1), millis(1_000));
    }

    #[test]
    fn a_zero_rate_is_unlimited() {
        let pacer = Pacer::new(0);
        let now = Instant::now();
        assert_eq!((pacer.wait(now, u64::MAX), pacer.wait(now, 1)), (Duration::ZERO, Duration::ZERO));
    }
}
