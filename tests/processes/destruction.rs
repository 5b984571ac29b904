//! Replacing, purging and erasing databases that have relatives.

use std::fs;

use kotoba_db_cluster::{client::Client, query::Value};

use crate::{
    erasure::files_with,
    harness::{WAIT_TIMEOUT, eventually},
    history::{attempt, integer, rows, start, start_alone},
};

/// No four bytes of it occur elsewhere, so LZ4 keeps it as it is.
const SECRET: &str = "qzjxwvkqpzgx7jvq9wkzq";

async fn run_all(client: &Client, statements: &[&str]) {
    for statement in statements {
        rows(client, statement).await;
    }
}

async fn nodes_in(client: &Client, database: &str) -> i64 {
    integer(client, &format!("USE {database} MATCH (n) RETURN count(n)")).await
}

async fn refusal(client: &Client, statement: &str) -> String {
    attempt(client, statement).await.expect_err(statement).to_string()
}

fn names(list: &Value) -> Vec<String> {
    let Value::List(names) = list else { panic!("{list:?} is no list") };
    names.iter().map(crate::history::text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_replaces_its_source_only_if_no_write_is_lost() {
    let (cluster, client) = start(1).await;
    let replace = "CREATE OR REPLACE DATABASE shop FROM trial";
    let setup = [
        "CREATE DATABASE shop OPTIONS {partitions: 2, quotaMiB: 64}",
        "USE shop CREATE ()",
        "CREATE DATABASE trial FROM shop",
        "USE trial CREATE (), ()",
        replace,
    ];
    run_all(&client, &setup).await;
    assert_eq!(nodes_in(&client, "shop").await, 3);
    let listing = "SHOW DATABASES YIELD name, quotaMiB, branchOf WHERE name IN ['shop', 'trial'] RETURN quotaMiB, branchOf";
    let expected = [[Value::Integer(64), Value::Null], [Value::Null, Value::String("shop".into())]];
    assert_eq!(rows(&client, listing).await, expected);

    run_all(&client, &["USE trial CREATE ()", replace, "USE shop CREATE (:Order)"]).await;
    assert!(refusal(&client, replace).await.contains("discardLaterWrites"));
    assert_eq!(nodes_in(&client, "shop").await, 5);
    run_all(&client, &[&format!("{replace} OPTIONS {{discardLaterWrites: true}}")]).await;
    assert_eq!(nodes_in(&client, "shop").await, 4);

    rows(&client, "USE shop CREATE INDEX FOR (n:Order) ON (n.id)").await;
    assert!(refusal(&client, replace).await.contains("indexes or constraints"));
    // Refreshing a branch is meant to discard its writes.
    run_all(&client, &["USE trial CREATE ()", "CREATE OR REPLACE DATABASE trial FROM shop"]).await;
    assert_eq!(nodes_in(&client, "trial").await, 4);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_keeps_the_roles_and_a_failed_one_keeps_the_database() {
    let (cluster, client) = start_alone(1, "").await;
    let setup = [
        "CREATE DATABASE live",
        "USE live CREATE (:Order)",
        "CREATE DATABASE source",
        "USE source UNWIND range(1, 20000) AS i CREATE (:Row {number: i})",
        "CREATE OR REPLACE DATABASE live FROM source NOWAIT",
        "DROP DATABASE source DESTROY DATA",
    ];
    run_all(&client, &setup).await;
    eventually("the end of the replacement", WAIT_TIMEOUT, async || {
        let message =
            crate::history::text(&rows(&client, "SHOW DATABASE live YIELD statusMessage").await[0][0]);
        if message.contains("about to replace") { Err(message) } else { Ok(()) }
    })
    .await;
    assert!([1, 20000].contains(&nodes_in(&client, "live").await));

    let password = cluster.path("password").display().to_string();
    fs::write(&password, "long enough").unwrap();
    rows(&client, "CREATE USER boss SET PASSWORD 'long enough'").await;
    let query = async |user, statement| {
        cluster.command(&["query", "--user", user, "--password-file", &password, statement]).await.success();
    };
    query("boss", "CREATE USER app SET PASSWORD 'long enough'").await;
    query("boss", "GRANT ROLE editor ON DATABASE live TO app").await;
    query("boss", "CREATE OR REPLACE DATABASE live").await;
    query("app", "USE live CREATE ()").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purge_and_undrop_address_one_database() {
    let (cluster, client) = start_alone(1, "").await;
    let setup = [
        "CREATE DATABASE acme",
        "USE acme CREATE ()",
        "CREATE OR REPLACE DATABASE acme",
        "DROP DATABASE acme",
    ];
    run_all(&client, &setup).await;
    assert!(refusal(&client, "PURGE DATABASE acme").await.contains("the ids 1, 2"));
    refusal(&client, "PURGE DATABASE other ID 1").await;
    run_all(&client, &["UNDROP DATABASE acme ID 1", "PURGE DATABASE acme"]).await;
    assert_eq!(nodes_in(&client, "acme").await, 1);

    // The period is counted in uptime, and does end.
    run_all(&client, &["CALL db.settings.set('keep_dropped_databases', '1s')", "DROP DATABASE acme"]).await;
    eventually("a purge", WAIT_TIMEOUT, async || {
        rows(&client, "SHOW DROPPED DATABASES").await.is_empty().then_some(()).ok_or_else(String::new)
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn an_erasure_follows_lineage_and_spares_a_source() {
    let (cluster, client) = start(1).await;
    let create = format!(
        "USE shop CREATE (:Person {{id: 1}}), (:Person {{id: 2, mail: '{SECRET}'}})-[:HAS {{note: '{SECRET}'}}]->()"
    );
    let setup = [
        "CREATE DATABASE shop OPTIONS {partitions: 2}",
        "USE shop CREATE FULLTEXT INDEX mails FOR (n:Person) ON EACH [n.mail]",
        &create,
        "CREATE DATABASE trial FROM shop",
        "CREATE DATABASE other FROM shop",
        "CREATE DATABASE nested FROM trial",
    ];
    run_all(&client, &setup).await;
    let erase = async |database, id| {
        let call = "CALL db.erase(p, {wait: duration('PT40S')}) YIELD erasedIn, heldBy, pending RETURN erasedIn, heldBy, pending";
        let row =
            rows(&client, &format!("USE {database} MATCH (p:Person {{id: {id}}}) {call}")).await.remove(0);
        assert_eq!(names(&row[2]), [""; 0]);
        (names(&row[0]), names(&row[1]))
    };
    let owned = |names: &[&str]| Vec::from_iter(names.iter().map(ToString::to_string));
    assert_eq!(erase("trial", 1).await, (owned(&["nested"]), owned(&["shop", "other"])));
    assert_eq!(nodes_in(&client, "shop").await, 3);

    run_all(&client, &["CREATE OR REPLACE DATABASE shop FROM trial", "DROP DATABASE other"]).await;
    assert!(cluster.nodes.iter().all(|node| !files_with(SECRET, &node.data_dir).is_empty()));
    assert_eq!(erase("shop", 2).await, (owned(&["shop ID 1", "trial", "other ID 3", "nested"]), Vec::new()));
    for node in &cluster.nodes {
        assert_eq!(files_with(SECRET, &node.data_dir), [] as [std::path::PathBuf; 0]);
    }
    run_all(&client, &["DROP DATABASE shop DESTROY DATA", "UNDROP DATABASE shop"]).await;
    assert_eq!(nodes_in(&client, "shop").await, 2);
    rows(&client, "USE shop CREATE ()").await;
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_of_history_names_a_branch_that_keeps_the_removed_value() {
    let (cluster, client) = start_alone(1, "").await;
    let setup = [
        "CREATE DATABASE shop",
        "USE shop CREATE (:Person {ssn: 1})",
        "CREATE DATABASE trial FROM shop",
        "USE shop MATCH (p) REMOVE p.ssn",
        "CREATE DATABASE later FROM shop",
    ];
    run_all(&client, &setup).await;
    let erase = "USE shop MATCH (p) CALL db.erase(p, {historyOnly: true}) YIELD heldBy RETURN heldBy";
    assert_eq!(names(&rows(&client, erase).await[0][0]), ["trial"]);

    // That looks like a full erasure in the feed, and the branch must not undo the deletion.
    let id = crate::history::text(
        &rows(&client, "USE shop MATCH (p) WITH p, elementId(p) AS id DELETE p RETURN id").await[0][0],
    );
    rows(&client, &format!("USE shop CALL db.erase('{id}', {{historyOnly: true}})")).await;
    assert!(
        refusal(&client, "CREATE OR REPLACE DATABASE shop FROM later").await.contains("discardLaterWrites")
    );
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_branch_from_before_an_erasure_warns() {
    let (cluster, client) = start_alone(1, "").await;
    let before = integer(&client, "CALL db.timestamp()").await;
    let erase = "MATCH (p) CALL db.erase(p, {historyOnly: true}) YIELD nodes RETURN nodes";
    run_all(&client, &["CREATE (:Person {ssn: 1})", "MATCH (p) REMOVE p.ssn", erase]).await;
    let after = integer(&client, "CALL db.timestamp()").await;
    for (name, moment, warns) in [("early", before, true), ("late", after, false)] {
        let branch = format!("CREATE DATABASE {name} FROM neo4j AS OF {moment}");
        let said = cluster.command(&["query", &branch]).await.success().stderr;
        assert_eq!(said.contains("history was erased"), warns, "{said}");
    }
    cluster.finish();
}
