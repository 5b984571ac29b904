//! One database cannot take a node's memory from the others, nor outgrow its quota. `tests/operations/tenants.py` has 500 of them.

use kotoba_db_cluster::{client::Client, error::ErrorCode, query::Value};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    history::{attempt, integer, rows, until_ok},
    metrics::{scrape, series},
};

/// About 700 KiB of rows, whose words all differ, so that a full-text index is large too.
const DOCUMENTS: &str = "UNWIND range(1, 400) AS i
    CREATE (:Doc {text: reduce(text = 'otter', word IN range(1, 40) | text + ' ' + replace(randomUUID(), '-', ''))})";

async fn start(flags: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::prepare(1, 1);
    let mut line = cluster.command_line(0);
    line.extend(flags.iter().map(ToString::to_string));
    cluster.launch_with(0, &line);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    until_ok(&client, "CALL db.timestamp()").await;
    (cluster, client)
}

async fn create(client: &Client, name: &str, options: &str) -> Client {
    rows(client, &format!("CREATE DATABASE {name} {options}")).await;
    client.database(name).await.unwrap()
}

fn metric(cluster: &Cluster, name: &str) -> f64 {
    series(&scrape(&cluster.addresses()[0]).1)[name]
}

/// Waits until a statement is served from memory, as a counter of hits tells.
async fn until_hit(cluster: &Cluster, database: &Client, statement: &str, hits: &str) -> Vec<Vec<Value>> {
    eventually(statement, WAIT_TIMEOUT, async || {
        let before = metric(cluster, hits);
        let found = rows(database, statement).await;
        (metric(cluster, hits) > before).then_some(found).ok_or("it has read the store".to_owned())
    })
    .await
}

/// Returns the refusal.
async fn until_over_quota(database: &Client) -> String {
    eventually("the quota", WAIT_TIMEOUT, async || match attempt(database, "CREATE (:Probe)").await {
        Err(error) if error.code() == ErrorCode::QuotaExceeded => Ok(error.to_string()),
        other => Err(format!("{other:?}")),
    })
    .await
}

#[cfg(all(feature = "fulltext", target_os = "linux"))]
#[tokio::test(flavor = "multi_thread")]
async fn full_text_indexes_have_no_threads_and_beyond_their_memory_leave_room_for_another_database() {
    let (cluster, client) = start(&["--query-memory=4MiB"]).await;
    let (greedy, modest) = (create(&client, "greedy", "").await, create(&client, "modest", "").await);
    let index = |i| format!("CREATE FULLTEXT INDEX words{i} FOR (d:Doc|Kind{i}) ON EACH [d.text]");
    let search =
        |i| format!("CALL db.index.fulltext.queryNodes('words{i}', 'otter') YIELD node RETURN count(*)");
    for (database, indexes) in [(&greedy, 40), (&modest, 1)] {
        rows(database, "CREATE (:Doc {text: 'an otter'})").await;
        for i in 0..indexes {
            rows(database, &index(i)).await;
        }
    }
    cluster.until_logged(0, "that all indexes share").await;
    let found = until_hit(&cluster, &modest, &search(0), "kotoba_search_index_hits_total").await;
    assert_eq!(found, [[Value::Integer(1)]]);
    for i in 0..40 {
        assert_eq!(integer(&greedy, &search(i)).await, 1);
    }
    eventually("the end of tantivy's threads", WAIT_TIMEOUT, async || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", cluster.pid(0).as_raw_nonzero())).unwrap();
        let names = tasks.flatten().filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
        let left = names
            .filter(|name| ["tantivy", "segment_updater", "merge_thread"].iter().any(|it| name.contains(it)))
            .count();
        (left == 0).then_some(()).ok_or(format!("{left} are left"))
    })
    .await;
    cluster.finish();
}

#[cfg(feature = "fulltext")]
#[tokio::test(flavor = "multi_thread")]
async fn search_indexes_count_against_the_quota_until_they_are_dropped() {
    let (cluster, client) = start(&[]).await;
    let acme = create(&client, "acme", "OPTIONS {quotaMiB: 1}").await;
    rows(&acme, DOCUMENTS).await;
    let words = "CREATE FULLTEXT INDEX words IF NOT EXISTS FOR (d:Doc) ON EACH [d.text]";
    rows(&acme, words).await;
    until_over_quota(&acme).await;
    rows(&acme, words).await;
    for another in [
        "CREATE FULLTEXT INDEX more FOR (d:Doc|Memo) ON EACH [d.text]",
        "CREATE VECTOR INDEX near FOR (d:Doc) ON d.embedding",
    ] {
        assert_eq!(attempt(&acme, another).await.unwrap_err().code(), ErrorCode::QuotaExceeded);
    }
    let search = "CALL db.index.fulltext.queryNodes('words', 'otter') YIELD node RETURN count(*)";
    assert_eq!(integer(&acme, search).await, 400);
    rows(&acme, "DROP INDEX words").await;
    until_ok(&acme, "CREATE (:Probe)").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_of_the_refusal_frees_the_quota_despite_a_named_graph() {
    let (cluster, client) = start(&[]).await;
    let acme = create(&client, "acme", "OPTIONS {quotaMiB: 1}").await;
    rows(&acme, DOCUMENTS).await;
    rows(&acme, "CALL gds.graph.project('g', 'Doc', '*')").await;
    rows(&acme, DOCUMENTS).await;
    let refusal = until_over_quota(&acme).await;
    let advice = &refusal[refusal.find("CALL ").unwrap()..=refusal.rfind(')').unwrap()];
    rows(&acme, "MATCH (n) DELETE n").await;
    rows(&acme, &advice.replace("PT1M", "PT1S")).await;
    until_ok(&acme, "CREATE (:Probe)").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_small_database_gets_a_projection_after_a_large_one_has_taken_the_memory() {
    const MEMORY: f64 = 8.0 * 1024.0 * 1024.0;
    let (cluster, client) = start(&["--projection-memory=8MiB"]).await;
    let (large, small) = (create(&client, "large", "").await, create(&client, "small", "").await);
    let read = "MATCH (a:P)-->(b) RETURN count(b), sum(a.i)";
    for (database, batches) in [(&large, 17), (&small, 5)] {
        for _ in 0..batches {
            rows(database, "UNWIND range(1, 2000) AS i CREATE (:P {i: i})-[:R]->(:P)").await;
            // A database that is not used would give its projection up anyway.
            rows(&large, "RETURN 1").await;
        }
        let found = until_hit(&cluster, database, read, "kotoba_projection_hits_total").await;
        assert_eq!(found[0][0], Value::Integer(2000 * batches));
    }
    assert_eq!(integer(&large, read).await, 34_000);
    eventually("the large one's retreat", WAIT_TIMEOUT, async || {
        rows(&large, "RETURN 1").await;
        let held = |part| metric(&cluster, &format!("kotoba_projection_{part}_bytes"));
        let bytes: f64 = ["topology", "columns", "indexes"].map(held).iter().sum();
        (bytes > 0.0 && bytes <= MEMORY).then_some(()).ok_or(format!("{bytes} bytes are held"))
    })
    .await;
    cluster.finish();
}
