//! One row in one node's store is corrupted. `verify` finds it, and so do the members once their states diverge further.

use std::{ops::ControlFlow, path::Path, time::Duration};

use kotoba_db_cluster::storage::graph_store::{
    Batch, GraphStore as _, KeyRange, Order, ReadView as _, TablesOptions, TablesStore,
};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    load::counter_named,
    metrics::{scrape, series},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verify_finds_the_one_row_that_differs() {
    let mut cluster = Cluster::start(4).await;
    let client = cluster.client(Duration::from_secs(30)).await;
    for number in 0..20 {
        let counter = counter_named(&format!("node {number}"));
        client.execute(counter, None).await.expect("a serving cluster");
    }
    let victim = client.execute(counter_named("altered"), None).await.expect("a serving cluster");
    let equal = cluster.command(&["verify"]).await.success();
    assert_eq!(equal.stdout, "equal: 4 partitions on 3 members\n");

    let altered = 1;
    assert_eq!(cluster.terminate(altered).await, 0);
    let key = alter_a_row(&cluster.nodes[altered].data_dir.join("tables"), victim.partition.0);
    cluster.launch(altered);
    cluster.until_caught_up(altered).await;

    let verified = cluster.command(&["verify", "--output", "json"]).await;
    assert_eq!(verified.code, 1, "{verified:?}");
    assert!(verified.stderr.starts_with("error[KDB-0040]: "), "{verified:?}");
    let verified = verified.json();
    assert_eq!(verified["equal"], false, "{verified}");
    let difference = &verified["first_difference"];
    assert_eq!(difference["partition"], victim.partition.0, "{verified}");
    let named = difference["key"].as_str().expect("a key in hex");
    // The entity's key follows the table prefix, which depends on the feature level.
    assert!(named[2..].starts_with(&key[2..]), "a version of the entity {key}: {verified}");
    let members = &difference["members"];
    assert_eq!(members["n1"], members["n3"], "the others agree: {verified}");
    assert_ne!(members["n1"], members["n2"], "{verified}");
    assert!(members["n2"].is_string(), "the row is there, with another value: {verified}");
    let shown = cluster.command(&["verify"]).await;
    assert_eq!(shown.code, 1, "{shown:?}");
    let beginning = format!("DIFFERENT: partition {} at log index ", victim.partition.0);
    assert!(shown.stdout.starts_with(&beginning), "{}", shown.stdout);
    assert!(shown.stdout.contains(&format!("first at the row {named}\n  n1: ")), "{}", shown.stdout);

    // As the error's page advises, the node is wiped and gets a snapshot from the others.
    cluster.kill(altered);
    cluster.wipe(altered);
    cluster.launch(altered);
    cluster.until_caught_up(altered).await;
    cluster.check_digests().await;
    cluster.finish();
}

const COMPARING: &str = "[replication]\nfull_sync_interval = \"300ms\"\n";

/// A cluster with one partition that compares its replicas. Its only entity was altered on the second node, and then updated.
async fn altered_cluster(nodes: usize) -> Cluster {
    let mut cluster = Cluster::prepare(nodes, 1);
    (0..nodes).for_each(|node| cluster.launch_with_settings(node, COMPARING));
    cluster.until_serving().await;
    let created = cluster.command(&["node", "create", "city=Lyon"]).await.success();
    cluster.until_caught_up(1).await;
    assert_eq!(cluster.terminate(1).await, 0);
    alter_a_row(&cluster.nodes[1].data_dir.join("tables"), 0);
    cluster.launch_with_settings(1, COMPARING);
    cluster.until_caught_up(1).await;
    cluster.command(&["node", "update", created.stdout.trim(), "visited=yes"]).await.success();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_differs_from_a_majority_is_replaced() {
    let cluster = altered_cluster(3).await;
    let address = &cluster.nodes[1].address;
    eventually("new replica", WAIT_TIMEOUT, async || {
        let (_, text) = scrape(address);
        let replaced = series(&text)["kotoba_partition_replaced_total"];
        if replaced == 1.0 { Ok(()) } else { Err(format!("{replaced} were replaced")) }
    })
    .await;
    cluster.until_caught_up(1).await;
    let equal = cluster.command(&["verify"]).await.success();
    assert_eq!(equal.stdout, "equal: 1 partitions on 3 members\n");
    let differed = cluster
        .addresses()
        .iter()
        .map(|address| series(&scrape(address).1)["kotoba_partition_differed_total"])
        .collect::<Vec<_>>();
    assert_eq!(differed, [0.0, 1.0, 0.0]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_is_replaced() {
    let cluster = altered_cluster(2).await;
    let sum = |name: &str| -> f64 {
        cluster.addresses().iter().map(|address| series(&scrape(address).1)[name]).sum()
    };
    eventually("dispute", WAIT_TIMEOUT, async || {
        if sum("kotoba_partition_disputed") == 1.0 { Ok(()) } else { Err("nobody tells of one".to_owned()) }
    })
    .await;
    let logs = [0, 1].map(|node| cluster.log_of(node)).concat();
    assert!(logs.contains("error[KDB-0040]: the replicas of partition 0 hold different states"), "{logs}");
    assert_eq!(sum("kotoba_partition_faulted") + sum("kotoba_partition_replaced_total"), 0.0);
    cluster.finish();
}

/// Changes the value of one row on a stopped node's disk. Returns the row's key in hex.
fn alter_a_row(directory: &Path, partition: u32) -> String {
    /// The table of nodes (docs/internals/graph-format.md).
    const NODES: u8 = 0x18;
    let store = TablesStore::open(directory, &TablesOptions::default()).expect("a store of ours");
    let mut prefix = (partition + 1).to_be_bytes().to_vec();
    prefix.push(NODES);
    let mut found = None;
    store
        .scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |key, value| {
            found = Some((key.to_vec(), value.to_vec()));
            ControlFlow::Break(())
        })
        .expect("a store of ours");
    let (key, mut value) = found.expect("a node was created there");
    *value.last_mut().expect("a block has bytes") ^= 1;
    let mut batch = Batch::new();
    batch.put(key.clone(), value);
    store.commit(batch).expect("a store of ours");
    store.persist().expect("a store of ours");
    data_encoding::HEXLOWER.encode(&key[4..])
}
