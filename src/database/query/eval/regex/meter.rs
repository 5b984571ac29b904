//! Counts the work of one match, and calls the statement's monitor at intervals.

use crate::{Error, Monitor};

/// A step takes nanoseconds, so this is less than a millisecond.
const STEPS_PER_CHECK: u64 = 1 << 15;

#[derive(Debug)]
pub(super) struct Meter<'a> {
    monitor: Option<&'a dyn Monitor>,
    steps: u64,
    checked_at: u64,
}

impl<'a> Meter<'a> {
    pub(super) fn new(monitor: Option<&'a dyn Monitor>) -> Self {
        Self { monitor, steps: 0, checked_at: 0 }
    }

    pub(super) fn steps(&self) -> u64 {
        self.steps
    }

    /// Accounts for work that is about to be done.
    #[inline]
    pub(super) fn charge(&mut self, steps: usize) -> Result<(), Error> {
        self.steps += steps as u64;
        if self.steps - self.checked_at < STEPS_PER_CHECK { Ok(()) } else { self.check() }
    }

    #[cold]
    fn check(&mut self) -> Result<(), Error> {
        match (self.monitor, std::mem::replace(&mut self.checked_at, self.steps)) {
            (None, _) => Ok(()),
            (Some(monitor), 0) => Ok(monitor.check_before_long_step()?),
            (Some(monitor), _) => Ok(monitor.check()?),
        }
    }
}
