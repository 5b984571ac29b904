//! Session and eventual reads, at the node's [safe timestamp](kotoba_txn::SafeTimestamp). `docs/internals/transactions.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `rounds` | the task that runs closing rounds |
//! | `replicas` | which replica serves a partition, and how far it is closed |

mod replicas;
mod rounds;

use std::{sync::Arc, time::Duration};

use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_graph::mvcc::CLOSED;
use kotoba_isolation::{
    Locality, ReadSnapshot,
    projection::ProjectionSnapshot,
    weak_reads::{Choice, Demand, ProjectedRange, WeakReads},
};
use kotoba_node::routing::Router;
use kotoba_placement::health::Sickness;
use kotoba_rpc::types::{QueryOptions, ReadLevel};
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use crate::{
    commit::proposal::Proposer, projection::ProjectionService, read::transport::ReadService,
    timestamp::client::TimestampClient,
};

/// How long a reader waits for a round.
const ROUND_WAIT: Duration = Duration::from_secs(2);
/// How long after the last weak read the rounds go on.
const DEMAND: Duration = Duration::from_secs(5);
/// The minimum interval at which readers refresh the safe timestamp from the local replicas.
const REFRESH: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct ClosingService {
    router: Arc<Router>,
    timestamps: Arc<TimestampClient>,
    proposer: Arc<Proposer>,
    reads: Arc<ReadService>,
    projection: Arc<ProjectionService>,
    /// Waiting readers are notified when a round has made progress.
    state: watch::Sender<State>,
    /// Starts the next round at once.
    wanted: Arc<Notify>,
}

#[derive(Debug, Default)]
struct State {
    reads: WeakReads<Instant>,
    refreshed_at: Option<Instant>,
    /// Whether the node lacked a replica of some partition at that refresh.
    is_partial: bool,
    last_reader: Option<Instant>,
    /// The lowest maximum staleness since weak reads came into demand.
    tightest_bound: Option<Duration>,
    /// The last round that a reader waits for.
    awaited: u64,
}

impl State {
    fn is_in_demand(&self) -> bool {
        self.last_reader.is_some_and(|last| last.elapsed() < DEMAND)
    }
}

/// The snapshot of a weak read.
pub(super) struct WeakSnapshot {
    pub(super) snapshot: ReadSnapshot,
    pub(super) projection: Option<Arc<ProjectionSnapshot>>,
    pub(super) age: Option<Duration>,
}

/// The best snapshot that the node has, and the projection at it.
type Candidate = (Choice, Option<Arc<ProjectionSnapshot>>);

impl ClosingService {
    pub(super) fn new(
        router: Arc<Router>,
        timestamps: Arc<TimestampClient>,
        proposer: Arc<Proposer>,
        reads: Arc<ReadService>,
        projection: Arc<ProjectionService>,
    ) -> Self {
        let (state, wanted) = Default::default();
        Self { router, timestamps, proposer, reads, projection, state, wanted }
    }

    pub(super) fn start(self: &Arc<Self>) {
        let handle = &self.router.handle;
        handle.spawn(rounds::run(
            Arc::downgrade(self),
            Arc::clone(&self.wanted),
            Arc::clone(&handle.database),
        ));
    }

    /// Changes the state without waking readers.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.state.send_if_modified(|state| result.replace(change(state)).is_some());
        result.expect("the change has run")
    }

    /// The snapshot for a session or eventual transaction, if the node has one that is good enough.
    pub(super) async fn weak_snapshot(&self, options: &QueryOptions) -> Option<WeakSnapshot> {
        let (Choice { timestamp, is_closed, age, .. }, projection) = self.await_candidate(options).await?;
        self.update(|state| state.reads.on_served(timestamp));
        self.router.handle.shared.metrics.weak_reads.inc();
        let snapshot = if is_closed {
            ReadSnapshot::admitted(timestamp, self.closed_everywhere(), Locality::Closed)
        } else {
            ReadSnapshot::at(timestamp)
        };
        Some(WeakSnapshot { snapshot, projection, age })
    }

    /// Whether the node would answer a weak read now.
    pub(super) async fn serves(&self, options: &QueryOptions) -> bool {
        if !self.has_closed_timestamps() {
            return self.router.is_alone();
        }
        // Without a bound a probe needs no rounds, so an idle cluster stays idle.
        self.refresh_safe_timestamp();
        options.max_staleness.is_none() && self.candidate(options).is_some()
            || self.await_candidate(options).await.is_some()
    }

    /// A lone node is its own majority.
    pub(super) fn has_closed_timestamps(&self) -> bool {
        !self.router.is_alone()
    }

    async fn await_candidate(&self, options: &QueryOptions) -> Option<Candidate> {
        self.refresh_safe_timestamp();
        let (was_in_demand, is_partial) = self.update(|state| {
            let was_in_demand = state.is_in_demand();
            state.last_reader = Some(Instant::now());
            state.tightest_bound =
                state.tightest_bound.filter(|_| was_in_demand).into_iter().chain(options.max_staleness).min();
            (was_in_demand, state.is_partial)
        });
        if !was_in_demand {
            self.wanted.notify_one();
        }
        // Only rounds report the progress of other nodes' replicas.
        let is_outdated = is_partial && !was_in_demand;
        match self.candidate(options) {
            Some(candidate) if !is_outdated => Some(candidate),
            candidate if self.is_isolated() => candidate,
            _ => Box::pin(self.await_round(options, is_outdated)).await,
        }
    }

    async fn await_round(&self, options: &QueryOptions, awaits_end: bool) -> Option<Candidate> {
        let mut progress = self.state.subscribe();
        let round = self.update(|state| {
            state.awaited = state.reads.begun + 1;
            state.awaited
        });
        self.wanted.notify_one();
        let waiting = async {
            while progress.changed().await.is_ok() && progress.borrow().reads.ended < round {
                if let Some(candidate) = self.candidate(options).filter(|_| !awaits_end) {
                    return Some(candidate);
                }
            }
            None
        };
        timeout(ROUND_WAIT, waiting).await.ok().flatten().or_else(|| self.candidate(options))
    }

    fn candidate(&self, options: &QueryOptions) -> Option<Candidate> {
        let (projection, is_isolated) = (self.projection.latest(), self.is_isolated());
        let bookmark = Timestamp(if options.level == ReadLevel::Session { options.after.0 } else { 0 });
        let range = projection.as_ref().map(|it| ProjectedRange {
            from: it.from,
            through: it.through,
            is_complete: it.projection.is_complete(),
        });
        let (demand, age) = (Demand { bookmark, max_staleness: options.max_staleness }, |at| {
            clock::now().saturating_duration_since(at)
        });
        let choice = self.state.borrow().reads.choose(demand, range, is_isolated, age)?;
        Some((choice, projection.filter(|_| choice.uses_projection)))
    }

    /// Raises the safe timestamp from the local replicas' closed timestamps.
    fn refresh_safe_timestamp(&self) {
        let is_due = self.update(|state| {
            let is_due = state.refreshed_at.is_none_or(|at| at.elapsed() >= REFRESH);
            is_due.then(|| state.refreshed_at = Some(Instant::now())).is_some()
        });
        if is_due {
            let closed: Vec<_> =
                self.router.partitions().map(|partition| self.closed_here(partition)).collect();
            self.update(|state| {
                state.is_partial = closed.contains(&None);
                state.reads.safe.on_closed(closed);
            });
        }
    }

    pub(super) fn safe_timestamp(&self) -> Timestamp {
        self.state.borrow().reads.safe.get()
    }

    /// The admission indexes of a reader at or below the safe timestamp.
    pub(super) fn closed_everywhere(&self) -> GroupMap<Index> {
        let mut admitted = GroupMap::default();
        self.router.partitions().for_each(|partition| admitted.insert(partition.group(), CLOSED));
        admitted
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.router.handle.shared.health.borrow().sick.get(&self.router.peer()) == Some(&Sickness::Isolated)
    }
}
