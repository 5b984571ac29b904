//! A node without peers founds no second cluster under a member's name, and no node is open to the network by default.

use std::fs;

use kotoba_db_cluster::client::v1;

use crate::{
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, eventually, free_port, peer_service},
    history::{integer, rows},
};

/// The first node was started alone, and two have joined it.
async fn grown_and_emptied() -> Cluster {
    let mut cluster = Cluster::prepare(3, 2);
    cluster.launch_alone(0);
    cluster.until_serving().await;
    rows(&cluster.client(WAIT_TIMEOUT).await, "CREATE (:Account)").await;
    (1..3).for_each(|node| cluster.launch(node));
    cluster.until_copied(2).await;
    for node in 1..3 {
        cluster.until_caught_up(node).await;
    }
    cluster.kill(0);
    cluster.wipe(0);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_emptied_first_node_joins_the_members_that_dial_it() {
    let mut cluster = grown_and_emptied().await;
    // A loaded machine must not make it miss them.
    fs::write(cluster.path("patient.toml"), "[network]\nreconnect_backoff_max = '30s'\n").unwrap();
    let mut line = cluster.command_line(0);
    line.retain(|argument| !argument.starts_with("--peers"));
    line.push(format!("--config={}", cluster.path("patient.toml").display()));
    cluster.launch_with(0, &line);
    cluster.until_caught_up(0).await;
    assert_eq!(integer(&cluster.client(WAIT_TIMEOUT).await, "MATCH (a:Account) RETURN count(a)").await, 1);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_founded_a_cluster_stops_for_good_when_members_dial_it() {
    let mut cluster = grown_and_emptied().await;
    (1..3).for_each(|node| cluster.pause(node));
    cluster.launch_alone(0);
    eventually("a second cluster", WAIT_TIMEOUT, async || {
        cluster.status_of(0).await?.serving.then_some(()).ok_or_else(String::new)
    })
    .await;
    (1..3).for_each(|node| cluster.resume(node));
    assert_ne!(cluster.ended(0).await, 0);
    assert!(
        cluster.log_of(0).contains("move this directory away and start with --peers="),
        "{}",
        cluster.log_of(0)
    );

    (1..3).for_each(|node| cluster.pause(node));
    cluster.launch_alone(0);
    assert_ne!(cluster.ended(0).await, 0, "nobody needs to dial again");
    (1..3).for_each(|node| cluster.resume(node));
    cluster.wipe(0);
    cluster.launch(0);
    cluster.until_caught_up(0).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_also_stops_for_a_member_whose_feature_level_it_refuses() {
    let mut cluster = Cluster::prepare(1, 1);
    cluster.launch(0);
    cluster.until_serving().await;
    let mut node = peer_service(&cluster.nodes[0].address);
    let own = node.handshake(v1::Hello::default()).await.unwrap().into_inner();
    let member = v1::Hello {
        node_id: "n2".into(),
        dialled_node_id: own.node_id.clone(),
        cluster_id: "a".repeat(own.cluster_id.len()),
        feature_level: own.feature_level - 1,
        ..own
    };
    assert!(node.handshake(member).await.is_err());
    assert_ne!(cluster.ended(0).await, 0);
    assert!(cluster.log_of(0).contains("move this directory away"), "{}", cluster.log_of(0));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beyond_loopback_a_node_needs_users_or_an_explicit_flag() {
    let (mut cluster, port) = (Cluster::prepare(1, 1), free_port());
    cluster.nodes[0].address = format!("127.0.0.1:{port}");
    let mut line = cluster.command_line(0);
    line.retain(|argument| !argument.starts_with("--address"));
    line.extend([format!("--address=0.0.0.0:{port}"), format!("--advertised-address=127.0.0.1:{port}")]);
    let refused = run(&Vec::from_iter(line.iter().map(String::as_str))).await;
    assert!(refused.code != 0 && refused.stderr.contains("--insecure"), "{refused:?}");
    assert!(!cluster.nodes[0].data_dir.exists());

    let with = |flag: &str| [&line[..], &[flag.to_owned()]].concat();
    cluster.launch_with(0, &with("--insecure"));
    cluster.until_serving().await;
    assert_eq!(cluster.terminate(0).await, 0);
    cluster.launch_with(0, &line);
    assert_ne!(cluster.ended(0).await, 0, "the cluster exists, and has no users");

    let password = cluster.path("password").display().to_string();
    fs::write(&password, "long enough").unwrap();
    cluster.launch_with(0, &with(&format!("--admin-password-file={password}")));
    let logs_on = async |cluster: &Cluster| {
        eventually("a logon", WAIT_TIMEOUT, async || {
            let query =
                cluster.command(&["query", "RETURN 1", "--user=neo4j", "--password-file", &password]).await;
            if query.code == 0 { Ok(()) } else { Err(query.stderr) }
        })
        .await;
    };
    logs_on(&cluster).await;
    cluster.kill(0);
    cluster.launch_with(0, &line);
    logs_on(&cluster).await;
    cluster.finish();
}
