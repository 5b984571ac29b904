//! Where the checked-in seeds come from.
//!
//! Candidates are valid encodings, whatever a fuzzer has found, the shortest first, and pseudo-random bytes; of these
//! those are kept that reach something no earlier one does. `cargo run --example seeds` writes them, and
//! keeps those with a name: they failed once.

use crate::{Situations, Target};

const RANDOM_INPUTS: u64 = 300_000;
const RANDOM_BYTES_MAX: u64 = 900;

/// The seeds of a target, out of `found` and what can be made here.
#[must_use]
pub fn choose(target: &Target, found: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let made = match target.name {
        #[cfg(feature = "wire_decode")]
        "wire_decode" => crate::wire_decode::samples::encodings(),
        _ => Vec::<Vec<u8>>::new(),
    };
    // Every valid encoding is a seed; of the others, those that reach more.
    let mut reached = Situations::default();
    made.iter().for_each(|input| reached.merge(&(target.run)(input)));
    // What a fuzzer found reaches more than chance does, and is tried before it.
    let mut seeds = made;
    for input in shortest_first(found).into_iter().chain((0..RANDOM_INPUTS).map(random)) {
        if input.len() > target.bytes_max {
            continue;
        }
        if target.situations.iter().all(|situation| reached.contains(situation)) {
            break;
        }
        let news = (target.run)(&input);
        if news.iter().any(|situation| !reached.contains(situation)) {
            reached.merge(&news);
            seeds.push(input);
        }
    }
    seeds
}

fn shortest_first(mut inputs: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    inputs.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
    inputs
}

/// Variety, not quality.
fn random(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state >> 33
    };
    let length = next() % RANDOM_BYTES_MAX;
    (0..length).map(|_| next() as u8).collect()
}
