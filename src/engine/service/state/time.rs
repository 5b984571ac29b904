//! Replicated time: the log's clock, and the timers that it drives.
//!
//! Each entry carries a reading of its leader's monotonic clock. The log's clock is the sum of the differences within each term. The time
//! between two leaders is not counted, so the clock may fall behind real time but never runs ahead of it.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use kotoba_consensus::raft::Term;
use serde::{Deserialize, Serialize};

use super::Changed;
use crate::TimerId;

/// A timer waits longer by this fraction, which covers a leader's clock that is 1 % fast and a client's that is 1 % slow.
const DRIFT_DIVISOR: u64 = 48;
/// Covers the rounding of the duration, the margin and the clock's readings to milliseconds.
const ROUNDING_MS: u64 = 3;

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogClock {
    pub(crate) now_ms: u64,
    /// The term of the last entry, and its leader's reading.
    pub(crate) term: Term,
    pub(crate) reading_ms: u64,
}

impl LogClock {
    pub(crate) fn advance(&mut self, term: Term, reading_ms: u64) {
        let is_same_clock = term == self.term || mutant!(ClockSpansLeaders);
        let elapsed = if is_same_clock { reading_ms.saturating_sub(self.reading_ms) } else { 0 };
        *self = Self { now_ms: self.now_ms.saturating_add(elapsed), term, reading_ms };
    }

    pub(crate) fn deadline_after(&self, duration: Duration) -> u64 {
        let wait = millis(duration);
        let margin = if mutant!(TimerIgnoresDrift) { 0 } else { wait / DRIFT_DIVISOR + ROUNDING_MS };
        self.now_ms.saturating_add(wait).saturating_add(margin)
    }
}

/// The timers that are set, with their deadlines on the log's clock.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    deadlines: BTreeMap<TimerId, u64>,
    queue: BTreeSet<(u64, TimerId)>,
    pub(super) changed: Changed<TimerId>,
}

impl Timers {
    pub(crate) fn set(&mut self, id: TimerId, deadline_ms: u64) {
        self.cancel(id);
        self.deadlines.insert(id, deadline_ms);
        self.queue.insert((deadline_ms, id));
    }

    pub(crate) fn cancel(&mut self, id: TimerId) {
        self.changed.mark(&id);
        if let Some(deadline_ms) = self.deadlines.remove(&id) {
            self.queue.remove(&(deadline_ms, id));
        }
    }

    /// Removes the earliest timer, if it is due.
    pub(crate) fn pop_due(&mut self, now_ms: u64) -> Option<TimerId> {
        let &(_, id) = self.queue.first().filter(|(deadline_ms, _)| *deadline_ms <= now_ms)?;
        self.cancel(id);
        Some(id)
    }

    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.queue.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    pub(super) fn deadlines(&self) -> &BTreeMap<TimerId, u64> {
        &self.deadlines
    }
}
