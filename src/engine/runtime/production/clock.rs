//! The node's monotonic clock, which includes time spent suspended.
//!
//! The runtime's timers stop while a machine is suspended. Leases granted by other nodes expire meanwhile, so the node's clock
//! must keep running.

use std::{sync::OnceLock, time::Duration};

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// The clock that keeps running during a suspend.
#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The readings of both clocks at the first call of `now`.
static ORIGIN: OnceLock<(Instant, Duration)> = OnceLock::new();

/// The time since boot, including suspends.
fn since_boot() -> Duration {
    let time = clock_gettime(CLOCK);
    let (seconds, nanos) = (u64::try_from(time.tv_sec), u32::try_from(time.tv_nsec));
    let time = Duration::new(seconds.expect("the clock is not negative"), nanos.expect("less than a second"));
    #[cfg(feature = "testing")]
    let time = time + SLEPT.get();
    time
}

#[cfg(feature = "testing")]
thread_local! {
    static SLEPT: std::cell::Cell<Duration> = const { std::cell::Cell::new(Duration::ZERO) };
}

/// Simulates a suspend of this duration, for the calling thread only.
#[cfg(feature = "testing")]
pub fn suspend(duration: Duration) {
    SLEPT.set(SLEPT.get() + duration);
}

/// The current time on the node's clock.
pub fn now() -> Instant {
    let now = since_boot();
    let (instant, at) = *ORIGIN.get_or_init(|| (Instant::now(), now));
    instant + now.saturating_sub(at)
}

/// The wall-clock time since the Unix epoch, as statements report it. The only decision based on it is whether a certificate is valid.
#[expect(clippy::disallowed_methods, reason = "the one place where the time of day enters a node")]
pub fn time_of_day() -> Duration {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

/// The CPU time that the calling thread has used.
pub(super) fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Converts a time on the node's clock to a deadline for the runtime's timers.
pub fn wake_at(time: Instant) -> Instant {
    Instant::now() + time.saturating_duration_since(now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_set_by_the_clock_goes_off_when_the_clock_shows_its_time() {
        let before = now();
        assert!(now() >= before);
        let wait = Duration::from_secs(5);
        let timer = wake_at(now() + wait).saturating_duration_since(Instant::now());
        assert!(timer <= wait && timer > wait / 2, "{timer:?}");
        assert!(wake_at(before) <= Instant::now() + wait, "what is past is due");
    }
}
