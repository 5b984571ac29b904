//! [`ReplicationManager`]: queued writes and replication status, for applications.
//!
//! An operation executed by [`KotobaCluster`](super::KotobaCluster) is replicated before it is acknowledged. One that is given to
//! [`ReplicationManager::replicate_operation`] is acknowledged once it is on this node's disk, and is replicated asynchronously.

use std::{sync::Arc, time::Duration};

use kotoba_consensus::raft::GroupId;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Cid, Operation, OperationDetails};
use kotoba_placement::{PartitionId, database::LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    types::cluster::{ClusterEvent, ClusterStats, NodeId, ReplicationHealth},
    wire::{convert, errors},
};
use kotoba_runtime::tasks::JoinSet;
use tokio::time::{Instant, sleep};

use super::shared::Shared;
use crate::service::Serving;

/// How often a node that is catching up is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A handle on replication. Clones are the same handle.
#[derive(Clone, Debug)]
pub struct ReplicationManager {
    shared: Arc<Shared>,
}

/// The status of replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicationStatus {
    /// Member counts.
    pub membership: ClusterStats,
    /// How far the replicas are behind.
    pub health: ReplicationHealth,
    /// Which version of the partition map this node has.
    pub map_epoch: u64,
}

impl ReplicationManager {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Queues an operation. Returns once it is on this node's disk, even if its partition has no quorum, and delivers it exactly once in
    /// the background. Returns the entity's CID, except for a new edge, whose CID depends on its endpoints. The partition follows from the
    /// operation; `primary` must be a member of the cluster.
    ///
    /// # Errors
    /// If `primary` is not a member, or the queue rejects the operation. If the partition refuses it later, it is kept for `kotoba-cluster
    /// refused list`.
    pub async fn replicate_operation(
        &self,
        operation: Operation,
        primary: &NodeId,
    ) -> Result<Option<Cid>, ClusterError> {
        let services = self.shared.data_services().await?;
        let serving = services.member()?;
        self.check_member(serving, primary)?;
        let operation = convert::canonical(operation, OperationDetails::default())?;
        let taken = serving.queue.enqueue_sessionless(operation).await?;
        Some(taken.result_cid).filter(|cid| !cid.is_empty()).map(|cid| convert::cid(&cid)).transpose()
    }

    /// Returns once `node` has applied everything that was acknowledged before the call, in every
    /// group it takes part in.
    ///
    /// # Errors
    /// If `node` is not a member, is unreachable, or has not caught up within the request timeout.
    pub async fn sync_with_node(&self, node: &NodeId) -> Result<(), ClusterError> {
        let services = self.shared.data_services().await?;
        let serving = services.member()?;
        let address = self.check_member(serving, node)?;
        let until = Instant::now() + self.shared.tuning.network.request_timeout;
        let targets = target_indexes(serving, node, self.shared.tuning.network.request_timeout).await?;
        loop {
            let behind = match self.applied_at(serving, node, &address).await {
                Ok(status) => {
                    targets.iter().find(|(group, index)| applied(&status, *group) < *index).copied()
                }
                Err(error) if Instant::now() >= until => return Err(error),
                Err(_) => targets.first().copied(),
            };
            let Some((group, index)) = behind else { return Ok(()) };
            if Instant::now() >= until {
                let what = format!(
                    "node {node} at {address} has not applied index {index} of group {} yet",
                    group.0
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The replication lag. Asks the other nodes, and skips those that take over a second.
    pub async fn check_health(&self) -> ReplicationHealth {
        self.shared.health().await
    }

    /// The status of replication, as this node sees it.
    pub async fn get_status(&self) -> ReplicationStatus {
        let health = self.shared.health().await;
        let (factor, partitions) = self.shared.counts();
        let meta = self
            .shared
            .services()
            .ok()
            .and_then(|services| services.member().ok().map(|serving| serving.router.routing.meta()));
        ReplicationStatus {
            membership: self.shared.members().stats(factor, partitions),
            health,
            map_epoch: meta.map_or(0, |meta| meta.map.epoch),
        }
    }

    /// Marks `node` as suspected until it is seen again. If [`rebalance`](kotoba_placement::manager::PartitionManager::rebalance) follows,
    /// its replicas are rebuilt on the other nodes as soon as gossip marks it as failed, without the usual delay. A live node keeps them.
    ///
    /// # Errors
    /// If `node` is not another member of the cluster.
    pub async fn handle_node_failure(&self, node: &NodeId) -> Result<(), ClusterError> {
        let is_new = self.shared.members().suspect(node);
        match is_new {
            Some(true) => self.shared.publish(ClusterEvent::NodeSuspected(node.clone())),
            Some(false) => {}
            None => {
                let what = format!("node {} knows no other member called {node}", self.shared.node_id);
                return Err(ClusterError::new(ErrorCode::NotFound, what));
            }
        }
        if let Ok(services) = self.shared.services()
            && let Ok(serving) = services.member()
            && let Some(peer) = serving.router.handle.meta().active_peer(node)
        {
            self.shared.report_failure(serving, peer);
        }
        Ok(())
    }

    /// The address of a member.
    fn check_member(&self, serving: &Serving, node: &NodeId) -> Result<String, ClusterError> {
        let meta = serving.router.routing.meta();
        let member = meta.active_peer(node).and_then(|peer| meta.members.get(&peer));
        member.map(|member| member.address.clone()).ok_or_else(|| {
            ClusterError::new(
                ErrorCode::NotFound,
                format!("no member of cluster {} is called {node}", meta.cluster_id),
            )
        })
    }

    async fn applied_at(
        &self,
        serving: &Serving,
        node: &NodeId,
        address: &str,
    ) -> Result<v1::NodeStatus, ClusterError> {
        let mut client = serving.router.channels.cluster(address)?;
        let call = |request| async move { client.status(request).await };
        let deadline = self.shared.tuning.network.request_timeout;
        let answer = net::within(deadline, v1::StatusRequest { local: true }, call).await;
        let status = answer
            .map_err(|status| errors::of_status(&status))?
            .into_inner()
            .nodes
            .into_iter()
            .find(|status| status.id == node.0);
        status.ok_or_else(|| {
            ClusterError::new(ErrorCode::NodeIdMismatch, format!("the node at {address} is not {node}"))
        })
    }
}

/// The index of each group that a node must apply to have every write acknowledged before the call.
async fn target_indexes(
    serving: &Serving,
    node: &NodeId,
    within: Duration,
) -> Result<Vec<(GroupId, u64)>, ClusterError> {
    let meta = serving.router.routing.meta();
    let Some(peer) = meta.active_peer(node) else { return Ok(Vec::new()) };
    let mut rounds = JoinSet::new();
    for (group, _) in meta.map.replicas_of(peer).filter(|(group, _)| LayoutId::of(*group).is_genesis()) {
        let barriers = Arc::clone(&serving.router.barriers);
        rounds.spawn(async move { (group, barriers.confirm(group, within).await) });
    }
    rounds.join_all().await.into_iter().map(|(group, index)| Ok((group, index?.0))).collect()
}

fn applied(status: &v1::NodeStatus, group: GroupId) -> u64 {
    let found = match PartitionId::of_group(group) {
        Some(partition) => status.partitions.iter().find(|status| status.partition == partition.0),
        None => status.meta.as_ref(),
    };
    found.map_or(0, |status| status.applied)
}
