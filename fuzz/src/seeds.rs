//! Generates the checked-in seed corpus.
//!
//! Candidates are valid encodings, a fuzzer's findings (shortest first), and pseudo-random bytes. Those that reach a new situation are
//! kept. `cargo run --example seeds` writes them, and keeps the named ones: examples and regression cases.

use std::{fs, io, path::Path};

use crate::{Situations, Target, rng::Rng};

const RANDOM_INPUTS: u64 = 300_000;
const RANDOM_BYTES_MAX: usize = 900;

/// The checked-in seeds of a target, ordered by file name.
///
/// # Errors
/// If the directory or one of its files cannot be read.
pub fn read(target: &Target) -> io::Result<Vec<Vec<u8>>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
    let mut paths = fs::read_dir(directory)?.map(|file| Ok(file?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    paths.iter().map(fs::read).collect()
}

/// The seeds of a target, out of `found` and what can be made here, in addition to the `kept` ones.
#[must_use]
pub fn choose(target: &Target, kept: &[Vec<u8>], found: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let made = match target.name {
        #[cfg(feature = "wire_decode")]
        "wire_decode" => crate::wire_decode::samples::encodings(),
        #[cfg(feature = "txn_decode")]
        "txn_decode" => crate::txn_decode::samples::encodings(),
        _ => Vec::<Vec<u8>>::new(),
    };
    // Every valid encoding is a seed; of the others, those that reach more.
    let mut reached = Situations::default();
    made.iter().chain(kept).for_each(|input| reached.merge(&(target.run)(input)));
    // A fuzzer's findings reach more than random bytes, so they are tried first.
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

fn random(seed: u64) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    (0..rng.below(RANDOM_BYTES_MAX)).map(|_| rng.byte()).collect()
}
