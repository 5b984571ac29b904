//! Membership administration. Each request states a desired state, so it is idempotent.

use kotoba_db_cluster_proto::v1;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;

use super::{channels::Service, connection::Client};

impl Client {
    /// Lists all nodes, including announced ones, and each node's progress towards its assigned replicas.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn members(&self) -> Result<v1::ListMembersResponse, ClusterError> {
        let call =
            |mut service: Service| async move { service.list_members(v1::ListMembersRequest {}).await };
        self.call_read(None, call).await
    }

    /// Announces a node, which may then join only from this `HOST:PORT`. Returns the configuration, even if the node is already a member.
    ///
    /// # Errors
    /// If the cluster cannot admit it, or does not respond within the deadline.
    pub async fn announce(
        &self,
        node_id: &str,
        address: &str,
        role: v1::MemberRole,
    ) -> Result<v1::ClusterConfig, ClusterError> {
        let node = v1::NodeId { id: node_id.into(), address: address.into(), ..v1::NodeId::default() };
        let request = v1::JoinRequest { node: Some(node), role: role.into(), ..v1::JoinRequest::default() };
        let call = |mut service: Service| {
            let request = request.clone();
            async move { service.join_cluster(request).await }
        };
        Ok(self.call_write(call).await?.config.unwrap_or_default())
    }

    /// Replaces an out-of-service replica with a new one on the same node, which is rebuilt from the other replicas.
    ///
    /// # Errors
    /// If the replica is in service, the other replicas are incomplete, or there is no response within the deadline.
    pub async fn repair_replica(&self, node_id: &str, partition: PartitionId) -> Result<(), ClusterError> {
        let request = v1::RepairReplicaRequest { node_id: node_id.into(), partition: partition.0 };
        let call = |mut service: Service| {
            let request = request.clone();
            async move { service.repair_replica(request).await }
        };
        self.call_write(call).await.map(drop)
    }

    /// Sets a node's role. Replicas then move one at a time. `copies_min` is the number of copies per partition that suffices if fewer
    /// nodes remain than the replication factor; 0 requires the full factor.
    ///
    /// # Errors
    /// If too few nodes would be left, or no answer within the deadline.
    pub async fn assign_duty(
        &self,
        node_id: &str,
        role: v1::MemberRole,
        copies_min: u32,
    ) -> Result<(), ClusterError> {
        let request = v1::AssignDutyRequest { node_id: node_id.into(), role: role.into(), copies_min };
        let call = |mut service: Service| {
            let request = request.clone();
            async move { service.assign_duty(request).await }
        };
        self.call_write(call).await.map(drop)
    }
}
