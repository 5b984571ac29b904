//! Randomized transactions on one to three graph partitions.
//!
//! Production code runs wherever it does no I/O: the protocol ([`kotoba_db_cluster::txn`]), the graph state machine, its
//! snapshots, its MVCC reads, and the transaction ([`kotoba_isolation`]) with the query engine.
//! Raft and the node's asynchronous drivers are modelled.
//!
//! | module | role |
//! |---|---|
//! | `workload` | generates transactions of rows or of Cypher, single operations and constraints |
//! | `node` | drives proposals, reads, commits and lock cleanup, like `src/shell/coordinator` |
//! | `cluster` | logs, replicas and the timestamp oracle |
//! | `faults` | leader changes, outages, restarts and duplicates |
//! | `checker` | replays the `history` serially on a reference graph |

/// Whether a bug is planted in the modelled code: the checks must notice those as well.
#[cfg(kotoba_mutants)]
macro_rules! mutant {
    ($id:ident) => {
        kotoba_db_cluster::mutants::active() == Some(kotoba_db_cluster::mutants::Mutant::$id)
    };
}
#[cfg(not(kotoba_mutants))]
macro_rules! mutant {
    ($id:ident) => {
        false
    };
}

mod checker;
pub(crate) mod cluster;
mod data;
mod executor;
mod export;
mod faults;
mod history;
pub(crate) mod node;
mod profile;
pub(crate) mod workload;
mod world;

use std::time::Duration;

use kotoba_db_cluster::bounds;

use self::{executor::Sim, profile::Profile, world::World};
use crate::{
    check::Verdict,
    choice::{Chooser, Source},
    runner::{Outcome, Reading, caught},
    situations::Situation,
    trace::Trace,
};

/// The situations that runs must reach, and within how many seeds.
pub(crate) const EXPECTED: [(Situation, u64); 18] = [
    (Situation::Elected, 20),
    (Situation::Repeated, 20),
    (Situation::Retried, 20),
    (Situation::RefusedAsOver, 20),
    (Situation::ProposalLost, 20),
    (Situation::GivenUp, 20),
    (Situation::Outage, 20),
    (Situation::Paused, 20),
    (Situation::Crashed, 20),
    (Situation::SnapshotInstalled, 20),
    (Situation::WriteAnswered, 20),
    (Situation::ReadAnswered, 20),
    (Situation::TransactionCommitted, 20),
    (Situation::TransactionAborted, 20),
    (Situation::LockedRowRead, 20),
    (Situation::LocksRemoved, 20),
    (Situation::CoordinatorDied, 20),
    (Situation::EdgeRefused, 1_000),
];

pub(crate) const EXPECTED_OF_CYPHER: [Situation; 6] = [
    Situation::MemoryRefused,
    Situation::Elected,
    Situation::WriteAnswered,
    Situation::TransactionCommitted,
    Situation::TransactionAborted,
    Situation::LockedRowRead,
];

pub(crate) const EXPECTED_OF_PAIRS: [Situation; 3] =
    [Situation::TransactionCommitted, Situation::TransactionAborted, Situation::AbortedNeedlessly];

/// Runs the choices of a source, with transactions that read and write rows.
pub(crate) fn run(source: impl Source + 'static, trace: Trace) -> Reading {
    let mut choices = Chooser::new(source);
    run_with(Profile::draw(&mut choices), choices, trace, |sim| {
        sim.block_on(workload::run(sim.clone()))?;
        sim.with(|world| checker::check(&world.history))
    })
}

/// The same with transactions of Cypher statements.
pub(crate) fn run_cypher(source: impl Source + 'static, trace: Trace) -> Reading {
    let mut choices = Chooser::new(source);
    run_with(Profile::draw(&mut choices), choices, trace, |sim| {
        sim.block_on(workload::cypher::run(sim.clone()))
    })
}

/// Pairs of a transaction and a write, without faults.
pub(crate) fn run_pairs(source: impl Source + 'static, trace: Trace) -> Reading {
    let mut choices = Chooser::new(source);
    run_with(Profile { upgrade: None, ..Profile::draw(&mut choices) }, choices, trace, |sim| {
        sim.block_on(workload::cypher::pairs::run(sim.clone()))
    })
}

fn run_with(profile: Profile, choices: Chooser, trace: Trace, workload: fn(&Sim) -> Verdict) -> Reading {
    let _bounds = bounds::shrink(profile.bounds);
    let sim = Sim::new(World::new(profile, choices, trace));
    let verdict = caught(|| {
        node::start(&sim);
        workload(&sim)
    });
    let violation = verdict.unwrap_or_else(|panic| Err(cluster::livelock().unwrap_or(panic))).err();
    let world = sim.into_world();
    let outcome = Outcome {
        violation,
        hash: world.trace.hash(),
        events: world.trace.events(),
        simulated: Duration::from_nanos(world.nanos()),
        situations: world.situations,
    };
    let history = if world.trace.is_read() { export::json_lines(&world.history) } else { Vec::new() };
    Reading { outcome, trace: world.trace, history }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::Seeded;

    #[test]
    fn seeds_pass_and_repeat_themselves() {
        let mut committed = 0;
        for seed in 0..20 {
            let [one, other] = [(); 2].map(|()| run(Seeded::new(seed), Trace::hashing()).outcome);
            assert_eq!(one.violation, None, "seed {seed}");
            assert_eq!(one.hash, other.hash, "seed {seed}");
            committed += one.situations.of(Situation::TransactionCommitted);
        }
        assert!(committed > 100, "{committed}");
    }

    #[test]
    fn the_calmest_run_passes() {
        let window = run(crate::choice::Recorded::new(&crate::choice::Schedule::default()), Trace::hashing());
        assert_eq!(window.outcome.violation, None);
    }
}
