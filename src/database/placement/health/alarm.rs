//! Turns delay samples into an alarm, with an outlier test and hysteresis.

use alloc::vec::Vec;
use core::time::Duration;

/// A delay is an outlier if it exceeds the recent peaks of comparable disks or links by this factor.
const OUTLIER_FACTOR: u32 = 4;
/// This many bad samples among the last eight raise the alarm.
const SUSTAINED: u32 = 6;
/// Good ticks that clear an alarm: ten seconds.
const RECOVERY_TICKS: u32 = 40;
/// How many times relapses can double the recovery time.
const DOUBLINGS_MAX: u32 = 4;
/// This many bad samples among the last eight delay a recovery.
const LINGERING: u32 = 3;
/// The total delay of a recovery, in ticks, by as many spikes as raise the alarm. If recovery restarted, rare noise would prevent it.
const SETBACK_TICKS: u32 = 160;
/// Ticks without an alarm after which the next one does not count as a relapse: ten minutes.
const PROBATION_TICKS: u32 = 2400;
/// Ticks for which a bad sample counts as recent.
const RECENT_TICKS: u32 = 4;

/// How bad one tick's sample is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grade {
    #[default]
    Good,
    /// Raises the alarm if it is sustained.
    Slow,
    /// Raises the alarm also if it recurs.
    Spike,
    /// Raises the alarm at once.
    Down,
}

/// By how much a delay must exceed the usual one for each grade.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thresholds {
    pub(super) slow: Duration,
    pub(super) spike: Duration,
    /// This many spikes among the last 64 samples raise the alarm.
    pub(super) spikes: u32,
}

/// A delay and what to compare it with.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delay {
    pub(super) measured: Duration,
    /// The usual delay of the same disk or link.
    pub(super) baseline: Duration,
    /// The recent peak of comparable disks or links.
    pub(super) noise: Duration,
}

/// An alarm that is raised quickly, and clears after a healthy period that doubles with each relapse.
#[derive(Clone, Debug, Default)]
pub(super) struct Alarm {
    /// One bit per sample, the latest lowest.
    bad: u8,
    spikes: u64,
    /// Countdowns, in ticks.
    recent: u32,
    recovery: u32,
    probation: u32,
    relapses: u32,
}

impl Alarm {
    pub(super) fn grade(&self, Delay { measured, baseline, noise }: Delay, thresholds: &Thresholds) -> Grade {
        let excess = measured.saturating_sub(baseline.saturating_mul(3));
        // The other nodes get noisier once they have taken over the load, which must not be mistaken for a recovery.
        let factor = if self.is_raised() { OUTLIER_FACTOR / 2 } else { OUTLIER_FACTOR };
        if excess < thresholds.slow || excess < noise.saturating_mul(factor) {
            Grade::Good
        } else if excess < thresholds.spike {
            Grade::Slow
        } else {
            Grade::Spike
        }
    }

    /// Records a tick's grade; `None` if the tick had no sample.
    pub(super) fn record(&mut self, grade: Option<Grade>, thresholds: &Thresholds) {
        if let Some(grade) = grade {
            self.bad = self.bad << 1 | u8::from(grade >= Grade::Slow);
            self.spikes = self.spikes << 1 | u64::from(grade >= Grade::Spike);
        }
        if grade.is_none_or(|grade| grade == Grade::Good) {
            return self.recover();
        }
        self.recent = RECENT_TICKS;
        if self.is_raised() {
            if grade >= Some(Grade::Spike) || self.bad.count_ones() >= LINGERING {
                self.recovery =
                    (self.recovery + SETBACK_TICKS / thresholds.spikes).min(RECOVERY_TICKS << self.relapses);
            }
        } else if grade == Some(Grade::Down)
            || self.bad.count_ones() >= SUSTAINED
            || self.spikes.count_ones() >= thresholds.spikes
        {
            self.relapses = if self.probation > 0 { (self.relapses + 1).min(DOUBLINGS_MAX) } else { 0 };
            self.recovery = RECOVERY_TICKS << self.relapses;
        }
    }

    pub(super) const fn is_raised(&self) -> bool {
        self.recovery > 0
    }

    pub(super) const fn was_bad_recently(&self) -> bool {
        self.recent > 0
    }

    fn recover(&mut self) {
        if self.recovery == 1 {
            *self = Self { probation: PROBATION_TICKS, relapses: self.relapses, ..Self::default() };
        }
        for countdown in [&mut self.recent, &mut self.recovery, &mut self.probation] {
            *countdown = countdown.saturating_sub(1);
        }
    }
}

/// A decaying maximum, with a half-life of about seven samples.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Peak(Duration);

impl Peak {
    pub(super) fn record(&mut self, sample: Duration) {
        self.0 = sample.max(self.0 - self.0 / 10);
    }

    pub(super) const fn get(self) -> Duration {
        self.0
    }
}

/// The upper median.
pub(super) fn median(values: impl Iterator<Item = Duration>) -> Option<Duration> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}
