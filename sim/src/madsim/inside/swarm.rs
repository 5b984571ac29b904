//! Swarm testing (Groce et al. 2012): each run enables a small random subset of features and faults.
//!
//! Features hide each other's bugs, and a run with all of them is long. Every choice here is keyed by its name, so a new one
//! leaves the others of a seed as they were.

use std::{collections::BTreeSet, time::Duration};

use xxhash_rust::xxh3::xxh3_64;

use super::run::Nodes;
use crate::{
    choice::{Chooser, Topic},
    profile::{self, Scale},
};

/// A part of the workload or of the checks that only some runs have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    /// Clients that read and write registers. Every run without transactions has them.
    Registers,
    Constraints,
    /// With constraints: they are on relationships.
    RelationshipConstraints,
    NumericIds,
    /// Writes against what open transactions have read or written.
    Interference,
    /// The history procedures, in place of all rounds but one.
    History,
    /// Clients with subgraphs of their own, in place of those that share one.
    Tenants,
    /// With tenants: backups among the faults, and a restore.
    Backups,
    /// With tenants that take no backups: an archive in a store that fails, and a restore from it.
    Archive,
    /// With tenants: they also import batches.
    Imports,
    /// With tenants: a retention of seconds.
    Retention,
    /// A member dies, and the others' disks may lack room for its replicas.
    FiniteDisks,
    Searches,
    WeakReads,
    /// With weak reads: at the end, no node reaches another.
    Isolation,
    SingleOperations,
    ChangeFeed,
    /// Rounds without writes, in which readers fence the graph.
    ReadOnlyRounds,
    /// A first round without faults, in which every request must be served.
    HealthyRound,
    /// After the faults only a quorum stays up, and must serve.
    BareQuorum,
    /// At the end, coordinators die in the middle of commits.
    AbandonedCommits,
    /// Now and then a commit is applied, and its coordinator gets no response before the deadline.
    LostCommitResponses,
    /// The first round has repeated outages, in which new leaders' timestamps arrive in later terms.
    UnstableLeaders,
    /// New leaders often miss the deadline for their timestamps.
    OverdueLeaderTimestamps,
    StorageDrills,
    /// With storage drills: a node whose replicas have moved loses its store and its placement map.
    LostPlacementMap,
    /// The failure detectors get wrong measurements.
    FalseAlarms,
    /// With databases: the default one changes its partitions, in place of the tenants of others.
    Repartitioning,
}

impl Feature {
    /// Each is enabled in one in this many runs: with transactions, and without. Zero means never.
    const ODDS: [(Self, u64, u64); 27] = [
        (Self::Registers, 12, 1),
        (Self::Constraints, 3, 0),
        (Self::RelationshipConstraints, 3, 0),
        (Self::NumericIds, 4, 0),
        (Self::Interference, 2, 0),
        (Self::History, 9, 0),
        (Self::Tenants, 6, 0),
        (Self::Backups, 2, 0),
        (Self::Archive, 1, 0),
        (Self::Imports, 2, 0),
        (Self::Retention, 2, 0),
        (Self::FiniteDisks, 16, 0),
        (Self::Searches, 5, 0),
        (Self::WeakReads, 5, 0),
        (Self::Isolation, 3, 0),
        (Self::SingleOperations, 3, 0),
        (Self::ChangeFeed, 6, 0),
        (Self::ReadOnlyRounds, 5, 0),
        (Self::HealthyRound, 7, 0),
        (Self::BareQuorum, 8, 4),
        (Self::AbandonedCommits, 10, 0),
        (Self::LostCommitResponses, 6, 0),
        (Self::UnstableLeaders, 6, 0),
        (Self::OverdueLeaderTimestamps, 4, 0),
        (Self::StorageDrills, 0, 2),
        (Self::LostPlacementMap, 0, 3),
        (Self::FalseAlarms, 20, 12),
    ];
    /// The others need the shared graph.
    const WITH_TENANTS: [Self; 9] = [
        Self::Archive,
        Self::Imports,
        Self::Tenants,
        Self::Backups,
        Self::Retention,
        Self::FiniteDisks,
        Self::Constraints,
        Self::Searches,
        Self::FalseAlarms,
    ];
}

/// The features and the size of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Swarm {
    features: BTreeSet<Feature>,
    /// Each round is a burst of operations and a fault.
    pub(super) rounds: u32,
    pub(super) operations_per_round: usize,
    /// Clients that run transactions, and the nodes that they are spread over.
    pub(super) workers: u8,
    pub(super) coordinators: usize,
}

/// Draws choices by name.
pub(super) struct Picker<'a>(pub(super) &'a mut Chooser);

impl Picker<'_> {
    fn key(name: &str) -> u32 {
        xxh3_64(name.as_bytes()) as u32
    }

    pub(super) fn below(&mut self, name: &str, bound: u64) -> u64 {
        self.0.below(Topic::Profile, Self::key(name), bound)
    }

    /// The first is the default.
    pub(super) fn pick<T: Copy>(&mut self, name: &str, list: &[T]) -> T {
        self.0.one_of(Topic::Profile, Self::key(name), list)
    }

    pub(super) fn millis(&mut self, name: &str, list: &[u64]) -> Duration {
        Duration::from_millis(self.pick(name, list))
    }

    /// False is the default, unless `cases` is one.
    pub(super) fn one_in(&mut self, name: &str, cases: u64) -> bool {
        cases > 0 && self.below(name, cases) == cases - 1
    }
}

impl Swarm {
    pub(super) fn draw(picker: &mut Picker<'_>, has_transactions: bool, nodes: Nodes, scale: Scale) -> Self {
        let is_enabled = |&(feature, with, without): &(Feature, u64, u64)| {
            picker.one_in(&format!("{feature:?}"), if has_transactions { with } else { without })
        };
        let mut features: BTreeSet<_> =
            Feature::ODDS.into_iter().filter(is_enabled).map(|(it, ..)| it).collect();
        let mut rounds = if scale == Scale::Benchmark { 100 } else { picker.pick("rounds", &[3, 3, 4]) };
        // The change feed does not reach back beyond an upgrade.
        if nodes.to_be_upgraded || scale == Scale::Benchmark {
            features.retain(|it| !matches!(it, Feature::History | Feature::Tenants | Feature::FiniteDisks));
        }
        if nodes.only_one {
            features.retain(|it| !matches!(it, Feature::FiniteDisks | Feature::UnstableLeaders));
        }
        if features.contains(&Feature::Constraints) && picker.one_in("single writes under constraints", 3) {
            features.insert(Feature::SingleOperations);
        }
        if features.contains(&Feature::FiniteDisks) {
            features.remove(&Feature::BareQuorum);
        }
        if nodes.has_databases && has_transactions && picker.one_in("erasures beside copies", 4) {
            features.extend([Feature::Tenants, Feature::Retention]);
        }
        if features.contains(&Feature::Tenants) {
            features.retain(|feature| Feature::WITH_TENANTS.contains(feature));
        }
        if !features.contains(&Feature::Tenants) || features.contains(&Feature::Backups) {
            features.remove(&Feature::Archive);
        }
        if nodes.has_databases && (has_transactions || picker.one_in("Repartitioning", 2)) {
            features.insert(Feature::Repartitioning);
            // Only the first layout has a weight.
            features.remove(&Feature::FiniteDisks);
            // Drills end before the first copy.
            features.remove(&Feature::StorageDrills);
        }
        if features.contains(&Feature::History) {
            // The feed does not tell which relationships a concurrent single write has ended. Registers must keep their past.
            features.retain(|feature| {
                !matches!(feature, Feature::SingleOperations | Feature::Registers | Feature::Isolation)
            });
            rounds = 1;
        }
        Self {
            features,
            rounds,
            operations_per_round: picker.pick("operations", &[28, 24, 32]),
            workers: picker.pick("workers", &[4, 3, 6]),
            coordinators: picker.pick("coordinators", &[3, 1, 2, 5]),
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}

/// Turns a profile without faults into one with a few kinds of them.
pub(super) fn draw_faults(picker: &mut Picker<'_>, profile: &mut profile::Profile, has_transactions: bool) {
    let profile::Profile { process, network, disk, clock, administration, .. } = profile;
    // Replicas that move take seconds, in which few transactions run.
    let moves = if has_transactions { 24 } else { 6 };
    let kinds = [
        ("outages", 6, &mut process.outages),
        ("pauses", 5, &mut process.pauses),
        ("wipes", moves, &mut process.wipes),
        ("depositions", 4, &mut process.depositions),
        ("broken connections", 5, &mut process.hints),
        ("partitions", 3, &mut network.partitions),
        ("lost answers", 5, &mut network.lost_answers),
        ("stalls", 6, &mut disk.stalls),
        ("full disks", 8, &mut disk.full),
        ("failed flushes", 8, &mut disk.failed_flushes),
        ("damage", moves, &mut disk.damage),
        ("clock jumps", 10, &mut clock.jumps),
        ("resizes", moves, &mut administration.resizes),
    ];
    let mut is_any_enabled = false;
    for (name, cases, weight) in kinds {
        *weight = if picker.one_in(name, cases) { 30 } else { 0 };
        is_any_enabled |= *weight > 0;
    }
    process.crashes = if picker.one_in("crashes", 2) || !is_any_enabled { 30 } else { 0 };
    process.aimed_crashes = picker.pick("aimed crashes", &[0, 0, 0, 0, 0, 3]);
    network.loss = picker.pick("loss", &[0, 0, 0, 0, 0, 0, 0, 10]);
    network.late = (picker.pick("late segments", &[0, 0, 0, 50, 300]), picker.millis("lateness", &[5, 20]));
    // Where a flush takes longer than getting a timestamp, readers overtake writes.
    disk.latency = Duration::from_micros(picker.pick("flushes", &[300, 300, 5_000, 20_000]));
    clock.drift_ppm = picker.pick("drift", &[0, 0, 500, 50_000]);
    profile.late = (picker.pick("late jobs", &[0, 0, 50, 300]), picker.millis("job delay", &[1, 10, 40]));
    profile.late_reads =
        (picker.pick("late log reads", &[0, 0, 50, 300]), picker.millis("log read delay", &[10, 100, 500]));
    // No lease survives a clock that jumps.
    profile.leased_reads = if profile.clock.jumps == 0 { picker.pick("leases", &[0, 500]) } else { 0 };
}
