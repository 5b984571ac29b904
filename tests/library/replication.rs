//! Replication lag and failure handling, as an application sees them.

use std::time::Duration;

use kotoba_db_cluster::{
    ClusterConfig, FeatureLevel, KotobaCluster, MembershipConfig, NodeId, Operation, ReplicationConfig,
    client::{Client, ClientOptions},
};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

const LAG_MAX: Duration = Duration::from_secs(2);

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_so().await {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(120), waiting).await.expect(what);
}

/// Starts the node that follows `others`.
async fn start(
    dir: &TempDir,
    others: &[KotobaCluster],
    partition_count: usize,
    membership: &MembershipConfig,
) -> KotobaCluster {
    let name = format!("n{}", others.len());
    let builder = KotobaCluster::builder(NodeId(name.clone()))
        .config(ClusterConfig { partition_count, ..ClusterConfig::default() })
        .replication(ReplicationConfig { node_failure_timeout: LAG_MAX, ..ReplicationConfig::default() })
        .membership(membership.clone())
        .rebuild_after(None)
        .peers(others.iter().map(|node| node.address().unwrap().to_string()))
        .data_dir(dir.path().join(name));
    let mut node = builder.build().await.unwrap();
    node.start("127.0.0.1:0".parse().unwrap()).await.unwrap();
    node.ready().await.unwrap();
    node
}

async fn cluster(
    dir: &TempDir,
    count: usize,
    partitions: usize,
    membership: &MembershipConfig,
) -> Vec<KotobaCluster> {
    let mut nodes = Vec::new();
    while nodes.len() < count {
        nodes.push(start(dir, &nodes, partitions, membership).await);
    }
    let client = Client::connect(vec![nodes[0].address().unwrap().to_string()], ClientOptions::default())
        .await
        .unwrap();
    until("all nodes have their replicas", async || {
        client.members().await.unwrap().members.iter().all(|member| member.to_receive + member.to_give == 0)
            && client.status().await.unwrap().feature_level == FeatureLevel::CURRENT.number()
    })
    .await;
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_the_lag_of_a_replica_that_gossip_holds_alive() {
    let dir = TempDir::new().unwrap();
    let patient = MembershipConfig {
        max_missed_heartbeats: 1000,
        failure_timeout: Duration::from_secs(3600),
        ..MembershipConfig::default()
    };
    let mut nodes = cluster(&dir, 3, 1, &patient).await;
    nodes.pop().unwrap().stop().await.unwrap();
    nodes[0].execute_operation(Operation::CreateNode { properties: Default::default() }).await.unwrap();
    for node in &nodes {
        until("the lag shows", async || {
            let health = node.check_health().await;
            health.replication_lag >= LAG_MAX && !health.is_healthy
        })
        .await;
        assert_eq!(node.get_status().await.membership.active_nodes, 3);
    }
    nodes.push(start(&dir, &nodes, 1, &patient).await);
    until("the lag ends", async || {
        let health = nodes[0].check_health().await;
        health.replication_lag.is_zero() && health.is_healthy
    })
    .await;
    for node in &mut nodes {
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebalance_redistributes_the_partitions_of_a_reported_node_once_it_has_failed() {
    let dir = TempDir::new().unwrap();
    let quick = MembershipConfig {
        heartbeat_interval: Duration::from_millis(200),
        failure_timeout: Duration::from_secs(3),
        ..MembershipConfig::default()
    };
    let mut nodes = cluster(&dir, 4, 8, &quick).await;
    let (replication, partitioning, lost) =
        (nodes[1].replication(), nodes[1].partitioning(), NodeId::from("n3"));
    until("the node is known", async || replication.handle_node_failure(&lost).await.is_ok()).await;
    until("a living node keeps its partitions", async || partitioning.rebalance().await.unwrap().is_empty())
        .await;
    assert!(!partitioning.get_partitions_for_node(&lost).is_empty());

    nodes.pop().unwrap().stop().await.unwrap();
    replication.handle_node_failure(&lost).await.unwrap();
    partitioning.rebalance().await.unwrap();
    until("its partitions have moved", async || partitioning.get_partitions_for_node(&lost).is_empty()).await;
    assert!(partitioning.get_distribution_stats().await.loads.into_values().eq([8, 8, 8, 0]));
    assert!(partitioning.rebalance().await.unwrap().is_empty());
    for node in &mut nodes {
        node.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_restarts_in_its_process_right_after_a_stop() {
    let (dir, membership) = (TempDir::new().unwrap(), MembershipConfig::default());
    let mut nodes = cluster(&dir, 3, 1, &membership).await;
    // At the first stop the connection that brought its snapshots is still open.
    for _ in 0..3 {
        nodes.pop().unwrap().stop().await.unwrap();
        nodes.push(start(&dir, &nodes, 1, &membership).await);
        assert_eq!(nodes[2].get_status().await.nodes.len(), 3);
    }
    for node in &mut nodes {
        node.stop().await.unwrap();
    }
}
