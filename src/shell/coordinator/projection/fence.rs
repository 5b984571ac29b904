//! Fast reads of a quiet graph. While a [`Fence`] holds, the projection is current, so a reader checks only a majority of the meta group,
//! and contacts neither the oracle nor the partitions' leaders.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{join, join_all};
use kotoba_consensus::raft::{GroupId, Index, PeerId};
use kotoba_isolation::projection::{ProjectionSnapshot, RoundAdmission, fence::FenceReader};
use kotoba_node::{
    handle::{Command, fence::FenceCommand},
    routing::Route,
};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Fence, LogEnd, Timestamp};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::ProjectionService;
use crate::{
    backoff,
    calls::{self, Call, Reply},
    commit::proposal::RESPONSE_TIMEOUT,
    manager::TransactionManager,
    read::transport::ADMISSION_TIMEOUT,
    timestamp::oracle::log_barrier,
};

/// How long a reader waits for the voters, beside its messages. Then it takes a timestamp.
const QUORUM_WAIT: Duration = Duration::from_millis(100);
/// From this round-trip time on, a reader requests a timestamp in parallel with its fence check, in case the fence was lifted.
const FAR: Duration = Duration::from_millis(15);

/// A fence that the leaders of all partitions have accepted.
#[derive(Debug)]
pub(super) struct StandingFence {
    pub(super) fence: Fence,
    /// The nodes of its voters.
    pub(super) voters: Vec<PeerId>,
}

/// The result of a reader's fence check.
pub(crate) enum FenceCheck {
    /// Nothing was written since this snapshot.
    Holds(Arc<ProjectionSnapshot>),
    /// The fence was lifted, and a distant node fetched this timestamp in parallel with its check.
    Lifted(Timestamp),
}

impl FenceReader for TransactionManager {
    type Voters = Vec<PeerId>;

    async fn create(&self) -> Option<(Fence, Vec<PeerId>)> {
        self.router.handle.fence_request(FenceCommand::Create).await
    }

    async fn timestamp(&self) -> Option<Timestamp> {
        self.timestamps.allocate_timestamp(Instant::now() + ADMISSION_TIMEOUT).await.ok()
    }

    async fn admit(&self, timestamp: Timestamp, since: Timestamp, fence: Index) -> RoundAdmission {
        self.reads.admit_round(timestamp, since, Some(fence)).await
    }
}

impl ProjectionService {
    /// Checks the fence for a read-only transaction. `after` is from a bookmark. `None`: the reader needs a timestamp.
    /// `turn` counts the node's transactions, and spreads their checks over the voters.
    pub(crate) async fn read_fenced(&self, after: Option<Timestamp>, turn: &AtomicU64) -> Option<FenceCheck> {
        if self.status.borrow().fence.is_none() {
            self.wants_fence.store(true, Relaxed);
            return None;
        }
        // The latest state covers every bookmark that was issued. Only the oracle can refuse another.
        let reserved = Timestamp(self.router.handle.database.reserved.load(Relaxed));
        if after > Some(reserved) {
            return None;
        }
        let (check, round_trip) =
            (self.quorum_reads.share(self.check_fence(turn)), self.status.borrow().round_trip);
        let spare = async {
            if round_trip < FAR {
                None
            } else {
                Box::pin(self.timestamps.allocate_timestamp(Instant::now() + 2 * round_trip)).await.ok()
            }
        };
        if let (false, spare) = Box::pin(join(check, spare)).await {
            return spare.filter(|spare| after <= Some(*spare)).map(FenceCheck::Lifted);
        }
        let snapshot = self.latest()?;
        self.router.handle.shared.metrics.projection.fenced_reads.inc();
        Some(FenceCheck::Holds(snapshot))
    }

    /// Returns whether the fence held at the call, and how many nodes were asked. A lifted fence is forgotten.
    async fn check_fence(&self, turn: &AtomicU64) -> (bool, u32) {
        let status = &self.status;
        let (standing, within) = {
            let status = status.borrow();
            (status.fence.clone(), QUORUM_WAIT + 3 * status.round_trip)
        };
        let Some(standing) = standing else { return (false, 0) };
        let quorum = self.quorum_of(&standing, turn.load(Relaxed));
        let answers = join_all(quorum.iter().map(|peer| self.log_end_at(*peer, within))).await;
        let ends: Vec<_> = answers.iter().flatten().flatten().copied().collect();
        let holds = standing.fence.stands(&ends);
        let has_later_entry = ends.iter().any(|end| end.last > standing.fence.index());
        if !holds && (has_later_entry || answers.iter().all(Result::is_ok)) {
            // No waiter needs this change.
            status.send_if_modified(|status| {
                status.fence.take_if(|known| Arc::ptr_eq(known, &standing));
                false
            });
        }
        (holds, quorum.iter().filter(|peer| **peer != self.router.peer()).count() as u32)
    }

    /// The voters to ask: healthy ones, in this node's zone first. A voter begins with itself and goes on in order, and other
    /// nodes take turns, so that all are asked equally often.
    fn quorum_of(&self, standing: &StandingFence, turn: u64) -> Vec<PeerId> {
        let (own, handle, mut voters) = (self.router.peer(), &self.router.handle, standing.voters.clone());
        let (meta, health) = (handle.meta(), handle.shared.health.borrow().clone());
        let zone = |peer: PeerId| meta.zones.get(&meta.members.get(&peer)?.node);
        voters.sort_unstable();
        let first = voters.binary_search(&own).unwrap_or((turn % voters.len().max(1) as u64) as usize);
        voters.rotate_left(first);
        voters.sort_by_cached_key(|&peer| {
            let is_healthy = peer == own || health.is_fit(peer) && self.router.peers.is_connected(peer);
            (!is_healthy, zone(peer) != zone(own))
        });
        voters.truncate(standing.fence.quorum());
        voters
    }

    async fn log_end_at(&self, peer: PeerId, within: Duration) -> Result<Option<LogEnd>, ClusterError> {
        if peer == self.router.peer() {
            return Ok(self.router.handle.fence_request(FenceCommand::LogEnd).await);
        }
        match calls::send(&self.router, peer, || Call::LogEnd, within).await? {
            Some(Reply::LogEnd(end)) => Ok(end),
            Some(_) => Err(calls::unreadable()),
            None => Ok(None),
        }
    }

    /// Returns a committed index of the meta group above `fence`, if this node leads that group.
    pub(crate) async fn serve_barrier(&self, fence: Index) -> Option<Index> {
        let handle = &self.router.handle;
        let applied = handle.hint(GroupId::META)?.applied();
        if applied > fence { Some(applied) } else { log_barrier(handle).await }
    }

    async fn request_barrier(&self, fence: Index, attempt: u32) -> Option<Index> {
        match self.router.route(GroupId::META, attempt) {
            Route::Here => tokio::time::timeout(RESPONSE_TIMEOUT, self.serve_barrier(fence)).await.ok()?,
            Route::Peer(peer) => {
                let calling = calls::send(&self.router, peer, || Call::Barrier(fence), RESPONSE_TIMEOUT);
                match self.router.unless_silent(peer, calling).await {
                    Ok(Some(Reply::Barrier(index))) => index,
                    _ => None,
                }
            }
            Route::Nobody => None,
        }
    }
}

/// Gets a barrier for each fence that holds back a write on this node.
pub(super) async fn lift_fences(service: Weak<ProjectionService>, mut blocking: watch::Receiver<Index>) {
    while blocking.changed().await.is_ok() {
        let (fence, began) = (*blocking.borrow_and_update(), Instant::now());
        for attempt in 0.. {
            let Some(service) = service.upgrade() else { return };
            let handle = &service.router.handle;
            // A stopped node must not be kept alive by retries.
            let barrier = tokio::select! {
                biased;
                barrier = service.request_barrier(fence, attempt) => barrier,
                () = handle.commands.closed() => return,
            };
            if let Some(index) = barrier.filter(|index| *index > fence) {
                // A stopping node has no write left.
                let _ = handle.send(Command::Fence(handle.database.id, FenceCommand::Lift(index))).await;
                break;
            }
            drop(service);
            sleep(backoff::polling(began.elapsed())).await;
        }
    }
}
