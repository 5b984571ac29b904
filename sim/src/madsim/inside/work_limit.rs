//! Ends a run that is in a livelock. Computation takes no simulated time, so the time limit would never be reached.
//!
//! Work is counted wherever a node calls into the simulator: messages, steps of the core, jobs, clock readings, failpoints
//! and the checkpoints of statements.

use std::sync::{Mutex, PoisonError};

use madsim::time::TimeHandle;

/// What the panic that ends the run begins with.
pub(super) const LIVELOCK: &str = "livelock";
/// A busy seed needs less than a tenth of each.
const PER_SECOND_MAX: u64 = 300_000;
const PER_RUN_MAX: u64 = 3_000_000;

struct Work {
    total: u64,
    second: u64,
    in_second: u64,
    peak: u64,
    /// What the limits are multiplied by.
    factor: u64,
}

/// One process runs one seed.
static WORK: Mutex<Work> = Mutex::new(Work { total: 0, second: 0, in_second: 0, peak: 0, factor: 1 });

/// Raises the limits, for a long run or a large cluster.
pub(super) fn multiply(factor: u64) {
    WORK.lock().unwrap_or_else(PoisonError::into_inner).factor = factor;
}

/// Counts a unit of work.
///
/// # Panics
/// Beyond a limit. That also ends a task that never yields.
pub(super) fn charge() {
    let second = TimeHandle::current().elapsed().as_secs();
    let mut work = WORK.lock().unwrap_or_else(PoisonError::into_inner);
    let (total, in_second) = (work.total + 1, if work.second == second { work.in_second + 1 } else { 1 });
    *work = Work { total, second, in_second, peak: work.peak.max(in_second), ..*work };
    assert!(
        (in_second <= PER_SECOND_MAX * work.factor && total <= PER_RUN_MAX * work.factor)
            || std::thread::panicking(),
        "{LIVELOCK}: {total} units of work, {in_second} of them in simulated second {second}"
    );
}

/// The work so far, and that of the busiest second.
pub(super) fn done() -> (u64, u64) {
    let work = WORK.lock().unwrap_or_else(PoisonError::into_inner);
    (work.total, work.peak)
}
