//! How an embedder interrupts a statement that computes.

use std::{fmt::Debug, sync::Arc};

use crate::model::error::Failure;

/// Supervises a running statement.
///
/// Between batches of rows a statement yields to its runtime and can be dropped. Inside an expression it cannot, so it calls
/// its monitor at short intervals of work.
pub trait Monitor: Debug + Send + Sync {
    /// Decides whether the statement goes on. May block the thread to let other work run.
    ///
    /// # Errors
    ///
    /// The reason for cancelling the statement, which ends with it.
    fn check(&self) -> Result<(), Failure>;

    /// Like [`Monitor::check`], before a step that may take longer than a millisecond and cannot be interrupted.
    ///
    /// # Errors
    ///
    /// Like [`Monitor::check`].
    fn check_before_long_step(&self) -> Result<(), Failure> {
        self.check()
    }

    /// A statement begins that may look at these properties of the entities that it reads.
    fn reads_properties(&self, _names: &[Arc<str>]) {}

    /// The statement has returned a whole entity, or looked at properties that it does not name.
    fn reads_all_properties(&self) {}
}
