//! The rolling checksum of a replica's replies, events and timers. Replicas compare it at the indexes of `Control::Check` entries.

use kotoba_host::Index;
use serde::{Deserialize, Serialize};

use super::hash::combine;

/// A hash is `None` while it is unknown: before the group's first upgrade, and after a restart that has lost replies.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checksum {
    /// The index of the last check.
    checked: Index,
    /// The hash of everything before that check, and the state's digest there.
    total: Option<u64>,
    digest: u64,
    /// The hash of everything since.
    recent: Option<u64>,
    /// Whether the application has run since.
    pub(crate) is_outdated: bool,
}

impl Checksum {
    pub(crate) fn start(&mut self) {
        *self = Self { total: Some(0), recent: Some(0), ..Self::default() };
    }

    pub(crate) fn add(&mut self, hash: u64) {
        (self.recent, self.is_outdated) = (self.recent.map(|recent| combine(recent, hash)), true);
    }

    /// Notes a reply that cannot be recomputed.
    pub(crate) fn lose(&mut self) {
        (self.recent, self.is_outdated) = (None, true);
    }

    /// What a leader puts into the next check.
    pub(crate) fn previous(&self) -> Option<(Index, u64)> {
        Some((self.checked, self.total?))
    }

    /// Applies a check. A replica that has lost its total adopts the leader's, and if the leader has lost it, all start again.
    pub(crate) fn check(&mut self, index: Index, leaders: Option<(Index, u64)>, digest: u64) {
        let before = match leaders {
            Some((checked, total)) => self.total.or((checked == self.checked).then_some(total)),
            None => Some(0),
        };
        let total = before.zip(self.recent).map(|(before, recent)| combine(before, recent));
        *self = Self { checked: index, total, digest, recent: Some(0), is_outdated: false };
    }

    /// The last check's index, and the hash to compare.
    pub(crate) fn result(&self) -> Option<(Index, u64)> {
        Some((self.checked, combine(self.total?, self.digest))).filter(|_| self.checked > Index::ZERO)
    }
}
