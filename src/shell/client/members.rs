//! The cluster's members. Each request says how things shall be, so it may be repeated at will.

use kotoba_db_cluster_proto::v1;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;

use super::{channels::Service, connection::Client};

impl Client {
    /// Every node, those included that were announced, and how far each is from what it shall hold.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn members(&self) -> Result<v1::ListMembersResponse, ClusterError> {
        let call =
            |mut service: Service| async move { service.list_members(v1::ListMembersRequest {}).await };
        self.ask(None, call).await
    }

    /// Announces a node: it may join from this `HOST:PORT` only. Answers with the configuration, also where
    /// the node is a member already.
    ///
    /// # Errors
    /// Where the cluster cannot let it in, or no answer within the deadline.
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
        Ok(self.ask_for_change(call).await?.config.unwrap_or_default())
    }

    /// Has a new replica take the place of one that is out of service, on the same node. It receives everything from
    /// the others.
    ///
    /// # Errors
    /// Where the replica is in service or the others do not hold everything, or no answer within the deadline.
    pub async fn repair_replica(&self, node_id: &str, partition: PartitionId) -> Result<(), ClusterError> {
        let request = v1::RepairReplicaRequest { node_id: node_id.into(), partition: partition.0 };
        let call = |mut service: Service| {
            let request = request.clone();
            async move { service.repair_replica(request).await }
        };
        self.ask_for_change(call).await.map(drop)
    }

    /// Says what a node is there for from now on; the partitions follow, one move after the other.
    /// `copies_min` copies of each partition are enough where fewer nodes are left than the replication
    /// factor asks for; 0: as many as that.
    ///
    /// # Errors
    /// Where too few nodes would be left, or no answer within the deadline.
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
        self.ask_for_change(call).await.map(drop)
    }
}
