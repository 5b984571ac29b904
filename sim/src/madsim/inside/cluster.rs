//! The cluster: production nodes, each on a simulated machine that can be killed and restarted.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{
    ClusterConfig, FeatureLevel, FullCopy, KotobaCluster, NodeId, RaftTuning, ReplicationConfig,
    ResourceLimits, Tuning, error::ClusterError, storage::graph_store::StoreError,
};
use madsim::{
    plugin::simulator, rand::Rng as _, runtime::Handle, task::NodeId as MachineId, time::TimeHandle,
};
use tokio::sync::{Notify, watch};

use super::{
    auditor::Auditor,
    certificates::{Certificates, tls_files},
    disk::{Disks, End},
    health::AlarmLog,
    host::Ears,
    profile::Profile,
    regions::Region,
    store::{AuditedStore, FileStore, StoreDamage},
    stream::Stream,
    transactions::leftovers::Stores,
    wire::Wires,
};
use crate::situations::Situation;

pub(super) const PORT: u16 = 7000;
/// The event of a disk that was replaced by an empty one.
const REPLACED: &str = "damaged-disk-replaced";
/// A node's data directory.
pub(super) const DATA: &str = "/data";
const SEGMENT_BYTES: u64 = 4 << 20;
const SHRUNK_SEGMENT_BYTES: u64 = 64 << 10;
/// How often a node's health and load are sampled. Shorter than the detector's tick, so that no verdict is missed.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
const WATCH_INTERVAL: Duration = Duration::from_millis(5);

/// All nodes of a run.
pub(super) struct Cluster {
    handle: Handle,
    nodes: Vec<Machine>,
    states: Mutex<Vec<State>>,
    /// Nodes that stay down.
    excluded: Mutex<BTreeSet<MachineId>>,
    faults: Mutex<Counts>,
    /// Counts of events other than faults.
    events: Mutex<Counts>,
    troubles: Troubles,
    upgraded: Upgraded,
    /// In runs with transactions.
    pub(super) stores: Stores,
    pub(super) alarms: AlarmLog,
    ears: Ears,
    auditor: Auditor,
    are_faults_over: watch::Sender<bool>,
}

/// How often each of several things happened.
type Counts = BTreeMap<&'static str, u64>;

/// Starts that failed: where and why.
type Troubles = Arc<Mutex<Vec<String>>>;

/// The numbers of the nodes that start as today's program.
type Upgraded = Arc<Mutex<BTreeSet<u8>>>;

/// A node's machine.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    /// The node's number, from 1.
    pub(super) number: u8,
    /// The simulator's number for the machine.
    pub(super) id: MachineId,
    /// Where the node listens.
    pub(super) address: SocketAddr,
    stop: Arc<Notify>,
    store_damage: PendingDamage,
    /// How many of its processes have ended.
    exits: Arc<Mutex<u64>>,
    forgets_peers: Arc<Mutex<bool>>,
    load: Arc<Mutex<Load>>,
}

/// The latest sample of a node's transactions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) transactions: usize,
    /// The memory that they have reserved.
    pub(super) bytes: usize,
    /// Commits that a conflict has aborted since the node started.
    pub(super) conflicts: u64,
}

/// What a node's next start finds in its store.
type PendingDamage = Arc<Mutex<Vec<StoreDamage>>>;

/// Sizes at which a node rotates, purges and reads its log all the time.
#[derive(Clone, Copy)]
pub(super) struct SmallStorage {
    segment_bytes: u64,
    cache_bytes: u64,
    keep_bytes: u64,
    flush_every: Option<u64>,
}

impl SmallStorage {
    fn draw(mut rng: Stream) -> Self {
        let mut pick = || rng.gen_range(0..4);
        Self {
            segment_bytes: [24, 28, 32, 32][pick()] << 10,
            cache_bytes: [1, 4 << 10, 1 << 20, 1 << 20][pick()],
            keep_bytes: [0, 0, 1 << 20, 1 << 20][pick()],
            flush_every: [None, Some(1), Some(3), Some(u64::MAX)][pick()],
        }
    }
}

/// Whether the nodes of a run have [`SmallStorage`].
pub(super) fn has_small_storage(profile: &Profile) -> bool {
    kotoba_db_cluster::bounds::are_shrunk() && !profile.transactions
}

impl Machine {
    pub(super) fn load(&self) -> Load {
        *lock(&self.load)
    }

    /// Damages the store of a stopped node.
    pub(super) fn damage_store(&self, damage: Vec<StoreDamage>) {
        *lock(&self.store_damage) = damage;
    }

    /// Has the node's next start name no peers.
    pub(super) fn forget_peers(&self) {
        *lock(&self.forgets_peers) = true;
    }

    pub(super) fn exits(&self) -> u64 {
        *lock(&self.exits)
    }

    /// What its node is called.
    pub(super) fn name(&self) -> String {
        format!("n{}", self.number)
    }
}

/// Whether a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Up,
    Paused,
    Down,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cluster {
    /// Starts all nodes.
    pub(super) fn start(
        profile: &Profile,
        handle: Handle,
        (ears, auditor): (Ears, Auditor),
        certificates: &Certificates,
    ) -> Arc<Self> {
        let (troubles, upgraded, stores) = (Troubles::default(), Upgraded::default(), Stores::default());
        let addresses: Vec<SocketAddr> = (1..=profile.nodes()).map(address).collect();
        let alarms = AlarmLog::default();
        if has_small_storage(profile) {
            auditor.audit_logs();
        }
        let mut nodes = Vec::new();
        for (number, &address) in (1..).zip(&addresses) {
            let stop = Arc::new(Notify::new());
            let (store_damage, forgets_peers, load) =
                (PendingDamage::default(), Arc::default(), Arc::default());
            let settings = Stream::named(&format!("settings of node {number}"));
            let plan = Plan {
                store_damage: Arc::clone(&store_damage),
                forgets_peers: Arc::clone(&forgets_peers),
                load: Arc::clone(&load),
                small: has_small_storage(profile).then(|| SmallStorage::draw(settings.clone())),
                settings,
                auditor: auditor.clone(),
                stop: Arc::clone(&stop),
                number,
                address,
                peers: addresses.iter().filter(|other| **other != address).map(ToString::to_string).collect(),
                profile: profile.clone(),
                troubles: Arc::clone(&troubles),
                upgraded: Arc::clone(&upgraded),
                stores: stores.clone(),
                alarms: alarms.clone(),
            };
            let machine =
                handle.create_node().name(format!("n{number}")).init(move || live(plan.clone())).build();
            simulator::<Wires>().attach(machine.id(), address.ip());
            certificates.put_on(machine.id());
            nodes.push(Machine {
                number,
                id: machine.id(),
                address,
                stop,
                store_damage,
                exits: Arc::default(),
                forgets_peers,
                load,
            });
        }
        let states = Mutex::new(vec![State::Up; nodes.len()]);
        Arc::new(Self {
            handle,
            nodes,
            states,
            excluded: Mutex::default(),
            faults: Mutex::default(),
            events: Mutex::default(),
            troubles,
            upgraded,
            stores,
            alarms,
            ears,
            auditor,
            are_faults_over: watch::Sender::new(false),
        })
    }

    /// The machines.
    pub(super) fn nodes(&self) -> &[Machine] {
        &self.nodes
    }

    /// A client's machine.
    pub(super) fn client_machine(
        &self,
        number: u8,
        certificates: &Certificates,
    ) -> madsim::runtime::NodeHandle {
        let machine = self.handle.create_node().name(format!("c{number}")).build();
        simulator::<Wires>().attach(machine.id(), client_ip(number));
        certificates.put_on(machine.id());
        machine
    }

    /// Records a fault.
    pub(super) fn fault(&self, class: &'static str, what: &str) {
        *lock(&self.faults).entry(class).or_default() += 1;
        self.tell(class, what);
    }

    /// Waits for the end of one fault, which comes early if all faults end.
    pub(super) async fn await_fault_end(&self, duration: Duration) {
        let mut are_over = self.are_faults_over.subscribe();
        drop(madsim::time::timeout(duration, are_over.wait_for(|are_over| *are_over)).await);
    }

    /// Ends every fault now, as it would have ended later.
    pub(super) async fn end_faults(&self) {
        self.nodes.iter().for_each(|machine| simulator::<Disks>().heal(machine.id));
        self.are_faults_over.send_replace(true);
        madsim::time::sleep(2 * WATCH_INTERVAL).await;
        // A node stops at a failed flush, and needs its operator.
        for machine in self.nodes.iter().filter(|machine| simulator::<Disks>().has_failed_sync(machine.id)) {
            self.resume(machine);
            self.kill(machine, End::Killed);
        }
    }

    /// Records an event that is not a fault.
    pub(super) fn note(&self, class: &'static str, what: &str) {
        *lock(&self.events).entry(class).or_default() += 1;
        self.tell(class, what);
    }

    /// Adds event counts that were kept elsewhere.
    pub(super) fn count(&self, counts: Counts) {
        lock(&self.events).extend(counts);
    }

    /// Adds a change of phase to the trace, without counting it.
    pub(super) fn tell(&self, class: &'static str, what: &str) {
        self.ears.hear(TimeHandle::current().elapsed(), "run", class, what.as_bytes());
        tracing::info!(target: "kotoba_sim", "{:?} {class}: {what}", TimeHandle::current().elapsed());
    }

    /// The count of an event that is not a fault.
    pub(super) fn count_of(&self, class: &'static str) -> u64 {
        lock(&self.events).get(class).copied().unwrap_or_default()
    }

    /// The counts of faults.
    pub(super) fn faults(&self) -> Counts {
        lock(&self.faults).clone()
    }

    /// The counts of other events.
    pub(super) fn events(&self) -> Counts {
        lock(&self.events).clone()
    }

    /// Starts that failed so far.
    pub(super) fn troubles(&self) -> Vec<String> {
        lock(&self.troubles).clone()
    }

    /// The data directory of a node that was killed is lost.
    pub(super) fn wipe(&self, machine: &Machine) {
        simulator::<Disks>().wipe(machine.id, Path::new(DATA));
        self.auditor.wiped(machine.id);
    }

    /// Makes a node support the highest feature level from its next start.
    pub(super) fn upgrade(&self, machine: &Machine) {
        self.note("nodes-upgraded", &machine.name());
        lock(&self.upgraded).insert(machine.number);
    }

    /// Whether a node ever lost everything it had.
    pub(super) fn has_lost_disks(&self) -> bool {
        self.count_of(REPLACED) > 0 || lock(&self.faults).contains_key(Situation::Wiped.name())
    }

    /// Only these nodes live on; the others stay down.
    pub(super) fn leave_only(&self, core: &[MachineId]) {
        for machine in self.nodes.iter().filter(|machine| !core.contains(&machine.id)) {
            lock(&self.excluded).insert(machine.id);
            if self.state(machine) != State::Down {
                self.resume(machine);
                self.kill(machine, End::PowerLost);
            }
        }
    }

    /// Whether a node's disk was damaged and has not been replaced.
    pub(super) fn is_damaged(&self, machine: &Machine) -> bool {
        self.auditor.is_damaged(machine.id)
    }

    /// Damages a node's log; `pick` chooses where. Returns whether there was something to damage.
    pub(super) fn damage(&self, machine: &Machine, pick: impl FnMut(u64) -> u64) -> bool {
        let Some(what) = simulator::<Disks>().damage(machine.id, pick) else { return false };
        self.auditor.damaged(machine.id);
        self.fault(Situation::Damaged.name(), &format!("n{}: {what}", machine.number));
        true
    }

    fn set(&self, machine: &Machine, state: State) {
        lock(&self.states)[usize::from(machine.number) - 1] = state;
    }

    fn state(&self, machine: &Machine) -> State {
        lock(&self.states)[usize::from(machine.number) - 1]
    }

    /// Whether a node runs.
    pub(super) fn is_up(&self, machine: &Machine) -> bool {
        self.state(machine) == State::Up
    }

    /// Kills a node.
    pub(super) fn kill(&self, machine: &Machine, end: End) {
        self.set(machine, State::Down);
        *lock(&machine.exits) += 1;
        self.handle.kill(machine.id);
        self.auditor.killed(machine.id);
        simulator::<Disks>().end(machine.id, end);
        simulator::<Wires>().end(machine.id, end == End::PowerLost);
    }

    /// Asks a node to stop gracefully. [`Self::supervise`] restarts it once it has.
    pub(super) fn stop(&self, machine: &Machine) {
        self.note("graceful-stops", &machine.name());
        machine.stop.notify_one();
    }

    /// Starts a node that was killed.
    pub(super) fn restart(&self, machine: &Machine) {
        if self.state(machine) != State::Down || lock(&self.excluded).contains(&machine.id) {
            return;
        }
        self.set(machine, State::Up);
        simulator::<Wires>().begin(machine.id);
        self.handle.restart(machine.id);
    }

    /// Pauses a node.
    pub(super) fn pause(&self, machine: &Machine) {
        self.set(machine, State::Paused);
        self.handle.pause(machine.id);
    }

    /// Resumes a paused node.
    pub(super) fn resume(&self, machine: &Machine) {
        if self.state(machine) == State::Paused {
            self.set(machine, State::Up);
            self.handle.resume(machine.id);
        }
    }

    /// Supervises the machines forever. It kills those that crashed inside a disk operation, and restarts processes that exited by
    /// themselves.
    pub(super) async fn supervise(self: Arc<Self>) {
        loop {
            for machine in &self.nodes {
                if self.state(machine) == State::Down {
                    continue;
                }
                if self.auditor.is_harmed(machine.id) {
                    self.replace(machine, "some of its log is lost");
                } else if simulator::<Disks>().has_halted(machine.id) {
                    self.note("crashed-in-disk-operation", &format!("n{}", machine.number));
                    self.resume(machine);
                    self.kill(machine, End::PowerLost);
                    self.later(machine, Duration::from_millis(200));
                } else if self.is_up(machine) && self.handle.is_exit(machine.id) {
                    self.note("process-ended", &format!("n{}", machine.number));
                    if self.is_damaged(machine) || self.auditor.has_discarded_all(machine.id) {
                        self.replace(machine, "it does not start");
                    } else {
                        self.kill(machine, End::Killed);
                        self.later(machine, Duration::from_secs(1));
                    }
                }
            }
            madsim::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// An operator replaces the damaged disk of a node by an empty one.
    fn replace(self: &Arc<Self>, machine: &Machine, why: &str) {
        self.note(REPLACED, &format!("n{}: {why}", machine.number));
        self.resume(machine);
        self.kill(machine, End::PowerLost);
        self.wipe(machine);
        self.later(machine, Duration::from_millis(500));
    }

    fn later(self: &Arc<Self>, machine: &Machine, pause: Duration) {
        let (cluster, machine) = (Arc::clone(self), machine.clone());
        madsim::task::spawn(async move {
            madsim::time::sleep(pause).await;
            cluster.restart(&machine);
        });
    }

    /// Heals all faults, and starts all nodes.
    pub(super) fn heal(&self) {
        lock(&self.excluded).clear();
        self.reconnect();
    }

    /// The same, except for the excluded nodes.
    pub(super) fn reconnect(&self) {
        simulator::<Wires>().heal();
        for machine in &self.nodes {
            simulator::<Disks>().heal(machine.id);
            self.resume(machine);
            self.restart(machine);
        }
    }
}

/// Where a client is.
pub(super) fn client_ip(number: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 1, number))
}

/// Where a node listens.
pub(super) fn address(number: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)), PORT)
}

/// What a node is started with.
#[derive(Clone)]
struct Plan {
    load: Arc<Mutex<Load>>,
    forgets_peers: Arc<Mutex<bool>>,
    store_damage: PendingDamage,
    small: Option<SmallStorage>,
    settings: Stream,
    auditor: Auditor,
    number: u8,
    address: SocketAddr,
    peers: Vec<String>,
    profile: Profile,
    troubles: Troubles,
    upgraded: Upgraded,
    stores: Stores,
    alarms: AlarmLog,
    stop: Arc<Notify>,
}

/// Runs one incarnation of a node.
async fn live(plan: Plan) {
    let ended = match start(&plan).await {
        Ok((mut node, _shown)) => {
            tokio::select! {
                biased;
                () = node.until_ended() => {}
                () = plan.stop.notified() => {}
                () = sample(&plan, &node) => {}
            }
            node.stop().await
        }
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::info!(target: "kotoba_sim", "n{} ended: {error}", plan.number);
        let at = TimeHandle::current().elapsed();
        lock(&plan.troubles).push(format!("at {at:?}, n{}: {error}", plan.number));
    }
}

/// Samples a node for as long as it runs.
async fn sample(plan: &Plan, node: &KotobaCluster) {
    loop {
        plan.alarms.record(plan.number, &node.health_problems());
        let (held, conflicts) = node.load().unwrap_or_default();
        *lock(&plan.load) = Load { transactions: held.transactions, bytes: held.bytes, conflicts };
        madsim::time::sleep(SAMPLE_INTERVAL).await;
    }
}

pub(super) fn open_store() -> Result<FileStore, StoreError> {
    FileStore::open(&Path::new(DATA).join("graph"))
}

async fn start(plan: &Plan) -> Result<(KotobaCluster, Option<Arc<FileStore>>), ClusterError> {
    let partition_count = usize::try_from(plan.profile.shared.groups).expect("few");
    let failure_rate = plan.profile.shared.network.failure_rate();
    let is_upgraded = lock(&plan.upgraded).contains(&plan.number);
    let peers = if std::mem::take(&mut *lock(&plan.forgets_peers)) { Vec::new() } else { plan.peers.clone() };
    let mut builder = KotobaCluster::builder(NodeId(format!("n{}", plan.number)))
        .max_feature_level(if is_upgraded { FeatureLevel::CURRENT } else { plan.profile.first_level })
        .config(ClusterConfig { partition_count, ..ClusterConfig::default() })
        .replication(ReplicationConfig { failure_rate, ..ReplicationConfig::default() })
        .tuning(tuning(&plan.profile, plan.number, plan.small))
        .data_dir(DATA)
        .insecure()
        .peers(peers);
    if plan.profile.regions {
        builder = builder.zone(format!("{:?}", Region::of_node(plan.number)));
    }
    if let Some(delay) = plan.profile.trial.and_then(|trial| trial.rebuild_delay()) {
        builder = builder.rebuild_after(Some(delay));
    }
    if plan.profile.transactions && kotoba_db_cluster::bounds::are_shrunk() {
        // Every restart may switch the mode.
        let mut limits = ResourceLimits::default();
        limits.full_copy = [FullCopy::Auto, FullCopy::Always, FullCopy::Always, FullCopy::Never]
            [plan.settings.clone().gen_range(0..4)];
        builder = builder.limits(limits);
    }
    if plan.profile.swarm.has(super::swarm::Feature::Archive) {
        builder = builder.archive(super::object_store::config());
    }
    if plan.profile.tls {
        builder = builder.tls(tls_files());
    }
    let mut node = builder.build().await?;
    let store = open_store().and_then(|store| {
        lock(&plan.store_damage).iter().try_for_each(|damage| damage.inflict(&store))?;
        lock(&plan.store_damage).clear();
        Ok(store)
    });
    let store = store.map_err(|error| ClusterError::Unavailable(error.to_string()))?;
    let shown = plan.profile.transactions.then(|| plan.stores.show(format!("n{}", plan.number), &store));
    let flush_every = plan.small.and_then(|small| small.flush_every);
    node.add_database(AuditedStore::new(store, plan.auditor.clone(), &plan.profile, flush_every)).await?;
    node.start(plan.address).await?;
    Ok((node, shown))
}

pub(super) fn tuning(profile: &Profile, node: u8, small: Option<SmallStorage>) -> Tuning {
    if profile.trial.is_some() || profile.scaling {
        let mut defaults = Tuning::default();
        defaults.log.segment_bytes = SEGMENT_BYTES;
        return defaults;
    }
    let shared = &profile.shared;
    let has_election_delay = node % 2 == 1;
    let mut tuning = Tuning {
        raft: RaftTuning {
            heartbeat_interval: shared.heartbeat,
            election_timeout: shared.election,
            keep_bytes: shared.retained_bytes,
            hibernation: shared.hibernation.unwrap_or_default(),
            election_delay: if has_election_delay {
                shared.election_delay.min(shared.election)
            } else {
                Duration::ZERO
            },
            ..RaftTuning::default()
        },
        ..Tuning::default()
    };
    if profile.regions {
        tuning.raft = Region::of_node(node).tuning();
    }
    tuning.log.segment_bytes = if profile.bounds == 0 { SEGMENT_BYTES } else { SHRUNK_SEGMENT_BYTES };
    if let Some(small) = small {
        tuning.log.segment_bytes = small.segment_bytes;
        tuning.log.disk_budget_bytes = 4 * small.segment_bytes;
        tuning.log.cache_bytes = small.cache_bytes;
        tuning.raft.keep_bytes = tuning.raft.keep_bytes.max(small.keep_bytes);
    }
    tuning.network.request_timeout = profile.request_timeout;
    tuning.store.persist_interval = profile.persist_interval;
    tuning.network.snapshot_bytes_per_second = profile.snapshot_bytes_per_second;
    tuning
}
