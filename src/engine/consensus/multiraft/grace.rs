//! A node that stood still does not hold the silence against others.
//!
//! When a machine is paused, or several that share a host, every time-out has passed by the time it goes on: leaders would step
//! down and followers stand for election before anybody could say a word. So time-outs wait for one election time-out, in which
//! the node only speaks and listens. The clock is not touched: leases end when they would.

use crate::raft::{Instant, Timing};

/// A node has stood still when it is late by this part of an election time-out.
const LATE_SHARE: u32 = 4;

/// The time in which no time-out counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Grace {
    timing: Timing,
    until: Instant,
    /// When the next heartbeats are due, or the end.
    pub(super) next: Instant,
}

impl Grace {
    /// Begins where what was `due` is long past.
    pub(super) fn of_late(timing: Timing, due: Instant, now: Instant) -> Option<Self> {
        let is_late = now.since(due) > timing.election / LATE_SHARE;
        is_late.then_some(Self { timing, until: now + timing.election, next: now })
    }

    /// What is left of it after the heartbeats at `now`.
    pub(super) fn rest(self, now: Instant) -> Option<Self> {
        (now < self.until).then(|| Self { next: self.timing.next_heartbeat(now).min(self.until), ..self })
    }
}
