//! [`ReplicationManager`]: how the data gets to where it belongs, as an application sees it.
//!
//! An operation executed by [`KotobaCluster`](super::KotobaCluster) is replicated before it is answered. One that is given to
//! [`ReplicationManager::replicate_operation`] is answered as soon as this node has it on its disk, and replicated when its
//! partition can.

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

/// How often a node that is to catch up is asked how far it is.
const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// A handle on replication. Clones are the same handle.
#[derive(Clone, Debug)]
pub struct ReplicationManager {
    shared: Arc<Shared>,
}

/// What replication is doing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicationStatus {
    /// Who is there.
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

    /// Queues an operation: returns as soon as it is on this node's disk, also where its partition has no quorum, and brings
    /// it there in the background, once. Returns the entity's CID, but for a new edge, whose CID depends on the nodes at its
    /// ends. The partition follows from the operation; `primary` must be a member of the cluster.
    ///
    /// # Errors
    /// Where `primary` is no member, or the queue does not take the operation. What the partition refuses later is kept
    /// for `kotoba-cluster refused list`.
    pub async fn replicate_operation(
        &self,
        operation: Operation,
        primary: &NodeId,
    ) -> Result<Option<Cid>, ClusterError> {
        let services = self.shared.data_services().await?;
        let serving = services.serving()?;
        self.check_member(serving, primary)?;
        let operation = convert::canonical(operation, OperationDetails::default())?;
        let taken = serving.queue.take_own(operation).await?;
        Some(taken.result_cid).filter(|cid| !cid.is_empty()).map(|cid| convert::cid(&cid)).transpose()
    }

    /// Returns once `node` has applied everything that was acknowledged before the call, in every
    /// group it takes part in.
    ///
    /// # Errors
    /// Where `node` is no member, is not reachable, or has not caught up within the request
    /// time-out.
    pub async fn sync_with_node(&self, node: &NodeId) -> Result<(), ClusterError> {
        let services = self.shared.data_services().await?;
        let serving = services.serving()?;
        let address = self.check_member(serving, node)?;
        let until = Instant::now() + self.shared.tuning.network.request_timeout;
        let wanted = wanted_indexes(serving, node, self.shared.tuning.network.request_timeout).await?;
        loop {
            let behind = match self.applied_at(serving, node, &address).await {
                Ok(status) => wanted.iter().find(|(group, index)| applied(&status, *group) < *index).copied(),
                Err(error) if Instant::now() >= until => return Err(error),
                Err(_) => wanted.first().copied(),
            };
            let Some((group, index)) = behind else { return Ok(()) };
            if Instant::now() >= until {
                let what = format!(
                    "node {node} at {address} has not applied index {index} of group {} yet",
                    group.0
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            sleep(ASK_INTERVAL).await;
        }
    }

    /// How far the replicas are behind. Asks the other nodes, and does without those that take over a second.
    pub async fn check_health(&self) -> ReplicationHealth {
        self.shared.health().await
    }

    /// What replication is doing, as this node sees it.
    pub async fn get_status(&self) -> ReplicationStatus {
        let health = self.shared.health().await;
        let config = &self.shared.config;
        let meta = self
            .shared
            .services()
            .ok()
            .and_then(|services| services.serving().ok().map(|serving| serving.router.routing.meta()));
        ReplicationStatus {
            membership: self.shared.members().stats(config.replication_factor, config.partition_count),
            health,
            map_epoch: meta.map_or(0, |meta| meta.map.epoch),
        }
    }

    /// Records that `node` is suspected to have failed: it counts as suspected until it is seen
    /// again. If [`rebalance`](kotoba_placement::manager::PartitionManager::rebalance) follows, its replicas are rebuilt on the other nodes as soon as
    /// gossip holds it failed, without the usual delay. A node that is alive keeps them.
    ///
    /// # Errors
    /// Where `node` is no other member of the cluster.
    pub async fn handle_node_failure(&self, node: &NodeId) -> Result<(), ClusterError> {
        let news = self.shared.members().suspect(node);
        match news {
            Some(true) => self.shared.tell(ClusterEvent::NodeSuspected(node.clone())),
            Some(false) => {}
            None => {
                let what = format!("node {} knows no other member called {node}", self.shared.node_id);
                return Err(ClusterError::new(ErrorCode::NotFound, what));
            }
        }
        if let Ok(services) = self.shared.services()
            && let Ok(serving) = services.serving()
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

/// What a node must have applied to hold everything acknowledged before the call.
async fn wanted_indexes(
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
