//! The node's [projection](kotoba_query::Projection): how statements get the one that equals their snapshot.
//!
//! | module | role |
//! |---|---|
//! | `builder` | the task that builds and advances it |
//! | `fence` | spares that while nothing is written |
//! | `memory` | shares the budget among databases |
//! | `policy` | decides whether the node keeps one |
//! | `retained` | bounds the memory that old snapshots keep alive |
//! | `warm_up` | rebuilds it after a restart |
//!
//! The store remains the source of truth. A statement that gets no projection reads the store, with the same results.

mod builder;
mod fence;
mod memory;
mod policy;
mod retained;
mod warm_up;

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::AtomicBool},
    time::Duration,
};

use kotoba_graph::feed::ProjectionRefresher;
use kotoba_isolation::{
    ProjectionWait,
    projection::{ProjectionPin, ProjectionSink, ProjectionSnapshot},
};
use kotoba_node::routing::Router;
use kotoba_query::{Benefit, Failure, IndexKey, Statement};
use kotoba_rpc::types::resources::NoProjection;
use kotoba_runtime::{MutexExt as _, left};
use kotoba_txn::Timestamp;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use self::fence::StandingFence;
pub(crate) use self::{fence::FenceCheck, memory::ProjectionMemory, warm_up::WarmUp};
use crate::{
    manager::TransactionManager, past::retention::ADVANCES_PER_PERIOD, single_flight::SingleFlight,
    supervision::budget::Budget, timestamp::client::TimestampClient, transaction::Transaction,
};

/// How long a cheap statement waits for a round, beside its messages. Then it reads the store.
const SHORT_WAIT: Duration = Duration::from_millis(20);
/// How much longer a writer waits for each lookup that it would save.
const LOOKUP_WAIT: Duration = Duration::from_micros(250);
/// How long a costly statement waits for a round, or for a build that makes no progress.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// How long it waits for a build that does. On the store it may cost many times as much as the whole build.
const BUILD_WAIT: Duration = Duration::from_secs(60);
/// How long a weak reader waits for work of the builder that may need the leaders.
const CLOSED_WAIT: Duration = Duration::from_millis(500);
/// How long after its last reader the projection stops following writes.
const IDLE_AFTER: Duration = Duration::from_secs(300);
/// The number of writes from which a commit waits for the projection, and the longest such wait.
const LARGE_COMMIT_WRITES: usize = 2048;
const BACKPRESSURE: Duration = Duration::from_secs(1);
/// The maximum number of requested indexes that are not built yet.
const WANTED_INDEXES_MAX: usize = 64;

/// The statements' side of the projection.
#[derive(Debug)]
pub(crate) struct ProjectionService {
    router: Arc<Router>,
    timestamps: Arc<TimestampClient>,
    budget: Budget,
    memory: Arc<ProjectionMemory>,
    /// The projection is to be dropped, because another database needs the memory or nobody reads it.
    is_evicted: AtomicBool,
    /// Another database needs the part of it that exceeds this one's share.
    must_shrink: AtomicBool,
    status: watch::Sender<Status>,
    demand: watch::Sender<Demand>,
    /// Explicit transactions that may want a snapshot later. The builder stops at their timestamps.
    open: Mutex<Vec<Weak<ProjectionPin>>>,
    /// A read-only transaction has begun without a fence.
    wants_fence: AtomicBool,
    quorum_reads: SingleFlight<bool>,
    /// The projection of the layout that this one has replaced, until the builder takes it.
    inherited: Mutex<Option<Box<ProjectionRefresher<ProjectionSink>>>>,
}

/// What the builder publishes.
#[derive(Debug, Default)]
struct Status {
    snapshot: Option<Arc<ProjectionSnapshot>>,
    /// When the builder began its current work.
    busy_since: Option<Instant>,
    /// When the current build last applied a batch.
    built_at: Option<Instant>,
    /// The timestamp of the current round, if that is closed and so needs no leader.
    closed_round: Option<Timestamp>,
    /// How long the leaders took to answer in the last round.
    round_trip: Duration,
    /// The last round failed. Statements read the store, which may need fewer partitions.
    has_failed: bool,
    /// The last build did not fit, and the next is not due yet.
    is_too_large: bool,
    /// Why the policy allows no projection.
    veto: Option<NoProjection>,
    /// While it holds, `snapshot` is the latest state.
    fence: Option<Arc<StandingFence>>,
}

/// What statements ask of the builder.
#[derive(Debug, Default)]
struct Demand {
    timestamp: Timestamp,
    indexes: BTreeSet<IndexKey>,
    last_reader: Option<Instant>,
}

impl Demand {
    /// Whether a reader was recent enough for the projection to follow writes in the background.
    fn is_recent(&self) -> bool {
        self.last_reader.is_some_and(|last| last.elapsed() < IDLE_AFTER)
    }

    /// Raises the requested timestamp. Returns whether the builder must be woken.
    fn raise(&mut self, timestamp: Timestamp) -> bool {
        let is_later = timestamp > self.timestamp;
        self.timestamp = self.timestamp.max(timestamp);
        is_later
    }
}

impl ProjectionService {
    pub(super) fn new(
        router: Arc<Router>,
        timestamps: Arc<TimestampClient>,
        budget: Budget,
        memory: Arc<ProjectionMemory>,
    ) -> Self {
        Self {
            router,
            timestamps,
            budget,
            memory,
            is_evicted: AtomicBool::new(false),
            must_shrink: AtomicBool::new(false),
            status: watch::Sender::default(),
            demand: watch::Sender::default(),
            open: Mutex::default(),
            wants_fence: AtomicBool::new(false),
            quorum_reads: SingleFlight::default(),
            inherited: Mutex::default(),
        }
    }

    /// Starts the builder, which does nothing until a statement wants the projection.
    pub(super) fn start(transactions: &Arc<TransactionManager>) {
        let (handle, demand) = (&transactions.router.handle, transactions.projection.demand.subscribe());
        handle.spawn(builder::run(Arc::downgrade(transactions), Arc::clone(&handle.layout), demand));
        handle.spawn(policy::run(Arc::downgrade(&transactions.projection)));
        let blocking = handle.database.blocking_fence.subscribe();
        handle.spawn(fence::lift_fences(Arc::downgrade(&transactions.projection), blocking));
    }

    fn set_veto(&self, veto: Option<NoProjection>) {
        if !self.status.send_if_modified(|status| std::mem::replace(&mut status.veto, veto) != veto) {
            return;
        }
        match veto {
            Some(veto) => tracing::info!("statements read the store: {}", veto.reason()),
            None => tracing::info!("statements may use the projection again"),
        }
        // The builder frees the projection, and builds the next one only for a statement.
        self.demand.send_modify(|demand| demand.timestamp = Timestamp::ZERO);
    }

    /// Asks for indexes in later snapshots.
    pub(super) fn want_indexes(&self, keys: &[IndexKey]) {
        self.demand.send_if_modified(|Demand { indexes, .. }| {
            let before = indexes.len();
            indexes.extend(keys.iter().take(WANTED_INDEXES_MAX.saturating_sub(before)).cloned());
            indexes.len() > before
        });
    }

    pub(super) fn latest(&self) -> Option<Arc<ProjectionSnapshot>> {
        self.status.borrow().snapshot.clone()
    }

    /// Brings the projection to a timestamp, if there is one. Returns whether it got there in time.
    pub(super) async fn follow(&self, timestamp: Timestamp) -> bool {
        self.latest().is_some()
            && self.reach(timestamp, ProjectionWait::Statement(Benefit::Small)).await.is_some()
    }

    /// A snapshot that holds at this timestamp or a later one. `None`: it is not worth waiting for.
    pub(super) async fn reach(
        &self,
        timestamp: Timestamp,
        wait: ProjectionWait,
    ) -> Option<Arc<ProjectionSnapshot>> {
        let (mut status, began) = (self.status.subscribe(), Instant::now());
        // A reader that needs no leader waits long only for the first build, or for a closed round that reaches its timestamp.
        let closed_deadline = match (wait, &*status.borrow()) {
            (ProjectionWait::Closed(_), Status { snapshot: Some(_), busy_since, .. }) => {
                Some(busy_since.unwrap_or(began) + CLOSED_WAIT)
            }
            _ => None,
        };
        loop {
            let until = {
                let status = status.borrow_and_update();
                if let Some(snapshot) = status.snapshot.as_ref().filter(|known| known.through >= timestamp) {
                    return Some(Arc::clone(snapshot));
                }
                let since = status.busy_since.unwrap_or(began);
                let short = since.min(began) + SHORT_WAIT + 3 * status.round_trip;
                let until = match wait {
                    _ if status.is_too_large || status.has_failed || status.veto.is_some() => began,
                    ProjectionWait::Statement(Benefit::Large) | ProjectionWait::Closed(Benefit::Large) => {
                        (status.built_at.unwrap_or(since) + LONG_WAIT).min(since + BUILD_WAIT)
                    }
                    ProjectionWait::Lookups(count) if status.snapshot.is_some() => {
                        short + LOOKUP_WAIT * count as u32
                    }
                    _ => short,
                };
                match closed_deadline {
                    Some(deadline) if status.closed_round < Some(timestamp) => until.min(deadline),
                    _ => until,
                }
            };
            self.demand.send_if_modified(|demand| {
                demand.last_reader = Some(began);
                demand.raise(timestamp)
            });
            if Instant::now() >= until {
                return None;
            }
            // A build's progress extends the wait without a notification.
            _ = timeout(left(until), status.changed()).await;
        }
    }

    /// Requests that the projection be built, and follow writes in the background.
    pub(super) fn keep_following(&self, timestamp: Timestamp) {
        let is_absent = {
            let status = self.status.borrow();
            status.snapshot.is_none() && status.busy_since.is_none()
        };
        self.demand.send_if_modified(|demand| {
            let is_idle = is_absent || !demand.is_recent();
            demand.last_reader = Some(Instant::now());
            is_idle && demand.raise(timestamp)
        });
    }

    fn expect(&self, pin: &Arc<ProjectionPin>) {
        let mut open = self.open();
        if open.len() == open.capacity() {
            open.retain(|pin| pin.strong_count() > 0);
            let kept = open.len();
            open.reserve(kept);
        }
        open.push(Arc::downgrade(pin));
    }

    fn open(&self) -> MutexGuard<'_, Vec<Weak<ProjectionPin>>> {
        self.open.locked()
    }

    /// The open transactions that have no snapshot yet and start at a timestamp or later, oldest first.
    fn open_from(&self, timestamp: Timestamp) -> Vec<Arc<ProjectionPin>> {
        let mut pins = Vec::new();
        self.open().retain(|pin| {
            let pin = pin.upgrade().filter(|pin| pin.timestamp() >= timestamp && pin.snapshot().is_none());
            pin.map(|pin| pins.push(pin)).is_some()
        });
        pins.sort_by_key(|pin| pin.timestamp());
        pins
    }

    pub(crate) fn is_allowed(&self) -> bool {
        self.budget.projection_bytes > 0 && self.status.borrow().veto.is_none()
    }

    /// Backpressure: a large commit waits briefly for a projection that is in use. Otherwise the next readers would wait, or read the
    /// store.
    pub(crate) async fn await_catch_up(&self, writes: usize) {
        let Self { status, demand, .. } = self;
        let is_needed = writes >= bound!(LARGE_COMMIT_WRITES, 8) && status.borrow().snapshot.is_some();
        if !is_needed || !demand.borrow().is_recent() {
            return;
        }
        let until = Instant::now() + BACKPRESSURE;
        // The commit has succeeded either way.
        let _ = timeout(BACKPRESSURE, Box::pin(self.catch_up(until))).await;
    }

    /// Waits until the projection has reached a fresh timestamp, or cannot.
    async fn catch_up(&self, until: Instant) {
        let Self { status, demand, .. } = self;
        let Ok(timestamp) = self.timestamps.allocate_timestamp(until).await else { return };
        demand.send_if_modified(|demand| demand.raise(timestamp));
        let is_over = |status: &Status| {
            status.has_failed || status.snapshot.as_ref().is_none_or(|latest| latest.through >= timestamp)
        };
        drop(status.subscribe().wait_for(is_over).await);
    }
}

impl Transaction {
    /// Makes the builder keep the snapshot of an explicit transaction, in case it passes that timestamp before a statement needs it.
    pub(crate) fn expect_statements(&mut self) {
        if self.manager.projection.is_allowed()
            && let Some(pin) = self.core.expect_projection()
        {
            self.manager.projection.expect(pin);
        }
    }

    /// A low timestamp whose snapshot is known to equal this transaction's, so that more replicas can serve it. Most of its retention
    /// is still ahead.
    pub(crate) fn bookmark_timestamp(&self) -> Timestamp {
        let retention = self.manager.retention().unwrap_or_default();
        let recent = retention
            .period
            .map_or(0, |period| self.core.timestamp().0.saturating_sub(period / ADVANCES_PER_PERIOD));
        self.core
            .snapshot()
            .lowest_equal_timestamp()
            .max(Timestamp(recent))
            .max(retention.horizon())
            .min(self.core.timestamp())
    }

    /// Begins a statement, with the projection if that is worth the wait.
    ///
    /// # Errors
    /// If the transaction is aborted meanwhile.
    pub(crate) async fn begin_statement(&mut self, statement: &Statement) -> Result<(), Failure> {
        let metrics = &self.manager.router.handle.shared.metrics.projection;
        match self.activity.within(pin!(self.core.begin_statement(statement))).await? {
            Some(true) => _ = metrics.hits.inc(),
            Some(false) if self.manager.projection.is_allowed() => _ = metrics.misses.inc(),
            _ => {}
        }
        Ok(())
    }
}
