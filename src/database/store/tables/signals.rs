//! The requests to the background threads, and their pauses.

use std::{
    sync::{Condvar, Mutex, PoisonError},
    time::Duration,
};

use super::lock;

/// The delay before a retry when the disk is full or file descriptors are exhausted.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// An idle compaction starts when few writes have arrived for this long.
const QUIET_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Signals {
    pub(super) orders: Mutex<Orders>,
    pub(super) ordered: Condvar,
}

#[derive(Debug, Default)]
pub(super) struct Orders {
    pub(super) flush: bool,
    pub(super) merge: bool,
    /// The number of threads that are compacting.
    pub(super) merging: u32,
    /// Counts the compaction requests that threads have taken.
    pub(super) taken: u64,
    pub(super) stop: bool,
    /// The number of running threads.
    pub(super) working: u32,
}

impl Signals {
    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut lock(&self.orders));
        self.ordered.notify_all();
    }

    /// Waits for a request that `take` accepts. Returns false if the threads must exit.
    pub(super) fn wait_for_order(&self, take: impl Fn(&mut Orders) -> bool) -> bool {
        let orders = lock(&self.orders);
        let none = |orders: &mut Orders| !orders.stop && !take(orders);
        !self.ordered.wait_while(orders, none).unwrap_or_else(PoisonError::into_inner).stop
    }

    /// Returns true if no compaction is requested for [`QUIET_INTERVAL`], and false as soon as one is.
    pub(super) fn stays_idle(&self) -> bool {
        let orders = lock(&self.orders);
        let taken = orders.taken;
        let none = |orders: &mut Orders| !orders.stop && !orders.merge && orders.taken == taken;
        let waited = self.ordered.wait_timeout_while(orders, QUIET_INTERVAL, none);
        waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Sleeps for the retry interval. Returns false if the threads must exit.
    pub(super) fn pause(&self) -> bool {
        let orders = lock(&self.orders);
        let waited = self.ordered.wait_timeout_while(orders, RETRY_INTERVAL, |orders| !orders.stop);
        !waited.unwrap_or_else(PoisonError::into_inner).0.stop
    }
}
