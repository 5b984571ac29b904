//! Queued writes, which one node acknowledges and their partitions apply later.

use std::collections::BTreeSet;

use kotoba_db_cluster::{
    client::{Client, ClientOptions, ReadFrom},
    error::Effect,
};

use crate::{
    command::{Finished, run},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    load::{count_to, counter_named, seq_of},
};

const PARTITIONS: u32 = 4;

impl Cluster {
    /// Waits until every node has delivered its queued writes, except the refused ones.
    async fn until_delivered(&self, refused: u64) {
        eventually("delivery of what is queued", WAIT_TIMEOUT, async || {
            let nodes = self.status().await?.nodes;
            // A node that is still recovering its queue does not know its contents.
            let up = nodes.iter().all(|node| node.state == "up" && node.queue_fault.is_empty());
            let queued: u64 = nodes.iter().map(|node| node.queued).sum();
            let left: u64 = nodes.iter().map(|node| node.refused).sum();
            if up && (queued, left) == (0, refused) {
                Ok(())
            } else {
                Err(format!("all up: {up}, {queued} queued, {left} refused"))
            }
        })
        .await;
    }

    /// Queues a write at this node.
    async fn queue_at(&self, node: usize, line: &[&str]) -> Finished {
        let to = ["--consistency", "eventual", "--output", "json", "--endpoints", &self.nodes[node].address];
        run(&[line, &to[..]].concat()).await
    }
}

/// The numbers in a counter's history, in order.
async fn counted(client: &Client, cid: &str) -> Vec<u64> {
    let history = client.history(cid, ReadFrom::default()).await.expect("an answer").expect("the counter");
    history.iter().map(|version| seq_of(&version.properties).expect("every version counts")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_queues_writes_and_delivers_them_when_the_others_return() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let counter = client.execute(counter_named("counter"), None).await.expect("a serving cluster").cid;
    cluster.kill(1);
    cluster.kill(2);

    let created = cluster.queue_at(0, &["node", "create", "name=Alice"]).await.success().json();
    assert_eq!(created["queued"], true);
    let alice = created["cid"].as_str().expect("a CID");
    let edge = cluster.queue_at(0, &["edge", "create", alice, "counts", &counter]).await.success().json();
    assert_eq!(edge["cid"], serde_json::Value::Null, "it depends on the lives of its ends");
    let address = vec![cluster.nodes[0].address.clone()];
    let alone = Client::connect(address, ClientOptions::default()).await.expect("an address of ours");
    for seq in 1..=50 {
        alone.queue(count_to(&counter, seq), None).await.expect("nobody else is needed");
    }
    let status = cluster.status().await.expect("one node answers");
    assert_eq!(status.nodes.iter().map(|node| node.queued).sum::<u64>(), 52);

    cluster.kill(0);
    (0..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;
    cluster.until_delivered(0).await;
    assert_eq!(counted(&client, &counter).await, (0..=50).collect::<Vec<_>>());
    let neighbors = cluster.command(&["neighbors", alice, "--output", "json"]).await.success();
    assert!(neighbors.stdout.contains(&counter), "{neighbors:?}");
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn queued_writes_take_effect_once_while_nodes_are_killed() {
    const CLIENTS: u64 = 4;
    const WRITES: u64 = 500;
    let mut cluster = Cluster::start(PARTITIONS).await;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let client = cluster.client(WAIT_TIMEOUT).await;
        let counter = client.execute(counter_named(&format!("{number}")), None).await.expect("it serves").cid;
        clients.push(tokio::spawn(async move {
            let mut unknown = BTreeSet::new();
            for seq in 1..=WRITES {
                match client.queue(count_to(&counter, seq), None).await {
                    Ok(queued) => assert_eq!(queued.cid.as_ref(), Some(&counter)),
                    Err(error) if error.code().effect() == Effect::Unknown => _ = unknown.insert(seq),
                    Err(error) => panic!("{seq} was not taken: {error}"),
                }
            }
            (counter, unknown)
        }));
    }
    while clients.iter().any(|client| !client.is_finished()) {
        for node in 0..3 {
            cluster.kill(node);
            cluster.launch(node);
            cluster.until_serving().await;
        }
    }
    cluster.until_delivered(0).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    for taken in clients {
        let (counter, unknown) = taken.await.expect("no client panicked");
        let mut found = counted(&client, &counter).await;
        found.sort_unstable();
        let once: BTreeSet<u64> = found.iter().copied().collect();
        assert_eq!(once.len(), found.len(), "something took effect twice: {found:?}");
        let missing: Vec<u64> = (0..=WRITES).filter(|seq| !once.contains(seq)).collect();
        assert!(missing.iter().all(|seq| unknown.contains(seq)), "{missing:?} are missing");
    }
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_write_is_kept_until_it_is_retried_or_forgotten() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let created = cluster.command(&["node", "create", "name=Bob", "--output", "json"]).await.success().json();
    let bob = created["cid"].as_str().expect("a CID");
    cluster.command(&["node", "delete", bob]).await.success();
    cluster.queue_at(1, &["node", "update", bob, "age:=1"]).await.success();
    cluster.queue_at(1, &["node", "update", bob, "age:=2"]).await.success();
    cluster.until_delivered(2).await;
    cluster.kill(1);
    cluster.launch(1);
    cluster.until_serving().await;
    cluster.until_delivered(2).await;

    let listed = cluster.command(&["refused", "list", "--output", "json"]).await.success().json();
    let refused = listed["refused"].as_array().expect("a list");
    assert_eq!(refused.len(), 2, "{listed}");
    for (age, row) in (1..).zip(refused) {
        assert_eq!((&row["node"], &row["code"]), (&"n2".into(), &"KDB-0008".into()), "{row}");
        assert_eq!(row["operation"]["update_node"]["cid"], bob);
        assert_eq!(row["operation"]["update_node"]["properties"]["age"], age);
    }
    cluster.command(&["refused", "forget", "n2", &refused[1]["number"].to_string()]).await.success();
    cluster.command(&["node", "create", "name=Bob"]).await.success();
    cluster.command(&["refused", "retry", "n2", "--all"]).await.success();
    cluster.until_delivered(0).await;
    let found = cluster.command(&["node", "get", bob, "--output", "json"]).await.success().json();
    assert_eq!(found["properties"]["age"], 1, "{found}");
    cluster.command(&["refused", "forget", "n2", "1"]).await.refused(1, "KDB-0009");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_breaks_a_constraint_is_refused_and_the_next_one_is_applied() {
    let mut cluster = Cluster::prepare(1, PARTITIONS);
    cluster.launch(0);
    cluster.until_serving().await;
    cluster.command(&["query", "CREATE CONSTRAINT FOR (u:U) REQUIRE u.v IS NODE KEY"]).await.success();
    cluster.command(&["node", "create", "--label=U", "--key=ann", "v:=1"]).await.success();
    cluster.command(&["node", "create", "--label=U", "--key=bob", "v:=2"]).await.success();
    for change in ["v:=1", "--unset=v", "age:=30"] {
        cluster.queue_at(0, &["node", "update", "bob", change]).await.success();
    }
    cluster.until_delivered(2).await;
    let listed = cluster.command(&["refused", "list", "--output", "json"]).await.success().json();
    assert_eq!([0, 1].map(|row| &listed["refused"][row]["code"]), ["KDB-0046"; 2], "{listed}");
    let found = cluster.command(&["node", "get", "bob", "--output", "json"]).await.success().json();
    assert_eq!([&found["properties"]["v"], &found["properties"]["age"]], [2, 30], "{found}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_whose_constraint_check_exceeds_the_memory_limit_is_refused() {
    let mut cluster = Cluster::prepare(1, PARTITIONS);
    let limits = ["--statement-memory=1MiB", "--transaction-memory=1MiB"].map(String::from);
    cluster.launch_with(0, &[cluster.command_line(0), limits.into()].concat());
    cluster.until_serving().await;
    cluster.command(&["query", "CREATE CONSTRAINT FOR (u:U) REQUIRE u.v IS UNIQUE"]).await.success();
    cluster.command(&["node", "create", "--label=U", "--key=large", "v:=1"]).await.success();
    cluster.command(&["node", "create", "--label=U", "--key=bob", "v:=2"]).await.success();
    for number in 0..15 {
        let property = format!("p{number}={}", "x".repeat(100_000));
        cluster.command(&["node", "update", "large", &property]).await.success();
    }
    for change in ["v:=1", "age:=30"] {
        cluster.queue_at(0, &["node", "update", "bob", change]).await.success();
    }
    cluster.until_delivered(1).await;
    let listed = cluster.command(&["refused", "list", "--output", "json"]).await.success().json();
    assert_eq!(listed["refused"][0]["code"], "KDB-0005", "{listed}");
    cluster.finish();
}
