//! A session's sequence numbers. A command waits until it is within the window of the oldest one that is still open.

use core::{
    future::poll_fn,
    task::{Poll, Waker},
};
use std::{collections::BTreeMap, sync::Mutex};

use super::lock;

#[derive(Debug)]
pub(super) struct Window {
    size: u64,
    last: u64,
    /// The open commands, with the wakers of those that wait.
    open: BTreeMap<u64, Option<Waker>>,
}

/// An open command. It is closed when dropped, also if its request is cancelled.
pub(super) struct Slot<'a> {
    window: &'a Mutex<Window>,
    pub(super) sequence: u64,
    /// No lower sequence number will be retried.
    pub(super) acked_below: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: 1, last: 0, open: BTreeMap::new() }
    }
}

impl Window {
    pub(super) fn resize(&mut self, size: u64) {
        self.size = size.max(1);
    }

    pub(super) fn was_used(&self) -> bool {
        self.last > 0
    }

    fn oldest(&self) -> u64 {
        self.open.keys().next().copied().unwrap_or(self.last)
    }
}

pub(super) async fn acquire(window: &Mutex<Window>) -> Slot<'_> {
    let sequence = {
        let Window { last, open, .. } = &mut *lock(window);
        *last += 1;
        open.insert(*last, None);
        *last
    };
    let mut slot = Slot { window, sequence, acked_below: 0 };
    slot.acked_below = poll_fn(|cx| {
        let mut window = lock(window);
        if sequence - window.oldest() < window.size {
            return Poll::Ready(if mutant!(ClientAcksOpenCommands) { sequence } else { window.oldest() });
        }
        window.open.insert(sequence, Some(cx.waker().clone()));
        Poll::Pending
    })
    .await;
    slot
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut window = lock(self.window);
        window.open.remove(&self.sequence);
        let end = window.oldest().saturating_add(window.size);
        let ready = Vec::from_iter(window.open.range_mut(..end).filter_map(|(_, waker)| waker.take()));
        drop(window);
        ready.into_iter().for_each(Waker::wake);
    }
}
