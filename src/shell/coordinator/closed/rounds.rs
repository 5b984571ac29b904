//! Rounds that advance the closed timestamps. They run often while weak reads are in demand, and otherwise shortly after a write, so that a
//! node which loses the majority has a recent snapshot.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{join, join_all};
use kotoba_consensus::raft::ReadMode;
use kotoba_graph::transaction::Entry;
use kotoba_isolation::weak_reads::{self, ClosingRound};
use kotoba_node::handle::{ReadUntil, database::DatabaseState};
use kotoba_placement::health::TICK;
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::{clock, left};
use kotoba_txn::{SafeTimestamp, Timestamp};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::ClosingService;
use crate::backoff;

/// The pause between rounds while weak reads are in demand.
const INTERVAL: Duration = Duration::from_millis(100);
/// The pause if the last round found no write, and this node has seen none since.
const QUIET_INTERVAL: Duration = Duration::from_millis(750);
/// How long a version may stay above the closed timestamps without demand. It doubles after each failed round.
const DELAY: Duration = Duration::from_millis(750);
const DOUBLINGS_MAX: u32 = 5;
/// How long a round may take.
const ROUND_MAX: Duration = Duration::from_millis(1500);
/// How long a round that a reader awaits then waits for intents to be resolved.
const INTENT_WAIT: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Rounds {
    /// The timestamp to which all partition clocks were advanced.
    advanced: Timestamp,
    failures: u32,
    /// The node's count of versions when its partitions last had none above their closed timestamps.
    versions: Option<u64>,
    /// The timestamp of a version above the closed timestamps, and when it was noticed.
    unclosed: Option<(Timestamp, Instant)>,
    /// When the last round began and the node's count of versions then, if it found no write.
    quiet: Option<(Instant, u64)>,
}

/// Runs rounds, as long as the node runs.
pub(super) async fn run(weak: Weak<ClosingService>, wanted: Arc<Notify>, database: Arc<DatabaseState>) {
    let (mut rounds, mut due) = (Rounds::default(), Instant::now() + TICK);
    loop {
        database.active().await;
        // A timeout and a notification both end the pause.
        let _ = timeout(left(due), wanted.notified()).await;
        let Some(closing) = weak.upgrade() else { return };
        let is_in_demand = closing.state.borrow().is_in_demand();
        if closing.has_closed_timestamps()
            && if is_in_demand { !rounds.can_skip(&closing) } else { rounds.is_overdue(&closing) }
        {
            // A stopped node must not be kept alive by retries.
            tokio::select! {
                biased;
                () = Box::pin(rounds.run_one(&closing, is_in_demand)) => {}
                () = closing.router.handle.commands.closed() => return,
            }
        }
        due = if is_in_demand { Instant::now() + INTERVAL } else { closing.router.peers.next_tick(TICK) };
    }
}

impl Rounds {
    /// Whether a partition that this node leads has had a version above the closed timestamps for too long. Any node's round ends
    /// that, so mostly only the first leader that notices runs one.
    fn is_overdue(&mut self, closing: &ClosingService) -> bool {
        let (reads, routing) = (&closing.router.reads, &closing.router.routing);
        let versions = Some(reads.versions_written());
        // A cluster without transactions does not depend on the oracle.
        if versions == self.versions && self.failures == 0 || closing.router.known() == Timestamp::ZERO {
            return false;
        }
        let led = || closing.router.partitions().filter(|partition| routing.leads(partition.group()));
        let Some(closed) = led().filter_map(|partition| closing.closed_here(partition)).min() else {
            return false;
        };
        if self.failures == 0 {
            self.unclosed.take_if(|(version, _)| *version < closed);
        }
        let newest = led().filter_map(|partition| reads.newest_version(partition)).max();
        if let Some(newest) = newest.filter(|newest| *newest >= closed || self.failures > 0) {
            self.unclosed.get_or_insert((newest, Instant::now()));
        }
        self.versions = versions.filter(|_| self.unclosed.is_none());
        let delay = DELAY * (1 << self.failures.min(DOUBLINGS_MAX));
        self.unclosed.take_if(|(_, since)| since.elapsed() >= delay).is_some()
    }

    /// Whether a round would only renew an age that is low enough for all readers.
    fn can_skip(&self, closing: &ClosingService) -> bool {
        let state = closing.state.borrow();
        let pause = state.tightest_bound.map_or(QUIET_INTERVAL, |bound| QUIET_INTERVAL.min(bound / 4));
        let is_quiet = |(began, versions): (Instant, u64)| {
            began.elapsed() < pause && versions == closing.router.reads.versions_written()
        };
        state.awaited <= state.reads.begun && self.quiet.is_some_and(is_quiet)
    }

    async fn run_one(&mut self, closing: &ClosingService, is_in_demand: bool) {
        closing.update(|state| state.reads.begun += 1);
        let closed = timeout(ROUND_MAX, self.close(closing, is_in_demand)).await;
        let has_failed = !matches!(closed, Ok(Ok(())));
        self.failures = if has_failed { self.failures.saturating_add(1) } else { 0 };
        if is_in_demand && (has_failed || closing.safe_timestamp() < self.advanced) {
            closing.poll_closed().await;
        }
        closing.state.send_modify(|state| {
            (state.reads.ended, state.reads.has_failed) = (state.reads.begun, has_failed);
        });
    }

    async fn close(&mut self, closing: &ClosingService, is_in_demand: bool) -> Result<(), ClusterError> {
        let round = Round {
            closing,
            is_in_demand,
            until: Instant::now() + ROUND_MAX,
            has_followed: AtomicBool::default(),
        };
        let quiet = (Instant::now(), closing.router.reads.versions_written());
        self.quiet = None;
        let Some(timestamp) = weak_reads::close(&round, self.advanced).await? else {
            self.quiet = Some(quiet);
            return Ok(());
        };
        self.advanced = timestamp;
        if !round.has_followed.load(Relaxed) && closing.update(|state| state.awaited >= state.reads.begun) {
            // The reader takes a timestamp of its own if this is not enough.
            let _ = timeout(left(round.until) / 2, closing.await_closed(timestamp)).await;
        }
        Ok(())
    }
}

struct Round<'a> {
    closing: &'a ClosingService,
    is_in_demand: bool,
    until: Instant,
    /// The projection has advanced to the round's timestamp.
    has_followed: AtomicBool,
}

impl ClosingRound for Round<'_> {
    type Reading = Instant;

    fn now(&self) -> Instant {
        clock::now()
    }

    fn update<T>(&self, change: impl FnOnce(&mut SafeTimestamp<Instant>) -> T) -> T {
        self.closing.update(|state| change(&mut state.reads.safe))
    }

    async fn timestamp(&self) -> Result<Timestamp, ClusterError> {
        self.closing.timestamps.allocate_timestamp(self.until).await
    }

    async fn count_changed(&self, since: Timestamp, timestamp: Timestamp) -> Option<usize> {
        let router = &self.closing.router;
        let mut held = router.partitions().filter(|partition| router.holds(*partition));
        if !self.is_in_demand || held.any(|partition| router.reads.newest_version(partition) >= Some(since)) {
            return None;
        }
        Some(self.closing.reads.admit_round(timestamp, since, None).await.changed.len())
    }

    async fn advance(&self, timestamp: Timestamp) -> Result<(), ClusterError> {
        let (closing, advance) = (self.closing, Entry::Advance(timestamp));
        closing.router.handle.shared.metrics.closing_rounds.inc();
        let propose = |partition| closing.proposer.propose_once(partition, &advance, self.until);
        let following = async {
            self.has_followed.store(self.is_in_demand && closing.projection.follow(timestamp).await, Relaxed);
            closing.state.send_modify(|_| ());
        };
        let (outcomes, ()) = join(join_all(closing.router.partitions().map(propose)), following).await;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
    }
}

impl ClosingService {
    /// Waits until the safe timestamp has followed the clocks.
    async fn await_closed(&self, timestamp: Timestamp) {
        let (handle, began) = (&self.router.handle, Instant::now());
        loop {
            // A follower would hear of the commit only with the next heartbeat.
            let behind = self
                .router
                .partitions()
                .filter(|partition| self.closed_here(*partition).is_some_and(|closed| closed < timestamp));
            join_all(
                behind.map(|partition| handle.read(partition.group(), ReadMode::Index, ReadUntil::Applied)),
            )
            .await;
            self.poll_closed().await;
            if self.safe_timestamp() >= timestamp || began.elapsed() >= INTENT_WAIT {
                return;
            }
            sleep(backoff::polling(began.elapsed())).await;
        }
    }
}
