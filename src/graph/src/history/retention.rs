//! The cluster's retention policy. The meta group keeps it in a register, so a hold and the horizon cannot pass each other.

use std::collections::BTreeMap;

use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

/// How long history is kept, and how far it is given up. The default keeps everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// In timestamps, which are microseconds of the cluster's running time. `None`: for ever.
    pub period: Option<u64>,
    horizon: Timestamp,
    holds: BTreeMap<String, Hold>,
    /// A timestamp that was issued after the last erasure. When it rises, every node rewrites its files.
    pub erased: Timestamp,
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
            _ if snapshot > now && !mutant!(M381) => Err(Unreadable::Future),
            _ if snapshot < self.horizon => Err(Unreadable::Expired(self.horizon)),
            _ => Ok(()),
        }
    }

    /// Drops the expired holds, and raises the horizon as far as the period and the other holds allow.
    pub fn advance(&mut self, now: Timestamp) {
        self.holds.retain(|_, hold| hold.expires > now);
        if let Some(period) = self.period {
            let held = self.holds.values().map(|hold| hold.timestamp);
            self.horizon =
                held.fold(Timestamp(now.0.saturating_sub(period)), Timestamp::min).max(self.horizon);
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
        postcard::to_allocvec(self).expect("plain data always encodes")
    }

    /// Reads the register, which is empty until it is set.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() { Some(Self::default()) } else { postcard::from_bytes(bytes).ok() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_waits_for_holds_and_never_falls() {
        let mut retention = Retention::default();
        let horizon_at = |retention: &mut Retention, now| {
            retention.advance(Timestamp(now));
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
}
