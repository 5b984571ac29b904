//! A commit has an identity, a user, a bookmark and a time, and each means that commit alone.

use std::time::Duration;

use kotoba_db_cluster::{Parameters, query::Value};
use tokio::time::sleep;

use crate::{
    bolt::{Driver, bookmark_in},
    exclusive::draining::bolt_address,
    history::{attempt, integer, now, rows, start, start_alone, text, wall_clock},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_spares_the_writes_that_follow_the_accident() {
    for (partitions, commits_in_one_phase) in [(4, false), (1, true)] {
        let (cluster, client) = start(partitions).await;
        rows(&client, "UNWIND range(1, 30) AS i CREATE (:Customer {i: i})").await;
        let before = now(&client).await;
        rows(&client, "MATCH (c:Customer) SET c.i = 0").await;
        for i in 0..4 {
            client.execute(crate::load::counter_named(&format!("order {i}")), None).await.unwrap();
        }
        let accident = format!(
            "CALL db.changes({before}) YIELD timestamp, commit, operation WHERE operation = 'update' RETURN DISTINCT timestamp, commit"
        );
        let found = rows(&client, &accident).await;
        let [Value::Integer(at), Value::String(commit)] = &found.concat()[..] else { panic!("{found:?}") };
        // A single write has a later timestamp only if its node has refreshed the clock meanwhile.
        if let Err(error) = attempt(&client, &format!("CALL db.revert({at}, {at} + 1)")).await {
            assert!(
                commits_in_one_phase && error.what().contains(&format!("'{commit}' (30 changes)")),
                "{error}"
            );
            assert_eq!(rows(&client, &format!("CALL db.revert('{commit}')")).await.len(), 30);
        }
        let left = rows(&client, "MATCH (n) RETURN count(n), sum(n.i)").await;
        assert_eq!(left, [[Value::Integer(34), Value::Integer(465)]]);
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_names_the_user_of_statements_and_single_writes() {
    let (cluster, client) = start_alone(2, "").await;
    let cid = text(&rows(&client, "CREATE (n:Note) RETURN elementId(n)").await[0][0]);
    let file = cluster.path("password").display().to_string();
    std::fs::write(&file, "a long password").unwrap();
    cluster.command(&["user", "add", "ann", "--new-password-file", &file]).await.success();
    let as_ann = async |line: &[&str]| {
        cluster.command(&[line, &["--user=ann", "--password-file", &file]].concat()).await.success()
    };
    as_ann(&["query", "MATCH (n) SET n.a = 1"]).await;
    as_ann(&["node", "update", &cid, "a:=2"]).await;
    let history =
        "MATCH (n) CALL db.history(n) YIELD user, commit RETURN collect([user]), count(DISTINCT commit)";
    let answer = as_ann(&["query", history, "--output=json"]).await.json();
    assert_eq!(answer["rows"][0], serde_json::json!([[[null], ["ann"], ["ann"]], 3]));
    assert_eq!(as_ann(&["changes"]).await.json()["user"], "ann");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bookmark_shows_its_commit_and_no_successor() {
    let (cluster, client) = start(1).await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    let cid = text(&rows(&client, "CREATE (n {v: 0}) RETURN elementId(n)").await[0][0]);
    let told = driver.run("MATCH (n) SET n.v = 1", &[]).unwrap();
    let bookmark = bookmark_in(&told);
    cluster.command(&["node", "update", &cid, "v:=2"]).await.success();
    assert_eq!(integer(&client, &format!("AS OF '{bookmark}' MATCH (n) RETURN n.v")).await, 1);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_excludes_what_an_older_transaction_commits_later() {
    let (cluster, client) = start(1).await;
    rows(&client, "CREATE (:Account {balance: 100})").await;
    let (mut session, none) = (client.statements().await.unwrap(), Parameters::new());
    session.begin().await.unwrap();
    session.query("MATCH (a:Account) RETURN a.balance", &none).await.unwrap();
    sleep(Duration::from_millis(400)).await;
    let safe = wall_clock(&client).await;
    sleep(Duration::from_millis(400)).await;
    session.query("MATCH (a:Account) SET a.balance = 0", &none).await.unwrap();
    session.commit().await.unwrap();
    assert_eq!(integer(&client, &format!("AS OF '{safe}' MATCH (a:Account) RETURN a.balance")).await, 100);
    cluster.finish();
}
