//! How much of the network snapshots may take: they can wait, clients cannot.

use std::{sync::Mutex, time::Duration};

use tokio::time::{Instant, sleep};

/// Lets through so many bytes a second, in the order in which they are asked for.
#[derive(Debug)]
pub(super) struct Pacer {
    /// Zero: any number.
    bytes_per_second: u64,
    /// When all that was let through has left at that speed.
    free: Mutex<Option<Instant>>,
}

impl Pacer {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free: Mutex::default() }
    }

    /// Waits until `bytes` may leave.
    pub(super) async fn pass(&self, bytes: u64) {
        let wait = self.wait(Instant::now(), bytes);
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }

    /// How long `bytes` that are asked for at `now` have to wait.
    fn wait(&self, now: Instant, bytes: u64) -> Duration {
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second);
        let takes = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut free = self.free.lock().expect("no holder of this lock panics");
        let leaves = free.map_or(now, |free| free.max(now));
        *free = Some(leaves + takes);
        leaves - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_who_ask_share_the_speed() {
        let start = Instant::now();
        let pacer = Pacer::new(1_000);
        let millis = |millis| Duration::from_millis(millis);
        assert_eq!(pacer.wait(start, 500), Duration::ZERO);
        assert_eq!(pacer.wait(start, 250), millis(500));
        assert_eq!(pacer.wait(start + millis(100), 250), millis(650));
        // What was not used is not saved up.
        assert_eq!(pacer.wait(start + millis(9_000), 1_000), Duration::ZERO);
        assert_eq!(pacer.wait(start + millis(9_000), 1), millis(1_000));
    }

    #[test]
    fn without_a_bound_nobody_waits() {
        let pacer = Pacer::new(0);
        let now = Instant::now();
        assert_eq!((pacer.wait(now, u64::MAX), pacer.wait(now, 1)), (Duration::ZERO, Duration::ZERO));
    }
}
