//! Hooks for branch coverage and mechanical mutation, called by instrumented code (`sim/instrument`). Each *site* is a condition,
//! a comparison or a statement. It records which of its sides were reached, and one site at a time can be mutated. Without
//! instrumentation nothing calls this.

use core::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::vec::Vec;

/// Sites are numbered below this.
pub const SITES_MAX: u32 = 1 << 15;

/// Each site's false side, then its true side.
static REACHED: [AtomicBool; 2 * SITES_MAX as usize] = [const { AtomicBool::new(false) }; _];
static MUTATED: AtomicU32 = AtomicU32::new(SITES_MAX);
/// A letter of [`activate`].
static MUTATION: AtomicU32 = AtomicU32::new(0);

/// Activates a mechanical mutant: `S`, a site's number, and a letter. `n` negates a condition, `t` and `f` make it true or false,
/// and `m` is the mutation of any other site. Returns false, and activates none, for any other text.
pub fn activate(id: &str) -> bool {
    let parse = |letter| Some((id.strip_prefix('S')?.strip_suffix(letter)?.parse().ok()?, letter));
    let (site, letter) = ['n', 't', 'f', 'm'].into_iter().find_map(parse).unwrap_or((SITES_MAX, 'm'));
    MUTATED.store(site, Relaxed);
    MUTATION.store(letter.into(), Relaxed);
    site < SITES_MAX
}

/// The sides that this process has reached since the last call: twice the site, plus one for the true side.
pub fn take_reached() -> Vec<u32> {
    (0..)
        .zip(&REACHED)
        .filter(|(_, is_reached)| is_reached.swap(false, Relaxed))
        .map(|(side, _)| side)
        .collect()
}

/// Records a side, which another process may have reached.
#[inline]
pub fn reach(side: u32) {
    // Threads would contend for the cache line if each one wrote.
    if !REACHED[side as usize].load(Relaxed) {
        REACHED[side as usize].store(true, Relaxed);
    }
}

/// The value of a condition.
#[inline]
pub fn condition(site: u32, value: bool) -> bool {
    reach(2 * site + u32::from(value));
    if MUTATED.load(Relaxed) != site {
        return value;
    }
    match char::from_u32(MUTATION.load(Relaxed)) {
        Some('t') => true,
        Some('f') => false,
        _ => !value,
    }
}

/// Whether a statement is dropped, or a one becomes zero.
#[inline]
pub fn is_mutated(site: u32) -> bool {
    reach(2 * site + 1);
    MUTATED.load(Relaxed) == site
}

/// A comparison that holds for `order`, and for equal values if `or_equal`. The mutant errs only for those, which are its true side.
#[inline]
pub fn compare<T: PartialOrd + ?Sized>(site: u32, order: i8, or_equal: bool, left: &T, right: &T) -> bool {
    match left.partial_cmp(right).map(|found| found as i8) {
        Some(0) => or_equal != is_mutated(site),
        found => found == Some(order),
    }
}
