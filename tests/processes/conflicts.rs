//! What commits conflict with, how many log entries they take, and batches of more rows than fit in memory.

use std::process::Command;

use crate::{
    bolt::{BEGIN, COMMIT, Driver, map},
    harness::{Cluster, rows},
    program,
};

/// Returns the cluster and its nodes' Bolt addresses.
async fn start(nodes: usize, partitions: u32, flags: &[&str]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::prepare(nodes, partitions);
    for node in 0..nodes {
        let mut command = Command::new(program());
        command.args(flags);
        cluster.launch_by(node, command, &cluster.command_line(node));
    }
    cluster.until_serving().await;
    // The first read makes each leader log its timestamp.
    cluster.command(&["query", "MERGE (:First)"]).await.success();
    let status = cluster.status().await.expect("it serves");
    (cluster, status.nodes.into_iter().map(|node| node.bolt).collect())
}

fn driver(address: &str) -> Driver {
    Driver::log_on(address, "", "").expect("there are no users")
}

#[track_caller]
fn assert_count(driver: &mut Driver, statement: &str, expected: usize) {
    let told =
        driver.run(&format!("CALL {{ {statement} }} RETURN '<' + toString(x) + '>' AS told"), &[]).unwrap();
    assert!(told.contains(&format!("<{expected}>")), "{statement}: {told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_conflicts_with_writes_of_the_properties_that_it_has_read() {
    // Each read comes before `SET n.y = 2` of another client.
    let reads = [
        ("MATCH (n:@) RETURN sum(n.x)", false),
        ("MATCH (n:@ {x: 1})-[r]->(m) RETURN count(r), collect(m {.x})", false),
        ("MATCH (n:@) RETURN sum(n.y)", true),
        ("MATCH (n:@) RETURN sum(n.`y`)", true),
        ("MATCH (n:@ {y: 2.0}) RETURN count(n)", true),
        ("MATCH (:@)-->({x: 1, y: 1}) RETURN count(*)", true),
        ("MATCH (n:@) RETURN n", true),
        ("MATCH p = (:@)-->() RETURN {paths: collect(p)}", true),
        ("MATCH (n:@) RETURN n {.*}", true),
        ("MATCH (n:@) RETURN size(keys(n))", true),
        ("MATCH (n:@) RETURN properties(n)", true),
        ("MATCH (n:@) RETURN n[toLower('Y')]", true),
        ("MATCH (n:@) CREATE (copy:Copy) SET copy = n", true),
    ];
    for partitions in [1, 4] {
        let (cluster, bolt) = start(3, partitions, &[]).await;
        for (case, (read, conflicts)) in [reads; 2].concat().into_iter().enumerate() {
            let (mut reader, mut writer) = (driver(&bolt[case % 3]), driver(&bolt[(case + 1) % 3]));
            let labelled = |statement: &str| statement.replace('@', &format!("Case{case}"));
            writer.run(&labelled("CREATE (:@ {x: 1, y: 1})-[:R]->(:@ {x: 1, y: 1})"), &[]).unwrap();
            reader.ask(BEGIN, &[map(&[])]).unwrap();
            // Before its first write a transaction reads the projection, and then the store.
            let mut statements = ["CREATE (:Result)".to_owned(), labelled(read)];
            statements.rotate_left(case / reads.len());
            statements.iter().for_each(|statement| drop(reader.run(statement, &[]).unwrap()));
            writer.run(&labelled("MATCH (n:@) SET n.y = 2"), &[]).unwrap();
            let committed = reader.ask(COMMIT, &[]);
            let outdated = committed.as_ref().err().map(|error| error.contains("Outdated"));
            assert_eq!(
                outdated,
                conflicts.then_some(true),
                "{read} on {partitions} partitions: {committed:?}"
            );
        }
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_partition_a_commit_is_one_log_entry() {
    let (cluster, bolt) = start(3, 1, &[]).await;
    let entries = async || {
        let status = cluster.status().await.expect("it serves");
        let replicas = status.nodes.iter().flat_map(rows).filter(|(partition, _)| partition.is_some());
        replicas.map(|(_, replica)| (replica.term, replica.commit)).max().expect("there is a partition")
    };
    let statements = [
        "UNWIND range(1, 3) AS id CREATE (:Person {id: id})",
        "MATCH (a:Person {id: 1}), (b:Person {id: 2}) CREATE (a)-[:WROTE]->(:Message)<-[:LIKES]-(b)",
        "MERGE (a:Person {id: 4}) SET a.seen = true",
        "MATCH (a:Person {id: 1}) DETACH DELETE a",
    ];
    let (term, before) = entries().await;
    for (place, statement) in statements.iter().enumerate() {
        driver(&bolt[place % 3]).run(statement, &[]).unwrap();
    }
    // A new leader logs an empty entry and its timestamp.
    let (later_term, after) = entries().await;
    assert!(after - before <= statements.len() as u64 + 3 * (later_term - term), "from {before} to {after}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_stream_their_input_from_the_first_snapshot() {
    let (cluster, bolt) = start(1, 4, &["--statement-memory=4MiB"]).await;
    let mut driver = driver(&bolt[0]);
    let wide = "UNWIND range(1, 3000) AS i WITH i, [j IN range(1, 200) | i + j] AS wide";
    let create =
        format!("{wide} CALL (wide) {{ CREATE (:Row {{first: wide[0]}}) }} IN TRANSACTIONS OF 100 ROWS");
    driver.run(&create, &[]).unwrap();
    assert_count(&mut driver, "MATCH (n:Row) RETURN count(DISTINCT n.first) AS x", 3000);

    // Neither the new rows nor the changed ones may reach the input.
    let double = "MATCH (n:Row) WHERE n.done IS NULL \
        CALL (n) { CREATE (:Row) WITH n MATCH (next:Row {first: n.first + 1}) SET next.done = true } IN TRANSACTIONS OF 200 ROWS \
        RETURN '<' + toString(count(n)) + '>' AS x";
    let told = driver.run(double, &[]).unwrap();
    assert!(told.contains("<3000>"), "{told}");
    assert_count(&mut driver, "MATCH (n:Row) RETURN count(n) AS x", 6000);

    let fails = "UNWIND range(1, 9000) AS i WITH 1 / (5000 - i) AS x CALL (x) { CREATE (:Part) } IN TRANSACTIONS OF 500 ROWS";
    let error = driver.run(fails, &[]).unwrap_err();
    let committed = error.split("The first ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
    assert_count(
        &mut self::driver(&bolt[0]),
        "MATCH (n:Part) RETURN count(n) AS x",
        committed.expect(&error),
    );
    cluster.finish();
}
