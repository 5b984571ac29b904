//! Fuzzes a whole simulated cluster, with the input as its schedule.
//!
//! The first byte selects the state machine, and the rest are the choices of a short run: faults, clients, delays. All of the simulator's
//! checks run, including liveness and convergence. `kotoba_sim::fuzzed` decodes the input for the simulator's commands too, so findings can
//! be replayed, recorded and shrunk there.

use std::sync::Once;

use kotoba_sim::{fuzzed, runner, situations::Situation};

use crate::Situations;

/// What the seeds reach together: names of the simulator's situations.
pub const SITUATIONS: &[&str] = &[
    "crashes",
    "elections",
    "entries-committed",
    "entries-read-from-disk",
    "histories-explained",
    "late-work",
    "leaders-stepped-down",
    "member-changes",
    "messages-late",
    "messages-lost",
    "messages-repeated",
    "partitions",
    "pauses",
    "purges",
    "reads-answered",
    "requests-given-up",
    "requests-retried",
    "snapshots-built",
    "snapshots-installed",
    "writes-answered",
];

static SETUP: Once = Once::new();

/// Runs a cluster.
///
/// # Panics
/// If a check fails.
pub fn run(bytes: &[u8]) -> Situations {
    SETUP.call_once(runner::silence_panics);
    let outcome = fuzzed::run(bytes);
    if let Some(violation) = outcome.violation {
        panic!(
            "{violation}\nwhat happened, and a schedule of it, with the input's file in the place of FILE:\n  \
             cargo run --release -p kotoba-sim -- replay --fuzz-bytes FILE --to schedule.json"
        );
    }
    let mut situations = Situations::default();
    for &situation in Situation::ALL {
        let known = SITUATIONS.contains(&situation.name());
        situations.reach_if(known && outcome.situations.of(situation) > 0, situation.name());
    }
    situations
}
