//! Adaptive apply batching without a clock: the time passed to the next `poll` measures how long a batch took.

use alloc::collections::VecDeque;
use core::{mem, ops::Range, time::Duration};

use kotoba_consensus::raft::{GroupId, Instant, Timing};

/// Commands in the first batch, whose cost is unknown.
const FIRST_BATCH: usize = 4;
/// Commands in the first batch of a burst, which may be much slower than the last one.
const SLOW_START: usize = 16;
/// A batch is at most this many times as large as one that was measured.
const GROWTH: usize = 8;

fn time_slice(timing: &Timing) -> Duration {
    timing.heartbeat / 2
}

/// The number of commands that fit into a time slice.
#[derive(Clone, Debug)]
pub(crate) struct BatchSize {
    limit: usize,
    /// An upper bound of the per-batch cost that does not depend on the size, such as a flush. Measured when the limit is one command.
    fixed_cost: Duration,
    last_end: Instant,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self { limit: FIRST_BATCH, fixed_cost: Duration::ZERO, last_end: Instant(0) }
    }
}

impl BatchSize {
    pub(crate) fn limit(&mut self, now: Instant, timing: &Timing) -> usize {
        if now > self.last_end + timing.heartbeat && self.fixed_cost < time_slice(timing) {
            self.limit = self.limit.min(SLOW_START);
        }
        self.limit
    }

    pub(crate) fn record(&mut self, commands: usize, time: Range<Instant>, timing: &Timing) {
        if commands == 0 {
            return;
        }
        let cost = time.end.since(time.start);
        self.fixed_cost = if self.limit == 1 { cost } else { self.fixed_cost.min(cost) };
        // Where the fixed cost alone exceeds the slice, smaller batches would only lower the throughput.
        let target = self.fixed_cost.saturating_mul(2).max(time_slice(timing));
        let fitting = (commands as u128 * target.as_nanos()).checked_div(cost.as_nanos());
        let fitting = fitting.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
        let fitting = fitting.clamp(1, commands.saturating_mul(GROWTH));
        self.limit = if cost > target { fitting } else { self.limit.max(fitting) };
        self.decay(commands, time.end);
    }

    /// Lowers the limit while batches stay well below it.
    fn decay(&mut self, commands: usize, now: Instant) {
        self.limit = self.limit.min(commands.saturating_mul(GROWTH).max(SLOW_START).max(self.limit / 2));
        self.last_end = now;
    }
}

/// Shares a host's thread between consensus and the state machines that are applied inline.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    size: BatchSize,
    /// Commands that were applied since the clock was last read.
    unmeasured: usize,
    /// The time spent applying in this round of polls.
    spent: Duration,
    /// Groups that wait for the next clock reading or the next round before they apply.
    pub(crate) postponed: VecDeque<GroupId>,
}

impl Pacer {
    /// Charges the time between the last two clock readings to the commands applied in it.
    #[inline]
    pub(crate) fn observe(&mut self, time: Range<Instant>, timing: &Timing) {
        if self.unmeasured > 0 {
            self.spent += time.end.since(time.start);
            self.size.record(mem::take(&mut self.unmeasured), time, timing);
        }
    }

    /// How many commands may be applied now.
    pub(crate) fn allowance(&mut self, now: Instant, timing: &Timing) -> usize {
        if self.spent >= time_slice(timing) {
            return 0;
        }
        self.size.limit(now, timing).saturating_sub(self.unmeasured)
    }

    #[inline]
    pub(crate) fn count(&mut self, commands: usize) {
        self.unmeasured += commands;
    }

    /// Resets the time slice, after control has returned to the caller.
    #[inline]
    pub(crate) fn begin_round(&mut self) {
        self.spent = Duration::ZERO;
    }

    /// The caller may sleep now, so the next clock reading does not measure the last batch.
    #[inline]
    pub(crate) fn idle(&mut self, now: Instant) {
        if self.unmeasured > 0 {
            self.size.decay(mem::take(&mut self.unmeasured), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_fill_a_slice_and_amortise_a_fixed_cost() {
        let timing = Timing {
            heartbeat: Duration::from_millis(100),
            election: Duration::from_secs(1),
            ..Timing::default()
        };
        // One machine, whose costs in microseconds change from row to row.
        let (mut size, mut now) = (BatchSize::default(), Instant(0));
        for (fixed, each, expected) in [
            (0, 10_000, 5..=5),
            (0, 1, 1024..=1024),
            (0, 100_000, 2..=2),
            (5_000, 100, 400..=450),
            (80_000, 1, 1024..=1024),
            (400_000, 1, 1024..=1024),
            (0, 1, 1024..=1024),
        ] {
            let mut commands = 0;
            for _ in 0..60 {
                commands = size.limit(now, &timing).min(1024);
                let end = now + Duration::from_micros(fixed + each * commands as u64);
                size.record(commands, mem::replace(&mut now, end)..end, &timing);
            }
            assert!(expected.contains(&commands), "{fixed} + {each} each: {commands}");
        }
        assert_eq!(size.limit(now + timing.election, &timing), SLOW_START);
    }
}
