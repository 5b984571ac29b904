//! Deterministic mutation fuzzing as a test, without libFuzzer or coverage feedback.
//!
//! Replaying seeds cannot notice that the product has outgrown a target's checks; inputs near the seeds can. Each
//! target gets a fixed number of runs, so the result does not depend on the machine's speed.
//! `KOTOBA_FUZZ_SEED` selects other mutations, and `KOTOBA_FUZZ_RUNS` overrides the number of runs.

use std::{env, fs, panic, path::Path};

use crate::{Situations, TARGETS, Target, rng::Rng, seeds};

macro_rules! mutation_tests {
    ($($target:ident if $feature:literal: $runs:literal,)*) => {
        $(
            #[cfg(feature = $feature)]
            #[test]
            fn $target() {
                check($feature, $runs);
            }
        )*

        #[test]
        fn every_target_is_mutated() {
            for target in TARGETS {
                assert!([$($feature),*].contains(&target.name), "{} has no number of runs", target.name);
            }
        }
    };
}

// Runs per target: together about ten CPU seconds in a debug build.
mutation_tests! {
    backup_decode if "backup_decode": 30,
    bolt_talk if "bolt_talk": 20_000,
    cypher_run if "cypher_run": 200,
    graph_ops if "graph_ops": 1_000,
    import_read if "import_read": 200,
    node_decode if "node_decode": 2_000,
    raft_step if "raft_step": 1_000,
    service_decode if "service_decode": 200,
    temporal_text if "temporal_text": 1_000,
    txn_decode if "txn_decode": 600,
    wal_recover if "wal_recover": 800,
    wire_decode if "wire_decode": 20_000,
    world if "world": 40,
}

fn check(name: &str, runs: u64) {
    let target = TARGETS.iter().find(|target| target.name == name).expect("the target is listed");
    let rng = Rng::new(setting("KOTOBA_FUZZ_SEED").unwrap_or(0));
    let runs = setting("KOTOBA_FUZZ_RUNS").unwrap_or(runs);
    let seeds = seeds::read(target).expect("the seeds are readable");
    let Some((run, input)) = first_failure(target, &seeds, rng, runs) else { return };
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("artifacts").join(name);
    let file = directory.join(format!("mutation-{:08x}", crc32fast::hash(&input)));
    fs::create_dir_all(&directory)
        .and_then(|()| fs::write(&file, &input))
        .expect("the failing input is saved");
    panic!(
        "{name} failed in mutation run {run} of {runs}. Replay it with:\n  \
         cargo run -p kotoba-fuzz --no-default-features --features {name} --example replay -- {name} '{}'",
        file.display()
    );
}

fn setting(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a whole number, not {text:?}")))
}

/// The number and the input of the first run in which the target panics.
fn first_failure(target: &Target, seeds: &[Vec<u8>], mut rng: Rng, runs: u64) -> Option<(u64, Vec<u8>)> {
    assert!(!seeds.is_empty(), "{} has no seeds", target.name);
    (1..=runs).zip(seeds.iter().cycle()).find_map(|(run, seed)| {
        let mut input = seed.clone();
        for _ in 0..1 << rng.below(4) {
            mutate(&mut input, seeds, &mut rng);
        }
        input.truncate(target.bytes_max);
        panic::catch_unwind(|| (target.run)(&input)).is_err().then_some((run, input))
    })
}

fn mutate(input: &mut Vec<u8>, seeds: &[Vec<u8>], rng: &mut Rng) {
    if input.is_empty() {
        input.push(rng.byte());
    }
    let at = rng.below(input.len());
    let length = 1 + rng.below(16);
    let span = at..input.len().min(at + length);
    match rng.below(8) {
        0 => input[at] ^= 1 << rng.below(8),
        1 => input[at] = rng.byte(),
        2 | 3 => input[span].fill_with(|| rng.byte()),
        4 => input[span].fill([0, 1, 2, 3, 0x7f, 0x80, 0xff][rng.below(7)]),
        5 => drop(input.drain(span)),
        6 => drop(input.splice(at..at, (0..length).map(|_| rng.byte()))),
        _ => {
            // Crossover: the tail comes from another seed.
            let other = &seeds[rng.below(seeds.len())];
            input.truncate(at);
            input.extend(&other[rng.below(other.len() + 1)..]);
        }
    }
}

#[test]
fn a_failure_near_a_seed_is_found_reproducibly() {
    let run = |input: &[u8]| {
        assert!(!input.starts_with(b"se\xff"), "a planted bug");
        Situations::default()
    };
    let target = Target { name: "planted", run, situations: &[], bytes_max: 16 };
    let find = || first_failure(&target, &[b"seed".to_vec()], Rng::new(0), 10_000).expect("the bug is found");
    assert!(find().1.starts_with(b"se\xff"));
    assert_eq!(find(), find());
}
