//! A grace period after a process pause, which prevents needless elections.
//!
//! When a machine resumes from a pause, or several that share a host do, every timeout has elapsed. Leaders would step down and
//! followers campaign before any message could arrive. So timeouts are suspended for one election timeout, during which the node
//! only sends heartbeats and handles messages. The clock is not adjusted, so leases expire as usual.

use crate::raft::{Instant, Timing};

/// A node counts as paused if it is late by more than the election timeout divided by this.
const LATE_SHARE: u32 = 4;

/// The period during which timeouts are suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Grace {
    timing: Timing,
    until: Instant,
    /// When the next heartbeats are due, or the period ends.
    pub(super) next: Instant,
}

impl Grace {
    /// Starts a grace period if `due` is long past.
    pub(super) fn if_late(timing: Timing, due: Instant, now: Instant) -> Option<Self> {
        let is_late = now.since(due) > timing.election / LATE_SHARE;
        is_late.then_some(Self { timing, until: now + timing.election, next: now })
    }

    /// The rest of the period after the heartbeats at `now`.
    pub(super) fn remaining(self, now: Instant) -> Option<Self> {
        (now < self.until).then(|| Self { next: self.timing.next_heartbeat(now).min(self.until), ..self })
    }
}
