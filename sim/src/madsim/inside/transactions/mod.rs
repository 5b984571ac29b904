//! Clients that run generated Cypher, single operations and schema changes on one small graph.
//!
//! [`worker`] runs them and writes the [`journal`], [`timestamps`] records what the database committed, and
//! [`crate::serial`] replays the result. [`failpoints`] holds tasks at the steps of the protocol, and [`strikes`]
//! aims faults at them. [`consumer`] follows the change feed and reads the past, and [`history`] changes it.
//! In some runs the workers are [`tenants`] instead.

mod consumer;
mod contention;
mod convert;
mod failpoints;
mod history;
mod journal;
pub(super) mod leftovers;
mod schema;
mod singles;
mod strikes;
mod tenants;
mod timestamps;
mod worker;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{
    QueryOptions,
    client::{Client, ClientOptions},
    placement::PartitionId,
    probe,
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    task::{JoinHandle, NodeId},
    time::sleep,
};

use self::{
    failpoints::{Failpoints, Injection},
    journal::{Journal, Phase},
    tenants::Tenants,
    worker::Worker,
};
use super::{
    auditor::Auditor,
    clients::{self, now},
    cluster::Cluster,
    profile::{Profile, lock_timeout},
    scenario::Run,
    swarm::Feature,
    verdict,
    wire::Wires,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    serial::{history::Action, replay},
};

/// The first worker's number, above those of other clients.
const FIRST_WORKER: u8 = 101;
/// Operations of each worker in a round without faults.
const HEALTHY_OPERATIONS: u32 = 6;
/// Operations of one worker alone, at the end.
const SOLO_OPERATIONS: u32 = 1;
/// Commits whose coordinators stop for good.
const ABANDONED: usize = 6;
/// Long enough for a commit without faults.
const IMPATIENCE: Duration = Duration::from_millis(200);
/// The longest time until a leader begins to clean up, beside the lock timeout.
const CLEANUP_DELAY: Duration = Duration::from_secs(1);
/// Transactions that a core must commit.
const COMMITS_MIN: u64 = 2;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The transactional workload of a run.
pub(super) struct Workload {
    workers: Vec<(NodeHandle, Worker)>,
    tasks: Vec<JoinHandle<()>>,
    journal: Arc<Mutex<Journal>>,
    failpoints: Arc<Failpoints>,
    tenants: Option<Tenants>,
}

impl Workload {
    /// Prepares the graph, and starts the workers, which wait for load.
    ///
    /// # Errors
    /// The first violation before the faults.
    pub(super) async fn start(
        cluster: &Arc<Cluster>,
        auditor: &Auditor,
        run: &Run,
    ) -> Result<Self, Violation> {
        let failpoints = Failpoints::start(cluster, auditor, run);
        probe::install(Arc::<Failpoints>::clone(&failpoints));
        let mut workload = Self {
            workers: Vec::new(),
            tasks: Vec::new(),
            journal: Arc::default(),
            failpoints,
            tenants: None,
        };
        let (swarm, nodes) = (&run.profile.swarm, cluster.nodes());
        let first = run.random.below(Topic::Asked, 0, nodes.len() as u64) as usize;
        for (at, number) in (FIRST_WORKER..FIRST_WORKER + swarm.workers).enumerate() {
            let mut addresses: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
            addresses.rotate_left((first + at % swarm.coordinators) % nodes.len());
            let options = ClientOptions {
                client_id: Some(format!("worker-{number}")),
                ..clients::options(&run.profile)
            };
            let machine = cluster.client_machine(number, &run.certificates);
            let client =
                machine.spawn(Client::connect(addresses, options)).await.expect("nobody kills a client");
            let client = client.expect("addresses and certificates are good");
            workload.workers.push((machine, Worker::new(number, client, run, &workload.journal)));
        }
        if swarm.has(Feature::Tenants) {
            workload.tenants =
                Some(Tenants::start(&workload.workers, &workload.failpoints, &run.load).await?);
            workload.enter(Phase::Faults, Injection::Faults);
            return Ok(workload);
        }
        if swarm.has(Feature::Constraints) {
            // On the empty graph, creation succeeds.
            workload.spawn(1, |worker| async move {
                schema::change(&worker, worker.begin_turn().generator.schema_constraint()).await;
            });
            workload.join().await;
        }
        if swarm.has(Feature::Searches) {
            workload.spawn(1, |worker| async move { schema::create_search_indexes(&worker).await });
            workload.join().await;
        }
        if swarm.has(Feature::HealthyRound) {
            workload.spawn(swarm.workers.into(), |worker| worker.work_for(HEALTHY_OPERATIONS));
            workload.join().await;
            let workers = Arc::<[_]>::from_iter(workload.workers.iter().map(|(_, worker)| worker.clone()));
            workload.spawn(1, |_| contention::check(Arc::clone(&workers)));
            workload.join().await;
            workload.replay()?;
        }
        workload.enter(Phase::Faults, Injection::Faults);
        workload.spawn(swarm.workers.into(), |worker| worker.work(run.load.clone()));
        if swarm.has(Feature::ChangeFeed) {
            workload.spawn(1, consumer::run);
        }
        Ok(workload)
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(&mut self, tasks: usize, task: impl Fn(Worker) -> F) {
        let workers = self.workers.iter().cycle().take(tasks);
        self.tasks.extend(workers.map(|(machine, worker)| machine.spawn(task(worker.clone()))));
    }

    async fn join(&mut self) {
        for task in self.tasks.drain(..) {
            task.await.expect("nobody kills a client");
        }
    }

    fn enter(&self, phase: Phase, injection: Injection) {
        let mut journal = lock(&self.journal);
        (journal.phase, journal.phase_began) = (phase, now());
        self.failpoints.inject(injection);
    }

    fn first(&self) -> &Worker {
        &self.workers[0].1
    }

    /// Returns the number of committed writes.
    fn replay(&self) -> Result<u64, Violation> {
        let history = lock(&self.journal).history(&lock(&self.failpoints.timestamps))?;
        replay::check(&history)?;
        let actions = history.operations.iter().map(|operation| &operation.action);
        Ok(actions.filter(|action| matches!(action, Action::Commit(_) | Action::Single(..))).count() as u64)
    }

    /// Begins some rounds with a pause in the writes. Returns whether this is one.
    pub(super) async fn read_quiet_graph(&self) -> bool {
        let (machine, worker) = &self.workers[0];
        let is_quiet =
            worker.profile.swarm.has(Feature::ReadOnlyRounds) && worker.random.below(Topic::Fault, 1, 3) > 0;
        if is_quiet {
            machine.spawn(worker.clone().read_quiet_graph()).await.expect("nobody kills a client");
        }
        is_quiet
    }

    /// Returns whether the round's fault is aimed at a step.
    pub(super) fn begin_round(&self) -> bool {
        self.failpoints.begin_round()
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = NodeId> {
        self.workers.iter().map(|(machine, _)| machine.id())
    }

    /// Ends the aimed faults.
    pub(super) async fn end_faults(&self) {
        self.failpoints.await_holds().await;
        self.enter(Phase::Recovery, Injection::Nothing);
    }

    /// Workers write from now on, until enough has committed.
    pub(super) fn saturate(&self) {
        lock(&self.journal).commits_owed = COMMITS_MIN;
    }

    /// Whether it has.
    ///
    /// # Errors
    /// If commits are missing.
    pub(super) fn is_served(&self) -> Verdict {
        let journal = lock(&self.journal);
        if journal.commits_owed == 0 {
            return Ok(());
        }
        let why = journal.last_error.as_ref().map(ToString::to_string).unwrap_or_default();
        Err(Violation::new(Check::Liveness, format!("a core commits too few transactions: {why}")))
    }

    /// Lets each worker finish its operation.
    pub(super) async fn stop(&mut self) {
        self.enter(Phase::Stopped, Injection::Nothing);
        self.join().await;
    }

    /// Checks a healed cluster and the whole history, on the machine of `observer`. Returns the situations that were met.
    ///
    /// # Errors
    /// The first violation.
    pub(super) async fn check(
        mut self,
        cluster: &Arc<Cluster>,
        auditor: &Auditor,
        observer: &Client,
    ) -> Result<BTreeMap<&'static str, u64>, Violation> {
        match self.tenants.take() {
            Some(tenants) => {
                let erased = tenants.finish(auditor).await?;
                leftovers::are_removed(observer, cluster, None).await?;
                erased.are_gone(cluster)?;
            }
            None => self.check_shared_graph(cluster, observer).await?,
        }
        Ok(std::mem::take(&mut lock(&self.journal).situations))
    }

    async fn check_shared_graph(&mut self, cluster: &Arc<Cluster>, observer: &Client) -> Verdict {
        if self.first().profile.swarm.has(Feature::AbandonedCommits) {
            self.abandon_commits(cluster, observer).await?;
        }
        leftovers::are_removed(observer, cluster, None).await?;
        self.failpoints.inject(Injection::Nothing);
        self.spawn(1, |worker| async move { schema::settle(&worker).await });
        self.join().await;
        self.enter(Phase::Solo, Injection::Nothing);
        self.spawn(1, |worker| worker.work_for(SOLO_OPERATIONS));
        self.join().await;
        // Each coordinator has its own projection, indexes and caches.
        let Profile { swarm, .. } = self.first().profile.clone();
        let coordinators = swarm.coordinators.min(cluster.nodes().len()).min(swarm.workers.into());
        self.spawn(coordinators, |worker| async move {
            worker.audit(&mut worker.begin_turn(), 1 + coordinators as u64).await;
        });
        self.join().await;
        if swarm.has(Feature::WeakReads) && swarm.has(Feature::Isolation) {
            self.read_without_leaders(cluster, observer).await?;
        }
        let commits = self.replay()?;
        if swarm.has(Feature::History) {
            self.spawn(1, |worker| history::run(worker, Arc::clone(cluster)));
            self.join().await;
            lock(&self.journal).verdict()?;
        }
        *lock(&self.journal).situations.entry("commits").or_default() += commits;
        Ok(())
    }

    /// A node with replicas of all partitions goes on serving eventual reads when it reaches no other.
    async fn read_without_leaders(&mut self, cluster: &Cluster, observer: &Client) -> Verdict {
        let (nodes, election) = (cluster.nodes(), self.first().profile.shared.election);
        let placed =
            observer.refresh().await.map(|it| it.partitions.iter().all(|row| row.nodes.len() == nodes.len()));
        if placed != Ok(true) {
            return Ok(());
        }
        let read = |worker: Worker| async move {
            worker.read_with(&mut worker.begin_turn(), QueryOptions::eventual(None), None).await;
        };
        self.spawn(1, read);
        self.join().await;
        cluster.fault("nodes-isolated-for-weak-reads", "");
        for (from, to) in
            nodes.iter().flat_map(|from| nodes.iter().map(|to| (from.id, to.id))).filter(|(a, b)| a != b)
        {
            simulator::<Wires>().cut(from, to);
        }
        // Until a node notices that it is cut off, it may choose a projection that only the leaders can complete.
        // It notices when its links have timed out and three ticks of the failure detector have passed.
        let detection = 4 * election + Duration::from_secs(1);
        for (phase, pause) in [(Phase::Faults, election), (Phase::Solo, detection), (Phase::Solo, election)] {
            lock(&self.journal).phase = phase;
            sleep(pause).await;
            self.spawn(1, read);
            self.join().await;
        }
        cluster.heal();
        verdict::serves(observer).await.map_err(|failure| Violation::new(Check::Liveness, failure.message))
    }

    /// Leaders must clean up after dead coordinators without a reader's help, also while another partition is unavailable.
    async fn abandon_commits(&mut self, cluster: &Cluster, observer: &Client) -> Verdict {
        self.failpoints.inject(Injection::AbandonCommits);
        self.spawn(ABANDONED, |worker| async move { _ = worker.write_blindly(3, IMPATIENCE).await });
        self.join().await;
        let Worker { profile, random, .. } = self.first();
        if profile.shared.groups > 1 && random.below(Topic::Core, 1, 2) > 0 {
            let group =
                PartitionId(random.below(Topic::Core, 1, profile.shared.groups.into()) as u32).group();
            cluster.note("partitions-unavailable-to-cleanup", &group.to_string());
            self.failpoints.inject(Injection::DropProposals(group));
            // Every cleanup that needs it fails, and so does one that began meanwhile.
            sleep(CLEANUP_DELAY + lock_timeout(profile.bounds) + profile.request_timeout * 5 / 2).await;
            leftovers::are_removed(observer, cluster, Some(group)).await?;
        }
        self.failpoints.inject(Injection::Jitter);
        Ok(())
    }
}
