//! The node's [projection](kotoba_query::Projection): how statements get the one that equals their snapshot.
//!
//! | module | role |
//! |---|---|
//! | `builder` | the task that builds and advances it |
//! | `admission` | asks all leaders whether anything has changed |
//! | `fence` | spares that while nothing is written |
//! | `policy` | decides whether the node keeps one |
//! | `sink` | decodes entities into it |
//! | `retained` | bounds the memory that old snapshots keep alive |
//!
//! The store stays the truth. Whoever gets no projection reads the store, with the same results.

pub(super) mod admission;
mod builder;
mod fence;
mod policy;
mod retained;
mod single_flight;
mod sink;

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_graph::mvcc::Identity;
use kotoba_node::probe::{self, Event};
use kotoba_query::{Benefit, Failure, IndexKey, Projection, Statement};
use kotoba_rpc::types::resources::NoProjection;
use kotoba_runtime::left;
use kotoba_txn::Timestamp;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use self::{fence::StandingFence, single_flight::SingleFlight};
use super::{
    Locality, Transaction, TransactionManager, history::retention::ADVANCES_PER_PERIOD,
    supervision::activity::Activity,
};

/// How long a cheap statement waits for a round, beside its messages. Then it reads the store.
const SHORT_WAIT: Duration = Duration::from_millis(20);
/// How long a costly statement waits for a round or a build.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// How long a weak reader waits for a round that was under way when it came.
const CLOSED_WAIT: Duration = Duration::from_millis(500);
/// How long after its last reader the projection stops following writes.
const IDLE_AFTER: Duration = Duration::from_secs(300);
/// Writes from which on a commit waits for the projection, and how long at most.
const LARGE_COMMIT_WRITES: usize = 2048;
const BACKPRESSURE: Duration = Duration::from_secs(1);
/// Indexes that are wanted and not built yet, at most.
const WANTED_INDEXES_MAX: usize = 64;

/// The statements' side of the projection.
#[derive(Debug, Default)]
pub(crate) struct ProjectionService {
    status: watch::Sender<Status>,
    demand: watch::Sender<Demand>,
    /// Explicit transactions that may want a snapshot later. The builder stops at their timestamps.
    open: Mutex<Vec<Weak<Slot>>>,
    /// A read-only transaction has begun without a fence.
    wants_fence: AtomicBool,
    quorum_reads: SingleFlight<bool>,
}

/// What the builder publishes.
#[derive(Debug, Default)]
struct Status {
    snapshot: Option<Arc<Snapshot>>,
    /// When the work began that the builder is busy with.
    busy_since: Option<Instant>,
    /// How long the leaders took to answer in the last round.
    round_trip: Duration,
    /// The last round failed. Statements read the store, which may need fewer partitions.
    has_failed: bool,
    /// The last build did not fit, and the next is not due yet.
    is_too_large: bool,
    /// Why the policy allows no projection.
    veto: Option<NoProjection>,
    /// While it stands, `snapshot` is the latest state.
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
    /// Whether the projection follows writes while no statement asks.
    fn is_recent(&self) -> bool {
        self.last_reader.is_some_and(|last| last.elapsed() < IDLE_AFTER)
    }

    /// Returns whether the builder has to hear of it.
    fn raise(&mut self, timestamp: Timestamp) -> bool {
        let is_later = timestamp > self.timestamp;
        self.timestamp = self.timestamp.max(timestamp);
        is_later
    }
}

/// A projection, and the timestamps at which it equals the store.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) projection: Arc<Projection>,
    /// Counts the projections that this node has published.
    version: u64,
    bytes: usize,
    pub(super) from: Timestamp,
    pub(super) through: Timestamp,
    /// Each partition's admission index for `through`.
    admitted: GroupMap<Index>,
    /// The nodes that are missing for edges which are visible otherwise.
    awaited_targets: Vec<Identity>,
}

/// Where a transaction keeps its snapshot.
#[derive(Debug)]
pub(crate) struct Slot {
    timestamp: Timestamp,
    activity: Arc<Activity>,
    snapshot: OnceLock<Arc<Snapshot>>,
}

impl Slot {
    fn fill(&self, snapshot: &Arc<Snapshot>) {
        if self.snapshot.set(Arc::clone(snapshot)).is_ok() {
            self.activity.projection_version.store(snapshot.version, Relaxed);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some(snapshot) = self.snapshot.get() {
            let _ = self.activity.projection_version.compare_exchange(snapshot.version, 0, Relaxed, Relaxed);
        }
    }
}

impl ProjectionService {
    /// Starts the builder, which does nothing until a statement wants the projection.
    pub(super) fn start(transactions: &Arc<TransactionManager>) {
        let demand = transactions.projection.demand.subscribe();
        kotoba_runtime::spawn(builder::run(Arc::downgrade(transactions), demand));
        kotoba_runtime::spawn(policy::run(Arc::downgrade(transactions)));
        let blocking = transactions.router.handle.shared.blocking_fence.subscribe();
        kotoba_runtime::spawn(fence::lift_fences(Arc::downgrade(transactions), blocking));
    }

    fn set_veto(&self, veto: Option<NoProjection>) {
        if !self.status.send_if_modified(|status| std::mem::replace(&mut status.veto, veto) != veto) {
            return;
        }
        match veto {
            Some(veto) => kotoba_runtime::info!("statements read the store: {}", veto.reason()),
            None => kotoba_runtime::info!("statements may use the projection again"),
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

    pub(super) fn latest(&self) -> Option<Arc<Snapshot>> {
        self.status.borrow().snapshot.clone()
    }

    /// Brings the projection to a timestamp, if there is one. Returns whether it got there in time.
    pub(super) async fn follow(&self, timestamp: Timestamp) -> bool {
        self.latest().is_some() && self.reach(timestamp, Benefit::Small).await.is_some()
    }

    /// A snapshot that holds at this timestamp or a later one. `None`: it is not worth waiting for.
    async fn reach(&self, timestamp: Timestamp, benefit: Benefit) -> Option<Arc<Snapshot>> {
        let (mut status, began) = (self.status.subscribe(), Instant::now());
        loop {
            let until = {
                let status = status.borrow_and_update();
                if let Some(snapshot) = status.snapshot.as_ref().filter(|known| known.through >= timestamp) {
                    return Some(Arc::clone(snapshot));
                }
                let since = status.busy_since.unwrap_or(began);
                match benefit {
                    _ if status.is_too_large || status.has_failed || status.veto.is_some() => began,
                    Benefit::Large => since + LONG_WAIT,
                    _ => since.min(began) + SHORT_WAIT + 3 * status.round_trip,
                }
            };
            self.demand.send_if_modified(|demand| {
                demand.last_reader = Some(began);
                demand.raise(timestamp)
            });
            if Instant::now() >= until || timeout(left(until), status.changed()).await.is_err() {
                return None;
            }
        }
    }

    /// Like [`Self::reach`], for a reader that needs no leader. It must not wait long for a round that does.
    async fn reach_closed(&self, timestamp: Timestamp, benefit: Benefit) -> Option<Arc<Snapshot>> {
        let round_began = {
            let status = self.status.borrow();
            status.busy_since.filter(|_| status.snapshot.is_some())
        };
        let reaching = self.reach(timestamp, benefit);
        match round_began {
            Some(began) => timeout(left(began + CLOSED_WAIT), reaching).await.ok().flatten(),
            None => reaching.await,
        }
    }

    fn open(&self) -> MutexGuard<'_, Vec<Weak<Slot>>> {
        self.open.lock().expect("no holder of this lock panics")
    }

    /// The open transactions that have no snapshot yet and start at a timestamp or later, oldest first.
    fn open_from(&self, timestamp: Timestamp) -> Vec<Arc<Slot>> {
        let mut slots = Vec::new();
        self.open().retain(|slot| {
            let slot =
                slot.upgrade().filter(|slot| slot.timestamp >= timestamp && slot.snapshot.get().is_none());
            slot.map(|slot| slots.push(slot)).is_some()
        });
        slots.sort_by_key(|slot| slot.timestamp);
        slots
    }
}

impl TransactionManager {
    /// Backpressure: a large commit waits a little for a projection that is in use. Else the next readers would, or would read
    /// the store.
    pub(crate) async fn await_projection(&self, writes: usize) {
        let ProjectionService { status, demand, .. } = &self.projection;
        let is_needed = writes >= bound!(LARGE_COMMIT_WRITES, 8) && status.borrow().snapshot.is_some();
        if !is_needed || !demand.borrow().is_recent() {
            return;
        }
        let until = Instant::now() + BACKPRESSURE;
        let waiting = async {
            let Ok(timestamp) = self.allocate_timestamp(until).await else { return };
            demand.send_if_modified(|demand| demand.raise(timestamp));
            let is_over = |status: &Status| {
                status.has_failed || status.snapshot.as_ref().is_none_or(|latest| latest.through >= timestamp)
            };
            drop(status.subscribe().wait_for(is_over).await);
        };
        // The commit has succeeded either way.
        let _ = timeout(BACKPRESSURE, Box::pin(waiting)).await;
    }
}

impl Transaction {
    /// Has the builder keep the snapshot of an explicit transaction, should it pass that timestamp before a statement asks.
    pub(crate) fn expect_statements(&mut self) {
        if !self.can_use_projection() || self.snapshot().is_some() {
            return;
        }
        let slot = Arc::downgrade(self.projection.insert(self.empty_slot()));
        let mut open = self.manager.projection.open();
        if open.len() == open.capacity() {
            open.retain(|slot| slot.strong_count() > 0);
            let kept = open.len();
            open.reserve(kept);
        }
        open.push(slot);
    }

    /// Gives a read-only transaction the projection that equals its snapshot.
    pub(super) fn pin_snapshot(&mut self, snapshot: &Arc<Snapshot>) {
        self.projection.insert(self.empty_slot()).fill(snapshot);
        if self.admitted.is_empty() {
            self.admitted.clone_from(&snapshot.admitted);
        }
    }

    /// The lowest timestamp whose snapshot is known to equal this transaction's.
    pub(crate) fn lowest_equal_timestamp(&self) -> Timestamp {
        self.snapshot().map_or(self.timestamp, |snapshot| snapshot.from.min(self.timestamp))
    }

    /// A low timestamp whose snapshot is known to equal this transaction's, so that more replicas can serve it. Most of its retention
    /// is still ahead.
    pub(crate) fn bookmark_timestamp(&self) -> Timestamp {
        let retention = self.manager.retention().unwrap_or_default();
        let recent = retention
            .period
            .map_or(0, |period| self.timestamp.0.saturating_sub(period / ADVANCES_PER_PERIOD));
        self.lowest_equal_timestamp().max(Timestamp(recent)).max(retention.horizon()).min(self.timestamp)
    }

    /// A statement that may write has begun: later ones will read the store.
    pub(crate) fn expect_no_projection(&mut self) {
        self.projection.take_if(|slot| slot.snapshot.get().is_none());
    }

    /// Gets the projection for a statement, if that is worth the wait.
    ///
    /// # Errors
    /// If the transaction is aborted meanwhile.
    pub(crate) async fn attach_projection(&mut self, statement: &Statement) -> Result<(), Failure> {
        let activity = Arc::clone(&self.activity);
        activity.within(pin!(self.await_snapshot(statement).map(Ok))).await
    }

    async fn await_snapshot(&mut self, statement: &Statement) {
        if !self.write_set.is_empty() {
            self.projection = None;
            return;
        }
        let (manager, benefit) = (Arc::clone(&self.manager), statement.benefit());
        if benefit < Benefit::Small || !self.can_use_projection() {
            return;
        }
        let latest = match self.snapshot() {
            Some(_) => None,
            None if self.locality == Locality::Closed => {
                manager.projection.reach_closed(self.timestamp, benefit).await
            }
            None => manager.projection.reach(self.timestamp, benefit).await,
        };
        let metrics = &manager.router.handle.shared.metrics.projection;
        // Batches may replace every page of their input's snapshot, and must not be aborted for that.
        let can_keep = |snapshot: &Arc<Snapshot>| {
            !statement.commits_in_batches() || snapshot.bytes <= manager.budget.query_bytes / 8
        };
        let snapshot = self.snapshot().cloned().or(latest).filter(can_keep);
        let Some(snapshot) = snapshot.filter(|snapshot| self.move_to(snapshot, benefit)) else {
            metrics.misses.inc();
            return;
        };
        metrics.hits.inc();
        if self.admitted.is_empty() {
            self.admitted.clone_from(&snapshot.admitted);
        }
        if !self.snapshot().is_some_and(|own| Arc::ptr_eq(own, &snapshot)) {
            // A new slot: the builder may be about to fill the old one, for the old timestamp.
            self.projection = None;
            self.projection.insert(self.empty_slot()).fill(&snapshot);
        }
    }

    /// Below feature level 9 there are no change rows.
    fn can_use_projection(&self) -> bool {
        self.reads.repeated.is_none()
            && !self.reads_past()
            && self.manager.budget.projection_bytes > 0
            && (self.snapshot().is_some() || self.manager.projection.status.borrow().veto.is_none())
    }

    /// A projection at the start timestamp or a later one, without the transaction's writes, if it has an index.
    pub(crate) async fn projection_with(&self, index: &IndexKey) -> Option<Arc<Projection>> {
        if !self.can_use_projection() {
            return None;
        }
        let service = &self.manager.projection;
        let snapshot = service.reach(self.timestamp, Benefit::Large).await?;
        if snapshot.projection.index(index).is_none() {
            service.want_indexes(std::slice::from_ref(index));
            return None;
        }
        Some(Arc::clone(&snapshot.projection))
    }

    /// The nodes whose creation would add edges to the transaction's projection.
    pub(crate) fn awaited_targets(&self) -> Vec<Identity> {
        self.snapshot().map(|snapshot| snapshot.awaited_targets.clone()).unwrap_or_default()
    }

    /// Returns whether a snapshot is this transaction's. One that has observed nothing yet can take a later start timestamp for that.
    fn move_to(&mut self, snapshot: &Snapshot, benefit: Benefit) -> bool {
        if snapshot.from <= self.timestamp {
            return true;
        }
        // A statement can observe what leaves no trace here: a timestamp, or a search without hits.
        let has_read_nothing = (self.statements == 0 || mutant!(M388))
            && self.reads.keys.is_empty()
            && (self.admitted.is_empty() || self.is_shared_snapshot());
        // An explicit transaction keeps the snapshot of its beginning wherever the store is quick enough.
        if !(has_read_nothing || mutant!(M352)) || !(self.is_autocommit() || benefit == Benefit::Large) {
            return false;
        }
        probe::trace(Event::Refreshed { attempt: self.attempt, start_ts: snapshot.through });
        (self.timestamp, self.admitted) = (snapshot.through, GroupMap::default());
        self.locality = Locality::Distributed;
        true
    }

    /// The projection that equals what the transaction sees.
    pub(crate) fn current_projection(&self) -> Option<Arc<Projection>> {
        let snapshot =
            self.snapshot().filter(|_| self.write_set.is_empty() && self.reads.repeated.is_none())?;
        Some(Arc::clone(&snapshot.projection))
    }

    /// The transaction's projection or else the node's latest, for what does not depend on time.
    pub(crate) fn any_projection(&self) -> Option<Arc<Projection>> {
        let snapshot = self.snapshot().cloned().or_else(|| self.manager.projection.latest())?;
        Some(Arc::clone(&snapshot.projection))
    }

    fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.projection.as_ref()?.snapshot.get()
    }

    fn empty_slot(&self) -> Arc<Slot> {
        Arc::new(Slot {
            timestamp: self.timestamp,
            activity: Arc::clone(&self.activity),
            snapshot: OnceLock::new(),
        })
    }
}
