//! The graph store, in memory or in tables, with a work limit and a hook for reads that race with a commit.

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
};

use bytes::Bytes;
use kotoba_db_cluster::raft::GroupId;
use kotoba_store::graph_store::{
    Batch, GraphStore, KeyRange, MemoryStore, MemoryView, Order, ReadView, StoreError, TablesStore,
    TablesView, Visitor,
};

use crate::check::{Check, Violation};

/// Store reads in one scheduler step. The step limit cannot end a loop that never yields.
const READS_MAX: u32 = 100_000;

thread_local! {
    static READS: Cell<u32> = const { Cell::new(0) };
    static HOOK: RefCell<Option<Box<dyn Fn()>>> = const { RefCell::new(None) };
}

pub(crate) type Store = Metered<MemoryStore, TablesStore>;

/// A store or view whose reads count towards the work limit.
#[derive(Clone, Debug)]
pub(crate) enum Metered<M, T> {
    Memory(M),
    Tables(T),
}

impl Default for Store {
    fn default() -> Self {
        Self::Memory(MemoryStore::default())
    }
}

macro_rules! on_either {
    ($store:expr, $inner:ident => $call:expr) => {
        match $store {
            Metered::Memory($inner) => $call,
            Metered::Tables($inner) => $call,
        }
    };
}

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

/// No fault is injected into the store, so an error means that the code under test wrote a damaged row.
#[track_caller]
pub(crate) fn intact<T>(result: Result<T, impl Display>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("the store: {error}"),
    }
}

fn count_read() {
    READS.set(READS.get() + 1);
    assert!(READS.get() < READS_MAX, "the work limit is reached");
}

impl<M: ReadView, T: ReadView> ReadView for Metered<M, T> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        count_read();
        on_either!(self, view => view.get(key))
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        count_read();
        on_either!(self, view => view.scan(range, order, visit))
    }
}

impl GraphStore for Store {
    type View = Metered<MemoryView, TablesView>;

    fn view(&self) -> Self::View {
        match self {
            Self::Memory(store) => Metered::Memory(store.view()),
            Self::Tables(store) => Metered::Tables(store.view()),
        }
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let hook = HOOK.take().inspect(|hook| hook());
        on_either!(self, store => store.commit(batch)).inspect(|()| hook.iter().for_each(|hook| hook()))
    }

    fn persist(&self) -> Result<(), StoreError> {
        on_either!(self, store => store.persist())
    }

    fn drop_group(&self, group: GroupId) -> Result<(), StoreError> {
        on_either!(self, store => store.drop_group(group))
    }
}
