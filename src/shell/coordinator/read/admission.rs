//! Admits the projection's round to all partitions, with one small message to each leader. Leaders send positions, not rows.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_isolation::{
    projection::{
        RoundAdmission,
        fence::{self, FenceLeader},
    },
    reader::{ReadOptions, Replicas},
};
use kotoba_node::handle::{Admission, fence::FenceCommand};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{LeaderWindow, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{
    calls::{self, Call, Reply},
    manager::step,
    read::transport::{ADMISSION_TIMEOUT, ReadService},
};

/// Asks a node to admit a reader to the partitions that it leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AdmissionRequest {
    timestamp: Timestamp,
    /// The timestamp of the snapshot that the reader has.
    since: Timestamp,
    window: Option<LeaderWindow>,
    /// The index of a fence to accept first.
    fence: Option<Index>,
    partitions: Vec<u32>,
}

/// A leader's answer for one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    admitted: Index,
    /// The partition has neither an intent nor a version from `since` on.
    is_unchanged: bool,
    is_fenced: bool,
}

/// This node as the leader of some partitions.
struct Leader<'a> {
    service: &'a ReadService,
    partitions: &'a [(PartitionId, Index)],
    options: ReadOptions,
}

impl FenceLeader for Leader<'_> {
    type Admission = Vec<Result<Index, ClusterError>>;

    async fn accept(&self, index: Index) -> bool {
        let groups = self.partitions.iter().map(|(partition, _)| partition.group()).collect();
        self.service.router.handle.fence_request(|reply| FenceCommand::Accept { groups, index, reply }).await
    }

    async fn admit(&self) -> Self::Admission {
        self.service.admit(self.partitions, self.options).await
    }

    fn is_sealed(&self) -> bool {
        let handle = &self.service.router.handle;
        self.partitions.iter().any(|(partition, _)| handle.seal(partition.group()).refuses_latest())
    }
}

impl ReadService {
    pub(crate) async fn admit_round(
        &self,
        timestamp: Timestamp,
        since: Timestamp,
        fence: Option<Index>,
    ) -> RoundAdmission {
        let mut routes = BTreeMap::<_, Vec<u32>>::new();
        for partition in self.router.partitions() {
            routes.entry(self.router.leader_of(partition, 0)).or_default().push(partition.0);
        }
        let asking = routes.iter().map(|(leader, partitions)| async move {
            let request = AdmissionRequest {
                timestamp,
                since,
                window: self.window.get(),
                fence,
                partitions: partitions.clone(),
            };
            let Some(peer) = *leader else { return Vec::new() };
            if peer == self.router.peer() {
                return self.serve_admission(request).await;
            }
            let calling = calls::send(&self.router, peer, || Call::Admission(request), 2 * ADMISSION_TIMEOUT);
            match self.router.unless_silent(peer, calling).await {
                Ok(Some(Reply::Admission(positions))) => positions,
                failed => {
                    tracing::debug!(%peer, ?failed, "a round was not admitted, so it reads these partitions");
                    Vec::new()
                }
            }
        });
        let (mut admitted, mut changed, mut is_fenced) = (GroupMap::default(), Vec::new(), true);
        for ((leader, partitions), positions) in routes.iter().zip(join_all(asking).await) {
            for (place, partition) in partitions.iter().enumerate() {
                let (group, position) =
                    (PartitionId(*partition).group(), positions.get(place).copied().flatten());
                if let Some(position) = position {
                    admitted.insert(group, position.admitted);
                } else if let Some(refused) = *leader {
                    self.router.routing.try_next(group, refused);
                }
                if !position.is_some_and(|position| position.is_unchanged) {
                    changed.push(group);
                }
                is_fenced &= position.is_some_and(|position| position.is_fenced);
            }
        }
        RoundAdmission { admitted, changed, is_fenced }
    }

    /// Admits a reader to all partitions, if this node is the only voter of each.
    pub(crate) async fn admit_alone(&self, timestamp: Timestamp) -> Option<GroupMap<Index>> {
        let (groups, mut admitted) =
            (Vec::from_iter(self.router.partitions().map(PartitionId::group)), GroupMap::default());
        let admissions = self.router.handle.admit(groups.clone(), timestamp, None).await;
        for (group, admission) in groups.iter().zip(admissions.into_iter().flatten()) {
            if let Admission::Now(index) = admission {
                admitted.insert(*group, index);
            }
        }
        (admitted.len() == groups.len()).then_some(admitted)
    }

    pub(crate) async fn serve_admission(&self, request: AdmissionRequest) -> Vec<Option<Position>> {
        let AdmissionRequest { timestamp, since, window, fence, partitions } = request;
        self.window.observe(window);
        let new = |partition| Some((self.router.checked_partition(partition).ok()?, Index::ZERO));
        let Some(partitions) = partitions.into_iter().map(new).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        let options = ReadOptions {
            timestamp,
            wants_blocks: false,
            window,
            replicas: Replicas::Leader,
            reads_dropped: false,
        };
        let leader = Leader { service: self, partitions: &partitions, options };
        let (indexes, is_fenced) = fence::admit(&leader, fence).await;
        let reads = Arc::clone(&self.router.reads);
        let is_slow = partitions.iter().any(|(partition, _)| reads.may_scan_long(*partition, None));
        let position = move |((partition, _), admitted): (_, Result<Index, _>)| {
            Some(Position {
                admitted: admitted.ok()?,
                is_unchanged: reads.is_unchanged(partition, since),
                is_fenced,
            })
        };
        let positions = move || partitions.into_iter().zip(indexes).map(position).collect();
        // A hung disk must not hold the round up.
        timeout(ADMISSION_TIMEOUT, step(&self.scheduler, is_slow, positions))
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default()
    }
}
