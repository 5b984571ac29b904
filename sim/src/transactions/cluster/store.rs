//! The in-memory graph store, with a work limit and a hook for reads that race with a commit.

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
};

use bytes::Bytes;
use kotoba_db_cluster::storage::graph_store::{
    Batch, GraphStore, KeyRange, MemoryStore, Order, ReadView, StoreError, Visitor,
};

use crate::check::{Check, Violation};

/// Store reads in one scheduler step. The step limit cannot end a loop that never yields.
const READS_MAX: u32 = 100_000;

thread_local! {
    static READS: Cell<u32> = const { Cell::new(0) };
    static HOOK: RefCell<Option<Box<dyn Fn()>>> = const { RefCell::new(None) };
}

pub(crate) type Store = Metered<MemoryStore>;

/// A store or view whose reads count towards the work limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metered<V>(V);

/// Starts a step, with no work done and no hook.
pub(crate) fn reset_work() {
    READS.set(0);
    HOOK.set(None);
}

/// The violation to report if the work limit caused a panic.
pub(crate) fn livelock() -> Option<Violation> {
    let violation =
        || Violation::new(Check::Liveness, format!("livelock: one step read the store {READS_MAX} times"));
    (READS.take() >= READS_MAX).then(violation)
}

/// Calls `hook` just before and just after the next batch of this step becomes visible.
pub(super) fn around_next_commit(hook: impl Fn() + 'static) {
    HOOK.set(Some(Box::new(hook)));
}

/// This store cannot fail, so an error means that the code under test wrote a damaged row.
#[track_caller]
pub(crate) fn intact<T>(result: Result<T, impl Display>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("the in-memory store: {error}"),
    }
}

fn count_read() {
    READS.set(READS.get() + 1);
    assert!(READS.get() < READS_MAX, "the work limit is reached");
}

impl<V: ReadView> ReadView for Metered<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        count_read();
        self.0.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        count_read();
        self.0.scan(range, order, visit)
    }
}

impl<S: GraphStore> GraphStore for Metered<S> {
    type View = Metered<S::View>;

    fn view(&self) -> Self::View {
        Metered(self.0.view())
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let Some(hook) = HOOK.take() else { return self.0.commit(batch) };
        hook();
        self.0.commit(batch).inspect(|()| hook())
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.0.persist()
    }
}
