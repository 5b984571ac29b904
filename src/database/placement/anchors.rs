//! Time anchors, which convert between transaction timestamps and wall-clock time.
//!
//! Timestamps advance by one per microsecond of the oracle's monotonic clock, so no ordering depends on the time of day. An anchor
//! pairs a timestamp with the time at which it was issued, and holds until the next one.

use alloc::vec::Vec;
use core::ops::Range;

use serde::{Deserialize, Serialize};

/// The most anchors that are kept. Beyond that the oldest is dropped, and its timestamps can no longer be converted.
const ANCHORS_MAX: usize = 4096;

/// A timestamp and its wall-clock time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeAnchor {
    /// The timestamp.
    pub timestamp: u64,
    /// Microseconds since 1970, UTC.
    pub unix_micros: u64,
}

/// Anchors in ascending order of timestamp.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeAnchors(Vec<TimeAnchor>);

impl TimeAnchors {
    pub(super) const EMPTY: Self = Self(Vec::new());

    /// Adds an anchor, unless a later timestamp has one already.
    pub(super) fn push(&mut self, anchor: TimeAnchor) {
        if self.0.last().is_none_or(|last| last.timestamp < anchor.timestamp) {
            self.0.push(anchor);
            self.0.drain(..self.0.len().saturating_sub(ANCHORS_MAX));
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        self.0.len() <= ANCHORS_MAX && self.0.is_sorted_by(|one, next| one.timestamp < next.timestamp)
    }

    /// All anchors.
    #[must_use]
    pub fn as_slice(&self) -> &[TimeAnchor] {
        &self.0
    }

    /// Whether there is no anchor.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// When the first timestamp was issued, in microseconds since 1970. `None` if there is no anchor, or the first may have been dropped.
    #[must_use]
    pub fn origin(&self) -> Option<u64> {
        self.0.first().filter(|_| self.0.len() < ANCHORS_MAX).map(|anchor| anchor.unix_micros)
    }

    /// When a timestamp was issued, in microseconds since 1970. `None` before the first anchor.
    #[must_use]
    pub fn time_of(&self, timestamp: u64) -> Option<u64> {
        let anchor = self.0.iter().rfind(|anchor| anchor.timestamp <= timestamp)?;
        Some(anchor.unix_micros.saturating_add(timestamp - anchor.timestamp))
    }

    /// The timestamp that was current at a wall-clock time. If the clock showed that time twice, the later anchor wins. If no span
    /// covers it, as during downtime, the result is the last timestamp of the closest earlier span.
    #[must_use]
    pub fn timestamp_at(&self, unix_micros: u64) -> Option<u64> {
        let candidates = self.0.iter().enumerate().rev().filter_map(|(index, anchor)| {
            let timestamp = anchor.timestamp.saturating_add(unix_micros.checked_sub(anchor.unix_micros)?);
            let within = self.0.get(index + 1).map_or(timestamp, |next| timestamp.min(next.timestamp - 1));
            Some((timestamp - within, within))
        });
        candidates.min_by_key(|(overshoot, _)| *overshoot).map(|(_, timestamp)| timestamp)
    }

    /// The ranges of timestamps that a new oracle has skipped, latest first, as far as the wall clock did not advance with them.
    fn skips(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().rev().zip(self.0.iter().rev().skip(1)).map(|(next, anchor)| {
            let elapsed = next.unix_micros.saturating_sub(anchor.unix_micros);
            anchor.timestamp.saturating_add(elapsed).min(next.timestamp)..next.timestamp
        })
    }

    /// The timestamp that is `period` older than `now`. Skipped timestamps do not count as elapsed time.
    #[doc(hidden)]
    #[must_use]
    pub fn before(&self, now: u64, period: u64) -> u64 {
        self.skips().filter(|skip| skip.end <= now).fold(now.saturating_sub(period), |before, skip| {
            if skip.end > before { before.saturating_sub(skip.end - skip.start) } else { before }
        })
    }

    /// What `now` would be if no timestamp had been skipped since `since`.
    #[doc(hidden)]
    #[must_use]
    pub fn without_skips(&self, since: u64, now: u64) -> u64 {
        now - self.skips().map(|skip| skip.end.min(now).saturating_sub(skip.start.max(since))).sum::<u64>()
    }
}

impl FromIterator<TimeAnchor> for TimeAnchors {
    fn from_iter<I: IntoIterator<Item = TimeAnchor>>(anchors: I) -> Self {
        let mut all = Self::EMPTY;
        anchors.into_iter().for_each(|anchor| all.push(anchor));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversions_follow_downtime_and_a_clock_that_is_set_back() {
        let mut anchors = TimeAnchors::default();
        for (timestamp, unix_micros) in [(100, 5000), (200, 9000), (150, 1), (300, 9050)] {
            anchors.push(TimeAnchor { timestamp, unix_micros });
        }
        let times = [99, 150, 290, 310].map(|timestamp| anchors.time_of(timestamp));
        assert_eq!(times, [None, Some(5050), Some(9090), Some(9060)]);
        let timestamps = [4999, 5050, 7000, 9010, 9090].map(|time| anchors.timestamp_at(time));
        assert_eq!(timestamps, [None, Some(150), Some(199), Some(210), Some(340)]);
    }

    #[test]
    fn a_clock_that_was_far_behind_for_a_while_hides_no_earlier_time() {
        let anchor = |(timestamp, unix_micros)| TimeAnchor { timestamp, unix_micros };
        let anchors = TimeAnchors::from_iter([(100, 5000), (200, 1000), (300, 5200)].map(anchor));
        assert_eq!(
            [5050, 5150, 5250].map(|time| anchors.timestamp_at(time)),
            [Some(150), Some(199), Some(350)]
        );
    }

    #[test]
    fn skipped_timestamps_do_not_count_as_elapsed_time() {
        let anchor = |(timestamp, unix_micros)| TimeAnchor { timestamp, unix_micros };
        // 120 to 200 are skipped. Downtime of 9,000 follows 300.
        let anchors = TimeAnchors::from_iter([(100, 5000), (200, 5020), (300, 14_120)].map(anchor));
        assert_eq!([10, 110, 115, 140].map(|period| anchors.before(310, period)), [300, 200, 115, 90]);
        assert_eq!([0, 150, 200].map(|since| anchors.without_skips(since, 310)), [230, 260, 310]);
    }

    #[test]
    fn the_origin_is_known_only_while_no_anchor_can_have_been_dropped() {
        let anchor = |timestamp| TimeAnchor { timestamp, unix_micros: 5000 + timestamp };
        let origin = |count: usize| (0..count as u64).map(anchor).collect::<TimeAnchors>().origin();
        assert_eq!([0, 2, ANCHORS_MAX + 1].map(origin), [None, Some(5000), None]);
    }
}
