//! The console's cluster overview.

use axum::http::request::Parts;
use kotoba_db_cluster_proto::v1;
use kotoba_node::handle::calls::{Call, Ending};
use kotoba_rpc::types::{HealthProblem, Role};
use serde_json::{Value as Json, json};

use super::{Http, Refusal, guard::Viewer};
use crate::service::slow::SlowStatement;

impl Http {
    pub(super) async fn overview(&self, request: &Parts) -> Result<Json, Refusal> {
        let Viewer { services, login, data_denied } = self.admit(request).await?;
        let serving = services.serving()?;
        let status = services.do_status(v1::StatusRequest::default()).await?.into_inner();
        // Slow statements come from all users.
        let shows_slow = data_denied.is_none() && serving.users.allows(&login, Some(Role::Admin));
        let slow = if shows_slow { serving.slow.latest() } else { Vec::new() };
        let problems = serving.router.handle.health_problems();
        Ok(json!({
            "node": self.services.node_id().0,
            "version": env!("CARGO_PKG_VERSION"),
            "database": *serving.transactions.database().name,
            "databases": if data_denied.is_none() { serving.databases.names(&login) } else { Vec::new() },
            "serving": status.serving,
            "waiting_for": status.waiting_for,
            "problems": problems.iter().map(|problem| format!("{problem}; next: {}", problem.advice())).collect::<Json>(),
            "partition_count": status.partition_count,
            "replication_factor": status.replication_factor,
            "nodes": status.nodes.iter().map(node).collect::<Json>(),
            "closed": data_denied,
            "shows_slow": shows_slow,
            "slow_ms": serving.logs.slow_threshold.as_millis(),
            "slow": slow.iter().map(statement).collect::<Json>(),
        }))
    }
}

fn node(node: &v1::NodeStatus) -> Json {
    let replica = |group: Json, v1::PartitionStatus { role, term, commit, lag, fault, .. }: &_| json!({ "group": group, "role": role, "term": term, "commit": commit, "lag": lag, "fault": fault });
    let meta = node.meta.iter().map(|status| replica("meta".into(), status));
    let partitions = node.partitions.iter().map(|status| replica(status.partition.into(), status));
    let replicas: Json = meta.chain(partitions).collect();
    let sick = HealthProblem::sickness_in(&node.warnings);
    json!({ "id": node.id, "address": node.address, "state": node.state, "sick": sick, "replicas": replicas })
}

fn statement(slow: &SlowStatement) -> Json {
    let protocol = match slow.call {
        Call::BoltRun => "Bolt",
        Call::PageRun => "page",
        _ => "gRPC",
    };
    json!({
        "at": slow.ended.as_millis(),
        "ms": slow.took.as_millis(),
        "through": protocol,
        "failed": slow.ending == Ending::Failed,
        "outline": slow.outline,
    })
}
