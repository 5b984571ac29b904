//! Runs a statement that calls `db.erase`. [`kotoba_jobs::erasure`] erases the entities.
//!
//! The statement runs twice at one snapshot. The *rehearsal* only collects the calls, so a statement that fails has erased nothing,
//! and what is erased is fixed. The first call of the second run erases all of that, once. Every step of an erasure may be repeated.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::{join, join_all, try_join_all};
use kotoba_isolation::{errors::cluster_error, memory::Reservation};
use kotoba_jobs::{
    Jobs,
    erasure::{Erasure, Propagation, Request, Target, listed},
};
use kotoba_placement::database::DatabaseId;
use kotoba_query::{Error, Failure, Map, Statement, Value};
use kotoba_rpc::error::{ClusterError, UNKNOWN_OUTCOME};
use kotoba_runtime::{Step, clock};
use tokio::time::Instant;

use crate::{
    history::{
        History,
        feed::{element_id, text},
        refusal,
    },
    past::point_in_time::{datetime, text_of},
    statement::{autocommit::context, options::BeginOptions, results::Buffer},
    supervision::activity::Activity,
    transaction::Transaction,
};

/// The memory of an entity that waits for its erasure.
const ENTITY_BYTES: usize = 256;
const ARCHIVE: &str = "the archive";

/// The calls of a statement.
#[derive(Debug)]
pub(crate) struct ErasingStatement {
    stage: Stage,
    erasure: Erasure,
    memory: Reservation,
}

#[derive(Debug)]
enum Stage {
    Rehearsal,
    Due,
    Done(Report),
}

/// The progress of an erasure in other databases, in files and in the archive.
#[derive(Debug, Default)]
struct Report {
    /// The nodes whose files may still have the data, and [`ARCHIVE`] if a restore may still return it.
    pending: Vec<String>,
    others: Propagation,
    /// By when the erased bytes have left the archive, in microseconds since 1970.
    archived_until: Option<u64>,
}

impl ErasingStatement {
    fn new(memory: Reservation) -> Self {
        Self { stage: Stage::Rehearsal, erasure: Erasure::default(), memory }
    }
}

fn names(databases: &[(DatabaseId, String)]) -> Vec<String> {
    databases.iter().map(|(_, name)| name.clone()).collect()
}

impl History<'_> {
    /// Runs an auto-commit statement that calls `db.erase`.
    pub(crate) async fn run_erasing(
        self,
        activity: &Arc<Activity>,
        options: BeginOptions,
        statement: &Statement,
        parameters: Map,
    ) -> Result<Buffer, Error> {
        activity.checkpoint(Step::Irreversible)?;
        let (mut transaction, context) =
            (self.manager.begin_on(activity, options, None).await?, context(activity)?);
        transaction.core.set_autocommit(true);
        transaction.core.only_reads();
        transaction.begin_statement(statement).await?;
        transaction.effects().erasure = Some(ErasingStatement::new(transaction.core.page_memory()));
        let run = async |transaction: Transaction| {
            let cursor = statement.run(transaction, parameters.clone(), context.clone()).await?;
            Buffer::fill(cursor, activity).await
        };
        let (_, mut transaction) = activity.within(pin!(run(transaction))).await?;
        transaction.effects().deferred.clear();
        let ErasingStatement { stage, erasure, .. } =
            transaction.effects().erasure.as_mut().expect("it was set above");
        *stage = Stage::Due;
        let named = listed(&(&erasure.entities(false) | &erasure.entities(true)));
        let finishing = async {
            let (buffer, transaction) = activity.within(pin!(run(transaction))).await?;
            transaction.commit().await?;
            Ok(buffer)
        };
        finishing.await.map_err(|error: Error| {
            // A client that ran the statement again might erase other entities.
            let message =
                format!("The erasure has begun: to complete it, erase {named} again. {}", error.message);
            if activity.is_erasing.load(Ordering::Relaxed) && !mutant!(PartialErasureRetryable) {
                Failure { code: UNKNOWN_OUTCOME, message }.into()
            } else {
                error
            }
        })
    }

    /// Erases in this database and in derived ones. Returns when the nodes have rewritten their files, or the erasure's wait is over.
    async fn erase(self, activity: &Arc<Activity>, erasure: &Erasure) -> Result<Report, ClusterError> {
        let (databases, id) = (self.manager.databases()?, self.manager.database().id);
        let jobs = Jobs::on(&*databases);
        jobs.erase(&*self.manager.handle_for(activity), erasure).await?;
        let (began, others) = (Instant::now(), jobs.erase_derived(id, erasure).await?);
        let derived = others.erased_in.iter().filter_map(|(id, _)| databases.get(id.home()));
        let homes = Vec::from_iter([self.manager.home()].into_iter().chain(derived));
        let left = erasure.wait.saturating_sub(began.elapsed());
        let scrubbing =
            try_join_all(Vec::from_iter(homes.iter().map(|home| History::of(home).await_scrubbed(left))));
        let archiving =
            join_all(Vec::from_iter(homes.iter().map(|home| databases.archive_erasures(home, left))));
        let (scrubbed, archived) = join(scrubbing, archiving).await;
        let nodes = BTreeSet::from_iter(scrubbed?.into_iter().flatten());
        let pending =
            nodes.into_iter().chain(archived.contains(&false).then(|| ARCHIVE.to_owned())).collect();
        Ok(Report { pending, others, archived_until: None })
    }
}

impl Transaction {
    /// The row of a call.
    pub(crate) async fn erase(
        &mut self,
        request: Request,
        wait: Duration,
    ) -> Result<Vec<Value>, ClusterError> {
        let outside = || {
            refusal("db.erase cannot be rolled back: run it as a statement of its own, outside a transaction")
        };
        let is_unrehearsed = mutant!(WritingStatementMayErase)
            && self.core.is_autocommit()
            && self.effects().erasure.is_none();
        if is_unrehearsed {
            self.effects().erasure = Some(ErasingStatement::new(self.core.page_memory()));
        }
        let mut statement = self.effects().erasure.take().ok_or_else(outside)?;
        let ErasingStatement { stage, erasure, memory } = &mut statement;
        let (manager, databases) = (Arc::clone(&self.manager), self.manager.databases()?);
        let layout = manager.handle_for(&self.activity);
        let resolved = match (erasure.calls.remove(&request), &stage) {
            (Some(resolved), _) => resolved,
            (None, Stage::Rehearsal) => {
                memory.add(ENTITY_BYTES * (1 + request.targets.len())).map_err(cluster_error)?;
                Box::pin(Jobs::on(&*databases).resolve_targets(&*layout, &request)).await?
            }
            (None, _) => {
                return Err(refusal("the arguments of db.erase have changed while its statement ran"));
            }
        };
        let ([nodes, edges], mut unknown) = ([resolved.nodes, resolved.edges], resolved.unknown.clone());
        if unknown.iter().any(|target| target.identity().is_none()) && layout.has_erasure_log() {
            let description = "If its node was deleted and has expired, the archive may still have it: erase it by its element id.";
            self.warn("History.Archived", "A key is unknown.", description.to_owned());
        }
        erasure.calls.insert(request, resolved);
        erasure.wait = erasure.wait.max(wait);
        if matches!(stage, Stage::Due) || is_unrehearsed {
            let graphs = manager.drop_named_graphs_with_data().await?;
            if !graphs.is_empty() {
                let description = format!(
                    "These named graphs are dropped, because their projections may repeat erased values: {}.",
                    graphs.join(", ")
                );
                self.warn("History.NamedGraphsDropped", "Named graphs are dropped.", description);
            }
            let mut outcome = Box::pin(History::of(&manager).erase(&self.activity, erasure)).await?;
            if !outcome.others.erased_in.is_empty() {
                let description = format!(
                    "The entities were erased there too: {}.",
                    names(&outcome.others.erased_in).join(", ")
                );
                self.warn("History.Branched", "The database has branches or predecessors.", description);
            }
            if !outcome.others.held_by.is_empty() {
                let description = format!(
                    "These databases are a source or sibling, are still being copied, or have another current version: {}. \
                     Erase the entity there too, or purge a database that is dropped.",
                    names(&outcome.others.held_by).join(", ")
                );
                self.warn("History.StillHeld", "Related databases still have an entity.", description);
            }
            if let Some(period) = databases.archive_period() {
                let until = period.map(|period| clock::time_of_day().saturating_add(period).as_micros());
                outcome.archived_until = until.and_then(|micros| micros.try_into().ok());
                let description = outcome.archived_until.map_or_else(
                    || "They stay there, because nothing expires without --archive-keep.".to_owned(),
                    |micros| {
                        format!("They expire there by {}, if the cluster runs until then.", text_of(micros))
                    },
                );
                self.warn(
                    "History.BytesArchived",
                    "Older backups in the archive have the erased bytes.",
                    description,
                );
            }
            *stage = Stage::Done(outcome);
        }
        let nothing = Report::default();
        let outcome = if let Stage::Done(outcome) = &*stage { outcome } else { &nothing };
        unknown.retain(|target| !outcome.others.found.contains(target));
        let count = |count: usize| Value::Integer(i64::try_from(count).unwrap_or(i64::MAX));
        let list = |names: &[String]| Value::List(Arc::new(names.iter().map(|name| text(name)).collect()));
        let row = vec![
            count(nodes),
            count(edges),
            Value::List(Arc::new(unknown.iter().map(name_of).collect())),
            list(&outcome.pending),
            list(&names(&outcome.others.erased_in)),
            list(&names(&outcome.others.held_by)),
            outcome.archived_until.map_or(Value::Null, datetime),
        ];
        self.effects().erasure = Some(statement);
        Ok(row)
    }
}

fn name_of(target: &Target) -> Value {
    match target {
        Target::Identity(identity) => element_id(*identity),
        Target::Key(key) => text(key),
    }
}
