//! The rolling checksum of a replica's replies, events and timers. Replicas compare it at the indexes of `Control::Check` entries.

use kotoba_host::Index;
use serde::{Deserialize, Serialize};

use super::hash::combine;

/// A hash is `None` while it is unknown: before the group's first upgrade, and after a restart that has lost replies.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checksum {
    pub(crate) last: CheckResult,
    /// The hash of everything since the last check.
    recent: Option<u64>,
    /// Whether the application has run since.
    pub(crate) is_outdated: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CheckResult {
    /// Zero before the first check.
    pub(crate) index: Index,
    /// The hash of everything before it.
    pub(crate) total: Option<u64>,
    digest: u64,
}

/// How a check helps the replicas that have lost their total.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Basis {
    /// Not yet. To copy one replica's total could outvote another that is right.
    Own,
    /// A majority had this total at that check.
    Agreed(Index, u64),
    /// Too many have lost it, so all start again.
    Reset,
}

impl CheckResult {
    /// What replicas compare.
    pub(crate) fn hash(self) -> Option<u64> {
        Some(combine(self.total?, self.digest))
    }
}

impl Checksum {
    pub(crate) fn start(&mut self) {
        *self = Self {
            last: CheckResult { total: Some(0), ..CheckResult::default() },
            recent: Some(0),
            is_outdated: false,
        };
    }

    pub(crate) fn add(&mut self, hash: u64) {
        (self.recent, self.is_outdated) = (self.recent.map(|recent| combine(recent, hash)), true);
    }

    /// Notes a reply that cannot be recomputed.
    pub(crate) fn lose(&mut self) {
        (self.recent, self.is_outdated) = (None, true);
    }

    pub(crate) fn check(&mut self, index: Index, basis: Basis, digest: u64) -> CheckResult {
        let before = match basis {
            Basis::Agreed(checked, total) if checked == self.last.index => self.last.total.or(Some(total)),
            Basis::Own | Basis::Agreed(..) => self.last.total,
            Basis::Reset => Some(0),
        };
        let total = before.zip(self.recent).map(|(before, recent)| combine(before, recent));
        *self = Self { last: CheckResult { index, total, digest }, recent: Some(0), is_outdated: false };
        self.last
    }
}
