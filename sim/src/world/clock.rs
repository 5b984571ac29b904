//! A host's clock, with an offset, drift and jumps.

use kotoba_db_cluster::raft::{Instant, Now, WallInterval};

use crate::history::TrueTime;

/// Unix time at which every run begins: 2030, far from both ends of the scale.
const EPOCH_NANOS: u64 = 1_893_456_000_000_000_000;
/// How far the bounds of wall time lie from the truth, in nanoseconds.
const WALL_ERROR_NANOS: u64 = 2_000_000;
const MILLION: i64 = 1_000_000;
/// Two hours: no run gets there.
const FAR_NANOS: u64 = 7_200_000_000_000;

/// A host's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostClock {
    /// The true time of the last anchor point.
    anchor: TrueTime,
    /// The clock's reading at `anchor`.
    shown: u64,
    /// Parts per million that it is too fast.
    drift_ppm: i64,
    /// How far the host's wall clock is behind, if it has one.
    wall: Option<u64>,
}

impl HostClock {
    /// A clock that shows `offset` when the run begins.
    pub(crate) fn new(offset: u64, drift_ppm: i64, wall: Option<u64>) -> Self {
        assert!(drift_ppm > -MILLION, "a clock does not run backwards");
        Self { anchor: 0, shown: offset, drift_ppm, wall }
    }

    /// The clock's reading at a true time.
    pub(crate) fn at(&self, truth: TrueTime) -> Instant {
        let passed = i64::try_from(truth - self.anchor).expect("runs are short");
        let shown = passed + passed / MILLION * self.drift_ppm + passed % MILLION * self.drift_ppm / MILLION;
        Instant(self.shown + u64::try_from(shown).expect("a clock does not run backwards"))
    }

    /// The time an input is handled at.
    pub(crate) fn now(&self, truth: TrueTime) -> Now {
        let wall = self.wall.map(|behind| WallInterval {
            earliest: EPOCH_NANOS + truth - behind - WALL_ERROR_NANOS,
            latest: EPOCH_NANOS + truth - behind + WALL_ERROR_NANOS,
        });
        Now { monotonic: self.at(truth), wall }
    }

    /// The first true time, not before `truth`, at which the clock reads at least `instant`.
    pub(crate) fn when(&self, instant: Instant, truth: TrueTime) -> TrueTime {
        let shown = self.at(truth);
        if instant <= shown {
            return truth;
        }
        let left = (instant.0 - shown.0).min(FAR_NANOS);
        let instant = Instant(shown.0 + left);
        let rate = u64::try_from(MILLION + self.drift_ppm).expect("a clock does not run backwards");
        let mut at = truth + (left * MILLION.unsigned_abs()).div_ceil(rate);
        // Rounding may leave it a nanosecond short.
        while self.at(at) < instant {
            at += 1;
        }
        at
    }

    /// Jumps forward, the only direction for a monotonic clock.
    pub(crate) fn jump(&mut self, truth: TrueTime, by: u64) {
        self.shown = self.at(truth).0 + by;
        self.anchor = truth;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_is_met_when_the_clock_shows_it() {
        for drift in [-50_000, -1, 0, 3, 50_000] {
            let mut clock = HostClock::new(77, drift, None);
            for truth in [0, 1, 999, 5_000_000_123] {
                for wait in [0, 1, 17, 1_000_000_007] {
                    let deadline = Instant(clock.at(truth).0 + wait);
                    let at = clock.when(deadline, truth);
                    assert!(clock.at(at) >= deadline, "drift {drift}");
                    assert!(
                        at == truth || clock.at(at.saturating_sub(2)) < deadline,
                        "drift {drift}: too late"
                    );
                }
            }
            clock.jump(6_000_000_000, 500);
            assert!(clock.at(7_000_000_000) > clock.at(6_000_000_000));
        }
    }
}
