//! `/livez`, `/readyz` and gRPC health, as an orchestrator asks them.

use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, channel, eventually},
    http::{get, send},
    texts,
};

async fn grpc_health(address: &str, service: &str) -> Result<bool, String> {
    let answer =
        HealthClient::new(channel(address)).check(HealthCheckRequest { service: service.into() }).await;
    Ok(answer.map_err(|status| status.to_string())?.into_inner().status() == ServingStatus::Serving)
}

/// Waits until the node is live, `/readyz` answers so, and gRPC health agrees with both.
async fn until_readiness(address: &str, status: u16, words: &str) {
    eventually(words, WAIT_TIMEOUT, async || {
        let (ready, live) = (get(address, "/readyz"), get(address, "/livez"));
        let grpc = (grpc_health(address, "").await?, grpc_health(address, "liveness").await?);
        let holds =
            ready.0 == status && ready.1.contains(words) && live.0 == 200 && grpc == (status == 200, true);
        if holds { Ok(()) } else { Err(format!("{ready:?}, {live:?}, {grpc:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_quorum_is_live_and_not_ready() {
    let mut cluster = Cluster::prepare(2, 2);
    let address = cluster.nodes[0].address.clone();
    cluster.launch(0);
    until_readiness(&address, 503, &cluster.nodes[1].address).await;
    cluster.launch(1);
    until_readiness(&address, 200, "ok").await;

    for path in ["/healthz", "/readyz/", "/metrics/x", "/busy", "/grpc.health.v1.Health/Check"] {
        assert_eq!(get(&address, path).0, 404, "{path}");
    }
    // A cross-site request that a browser could be made to send.
    let call = "POST /kotoba.cluster.v1.ClusterService/Status";
    assert_eq!(send(&address, call, &["Content-Type: application/grpc"], "\0\0\0\0\0").0, 404);

    cluster.kill(1);
    until_readiness(&address, 503, "a leader of the meta group").await;
    cluster.launch(1);
    until_readiness(&address, 200, "ok").await;
    until_readiness(&cluster.nodes[1].address, 200, "ok").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn partitions_without_a_leader_leave_the_other_nodes_ready() {
    let mut cluster = Cluster::prepare(3, 16);
    (0..3).for_each(|node| cluster.launch_with_settings(node, "replication_factor = 1"));
    cluster.until_serving().await;
    cluster.kill(2);
    // Its answer after a restart cannot be left over from before the loss.
    cluster.kill(1);
    cluster.launch(1);
    for node in [1, 0] {
        until_readiness(&cluster.nodes[node].address, 200, "ok").await;
        assert!(!cluster.status_of(node).await.unwrap().serving);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_ready_until_it_has_its_replicas_back() {
    let mut cluster = Cluster::prepare(3, 1);
    (0..3).for_each(|node| cluster.launch_with_settings(node, crate::exclusive::slow_snapshots::SETTINGS));
    cluster.until_serving().await;
    cluster.kill(2);
    cluster.wipe(2);
    let client = cluster.client(WAIT_TIMEOUT).await;
    for nth in 0..8 {
        client.execute(texts::create(nth), None).await.expect("a majority");
    }
    // Their snapshot takes seconds to send.
    cluster.launch(2);
    until_readiness(&cluster.nodes[2].address, 503, "catching up").await;
    until_readiness(&cluster.nodes[2].address, 200, "ok").await;
    let status = cluster.status_of(2).await.unwrap();
    assert!(status.nodes[2].partitions[0].applied > 8, "{status:?}");
    cluster.finish();
}
