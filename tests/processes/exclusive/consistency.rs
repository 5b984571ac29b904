//! Session and eventual reads in Cypher: on nodes that lack partitions, and on a learner without voters.

use std::time::{Duration, Instant};

use kotoba_db_cluster::{
    Bookmark, ErrorCode, Parameters, QueryOptions, ReadLevel,
    client::{Client, ClientOptions, Records},
    query::Value,
};

use crate::{
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
};

const ACCOUNTS: &str =
    "UNWIND range(0, 19) AS i CREATE (a:Account {i: i, balance: 0, moves: 0}) WITH collect(a) AS all
    UNWIND all AS a WITH a, all[(a.i + 1) % 20] AS b CREATE (a)-[:PAYS]->(b)";
const TRANSFER: &str = "MATCH (a:Account {i: $i})-[:PAYS]->(b) SET a.balance = a.balance - 1, b.balance = b.balance + 1, a.moves = a.moves + 1";
const TOTALS: &str = "MATCH (a:Account)<-[:PAYS]-() RETURN count(a), sum(a.balance), sum(a.moves)";

async fn connect(cluster: &Cluster, node: usize, deadline: Duration) -> Client {
    let options = ClientOptions { deadline, ..ClientOptions::default() };
    Client::connect(vec![cluster.nodes[node].address.clone()], options).await.expect("an address of ours")
}

async fn transfer(client: &Client, i: i64) -> Bookmark {
    client
        .cypher(TRANSFER, &Parameters::from([("i".into(), Value::Integer(i % 20))]))
        .await
        .unwrap()
        .freshness
        .bookmark
}

fn after(moves: i64) -> [[Value; 3]; 1] {
    [[20, 0, moves].map(Value::Integer)]
}

async fn until_eventual(client: &Client, moves: i64) -> Records {
    eventually("snapshot with all transfers", WAIT_TIMEOUT, async || {
        let read = client.cypher_with(TOTALS, &Parameters::new(), QueryOptions::eventual(None)).await;
        match read.map_err(|error| error.to_string())? {
            records if records.rows == after(moves) => Ok(records),
            records => {
                assert_eq!(records.rows[0][1], Value::Integer(0), "half a transfer");
                Err(format!("{records:?}"))
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_follow_bookmarks_across_nodes_with_and_without_a_projection() {
    let mut cluster = Cluster::prepare(5, 8);
    for node in 0..5 {
        let mode = format!("--full-copy={}", ["auto", "never"][node % 2]);
        cluster.launch_with(node, &[cluster.command_line(node), vec![mode]].concat());
    }
    cluster.until_serving().await;
    let writer = connect(&cluster, 0, WAIT_TIMEOUT).await;
    writer.cypher(ACCOUNTS, &Parameters::new()).await.unwrap();
    let sum =
        |name: &str| cluster.addresses().iter().map(|address| series(&scrape(address).1)[name]).sum::<f64>();
    // A background task loads the cache once a second, and the transfers can take less than that.
    eventually("loaded row cache", WAIT_TIMEOUT, async || {
        if sum("kotoba_row_cache_bytes") > 0.0 { Ok(()) } else { Err("it is empty".to_owned()) }
    })
    .await;
    let mut written = Instant::now();
    for moves in 1..=20 {
        let options = QueryOptions::session(transfer(&writer, moves).await);
        written = Instant::now();
        let reader = connect(&cluster, moves as usize % 5, WAIT_TIMEOUT).await;
        let records = reader.cypher_with(TOTALS, &Parameters::new(), options).await.unwrap();
        assert_eq!(records.rows, after(moves));
        assert!(records.freshness.level == ReadLevel::Session && records.freshness.bookmark >= options.after);
        assert!(records.summary.counters.is_empty());
    }
    assert!(sum("kotoba_weak_reads_total") > 0.0);
    assert!(sum("kotoba_row_cache_bytes") > 0.0);
    // Bounded reads of a quiet graph renew its age without log entries.
    let (reader, bound) = (connect(&cluster, 1, WAIT_TIMEOUT).await, Duration::from_millis(500));
    eventually("quiet cluster", WAIT_TIMEOUT, async || {
        let rounds = sum("kotoba_closing_rounds_total");
        for _ in 0..12 {
            let since_write = written.elapsed();
            let records = reader
                .cypher_with(TOTALS, &Parameters::new(), QueryOptions::eventual(Some(bound)))
                .await
                .unwrap();
            let age = records.freshness.age.expect("a bounded read has an age");
            assert!(age <= bound && (records.rows == after(20) || age >= since_write), "{records:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        if sum("kotoba_closing_rounds_total") > rounds {
            Err("clocks still advance".to_owned())
        } else {
            Ok(())
        }
    })
    .await;
    let forged = QueryOptions::session(u64::MAX.to_string().parse().unwrap());
    let refusal = reader.cypher_with(TOTALS, &Parameters::new(), forged).await.unwrap_err();
    assert!(refusal.to_string().contains("has not had"), "{refusal}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_learner_that_nobody_has_read_answers_without_voters_and_after_a_restart() {
    let mut cluster = Cluster::prepare(1, 8);
    cluster.launch(0);
    cluster.until_serving().await;
    let learner = cluster.add_node("far");
    let near = cluster.nodes[learner].address.clone();
    cluster.member(&["add", "far", &near, "--learner", "--no-wait"]).await.success();
    cluster.launch(learner);
    cluster.member(&["add", "far", &near, "--learner"]).await.success();
    let writer = connect(&cluster, 0, WAIT_TIMEOUT).await;
    writer.cypher(ACCOUNTS, &Parameters::new()).await.unwrap();
    for i in 0..5 {
        transfer(&writer, i).await;
    }
    crate::regions::until_idle(&cluster, learner).await;
    cluster.kill(0);
    let reader = connect(&cluster, learner, Duration::from_millis(100)).await;
    until_eventual(&reader, 5).await;

    assert_eq!(cluster.terminate(learner).await, 0);
    cluster.launch(learner);
    let records = until_eventual(&reader, 5).await;
    assert_eq!((records.freshness.level, records.freshness.age), (ReadLevel::Eventual, None));
    let session = QueryOptions::session(records.freshness.bookmark);
    assert_eq!(reader.cypher_with(TOTALS, &Parameters::new(), session).await.unwrap().rows, after(5));
    let bounded = QueryOptions::eventual(Some(Duration::from_secs(3600)));
    let refusal = reader.cypher_with(TOTALS, &Parameters::new(), bounded).await.unwrap_err();
    assert!(
        refusal.code() == ErrorCode::Unavailable && refusal.to_string().contains("3600000 ms"),
        "{refusal}"
    );
    let printed = run(&["query", TOTALS, "--consistency=eventual", "--output=json", "--endpoints", &near])
        .await
        .success()
        .json();
    assert_eq!(
        (printed["rows"][0][2].as_i64(), printed["snapshot"]["consistency"].as_str()),
        (Some(5), Some("eventual"))
    );
    cluster.finish();
}
