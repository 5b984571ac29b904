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
