//! The cluster configuration for clients: nodes, replicas and leaders.

use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_db_cluster_proto::v1;
use kotoba_node::routing::{Router, Routing};
use kotoba_placement::{MetaGroup, MetaState, PartitionId, PeerIdExt as _, ReplicaPlace};
use kotoba_rpc::error::ClusterError;

use super::Services;

impl Services {
    pub(super) fn cluster_config(&self) -> Result<v1::ClusterConfig, ClusterError> {
        let serving = self.member()?;
        Ok(v1::ClusterConfig {
            cluster_id: serving.transactions.cluster_id(),
            ..config_of(&serving.router.routing)
        })
    }
}

/// The response to a successful join.
pub(super) fn joined(router: &Router) -> v1::JoinResponse {
    let routing = &router.routing;
    let (state, directory) = router.handle.shared.meta_and_directory();
    let meta = MetaGroup::new(MetaState::clone(&state), routing.level())
        .with_directory(directory)
        .with(0, (*routing.registers()).clone())
        .with_absent(router.handle.shared.absent());
    v1::JoinResponse { config: Some(config_of(routing)), meta_state: meta.encode().into() }
}

/// The configuration for clients: the members, and the leaders that this node knows.
fn config_of(routing: &Routing) -> v1::ClusterConfig {
    let meta = routing.meta();
    let name = |peer: PeerId| meta.members.get(&peer).map(|member| member.node.0.clone());
    let leader = |group: GroupId| routing.leader(group).and_then(name).unwrap_or_default();
    let meta_leader = leader(GroupId::META);
    let nodes = meta.active().map(|(_, member)| {
        let role = if member.node.0 == meta_leader { v1::NodeRole::Leader } else { v1::NodeRole::Follower };
        let (host, port) = split_address(&member.address);
        v1::NodeId {
            id: member.node.0.clone(),
            address: host,
            port,
            role: role.into(),
            term: routing.term(GroupId::META),
        }
    });
    let partitions = routing.partitions().map(|partition: PartitionId| {
        let group = meta.map.partition(partition);
        let names = |places: &[ReplicaPlace]| {
            // Tie-breakers hold no data.
            places
                .iter()
                .filter(|place| !place.peer.is_tie_breaker())
                .filter_map(|place| name(place.peer))
                .collect()
        };
        v1::PartitionReplicas {
            partition: partition.0,
            nodes: group.map_or_else(Vec::new, |group| names(&group.replicas)),
            leader: leader(partition.group()),
            learners: group.map_or_else(Vec::new, |group| names(&group.learners)),
        }
    });
    v1::ClusterConfig {
        nodes: nodes.collect(),
        version: meta.map.epoch,
        cluster_id: meta.cluster_id.to_string(),
        partition_count: meta.map.partition_count,
        replication_factor: meta.replication_factor,
        partitions: partitions.collect(),
    }
}

/// Splits `HOST:PORT`. Without a valid port, the whole text is the host and the port is 0.
pub(crate) fn split_address(address: &str) -> (String, u32) {
    match address.rsplit_once(':') {
        Some((host, port)) => match port.parse::<u16>() {
            Ok(port) => (host.to_owned(), port.into()),
            Err(_) => (address.to_owned(), 0),
        },
        None => (address.to_owned(), 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_split_at_the_port() {
        assert_eq!(split_address("127.0.0.1:8080"), ("127.0.0.1".to_owned(), 8080));
        assert_eq!(split_address("[::1]:8080"), ("[::1]".to_owned(), 8080));
        assert_eq!(split_address("somewhere"), ("somewhere".to_owned(), 0));
    }
}
