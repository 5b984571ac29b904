//! Explores the specification of Raft alone. `cargo test --release -p kotoba-spec -- --include-ignored` adds the large scopes.
#![allow(clippy::print_stdout, reason = "the sizes and counterexamples stand in the test's output")]

mod model;

use kotoba_spec::raft::{Lease, Rule};
use model::{Changes, Scope};
use stateright::{Checker as _, HasDiscoveries, Model as _};

/// A clock advances by one or two in each tick, so a promise lasts at least one tick, and a lease none.
const PROMISES: Lease = Lease { duration: 2, drift_ppm: 333_334, is_log: false };
const LOG: Lease = Lease { is_log: true, ..PROMISES };

const BASE: Scope = Scope {
    servers: 3,
    voters: 3,
    terms: 2,
    entries: 2,
    crashes: 0,
    has_slow_disks: false,
    has_snapshots: false,
    has_atomic_elections: false,
    changes: Changes::None,
    reads: 0,
    lease: None,
    ticks: 0,
    wipes: 0,
    omitted: None,
};
const ATOMIC: Scope = Scope { has_atomic_elections: true, ..BASE };
const FIGURE_8: Scope = Scope { terms: 4, ..ATOMIC };
const SNAPSHOTS: Scope = Scope { has_snapshots: true, ..BASE };
const DISKS: Scope = Scope { terms: 1, entries: 1, crashes: 1, has_slow_disks: true, ..BASE };
const DISKS_TWO_TERMS: Scope = Scope { terms: 2, ..DISKS };
const ANY_CHANGE: Scope = Scope { changes: Changes::Any, ..ATOMIC };
const THREE_CHANGES: Scope = Scope { changes: Changes::Removals, entries: 3, ..ATOMIC };
const FOUR: Scope = Scope { servers: 4, voters: 4, terms: 3, changes: Changes::Removals, ..ATOMIC };
const READS: Scope = Scope { entries: 1, reads: 1, ..BASE };
const LEASES: Scope = Scope { lease: Some(PROMISES), ticks: 1, entries: 1, ..ATOMIC };
const LEASE_CRASH: Scope = Scope { ticks: 0, crashes: 1, ..LEASES };
const LOG_LEASES: Scope = Scope { lease: Some(LOG), entries: 2, ..LEASES };
const WIPES: Scope = Scope { wipes: 1, ..ATOMIC };
const WIPES_IN_ELECTIONS: Scope = Scope { wipes: 1, ..BASE };

fn explore(name: &str, scope: Scope) {
    let checker = scope.checker().threads(2).spawn_dfs().join();
    println!("{name}: {} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn the_preconditions_keep_the_properties() {
    explore("two terms", SNAPSHOTS);
    explore("slow disks", DISKS);
    explore("any change", ANY_CHANGE);
    explore("reads", READS);
    explore("promises", LEASES);
    explore("promises and a crash", LEASE_CRASH);
    explore("a lost disk", WIPES);
}

#[test]
#[ignore = "takes minutes"]
fn the_preconditions_keep_the_properties_in_large_scopes() {
    explore("three terms", FIGURE_8);
    explore("slow disks, two terms", DISKS_TWO_TERMS);
    explore("three changes", THREE_CHANGES);
    explore("the log as the lease", LOG_LEASES);
    explore("a lost disk during elections", WIPES_IN_ELECTIONS);
    explore("a lost disk and promises", Scope { wipes: 1, ..LEASES });
    explore("a lost disk and a read", Scope { reads: 1, ..WIPES });
}

fn scope_without(rule: Rule) -> Scope {
    use Rule::*;
    let scope = match rule {
        TermsRise | OneVote | UpToDate | VoteQuorum | OnlyConflicts | CommitQuorum | ApplyCommitted => BASE,
        AckMatches => Scope { terms: 3, ..BASE },
        CurrentLeader | CommitOwnTerm => FIGURE_8,
        DurableVote | ApplyDurable | RestartKeeps => DISKS,
        DurableRequest => DISKS_TWO_TERMS,
        DurableAck => Scope { has_atomic_elections: true, ..DISKS_TWO_TERMS },
        InstallCommitted => SNAPSHOTS,
        QuorumsOverlap => ANY_CHANGE,
        OneChange => THREE_CHANGES,
        ChangeAfterCommit => FOUR,
        ConfirmInTerm | ReadQuorum | ReadEarlierTerms | ReadOwnTerm => READS,
        KeepsPromise | LeaseLasts | LeaseDrift | LeaseNotGivenUp => LEASES,
        DurablePromise => LEASE_CRASH,
        AwaitsOldLease => LOG_LEASES,
        FloorIsCommitted => WIPES_IN_ELECTIONS,
        FloorIsNew | VoteAboveFloor | FollowAboveFloor => WIPES,
    };
    Scope { omitted: Some(rule), ..scope }
}

#[test]
fn each_precondition_is_needed() {
    let is_needless = |rule: &&Rule| {
        let checker = scope_without(**rule).checker().finish_when(HasDiscoveries::AnyFailures);
        let checker = checker.spawn_dfs().join();
        let breach = checker.discovery(model::SAFE).and_then(|path| path.last_state().broken);
        println!("without {rule:?}: {breach:?}, after {} states", checker.unique_state_count());
        breach.is_none()
    };
    assert_eq!(Vec::from_iter(Rule::ALL.iter().filter(is_needless)), [] as [&Rule; 0]);
}
