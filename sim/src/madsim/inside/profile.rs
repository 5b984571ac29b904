//! How a run of the whole program is set up: what is drawn for both engines, and what only a program
//! has.
//!
//! Some of the shared profile says nothing here:
//!
//! | left out | because |
//! |---|---|
//! | `limits`, `apply_batch`, `cache_bytes`, `segment_bytes` | a program has its own, which `bounds` shrinks |
//! | `snapshot_padding`, `failed_builds` | snapshots are those of a real store |
//! | `burst`, `reused_ids` | the client library asks for one thing at a time, and numbers requests itself |
//! | `duplication`, `replay`, `queue_max` | TCP delivers once, in order, and makes the sender wait |
//! | `administration`, but for `resizes` | the program hands over leaderships and compacts its logs itself |
//! | `wall` | a program reads no wall clock |
//! | `lease` | a program has its own; `leased_reads` says whether every second read may use it |
//! | `judged` | every history is |

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{FeatureLevel, NetworkTuning};
use madsim::{
    rand::{GlobalRng, Rng as _},
    task::NodeId,
};

use super::{availability::Trial, clients::now};
use crate::{
    choice::{Chooser, Topic},
    history::TrueTime,
    profile::{self, Scale, Setup},
};

/// An operation takes the processor a hundred times as long as in the world, so there are fewer.
const CLIENTS_MAX: u32 = 6;
const THINK_MIN: Duration = Duration::from_millis(100);
const TRANSACTIONS_LEVEL: u32 = 3;
const CATALOGUE_LEVEL: u32 = 4;
const SEARCH_LEVEL: u32 = 9;
const TRIAL_PARTITIONS: u32 = 8;
const DEFAULT_PARTITIONS: u32 = 64;

/// What a run is like.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    /// What both engines draw.
    pub(super) shared: profile::Profile,
    /// Whether all connections are encrypted.
    pub(super) tls: bool,
    /// How often the store is made durable.
    pub(super) persist_interval: Duration,
    /// What snapshots may take of the network; zero: all of it.
    pub(super) snapshot_bytes_per_second: u64,
    /// How long a node works on a request.
    pub(super) request_timeout: Duration,
    /// The seed of the program's internal bounds; zero for those of production.
    pub(super) bounds: u64,
    /// Whether there are clients that run transactions.
    pub(super) transactions: bool,
    /// Whether the nodes stand in three regions.
    pub(super) regions: bool,
    /// Whether the run counts the messages of statements.
    pub(super) scaling: bool,
    /// The availability trial that takes the place of drawn faults.
    pub(super) trial: Option<Trial>,
    /// The feature level that nodes can do until they are upgraded.
    pub(super) first_level: FeatureLevel,
}

impl Profile {
    /// Draws a profile.
    pub(super) fn draw(choices: &mut Chooser, setup: Setup) -> Self {
        let mut shared = profile::Profile::of(choices, setup);
        shared.clients = shared.clients.min(CLIENTS_MAX);
        shared.think = shared.think.max(THINK_MIN);
        // A program refuses to wait for less.
        shared.election = shared.election.max(3 * shared.heartbeat);
        let mut pick = |list: &[u64]| choices.one_of(Topic::Profile, 1, list);
        let tls = pick(&[0, 0, 1]) == 1;
        let persist_interval = Duration::from_millis(pick(&[2_000, 500, 10_000]));
        let snapshot_bytes_per_second = pick(&[0, 0, 1 << 20]);
        let is_shrunk = pick(&[0, 1, 1, 1, 1]) == 1 && setup.scale != Scale::Benchmark;
        Self {
            request_timeout: NetworkTuning::default().request_timeout,
            bounds: if is_shrunk { choices.below(Topic::Profile, 1, 1 << 32) } else { 0 },
            shared,
            tls,
            persist_interval,
            snapshot_bytes_per_second,
            transactions: false,
            regions: false,
            scaling: false,
            trial: None,
            first_level: FeatureLevel::CURRENT,
        }
    }

    /// Five nodes in three regions, where nothing breaks by chance.
    pub(super) fn of_regions() -> Self {
        let mut calm = Self::draw(&mut Chooser::calm(), Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (5, 4);
        Self { regions: true, ..calm }
    }

    /// So many nodes with default settings, where nothing breaks by chance.
    pub(super) fn of_scaling(nodes: u8) -> Self {
        let mut calm = Self::draw(&mut Chooser::calm(), Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (nodes.into(), DEFAULT_PARTITIONS);
        Self { scaling: true, ..calm }
    }

    /// The cluster of an availability trial, where nothing breaks by chance.
    pub(super) fn of_trial(trial: Trial) -> Self {
        let mut calm = Self::draw(&mut Chooser::calm(), Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (trial.scenario.nodes.into(), TRIAL_PARTITIONS);
        Self { tls: trial.draw("tls", &[false, false, false, true]), trial: Some(trial), ..calm }
    }

    /// The same with transactions, which take the place of most other clients.
    ///
    /// A transaction takes dozens of round trips, and under the worst conditions few commit. So most of these runs have a fast
    /// network, and some have only the faults that are aimed at transactions.
    pub(super) fn with_transactions(mut self, choices: &mut Chooser) -> Self {
        let mut pick = |list: &[u32]| choices.one_of(Topic::Profile, 3, list);
        let (shared, healthy) =
            (&mut self.shared, profile::Profile::of(&mut Chooser::calm(), Setup::default()));
        (shared.groups, shared.clients, shared.think) = (pick(&[2, 3, 2, 3, 4, 1]), 1, 3 * THINK_MIN);
        // An upgrade needs its time.
        if self.first_level == FeatureLevel::CURRENT {
            shared.chaos = Duration::from_secs(pick(&[12, 12, 20]).into());
        }
        let harshness = pick(&[0, 0, 1, 1, 2]);
        if harshness < 2 {
            (shared.network.loss, shared.network.late) = (healthy.network.loss, healthy.network.late);
            // Where a flush takes longer than getting a timestamp, readers overtake writes.
            shared.disk.latency = Duration::from_micros(pick(&[300, 15_000, 40_000]).into());
            shared.process.aimed_crashes = 0;
            shared.fault_every =
                shared.fault_every.max(Duration::from_secs(if harshness == 0 { 600 } else { 2 }));
        }
        Self {
            transactions: true,
            request_timeout: Duration::from_millis(pick(&[5000, 2500, 2500]).into()),
            ..self
        }
    }

    /// Whether the first feature level has constraints.
    pub(super) fn begins_with_catalogue(&self) -> bool {
        self.first_level.number() >= CATALOGUE_LEVEL
    }

    /// Whether the first feature level has search indexes.
    pub(super) fn begins_with_search(&self) -> bool {
        self.first_level.number() >= SEARCH_LEVEL
    }

    /// Whether the first feature level has transactions.
    pub(super) fn begins_with_transactions(&self) -> bool {
        self.first_level.number() >= TRANSACTIONS_LEVEL
    }

    /// How many nodes there are.
    pub(super) fn nodes(&self) -> u8 {
        small(self.shared.hosts)
    }

    /// How many clients.
    pub(super) fn clients(&self) -> u8 {
        small(self.shared.clients)
    }
}

fn small(number: u32) -> u8 {
    u8::try_from(number).expect("there are few of everything")
}

/// What the run is like now. Everybody asks here, so that all of it becomes calm at once.
#[derive(Clone, Debug)]
pub(super) struct Conditions {
    profile: Arc<Mutex<profile::Profile>>,
    /// Until when each node applies nothing.
    stalled_appliers: Arc<Mutex<BTreeMap<NodeId, TrueTime>>>,
}

impl Conditions {
    /// Calm ones: a cluster that comes about has no quorum to lose yet.
    pub(super) fn new(mut profile: profile::Profile) -> Self {
        profile.calm_down();
        Self { profile: Arc::new(Mutex::new(profile)), stalled_appliers: Arc::default() }
    }

    /// Keeps a node from applying entries, while it goes on replicating and voting.
    pub(super) fn stall_applier(&self, node: NodeId, until: TrueTime) {
        self.stalled_appliers.lock().unwrap_or_else(PoisonError::into_inner).insert(node, until);
    }

    /// How much longer that lasts.
    pub(super) fn applier_stall(&self, node: NodeId) -> Duration {
        let stalled = self.stalled_appliers.lock().unwrap_or_else(PoisonError::into_inner);
        Duration::from_nanos(stalled.get(&node).map_or(0, |until| until.saturating_sub(now())))
    }

    /// Asks for something.
    pub(super) fn ask<T>(&self, what: impl FnOnce(&mut profile::Profile) -> T) -> T {
        what(&mut self.profile.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// How long a thread of a program takes for a job.
    pub(super) fn job(&self, rng: &mut GlobalRng, thread: &str) -> Duration {
        let (late, flush) = self.ask(|profile| {
            // The thread that reads entries back for messages.
            let late = if thread == "snapshots" { profile.late_reads } else { profile.late };
            (late, (thread == "wal").then_some(profile.disk.latency))
        });
        let mut time = flush.map_or(Duration::ZERO, |longest| rng.gen_range(Duration::ZERO..=longest));
        if happens(rng, late.0) {
            time += rng.gen_range(Duration::ZERO..=late.1);
        }
        time
    }

    /// How much later than usual a segment arrives.
    pub(super) fn delay(&self, rng: &mut GlobalRng) -> Duration {
        let (loss, late) = self.ask(|profile| (profile.network.loss, profile.network.late));
        let mut delay = Duration::ZERO;
        if happens(rng, late.0) {
            delay += rng.gen_range(Duration::ZERO..=late.1);
        }
        delay + retransmission_delay(rng, loss)
    }

    /// Whether a message that replicates something is lost at a node with this failure rate.
    pub(super) fn fails_replication(&self, rng: &mut GlobalRng, failure_rate: f32) -> bool {
        let is_calm = self.ask(|profile| profile.network.failed_replication == 0);
        !is_calm && rng.gen_range(0.0..1.0) < failure_rate
    }
}

/// How long a sender waits before it sends a lost segment again, at first and at most.
const RESEND_AFTER: Duration = Duration::from_millis(200);
const RESEND_MAX: Duration = Duration::from_secs(3);

/// The delay of a segment on a link with this loss. TCP doubles its timeout with each retransmission.
pub(super) fn retransmission_delay(rng: &mut GlobalRng, loss_permille: u32) -> Duration {
    let (mut delay, mut timeout) = (Duration::ZERO, RESEND_AFTER);
    while timeout < RESEND_MAX && happens(rng, loss_permille) {
        delay += timeout;
        timeout *= 2;
    }
    delay
}

fn happens(rng: &mut GlobalRng, permille: u32) -> bool {
    permille > 0 && rng.gen_range(0..1_000) < permille
}
