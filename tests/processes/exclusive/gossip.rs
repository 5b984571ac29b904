//! Failure detection by gossip, with the settings of `[membership]`.

use crate::harness::{Cluster, WAIT_TIMEOUT, eventually};

/// Streams to a paused node stay open for longer than the test waits, so only its missing heartbeats reveal it.
const SETTINGS: &str = r#"
[network]
keep_alive_timeout = "10m"
[membership]
heartbeat_interval = "50ms"
max_missed_heartbeats = 4
gossip_interval = "100ms"
failure_detection_interval = "100ms"
failure_timeout = "600ms"
"#;

async fn until_listed(cluster: &Cluster, expected: [&str; 3]) {
    eventually("such members", WAIT_TIMEOUT, async || {
        let listed = cluster.member(&["list"]).await;
        let health = |node: usize| listed.json()["members"][node]["health"].clone();
        if listed.code == 0 && (0..3).map(health).eq(expected) { Ok(()) } else { Err(format!("{listed:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_node_fails_and_stays_a_member() {
    let mut cluster = Cluster::prepare(3, 1);
    for node in 0..3 {
        cluster.launch_with_settings(node, SETTINGS);
    }
    cluster.until_serving().await;
    until_listed(&cluster, ["alive"; 3]).await;
    cluster.pause(2);
    until_listed(&cluster, ["alive", "alive", "failed"]).await;
    cluster.resume(2);
    until_listed(&cluster, ["alive"; 3]).await;
    cluster.finish();
}
