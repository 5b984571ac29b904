//! Clients that run generated Cypher, single operations and schema changes on one small graph.
//!
//! [`worker`] runs them and writes the [`journal`], [`timestamps`] records what the database committed, and
//! [`crate::serial`] replays the result. [`failpoints`] aims faults at the steps of the protocol, and [`drills`] scripts
//! those that chance seldom lines up. [`consumer`] follows the change feed and reads the past.

mod consumer;
mod convert;
mod drills;
mod failpoints;
mod journal;
pub(super) mod leftovers;
mod schema;
mod singles;
mod timestamps;
mod worker;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kotoba_db_cluster::{
    client::{Client, ClientOptions},
    probe,
};
use madsim::{
    runtime::NodeHandle,
    task::{JoinHandle, NodeId},
};

use self::{
    failpoints::{Failpoints, Injection},
    journal::{Journal, Phase},
    worker::Worker,
};
use super::{
    clients::{self, now},
    cluster::Cluster,
    overseer::Overseer,
    scenario::Run,
};
use crate::{
    check::{Check, Verdict, Violation},
    serial::replay,
};

/// The workers' numbers, above those of other clients.
const WORKERS: [u8; 4] = [101, 102, 103, 104];
/// Operations of each worker before the faults.
const WARM_UP_OPERATIONS: u32 = 20;
/// Operations of one worker alone, at the end.
const SOLO_OPERATIONS: u32 = 8;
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
}

impl Workload {
    /// Runs the workers on a healthy cluster for a while, if it has transactions already, and then among aimed faults.
    ///
    /// # Errors
    /// The first violation before the faults.
    pub(super) async fn start(
        cluster: &Arc<Cluster>,
        overseer: &Overseer,
        run: &Run,
    ) -> Result<Self, Violation> {
        let failpoints = Failpoints::start(cluster, overseer, run);
        probe::install(Arc::<Failpoints>::clone(&failpoints));
        let mut workload =
            Self { workers: Vec::new(), tasks: Vec::new(), journal: Arc::default(), failpoints };
        let mut addresses: Vec<_> = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
        for number in WORKERS {
            // Each has another node coordinate.
            addresses.rotate_left(1);
            let options = ClientOptions {
                client_id: Some(format!("worker-{number}")),
                ..clients::options(&run.profile)
            };
            let machine = cluster.client_machine(number, &run.certificates);
            let client = machine
                .spawn(Client::connect(addresses.clone(), options))
                .await
                .expect("nobody kills a client");
            let client = client.expect("addresses and certificates are good");
            workload.workers.push((machine, Worker::new(number, client, run, &workload.journal)));
        }
        if run.profile.begins_with_catalogue() {
            // On the empty graph, creation succeeds.
            workload.spawn(1, |worker| async move {
                schema::change(&worker, worker.begin_turn().generator.constraint()).await;
            });
            workload.join().await;
        }
        if run.profile.begins_with_search() {
            workload.spawn(1, |worker| async move { schema::create_vector_indexes(&worker).await });
            workload.join().await;
        }
        if run.profile.begins_with_transactions() {
            workload.spawn(WORKERS.len(), |worker| worker.work(WARM_UP_OPERATIONS));
            workload.join().await;
            workload.replay()?;
            workload.drill(cluster).await;
            workload.replay()?;
        }
        workload.enter(Phase::Faults, Injection::Faults);
        workload.spawn(WORKERS.len(), |worker| worker.work(u32::MAX));
        if run.profile.begins_with_search() {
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

    fn replay(&self) -> Verdict {
        replay::check(&lock(&self.journal).history(&lock(&self.failpoints.timestamps))?)
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = NodeId> {
        self.workers.iter().map(|(machine, _)| machine.id())
    }

    /// Ends the aimed faults, and slows the workers down.
    pub(super) fn end_faults(&self) {
        self.enter(Phase::Recovery, Injection::Nothing);
    }

    /// Workers write from now on, until enough has committed.
    pub(super) fn insist(&self) {
        lock(&self.journal).commits_owed = COMMITS_MIN;
    }

    /// Whether it has.
    ///
    /// # Errors
    /// Where commits are missing.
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
        cluster: &Cluster,
        observer: &Client,
    ) -> Result<BTreeMap<&'static str, u64>, Violation> {
        self.abandon_commits(cluster, observer).await?;
        self.spawn(1, |worker| async move { schema::settle(&worker).await });
        self.join().await;
        self.enter(Phase::Solo, Injection::Nothing);
        self.spawn(1, |worker| async move {
            worker.clone().work(SOLO_OPERATIONS).await;
            worker.audit(&mut worker.begin_turn(), 1).await;
        });
        self.join().await;
        self.replay()?;
        Ok(std::mem::take(&mut lock(&self.journal).situations))
    }
}
