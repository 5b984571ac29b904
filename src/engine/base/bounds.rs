//! Small internal bounds for simulations.
//!
//! Pages, caches and batches hold thousands of items, and a simulated database holds dozens. Code that writes `bound!(PAGE)`
//! instead of `PAGE` lets a simulation shrink that bound, so that its runs cross it. `bound!(PAGE_BYTES, 512)` sets the minimum
//! value, which defaults to 1. Without the feature `model`, the macro is the constant and this module does not exist.

use std::cell::Cell;

thread_local! {
    static SEED: Cell<u64> = const { Cell::new(0) };
    static REFUSALS: Cell<u64> = const { Cell::new(0) };
}

/// The multiples of its least value that a bound may become. `None` leaves it alone: one small bound can hide another.
const FACTORS: [Option<u64>; 8] = [Some(1), Some(1), Some(2), Some(3), Some(6), None, None, None];

/// Restores the previous bounds and ends all refusals when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Guard(u64);

/// Derives this thread's bounds from `seed`. Zero gives the production values.
pub fn shrink(seed: u64) -> Guard {
    Guard(SEED.replace(seed))
}

/// Whether this thread's bounds are shrunk. A node then also accepts a tiny log segment and cache.
#[must_use]
pub fn are_shrunk() -> bool {
    SEED.get() != 0
}

impl Drop for Guard {
    fn drop(&mut self) {
        SEED.set(self.0);
        REFUSALS.set(0);
    }
}

/// Sets which of this thread's next memory reservations are refused: one for each bit, from the lowest. Returns the bits that were left.
pub fn refuse(reservations: u64) -> u64 {
    REFUSALS.replace(reservations)
}

/// Whether the next memory reservation is refused.
#[must_use]
pub fn is_refused() -> bool {
    REFUSALS.replace(REFUSALS.get() >> 1) & 1 == 1
}

/// FNV-1a. Bounds are told apart by name, so all uses of one constant agree.
pub const fn hash(name: &str) -> u64 {
    let (mut hash, mut bytes) = (0xcbf2_9ce4_8422_2325_u64, name.as_bytes());
    while let [byte, rest @ ..] = bytes {
        (hash, bytes) = ((hash ^ *byte as u64).wrapping_mul(0x100_0000_01b3), rest);
    }
    hash
}

/// The value of a bound in this run.
pub fn value<T: Copy + Ord + TryFrom<u64>>(name: u64, production: T, least: u64) -> T {
    let seed = SEED.get();
    if seed == 0 {
        return production;
    }
    let mix = |bits: u64| (bits ^ (bits >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let factor = FACTORS[(mix(mix(seed) ^ name) >> 61) as usize];
    factor
        .and_then(|factor| T::try_from(least * factor).ok())
        .map_or(production, |small| small.min(production))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::bound;

    #[test]
    fn bounds_shrink_independently_and_only_under_the_guard() {
        const PAGE: u32 = 1000;
        const BYTES: usize = 25;
        let under = |seed| {
            let _guard = shrink(seed);
            (bound!(PAGE), bound!(BYTES, 10))
        };
        let all = [1, 2, 3, 6, PAGE].into_iter().flat_map(|page| [10, 20, BYTES].map(|bytes| (page, bytes)));
        assert_eq!((1..1000).map(under).collect::<BTreeSet<_>>(), all.collect());
        assert_eq!((bound!(PAGE), under(0)), (PAGE, (PAGE, BYTES)));
    }
}
