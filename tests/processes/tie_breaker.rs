//! Two nodes with data, and one that only votes.

use std::{fs, path::Path};

use crate::{
    checks::history_at,
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    load::Load,
};

/// Logs are compacted at once, so a node that was down finds their beginning gone.
const DATA: &str = "replication_factor = 2\n[raft]\nkeep_bytes = 0\n[store]\npersist_interval = \"100ms\"\n\
    [log]\nsegment_bytes = 4194304\n[network]\nshutdown_timeout = \"200ms\"\n";
const TIE: usize = 2;
const SECRET: &str = "for-those-with-data";

fn launch(cluster: &mut Cluster, node: usize) {
    cluster.launch_with_settings(node, &format!("tie_breaker = {}\n{DATA}", node == TIE));
}

async fn start() -> Cluster {
    let mut cluster = Cluster::prepare(2, 2);
    (0..TIE).for_each(|node| launch(&mut cluster, node));
    cluster.add_node("tie");
    launch(&mut cluster, TIE);
    until_whole(&cluster).await;
    cluster
}

/// Until all three vote in every group.
async fn until_whole(cluster: &Cluster) {
    let client = cluster.client(WAIT_TIMEOUT).await;
    eventually("three voters", WAIT_TIMEOUT, async || {
        let members = client.members().await.map_err(|error| error.to_string())?.members;
        let votes: Vec<_> = members.iter().map(|member| member.votes).collect();
        if votes == [2; 3] { Ok(()) } else { Err(format!("{members:?}")) }
    })
    .await;
    // Those votes are of partitions only.
    eventually("three voters in the meta group", WAIT_TIMEOUT, async || {
        let rows = Vec::from_iter(cluster.status().await?.nodes.into_iter().filter_map(|node| node.meta));
        let voters = rows.iter().filter(|row| row.replicas.len() == 3 && row.role != "learner").count();
        if voters == 3 { Ok(()) } else { Err(format!("{rows:?}")) }
    })
    .await;
    for node in 0..=TIE {
        cluster.until_caught_up(node).await;
    }
}

fn holds_secret(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds_secret(&entry.path())),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(SECRET),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn two_nodes_and_a_tie_breaker_survive_the_loss_of_any_one() {
    let mut cluster = start().await;
    let load = Load::start(&cluster, 2, 4).await;
    for (node, loses_disk) in [(TIE, false), (0, false), (TIE, true), (1, true)] {
        cluster.kill(node);
        for counter in &load.counters {
            load.until_more(Some(counter.partition), 10).await;
        }
        if loses_disk {
            cluster.wipe(node);
        }
        launch(&mut cluster, node);
        until_whole(&cluster).await;
    }
    for ledger in load.stop().await {
        for node in &cluster.nodes {
            ledger.check(&node.id, &history_at(&node.address, &ledger).await);
        }
    }

    let tie = format!("--endpoints={}", cluster.nodes[TIE].address);
    run(&["query", &format!("CREATE (:Kept {{text: '{SECRET}'}})"), &tie]).await.success();
    assert!(run(&["query", "MATCH (n:Kept) RETURN n.text", &tie]).await.success().stdout.contains(SECRET));
    run(&["query", "CREATE FULLTEXT INDEX texts FOR (n:Kept) ON EACH [n.text]", &tie]).await.success();
    let search = "CALL db.index.fulltext.queryNodes('texts', 'those') YIELD node RETURN node.text";
    assert!(run(&["query", search, &tie]).await.success().stdout.contains(SECRET));
    let indexed = |node: usize| {
        crate::erasure::files_below(&cluster.nodes[node].data_dir.join("search"))
            .iter()
            .any(|file| file.is_file())
    };
    eventually("index files", WAIT_TIMEOUT, async || {
        (indexed(0) && indexed(1)).then_some(()).ok_or_else(String::new)
    })
    .await;
    assert!(!indexed(TIE));
    run(&["backup", &cluster.path("backup").to_string_lossy(), &tie]).await.success();
    assert_eq!(run(&["verify", "--output=json", &tie]).await.success().json()["equal"], true);
    assert_eq!(run(&["status", &tie]).await.success().stdout.matches("tie-breaker").count(), 2);
    until_whole(&cluster).await;
    assert_eq!([0, 1, TIE].map(|node| holds_secret(&cluster.nodes[node].data_dir)), [true, true, false]);

    // Its vote allows removing a dead node. Then there is no tie to break.
    cluster.kill(1);
    cluster.until_serving().await;
    cluster.member(&["remove", "n2", "--replicas=1"]).await.success();
    cluster.member(&["remove", "tie"]).await.success();
    assert_eq!(cluster.ended(TIE).await, 0);
    cluster.until_serving().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tie_breaker_elects_no_node_that_lacks_a_write() {
    let mut cluster = start().await;
    cluster.kill(1);
    cluster.until_serving().await;
    let created = cluster.command(&["node", "create", "copies=1"]).await.success();
    let get = ["node", "get", created.stdout.trim()];
    cluster.kill(0);
    cluster.launch_with_settings(1, "tie_breaker = true");
    assert_ne!(cluster.ended(1).await, 0);
    cluster.until_logged(1, "cannot become a tie-breaker").await;
    launch(&mut cluster, 1);
    assert_eq!(cluster.command(&get).await.code, 3, "it is unavailable, not missing");
    launch(&mut cluster, 0);
    until_whole(&cluster).await;
    cluster.command(&get).await.success();
    cluster.finish();
}
