//! Begins the transactions of one layout, and owns the services that they use.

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
    handle::{database::DatabaseState, layout::LayoutState},
    routing::Router,
    users::{Login, Users},
};
use kotoba_query::{CsvFiles, Pool, TemporaryFiles};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{FullCopy, resources::NoProjection},
};
use kotoba_runtime::{random, scheduler::Scheduler};
use kotoba_search::IndexDirectory;
use kotoba_txn::{Attempt, Timestamp};
use tokio::time::Instant;

use crate::{
    Databases,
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
    transaction::Transaction,
};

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
    pub(crate) databases: Weak<Databases>,
    pub(crate) timestamps: Arc<TimestampClient>,
    pub(crate) registers: Arc<RegisterClient>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) reads: Arc<ReadService>,
    pub(crate) intents: Arc<IntentResolver>,
    /// The coordinator id, which distinguishes this node's attempts from those of other nodes, and from its own before a restart.
    pub(crate) own: u64,
    pub(crate) next: AtomicU64,
    pub(crate) one_phase_backoff: OnePhaseBackoff,
    pub(crate) cleanup_schedule: Arc<CleanupSchedule>,
    pub(crate) window: Arc<crate::timestamp::leader_window::Latest>,
    pub(crate) id_allocator: IdAllocator,
    pub(crate) locks: Arc<LockService>,
    pub(crate) plans: Arc<PlanCache>,
    pub(crate) graph_cache: Arc<crate::procedure_host::GraphCache>,
    pub(crate) schema: SchemaCache,
    pub(crate) cardinality: CardinalityEstimator,
    pub(crate) known_labels: crate::read::names::KnownLabels,
    pub(crate) projection: Arc<ProjectionService>,
    pub(crate) search: SearchService,
    pub(crate) files: Arc<StatementFiles>,
    pub(crate) shared_snapshot: Mutex<SharedSnapshot>,
    pub(crate) closing: Arc<ClosingService>,
    /// The memory of all statements and transactions.
    pub(crate) pool: Pool,
    /// The part of it that consumers of the change feed hold.
    pub(crate) feed_pool: Pool,
    pub(crate) budget: Budget,
    pub scheduler: Arc<Scheduler>,
    pub(crate) registry: Arc<Registry>,
    pub users: Arc<Users>,
    pub drain: Arc<Drain>,
    /// The client of embedded and internal transactions.
    pub(crate) application: Arc<Client>,
    pub(crate) long_statements: LongStatements,
}

/// What the managers of all databases share.
#[derive(Clone, Debug)]
pub(crate) struct NodeResources {
    /// Random, and so different after each restart.
    pub(crate) nonce: u64,
    pub(crate) budget: Budget,
    pub(crate) pool: Pool,
    pub(crate) feed_pool: Pool,
    pub(crate) search: Arc<SearchResources>,
    pub(crate) projection_memory: Arc<ProjectionMemory>,
    pub(crate) plans: Arc<PlanCache>,
    pub(crate) graph_cache: Arc<crate::procedure_host::GraphCache>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) files: Arc<StatementFiles>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) users: Users,
    pub(crate) drain: Arc<Drain>,
    /// Starts the background tasks of a new manager. They are components above it.
    pub(crate) spawn_tasks: fn(&Arc<TransactionManager>, Option<IndexDirectory>),
}

impl TransactionManager {
    /// Starts the manager and its background tasks. A later layout shares the oracle and the memory of its `home`.
    pub(crate) fn start(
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
            spawn_tasks,
        } = resources;
        let database = Arc::clone(&router.handle.database);
        let own = crate::locks::resolver::coordinator_id(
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
            known_labels: crate::read::names::KnownLabels::default(),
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
        spawn_tasks(&transactions, index_directory);
        transactions
    }

    pub fn database(&self) -> &Arc<DatabaseState> {
        &self.router.handle.database
    }

    pub fn layout(&self) -> &Arc<LayoutState> {
        &self.router.handle.layout
    }

    /// All databases of this node.
    pub fn databases(&self) -> Result<Arc<Databases>, ClusterError> {
        self.databases.upgrade().ok_or_else(crate::supervision::drain::stopping)
    }

    /// The manager of the default database, whose registers have the cluster's users and settings.
    pub(crate) fn cluster(&self) -> Result<Arc<Self>, ClusterError> {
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
    pub(crate) async fn begin_again(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        age: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        self.locks.lock_for_retry(activity).await;
        if age.is_some() {
            let (conflicts, [random]) =
                (activity.conflicts.fetch_add(1, Ordering::Relaxed) + 1, random_bytes()?);
            let pause = crate::backoff::after_conflicts(conflicts, random);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        } else {
            activity.conflicts.store(0, Ordering::Relaxed);
        }
        let until = Instant::now() + self.router.deadline;
        Ok(self.at(activity, self.fresh_snapshot(until).await?, age))
    }

    pub(crate) async fn fresh_snapshot(&self, until: Instant) -> Result<ReadSnapshot, ClusterError> {
        let append_counts = *self.router.handle.database.append_counts();
        ReadSnapshot::fresh(self, append_counts, self.timestamps.allocate_timestamp(until)).await
    }

    pub(crate) fn at(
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
    pub(crate) fn reader(self: &Arc<Self>, activity: &Arc<Activity>, snapshot: ReadSnapshot) -> Transaction {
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

pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], ClusterError> {
    let mut bytes = [0; N];
    random::fill(&mut bytes).map_err(|error| {
        ClusterError::new(ErrorCode::Internal, format!("the system gives no random bytes: {error}"))
    })?;
    Ok(bytes)
}

pub(crate) async fn step<T: Send + 'static>(
    scheduler: &Arc<Scheduler>,
    is_large: bool,
    step: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ClusterError> {
    if !is_large {
        return Ok(step());
    }
    Box::pin(scheduler.blocking(step)).await.map_err(|why| ClusterError::new(ErrorCode::Internal, why))
}

/// A stopped node must not be kept alive by retries.
pub(crate) fn unless_stopped<T>(
    manager: &TransactionManager,
    work: impl Future<Output = T>,
) -> impl Future<Output = Option<T>> {
    // Boxed, so that the tasks of idle databases stay small.
    Box::pin(async move {
        tokio::select! {
            biased;
            () = manager.router.handle.commands.closed() => None,
            done = work => Some(done),
        }
    })
}
