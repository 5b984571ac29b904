//! How a run of the whole program is set up.
//!
//! It uses the fast engine's profile for the size of the cluster, its timing and the kinds of faults. [`swarm`] draws those that
//! apply to a program.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{FeatureLevel, NetworkTuning};
use madsim::{rand::Rng as _, task::NodeId};

use super::{
    availability::Trial,
    clients::now,
    run::Nodes,
    stream::Stream,
    swarm::{self, Feature, Picker, Swarm},
};
use crate::{
    choice::Chooser,
    history::TrueTime,
    profile::{self, Scale, Setup},
};

const TRIAL_PARTITIONS: u32 = 8;
const DEFAULT_PARTITIONS: u32 = 64;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    /// What both engines draw.
    pub(super) shared: profile::Profile,
    pub(super) swarm: Swarm,
    /// Whether all connections are encrypted.
    pub(super) tls: bool,
    /// How often the store is made durable.
    pub(super) persist_interval: Duration,
    /// The bandwidth limit for snapshots. Zero means unlimited.
    pub(super) snapshot_bytes_per_second: u64,
    /// How long a node works on a request.
    pub(super) request_timeout: Duration,
    /// The seed of the program's internal bounds; zero for those of production.
    pub(super) bounds: u64,
    /// Whether there are clients that run transactions.
    pub(super) transactions: bool,
    /// Whether the nodes are in three regions.
    pub(super) regions: bool,
    /// Whether the run counts the messages of statements.
    pub(super) scaling: bool,
    /// The availability trial that takes the place of drawn faults.
    pub(super) trial: Option<Trial>,
    /// Databases are created, copied and dropped.
    pub(super) databases: bool,
    /// The count that a repartitioning alternates with.
    pub(super) other_partitions: u32,
    /// The feature level that nodes support until they are upgraded.
    pub(super) first_level: FeatureLevel,
}

impl Profile {
    /// Production's bounds and deadlines, and no faults.
    fn healthy(setup: Setup) -> Self {
        Self {
            shared: profile::Profile::of(&mut Chooser::calm(), setup),
            swarm: Swarm::default(),
            tls: false,
            persist_interval: Duration::from_secs(2),
            snapshot_bytes_per_second: 0,
            request_timeout: NetworkTuning::default().request_timeout,
            bounds: 0,
            transactions: false,
            regions: false,
            scaling: false,
            trial: None,
            databases: false,
            other_partitions: 0,
            first_level: FeatureLevel::CURRENT,
        }
    }

    /// Draws a run with faults. Its timeouts are short, because an idle second costs as much as ten commits.
    pub(super) fn draw(choices: &mut Chooser, setup: Setup, nodes: Nodes, transactions: bool) -> Self {
        let (mut profile, picker) = (Self::healthy(setup), &mut Picker(choices));
        (profile.transactions, profile.databases) = (transactions, nodes.has_databases);
        profile.swarm = Swarm::draw(picker, transactions, nodes, setup.scale);
        let shared = &mut profile.shared;
        swarm::draw_faults(picker, shared, transactions);
        shared.election = picker.millis("election", &[200, 200, 300]);
        shared.heartbeat = shared.election / 3;
        shared.hibernation = Some(picker.millis("hibernation", &[0, 1_000, 10_000]));
        shared.election_delay = picker.millis("hesitation", &[0, 0, 0, 200]);
        shared.retained_bytes = picker.pick("retained bytes", &[1 << 20, 0, 0, 300, 10_000]);
        shared.clients = if transactions { 1 } else { picker.pick("clients", &[4, 2, 6]) };
        shared.think = picker.millis("think", &[10, 30]);
        shared.patience = (picker.millis("attempt", &[500, 200, 1_500]), picker.pick("attempts", &[4, 2, 1]));
        if setup.scale != Scale::Benchmark {
            shared.hosts = if nodes.only_one { 1 } else { picker.pick("nodes", &[3, 3, 3, 3, 3, 2, 4, 5]) };
            if nodes.has_databases && !nodes.only_one {
                // From four on, a node lacks some databases' replicas.
                shared.hosts = picker.pick("nodes with databases", &[4, 3, 4, 5, 2]);
            }
            shared.groups = picker.pick("partitions", &[2, 2, 3, 1, 2, 3, 4]);
            if profile.swarm.has(Feature::FiniteDisks) {
                (shared.hosts, shared.groups) = (shared.hosts.max(4), shared.groups + 2);
                // The atlas cannot tell which disks may be lost while replicas move.
                (shared.process.wipes, shared.disk.damage) = (0, 0);
            }
            if profile.swarm.has(Feature::StorageDrills) || !picker.one_in("production bounds", 8) {
                // Readers and cleanups wait for the locks of every dead coordinator.
                let is_quick = |bounds: &u64| lock_timeout(*bounds) <= Duration::from_millis(500);
                profile.bounds = (1 + picker.below("bounds", 1 << 32)..).find(is_quick).expect("most are");
            }
        }
        if profile.swarm.has(Feature::Repartitioning) {
            profile.other_partitions =
                1 + (profile.shared.groups + picker.pick("other partitions", &[0, 1, 2])) % 4;
        }
        profile.tls = picker.one_in("tls", 10);
        profile.persist_interval = picker.millis("persist interval", &[500, 100, 2_000, 10_000]);
        profile.snapshot_bytes_per_second = picker.pick("snapshot rate", &[0, 0, 1 << 20]);
        if !profile.swarm.has(Feature::HealthyRound) && !profile.swarm.has(Feature::StorageDrills) {
            profile.request_timeout = picker.millis("deadline", &[700, 700, 1_200, 2_500]);
        }
        if nodes.to_be_upgraded {
            profile.first_level = FeatureLevel::OLDEST_SERVED;
        }
        profile
    }

    /// Five nodes in three regions, without random faults.
    pub(super) fn of_regions() -> Self {
        let mut calm = Self::healthy(Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (5, 4);
        Self { regions: true, ..calm }
    }

    /// This many nodes with default settings, without random faults.
    pub(super) fn of_scaling(nodes: u8) -> Self {
        let mut calm = Self::healthy(Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (nodes.into(), DEFAULT_PARTITIONS);
        Self { scaling: true, ..calm }
    }

    /// The cluster of an availability trial, without random faults.
    pub(super) fn of_trial(trial: Trial) -> Self {
        let mut calm = Self::healthy(Setup::default());
        (calm.shared.hosts, calm.shared.groups) = (trial.scenario.nodes.into(), TRIAL_PARTITIONS);
        Self { tls: trial.draw("tls", &[false, false, false, true]), trial: Some(trial), ..calm }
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

/// The nodes' lock timeout under a seed of bounds.
pub(super) fn lock_timeout(bounds: u64) -> Duration {
    // As in `session`. A bound depends on its constant's name.
    const LOCK_TIMEOUT_MS: u64 = 3_000;
    let _bounds = kotoba_db_cluster::bounds::shrink(bounds);
    Duration::from_millis(kotoba_base::bound!(LOCK_TIMEOUT_MS, 250))
}

fn small(number: u32) -> u8 {
    u8::try_from(number).expect("there are few of everything")
}

/// The current fault conditions. They are shared, so that all faults can end at once.
#[derive(Clone, Debug)]
pub(super) struct Conditions {
    profile: Arc<Mutex<profile::Profile>>,
    /// Until when each node applies nothing.
    stalled_appliers: Arc<Mutex<BTreeMap<NodeId, TrueTime>>>,
    /// The extra time of each job, by node and thread.
    slow_threads: Arc<Mutex<BTreeMap<(NodeId, &'static str), Duration>>>,
}

impl Conditions {
    /// Starts without faults, since a cluster that is still forming has no quorum to spare.
    pub(super) fn new(mut profile: profile::Profile) -> Self {
        profile.disable_faults();
        Self {
            profile: Arc::new(Mutex::new(profile)),
            stalled_appliers: Arc::default(),
            slow_threads: Arc::default(),
        }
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

    /// Delays each job of a node's thread, also after restarts. Zero ends that.
    pub(super) fn slow_down(&self, node: NodeId, thread: &'static str, delay: Duration) {
        self.slow_threads.lock().unwrap_or_else(PoisonError::into_inner).insert((node, thread), delay);
    }

    /// The delay of [`slow_down`](Self::slow_down).
    pub(super) fn slowdown(&self, node: NodeId, thread: &'static str) -> Duration {
        let slow = self.slow_threads.lock().unwrap_or_else(PoisonError::into_inner);
        slow.get(&(node, thread)).copied().unwrap_or_default()
    }

    /// Accesses the current profile.
    pub(super) fn ask<T>(&self, what: impl FnOnce(&mut profile::Profile) -> T) -> T {
        what(&mut self.profile.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// How long a thread of a program takes for a job.
    pub(super) fn job(&self, rng: &mut Stream, thread: &str) -> Duration {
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
    pub(super) fn delay(&self, rng: &mut Stream) -> Duration {
        let (loss, late) = self.ask(|profile| (profile.network.loss, profile.network.late));
        let mut delay = Duration::ZERO;
        if happens(rng, late.0) {
            delay += rng.gen_range(Duration::ZERO..=late.1);
        }
        delay + retransmission_delay(rng, loss)
    }

    /// Whether a message that replicates something is lost at a node with this failure rate.
    pub(super) fn fails_replication(&self, rng: &mut Stream, failure_rate: f32) -> bool {
        let is_calm = self.ask(|profile| profile.network.failed_replication == 0);
        !is_calm && rng.gen_range(0.0..1.0) < failure_rate
    }
}

/// How long a sender waits before it sends a lost segment again, at first and at most.
const RESEND_AFTER: Duration = Duration::from_millis(200);
const RESEND_MAX: Duration = Duration::from_secs(3);

/// The delay of a segment on a link with this loss. TCP doubles its timeout with each retransmission.
pub(super) fn retransmission_delay(rng: &mut Stream, loss_permille: u32) -> Duration {
    let (mut delay, mut timeout) = (Duration::ZERO, RESEND_AFTER);
    while timeout < RESEND_MAX && happens(rng, loss_permille) {
        delay += timeout;
        timeout *= 2;
    }
    delay
}

fn happens(rng: &mut Stream, permille: u32) -> bool {
    permille > 0 && rng.gen_range(0..1_000) < permille
}
