//! Tenants: clients that each own a subgraph. Among faults and beside each other they write, revert, erase and search, while
//! the schema and the retention change and backups are taken.
//!
//! After each request a tenant compares its subgraph with its [`model`], so it sees any effect that it has not asked for. If a request's
//! outcome is unknown, it raises its *epoch*, a fencing token which each of its statements reads: the request cannot take effect later.

mod archive;
mod backups;
mod imports;
mod model;
mod operations;
mod reads;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    error::{ClusterError, ErrorCode},
    query::Value,
};
use madsim::{runtime::NodeHandle, task::JoinHandle, time::sleep};

use self::{
    model::{Items, Model},
    reads::Snapshot,
};
use super::{
    super::{
        auditor::Auditor, clients::now, cluster::Cluster, load::Load, object_store::ObjectStore,
        swarm::Feature,
    },
    convert::{Rows, positional, string, text},
    failpoints::Failpoints,
    journal::Phase,
    worker::{WAIT_TIMEOUT, Worker, within},
};
use crate::{
    check::{Check, Verdict, Violation},
    history::nanos,
    serial::{graph::Id, history::Ending},
};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a healed cluster may fail a tenant's requests.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

/// What a request has done, as its answer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Done,
    Nothing,
    Unknown,
}

struct Tenant {
    worker: Worker,
    failpoints: Arc<Failpoints>,
    /// The element id of the node that holds the epoch.
    guard: String,
    epoch: i64,
    model: Model,
    element_ids: BTreeMap<Id, String>,
}

/// The tenants of a run, at work.
pub(super) struct Tenants {
    tasks: Vec<(NodeHandle, JoinHandle<Tenant>)>,
    /// The first tenant's machine takes the backups.
    backups: Option<JoinHandle<Option<PathBuf>>>,
    archive: Option<JoinHandle<Arc<ObjectStore>>>,
}

impl Tenants {
    /// Creates the guards and the search index in a healthy cluster. The tenants then wait for load.
    pub(super) async fn start(
        workers: &[(NodeHandle, Worker)],
        failpoints: &Arc<Failpoints>,
        load: &Load,
    ) -> Result<Self, Violation> {
        let mut tasks = Vec::new();
        for (machine, worker) in workers {
            let beginning =
                machine.spawn(Tenant::begin(worker.clone(), Arc::clone(failpoints), tasks.is_empty()));
            let tenant = beginning.await.expect("nobody kills a client")?;
            tasks.push((machine.clone(), machine.spawn(tenant.work(load.clone()))));
        }
        let (machine, worker) = &workers[0];
        let takes_backups = worker.has(Feature::Backups);
        Ok(Self {
            tasks,
            archive: worker.has(Feature::Archive).then(|| machine.spawn(archive::disturb(worker.clone()))),
            backups: takes_backups.then(|| machine.spawn(backups::take_among_faults(worker.clone()))),
        })
    }

    /// Once the load has ended: no subgraph has changed since its last request, and a backup has them all.
    pub(super) async fn finish(self, auditor: &Auditor) -> Result<ErasedValues, Violation> {
        let mut tenants = Vec::new();
        for (machine, task) in self.tasks {
            tenants.push((machine, task.await.expect("nobody kills a client")));
        }
        let (machine, worker) = (tenants[0].0.clone(), tenants[0].1.worker.clone());
        worker.journal().verdict()?;
        let mut models = Vec::new();
        for (machine, mut tenant) in tenants {
            let reading = machine.spawn(async move {
                tenant.settle("its last request", Effect::Nothing, Items::new()).await?;
                Ok::<_, Violation>((tenant.worker.number, tenant.model))
            });
            models.push(reading.await.expect("nobody kills a client")?);
        }
        let erased = models.iter().flat_map(|(_, model)| model.erased.keys());
        let erased = ErasedValues(erased.map(|node| operations::secret(*node).to_string()).collect());
        if let Some(backups) = self.backups {
            let taken = backups.await.expect("nobody kills a client");
            auditor.ignore(machine.id());
            machine.spawn(backups::check(worker, taken, models)).await.expect("nobody kills a client")?;
        } else if let Some(archive) = self.archive {
            let among_faults = archive.await.expect("nobody kills a client");
            auditor.ignore(machine.id());
            machine
                .spawn(archive::check(worker, among_faults, models))
                .await
                .expect("nobody kills a client")?;
        }
        Ok(erased)
    }
}

/// Values that only erased nodes had.
pub(super) struct ErasedValues(Vec<String>);

impl ErasedValues {
    /// No row has one, in stores that have caught up.
    pub(super) fn are_gone(&self, cluster: &Arc<Cluster>) -> Verdict {
        for node in cluster.nodes() {
            let is_stored = |value: &&String| cluster.stores.has_text(&node.name(), value);
            if let Some(value) = self.0.iter().find(is_stored) {
                return Err(Violation::new(
                    Check::Invariant,
                    format!("{} has the erased {value}", node.name()),
                ));
            }
        }
        Ok(())
    }
}

impl Tenant {
    async fn begin(worker: Worker, failpoints: Arc<Failpoints>, is_first: bool) -> Result<Self, Violation> {
        let mut tenant = Self {
            worker,
            failpoints,
            guard: String::new(),
            epoch: 0,
            model: Model::default(),
            element_ids: BTreeMap::new(),
        };
        if is_first && tenant.worker.has(Feature::Searches) {
            tenant.retry(reads::INDEX, || tenant.query(reads::INDEX, &[])).await?;
        }
        if is_first && tenant.worker.has(Feature::Retention) {
            let expire = "CALL db.retention.set(duration('PT1S'))";
            tenant.retry(expire, || tenant.query(expire, &[])).await?;
        }
        let (create, arguments) =
            ("CREATE (n:Guard {owner: $0, epoch: 0}) RETURN elementId(n)", [tenant.owner()]);
        let rows = tenant.retry(create, || tenant.query(create, &arguments)).await?;
        tenant.guard = string(&rows[0][0]).expect("an element id is a text");
        let snapshot = tenant.read(create, &[&Items::new()]).await?;
        tenant.model.advance(snapshot.timestamp, snapshot.items, None);
        Ok(tenant)
    }

    async fn work(mut self, load: Load) -> Self {
        while load.admit().await {
            self.worker.random.with(|choices| choices.next_turn_of_client(self.worker.number.into()));
            sleep(Duration::from_millis(1 + self.worker.below(10))).await;
            if let Err(Violation { check, message }) = self.operate().await {
                self.worker.journal().fail(check, format!("tenant {}: {message}", self.worker.number));
                break;
            }
        }
        self
    }

    fn owner(&self) -> Value {
        Value::Integer(self.worker.number.into())
    }

    fn one_in(&self, cases: u64) -> bool {
        self.worker.below(cases) == cases - 1
    }

    fn any<T>(&self, items: impl Iterator<Item = T>) -> Option<T> {
        let items = Vec::from_iter(items);
        let at = self.worker.below(items.len().max(1) as u64) as usize;
        items.into_iter().nth(at)
    }

    fn count(&self, situation: &'static str) {
        self.worker.journal().count(situation);
    }

    async fn query(&self, statement: &str, arguments: &[Value]) -> Result<Rows, ClusterError> {
        let outcome =
            within(WAIT_TIMEOUT, self.worker.client.cypher(statement, &positional(arguments))).await;
        let (outcome, number) = (outcome.map(|records| records.rows), self.worker.number);
        tracing::debug!(target: "kotoba_sim", "{} tenant {number}: {statement} with {arguments:?}: {outcome:?}", now());
        outcome
    }

    /// What an error says of its request. Tenants give no reason for a refusal.
    fn effect_of(&self, request: &str, error: &ClusterError) -> Result<Effect, Violation> {
        if self.has_expired(error) {
            return Ok(Effect::Nothing);
        }
        let mut journal = self.worker.journal();
        let ending = journal.ending_of(request, error);
        journal.verdict()?;
        match ending {
            Ending::Unknown => Ok(Effect::Unknown),
            Ending::Aborted if error.code() != ErrorCode::Expired => Ok(Effect::Nothing),
            _ => Err(Violation::new(Check::Invariant, format!("{request}: {error}"))),
        }
    }

    /// Repeats a request until it succeeds.
    async fn retry<T, F>(&self, request: &str, attempt: impl Fn() -> F) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        loop {
            let error = match within(WAIT_TIMEOUT, attempt()).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.effect_of(request, &error)?;
            let is_overdue = {
                let journal = self.worker.journal();
                journal.phase == Phase::Stopped && now() > journal.phase_began + nanos(RECOVERY_TIMEOUT)
            };
            if is_overdue {
                return Err(Violation::new(
                    Check::Liveness,
                    format!("a healed cluster fails {request}: {error}"),
                ));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn raise_epoch(&mut self) -> Verdict {
        self.epoch += 1;
        let raise = "MATCH (guard) WHERE elementId(guard) = $0 AND guard.epoch < $1 SET guard.epoch = $1";
        let arguments = [text(&self.guard), Value::Integer(self.epoch)];
        self.retry(raise, || self.query(raise, &arguments)).await.map(drop)
    }

    /// Reads the subgraph, which must be one of these.
    async fn read(&mut self, after: &str, allowed: &[&Items]) -> Result<Snapshot, Violation> {
        let (worker, searches) = (&self.worker, self.worker.has(Feature::Searches));
        let snapshot =
            self.retry("a read", || Snapshot::read(&worker.client, worker.number, searches)).await?;
        snapshot.check()?;
        if !allowed.contains(&&snapshot.items) {
            let what = format!("after {after}, it has {:?}, and not one of {allowed:?}", snapshot.items);
            return Err(Violation::new(Check::Invariant, what));
        }
        self.element_ids.clone_from(&snapshot.element_ids);
        Ok(snapshot)
    }

    /// Finds out whether a request has taken effect. If so, the feed must have it as one commit.
    async fn settle(&mut self, request: &str, effect: Effect, expected: Items) -> Verdict {
        let before = self.model.items.clone();
        let allowed = match effect {
            Effect::Done => vec![&expected],
            Effect::Nothing => vec![&before],
            Effect::Unknown => {
                self.raise_epoch().await?;
                vec![&before, &expected]
            }
        };
        let Snapshot { timestamp, items, .. } =
            self.read(&format!("{request} ({effect:?})"), &allowed).await?;
        let (has_changed, mut commits) = (items != before, self.commits_until(timestamp).await?);
        if commits.as_ref().is_some_and(|commits| commits.len() != usize::from(has_changed)) {
            let what = format!("{request} leads from {before:?} to {items:?}, and the feed has {commits:?}");
            return Err(Violation::new(Check::ExactlyOnce, what));
        }
        if has_changed {
            self.count("commits");
        }
        self.model.advance(timestamp, items, commits.as_mut().and_then(Vec::pop));
        Ok(())
    }
}
