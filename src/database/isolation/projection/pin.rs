//! Where a transaction keeps its projection. The node can fill it, and can take a writer's away to free old pages.

use std::sync::{Arc, Mutex, MutexGuard};

use kotoba_query::{Failure, Projection};
use kotoba_txn::Timestamp;

use super::{ProjectionSnapshot, fork::Fork};
use crate::{Supervisor, write_set::WriteSet};

#[derive(Debug)]
pub struct ProjectionPin {
    timestamp: Timestamp,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    snapshot: Option<Arc<ProjectionSnapshot>>,
    fork: Option<Box<Fork>>,
    is_writer: bool,
    /// A statement holds dense ids of it.
    is_in_use: bool,
}

impl ProjectionPin {
    pub(crate) fn new(timestamp: Timestamp) -> Self {
        Self { timestamp, state: Mutex::default() }
    }

    pub fn timestamp(&self) -> Timestamp {
        self.timestamp
    }

    pub fn snapshot(&self) -> Option<Arc<ProjectionSnapshot>> {
        self.state().snapshot.clone()
    }

    /// Returns whether a snapshot holds at the pin's timestamp. The first such one is kept.
    pub fn offer(&self, snapshot: &Arc<ProjectionSnapshot>) -> bool {
        let holds = (snapshot.from..=snapshot.through).contains(&self.timestamp);
        if holds {
            self.state().snapshot.get_or_insert_with(|| Arc::clone(snapshot));
        }
        holds
    }

    /// Takes the projection from a writer, which continues on the store. Returns false if only an abort can free it.
    pub fn revoke(&self) -> bool {
        let mut state = self.state();
        let is_revocable = state.is_writer && !state.is_in_use;
        if is_revocable {
            *state = State::default();
        }
        is_revocable
    }

    pub(crate) fn mark_writer(&self) {
        self.state().is_writer = true;
    }

    /// The projection with all writes, for a statement to plan on and keep until [`Self::release`].
    pub(crate) fn acquire(&self, writes: &WriteSet) -> Option<Arc<Projection>> {
        let mut state = self.state();
        let projection = Arc::clone(match writes.is_empty() {
            true => &state.snapshot.as_ref()?.projection,
            false => state.fork.as_ref().filter(|_| writes.is_journal_empty())?.projection(),
        });
        state.is_in_use = true;
        Some(projection)
    }

    pub(crate) fn release(&self, is_writer: bool) {
        let mut state = self.state();
        (state.is_writer, state.is_in_use) = (is_writer, false);
    }

    /// Frees the fork: no statement follows.
    pub(crate) fn drop_fork(&self) {
        let fork = self.state().fork.take();
        drop(fork);
    }

    /// Applies the latest writes to the fork. Without one afterwards, statements take the write set as an overlay.
    pub(crate) fn update_fork(
        &self,
        writes: &mut WriteSet,
        supervisor: &dyn Supervisor,
        bytes_max: usize,
    ) -> Result<(), Failure> {
        let (snapshot, fork) = {
            let mut state = self.state();
            let Some(snapshot) = state.snapshot.clone() else { return Ok(()) };
            state.is_in_use = true;
            (snapshot, state.fork.take())
        };
        // The supervisor may block this thread, so the lock is not held.
        let fork = Fork::updated(fork, &snapshot, writes, supervisor, bytes_max)?;
        self.state().fork = fork;
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }
}
