//! A bound on the memory that a piece of code allocates.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Runs `work` and asserts that this thread's heap never grew by more than `bytes_max` meanwhile.
#[track_caller]
pub(crate) fn bounded<T>(bytes_max: usize, work: impl FnOnce() -> T) -> T {
    let mut result = None;
    // A panic must not unwind through `measure`, which would stay open.
    let peak = allocation_counter::measure(|| result = Some(catch_unwind(AssertUnwindSafe(work)))).bytes_max;
    let result = result.expect("the closure ran").unwrap_or_else(|panic| resume_unwind(panic));
    assert!(peak <= bytes_max as u64, "the heap grew by {peak} bytes, more than {bytes_max}");
    result
}

#[test]
#[should_panic(expected = "the heap grew by 1001 bytes")]
fn a_freed_allocation_counts() {
    bounded(1000, || drop(std::hint::black_box(vec![1_u8; 1001])));
}
