//! Pauses between retries.

use std::time::Duration;

const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The pause before polling again for a leader or a lock. It grows with the wait, and so adds at most an eighth to it.
pub(super) fn polling(waited: Duration) -> Duration {
    (waited / 8).clamp(PAUSE, PAUSE_MAX)
}

/// The pause after this many conflicts in a row: exponential backoff with full jitter. The first retry is immediate, because
/// the winner has usually committed by then.
pub(super) fn after_conflicts(conflicts: u32, random: u8) -> Duration {
    let Some(doublings) = conflicts.checked_sub(2) else { return Duration::ZERO };
    Duration::from_millis(2 << doublings.min(16)).min(PAUSE_MAX) * u32::from(random) / u32::from(u8::MAX)
}

/// The pause before a retry.
pub(crate) const PAUSE: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_after_conflicts_double_up_to_a_limit() {
        let longest =
            [1, 2, 3, 6, 7, u32::MAX].map(|conflicts| after_conflicts(conflicts, u8::MAX).as_millis());
        assert_eq!(longest, [0, 2, 4, 32, 50, 50]);
        assert_eq!(after_conflicts(7, 51).as_millis(), 10);
    }

    #[test]
    fn a_short_wait_polls_often_and_a_long_one_seldom() {
        assert_eq!(
            [0, 40, 160, 3000].map(|waited| polling(Duration::from_millis(waited)).as_millis()),
            [5, 5, 20, 50]
        );
    }
}
