//! The background flush and compaction threads.

use std::{
    io,
    mem::take,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use kotoba_runtime::thread;

use super::{
    Error, Store, lock,
    signals::{Orders, Signals},
};

/// A store is idle while it gets less than this fraction of the write buffer. With more, another compaction would soon be needed.
const QUIET_SHARE: usize = 16;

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
        for _ in 0..store.options.compaction_threads.max(1) {
            workers.begin("store-merge", |store| {
                let begin = |orders: &mut Orders| {
                    orders.merging += u32::from(orders.merge);
                    orders.taken += u64::from(orders.merge);
                    take(&mut orders.merge)
                };
                while store.signals.wait_for_order(begin) {
                    // Wake the threads that wait for the store to become idle.
                    store.signals.ordered.notify_all();
                    store.compact(false);
                    store.signals.order(|orders| orders.merging -= 1);
                    if store.is_quiet() {
                        store.compact(true);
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

impl Store {
    /// Waits until the store is idle. Returns false if a compaction is requested first.
    fn is_quiet(&self) -> bool {
        let threshold = usize::try_from(self.options.write_buffer_bytes).unwrap_or(usize::MAX) / QUIET_SHARE;
        loop {
            // A flush requests a compaction when it finishes, which ends this wait.
            let before = self.read().bytes();
            if !self.signals.stays_idle() {
                return false;
            }
            if self.read().bytes() <= before + threshold {
                return true;
            }
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        let signals = &self.0.signals;
        signals.order(|orders| orders.stop = true);
        self.0.is_closing.store(true, Relaxed);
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
