//! The task that owns the projection: it drives the [`ProjectionRefresher`], builds indexes, and publishes snapshots.

use std::{
    mem::take,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join;
use kotoba_base::hashed::HashMap;
use kotoba_consensus::raft::{GroupId, GroupMap, Index, PeerId};
use kotoba_graph::{
    Cid, Generation,
    feed::{Expired, ProjectionRefresher, Request},
    mvcc::{Found, Identity, ReadResponse},
};
use kotoba_isolation::{
    Environment,
    access::numeric_ids::allocated_ids,
    constraints::catalogue::Rule,
    projection::{
        ProjectionSink, ProjectionSnapshot, RoundAdmission,
        fence::{self, FencedRound},
    },
    reader::{Blocks, PartitionRead, View, partition_of},
};
use kotoba_node::handle::{
    database::Phase,
    layout::{LayoutState, Stage},
};
use kotoba_placement::PartitionId;
use kotoba_query::{EntityKind, IndexKey, NodeId, Projection, ProjectionBytes};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use kotoba_runtime::{MutexExt as _, left};
use kotoba_txn::Timestamp;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{Demand, fence::StandingFence, retained::Retained};
use crate::manager::TransactionManager;

/// How often the projection follows writes while no statement requests it.
const REFRESH: Duration = Duration::from_secs(1);
/// The pause after a failed round.
const RETRY: Duration = Duration::from_millis(100);
/// The first pause after a build that did not fit. It doubles.
const REBUILD: Duration = Duration::from_secs(60);
/// The most entities that are applied inline, without another thread.
const ENTITIES_IN_PLACE: usize = 128;
/// Timestamps of open transactions that one round stops at.
const STOPS_MAX: usize = 4;
/// How long the graph must not have changed before it is fenced, in timestamps: a second. The next write waits for a barrier.
const QUIET_MICROS: u64 = 1_000_000;
/// The projection follows at least so many changes without a reader.
const UNREAD_CHANGES_MIN: u64 = 100_000;
/// How often a long build reports its progress.
const REPORT: Duration = Duration::from_secs(10);

/// Requests with their responses, and the allocated ids that the blocks in those lack.
#[derive(Default)]
struct Batch {
    responses: Vec<(Request, ReadResponse)>,
    allocated_ids: HashMap<Identity, i64>,
}

/// Why a round has ended early.
enum Interruption {
    Failed(ClusterError),
    Expired,
    TooLarge,
    Vetoed,
    /// The previous layout has handed its projection over.
    Superseded,
}

impl From<ClusterError> for Interruption {
    fn from(error: ClusterError) -> Self {
        Self::Failed(error)
    }
}

#[derive(Default)]
struct Builder {
    /// `None` before the first round, and while another thread has it.
    feed: Option<Box<ProjectionRefresher<ProjectionSink>>>,
    latest: Option<Arc<ProjectionSnapshot>>,
    versions: u64,
    /// The version of the registers whose declared indexes are built.
    catalogue: Option<u64>,
    retained: Retained,
    /// Builds in a row that did not fit.
    overflows: u32,
    /// The last reader that it has seen, and the sink's count of changes at which the projection is dropped unless another follows.
    read_until: (Option<Instant>, u64),
    /// When it last tried to fence the graph.
    fenced_at: Option<Instant>,
}

pub(super) async fn run(
    manager: Weak<TransactionManager>,
    layout: Arc<LayoutState>,
    mut demand: watch::Receiver<Demand>,
) {
    let (mut builder, mut written) = (Builder::default(), 0);
    loop {
        let is_watching = builder.latest.is_some()
            && demand.borrow().is_recent()
            && manager.upgrade().is_some_and(|manager| manager.database().phase() == Phase::Active);
        let waiting = async {
            match is_watching || builder.retained.has_old_versions() {
                true => timeout(REFRESH, demand.changed()).await.ok(),
                false => Some(demand.changed().await),
            }
        };
        let asked = tokio::select! {
            biased;
            () = layout.until(|stage| stage >= Stage::Retired), if builder.feed.is_some() => Some(Ok(())),
            asked = waiting => asked,
        };
        let Some(manager) = manager.upgrade() else { return };
        if layout.is_replaced() {
            return builder.hand_over(&manager);
        }
        let mut timestamp = demand.borrow_and_update().timestamp;
        // Not every entry counts: closing rounds log some too.
        if asked.is_none() && is_watching && builder.is_unread(&manager, demand.borrow().last_reader) {
            manager.projection.is_evicted.store(true, Relaxed);
        } else if asked.is_none()
            && is_watching
            && std::mem::replace(&mut written, manager.router.reads.versions_written()) != written
        {
            timestamp =
                manager.timestamps.allocate_timestamp(manager.router.deadline()).await.unwrap_or(timestamp);
        }
        // A stopped node must not be kept alive by retries.
        let pause = tokio::select! {
            biased;
            pause = Box::pin(builder.serve(&manager, timestamp)) => pause,
            () = manager.router.handle.commands.closed() => return,
        };
        if let Some(pause) = pause {
            let weak = Arc::downgrade(&manager);
            drop(manager);
            sleep(pause).await;
            let Some(manager) = weak.upgrade() else { return };
            manager.projection.status.send_if_modified(|status| take(&mut status.is_too_large));
        }
    }
}

impl Builder {
    /// Whether following the writes since the last reader has cost as much as a new build would, as during an import. A change costs
    /// lookups, whereas a build scans. A node that lacks a partition keeps its projection, for weak reads while it is cut off.
    fn is_unread(&mut self, manager: &TransactionManager, last_reader: Option<Instant>) -> bool {
        let Some(latest) = &self.latest else { return false };
        if self.read_until.0 != last_reader {
            let entities =
                latest.projection.count(EntityKind::Node) + latest.projection.count(EntityKind::Relationship);
            self.read_until =
                (last_reader, latest.changes + (entities / 2).max(bound!(UNREAD_CHANGES_MIN, 50)));
        }
        latest.changes > self.read_until.1
            && manager.router.partitions().all(|partition| manager.router.holds(partition))
    }

    /// Gives the projection to the layout that has replaced this one, whose change rows reach back to it. The transactions that are still
    /// open here keep their snapshots, or read the store.
    fn hand_over(mut self, manager: &Arc<TransactionManager>) {
        let successor = manager.current();
        let is_usable = |feed: &mut Box<ProjectionRefresher<ProjectionSink>>| {
            feed.through().is_some() && !Arc::ptr_eq(&successor, manager)
        };
        let feed = self.feed.take_if(is_usable);
        self.discard(manager);
        manager.projection.status.send_modify(|status| status.has_failed = true);
        self.charge(manager, Some(0));
        if feed.is_some() {
            *successor.projection.inherited.locked() = feed;
            let last_reader = manager.projection.demand.borrow().last_reader;
            successor
                .projection
                .demand
                .send_modify(|demand| demand.last_reader = demand.last_reader.max(last_reader));
        }
    }

    /// Does what statements have asked for. Returns a pause, after which to try again.
    async fn serve(&mut self, manager: &Arc<TransactionManager>, timestamp: Timestamp) -> Option<Duration> {
        let (status, began) = (&manager.projection.status, Instant::now());
        // Returns false, since no waiter needs this change.
        status.send_if_modified(|status| status.busy_since.replace(began).is_some());
        let interruption = self.catch_up(manager, timestamp).await.err();
        if interruption.is_some() {
            // The next try waits for a statement. Those that are waiting ask again.
            manager.projection.demand.send_if_modified(|demand| {
                demand.timestamp = Timestamp::ZERO;
                false
            });
        }
        let has_failed = matches!(interruption, Some(Interruption::Failed(_)));
        let pause = match interruption {
            None => None,
            Some(Interruption::Failed(error)) => {
                tracing::debug!(%error, "the projection could not be advanced");
                if self
                    .feed
                    .as_ref()
                    .is_none_or(|feed| feed.through().is_none() || feed.sink.damage.is_some())
                {
                    self.discard(manager);
                }
                let pause = if errors::is_transient(&error) { RETRY } else { 10 * RETRY + began.elapsed() };
                Some(pause.min(REBUILD / 2))
            }
            Some(Interruption::Vetoed | Interruption::Superseded) => {
                self.discard(manager);
                None
            }
            Some(Interruption::Expired) => {
                self.discard(manager);
                Some(RETRY)
            }
            Some(Interruption::TooLarge) => {
                tracing::warn!(
                    "the graph does not fit in the projection's {} MiB, so statements read the store; next: raise \
                     --projection-memory",
                    manager.projection.share() >> 20
                );
                self.discard(manager);
                self.overflows += 1;
                Some(REBUILD * (1 << self.overflows.min(10)) / 2)
            }
        };
        let is_too_large = pause.is_some_and(|pause| pause >= REBUILD);
        status.send_if_modified(|status| {
            (status.busy_since, status.has_failed, status.is_too_large) = (None, has_failed, is_too_large);
            (status.closed_round, status.built_at) = (None, None);
            pause.is_some()
        });
        let retained = self.retained.charge(manager);
        self.charge(manager, Some(retained));
        if pause.is_none() && self.latest.is_some() {
            manager.projection.claim_share();
        }
        pause
    }

    fn charge(&self, manager: &TransactionManager, retained: Option<usize>) {
        let bytes = self.feed.as_ref().map_or_else(ProjectionBytes::default, |feed| feed.sink.editor.bytes());
        manager.projection.charge(|usage| {
            usage.parts = [bytes.topology, bytes.columns, bytes.indexes, retained.unwrap_or(usage.parts[3])];
            usage.is_building = self.latest.is_none() && bytes.total() > 0;
        });
    }

    /// Serves waiting readers first, because a fence needs its own timestamp and round.
    async fn catch_up(
        &mut self,
        manager: &Arc<TransactionManager>,
        timestamp: Timestamp,
    ) -> Result<(), Interruption> {
        self.advance(manager, timestamp, None).await?;
        self.shrink(manager).await?;
        self.add_indexes(manager).await?;
        match self.try_fence(manager).await {
            Some(round) => self.advance(manager, round.timestamp, Some(round)).await,
            None => Ok(()),
        }
    }

    fn discard(&mut self, manager: &TransactionManager) {
        manager.projection.status.send_modify(|status| (status.snapshot, status.fence) = (None, None));
        manager.scheduler.discard((self.feed.take(), self.latest.take()));
        (self.catalogue, self.read_until) = Default::default();
    }

    /// Brings the projection to a timestamp, and gives open transactions their snapshots on the way.
    async fn advance(
        &mut self,
        manager: &Arc<TransactionManager>,
        timestamp: Timestamp,
        fenced: Option<FencedRound<Vec<PeerId>>>,
    ) -> Result<(), Interruption> {
        let inherited = manager.projection.inherited.locked().take();
        match inherited {
            Some(feed) if self.latest.is_none() => self.feed = Some(feed),
            Some(unused) => manager.scheduler.discard(unused),
            None => {}
        }
        if manager.projection.status.borrow().veto.is_some()
            || manager.projection.is_evicted.swap(false, Relaxed)
        {
            return Err(Interruption::Vetoed);
        }
        let feed =
            self.feed.get_or_insert_with(|| Box::new(ProjectionRefresher::new(ProjectionSink::default())));
        let (since, lowest) = (feed.through(), feed.target());
        let mut timestamp = timestamp.max(lowest);
        // An inherited projection is published by its first round in this layout.
        if since.is_some() && self.latest.is_none() {
            timestamp =
                timestamp.max(manager.timestamps.allocate_timestamp(manager.router.deadline()).await?);
        }
        if since.unwrap_or_default() >= timestamp {
            return Ok(());
        }
        let began = Instant::now();
        let is_closed = timestamp <= manager.closing.safe_timestamp();
        let measures_round_trip = !is_closed && fenced.is_none();
        let (admission, fence) = match fenced.filter(|round| round.timestamp == timestamp) {
            Some(FencedRound { admission, fence, .. }) => (admission, fence),
            None if is_closed => {
                manager.projection.status.send_modify(|status| status.closed_round = Some(timestamp));
                (manager.closing.closed_round(timestamp, since.unwrap_or_default()), None)
            }
            None => (manager.reads.admit_round(timestamp, since.unwrap_or_default(), None).await, None),
        };
        let RoundAdmission { admitted, changed, .. } = admission;
        if admitted.len() == manager.router.partitions().count() {
            manager.projection.status.send_if_modified(|status| {
                // A slow round must not make the next statements wait long.
                if measures_round_trip {
                    status.round_trip =
                        began.elapsed().min(2 * status.round_trip + Duration::from_millis(20));
                }
                take(&mut status.has_failed)
            });
        }
        let changed = if since.is_some() {
            changed
        } else {
            manager.router.partitions().map(PartitionId::group).collect()
        };
        let mut stops: Vec<_> = match changed.is_empty() {
            true => Vec::new(),
            false => manager.projection.open_from(lowest).iter().map(|pin| pin.timestamp()).collect(),
        };
        stops.retain(|stop| Some(*stop) > since && *stop < timestamp);
        for stop in stops.into_iter().take(bound!(STOPS_MAX)).chain([timestamp]) {
            // An admission that a stop's reads obtain does not hold for later timestamps.
            let mut admitted = admitted.clone();
            self.round(manager, stop, &changed, &mut admitted).await?;
            if since.is_none() && self.latest.is_none() {
                self.build_declared_indexes(manager).await?;
                manager.router.handle.shared.metrics.projection.builds.inc();
                let seconds = began.elapsed().as_secs_f32();
                let mib = self.feed().sink.editor.bytes().total() >> 20;
                tracing::debug!("the projection is built: {mib} MiB in {seconds:.1} s");
            }
            self.publish(manager, admitted, false);
        }
        if let Some((fence, voters)) = fence {
            let fence = StandingFence { fence, voters };
            manager.projection.status.send_modify(|status| status.fence = Some(Arc::new(fence)));
        }
        self.overflows = 0;
        Ok(())
    }

    /// Begins a round with a fence, if readers want one and the graph is quiet.
    async fn try_fence(&mut self, manager: &TransactionManager) -> Option<FencedRound<Vec<PeerId>>> {
        let (latest, service) = (self.latest.as_ref()?, &manager.projection);
        let is_due = latest.through.0 - latest.from.0 >= bound!(QUIET_MICROS, 10_000)
            && self.fenced_at.is_none_or(|at| at.elapsed() >= RETRY)
            && service.wants_fence.swap(false, Relaxed)
            && service.status.borrow().fence.is_none()
            && !manager.router.is_alone();
        if !is_due {
            return None;
        }
        self.fenced_at = Some(Instant::now());
        fence::begin_round(manager, self.feed.as_ref()?.through()?).await
    }

    async fn round(
        &mut self,
        manager: &Arc<TransactionManager>,
        timestamp: Timestamp,
        changed: &[GroupId],
        admitted: &mut GroupMap<Index>,
    ) -> Result<(), Interruption> {
        self.feed().begin(timestamp, changed.iter().copied());
        let (mut report, mut batch) = (Instant::now() + REPORT, Batch::default());
        let known = self.latest.as_ref().map(|latest| Arc::clone(&latest.projection));
        loop {
            if batch.responses.is_empty() {
                let requests = self
                    .feed()
                    .next_requests(|node| manager.router.partition_of_node(&Cid::from_digest(*node)).group());
                if requests.is_empty() {
                    return Ok(());
                }
                batch = read(manager, requests, timestamp, admitted, known.as_deref()).await?;
            }
            let reading = read(manager, self.feed().requests_ahead(), timestamp, admitted, known.as_deref());
            let (applied, next) = join(self.apply(manager, batch), reading).await;
            batch = applied.and(next.map_err(Interruption::Failed))?;
            if known.is_none() {
                if manager.projection.inherited.locked().is_some() {
                    return Err(Interruption::Superseded);
                }
                manager.projection.status.send_if_modified(|status| {
                    status.built_at = Some(Instant::now());
                    false
                });
            }
            if left(report).is_zero() {
                report += REPORT;
                tracing::info!(
                    "the projection has taken in {} nodes and relationships so far",
                    self.feed().sink.changes
                );
            }
        }
    }

    async fn apply(&mut self, manager: &TransactionManager, batch: Batch) -> Result<(), Interruption> {
        let found = || batch.responses.iter().flat_map(|(_, response)| &response.found);
        // A deleted node may take many edges with it.
        let is_large = found().count() > bound!(ENTITIES_IN_PLACE, 2)
            || found().any(|found| found.deleted && found.edge.is_none());
        let bytes_max = manager.projection.share();
        let apply = move |feed: &mut ProjectionRefresher<ProjectionSink>| {
            feed.sink.allocated_ids.extend(batch.allocated_ids);
            for (request, response) in batch.responses {
                feed.on_response(request, response).map_err(|Expired| Interruption::Expired)?;
            }
            // A parked edge still needs its id.
            if !feed.sink.allocated_ids.is_empty() && feed.awaited_targets().is_empty() {
                feed.sink.allocated_ids.clear();
            }
            feed.sink.damage.clone().map_or(Ok(()), Err)?;
            let bytes_max = bytes_max.saturating_sub(feed.bytes());
            if feed.sink.editor.shrink_to(bytes_max) { Ok(()) } else { Err(Interruption::TooLarge) }
        };
        self.with_feed(manager, is_large, apply).await??;
        if is_large {
            self.charge(manager, None);
        }
        Ok(())
    }

    /// Evicts columns, or gives the projection up, if another database has claimed its share.
    async fn shrink(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        if !manager.projection.must_shrink.swap(false, Relaxed) {
            return Ok(());
        }
        let Some(latest) = self.latest.clone().filter(|latest| latest.through == self.feed().target()) else {
            return Ok(());
        };
        let bytes_max = manager.projection.share().saturating_sub(self.feed().bytes());
        if self.feed().sink.editor.bytes().total() <= bytes_max {
            return Ok(());
        }
        if !self.with_feed(manager, true, move |feed| feed.sink.editor.shrink_to(bytes_max)).await? {
            return Err(Interruption::TooLarge);
        }
        self.publish(manager, latest.admitted.clone(), true);
        Ok(())
    }

    async fn add_indexes(&mut self, manager: &TransactionManager) -> Result<(), Interruption> {
        // After a failed round the feed is between two snapshots.
        let Some(latest) = self.latest.clone().filter(|latest| latest.through == self.feed().target()) else {
            return Ok(());
        };
        let mut wanted = Vec::new();
        manager.projection.demand.send_if_modified(|demand| {
            wanted.extend(take(&mut demand.indexes));
            false
        });
        if self.build_declared_indexes(manager).await? | self.build_indexes(manager, wanted).await? {
            self.publish(manager, latest.admitted.clone(), true);
        }
        Ok(())
    }

    async fn build_declared_indexes(&mut self, manager: &TransactionManager) -> Result<bool, ClusterError> {
        let version = manager.router.handle.database.registers().version();
        if self.catalogue.replace(version) == Some(version) {
            return Ok(false);
        }
        let keys = manager.schema.catalogue()?.rules.iter().filter_map(Rule::sorted_index).collect();
        self.build_indexes(manager, keys).await
    }

    /// Returns whether the projection has gained an index.
    async fn build_indexes(
        &mut self,
        manager: &TransactionManager,
        mut keys: Vec<IndexKey>,
    ) -> Result<bool, ClusterError> {
        let bytes_max = manager.projection.share().saturating_sub(self.feed().bytes());
        keys.retain(|key| self.feed().sink.editor.can_add_index(key, bytes_max));
        if keys.is_empty() {
            return Ok(false);
        }
        let build = move |feed: &mut ProjectionRefresher<ProjectionSink>| {
            for key in &keys {
                feed.sink.editor.add_index(key, bytes_max);
            }
        };
        self.with_feed(manager, true, build).await.map(|()| true)
    }

    /// Publishes the state after a complete round. `is_reshaped`: it has gained indexes or lost columns.
    fn publish(&mut self, manager: &TransactionManager, admitted: GroupMap<Index>, is_reshaped: bool) {
        let (previous, version) = (self.latest.take(), self.versions + 1);
        let snapshot =
            ProjectionSnapshot::after_round(self.feed(), previous.as_deref(), admitted, is_reshaped, version);
        if snapshot.version == version {
            self.versions = version;
            self.retained.add(&snapshot, snapshot.changes - previous.map_or(0, |previous| previous.changes));
        }
        let snapshot = self.latest.insert(Arc::new(snapshot));
        manager.projection.open_from(snapshot.from).iter().for_each(|pin| _ = pin.offer(snapshot));
        manager
            .projection
            .status
            .send_modify(|status| (status.snapshot, status.has_failed) = (Some(Arc::clone(snapshot)), false));
    }

    fn feed(&mut self) -> &mut ProjectionRefresher<ProjectionSink> {
        self.feed.as_mut().expect("a round has created the feed")
    }

    /// Works on the feed, on another thread if the step is large. After an error the feed is gone.
    async fn with_feed<T: Send + 'static>(
        &mut self,
        manager: &TransactionManager,
        is_large: bool,
        step: impl FnOnce(&mut ProjectionRefresher<ProjectionSink>) -> T + Send + 'static,
    ) -> Result<T, ClusterError> {
        let lost = || ClusterError::new(ErrorCode::Internal, "the projection is lost");
        let mut feed = self.feed.take().ok_or_else(lost)?;
        let (result, feed) = manager.step(is_large, move || (step(&mut feed), feed)).await?;
        self.feed = Some(feed);
        Ok(result)
    }
}

/// The ids of the nodes in `known` are not read again.
async fn read(
    manager: &TransactionManager,
    requests: Vec<Request>,
    timestamp: Timestamp,
    admitted: &mut GroupMap<Index>,
    known: Option<&Projection>,
) -> Result<Batch, ClusterError> {
    let read = |Request { partition, read_op, after, limit }: &Request| {
        let read = PartitionRead::new(partition_of(*partition)?, Arc::clone(read_op));
        Ok(PartitionRead { after: after.clone(), limit: *limit, ..read })
    };
    let reads: Vec<_> = requests.iter().map(read).collect::<Result<_, ClusterError>>()?;
    let activity = &manager.internal_activity();
    let responses = manager
        .read(&reads, View { supervisor: &**activity, timestamp, committing: None, admitted }, Blocks::Wanted)
        .await?;
    // A node of a later generation may be removed and added again.
    let is_known = |found: &Found| {
        found.edge.is_none()
            && found.generation == Generation::FIRST.0
            && known.is_some_and(|known| known.find_node(NodeId(found.identity)).is_some())
    };
    let found = responses.iter().flat_map(|response| &response.found);
    let later = found.filter(|found| {
        !found.deleted && found.version != found.identity && found.id.is_none() && !is_known(found)
    });
    let later = later.map(|found| (found.identity, found.edge.as_ref().map(|edge| edge.source))).collect();
    let allocated_ids = allocated_ids(
        manager,
        later,
        View { supervisor: &**activity, timestamp, committing: None, admitted },
    )
    .await?;
    Ok(Batch { responses: requests.into_iter().zip(responses).collect(), allocated_ids })
}
