//! A branch of the present shares the tables of its source.

use kotoba_db_cluster::error::ErrorCode;

use crate::{
    erasure::files_below,
    harness::{Draws, WAIT_TIMEOUT, eventually},
    history::{attempt, integer, rows, start, until_ok},
    load::Load,
};

const LETTERS: usize = 12_000;
const TEXT_BYTES: u64 = 200 * LETTERS as u64;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_takes_no_room_and_a_node_that_was_down_gets_a_snapshot() {
    let (mut cluster, client) = start(2).await;
    rows(&client, "CREATE CONSTRAINT FOR (n:Text) REQUIRE n.i IS UNIQUE").await;
    // The intents of one large commit would make a file mostly garbage, and a compaction that overlaps a clone ends some sharing.
    let mut random = Draws::new();
    for first in (1..=200).step_by(10) {
        let mut node = |i| {
            let text = String::from_iter((0..LETTERS).map(|_| char::from(b'a' + random.below(26) as u8)));
            format!("(:Text {{i: {i}, text: '{text}'}})")
        };
        rows(&client, &format!("CREATE {}", Vec::from_iter((first..first + 10).map(&mut node)).join(", ")))
            .await;
    }
    let load = Load::start(&cluster, 2, 2).await;
    rows(&client, "CREATE DATABASE early FROM neo4j").await;
    rows(&client, "USE early CREATE (:Text {i: 0})").await;
    cluster.kill(2);
    until_ok(&client, "USE early MATCH (n) RETURN count(n)").await;
    rows(&client, "CREATE DATABASE late FROM early").await;
    cluster.launch(2);
    let ledgers = load.stop().await;
    cluster.until_serving().await;
    eventually("equal replicas", WAIT_TIMEOUT, async || {
        let verified = cluster.command(&["verify"]).await;
        (verified.code == 0).then_some(()).ok_or(verified.stderr)
    })
    .await;
    cluster.check_all(&ledgers).await;

    for (node, copies) in [(0, 1), (1, 1), (2, 2)] {
        assert_eq!(cluster.terminate(node).await, 0);
        let tables = files_below(&cluster.nodes[node].data_dir);
        let tables = tables.iter().filter(|file| file.extension().is_some_and(|it| it == "sst"));
        let bytes: u64 = tables.map(|file| file.metadata().unwrap().len()).sum();
        assert_eq!((bytes + TEXT_BYTES / 2) / TEXT_BYTES, copies, "node {node} has {bytes} bytes");
    }
    (0..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;
    for (database, texts) in [("neo4j", 200), ("early", 201), ("late", 201)] {
        let count = format!("USE {database} MATCH (n:Text) RETURN count(n)");
        until_ok(&client, &count).await;
        assert_eq!(integer(&client, &count).await, texts);
        let duplicate = attempt(&client, &format!("USE {database} CREATE (:Text {{i: 1}})")).await;
        assert_eq!(duplicate.unwrap_err().code(), ErrorCode::Constraint);
    }
    cluster.finish();
}
