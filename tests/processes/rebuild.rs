//! A dead node's replicas are rebuilt without an operator, and go back when it returns.

use serde_json::Value;

use crate::{
    full_disk::half_of_the_reserve,
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually},
    history::until_ok,
    load::Load,
    metrics::{scrape, series},
};

const SETTINGS: &str = r#"
rebuild_after = "2s"
[membership]
heartbeat_interval = "200ms"
failure_timeout = "2s"
"#;

/// Waits until nothing is left to move and only the last node may be absent. Returns each node's replicas.
async fn until_settled(cluster: &Cluster, is_absent: bool) -> Vec<Value> {
    eventually("settled members", WAIT_TIMEOUT, async || {
        let listed = cluster.member(&["list"]).await.success().json();
        let column =
            |name: &str| (0..4).map(|node| listed["members"][node][name].clone()).collect::<Vec<_>>();
        let is_settled = column("to_receive") == [0; 4] && column("to_give") == [0; 4];
        if is_settled && column("absent") == [false, false, false, is_absent] {
            Ok(column("voters"))
        } else {
            Err(listed.to_string())
        }
    })
    .await
}

async fn until_warned(cluster: &Cluster, warning: &str) {
    eventually("warning", WAIT_TIMEOUT, async || {
        let text = cluster.command(&["status"]).await.stdout;
        if text.contains(warning) { Ok(()) } else { Err(text) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_dead_node_is_replaced_under_load_and_gets_its_replicas_back() {
    let mut cluster = Cluster::prepare(4, 8);
    (0..4).for_each(|node| cluster.launch_with_settings(node, SETTINGS));
    cluster.until_serving().await;
    let before = until_settled(&cluster, false).await;
    let load = Load::start(&cluster, 2, 4).await;
    load.until_more(None, 20).await;

    cluster.kill(3);
    assert_eq!(until_settled(&cluster, true).await, [8, 8, 8, 0]);
    until_warned(&cluster, "node n4 is absent").await;
    let refused = cluster.member(&["remove", "n1"]).await;
    refused.refused(1, "KDB-0034");
    assert!(refused.stderr.contains("n4 is absent"), "{refused:?}");

    // Two of four nodes now suffice, also in the meta group. The mark outlasts its leader and a restart.
    let leader = cluster.leader_of(Group::Meta).await;
    cluster.kill(leader);
    cluster.until_serving().await;
    load.until_more(None, 20).await;
    cluster.launch_with_settings(leader, SETTINGS);
    cluster.until_caught_up(leader).await;
    assert_eq!(until_settled(&cluster, true).await, [8, 8, 8, 0]);
    assert!(series(&scrape(&cluster.nodes[leader].address).1)["kotoba_cluster_nodes_absent"] >= 1.0);

    cluster.launch_with_settings(3, SETTINGS);
    assert_eq!(until_settled(&cluster, false).await, before);
    load.until_more(None, 20).await;
    eprintln!("longest gap between acknowledged writes: {:?}", load.longest_gap());
    cluster.check_all(&load.stop().await).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_dead_node_that_holds_the_feature_level() {
    let mut cluster = Cluster::prepare(3, 1);
    (0..2).for_each(|node| cluster.launch_with_settings(node, SETTINGS));
    cluster.launch_with_settings(2, &format!("max_feature_level = 10{SETTINGS}"));
    cluster.until_serving().await;
    cluster.kill(2);
    until_warned(&cluster, "node n3 is down and holds the feature level at 10").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuild_waits_for_a_full_disk_and_says_so() {
    let mut cluster = Cluster::prepare(4, 8);
    (0..4).for_each(|node| cluster.launch_with_settings(node, SETTINGS));
    cluster.until_serving().await;
    let before = until_settled(&cluster, false).await;
    cluster.command(&["query", "UNWIND range(1, 50) AS i CREATE ({i: i})"]).await.success();
    assert_eq!(cluster.terminate(2).await, 0);
    cluster.launch_with_settings(2, &format!("{SETTINGS}{}", half_of_the_reserve(&cluster)));
    cluster.until_logged(2, "KDB-0025").await;
    cluster.kill(3);
    until_warned(&cluster, "wait for room on the disk of node n3").await;
    // It may have fewer: if its restart has outlasted `rebuild_after`, its own replicas were rebuilt elsewhere.
    let voters = cluster.member(&["list"]).await.success().json()["members"][2]["voters"].as_u64().unwrap();
    assert!(
        before[2].as_u64().is_some_and(|before| voters <= before && before < 8),
        "{voters} after {before:?}"
    );
    until_ok(&cluster.client(WAIT_TIMEOUT).await, "MATCH (n) RETURN sum(n.i)").await;

    assert_eq!(cluster.terminate(2).await, 0);
    cluster.launch_with_settings(2, SETTINGS);
    assert_eq!(until_settled(&cluster, true).await, [8, 8, 8, 0]);
    cluster.finish();
}
