//! Transactions and statements on a node: it is the environment of [`kotoba_isolation`], and drives [`kotoba_txn`]. It must not
//! accept clients' connections, nor write to a partition except through its log.
//!
//! Any node coordinates the transactions that its clients begin. It reads from the partitions' leaders, buffers the write set until
//! the commit, and proposes the commit's entries to the partitions. `docs/internals/transactions.md` has the protocol.
// In the simulator, `tokio::time::Instant` is an alias of the standard library's type, but does not read the real clock.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod administration;
mod archive;
mod backoff;
mod backup;
mod calls;
mod closed;
mod commit;
mod contention;
mod databases;
mod effects;
mod environment;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod history;
mod import;
mod locks;
mod peer_requests;
mod procedure_host;
mod projection;
mod read;
mod read_only;
mod schema;
mod search;
mod settings;
mod single_flight;
pub mod statement;
pub mod supervision;
mod timestamp;

use std::{
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kotoba_isolation::{
    ReadSnapshot, TransactionOptions,
    memory::{Purpose, Reservation},
    shared_snapshot::SharedSnapshot,
};
use kotoba_node::{
    handle::{Lifetime, database::DatabaseState, layout::LayoutState},
    probe::{self, Event},
    routing::Router,
    users::{Login, Users},
};
use kotoba_query::{CsvFiles, Map, Pool, TemporaryFiles};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{FullCopy, resources::NoProjection},
};
use kotoba_runtime::{random, scheduler::Scheduler};
use kotoba_search::IndexDirectory;
use kotoba_txn::{Attempt, Timestamp};
use tokio::{sync::mpsc, time::Instant};

pub use self::{
    archive::{ArchiveConfig, ArchiveStatus},
    databases::Databases,
};
use self::{
    closed::ClosingService,
    commit::{
        cleanup_schedule::CleanupSchedule, id_allocator::IdAllocator, one_phase_backoff::OnePhaseBackoff,
        proposal::Proposer,
    },
    contention::LockService,
    locks::resolver::IntentResolver,
    projection::{ProjectionMemory, ProjectionService},
    read::transport::ReadService,
    schema::{cache::SchemaCache, registers::RegisterClient},
    search::{SearchResources, SearchService},
    statement::{cardinality::CardinalityEstimator, embedded::LongStatements, planning::PlanCache},
    supervision::{
        activity::{Activity, Client, Protocol},
        budget::Budget,
        drain::Drain,
        registry::Registry,
    },
    timestamp::client::TimestampClient,
};

/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(5);

/// The files that statements may use. A simulated node has none.
#[derive(Debug, Default)]
pub struct StatementFiles {
    pub temporary: Option<Arc<dyn TemporaryFiles>>,
    pub csv: Option<Arc<dyn CsvFiles>>,
}

/// Begins, supervises and commits the transactions that a node coordinates in one layout of a database.
#[derive(Debug)]
pub struct TransactionManager {
    pub router: Arc<Router>,
    databases: Weak<Databases>,
    timestamps: Arc<TimestampClient>,
    registers: Arc<RegisterClient>,
    proposer: Arc<Proposer>,
    reads: Arc<ReadService>,
    intents: Arc<IntentResolver>,
    /// The coordinator id, which distinguishes this node's attempts from those of other nodes, and from its own before a restart.
    own: u64,
    next: AtomicU64,
    one_phase_backoff: OnePhaseBackoff,
    cleanup_schedule: Arc<CleanupSchedule>,
    window: Arc<timestamp::leader_window::Latest>,
    id_allocator: IdAllocator,
    locks: Arc<LockService>,
    plans: Arc<PlanCache>,
    graph_cache: Arc<procedure_host::GraphCache>,
    schema: SchemaCache,
    cardinality: CardinalityEstimator,
    known_labels: read::names::KnownLabels,
    projection: Arc<ProjectionService>,
    search: SearchService,
    files: Arc<StatementFiles>,
    shared_snapshot: Mutex<SharedSnapshot>,
    closing: Arc<ClosingService>,
    /// The memory of all statements and transactions.
    pool: Pool,
    /// The part of it that consumers of the change feed hold.
    feed_pool: Pool,
    budget: Budget,
    pub scheduler: Arc<Scheduler>,
    registry: Arc<Registry>,
    pub users: Arc<Users>,
    pub drain: Arc<Drain>,
    /// The client of embedded and internal transactions.
    application: Arc<Client>,
    long_statements: LongStatements,
}

/// What the managers of all databases share.
#[derive(Clone, Debug)]
struct NodeResources {
    /// Random, and so different after each restart.
    nonce: u64,
    budget: Budget,
    pool: Pool,
    feed_pool: Pool,
    search: Arc<SearchResources>,
    projection_memory: Arc<ProjectionMemory>,
    plans: Arc<PlanCache>,
    graph_cache: Arc<procedure_host::GraphCache>,
    scheduler: Arc<Scheduler>,
    files: Arc<StatementFiles>,
    registry: Arc<Registry>,
    users: Users,
    drain: Arc<Drain>,
}

impl TransactionManager {
    /// Starts the coordinator, and the background tasks for the partitions that this node leads. A later layout shares the
    /// oracle and the memory of its `home`.
    fn start(
        router: Arc<Router>,
        home: Option<&Self>,
        databases: Weak<Databases>,
        resources: NodeResources,
        index_directory: Option<IndexDirectory>,
    ) -> Arc<Self> {
        let NodeResources {
            nonce,
            budget,
            pool,
            feed_pool,
            search,
            projection_memory,
            plans,
            graph_cache,
            scheduler,
            files,
            registry,
            users,
            drain,
        } = resources;
        let database = Arc::clone(&router.handle.database);
        let own = locks::resolver::coordinator_id(
            router.peer(),
            nonce ^ u64::from(router.handle.layout.id.0) << 32,
        );
        let pool = match home {
            Some(home) => home.pool.clone(),
            None if database.id.is_default() => pool,
            None => pool.for_new_tenant(),
        };
        let (window, locks, cleanup_schedule) = (Arc::default(), Arc::default(), Arc::default());
        let timestamps = Arc::new(TimestampClient::new(
            Arc::clone(&router),
            home.map(|home| &*home.timestamps),
            Arc::clone(&window),
            Arc::clone(&locks),
        ));
        let registers = Arc::new(RegisterClient::new(Arc::clone(&router), Arc::clone(&timestamps)));
        let proposer = Arc::new(Proposer::new(Arc::clone(&router)));
        let reads = Arc::new(ReadService::new(
            Arc::clone(&router),
            Arc::clone(&scheduler),
            pool.clone(),
            budget,
            Arc::clone(&window),
        ));
        let intents = Arc::new(IntentResolver::new(
            Arc::clone(&router),
            Arc::clone(&proposer),
            Arc::clone(&reads),
            Arc::clone(&cleanup_schedule),
        ));
        let id_allocator = IdAllocator::new(Arc::clone(&router), Arc::clone(&registers), Arc::clone(&reads));
        let locks =
            Arc::new(LockService::new(Arc::clone(&router), Arc::clone(&reads), Arc::clone(&intents), locks));
        let projection = Arc::new(ProjectionService::new(
            Arc::clone(&router),
            Arc::clone(&timestamps),
            budget,
            projection_memory,
        ));
        let closing = Arc::new(ClosingService::new(
            Arc::clone(&router),
            Arc::clone(&timestamps),
            Arc::clone(&proposer),
            Arc::clone(&reads),
            Arc::clone(&projection),
        ));
        let transactions = Arc::new(Self {
            schema: SchemaCache::new(Arc::clone(&database)),
            cardinality: CardinalityEstimator::new(Arc::clone(&router)),
            registry,
            databases,
            users: Arc::new(users.of_database(database.id)),
            router,
            timestamps,
            registers,
            proposer,
            reads,
            intents,
            own,
            next: AtomicU64::new(0),
            cleanup_schedule,
            one_phase_backoff: OnePhaseBackoff::default(),
            window,
            id_allocator,
            locks,
            plans,
            graph_cache,
            known_labels: read::names::KnownLabels::default(),
            projection,
            search: SearchService::new(search),
            files,
            shared_snapshot: Mutex::default(),
            closing,
            feed_pool,
            pool,
            budget,
            scheduler,
            drain,
            application: Arc::new(Client::new(Protocol::Embedded, Login::trusted(), None)),
            long_statements: LongStatements::default(),
        });
        transactions.spawn_tasks(index_directory);
        transactions
    }

    fn spawn_tasks(self: &Arc<Self>, index_directory: Option<IndexDirectory>) {
        let (handle, weak) = (&self.router.handle, || Arc::downgrade(self));
        let database = || Arc::clone(&handle.database);
        let wanted = handle.layout.take_timestamp_requests().expect("a layout has one manager on a node");
        handle.spawn_for(
            Lifetime::Layout,
            Box::pin(timestamp::client::provide(Arc::downgrade(&self.timestamps), wanted)),
        );
        let (hooks, hook_requests) = mpsc::unbounded_channel();
        self.router.hooks.get_or_init(|| hooks);
        handle.spawn(commit::single_writes::run(weak(), hook_requests));
        handle.spawn(schema::catalogue::resume_stalled(weak(), database()));
        if !handle.layout.id.is_genesis() && handle.layout.is_home() {
            handle.spawn_for(Lifetime::Database, Box::pin(schema::control::follow(weak(), database())));
        }
        handle.spawn(locks::cleanup::run(Arc::downgrade(&self.intents), database()));
        ProjectionService::start(self);
        handle.spawn(read::row_cache::run(weak(), database()));
        handle.spawn(history::retention::advance(weak()));
        handle.spawn(history::retention::collect(weak()));
        handle.spawn(history::purge::run(weak()));
        self.closing.start();
        SearchService::start(self, index_directory);
    }

    pub fn database(&self) -> &Arc<DatabaseState> {
        &self.router.handle.database
    }

    pub fn layout(&self) -> &Arc<LayoutState> {
        &self.router.handle.layout
    }

    /// All databases of this node.
    pub fn databases(&self) -> Result<Arc<Databases>, ClusterError> {
        self.databases.upgrade().ok_or_else(supervision::drain::stopping)
    }

    /// The manager of the default database, whose registers have the cluster's users and settings.
    fn cluster(&self) -> Result<Arc<Self>, ClusterError> {
        Ok(Arc::clone(&self.databases()?.default))
    }

    /// Begins an internal transaction, which sees everything that was acknowledged before.
    ///
    /// # Errors
    /// If the cluster cannot issue a timestamp now.
    pub(crate) async fn begin(self: &Arc<Self>) -> Result<Transaction, ClusterError> {
        self.begin_again(&self.internal_activity(), None).await
    }

    /// Begins a transaction. A retry after a conflict first takes its advisory lock and backs off. It keeps its `age`, so that it
    /// wins in the end.
    ///
    /// # Errors
    /// Like [`TransactionManager::begin`].
    async fn begin_again(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        age: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        self.locks.lock_for_retry(activity).await;
        if age.is_some() {
            let (conflicts, [random]) =
                (activity.conflicts.fetch_add(1, Ordering::Relaxed) + 1, random_bytes()?);
            let pause = backoff::after_conflicts(conflicts, random);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        } else {
            activity.conflicts.store(0, Ordering::Relaxed);
        }
        let until = Instant::now() + self.router.deadline;
        Ok(self.at(activity, self.fresh_snapshot(until).await?, age))
    }

    async fn fresh_snapshot(&self, until: Instant) -> Result<ReadSnapshot, ClusterError> {
        let append_counts = *self.router.handle.database.append_counts();
        ReadSnapshot::fresh(self, append_counts, self.timestamps.allocate_timestamp(until)).await
    }

    fn at(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        snapshot: ReadSnapshot,
        age: Option<Timestamp>,
    ) -> Transaction {
        let (age, coordinator) = (age.unwrap_or(snapshot.timestamp()), self.own);
        let options = TransactionOptions {
            attempt: Attempt { age, coordinator, number: self.next.fetch_add(1, Ordering::Relaxed) },
            level: self.router.handle.shared.level(),
            bytes_max: self.budget.transaction_bytes,
            batch_input_bytes_max: self.budget.query_bytes / 8,
            sends_ids: activity.client.protocol == Protocol::Bolt,
        };
        Transaction {
            core: Box::new(kotoba_isolation::Transaction::new(
                self.clone(),
                activity.clone(),
                snapshot,
                options,
            )),
            manager: Arc::clone(self),
            activity: Arc::clone(activity),
            began: Instant::now(),
            staleness: Some(Duration::ZERO),
            input: None,
            present: None,
            feed: None,
            effects: None,
        }
    }

    /// A read-only transaction.
    fn reader(self: &Arc<Self>, activity: &Arc<Activity>, snapshot: ReadSnapshot) -> Transaction {
        let mut reader = self.at(activity, snapshot, None);
        reader.core.only_reads();
        reader
    }

    /// Memory for a request that no transaction has taken over yet.
    pub fn request_memory(&self) -> Reservation {
        Reservation::new(&self.internal_activity(), Purpose::Request)
    }

    /// `None` if the node has a projection, or builds one for the next statement that would gain from it.
    pub fn why_no_projection(&self) -> Option<NoProjection> {
        self.projection.obstacle()
    }

    pub fn full_copy(&self) -> FullCopy {
        self.budget.full_copy
    }

    /// Learns of every change of the users and settings that was acknowledged before the call.
    pub async fn refresh_registers(&self) -> Result<(), ClusterError> {
        self.cluster()?.registers.latest_registers().await.map(drop)
    }

    /// Runs a bounded step that has no checkpoints: on another thread if it is large, else inline.
    pub async fn step<T: Send + 'static>(
        &self,
        is_large: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        step(&self.scheduler, is_large, work).await
    }
}

/// An open transaction on this node. Dropping it rolls it back.
#[derive(Debug)]
pub struct Transaction {
    core: Box<kotoba_isolation::Transaction>,
    manager: Arc<TransactionManager>,
    activity: Arc<Activity>,
    began: Instant,
    /// How stale the snapshot may have been when the transaction began.
    staleness: Option<Duration>,
    /// In a statement with `IN TRANSACTIONS`: the snapshot that its input comes from, or the next batch while that is read.
    input: Option<Box<Self>>,
    /// In a statement with `AS OF`: the enclosing transaction, which resumes afterwards.
    present: Option<Box<Self>>,
    /// The feed of a `db.changes` between two pages, and where it ends.
    feed: Option<Box<(history::feed::FeedReader, Timestamp)>>,
    effects: Option<Box<effects::Effects>>,
}

impl Transaction {
    /// Moves the transaction out, and leaves an empty one with the same snapshot and activity.
    fn take(&mut self) -> Self {
        let empty = self.manager.at(&self.activity, ReadSnapshot::at(self.core.timestamp()), None);
        std::mem::replace(self, empty)
    }

    fn trace_statement(&self, parameters: &Map) {
        probe::trace(Event::Statement {
            attempt: self.core.attempt(),
            start_ts: self.core.timestamp(),
            parameters,
        });
    }

    /// The start timestamp of the first attempt.
    pub fn age(&self) -> Timestamp {
        self.core.attempt().age
    }
}

fn random_bytes<const N: usize>() -> Result<[u8; N], ClusterError> {
    let mut bytes = [0; N];
    random::fill(&mut bytes).map_err(|error| {
        ClusterError::new(ErrorCode::Internal, format!("the system gives no random bytes: {error}"))
    })?;
    Ok(bytes)
}

async fn step<T: Send + 'static>(
    scheduler: &Arc<Scheduler>,
    is_large: bool,
    step: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ClusterError> {
    if !is_large {
        return Ok(step());
    }
    Box::pin(scheduler.blocking(step)).await.map_err(|why| ClusterError::new(ErrorCode::Internal, why))
}
