//! A restored or branched database checks its first write against its constraints, and never drops one.

use kotoba_db_cluster::error::ErrorCode;

use crate::{
    archive::{Archived, OFTEN, until},
    harness::{Cluster, WAIT_TIMEOUT},
    history::{attempt, integer, now, rows, start_alone},
};

const CONSTRAINT: &str = "CREATE CONSTRAINT one_mail FOR (p:Person) REQUIRE p.mail IS UNIQUE";

/// An import is checked only if the partitions know the constraint.
async fn refuses_a_duplicate(cluster: &Cluster, database: &str) {
    let file = cluster.path("people.csv");
    std::fs::write(&file, "id,mail\n7,ann\n").unwrap();
    let import =
        cluster.command(&["import", file.to_str().unwrap(), "--label=Person", "--database", database]).await;
    assert!(import.code != 0 && import.stderr.contains("one_mail"), "{database}: {import:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_and_a_restore_from_the_archive_check_the_first_import() {
    let mut nodes = Archived::start(1, OFTEN).await;
    rows(&nodes.client, CONSTRAINT).await;
    rows(&nodes.client, "CREATE (:Person {mail: 'ann'})").await;
    nodes.until_archived("neo4j").await;
    nodes.load("neo4j", "loaded").await;
    refuses_a_duplicate(&nodes.cluster, "loaded").await;

    let backup = nodes.fetch("neo4j", "backup").await;
    for flags in [&[][..], &["--partitions=3"]] {
        nodes.cluster.begin_anew();
        nodes.cluster.start_from(&backup, flags).await;
        refuses_a_duplicate(&nodes.cluster, "neo4j").await;
    }
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_to_the_past_checks_the_first_import_against_a_constraint_that_was_dropped_since() {
    let (mut cluster, client) = start_alone(2, "").await;
    rows(&client, CONSTRAINT).await;
    rows(&client, "CREATE (:Person {mail: 'ann'})").await;
    let (then, backup) = (now(&client).await.to_string(), cluster.path("backup"));
    rows(&client, "CREATE ()").await;
    rows(&client, "DROP CONSTRAINT one_mail").await;
    cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    cluster.begin_anew();
    cluster.start_from(&backup, &["--as-of", &then]).await;
    refuses_a_duplicate(&cluster, "neo4j").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_constraint_that_the_restored_data_violates_stays_and_is_reported() {
    let nodes = Archived::start(1, OFTEN).await;
    let client = &nodes.client;
    rows(client, CONSTRAINT).await;
    rows(client, "CREATE (:Person {name: 'Ann', mail: 'ann'}), (:Person {name: 'Bo', mail: 'bo'})").await;
    nodes.until_archived("neo4j").await;
    let then = now(client).await.to_string();
    // Without his history, Bo comes back with the address that Ann had then.
    rows(client, "MATCH (p:Person {name: 'Ann'}) SET p.mail = 'other'").await;
    rows(client, "MATCH (p:Person {name: 'Bo'}) SET p.mail = 'ann'").await;
    rows(
        client,
        "MATCH (p:Person {name: 'Bo'}) CALL db.erase(p, {historyOnly: true}) YIELD nodes RETURN nodes",
    )
    .await;
    nodes.until_archived("neo4j").await;
    let backup = nodes.cluster.path("backup");
    nodes.command("fetch", &[backup.to_str().unwrap(), "--as-of", &then]).await.success();
    nodes.cluster.command(&["load", backup.to_str().unwrap(), "past"]).await.success();
    let past = nodes.cluster.client(WAIT_TIMEOUT).await.database("past").await.unwrap();
    assert_eq!(integer(&past, "MATCH (p:Person {mail: 'ann'}) RETURN count(p)").await, 2);

    until("report", || nodes.metric(0, "kotoba_constraints_violated") == 1.0).await;
    let status = nodes.cluster.command(&["status"]).await;
    assert!((status.stdout + &status.stderr).contains("violates a constraint"));
    assert_eq!(
        attempt(&past, "CREATE (:Person {mail: 'ann'})").await.unwrap_err().code(),
        ErrorCode::Constraint
    );
    rows(&past, "MATCH (p:Person {name: 'Bo'}) SET p.mail = 'bo'").await;
    until("end of the report", || nodes.metric(0, "kotoba_constraints_violated") == 0.0).await;
    assert_eq!(rows(&past, "SHOW CONSTRAINTS").await.len(), 1);
    nodes.cluster.finish();
}
