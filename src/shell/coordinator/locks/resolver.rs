//! Drives lock resolution for readers that meet other transactions' intents.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::try_join_all;
use kotoba_consensus::raft::PeerId;
use kotoba_graph::{mvcc::ReadOp, transaction::Entry};
use kotoba_isolation::{reader::partition_of, recovery::PartitionLogs};
use kotoba_node::{probe::Step, routing::Router};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Attempt, Holder, Outcome, Record, Timestamp};
use tokio::{sync::Semaphore, time::Instant};

use crate::{
    commit::{cleanup_schedule::CleanupSchedule, proposal::Proposer},
    read::transport::ReadService,
};

/// The lock timeout: others abort a transaction whose row locks were not renewed for this long.
const LOCK_TIMEOUT_MS: u64 = 3000;
/// Concurrent proposals that resolve a page of another transaction's intents. Other requests wait behind them in the applier.
const PAGES_IN_FLIGHT: usize = 4;
/// How long the locks of a silent coordinator are respected.
const ORPHAN_TIMEOUT: Duration = Duration::from_millis(250);
/// The bits of a coordinator's id that name its node. Earlier versions fill them at random, which at worst aborts a slow commit.
const PEER_MASK: u64 = 0xFFFF;

/// How long the locks of a live coordinator are respected after their last renewal.
pub(crate) fn lock_timeout() -> Duration {
    Duration::from_millis(bound!(LOCK_TIMEOUT_MS, 250))
}

pub(crate) fn coordinator_id(peer: PeerId, random: u64) -> u64 {
    random & !PEER_MASK | peer.0 & PEER_MASK
}

/// Reads transaction records, and proposes the entries that resolve intents.
#[derive(Debug)]
pub(crate) struct IntentResolver {
    pub(super) router: Arc<Router>,
    proposer: Arc<Proposer>,
    reads: Arc<ReadService>,
    cleanup_schedule: Arc<CleanupSchedule>,
    page_permits: Semaphore,
}

impl IntentResolver {
    pub(crate) fn new(
        router: Arc<Router>,
        proposer: Arc<Proposer>,
        reads: Arc<ReadService>,
        cleanup_schedule: Arc<CleanupSchedule>,
    ) -> Self {
        Self { router, proposer, reads, cleanup_schedule, page_permits: Semaphore::new(PAGES_IN_FLIGHT) }
    }

    /// How long a transaction may keep rows locked before others abort it.
    pub(crate) fn lock_timeout(&self, attempt: Attempt) -> Duration {
        let is_coordinator =
            |peer: &PeerId| coordinator_id(*peer, attempt.coordinator) == attempt.coordinator;
        let is_orphan = self.router.handle.shared.health.borrow().silent.iter().any(is_coordinator);
        if is_orphan { ORPHAN_TIMEOUT } else { lock_timeout() }
    }

    /// For a read without a timestamp: resolves the intents of committed transactions. Undecided ones stay invisible.
    pub(crate) async fn finish_committed(
        &self,
        partition: PartitionId,
        holders: BTreeSet<Holder>,
    ) -> Result<(), ClusterError> {
        let until = self.router.deadline();
        let finishing = holders.into_iter().map(|holder| async move {
            match self.record(holder, until).await? {
                Some(Record::Committed { at, .. }) => self.finish(partition, holder.attempt, Some(at)).await,
                Some(Record::Undecided | Record::Renewed { .. }) | None => Ok(()),
            }
        });
        try_join_all(finishing).await.map(drop)
    }

    /// Reads a transaction's record from its primary.
    pub(crate) async fn record(
        &self,
        holder: Holder,
        until: Instant,
    ) -> Result<Option<Record>, ClusterError> {
        let primary = partition_of(holder.primary)?;
        let response = Step::LockResolution
            .run(holder.primary, self.reads.read_latest(primary, ReadOp::Record(holder.attempt), until))
            .await?;
        Ok(response.record)
    }

    /// Resolves a transaction's intents in a partition as its primary has decided.
    pub(crate) async fn finish(
        &self,
        partition: PartitionId,
        attempt: Attempt,
        decision: Option<Timestamp>,
    ) -> Result<(), ClusterError> {
        self.resolve(partition, &Entry::Finish { attempt, decision }).await
    }

    /// Like [`Self::resolve`], for a transaction that is known to be large. Pages take turns, and each has its own deadline.
    pub(crate) async fn resolve_many(
        &self,
        partition: PartitionId,
        entry: &Entry,
    ) -> Result<(), ClusterError> {
        loop {
            let _permit = self.page_permits.acquire().await;
            if self.proposer.propose_once(partition, entry, self.proposer.large_step_deadline()).await?
                != Outcome::Unfinished
            {
                return Ok(());
            }
        }
    }
}

impl PartitionLogs for IntentResolver {
    async fn propose(&self, partition: PartitionId, entry: &Entry) -> Result<Outcome, ClusterError> {
        self.proposer
            .propose_once(partition, entry, self.router.deadline())
            .await
            .map_err(without_unknown_outcome)
    }

    async fn resolve(&self, partition: PartitionId, entry: &Entry) -> Result<(), ClusterError> {
        if let Entry::Finish { .. } = entry {
            self.cleanup_schedule.on_intent_met();
        }
        match self.propose(partition, entry).await? {
            Outcome::Unfinished => self.resolve_many(partition, entry).await.map_err(without_unknown_outcome),
            _ => Ok(()),
        }
    }
}

/// An unknown outcome of resolving another transaction must not put the caller's own outcome in doubt.
fn without_unknown_outcome(error: ClusterError) -> ClusterError {
    match error.code() {
        ErrorCode::UnknownOutcome => ClusterError::new(ErrorCode::Unavailable, error.what()),
        _ => error,
    }
}
