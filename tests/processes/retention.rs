//! A retention keeps history for its whole period, and afterwards keeps nothing.

use crate::{
    bolt::{Driver, bookmark_in},
    erasure::files_with,
    exclusive::draining::bolt_address,
    harness::{WAIT_TIMEOUT, eventually},
    history::{integer, now, rows, start, start_alone, text, until_ok},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn deleted_nodes_and_their_relationships_leave_nothing() {
    let (cluster, client) = start(4).await;
    let create = ["node", "create", "--label", "Session", "--key", "someone@example.org"];
    let cid = cluster.command(&create).await.success().stdout;
    let links =
        "MATCH (s:Session) CREATE (s)-[:LINK {a: 'outgoing link'}]->(:Hub)-[:LINK {a: 'incoming link'}]->(s)";
    rows(&client, links).await;
    // A single write leaves the relationships in the store.
    cluster.command(&["node", "delete", cid.trim()]).await.success();
    rows(&client, "UNWIND range(1, 300) AS i CREATE (:Session {i: i})").await;
    rows(&client, "MATCH (s:Session) DELETE s").await;
    cluster.command(&["retention", "2s"]).await.success();
    eventually("purge", WAIT_TIMEOUT, async || {
        let backup = tempfile::tempdir().unwrap();
        let saved = cluster.command(&["backup", backup.path().to_str().unwrap()]).await;
        let left = ["someone@", "Session", "outgoing link", "incoming link", "deleted"]
            .map(|marker| files_with(marker, backup.path()).len());
        (saved.code == 0 && left == [0; 5]).then_some(()).ok_or(format!("{left:?} {saved:?}"))
    })
    .await;
    // The same content begins its first generation again, without the old relationships.
    assert_eq!(cluster.command(&create).await.success().stdout, cid);
    assert_eq!(integer(&client, "MATCH ()-[r]->() RETURN count(r)").await, 0);
    rows(&client, links).await;
    assert_eq!(integer(&client, "MATCH ()-[r]->() RETURN count(r)").await, 2);
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarts_do_not_age_the_history() {
    let (mut cluster, client) = start_alone(2, "").await;
    rows(&client, "CREATE (:A)").await;
    let then = now(&client).await;
    // Each start skips up to ten seconds of timestamps.
    for _ in 0..7 {
        assert_eq!(cluster.terminate(0).await, 0);
        cluster.launch(0);
        until_ok(&client, "CALL db.timestamp()").await;
    }
    assert!(now(&client).await - then > 50_000_000);
    rows(&client, "CALL db.retention.set(duration('PT50S'))").await;
    assert_eq!(integer(&client, &format!("AS OF {then} MATCH (n) RETURN count(n)")).await, 1);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_bookmark_of_a_read_of_a_quiet_graph_has_not_expired() {
    let (cluster, client) = start_alone(2, "").await;
    rows(&client, "CREATE (:Item)").await;
    rows(&client, "MATCH (n) RETURN count(n)").await;
    let quiet_from = now(&client).await;
    rows(&client, "CALL db.retention.set(duration('PT2S'))").await;
    eventually("expiry", WAIT_TIMEOUT, async || {
        let horizon = integer(&client, "CALL db.retention() YIELD horizon").await;
        (horizon > quiet_from).then_some(()).ok_or_else(String::new)
    })
    .await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    let told = driver.run("MATCH (n) RETURN count(n)", &[]).unwrap();
    let bookmark = bookmark_in(&told);
    let labels = rows(&client, &format!("AS OF '{bookmark}' MATCH (n) RETURN labels(n)[0]")).await;
    assert_eq!(text(&labels[0][0]), "Item");
    cluster.finish();
}
