//! Disaster recovery: a new cluster is made from the survivors after the permanent loss of a majority.

use std::fs;

use kotoba_db_cluster::client::ReadFrom;

use crate::{
    backup::restore,
    command::run,
    damaged_log::{flip_a_byte_of, start_keeping},
    harness::{Cluster, WAIT_TIMEOUT},
    history::integer,
    load::{Load, count_to, counter_named},
};

const PARTITIONS: u32 = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_from_two_of_three_nodes_keeps_all_acknowledged_writes() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let graph = cluster.import_graph().await;
    let load = Load::start(&cluster, 4, 4).await;
    load.until_more(None, 500).await;
    let running = run(&["recover", "plan", &cluster.nodes[0].data_dir.to_string_lossy()]).await;
    running.refused(1, "KDB-0019");
    for node in 0..3 {
        cluster.kill(node);
    }
    let acknowledged = load.abandon();

    let directory = |node: usize| cluster.nodes[node].data_dir.to_string_lossy().into_owned();
    let alone = run(&["recover", "plan", &directory(2)]).await.success();
    assert_eq!(alone.json()["confirm"], "4 partitions may lack their latest writes");
    assert!(alone.stderr.contains("partition 3: 1 of 3 copies are left"), "{}", alone.stderr);

    fs::remove_dir_all(directory(2)).expect("a directory of ours");
    let planned = run(&["recover", "plan", &directory(0), &directory(1)]).await.success();
    assert_eq!(planned.json()["confirm"], "nothing is missing");
    let (plan, backup) = (cluster.path("plan.json"), cluster.path("recovered"));
    fs::write(&plan, &planned.stdout).expect("a file of ours");
    let (plan, to) = (plan.to_string_lossy(), backup.to_string_lossy());
    let apply = async |confirm| run(&["recover", "apply", "--plan", &plan, "--confirm", confirm, &to]).await;
    apply("yes").await.refused(2, "KDB-0001");
    assert!(!backup.exists());
    apply("nothing is missing").await.success();

    for node in &mut cluster.nodes {
        node.data_dir.set_extension("recovered");
    }
    restore(&backup, &cluster, 0).await.success();
    for node in 0..3 {
        cluster.launch(node);
    }
    cluster.until_serving().await;
    assert!(graph.is_subset(&cluster.export().await));
    cluster.check_reached(acknowledged).await;
    cluster.until_copied(PARTITIONS).await;
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_a_sound_copy_begins_empty_and_the_others_go_on() {
    const MARK: &str = "an-entry-that-nobody-else-has";
    let mut cluster = start_keeping(1, 2).await;
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let lost = client.execute(counter_named(MARK), None).await.expect("a serving cluster");
    let mut kept = Vec::new();
    for number in 0..20 {
        // Later entries show that the damage is not a torn tail.
        client.execute(count_to(&lost.cid, number), Some(lost.partition)).await.expect("a serving cluster");
        let other =
            client.execute(counter_named(&format!("{number}")), None).await.expect("a serving cluster");
        kept.extend((other.partition != lost.partition).then_some((other.cid, 0)));
    }
    assert!(!kept.is_empty());
    cluster.kill(0);
    flip_a_byte_of(MARK, &cluster.nodes[0].data_dir.join("wal"));
    let planned = run(&["recover", "plan", &cluster.nodes[0].data_dir.to_string_lossy()]).await.success();
    assert_eq!(planned.json()["confirm"], "1 partitions are lost");
    let (plan, backup) = (cluster.path("plan.json"), cluster.path("recovered"));
    fs::write(&plan, &planned.stdout).expect("a file of ours");
    let (plan, to) = (plan.to_string_lossy(), backup.to_string_lossy());
    let consistent =
        ["recover", "apply", "--consistent", "--plan", &plan, "--confirm", "1 partitions are lost", &to];
    run(&consistent).await.refused(2, "KDB-0001");
    run(&["recover", "apply", "--plan", &plan, "--confirm", "1 partitions are lost", &to]).await.success();

    cluster.nodes[0].data_dir.set_extension("recovered");
    restore(&backup, &cluster, 0).await.success();
    cluster.launch(0);
    cluster.until_serving().await;
    cluster.check_reached(kept).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    assert!(client.entity(&lost.cid, ReadFrom::default()).await.expect("an answer").is_none());
    client.execute(counter_named(MARK), None).await.expect("the partition takes writes");
    // After a repartitioning, any partition can hold the ids that the lost one would begin with.
    let repeated = format!("MATCH (n) RETURN count(n) - count(DISTINCT id(n) % {})", 1_u64 << 36);
    assert_eq!(integer(&client, &repeated).await, 0);
    cluster.finish();
}
