//! The run's choices, shared by all its tasks.

use std::sync::{Arc, Mutex, PoisonError};

use madsim::time::TimeHandle;

use crate::{
    choice::{Chooser, Topic},
    history::nanos,
};

/// Shared choices.
#[derive(Clone, Debug)]
pub(super) struct SharedChooser(Arc<Mutex<Chooser>>);

impl SharedChooser {
    /// The choices of this chooser.
    pub(super) fn new(chooser: Chooser) -> Self {
        Self(Arc::new(Mutex::new(chooser)))
    }

    /// Draws choices at the current time.
    pub(super) fn with<T>(&self, choose: impl FnOnce(&mut Chooser) -> T) -> T {
        let mut chooser = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        chooser.now(nanos(TimeHandle::current().elapsed()));
        choose(&mut chooser)
    }

    /// A number below `below`.
    pub(super) fn below(&self, topic: Topic, of: u32, below: u64) -> u64 {
        self.with(|chooser| chooser.below(topic, of, below))
    }
}
