//! The cluster's retention policy. The meta group keeps it in a register, so a hold and the horizon cannot pass each other.

use std::collections::BTreeMap;

use kotoba_placement::TimeAnchors;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

/// How long a step of an erasure may take before it counts as abandoned.
const ERASURE_MICROS_MAX: u64 = 60_000_000;

/// How long history is kept, and its current horizon. The default keeps everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// In timestamps, which are microseconds of the cluster's running time. `None`: forever.
    pub period: Option<u64>,
    horizon: Timestamp,
    holds: BTreeMap<String, Hold>,
    /// A timestamp that was issued after the last erasure. When it rises, every node rewrites its files.
    pub erased: Timestamp,
    /// When the erasures began that have not raised `erased` yet. If there are any, they follow the other fields.
    #[serde(skip)]
    pub erasing: Vec<Timestamp>,
    /// The period was chosen for this database, so the cluster's default leaves it alone. It follows `erasing`, unless the period implies it.
    #[serde(skip)]
    pub is_own: bool,
}

/// Keeps a snapshot, and all later ones, readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The snapshot.
    pub timestamp: Timestamp,
    /// When the hold ends by itself.
    pub expires: Timestamp,
}

/// Why a snapshot cannot be read or held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// It is below this horizon.
    Expired(Timestamp),
    /// Its timestamp was not issued yet, so a later commit could still land below it.
    Future,
}

impl Retention {
    /// The lowest snapshot that is retained. It never falls.
    #[must_use]
    pub const fn horizon(&self) -> Timestamp {
        self.horizon
    }

    /// The holds, by name.
    #[must_use]
    pub const fn holds(&self) -> &BTreeMap<String, Hold> {
        &self.holds
    }

    /// Checks a past snapshot against an issued timestamp.
    ///
    /// # Errors
    /// If it is not between the horizon and that timestamp.
    pub fn check(&self, snapshot: Timestamp, now: Timestamp) -> Result<(), Unreadable> {
        match snapshot {
            _ if snapshot > now && !mutant!(FutureTimestampReadable) => Err(Unreadable::Future),
            _ if snapshot < self.horizon => Err(Unreadable::Expired(self.horizon)),
            _ => Ok(()),
        }
    }

    /// Drops the expired holds, and raises the horizon as far as the period and the other holds allow. The anchors tell which
    /// timestamps a new oracle has skipped.
    pub fn advance(&mut self, now: Timestamp, anchors: &TimeAnchors) {
        self.advance_up_to(None, now, anchors);
    }

    /// Like [`Self::advance`], with one more held snapshot.
    #[doc(hidden)]
    pub fn advance_up_to(&mut self, limit: Option<Timestamp>, now: Timestamp, anchors: &TimeAnchors) {
        self.holds.retain(|_, hold| hold.expires.0 > anchors.without_skips(hold.timestamp.0, now.0));
        if let Some(period) = self.period {
            let held = self.holds.values().map(|hold| hold.timestamp).chain(limit);
            self.horizon =
                held.fold(Timestamp(anchors.before(now.0, period)), Timestamp::min).max(self.horizon);
        }
        // Their coordinators may be dead, and the nodes must still rewrite their files.
        let unfinished = self.erasing.len();
        self.erasing.retain(|began| began.0.saturating_add(ERASURE_MICROS_MAX) > now.0);
        if self.erasing.len() < unfinished {
            self.erased = self.erased.max(now);
        }
    }

    /// Adds or replaces a hold.
    ///
    /// # Errors
    /// Like [`Self::check`].
    pub fn hold(&mut self, name: &str, hold: Hold, now: Timestamp) -> Result<(), Unreadable> {
        self.check(hold.timestamp, now)?;
        self.holds.insert(name.to_owned(), hold);
        Ok(())
    }

    /// Removes a hold. Returns whether it was there.
    pub fn release(&mut self, name: &str) -> bool {
        self.holds.remove(name).is_some()
    }

    /// The register's value.
    ///
    /// # Panics
    /// Never: plain data always encodes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self.erasing.is_empty() {
            _ if self.is_own != self.period.is_some() => {
                postcard::to_vec(&(self, &self.erasing, self.is_own))
            }
            true => postcard::to_vec(self),
            false => postcard::to_vec(&(self, &self.erasing)),
        }
        .expect("plain data always encodes")
    }

    /// Reads the register, which is empty until it is set.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let (retention, rest): (Self, _) = postcard::take_from_bytes(bytes).ok()?;
        let (erasing, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
        Some(Self {
            erasing,
            is_own: postcard::from_bytes(rest).unwrap_or(retention.period.is_some()),
            ..retention
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_waits_for_holds_and_never_falls() {
        let mut retention = Retention::default();
        let horizon_at = |retention: &mut Retention, now| {
            retention.advance(Timestamp(now), &TimeAnchors::default());
            retention.horizon().0
        };
        assert_eq!(horizon_at(&mut retention, 100), 0);
        retention.period = Some(10);
        assert_eq!(horizon_at(&mut retention, 100), 90);
        let hold = |timestamp| Hold { timestamp: Timestamp(timestamp), expires: Timestamp(200) };
        assert_eq!(retention.hold("a", hold(89), Timestamp(100)), Err(Unreadable::Expired(Timestamp(90))));
        assert_eq!(retention.hold("a", hold(101), Timestamp(100)), Err(Unreadable::Future));
        assert_eq!(retention.hold("a", hold(95), Timestamp(100)), Ok(()));
        assert_eq!([199, 200].map(|now| horizon_at(&mut retention, now)), [95, 190]);
        retention.period = Some(1000);
        assert_eq!(horizon_at(&mut retention, 300), 190);
    }

    #[test]
    fn an_abandoned_erasure_is_completed_in_the_files() {
        let retention = Retention { erasing: vec![Timestamp(8)], ..Retention::default() };
        let mut retention = Retention::decode(&retention.encode()).unwrap();
        for (now, erased, unfinished) in
            [(ERASURE_MICROS_MAX, 0, 1), (ERASURE_MICROS_MAX + 8, ERASURE_MICROS_MAX + 8, 0)]
        {
            retention.advance(Timestamp(now), &TimeAnchors::default());
            assert_eq!((retention.erased.0, retention.erasing.len()), (erased, unfinished));
        }
    }
}
