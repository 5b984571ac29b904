//! Hands a scrub to the writer's thread.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kotoba_consensus::raft::{GroupId, Index};

use crate::wal::{Disk, WalWriter, writer::Scrub};

#[derive(Clone, Debug, Default)]
pub(super) struct Scrubbing(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    request: Option<u64>,
    /// `None` when the scrub is finished, and while the writer is advancing it.
    scrub: Option<Scrub>,
    is_done: bool,
}

impl Scrubbing {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn request(&self, request: u64, through: impl FnOnce() -> Vec<(GroupId, Index)>) -> bool {
        let mut state = self.lock();
        if state.request != Some(request) {
            *state = State { request: Some(request), scrub: Some(Scrub::new(through())), is_done: false };
        }
        state.is_done
    }

    /// Advances the scrub, without holding the lock during disk I/O.
    pub(super) fn advance<D: Disk>(&self, writer: &mut WalWriter<D>) {
        let taken = {
            let mut state = self.lock();
            state.request.zip(state.scrub.take())
        };
        let Some((request, mut scrub)) = taken else { return };
        // The next write hits the same error and reports it.
        let is_done = writer.scrub(&mut scrub) == Ok(true);
        let mut state = self.lock();
        if state.request == Some(request) {
            (state.scrub, state.is_done) = ((!is_done).then_some(scrub), is_done);
        }
    }
}
