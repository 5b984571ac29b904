//! Replica repair: a node requests replacements for its damaged replicas.
//!
//! A request is refused, and retried, while the damaged replica may hold entries that the others need
//! ([`do_repair_replica`](Services::do_repair_replica)). A node learns of its new replicas through its replica of the meta group. If that
//! is damaged too, it is replaced first, and the node fetches the meta group's state from another node.

use std::{collections::BTreeMap, time::Duration};

use kotoba_consensus::raft::{GroupId, ReplicaId};
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    data_dir::identity::Identity,
    handle::{Command, status::name_of},
};
use kotoba_placement::{MetaGroup, PartitionId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use tokio::time::sleep;
use tonic::Request;

use super::{
    Services,
    members::{ClusterClient, Hop, set_meta_replica},
};

/// The pause between two rounds of requests.
const PAUSE: Duration = Duration::from_secs(2);
/// An invalid partition, so that a version that ignores the meta replica header refuses the request.
const NO_PARTITION: u32 = u32::MAX;

/// Requests replacements for this node's damaged replicas.
pub(crate) struct ReplicaRepair {
    services: Services,
    join_request: v1::JoinRequest,
    /// Replicas that were replaced. The node may not have applied that yet.
    replaced: BTreeMap<GroupId, ReplicaId>,
}

impl ReplicaRepair {
    pub(crate) fn new(services: &Services, join_request: v1::JoinRequest) -> Self {
        Self { services: services.clone(), join_request, replaced: BTreeMap::new() }
    }

    /// Never ends. `identity` is that of the node's data directory.
    pub(crate) async fn run(mut self, identity: &mut Identity) -> ! {
        let mut logged = None;
        loop {
            sleep(PAUSE).await;
            let mut refused = BTreeMap::new();
            for (group, replica) in self.damaged() {
                match self.replace(group, replica, identity).await {
                    Ok(()) => {
                        tracing::info!(%replica, "the damaged replica of {} is replaced by a new one", name_of(group));
                        self.count(group, replica);
                    }
                    Err(error) => drop(refused.insert(group, error.what())),
                }
            }
            let first = refused.iter().next().map(|(group, why)| (*group, why.clone()));
            if let Some((_, why)) = first.as_ref().filter(|_| first != logged) {
                tracing::warn!(replicas = refused.len(), "damaged replicas are not replaced yet: {why}");
            }
            logged = first;
            *self.services.0.repair_blockers.locked() = refused;
        }
    }

    /// The local replicas that need a replacement and are not known to have one. A damaged meta replica comes first, since the node would
    /// not learn of the other replacements without it.
    fn damaged(&self) -> Vec<(GroupId, ReplicaId)> {
        let Ok(serving) = self.services.member() else { return Vec::new() };
        let handle = &serving.router.handle;
        let meta = handle.meta();
        let hints = handle.shared.hints.read_locked();
        let is_damaged = |group: GroupId| {
            hints.get(&group).is_some_and(|hint| hint.fault().is_some_and(|fault| fault.is_damage()))
        };
        if !hints.values().any(|hint| hint.fault().is_some()) {
            return Vec::new();
        }
        let living = meta.map.hosted_at(handle.shared.peer);
        let mut damaged: Vec<_> = living
            .filter(|(group, replica)| is_damaged(*group) && self.replaced.get(group) != Some(replica))
            .collect();
        if is_damaged(GroupId::META) {
            damaged.retain(|(group, _)| *group == GroupId::META);
        }
        damaged
    }

    fn count(&mut self, group: GroupId, replica: ReplicaId) {
        self.replaced.insert(group, replica);
        if let Ok(serving) = self.services.member() {
            serving.router.handle.shared.metrics.replaced.inc();
        }
    }

    async fn replace(
        &self,
        group: GroupId,
        replica: ReplicaId,
        identity: &mut Identity,
    ) -> Result<(), ClusterError> {
        let node_id = self.services.node_id().0.clone();
        if let Some(PartitionId(partition)) = PartitionId::of_group(group) {
            let request = v1::RepairReplicaRequest { node_id, partition };
            return self.services.do_repair_replica(request, None, Hop::First).await.map(drop);
        }
        let router = &self.services.member()?.router;
        let (meta, own) = (router.handle.meta(), router.handle.shared.peer);
        let mut last = ClusterError::NoLeader;
        for (_, member) in meta.active().filter(|(peer, _)| *peer != own) {
            let request = v1::RepairReplicaRequest { node_id: node_id.clone(), partition: NO_PARTITION };
            let result = match router.channels.cluster(&member.address) {
                Ok(client) => self.request_meta_replica(client, request, replica).await,
                Err(error) => Err(error),
            };
            match result {
                Ok(meta) => return self.adopt(meta, identity).await,
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Asks another node to replace the meta replica, and fetches the meta group's state with that change.
    async fn request_meta_replica(
        &self,
        client: ClusterClient,
        request: v1::RepairReplicaRequest,
        replica: ReplicaId,
    ) -> Result<MetaGroup, ClusterError> {
        let router = &self.services.member()?.router;
        let (mut repairing, mut joining) = (client.clone(), client);
        let repair = |mut request: Request<_>| async move {
            set_meta_replica(&mut request, Some(replica));
            repairing.repair_replica(request).await
        };
        let join = |request| async move { joining.join_cluster(request).await };
        let refused = |status| errors::of_status(&status);
        net::within(router.deadline, request, repair).await.map_err(refused)?;
        let result = net::within(router.deadline, self.join_request.clone(), join).await.map_err(refused)?;
        let unreadable =
            |error| errors::malformed(format!("the meta group's state is not readable: {error}"));
        let meta = MetaGroup::decode(&result.into_inner().meta_state).map_err(unreadable)?;
        let own = router.handle.shared.peer;
        let is_new = |living: ReplicaId| living != replica;
        if meta.state().map.group(GroupId::META).and_then(|group| group.hosted_at(own)).is_some_and(is_new) {
            return Ok(meta);
        }
        Err(ClusterError::new(ErrorCode::Unavailable, "the node that was asked has not heard of it yet"))
    }

    /// Adopts the meta state from another node. It is persisted first, so that a restart cannot mistake the new replica for the old one.
    async fn adopt(&self, meta: MetaGroup, identity: &mut Identity) -> Result<(), ClusterError> {
        identity.reset_meta_state(meta.encode())?;
        let handle = &self.services.member()?.router.handle;
        if let Some(meta) = handle.shared.learn_meta(meta) {
            // A stopping node loads the persisted state at its next start.
            let _ = handle.send(Command::AdoptMeta(meta)).await;
        }
        Ok(())
    }
}

impl Services {
    /// Why a damaged replica here is not replaced yet.
    pub(super) fn repair_blocker(&self, group: GroupId) -> Option<String> {
        self.0.repair_blockers.locked().get(&group).cloned()
    }
}
