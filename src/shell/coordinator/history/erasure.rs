//! `db.erase`: erases entities in all partitions.
//!
//! Its statement runs twice at one snapshot. The *rehearsal* only collects the calls, so a statement that fails has erased nothing,
//! and what is erased is fixed. The first call of the second run erases all of that, once. Every step of an erasure may be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::try_join_all;
use kotoba_graph::{
    Cid,
    history::HistoryEntry,
    mvcc::{Found, HistoryQuery, Identity, ReadOp},
    transaction::RowKey,
};
use kotoba_isolation::{
    errors::cluster_error,
    memory::Reservation,
    reader::{NAMED_MAX, PartitionRead},
};
use kotoba_placement::PartitionId;
use kotoba_query::{Error, Failure, Map, Statement, Value, excerpt};
use kotoba_rpc::error::{ClusterError, ErrorCode, UNKNOWN_OUTCOME};
use kotoba_runtime::{Step, clock};
use kotoba_txn::{Outcome, Timestamp};
use tokio::time::Instant;

use crate::{
    archive::erasures::ErasureRecorder,
    history::{
        History,
        derived::ErasureOutcome,
        feed::{element_id, text},
        refusal,
    },
    past::point_in_time::{datetime, text_of},
    statement::{autocommit::context, options::BeginOptions, results::Buffer},
    supervision::activity::Activity,
    transaction::Transaction,
};

/// Entities that one log entry erases.
const PLACES_PER_ENTRY: usize = 128;
/// How often a long erasure renews its mark in the meta group.
const RENEWAL: Duration = Duration::from_secs(20);
/// Entities that a message names.
const NAMED_IN_MESSAGE: usize = 5;
/// The memory of an entity that waits for its erasure.
const ENTITY_BYTES: usize = 256;

/// An entity, as a call names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Identity(Identity),
    /// The key of a node.
    Key(Arc<str>),
}

impl Target {
    pub(crate) fn identity(&self) -> Option<Identity> {
        if let Self::Identity(identity) = self { Some(*identity) } else { None }
    }

    fn name(&self) -> Value {
        match self {
            Self::Identity(identity) => element_id(*identity),
            Self::Key(key) => text(key),
        }
    }
}

/// The arguments of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Request {
    pub(crate) targets: BTreeSet<Target>,
    pub(crate) keeps_current: bool,
}

/// The entities that a call's targets resolve to.
#[derive(Debug, Default)]
pub(crate) struct ResolvedTargets {
    pub(crate) entities: BTreeSet<Identity>,
    nodes: usize,
    edges: usize,
    /// The database has never had these, or has collected them.
    pub(crate) unknown: BTreeSet<Target>,
}

/// The calls of a statement.
#[derive(Debug)]
pub(crate) struct Erasure {
    stage: Stage,
    pub(crate) calls: BTreeMap<Request, ResolvedTargets>,
    pub(crate) wait: Duration,
    memory: Reservation,
}

#[derive(Debug)]
enum Stage {
    Rehearsal,
    Due,
    Done(ErasureOutcome),
}

impl Erasure {
    pub(crate) fn new(memory: Reservation) -> Self {
        Self { stage: Stage::Rehearsal, calls: BTreeMap::new(), wait: Duration::ZERO, memory }
    }

    pub(crate) fn entities(&self, keeps_current: bool) -> BTreeSet<Identity> {
        let calls = self.calls.iter().filter(|(request, _)| request.keeps_current == keeps_current);
        calls.flat_map(|(_, resolved)| &resolved.entities).copied().collect()
    }
}

fn listed(entities: &BTreeSet<Identity>) -> String {
    let named = entities.iter().take(NAMED_IN_MESSAGE).map(|entity| Cid::from_digest(*entity).to_string());
    Vec::from_iter(named.chain((entities.len() > NAMED_IN_MESSAGE).then(|| "…".to_owned()))).join(", ")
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
        transaction.effects().erasure = Some(Erasure::new(transaction.core.page_memory()));
        let run = async |transaction: Transaction| {
            let cursor = statement.run(transaction, parameters.clone(), context.clone()).await?;
            Buffer::fill(cursor, activity).await
        };
        let (_, mut transaction) = activity.within(pin!(run(transaction))).await?;
        transaction.effects().deferred.clear();
        let erasure = transaction.effects().erasure.as_mut().expect("it was set above");
        erasure.stage = Stage::Due;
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

    pub(crate) async fn fresh_reader(self, activity: &Arc<Activity>) -> Result<Transaction, ClusterError> {
        Ok(self.manager.reader_at(
            activity,
            self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?,
        ))
    }

    /// Erases all that a statement has asked for, and has the nodes rewrite their files.
    pub(crate) async fn erase(self, activity: &Arc<Activity>, erasure: &Erasure) -> Result<(), ClusterError> {
        let (mut marks, mut marked_at) = (Vec::new(), None::<Instant>);
        for keeps_current in [false, true] {
            for entities in Vec::from_iter(erasure.entities(keeps_current)).chunks(bound!(NAMED_MAX)) {
                if marked_at.is_none_or(|at| at.elapsed() >= RENEWAL) {
                    marked_at = Some(Instant::now());
                    marks.push(History::of(&self.manager.home()).mark_erasing(&marks).await?);
                }
                activity.is_erasing.store(true, Ordering::Relaxed);
                self.manager
                    .across_layouts(|manager| async move {
                        History::of(&manager).erase_entities(activity, entities, keeps_current).await
                    })
                    .await?;
            }
        }
        // An unknown entity may have been collected, and stays in the files until they are rewritten.
        if marks.is_empty() && self.manager.retention()?.horizon() == Timestamp::ZERO {
            return Ok(());
        }
        // The archive may still have those too.
        let unknown = erasure.calls.values().flat_map(|resolved| &resolved.unknown);
        for entities in Vec::from_iter(unknown.filter_map(Target::identity)).chunks(bound!(NAMED_MAX)) {
            ErasureRecorder::of(self.manager)
                .with_erasure_logged(entities.to_vec(), Box::pin(async { Ok(()) }))
                .await?;
        }
        // The timestamp is issued after the entries were applied.
        self.manager
            .home()
            .change_retention(|retention, now| {
                retention.erased = retention.erased.max(now);
                retention.erasing.retain(|mark| !marks.contains(mark));
                Ok(())
            })
            .await
    }

    /// Records an erasure in progress, so that the files are rewritten even if this node dies. Returns the mark that replaces the earlier
    /// ones.
    async fn mark_erasing(self, earlier: &[Timestamp]) -> Result<Timestamp, ClusterError> {
        let mark = self.manager.timestamps.allocate_commit_timestamp(self.manager.router.deadline()).await?;
        let marking = self.manager.change_retention(|retention, _| {
            retention.erasing.retain(|mark| !earlier.contains(mark));
            retention.erasing.push(mark);
            Ok(())
        });
        marking.await.map(|()| mark)
    }

    async fn erase_entities(
        self,
        activity: &Arc<Activity>,
        entities: &[Identity],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let mut reader = self.fresh_reader(activity).await?;
        let (nodes, edges) = reader.stored_entities(entities).await?;
        let edges = reader.incarnations(edges).await?.concat();
        let logged = BTreeSet::from_iter(edges.iter().map(|edge| &edge.identity).chain(entities).copied());
        ErasureRecorder::of(self.manager)
            .with_erasure_logged(
                Vec::from_iter(logged),
                Box::pin(self.erase_stored(reader, nodes, edges, keeps_current)),
            )
            .await
    }

    /// Erases a node after its edges, so that a retry after a failure still finds it.
    async fn erase_stored(
        self,
        mut reader: Transaction,
        nodes: Vec<Found>,
        edges: Vec<Found>,
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let activity = &Arc::clone(&reader.activity);
        if keeps_current {
            // An edge that has lost an endpoint has no current version to keep.
            let named = edges.iter().map(|edge| (edge.identity, edge.edge.as_ref().map(|ends| ends.source)));
            let live = BTreeSet::from_iter(
                reader.core.edges(named.collect()).await?.iter().map(|edge| edge.identity),
            );
            let (kept, lost): (Vec<_>, _) =
                edges.into_iter().partition(|edge| edge.deleted || live.contains(&edge.identity));
            self.erase_found(activity, &lost, false).await?;
            return self.erase_found(activity, &[nodes, kept].concat(), true).await;
        }
        let edges = [edges, reader.stored_edges_of(&nodes).await?].concat();
        self.erase_found(activity, &edges, false).await?;
        self.erase_found(activity, &nodes, false).await?;
        // This reader resolves every earlier lock. A later transaction that has read one of the nodes fails its validation.
        let mut later = self.fresh_reader(activity).await?.stored_edges_of(&nodes).await?;
        // An edge that was created again has another generation.
        let erased = BTreeSet::from_iter(edges.iter().map(|edge| (edge.identity, edge.generation)));
        later.retain(|edge| !erased.contains(&(edge.identity, edge.generation)));
        self.erase_found(activity, &later, false).await
    }

    async fn erase_found(
        self,
        activity: &Arc<Activity>,
        found: &[Found],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let mut places = BTreeMap::<PartitionId, BTreeSet<RowKey>>::new();
        for entity in found {
            let node = entity.edge.as_ref().map_or(entity.identity, |edge| edge.source);
            places
                .entry(self.manager.router.partition_of_node(&Cid::from_digest(node)))
                .or_default()
                .insert(entity.place());
        }
        let erasing = places.into_iter().map(|(partition, places)| async move {
            for places in Vec::from_iter(places).chunks(bound!(PLACES_PER_ENTRY)) {
                self.erase_places(activity, partition, places, keeps_current).await?;
            }
            Ok(())
        });
        try_join_all(Vec::from_iter(erasing)).await.map(drop)
    }

    async fn erase_places(
        self,
        activity: &Arc<Activity>,
        partition: PartitionId,
        places: &[RowKey],
        keeps_current: bool,
    ) -> Result<(), ClusterError> {
        let until = self.manager.proposer.large_step_deadline();
        while Instant::now() < until {
            let mut reader = self.fresh_reader(activity).await?;
            let entry = HistoryEntry::Erase {
                after: reader.core.timestamp(),
                places: places.to_vec(),
                keeps_current,
            };
            if self.propose_history(partition, &entry).await? == Outcome::Done {
                return Ok(());
            }
            // This read waits for all locks in the partition.
            reader
                .core
                .fetch(vec![PartitionRead::new(partition, ReadOp::History(HistoryQuery::Earliest))])
                .await?;
        }
        let what = "the erasure is incomplete: transactions keep locking one of the entities";
        Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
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
            self.effects().erasure = Some(Erasure::new(self.core.page_memory()));
        }
        let mut erasure = self.effects().erasure.take().ok_or_else(outside)?;
        let manager = Arc::clone(&self.manager);
        let resolved = match (erasure.calls.remove(&request), &erasure.stage) {
            (Some(resolved), _) => resolved,
            (None, Stage::Rehearsal) => {
                erasure.memory.add(ENTITY_BYTES * (1 + request.targets.len())).map_err(cluster_error)?;
                let (activity, request) = (&self.activity, &request);
                manager
                    .across_layouts(|manager| async move {
                        History::of(&manager).fresh_reader(activity).await?.resolve_targets(request).await
                    })
                    .await?
            }
            (None, _) => {
                return Err(refusal("the arguments of db.erase have changed while its statement ran"));
            }
        };
        let ([nodes, edges], mut unknown) = ([resolved.nodes, resolved.edges], resolved.unknown.clone());
        if unknown.iter().any(|target| target.identity().is_none())
            && ErasureRecorder::of(&manager).has_erasure_log()
        {
            let description = "If its node was deleted and has expired, the archive may still have it: erase it by its element id.";
            self.warn("History.Archived", "A key is unknown.", description.to_owned());
        }
        erasure.calls.insert(request, resolved);
        erasure.wait = erasure.wait.max(wait);
        if matches!(erasure.stage, Stage::Due) || is_unrehearsed {
            let graphs = manager.drop_named_graphs_with_data().await?;
            if !graphs.is_empty() {
                let description = format!(
                    "These named graphs are dropped, because their projections may repeat erased values: {}.",
                    graphs.join(", ")
                );
                self.warn("History.NamedGraphsDropped", "Named graphs are dropped.", description);
            }
            History::of(&manager).erase(&self.activity, &erasure).await?;
            let mut outcome = Box::pin(History::of(&manager).erase_derived(&erasure)).await?;
            if !outcome.erased_in.is_empty() {
                let description =
                    format!("The entities were erased there too: {}.", outcome.erased_in.join(", "));
                self.warn("History.Branched", "The database has branches or predecessors.", description);
            }
            if !outcome.held_by.is_empty() {
                let description = format!(
                    "These databases are a source or sibling, are still being copied, or have another current version: {}. \
                     Erase the entity there too, or purge a database that is dropped.",
                    outcome.held_by.join(", ")
                );
                self.warn("History.StillHeld", "Related databases still have an entity.", description);
            }
            if let Some(period) = manager.databases()?.archive_period() {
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
            erasure.stage = Stage::Done(outcome);
        }
        let nothing = ErasureOutcome::default();
        let outcome = if let Stage::Done(outcome) = &erasure.stage { outcome } else { &nothing };
        unknown.retain(|target| !outcome.found.contains(target));
        let count = |count: usize| Value::Integer(i64::try_from(count).unwrap_or(i64::MAX));
        let list = |names: &[String]| Value::List(Arc::new(names.iter().map(|name| text(name)).collect()));
        let row = vec![
            count(nodes),
            count(edges),
            Value::List(Arc::new(unknown.iter().map(Target::name).collect())),
            list(&outcome.pending),
            list(&outcome.erased_in),
            list(&outcome.held_by),
            outcome.archived_until.map_or(Value::Null, datetime),
        ];
        self.effects().erasure = Some(erasure);
        Ok(row)
    }

    pub(crate) async fn resolve_targets(
        &mut self,
        request: &Request,
    ) -> Result<ResolvedTargets, ClusterError> {
        let (mut resolved, mut named, mut edges) =
            (ResolvedTargets::default(), BTreeSet::new(), BTreeSet::new());
        for target in &request.targets {
            match target {
                Target::Identity(identity) => _ = named.insert(*identity),
                Target::Key(key) => match self.node_with_key(key).await? {
                    Some(identity) => _ = named.insert(identity),
                    None => _ = resolved.unknown.insert(target.clone()),
                },
            }
        }
        for entities in Vec::from_iter(named.iter().copied()).chunks(bound!(NAMED_MAX)) {
            let (nodes, own_edges) = self.stored_entities(entities).await?;
            let incident =
                if request.keeps_current { Vec::new() } else { self.stored_edges_of(&nodes).await? };
            edges.extend(own_edges.iter().chain(&incident).map(|edge| edge.identity));
            resolved.entities.extend(nodes.iter().chain(&own_edges).map(|entity| entity.identity));
            resolved.nodes += nodes.len();
        }
        resolved.edges = edges.len();
        resolved.unknown.extend(named.difference(&resolved.entities).copied().map(Target::Identity));
        Ok(resolved)
    }

    /// Nodes of different kinds may share a key, so it must name only one.
    async fn node_with_key(&mut self, key: &str) -> Result<Option<Identity>, ClusterError> {
        let found = self
            .read_to_end(self.core.everywhere(ReadOp::History(HistoryQuery::Keyed(key.to_owned()))))
            .await?;
        let nodes = BTreeSet::from_iter(found.iter().map(|node| node.identity));
        if nodes.len() > 1 {
            let (count, key, nodes) = (nodes.len(), excerpt(key), listed(&nodes));
            return Err(refusal(format!(
                "nothing is erased, because {count} nodes have the key {key:?}: choose among {nodes}"
            )));
        }
        Ok(nodes.first().copied())
    }

    /// The nodes and the edges with these identities, deleted or not.
    pub(crate) async fn stored_entities(
        &mut self,
        entities: &[Identity],
    ) -> Result<(Vec<Found>, Vec<Found>), ClusterError> {
        let reads = [ReadOp::Nodes, ReadOp::Edges].map(|read| self.core.everywhere(read(entities.to_vec())));
        Ok(self.read_to_end(reads.concat()).await?.into_iter().partition(|entity| entity.edge.is_none()))
    }

    /// The edges of all generations of nodes, deleted or not.
    async fn stored_edges_of(&mut self, nodes: &[Found]) -> Result<Vec<Found>, ClusterError> {
        let nodes = BTreeSet::from_iter(nodes.iter().map(|node| node.identity));
        if nodes.is_empty() {
            return Ok(Vec::new());
        }
        let query = HistoryQuery::EndedEdges(nodes.into_iter().map(|node| (node, u64::MAX)).collect());
        self.read_to_end(self.core.everywhere(ReadOp::History(query))).await
    }
}
