//! Advisory locks: contending transactions queue here instead of aborting each other.
//!
//! A transaction that loses a conflict reports its [`Footprint`], whose keys are then *hot*. Every transaction receives the hot keys
//! with its start timestamp, and if it writes a hot key, locks its whole footprint at once. Waiters hold no locks, so there is no
//! deadlock. Locks are granted in FIFO order, so no transaction starves.
//!
//! The table is in the memory of the node that issues timestamps. Losing it costs retries, never safety.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use kotoba_base::InsertAll as _;

use super::{Attempt, ConflictKey, Footprint};

/// How long a key stays hot after contention on it. This outlasts the first backoffs of a driver's retries.
const HOT_FOR: Duration = Duration::from_secs(5);
const HOT_FOR_MAX: Duration = Duration::from_secs(120);
/// The most hot keys, which are sent with every timestamp. Those that expire first are evicted.
const HOT_KEYS_MAX: usize = 128;
/// The most holders and waiters. Further transactions proceed without a lock.
const LOCKS_MAX: usize = 1024;

/// The keys that transactions have recently contended for. A key maps to `true` if readers lock it too, because the write comes in a
/// later statement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKeys(pub BTreeMap<ConflictKey, bool>);

/// The state of a lock request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockStatus {
    /// A conflicting transaction holds a lock, or is ahead in the queue.
    Waiting,
    /// The transaction may proceed.
    Granted {
        /// The transaction has waited for a writer of its read set, so its snapshot is probably stale.
        is_stale: bool,
    },
}

/// The locks and hot keys of a cluster. Times are measured from an arbitrary fixed epoch.
#[derive(Debug, Default)]
pub struct LockTable {
    /// In the order of arrival.
    locks: Vec<Lock>,
    hot: BTreeMap<ConflictKey, Heat>,
}

#[derive(Debug)]
struct Lock {
    owner: Attempt,
    footprint: Footprint,
    /// The owner has lost a conflict, so its keys stay hot while the lock lasts.
    is_retry: bool,
    renewed: Duration,
    is_granted: bool,
    is_stale: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Heat {
    until: Duration,
    is_read_for_update: bool,
}

impl Lock {
    fn conflicts_with(&self, other: &Self) -> bool {
        self.footprint.invalidates(&other.footprint) || other.footprint.invalidates(&self.footprint)
    }
}

impl LockTable {
    /// Records that a transaction has lost a conflict after running for `elapsed`. Its keys stay hot long enough for a retry.
    pub fn report(
        &mut self,
        now: Duration,
        footprint: &Footprint,
        elapsed: Duration,
        has_several_statements: bool,
    ) {
        let until = now + HOT_FOR.saturating_add(elapsed.saturating_mul(4)).min(HOT_FOR_MAX);
        heat(&mut self.hot, footprint, until, has_several_statements);
    }

    /// The keys that are hot now.
    #[must_use]
    pub fn hot_keys(&mut self, now: Duration) -> HotKeys {
        self.hot.retain(|_, heat| heat.until > now);
        HotKeys(self.hot.iter().map(|(key, heat)| (*key, heat.is_read_for_update)).insert_all())
    }

    /// Requests a lock, or repeats the request. An owner that asks for another footprint keeps its place in the queue.
    pub fn request(&mut self, now: Duration, owner: Attempt, footprint: Footprint, is_retry: bool) {
        let lock = Lock { owner, footprint, is_retry, renewed: now, is_granted: false, is_stale: false };
        match self.position(owner) {
            Some(at) if self.locks[at].footprint == lock.footprint => self.locks[at].is_retry |= is_retry,
            Some(at) => {
                self.locks[at] = lock;
                // The old lock may have blocked earlier waiters.
                self.grant(if mutant!(FootprintChangeStrandsWaiters) { at } else { 0 });
            }
            None if self.locks.len() >= LOCKS_MAX => return,
            None => {
                self.locks.push(lock);
                self.grant(self.locks.len() - 1);
            }
        }
        self.renew(now, owner);
    }

    /// Extends the lease of a holder or waiter.
    pub fn renew(&mut self, now: Duration, owner: Attempt) {
        let Some(lock) = self.locks.iter_mut().find(|lock| lock.owner == owner) else { return };
        lock.renewed = now;
        // Coarse footprints can collide without a real conflict, and must not keep each other queueing for ever.
        if lock.is_retry || !lock.is_granted && lock.footprint.is_exact() {
            heat(&mut self.hot, &lock.footprint, now + HOT_FOR, false);
        }
    }

    /// The state of an owner's request. An unknown owner may proceed.
    #[must_use]
    pub fn status(&self, owner: Attempt) -> LockStatus {
        match self.position(owner).map(|at| &self.locks[at]) {
            Some(Lock { is_granted: false, .. }) => LockStatus::Waiting,
            lock => LockStatus::Granted { is_stale: lock.is_some_and(|lock| lock.is_stale) },
        }
    }

    /// Releases a lock, or cancels a request.
    pub fn release(&mut self, owner: Attempt) {
        if let Some(at) = self.position(owner) {
            self.locks.remove(at);
            self.grant(0);
        }
    }

    /// Releases the locks that were not renewed within their owner's lease. Returns whether there were any.
    pub fn expire(&mut self, now: Duration, lease: impl Fn(Attempt) -> Duration) -> bool {
        let before = self.locks.len();
        self.locks.retain(|lock| now <= lock.renewed + lease(lock.owner));
        let has_expired = self.locks.len() < before;
        if has_expired {
            self.grant(0);
        }
        has_expired
    }

    fn position(&self, owner: Attempt) -> Option<usize> {
        self.locks.iter().position(|lock| lock.owner == owner)
    }

    /// Grants the requests from `first` on that conflict with no holder and no earlier waiter.
    fn grant(&mut self, first: usize) {
        for at in first..self.locks.len() {
            let lock = &self.locks[at];
            if lock.is_granted {
                continue;
            }
            let holders_behind = self.locks[at + 1..].iter().filter(|other| other.is_granted);
            let blocker =
                self.locks[..at].iter().chain(holders_behind).find(|other| lock.conflicts_with(other));
            match blocker.map(|blocker| blocker.footprint.invalidates(&lock.footprint)) {
                Some(is_stale) => self.locks[at].is_stale |= is_stale,
                None => self.locks[at].is_granted = true,
            }
        }
    }
}

fn heat(hot: &mut BTreeMap<ConflictKey, Heat>, footprint: &Footprint, until: Duration, reads_lock: bool) {
    for (anchor, is_written) in footprint.anchors() {
        let heat = hot.entry(anchor).or_default();
        heat.until = heat.until.max(until);
        heat.is_read_for_update |= reads_lock && is_written;
    }
    while hot.len() > HOT_KEYS_MAX
        && let Some((&coolest, _)) = hot.iter().min_by_key(|(_, heat)| heat.until)
    {
        hot.remove(&coolest);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::Timestamp;

    const LABEL: ConflictKey = ConflictKey::broad(1);
    const FRESH: LockStatus = LockStatus::Granted { is_stale: false };
    const STALE: LockStatus = LockStatus::Granted { is_stale: true };
    const WAITING: LockStatus = LockStatus::Waiting;

    fn owner(number: u64) -> Attempt {
        Attempt { age: Timestamp(1), coordinator: 1, number }
    }

    fn second(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn update(rows: core::ops::Range<u64>) -> Footprint {
        let mut footprint = Footprint::default();
        for row in rows.map(ConflictKey::narrow) {
            footprint.read(vec![LABEL, row]);
            footprint.write(&[LABEL, row]);
        }
        footprint
    }

    fn statuses<const N: usize>(table: &LockTable, owners: [u64; N]) -> [LockStatus; N] {
        owners.map(|number| table.status(owner(number)))
    }

    #[test]
    fn a_long_writer_is_not_overtaken_by_short_ones() {
        let mut table = LockTable::default();
        for (number, rows) in [(1, 0..1), (2, 1..2), (3, 0..1000), (4, 2..3)] {
            table.request(second(0), owner(number), update(rows), false);
        }
        assert_eq!(statuses(&table, [1, 2, 3, 4]), [FRESH, FRESH, WAITING, WAITING]);
        [1, 2].into_iter().for_each(|number| table.release(owner(number)));
        assert_eq!(statuses(&table, [3, 4]), [STALE, WAITING]);
        table.request(second(1), owner(3), update(0..2000), true);
        assert_eq!(statuses(&table, [3, 4]), [STALE, WAITING], "a retry keeps its lock");
        table.release(owner(3));
        assert_eq!(statuses(&table, [4]), [STALE]);
    }

    #[test]
    fn no_sequence_of_requests_leaves_only_waiters() {
        let footprints = [0..1, 1..2, 0..2].map(update);
        // Each digit in base 12 is one of three owners, with a footprint or a release.
        for sequence in 0..12_u64.pow(4) {
            let mut table = LockTable::default();
            for step in (0..4).map(|digit| sequence / 12_u64.pow(digit) % 12) {
                match footprints.get(usize::try_from(step / 3).unwrap()) {
                    Some(footprint) => table.request(second(0), owner(step % 3), footprint.clone(), true),
                    None => table.release(owner(step % 3)),
                }
                assert!(table.locks.is_empty() || table.locks.iter().any(|it| it.is_granted), "{sequence}");
            }
        }
    }

    #[test]
    fn a_lock_lasts_while_it_is_renewed() {
        let mut table = LockTable::default();
        [1, 2].into_iter().for_each(|number| table.request(second(0), owner(number), update(0..1), false));
        [1, 2].into_iter().for_each(|number| table.renew(second(2), owner(number)));
        assert!(!table.expire(second(5), |_| second(3)));
        table.renew(second(5), owner(2));
        assert_eq!(statuses(&table, [2]), [WAITING]);
        assert!(table.expire(second(6), |_| second(3)));
        assert_eq!(statuses(&table, [2]), [STALE]);
    }

    #[test]
    fn only_real_contention_keeps_keys_hot() {
        let mut table = LockTable::default();
        table.report(second(0), &update(0..1), second(0), true);
        table.report(second(0), &update(0..1000), second(0), true);
        assert_eq!(table.hot_keys(second(4)).0, [(ConflictKey::narrow(0), true), (LABEL, false)].into());
        for (number, rows) in [(1, 0..1), (2, 0..1), (3, 1000..2000), (4, 2000..3000)] {
            table.request(second(4), owner(number), update(rows), false);
        }
        assert_eq!(table.hot_keys(second(8)).0, [(ConflictKey::narrow(0), true)].into());
        assert_eq!(table.hot_keys(second(9)), HotKeys::default());
    }
}
