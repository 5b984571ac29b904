//! Which replica serves a read at a closed timestamp, and how far each partition is closed.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kotoba_isolation::projection::RoundAdmission;
use kotoba_placement::PartitionId;
use kotoba_txn::Timestamp;

use super::ClosingService;
use crate::{
    calls::{self, Call, Reply},
    read::transport::ADMISSION_TIMEOUT,
};

impl ClosingService {
    /// Admits a round without a fence. At or below the safe timestamp that needs no leader.
    pub(crate) async fn admit_any_round(&self, timestamp: Timestamp, since: Timestamp) -> RoundAdmission {
        match timestamp <= self.safe_timestamp() {
            true => self.closed_round(timestamp, since),
            false => self.reads.admit_round(timestamp, since, None).await,
        }
    }

    /// Replaces the admission of a round at or below the safe timestamp, which needs no leader.
    pub(crate) fn closed_round(&self, timestamp: Timestamp, since: Timestamp) -> RoundAdmission {
        let is_unchanged = |partition: &PartitionId| {
            self.closed_here(*partition) >= Some(timestamp)
                && self.router.reads.is_unchanged(*partition, since)
        };
        let changed = self
            .router
            .partitions()
            .filter(|partition| !is_unchanged(partition))
            .map(PartitionId::group)
            .collect();
        RoundAdmission { admitted: self.closed_everywhere(), changed, is_fenced: false }
    }

    /// The closed timestamp of this node's replica, if it holds the partition.
    pub(crate) fn closed_here(&self, partition: PartitionId) -> Option<Timestamp> {
        let reads = &self.router.reads;
        self.router.holds(partition).then(|| reads.closed(partition, Timestamp(u64::MAX)).ok()).flatten()
    }

    pub(crate) fn serve_closed(&self, partitions: &[u32]) -> Vec<Option<Timestamp>> {
        let closed = |partition: &u32| self.closed_here(self.router.checked_partition(*partition).ok()?);
        partitions.iter().map(closed).collect()
    }

    /// Asks the nearest replica of each partition, and raises the safe timestamp.
    pub(super) async fn poll_closed(&self) {
        let mut routes = BTreeMap::<_, Vec<u32>>::new();
        for partition in self.router.partitions() {
            routes.entry(self.router.nearest_replica(partition, 0)).or_default().push(partition.0);
        }
        let asking = routes.into_iter().map(|(server, partitions)| async move {
            let Some(peer) = server else { return vec![None] };
            if peer == self.router.peer() {
                return self.serve_closed(&partitions);
            }
            match calls::send(&self.router, peer, || Call::Closed(partitions.clone()), ADMISSION_TIMEOUT)
                .await
            {
                Ok(Some(Reply::Closed(closed))) if closed.len() == partitions.len() => closed,
                _ => vec![None],
            }
        });
        let closed = join_all(asking).await;
        self.state.send_modify(|state| state.reads.safe.on_closed(closed.into_iter().flatten()));
    }
}
