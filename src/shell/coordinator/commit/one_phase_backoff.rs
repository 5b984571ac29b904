//! Whether a commit that has read other partitions tries one phase. A concurrent reader can make that fail, at the cost of a log entry.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The maximum number of two-phase commits between two attempts.
const SKIPS_MAX: u32 = 63;

/// Exponential backoff, counted in commits. It grows while more attempts fail than succeed.
#[derive(Debug, Default)]
pub(crate) struct OnePhaseBackoff {
    /// The commits to skip after the next failure.
    penalty: AtomicU32,
    skips: AtomicU32,
}

impl OnePhaseBackoff {
    pub(super) fn allows_attempt(&self) -> bool {
        // An attempt makes the next ones wait as if it had failed, because many commits may begin before its outcome.
        let next = |skips: u32| Some(skips.checked_sub(1).unwrap_or_else(|| self.penalty.load(Relaxed) / 2));
        self.skips.try_update(Relaxed, Relaxed, next) == Ok(0)
    }

    pub(super) fn record(&self, has_succeeded: bool) {
        let penalty = self.penalty.load(Relaxed);
        self.skips.store(if has_succeeded { 0 } else { penalty }, Relaxed);
        self.penalty
            .store(if has_succeeded { penalty / 2 } else { (2 * penalty + 1).min(SKIPS_MAX) }, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_become_rare_while_they_fail_and_resume_when_they_succeed() {
        let backoff = OnePhaseBackoff::default();
        let attempts = |succeeds: fn(u32) -> bool| {
            (0..1000)
                .filter(|commit| {
                    backoff.allows_attempt().then(|| backoff.record(succeeds(*commit))).is_some()
                })
                .count()
        };
        assert_eq!(attempts(|commit| commit % 10 > 0), 1000);
        assert!((10..30).contains(&attempts(|_| false)));
        assert!(attempts(|_| true) >= 1000 - SKIPS_MAX as usize);
    }
}
