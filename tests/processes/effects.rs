//! What a statement does or observes outside of the graph's rows obeys its transaction.

use kotoba_db_cluster::{
    Parameters,
    client::{Client, Statements},
    error::ErrorCode,
    query::Value,
};

use crate::history::{attempt, integer, rows, start, start_alone, text};

async fn begin(client: &Client) -> Statements {
    let mut session = client.statements().await.unwrap();
    session.begin().await.unwrap();
    session
}

async fn ask(session: &mut Statements, statement: &str) -> Vec<Value> {
    session.query(statement, &Parameters::new()).await.unwrap().rows.concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_happens_once_or_is_refused_before_anything_happens() {
    let (cluster, client) = start_alone(4, "").await;
    rows(&client, "UNWIND range(1, 6) AS i CREATE (:Person {i: i, phone: 'private'})").await;
    let first = "MATCH (p:Person) WITH p ORDER BY p.i LIMIT 1";
    for rest in [
        "CALL db.erase(p) YIELD nodes CREATE (:Audit {erased: nodes})",
        "REMOVE p.phone WITH p CALL db.erase(p, {historyOnly: true}) YIELD nodes RETURN nodes",
        "CALL db.erase(p) YIELD nodes RETURN 1 / (nodes - 1)",
    ] {
        assert_eq!(
            attempt(&client, &format!("{first} {rest}")).await.unwrap_err().code(),
            ErrorCode::Statement
        );
        assert_eq!(integer(&client, "MATCH (p) RETURN count(p.phone)").await, 6, "{rest}");
    }
    assert_eq!(integer(&client, &format!("{first} CALL db.erase(p) YIELD nodes RETURN nodes")).await, 1);
    assert_eq!(integer(&client, "MATCH (p) RETURN sum(p.i)").await, 20);
    assert_eq!(integer(&client, "MATCH (p) CALL db.erase(p) YIELD nodes RETURN sum(nodes)").await, 5);
    assert_eq!(integer(&client, "MATCH (p) RETURN count(p)").await, 0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_and_settings_change_with_the_commit() {
    let (cluster, client) = start_alone(1, "").await;
    let policy = "CALL db.retention() YIELD period CALL db.settings() YIELD value RETURN toString(period), collect(value)";
    let before = rows(&client, policy).await;
    for commits in [false, true] {
        let mut session = begin(&client).await;
        ask(&mut session, "CALL db.retention.set(duration('PT9H'))").await;
        ask(&mut session, "CALL db.settings.set('rebuild_after', 'off')").await;
        let own = ask(&mut session, policy).await;
        assert!(rows(&client, policy).await == before && own != before[0]);
        if commits { session.commit().await } else { session.roll_back().await }.unwrap();
        assert_eq!(&rows(&client, policy).await[0], if commits { &own } else { &before[0] });
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_of_the_history_and_merges_of_relationships_conflict() {
    let (cluster, client) = start(4).await;
    let doctors =
        "CREATE (a:Doctor {onCall: true}), (b:Doctor {onCall: true}) RETURN elementId(a), elementId(b)";
    let doctors = Vec::from_iter(rows(&client, doctors).await[0].iter().map(text));
    let mut sessions = [begin(&client).await, begin(&client).await];
    for (own, session) in sessions.iter_mut().enumerate() {
        ask(session, &format!("CALL db.history('{}') YIELD properties RETURN properties", doctors[1 - own]))
            .await;
        ask(session, &format!("MATCH (d) WHERE elementId(d) = '{}' SET d.onCall = false", doctors[own]))
            .await;
    }
    sessions[0].commit().await.unwrap();
    assert_eq!(sessions[1].commit().await.unwrap_err().code(), ErrorCode::Conflict);

    rows(&client, "CREATE CONSTRAINT FOR ()-[r:PAID]-() REQUIRE r.invoice IS UNIQUE").await;
    let merge = |invoice| format!("MATCH (a {{onCall: true}}) MERGE (a)-[:PAID {{invoice: {invoice}}}]->(a)");
    rows(&client, &merge(1)).await;
    let mut late = begin(&client).await;
    ask(&mut late, &merge(2)).await;
    rows(&client, &merge(2)).await;
    rows(&client, "MATCH (n) RETURN count(n)").await;
    assert_eq!(late.commit().await.unwrap_err().code(), ErrorCode::Conflict);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_stays_once_its_timestamp_or_an_empty_search_was_seen() {
    let (cluster, client) = start_alone(2, "").await;
    rows(&client, "CREATE FULLTEXT INDEX said FOR ()-[r:SAYS]-() ON EACH [r.text]").await;
    let search = "CALL db.index.fulltext.queryRelationships('said', 'otter') YIELD score RETURN count(*)";
    for first in [search, "CALL db.timestamp() YIELD timestamp"] {
        for statement in ["MATCH (n:Note) DETACH DELETE n", "MATCH (n) RETURN count(n)", first, "CREATE ()"] {
            rows(&client, statement).await;
        }
        // The projection stops for four open transactions.
        let mut sessions = Vec::new();
        for _ in 0..6 {
            sessions.push(begin(&client).await);
        }
        let reader = &mut sessions[5];
        let before = ask(reader, first).await;
        rows(&client, "CREATE (n:Note)-[:SAYS {text: 'otter'}]->(n)").await;
        rows(&client, "MATCH (n) RETURN count(n)").await;
        assert_eq!(ask(reader, "MATCH (n:Note) RETURN count(n)").await, [Value::Integer(0)]);
        assert_eq!(ask(reader, first).await, before);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_keeps_a_stored_null_and_warns_when_it_reads_its_own_assignment() {
    let (cluster, _) = start_alone(1, "").await;
    let created = cluster.command(&["node", "create", "nickname:=null", "age:=1"]).await.success();
    let changed = cluster.command(&["query", "MATCH (p) SET p.age = 2, p.was = p.age"]).await.success();
    assert!(changed.stderr.contains("the old value of age"), "{changed:?}");
    assert!(
        cluster.command(&["node", "get", created.stdout.trim()]).await.success().stdout.contains("nickname")
    );
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relationship_that_is_restored_under_a_new_id_keeps_a_stored_null() {
    let (cluster, _) = start_alone(1, "").await;
    let run = async |words: &[&str]| cluster.command(words).await.success().stdout;
    let node = run(&["node", "create", "n:=1"]).await;
    let old = run(&["edge", "create", node.trim(), "R", node.trim(), "note:=null"]).await;
    run(&["query", "MATCH (n) DETACH DELETE n"]).await;
    let revert = "CALL db.changes(0) YIELD operation, commit WHERE operation = 'delete' \
                  WITH DISTINCT commit CALL db.revert(commit) YIELD kind RETURN kind";
    run(&["query", revert]).await;
    let listed = run(&["query", "MATCH ()-[r]->() RETURN elementId(r)"]).await;
    let new = listed.lines().last().unwrap();
    assert_ne!(new, old.trim());
    assert!(run(&["edge", "get", new]).await.contains("note"));
    cluster.finish();
}
