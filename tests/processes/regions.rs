//! The region with all voters is lost: its learner answers reads, and a new cluster begins from it.

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant},
};

use kotoba_db_cluster::{
    Parameters,
    client::{Client, ClientOptions, Receipt, v1},
    query::Value,
};

use crate::{
    backup::restore,
    command::run,
    exclusive::transfers::rows,
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually, service},
    load::{count_to, counter_named, seq_of},
};

/// For a node that is stopped and opened several times.
const QUICK: &str = "[network]\nshutdown_timeout = \"200ms\"\n[log]\nsegment_bytes = 4194304\n";

/// A counter's value in the local replica.
async fn read_near(address: &str, counter: &Receipt) -> Result<(Option<u64>, Option<u64>), String> {
    let options = v1::ReadOptions { consistency: v1::Consistency::Eventual.into(), ..Default::default() };
    let request = v1::GetEntityRequest { cid: counter.cid.clone(), options: Some(options), id: 0 };
    let answer = service(address).get_entity(request).await.map_err(|error| error.to_string())?.into_inner();
    let seq = answer.entity.and_then(|entity| seq_of(&entity.properties));
    Ok((seq, answer.staleness.and_then(|told| told.age_millis)))
}

async fn connect(cluster: &Cluster, node: usize) -> Client {
    let options = ClientOptions { deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
    Client::connect(vec![cluster.nodes[node].address.clone()], options).await.expect("an address of ours")
}

/// Increments all counters in one transaction.
async fn count_all_to(client: &Client, seq: u64) {
    let statement = format!("MATCH (n) SET n.seq = {seq}");
    eventually("commit", WAIT_TIMEOUT, async || {
        rows(client, &statement, &Parameters::new()).await.map_err(|error| error.to_string())
    })
    .await;
}

async fn until_counted(address: &str, counter: &Receipt, seq: u64) {
    eventually("replica that has followed", WAIT_TIMEOUT, async || {
        match read_near(address, counter).await? {
            (Some(found), Some(_)) if found == seq => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

/// Until a node has applied everything, and nothing more for longer than the delay of a closing round.
pub(crate) async fn until_idle(cluster: &Cluster, node: usize) {
    let mut last = (Vec::new(), Instant::now());
    eventually("idle cluster", WAIT_TIMEOUT, async || {
        let status = cluster.status_of(node).await?;
        let replicas = status.nodes.iter().flat_map(|node| &node.partitions);
        let now: Vec<_> = replicas.map(|replica| (replica.applied, replica.lag)).collect();
        if now != last.0 || now.iter().any(|(_, lag)| *lag > 0) {
            last = (now, Instant::now());
        }
        if last.1.elapsed() > Duration::from_millis(1_200) { Ok(()) } else { Err(format!("{:?}", last.0)) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_switch_to_a_learner_keeps_all_of_a_transaction_or_nothing() {
    const PARTITIONS: u32 = 8;
    // Two voters with half of the partitions each, so that the learner can hear of half a transaction.
    let mut cluster = Cluster::prepare(2, PARTITIONS);
    for node in 0..2 {
        let line = [cluster.command_line(node), vec!["--replication-factor=1".to_owned()]].concat();
        cluster.launch_with(node, &line);
    }
    cluster.until_serving().await;
    let client = connect(&cluster, 0).await;
    let map = client.refresh().await.expect("a serving cluster");
    let voter = |counter: &Receipt| map.partitions[counter.partition.0 as usize].nodes[0].clone();
    let mut counters = Vec::new();
    while counters.iter().map(voter).collect::<BTreeSet<_>>().len() < 2 {
        let counter = counter_named(&counters.len().to_string());
        counters.push(client.execute(counter, None).await.expect("a serving cluster"));
    }
    assert!(counters.len() < PARTITIONS as usize, "a partition is to stay without writes");
    let learner = cluster.add_node("far");
    let near = cluster.nodes[learner].address.clone();
    cluster.member(&["add", "far", &near, "--learner", "--no-wait"]).await.success();
    cluster.launch_with_settings(learner, QUICK);
    cluster.member(&["add", "far", &near, "--learner"]).await.success();
    count_all_to(&client, 1).await;
    // Only a recovery from the learner shows that it has levelled the clocks.
    eventually("learner with one state", 3 * WAIT_TIMEOUT, async || {
        for counter in &counters {
            until_counted(&near, counter, 1).await;
        }
        until_idle(&cluster, learner).await;
        assert_eq!(cluster.terminate(learner).await, 0);
        let said = recover(&cluster, learner, &["--consistent"]).await;
        if said.contains(": 0 versions") {
            return Ok(());
        }
        cluster.launch_with_settings(learner, QUICK);
        cluster.until_serving().await;
        Err(said)
    })
    .await;

    count_all_to(&client, 2).await;
    for counter in &counters {
        until_counted(&cluster.nodes[0].address, counter, 2).await;
    }
    cluster.kill(1);
    cluster.launch_with_settings(learner, QUICK);
    let ahead = counters.iter().find(|counter| voter(counter) == "n1").expect("both have one");
    until_counted(&near, ahead, 2).await;
    cluster.kill(0);
    let lost = Instant::now();
    cluster.status_of(learner).await.expect("a node that runs");
    let since = lost.elapsed().as_millis();
    let (seq, age) = read_near(&near, ahead).await.expect("a learner answers alone");
    assert!(seq == Some(2) && age.map(u128::from) >= Some(since), "{seq:?}, {age:?} ms old after {since} ms");
    let by_key = run(&["node", "get", "0", "--consistency=eventual", "--endpoints", &near]).await.success();
    assert!(by_key.stdout.contains(&counters[0].cid), "{by_key:?}");
    assert_eq!(cluster.terminate(learner).await, 0);

    for (options, expected) in [(&["--partial"], [1, 2]), (&["--consistent"], [1, 1])] {
        let said = recover(&cluster, learner, options).await;
        assert!(!said.contains(": 0 versions"), "{said}");
        cluster.wipe(0);
        restore(&cluster.path("recovered"), &cluster, 0).await.success();
        cluster.launch_alone(0);
        cluster.until_serving().await;
        let client = connect(&cluster, 0).await;
        let found = rows(&client, "MATCH (n) RETURN min(n.seq), max(n.seq)", &Parameters::new()).await;
        assert_eq!(found, Ok(vec![expected.map(Value::Integer).to_vec()]), "with {options:?}");
        count_all_to(&client, 3).await;
        cluster.kill(0);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn projections_and_a_learner_do_not_keep_each_other_busy() {
    let mut cluster = Cluster::start(8).await;
    let learner = cluster.add_node("far");
    let near = cluster.nodes[learner].address.clone();
    cluster.member(&["add", "far", &near, "--learner", "--no-wait"]).await.success();
    cluster.launch_with_settings(learner, QUICK);
    cluster.member(&["add", "far", &near, "--learner"]).await.success();
    // A projection that follows a write raises the clocks, which the learner levels with further entries.
    for address in cluster.addresses() {
        run(&["query", "MATCH (n) WITH count(n) AS i CREATE ({i: i})", "--endpoints", &address])
            .await
            .success();
    }
    for _ in 0..3 {
        cluster.command(&["query", "CREATE ()"]).await.success();
        until_idle(&cluster, learner).await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crashed_learner_keeps_what_was_committed() {
    let mut cluster = Cluster::prepare(1, 8);
    cluster.launch(0);
    cluster.until_serving().await;
    let client = connect(&cluster, 0).await;
    let learner = cluster.add_node("far");
    let near = cluster.nodes[learner].address.clone();
    cluster.member(&["add", "far", &near, "--learner", "--no-wait"]).await.success();
    cluster.launch_with_settings(learner, QUICK);
    cluster.member(&["add", "far", &near, "--learner"]).await.success();
    let mut counters = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        counters.push(client.execute(counter_named(name), None).await.expect("a serving cluster"));
    }
    count_all_to(&client, 1).await;
    // Only a recovery shows that the commit indexes are stored. The learner never stops gracefully, which would flush its store.
    eventually("recovery that leaves nothing out", WAIT_TIMEOUT, async || {
        for counter in &counters {
            until_counted(&near, counter, 1).await;
        }
        until_idle(&cluster, learner).await;
        cluster.kill(learner);
        let said = recover(&cluster, learner, &["--consistent"]).await;
        if said.contains(": 0 versions, and 0 log entries") {
            return Ok(());
        }
        cluster.launch_with_settings(learner, QUICK);
        cluster.until_serving().await;
        Err(said)
    })
    .await;

    cluster.kill(0);
    for _ in 0..2 {
        cluster.launch_with_settings(learner, QUICK);
        for counter in &counters {
            until_replayed(&near, counter, 1).await;
        }
        cluster.kill(learner);
    }
    assert_eq!(restored_counts(&mut cluster).await, [5, 1, 1].map(Value::Integer));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crashed_voter_replays_committed_entries_but_not_the_tail() {
    let mut cluster = Cluster::prepare(2, 1);
    // The leader must outlast its follower long enough to append an entry.
    let settings = format!("{QUICK}[raft]\nelection_timeout = \"3s\"\n");
    (0..2).for_each(|node| cluster.launch_with_settings(node, &settings));
    cluster.until_serving().await;
    let leader = cluster.leader_of(Group::Partition(0)).await;
    let (client, address) = (connect(&cluster, leader).await, cluster.nodes[leader].address.clone());
    let counter = client.execute(counter_named("a"), None).await.expect("a serving cluster");
    client.execute(count_to(&counter.cid, 1), None).await.expect("a serving cluster");
    cluster.pause(1 - leader);
    let options = ClientOptions { deadline: Duration::from_secs(4), ..ClientOptions::default() };
    let client = Client::connect(vec![address.clone()], options).await.expect("an address of ours");
    client.execute(count_to(&counter.cid, 2), None).await.expect_err("there is no majority");
    (0..2).for_each(|node| cluster.kill(node));

    cluster.launch_with_settings(leader, QUICK);
    until_replayed(&address, &counter, 1).await;
    cluster.kill(leader);
    let said = recover(&cluster, leader, &["--consistent"]).await;
    assert!(!said.contains(" 0 log entries"), "the log has an uncommitted tail: {said}");
    assert_eq!(restored_counts(&mut cluster).await, [1, 1, 1].map(Value::Integer));
    cluster.finish();
}

/// Until a node without a leader shows this count.
async fn until_replayed(address: &str, counter: &Receipt, seq: u64) {
    eventually("replay", WAIT_TIMEOUT, async || match read_near(address, counter).await? {
        (Some(found), _) if found == seq => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// Starts the first node from the backup `recovered`. Returns the number of counters, and their lowest and highest values.
async fn restored_counts(cluster: &mut Cluster) -> Vec<Value> {
    cluster.wipe(0);
    restore(&cluster.path("recovered"), cluster, 0).await.success();
    cluster.launch_alone(0);
    cluster.until_serving().await;
    let statement = "MATCH (n) RETURN count(n), min(n.seq), max(n.seq)";
    rows(&connect(cluster, 0).await, statement, &Parameters::new()).await.expect("it serves").remove(0)
}

/// Makes the backup `recovered` from a node's directory. Returns the command's messages.
async fn recover(cluster: &Cluster, node: usize, options: &[&str]) -> String {
    let planned = run(&["recover", "plan", &cluster.nodes[node].data_dir.to_string_lossy()]).await.success();
    let is_learner = cluster.nodes[node].id == "far";
    let partitions = planned.json()["partitions"].as_array().expect("a list").len();
    assert!(
        planned.stderr.contains("the learner in") == is_learner
            && planned.stderr.contains("--consistent") == (partitions > 1),
        "{}",
        planned.stderr
    );
    let (plan, backup) = (cluster.path("plan.json"), cluster.path("recovered"));
    fs::write(&plan, &planned.stdout).expect("a file of ours");
    if backup.exists() {
        fs::remove_dir_all(&backup).expect("a directory of ours");
    }
    let (plan, backup) = (plan.to_string_lossy(), backup.to_string_lossy());
    let line = [
        "recover",
        "apply",
        "--plan",
        &plan,
        "--confirm",
        &format!("{partitions} partitions may lack their latest writes"),
        &backup,
    ];
    if partitions > 1 {
        run(&line).await.refused(2, "KDB-0001");
    }
    run(&[&line, options].concat()).await.success().stderr
}
