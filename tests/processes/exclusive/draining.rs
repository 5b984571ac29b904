//! Clients of a node that stops, leaves or hangs learn every outcome, and go on elsewhere.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use kotoba_db_cluster::{Parameters, client::Client, error::ErrorCode, query::Value};

use crate::{
    bolt::{BEGIN, COMMIT, Driver, map, text},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
};

const ROUTE: u8 = 0x66;
const WRITE: &str = "CREATE (:Row)-[:TO]->()";

async fn assert_rows(client: &Client, expected: i64) {
    let counted = client.cypher("MATCH (r:Row)-->() RETURN count(r)", &Parameters::new()).await.unwrap();
    assert_eq!(counted.rows, [[Value::Integer(expected)]]);
}

pub(crate) async fn bolt_address(cluster: &Cluster, node: usize) -> String {
    let status = cluster.status().await.expect("it serves");
    status.nodes.into_iter().find(|row| row.id == cluster.nodes[node].id).expect("a member").bolt
}

/// Clients write at node 0 before, during and after `event`. No write may fail, be lost or be repeated.
async fn write_through(cluster: &mut Cluster, event: impl AsyncFnOnce(&mut Cluster)) {
    let client = cluster.client(WAIT_TIMEOUT).await;
    let (written, goal) = (Cell::new(0), Cell::new(i64::MAX));
    let writers = join_all((0..4).map(|_| async {
        while written.get() < goal.get() {
            client.cypher(WRITE, &Parameters::new()).await.unwrap();
            written.set(written.get() + 1);
        }
    }));
    let operator = async {
        eventually("load", WAIT_TIMEOUT, async || (written.get() > 10).then_some(()).ok_or_else(String::new))
            .await;
        event(cluster).await;
        goal.set(written.get() + 10);
    };
    tokio::join!(writers, operator);
    assert_rows(&client, written.get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_under_load_fails_no_write() {
    let mut cluster = Cluster::start(4).await;
    write_through(&mut cluster, async |cluster| assert_eq!(cluster.terminate(0).await, 0)).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_under_load_fails_no_write_and_leaves_the_routing_tables() {
    let mut cluster = Cluster::start(4).await;
    let removed = bolt_address(&cluster, 0).await;
    let mut bolt = Driver::log_on(&bolt_address(&cluster, 1).await, "", "").unwrap();
    write_through(&mut cluster, async |cluster| {
        cluster.command(&["member", "remove", &cluster.nodes[0].id, "--replicas", "2"]).await;
        cluster.ended(0).await;
    })
    .await;
    for (seed, is_listed) in [(&*removed, false), ("balancer:7687", true)] {
        let table = bolt.ask(ROUTE, &[map(&[("address", text(seed))]), vec![0x90], map(&[])]).unwrap();
        assert_eq!(table.contains(seed), is_listed, "{table}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_comes_after_the_stop_fails_as_retryable() {
    let mut cluster = Cluster::start(4).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let mut grpc = client.statements().await.unwrap();
    grpc.begin().await.unwrap();
    grpc.query(WRITE, &Parameters::new()).await.unwrap();
    let mut bolt = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    bolt.ask(BEGIN, &[map(&[])]).and(bolt.run(WRITE, &[])).unwrap();

    assert_eq!(cluster.terminate(0).await, 0);
    assert_eq!(grpc.commit().await.unwrap_err().code(), ErrorCode::Unavailable);
    assert!(bolt.ask(COMMIT, &[]).unwrap_err().contains("DatabaseUnavailable"));
    assert_rows(&client, 0).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_waits_until_the_result_of_a_committed_write_is_fetched() {
    let mut cluster = Cluster::start(4).await;
    let mut bolt = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    bolt.run("UNWIND range(1, 5) AS i CREATE (:Row) RETURN 'row' + i", &[]).unwrap();
    let fetching = async {
        // An idle node has stopped by then.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        bolt.ask(0x3F, &[map(&[])])
    };
    let (status, rest) = tokio::join!(cluster.terminate(0), fetching);
    assert!(status == 0 && rest.unwrap().contains("row5"));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn routing_tables_lose_a_paused_node_until_it_resumes() {
    let mut cluster = Cluster::start(4).await;
    let (client, victim) = (cluster.client(WAIT_TIMEOUT).await, bolt_address(&cluster, 0).await);
    let mut bolt = Driver::log_on(&bolt_address(&cluster, 1).await, "", "").unwrap();
    let mut table = |extra: &[_]| bolt.ask(ROUTE, &[map(&[]), vec![0x90], map(extra)]).unwrap();
    assert!(table(&[("db", text("neo4j"))]).contains("neo4j"));
    assert!(
        !table(&[]).contains("neo4j"),
        "drivers would file the table under a name that they did not ask for"
    );

    // The feature level rises only while all members answer.
    assert_rows(&client, 0).await;
    for is_listed in [false, true] {
        if is_listed {
            cluster.resume(0);
        } else {
            cluster.pause(0);
        }
        eventually("new table", WAIT_TIMEOUT, async || {
            let table = table(&[]);
            (table.contains(&victim) == is_listed).then_some(()).ok_or(table)
        })
        .await;
        assert_rows(&client, 0).await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_node_that_was_paused_drops_a_commit_that_its_driver_has_given_up() {
    let mut cluster = Cluster::start(4).await;
    let mut bolt = Driver::routed(&bolt_address(&cluster, 0).await);
    bolt.ask(BEGIN, &[map(&[])]).and(bolt.run(WRITE, &[])).unwrap();
    (1..3).for_each(|node| cluster.pause(node));
    bolt.send(COMMIT, &[]);
    bolt.await_keep_alive();
    cluster.pause(0);
    // Any pause beyond the drivers' time-out will do.
    tokio::time::sleep(Duration::from_secs(5)).await;
    (0..3).for_each(|node| cluster.resume(node));
    assert!(bolt.ends_unanswered());
    cluster.finish();
}
