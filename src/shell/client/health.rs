//! Client-side failover: the client avoids sick and unresponsive nodes, and returns when they have recovered.
//!
//! Calls trigger the probes, so an idle client sends none unless it is away from its first endpoint.
//! While all is well only the preferred node is probed.

use std::time::Duration;

use kotoba_db_cluster_proto::v1;
use kotoba_placement::PartitionId;
use kotoba_rpc::{error::ClusterError, wire::errors::UNFIT_KEY};
use tokio::time::Instant;
use tonic::Response;

use super::{channels::Service, connection::Client};

/// The pause between two probes of one node.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// What the client knows of a node, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Fit,
    /// The node answers, and advises clients to go elsewhere.
    Unfit,
    /// Known only from the cluster's configuration. This client may not be able to reach it.
    Untried,
    /// When a call last failed. If all nodes fail, they take turns.
    Failed(Instant),
}

impl Health {
    /// What a response to `GetClusterConfig` or `Transact` says of its node.
    pub(super) fn of<T>(response: &Response<T>) -> Self {
        if response.metadata().contains_key(UNFIT_KEY) { Self::Unfit } else { Self::Fit }
    }
}

impl Client {
    /// Every node's address, best first.
    pub(super) fn addresses_to_try(&self) -> Vec<String> {
        self.start_probes();
        self.routes().ranked()
    }

    /// The partition's leader, or else the best node.
    pub(super) fn target(&self, partition: Option<PartitionId>) -> String {
        self.start_probes();
        self.routes().target(partition).to_owned()
    }

    /// Marks a node as failed, so that the next attempt goes elsewhere.
    pub(super) fn avoid(&self, address: &str) {
        self.routes().mark_failed(address, Instant::now());
        self.probe_while_away();
    }

    pub(super) async fn config_at(&self, address: &str) -> Result<(v1::ClusterConfig, Health), ClusterError> {
        let call = |mut service: Service| async move {
            let response = service.get_cluster_config(v1::GetClusterConfigRequest {}).await?;
            let health = Health::of(&response);
            Ok(response.map(|config| (config, health)))
        };
        self.call_node(address, &call).await
    }

    pub(super) fn start_probes(&self) {
        let due = self.routes().begin_probes(Instant::now());
        for (address, before) in due {
            let client = self.for_probe();
            kotoba_runtime::spawn(async move {
                let found = client.probe(&address, before).await;
                client.routes().end_probe(&address, before, found, Instant::now());
                client.probe_while_away();
            });
        }
    }

    /// `None`: the node does not serve this cluster.
    async fn probe(&self, address: &str, before: Health) -> Option<Health> {
        let (config, health) = self.config_at(address).await.ok()?;
        if !self.routes().is_same_cluster(&config) {
            return None;
        }
        if health == Health::Fit {
            if let Health::Failed(_) = before {
                // This call needs a quorum: a node may be cut off without saying so.
                let call = |mut service: Service| async move {
                    service.list_members(v1::ListMembersRequest {}).await
                };
                self.call_node(address, &call).await.ok()?;
            }
            let mut routes = self.routes();
            if config.version > routes.epoch() {
                routes.learn(&config);
            }
        }
        Some(health)
    }
}
