//! The store without threads. A simulator decides when each piece of background work happens, so a seed repeats it.

use std::sync::{Arc, Mutex};

use super::{Directory, Error, Store, Tables, TablesOptions, lock};

/// A piece of the background threads' work.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum TablesStep {
    /// Freezes the memtables, unless a flush has begun.
    BeginFlush,
    /// Writes the frozen memtables as runs.
    FinishFlush,
    /// Runs the compactions that are due.
    Merge,
    /// Also those that wait until the store is idle.
    IdleMerge,
}

impl Tables {
    pub(crate) fn open_stepped(directory: Directory, options: &TablesOptions) -> Result<Self, Error> {
        let mut store = Store::open(directory, options)?;
        store.stepped = Some(Mutex::default());
        // No other thread could end the cause of a failure, so nothing is retried.
        store.signals.order(|orders| orders.stop = true);
        Ok(Self {
            store: Arc::new(store),
            #[cfg(feature = "node")]
            _workers: None,
        })
    }

    pub(crate) fn step(&self, step: TablesStep) {
        self.store.step(step);
    }
}

impl Store {
    pub(super) fn step(&self, step: TablesStep) {
        let mut flush = lock(self.stepped.as_ref().expect("the store has no threads"));
        match step {
            TablesStep::BeginFlush => *flush = flush.take().or_else(|| self.write().begin_flush()),
            TablesStep::FinishFlush => flush.take().iter().for_each(|flush| self.finish_flush(flush)),
            TablesStep::Merge => self.compact(false),
            TablesStep::IdleMerge => self.compact(true),
        }
    }
}
