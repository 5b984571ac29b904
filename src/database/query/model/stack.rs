//! Stack space for deeply nested statements.
//!
//! Parsing, planning and evaluation recurse over a statement's tree. Where the thread's stack may be too small for that, they
//! continue on a temporary one.

use std::{future::poll_fn, pin::Pin};

/// Stack bytes for one level of nesting, in the phase that needs most.
const LEVEL_BYTES: usize = if cfg!(unoptimised) { 24 << 10 } else { 6 << 10 };
/// Stack bytes for what is called at the deepest level: the graph, the monitor, a regular expression.
const BASE_BYTES: usize = 512 << 10;
/// Levels that any thread's stack holds.
pub(crate) const SHALLOW_LEVELS: usize = 32;

/// Bytes of the temporary stack that so many levels may need.
pub(crate) fn bytes(levels: usize) -> usize {
    if levels <= SHALLOW_LEVELS { 0 } else { BASE_BYTES + levels * LEVEL_BYTES }
}

/// Runs work that recurses so many levels.
pub(crate) fn with_levels<T>(levels: usize, work: impl FnOnce() -> T) -> T {
    match bytes(levels) {
        0 => work(),
        bytes => stacker::maybe_grow(bytes, bytes, work),
    }
}

/// Runs level `depth` of a recursion whose end is not known.
pub(crate) fn at_depth<T>(depth: usize, work: impl FnOnce() -> T) -> T {
    if depth <= SHALLOW_LEVELS { work() } else { stacker::maybe_grow(BASE_BYTES, 4 * BASE_BYTES, work) }
}

/// Polls one plan of a statement. Its frames depend on the graph's futures, so they are measured and not counted in levels.
pub(crate) fn with_room<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
    const ROOM_BYTES: usize = if cfg!(unoptimised) { 3 * BASE_BYTES / 2 } else { BASE_BYTES / 2 };
    poll_fn(move |context| stacker::maybe_grow(ROOM_BYTES, 4 * BASE_BYTES, || future.as_mut().poll(context)))
}
