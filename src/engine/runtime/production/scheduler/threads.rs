//! Bounds the threads of long jobs, and shares them among tenants.
//!
//! A running job cannot give its thread back, so one tenant may hold all regular threads indefinitely. A reserve, half as large,
//! is for the others. A tenant draws on it only while it holds less than a quarter of what is left of it (Choudhury and Hahne's
//! dynamic threshold). So the reserve outlasts many greedy tenants, and a lone tenant never touches it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

#[derive(Debug)]
pub(super) struct Threads(Mutex<Ledger>);

#[derive(Debug)]
struct Ledger {
    regular: usize,
    total: usize,
    held: BTreeMap<u32, usize>,
}

/// A permit for one thread, released on drop.
#[derive(Debug)]
pub(super) struct ThreadPermit {
    threads: Arc<Threads>,
    tenant: u32,
}

impl Threads {
    pub(super) fn new(regular: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Ledger { regular, total: 0, held: BTreeMap::new() })))
    }

    /// A thread for a job that cannot continue without one.
    pub(super) fn try_acquire(self: &Arc<Self>, tenant: u32) -> Option<ThreadPermit> {
        self.acquire_if(tenant, |ledger| {
            let left = (ledger.regular + ledger.regular / 2).saturating_sub(ledger.total);
            ledger.total < ledger.regular || 4 * ledger.held.get(&tenant).unwrap_or(&0) < left
        })
    }

    /// A regular thread, if more than `kept` of them are free.
    pub(super) fn try_acquire_spare(self: &Arc<Self>, tenant: u32, kept: usize) -> Option<ThreadPermit> {
        self.acquire_if(tenant, |ledger| ledger.total + kept < ledger.regular)
    }

    fn acquire_if(
        self: &Arc<Self>,
        tenant: u32,
        admits: impl FnOnce(&Ledger) -> bool,
    ) -> Option<ThreadPermit> {
        let mut ledger = self.lock();
        admits(&ledger).then(|| {
            ledger.total += 1;
            *ledger.held.entry(tenant).or_default() += 1;
            ThreadPermit { threads: Arc::clone(self), tenant }
        })
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

impl Drop for ThreadPermit {
    fn drop(&mut self) {
        let mut ledger = self.threads.lock();
        ledger.total -= 1;
        let held = ledger.held.remove(&self.tenant).expect("a permit is counted") - 1;
        ledger.held.extend((held > 0).then_some((self.tenant, held)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_tenants_leave_threads_to_later_ones_and_the_first_shrinks() {
        let threads = Threads::new(64);
        let take_all = |tenant| Vec::from_iter(std::iter::from_fn(|| threads.try_acquire(tenant)));
        let mut held = Vec::from_iter((0..14).map(take_all));
        assert_eq!(Vec::from_iter(held.iter().map(Vec::len)), [64, 7, 5, 4, 4, 3, 2, 2, 1, 1, 1, 1, 1, 0]);
        held[0].truncate(40);
        assert!(threads.try_acquire(0).is_none() && threads.try_acquire_spare(13, 0).is_none());
        assert_eq!(take_all(13).len(), 5);
        drop(held);
        assert_eq!(take_all(0).len(), 64);
        assert!(threads.lock().held.is_empty());
    }
}
