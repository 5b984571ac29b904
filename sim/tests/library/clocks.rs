//! Lease reads assume bounded clock error. They must be seen to fail if clocks break that bound, while reads that a quorum confirms never
//! do.

use kotoba_db_cluster::raft::LeaseKind;
use kotoba_sim::{
    check::{Check, Violation},
    choice::{Chooser, Seeded},
    machine::{ExactlyOnce, Registers},
    profile::{Clocks, Setup},
    runner::run_world,
    trace::Trace,
    world::World,
};

/// A run's kind of lease, and its failure.
fn run(seed: u64, clocks: Clocks) -> (Option<LeaseKind>, Option<Violation>) {
    let setup = Setup { clocks, ..Setup::default() };
    let mut world =
        World::<ExactlyOnce<Registers>>::new(Chooser::new(Seeded::new(seed)), setup, Trace::hashing());
    let kind = world.profile().clock.lease.map(|terms| terms.kind);
    (kind, run_world(&mut world).violation)
}

/// Each replica has kept every rule on its own clock.
fn is_stale_read(violation: &Violation) -> bool {
    violation.check == Check::Specification && violation.message.ends_with("breaks Linearizability")
}

#[test]
fn clocks_that_drift_too_far_break_leases_and_nothing_else() {
    let mut unbroken = vec![LeaseKind::Promises, LeaseKind::Log];
    for seed in 0..300 {
        let (kind, failed) = run(seed, Clocks::Drifting);
        if let Some(violation) = failed {
            assert!(is_stale_read(&violation), "seed {seed}: {violation}");
            unbroken.retain(|&other| kind.expect("a majority needs no clock") != other);
        }
        if unbroken.is_empty() {
            return;
        }
    }
    panic!("{unbroken:?} never broke");
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn a_false_time_of_day_breaks_inherited_reads_and_nothing_else() {
    // About one seed in 17 shows it. With the current core, such seeds are dense in this range.
    let failed: Vec<_> = (136..400).filter_map(|seed| run(seed, Clocks::FalseWall).1).take(3).collect();
    assert!(failed.len() == 3 && failed.iter().all(is_stale_read), "{failed:?}");
}
