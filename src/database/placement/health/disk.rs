//! Health checks of a node's own disk.

use core::time::Duration;

use super::{
    Sickness,
    alarm::{Alarm, Delay, Grade, Peak, Thresholds},
    report::Symptom,
};

/// A disk hangs once a flush has taken this long.
const HUNG: Duration = Duration::from_secs(5);
/// Ticks without a flush after which a disk is no longer a reference for others.
const IDLE_TICKS: u32 = 40;

/// What the log's disk did during one tick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskSample {
    #[default]
    Idle,
    /// The longest flush, finished or not.
    Flush(Duration),
    Full,
    Failed,
}

#[derive(Debug, Default)]
pub(super) struct Disk {
    sample: DiskSample,
    baseline: Option<Duration>,
    peak: Peak,
    /// Counts down from the last flush.
    in_use: u32,
    alarm: Alarm,
}

impl Disk {
    /// `noise`: the current flush latency of the other nodes.
    pub(super) fn grade(&mut self, sample: DiskSample, noise: Duration, election_timeout: Duration) {
        let thresholds = Thresholds { slow: election_timeout / 10, spike: election_timeout / 3, spikes: 16 };
        let before = core::mem::replace(&mut self.sample, sample);
        self.in_use = self.in_use.saturating_sub(1);
        let grade = match sample {
            // A flush that waited for free space says nothing about the disk's speed.
            DiskSample::Flush(_) if before == DiskSample::Full => Some(Grade::Good),
            DiskSample::Flush(measured) => {
                // The cap keeps a disk that is slow from its first flush after a restart from getting a slow baseline.
                let baseline = measured.min(self.baseline.unwrap_or(thresholds.slow / 4));
                (self.baseline, self.in_use) = (Some(baseline), IDLE_TICKS);
                self.peak.record(measured.min(HUNG));
                Some(self.alarm.grade(Delay { measured: measured.min(HUNG), baseline, noise }, &thresholds))
            }
            DiskSample::Idle | DiskSample::Full | DiskSample::Failed => None,
        };
        self.alarm.record(grade, &thresholds);
    }

    /// The peak flush latency that other nodes may compare their disks with.
    pub(super) fn peak(&self) -> Option<Duration> {
        (self.in_use > 0 && !self.alarm.is_raised()).then_some(self.peak.get())
    }

    pub(super) fn symptom(&self) -> Option<Symptom> {
        let (cause, is_acute) = match self.sample {
            DiskSample::Failed => (Sickness::FailedDisk, true),
            DiskSample::Full => (Sickness::FullDisk, true),
            _ if !self.alarm.is_raised() => return None,
            DiskSample::Flush(took) if took >= HUNG => (Sickness::HungDisk, true),
            DiskSample::Flush(_) | DiskSample::Idle => (Sickness::SlowDisk, self.alarm.was_bad_recently()),
        };
        Some(Symptom { is_acute, cause })
    }
}
