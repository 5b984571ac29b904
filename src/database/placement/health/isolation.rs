//! Detects whether this node is partitioned from the majority.

use super::{Sickness, report::Symptom};

/// Ticks without a reachable majority after which a node considers itself isolated.
const ISOLATED_TICKS: u32 = 3;
/// Ticks within which another isolation means that the network flaps.
const RELAPSE_TICKS: u32 = 40;

/// A single isolation clears at once, since the other nodes may have been at fault. Repeated isolations make the node sick.
#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// Consecutive ticks without a meta leader and without a majority in reach.
    ticks: u32,
    /// Counts down from the last isolation.
    recent: u32,
    is_flapping: bool,
}

impl Isolation {
    pub(super) fn record(&mut self, is_cut_off: bool) {
        self.ticks = if is_cut_off { self.ticks.saturating_add(1) } else { 0 };
        self.is_flapping = self.recent > 0 && (self.is_flapping || self.ticks == ISOLATED_TICKS);
        self.recent = if self.is_isolated() { RELAPSE_TICKS } else { self.recent.saturating_sub(1) };
    }

    pub(super) const fn is_isolated(&self) -> bool {
        self.ticks >= ISOLATED_TICKS
    }

    pub(super) fn symptom(&self) -> Option<Symptom> {
        self.is_flapping.then_some(Symptom { is_acute: false, cause: Sickness::SlowNetwork })
    }
}
