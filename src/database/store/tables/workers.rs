//! The background flush and compaction threads, and their signals.

use std::{
    io,
    mem::take,
    sync::{Arc, Condvar, Mutex, PoisonError},
};

use kotoba_runtime::thread;

use super::{Error, QUIET_INTERVAL, RETRY_INTERVAL, Store, lock};

/// Concurrent compactions need disjoint levels, and the seven levels allow three.
const USEFUL_THREADS_MAX: usize = 3;

/// The requests to the background threads.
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
    taken: u64,
    stop: bool,
    /// The number of running threads.
    working: u32,
}

impl Signals {
    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut lock(&self.orders));
        self.ordered.notify_all();
    }

    /// Waits for a request that `take` accepts. Returns false if the threads must exit.
    fn wait_for_order(&self, take: impl Fn(&mut Orders) -> bool) -> bool {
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

/// The threads of a store. Dropping this stops them and waits for them.
#[derive(Debug)]
pub(super) struct Workers(Arc<Store>);

impl Workers {
    pub(super) fn start(store: &Arc<Store>) -> io::Result<Self> {
        let workers = Self(Arc::clone(store));
        workers.begin("store-flush", |store| {
            while store.signals.wait_for_order(|orders| take(&mut orders.flush)) {
                store.flush();
            }
        })?;
        for _ in 0..store.options.compaction_threads.clamp(1, USEFUL_THREADS_MAX) {
            workers.begin("store-merge", |store| {
                let begin = |orders: &mut Orders| {
                    orders.merging += u32::from(orders.merge);
                    orders.taken += u64::from(orders.merge);
                    take(&mut orders.merge)
                };
                while store.signals.wait_for_order(begin) {
                    // Wake the threads that wait for the store to become idle.
                    store.signals.ordered.notify_all();
                    store.merge(|tree| tree.compact(false));
                    store.signals.order(|orders| orders.merging -= 1);
                    if store.is_quiet() {
                        store.merge(|tree| tree.compact(true));
                    }
                }
            })?;
        }
        Ok(workers)
    }

    fn begin(&self, name: &'static str, work: fn(&Store)) -> io::Result<()> {
        let signals = Arc::clone(&self.0.signals);
        signals.order(|orders| orders.working += 1);
        let working = RunningGuard(signals);
        let store = Arc::clone(&self.0);
        let body = async move {
            {
                // Drop the store first: the thread that waits for this one may reopen the same files.
                let store = store;
                let _panic_guard = PanicGuard(&store);
                work(&store);
            }
            drop(working);
        };
        thread::spawn(name, body).map(drop)
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        let signals = &self.0.signals;
        signals.order(|orders| orders.stop = true);
        self.0.open_tree().tree.stop_merging();
        let orders = lock(&signals.orders);
        let _unused = signals.ordered.wait_while(orders, |orders| orders.working > 0);
    }
}

/// Counts a thread as running until it is dropped.
struct RunningGuard(Arc<Signals>);

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.order(|orders| orders.working -= 1);
    }
}

/// Fails the store and wakes its waiters if the thread panics.
struct PanicGuard<'s>(&'s Store);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let cause = "one of its threads panicked".to_owned();
            self.0.write().failed = Some(Error::Io { action: "write", cause });
            self.0.notify_progress();
        }
    }
}
