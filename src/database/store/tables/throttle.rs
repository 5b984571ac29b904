//! Compaction throttling.
//!
//! Replicas receive the same rows, so they all compact at the same time. With few CPUs that would starve the clients. So a
//! compaction that had to wait for a CPU pauses, and the pause shrinks as its backlog grows.

use std::{fs, time::Duration};

/// Rows between two pauses: some milliseconds, longer than a scheduler lets a thread run while others wait.
const ROWS_PER_PAUSE: u32 = 8192;
/// A pause is at most this many times the work before it …
const PAUSE_RATIO_MAX: u32 = 10;
/// … and at most this, which a store that closes waits for.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// With this many runs beyond those that are due for a compaction there is no pause.
const OVERDUE_MAX: u32 = 32;

/// Pauses a compaction, by the CPU time that it has used and waited for since its last pause.
#[derive(Default)]
pub(super) struct CompactionThrottle {
    rows: u32,
    before: Option<Times>,
}

impl CompactionThrottle {
    /// Counts a row, and pauses if that is due.
    #[expect(clippy::disallowed_methods, reason = "time decides when a merge ends, not what it writes")]
    pub(super) fn step(&mut self, overdue: impl FnOnce() -> usize) {
        self.rows = (self.rows + 1) % ROWS_PER_PAUSE;
        if self.rows == 0
            && let Some(now) = Times::of_this_thread()
            && let Some(before) = self.before.replace(now)
        {
            let worked = now.worked.saturating_sub(before.worked);
            std::thread::sleep(pause(
                worked,
                now.waited.saturating_sub(before.waited),
                overdue().try_into().unwrap_or(u32::MAX),
            ));
        }
    }
}

/// How long a thread has run on a CPU, and has waited for one. Waiting for the disk is neither.
#[derive(Clone, Copy)]
struct Times {
    worked: Duration,
    waited: Duration,
}

impl Times {
    /// Only Linux reports these times.
    fn of_this_thread() -> Option<Self> {
        let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        let mut times = text.split(' ').map_while(|number| number.parse().ok()).map(Duration::from_nanos);
        Some(Self { worked: times.next()?, waited: times.next()? })
    }
}

fn pause(worked: Duration, waited: Duration, overdue: u32) -> Duration {
    // Every thread waits a little.
    if waited < worked / 8 {
        return Duration::ZERO;
    }
    (worked * PAUSE_RATIO_MAX).saturating_sub(waited).min(PAUSE_MAX) * OVERDUE_MAX.saturating_sub(overdue)
        / OVERDUE_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_pauses_only_under_cpu_contention_and_without_a_backlog() {
        let pause = |worked, waited, overdue| {
            pause(Duration::from_millis(worked), Duration::from_millis(waited), overdue).as_millis()
        };
        assert_eq!(pause(10, 1, 0), 0, "a processor is free");
        assert_eq!([0, 16, 32, 96].map(|overdue| pause(10, 20, overdue)), [80, 40, 0, 0]);
        assert_eq!(pause(10, 500, 0), 0, "others have had their turn");
        assert_eq!(pause(1000, 1000, 0), PAUSE_MAX.as_millis());
    }
}
