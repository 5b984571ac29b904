//! Several databases through the Rust client. `tests/operations/databases.py` has the other entry points.

use kotoba_db_cluster::error::ErrorCode;

use crate::history::{attempt, rows, start_alone};

#[tokio::test(flavor = "multi_thread")]
async fn a_client_stays_with_its_database_when_the_name_is_used_again() {
    let (cluster, client) = start_alone(1, "").await;
    rows(&client, "CREATE DATABASE acme OPTIONS {partitions: 3}").await;
    let acme = client.database("acme").await.unwrap();
    rows(&acme, "UNWIND range(1, 9) AS i CREATE ()").await;
    assert!(rows(&client, "MATCH (n) RETURN n").await.is_empty());
    rows(&client, "CREATE OR REPLACE DATABASE acme").await;
    assert_eq!(attempt(&acme, "CREATE ()").await.unwrap_err().code(), ErrorCode::DatabaseNotFound);
    assert!(rows(&client, "USE acme MATCH (n) RETURN n").await.is_empty());
    rows(&client, "DROP DATABASE acme DESTROY DATA").await;
    rows(&client, "UNDROP DATABASE acme").await;
    assert_eq!(rows(&acme, "MATCH (n) RETURN n").await.len(), 9);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn repartitioning_and_a_branch_keep_history_and_constraints() {
    let (cluster, client) = start_alone(2, "").await;
    rows(&client, "CREATE CONSTRAINT FOR (a:A) REQUIRE a.i IS UNIQUE").await;
    rows(&client, "UNWIND range(1, 50) AS i CREATE (:A {i: i})-[:R]->()").await;
    rows(&client, "MATCH (a:A) WHERE a.i > 40 DETACH DELETE a").await;
    let changes =
        "CALL db.changes(0) YIELD timestamp, elementId, before, after RETURN * ORDER BY timestamp, elementId";
    let before = rows(&client, changes).await;
    assert_eq!(before.len(), 170);
    rows(&client, "ALTER DATABASE neo4j SET OPTION partitions 3").await;
    rows(&client, "CREATE DATABASE trial FROM neo4j OPTIONS {partitions: 1}").await;
    for database in [client.database("trial").await.unwrap(), client] {
        assert_eq!(rows(&database, changes).await, before);
        assert_eq!(attempt(&database, "CREATE (:A {i: 1})").await.unwrap_err().code(), ErrorCode::Constraint);
        rows(&database, "CREATE (:A {i: 50})").await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_tells_its_origin_and_its_feed_may_begin_before_that() {
    let (cluster, client) = start_alone(1, "").await;
    rows(&client, "CREATE DATABASE acme").await;
    let mut ids = Vec::new();
    for database in ["neo4j", "acme"] {
        let own = client.database(database).await.unwrap();
        rows(&own, "CREATE (), ()").await;
        let info = "CALL db.info() YIELD id, creationDate
                    FILTER datetime() - duration('PT1H') < datetime(creationDate) <= datetime() RETURN id";
        ids.extend(rows(&own, info).await);
        let changes = "CALL db.changes(datetime() - duration('PT2H')";
        assert_eq!(rows(&own, &format!("{changes})")).await.len(), 2);
        assert!(rows(&own, &format!("{changes}, datetime() - duration('PT1H'))")).await.is_empty());
    }
    assert!(ids.len() == 2 && ids[0] != ids[1], "{ids:?}");
    cluster.finish();
}
