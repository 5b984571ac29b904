//! Transactions and statements on a node: it drives the protocol of [`kotoba_txn`], and runs Cypher on snapshots. It must not
//! accept clients' connections, nor write to a partition except through its log.
//!
//! Any node coordinates the transactions that its clients begin. It reads from the partitions' leaders, buffers the write set until
//! the commit, and proposes the commit's entries to the partitions. `docs/transactions.md` has the protocol.
// The simulator's `tokio::time::Instant` is the standard library's by another name, and no real time.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod administration;
mod backoff;
mod backup;
mod calls;
mod closed;
mod commit;
mod contention;
mod effects;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod history;
mod locks;
mod projection;
mod read;
mod schema;
mod search;
mod settings;
pub mod statement;
pub mod supervision;
mod timestamp;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, GroupMap, Index, Term};
use kotoba_node::{
    probe::{self, Event},
    routing::Router,
    users::{Login, Users},
    writes::OwnSession,
};
use kotoba_query::{CsvFiles, Map, Pool, TemporaryFiles};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{random, scheduler::Scheduler};
use kotoba_search::IndexDirectory;
use kotoba_txn::{AppendCounts, Attempt, Timestamp};
use tokio::{
    sync::{Semaphore, mpsc},
    time::Instant,
};

use self::{
    closed::ClosingService,
    commit::write_set::WriteSet,
    contention::LockService,
    projection::{ProjectionService, Slot},
    read::{batch_gate::BatchGate, numeric_ids::RecentIds, read_set::Reads, shared_snapshot::SharedSnapshot},
    search::SearchService,
    statement::{embedded::LongStatements, planning::Planning},
    supervision::{
        activity::{Activity, Client, Protocol},
        budget::Budget,
        registry::Registry,
        reservation::{Purpose, Reservation},
    },
    timestamp::oracle::Waiter,
};

/// The lock timeout: others abort a transaction whose row locks were not renewed for this long.
const LOCK_TIMEOUT_MS: u64 = 3000;
/// Concurrent proposals that resolve a page of another transaction's intents. Other requests wait behind them in the applier.
const PAGES_IN_FLIGHT: usize = 4;
/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(5);

/// The files that statements may use. A simulated node has none.
#[derive(Debug, Default)]
pub struct StatementFiles {
    pub temporary: Option<Arc<dyn TemporaryFiles>>,
    pub csv: Option<Arc<dyn CsvFiles>>,
}

/// Begins, supervises and commits the transactions that a node coordinates.
#[derive(Debug)]
pub struct TransactionManager {
    router: Arc<Router>,
    /// The session for the entries of all transactions that this node coordinates.
    session: OwnSession,
    /// Requests a timestamp from the local oracle, which issues them while this node leads the meta group.
    oracle: mpsc::UnboundedSender<Waiter>,
    /// The coordinator id: tells this node's attempts from those of other nodes, and from its own before a restart.
    own: u64,
    next: AtomicU64,
    page_permits: Semaphore,
    cleanup_schedule: commit::cleanup_schedule::CleanupSchedule,
    window: timestamp::leader_window::Latest,
    id_allocator: commit::id_allocator::IdAllocator,
    locks: LockService,
    planning: Planning,
    known_labels: read::names::KnownLabels,
    projection: ProjectionService,
    search: SearchService,
    files: StatementFiles,
    shared_snapshot: SharedSnapshot,
    batch_gate: BatchGate,
    closing: ClosingService,
    /// The memory of all statements and transactions.
    pool: Pool,
    /// The part of it that consumers of the change feed hold.
    feed_pool: Pool,
    budget: Budget,
    pub scheduler: Arc<Scheduler>,
    registry: Registry,
    pub users: Arc<Users>,
    pub drain: supervision::drain::Drain,
    /// The client of embedded and internal transactions.
    application: Arc<Client>,
    long_statements: LongStatements,
}

impl TransactionManager {
    /// Starts the coordinator, and the background tasks for the partitions that this node leads.
    ///
    /// # Errors
    /// If the system provides no random bytes.
    pub fn start(
        router: Arc<Router>,
        timestamps_wanted: mpsc::UnboundedReceiver<(GroupId, Term)>,
        budget: Budget,
        scheduler: Arc<Scheduler>,
        files: StatementFiles,
        index_directory: Option<IndexDirectory>,
    ) -> Result<Arc<Self>, ClusterError> {
        let (oracle, asked) = mpsc::unbounded_channel();
        kotoba_runtime::spawn(timestamp::oracle::serve(router.handle.clone(), asked));
        let own =
            locks::resolver::coordinator_id(router.handle.shared.peer, u64::from_le_bytes(random_bytes()?));
        let pool = Pool::new(budget.query_bytes);
        let transactions = Arc::new(Self {
            registry: Registry::new(router.handle.shared.peer, own),
            users: Arc::new(Users::new(Arc::clone(&router.handle.shared))),
            router,
            session: OwnSession::default(),
            oracle,
            own,
            next: AtomicU64::new(0),
            cleanup_schedule: commit::cleanup_schedule::CleanupSchedule::default(),
            page_permits: Semaphore::new(PAGES_IN_FLIGHT),
            window: timestamp::leader_window::Latest::default(),
            id_allocator: commit::id_allocator::IdAllocator::default(),
            locks: LockService::default(),
            planning: Planning::default(),
            known_labels: read::names::KnownLabels::default(),
            projection: ProjectionService::default(),
            search: SearchService::new(&pool),
            files,
            shared_snapshot: SharedSnapshot::default(),
            batch_gate: BatchGate::default(),
            closing: ClosingService::default(),
            feed_pool: pool.child(),
            pool,
            budget,
            scheduler,
            drain: supervision::drain::Drain::default(),
            application: Arc::new(Client::new(Protocol::Embedded, Login::trusted(), None)),
            long_statements: LongStatements::default(),
        });
        kotoba_runtime::spawn(timestamp::oracle::provide(Arc::downgrade(&transactions), timestamps_wanted));
        transactions.router.peers.set_call_handler(Arc::new(calls::Server(Arc::downgrade(&transactions))));
        let (hooks, asked) = mpsc::unbounded_channel();
        transactions.router.hooks.get_or_init(|| hooks);
        kotoba_runtime::spawn(commit::single_writes::run(Arc::downgrade(&transactions), asked));
        kotoba_runtime::spawn(schema::catalogue::keep(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(timestamp::learner::keep_level(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(locks::cleanup::run(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(supervision::registry::watch_users(Arc::downgrade(&transactions)));
        ProjectionService::start(&transactions);
        kotoba_runtime::spawn(read::row_cache::run(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(history::retention::advance(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(history::retention::collect(Arc::downgrade(&transactions)));
        kotoba_runtime::spawn(history::purge::run(Arc::downgrade(&transactions)));
        ClosingService::start(&transactions);
        SearchService::start(&transactions, index_directory);
        Ok(transactions)
    }

    /// Begins an internal transaction, which sees everything that was acknowledged before.
    ///
    /// # Errors
    /// If the cluster cannot issue a timestamp now, or has members that do not support transactions.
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
        self.lock_for_retry(activity).await;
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
        self.await_level(FeatureLevel::TRANSACTIONS, until).await?;
        let since = Some(*self.router.handle.shared.append_counts());
        Ok(Transaction { since, ..self.at(activity, self.allocate_timestamp(until).await?, age) })
    }

    fn at(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        timestamp: Timestamp,
        age: Option<Timestamp>,
    ) -> Transaction {
        let (age, coordinator) = (age.unwrap_or(timestamp), self.own);
        let attempt = Attempt { age, coordinator, number: self.next.fetch_add(1, Ordering::Relaxed) };
        Transaction {
            manager: Arc::clone(self),
            activity: Arc::clone(activity),
            page_shift: 0,
            attempt,
            began: Instant::now(),
            statements: 0,
            timestamp,
            staleness: Some(Duration::ZERO),
            since: None,
            admitted: GroupMap::default(),
            reads: Reads::new(
                &activity.pool,
                bound!(self.budget.transaction_bytes, 3 << 10),
                self.router.handle.shared.level(),
            ),
            recent_ids: RecentIds::default(),
            input: None,
            write_set: WriteSet::new(activity.pool.clone(), self.budget.transaction_bytes),
            access: Access::Reading,
            scope: Scope::Explicit,
            projection: None,
            locality: Locality::Distributed,
            read_time: ReadTime::Current,
            feed: None,
            is_pinned: false,
            effects: None,
        }
    }

    /// Memory for a request that no transaction has taken over yet.
    pub fn request_memory(&self) -> Reservation {
        Reservation::new(&self.internal_activity(), Purpose::Request)
    }

    /// Runs a bounded step that has no checkpoints: on another thread if it is large, else inline.
    pub async fn step<T: Send + 'static>(
        &self,
        is_large: bool,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        if !is_large {
            return Ok(step());
        }
        Box::pin(self.scheduler.blocking(step))
            .await
            .map_err(|why| ClusterError::new(ErrorCode::Internal, why))
    }

    /// Whether the cluster has no other node.
    pub fn is_alone(&self) -> bool {
        self.router.handle.meta().active().count() == 1
    }

    fn can_stage(&self) -> bool {
        self.router.handle.shared.level() >= FeatureLevel::STAGED_COMMITS
    }

    fn has_commit_ids(&self) -> bool {
        self.router.handle.shared.level() >= FeatureLevel::COMMIT_IDS
    }

    /// Waits for a feature level, which a new or upgraded cluster reaches by itself.
    async fn await_level(&self, needed: FeatureLevel, until: Instant) -> Result<(), ClusterError> {
        while self.router.handle.shared.level() < needed {
            if Instant::now() >= until {
                let level = self.router.handle.shared.level();
                let what = format!(
                    "the cluster has feature level {level}, and this needs {needed}: a member runs an earlier version, is \
                     away, or holds the level down"
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            tokio::time::sleep(PAUSE * 4).await;
        }
        Ok(())
    }
}

/// An open transaction. Dropping it rolls it back.
#[derive(Debug)]
pub struct Transaction {
    manager: Arc<TransactionManager>,
    activity: Arc<Activity>,
    /// How often the size of its pages was halved because one did not fit in memory.
    page_shift: u32,
    attempt: Attempt,
    began: Instant,
    /// Statements that its client has run in it, if it is explicit.
    statements: u32,
    /// The start timestamp: reads see the versions below it.
    timestamp: Timestamp,
    /// How stale the snapshot may have been when the transaction began.
    staleness: Option<Duration>,
    /// This node's append counts before the start timestamp was allocated.
    since: Option<AppendCounts>,
    /// Each partition's admission index: a replica that has applied it can serve the reads.
    admitted: GroupMap<Index>,
    reads: Reads,
    recent_ids: RecentIds,
    /// In a statement with `IN TRANSACTIONS`: the snapshot that its input comes from, or the next batch while that is read.
    input: Option<Box<Self>>,
    write_set: WriteSet,
    access: Access,
    scope: Scope,
    projection: Option<Arc<Slot>>,
    locality: Locality,
    read_time: ReadTime,
    /// The feed of a `db.changes` between two pages, and where it ends.
    feed: Option<Box<(history::feed::FeedReader, Timestamp)>>,
    /// A statement has observed the start timestamp itself, which no validation can vouch for at another one.
    is_pinned: bool,
    effects: Option<Box<effects::Effects>>,
}

/// Whether a transaction reads the current snapshot or a historical one.
#[derive(Debug)]
enum ReadTime {
    Current,
    /// For a statement with `AS OF`, this holds the enclosing transaction, which resumes afterwards.
    Historical(Option<Box<Transaction>>),
}

/// Whether a transaction writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The transaction never writes, so its reads are not recorded.
    ReadOnly,
    /// None of its statements so far can write.
    Reading,
    Writing,
}

/// Who has begun a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// A client, or the node for its own work.
    Explicit,
    /// One statement, which the server can repeat and which may commit in batches.
    Autocommit,
}

/// What a transaction can read from this node alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Locality {
    /// Nothing is known to be local: the transaction reads from the partitions' leaders.
    Distributed,
    /// This node is the only voter, and has admitted a snapshot that read-only transactions share to all partitions.
    SharedSnapshot,
    /// The snapshot is closed, so any replica that has come that far serves it.
    Closed,
}

impl Transaction {
    /// Moves the transaction out, and leaves an empty one with the same snapshot and activity.
    fn take(&mut self) -> Self {
        let empty = self.manager.at(&self.activity, self.timestamp, None);
        std::mem::replace(self, empty)
    }

    fn trace_statement(&self, parameters: &Map) {
        probe::trace(Event::Statement { attempt: self.attempt, start_ts: self.timestamp, parameters });
    }

    fn page_memory(&self) -> Reservation {
        Reservation::new(&self.activity, Purpose::Page)
    }

    /// Marks the transaction as read-only.
    pub(crate) fn only_reads(&mut self) {
        self.access = Access::ReadOnly;
    }

    fn is_read_only(&self) -> bool {
        self.access == Access::ReadOnly
    }

    fn expect_writes(&mut self) {
        if self.access == Access::Reading {
            self.access = Access::Writing;
        }
    }

    fn may_write(&self) -> bool {
        self.access == Access::Writing || !self.write_set.is_empty()
    }

    fn is_autocommit(&self) -> bool {
        self.scope == Scope::Autocommit
    }

    fn is_shared_snapshot(&self) -> bool {
        self.locality == Locality::SharedSnapshot
    }

    /// The start timestamp of the first attempt.
    pub fn age(&self) -> Timestamp {
        self.attempt.age
    }
}

/// The error for a conflict with another transaction.
fn conflict() -> ClusterError {
    let what = "another transaction has changed what this one has read, or wants to change the same";
    ClusterError::new(ErrorCode::Conflict, what)
}

fn random_bytes<const N: usize>() -> Result<[u8; N], ClusterError> {
    let mut bytes = [0; N];
    random::fill(&mut bytes).map_err(|error| {
        ClusterError::new(ErrorCode::Internal, format!("the system gives no random bytes: {error}"))
    })?;
    Ok(bytes)
}
