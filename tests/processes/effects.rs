//! What a statement does or observes outside of the graph's rows obeys its transaction.

use kotoba_db_cluster::{
    Parameters,
    client::{Client, Statements},
    error::ErrorCode,
    query::Value,
};

use crate::{
    bolt::{self, BEGIN, COMMIT, Driver, RESET},
    history::{attempt, integer, rows, start, start_alone, text},
};

const CONSTRAINTS: &str =
    "SHOW CONSTRAINTS YIELD name, properties RETURN name + ':' + properties[0] AS it ORDER BY it";
const DATABASES: &str =
    "SHOW DATABASES YIELD name WHERE NOT name IN ['neo4j', 'system'] RETURN name ORDER BY name";

async fn begin(client: &Client) -> Statements {
    let mut session = client.statements().await.unwrap();
    session.begin().await.unwrap();
    session
}

fn joined(values: &[Value]) -> String {
    Vec::from_iter(values.iter().map(text)).join(" ")
}

async fn listed(client: &Client, statement: &str) -> String {
    joined(&rows(client, statement).await.concat())
}

/// Runs statements as one transaction.
async fn commit(client: &Client, script: &str) -> Result<(), String> {
    let mut session = begin(client).await;
    for statement in script.split(';') {
        session.query(statement, &Parameters::new()).await.map_err(|error| error.to_string())?;
    }
    session.commit().await.map_err(|error| error.to_string())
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_runs_only_in_the_database_that_all_its_parts_name() {
    let (cluster, client) = start_alone(1, "").await;
    for statement in ["CREATE DATABASE attic", "CREATE (:Order)", "USE attic CREATE (:Order)"] {
        rows(&client, statement).await;
    }
    for statement in [
        "MATCH (o:Order) CALL { USE attic CREATE (:Note) } DELETE o",
        "MATCH (o:Order) USE attic DELETE o",
        "MATCH (o:Order) WHERE EXISTS { USE attic MATCH (n) RETURN n } DELETE o",
        "MATCH (o:Order) DELETE o RETURN 1 AS x UNION USE attic RETURN 2 AS x",
        "USE attic RETURN 2 AS x UNION MATCH (o:Order) DELETE o RETURN 1 AS x",
        "USE attic RETURN 2 AS x NEXT MATCH (o:Order) DELETE o",
        "WHEN false THEN USE attic RETURN 2 AS x ELSE MATCH (o:Order) DELETE o RETURN 1 AS x",
    ] {
        let refusal = attempt(&client, statement).await.unwrap_err().to_string();
        assert!(refusal.contains("only a part of this one names attic"), "{statement}: {refusal}");
    }
    for statement in [
        "USE attic MATCH (n) RETURN count(n) AS x UNION USE attic RETURN 1 AS x",
        "USE attic CALL { MATCH (n) RETURN n UNION USE attic MATCH (n) RETURN n } RETURN count(n)",
        "CALL { USE neo4j MATCH (n) RETURN n } RETURN count(n)",
    ] {
        assert_eq!(rows(&client, statement).await, [[Value::Integer(1)]], "{statement}");
    }

    let mut driver = Driver::log_on(&cluster.status().await.unwrap().nodes[0].bolt, "", "").unwrap();
    let system = [("db", bolt::text("system"))];
    for name in ["attic", "neo4j"] {
        let create = format!("USE {name} CREATE (:Order)");
        driver.run(&create, &system).unwrap();
        driver
            .ask(BEGIN, &[bolt::map(&system)])
            .and(driver.run(&create, &[]))
            .and(driver.ask(COMMIT, &[]))
            .unwrap();
        driver.ask(BEGIN, &[bolt::map(&system)]).and(driver.run(&create, &[])).unwrap();
        driver.run("CREATE (:Order)", &[]).unwrap_err();
        driver.ask(RESET, &[]).unwrap();
        assert!(
            driver
                .run(&create, &[system[0].clone(), ("mode", bolt::text("r"))])
                .unwrap_err()
                .contains("AccessMode")
        );
        driver.ask(RESET, &[]).unwrap();
        let refused =
            cluster.command(&["query", "--database", name, ":use system\nMATCH (n) DELETE n;"]).await;
        assert!(refused.stderr.contains("system takes no data"), "{refused:?}");
        assert_eq!(integer(&client, &format!("USE {name} MATCH (n) RETURN count(n)")).await, 3);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schema_commands_commit_together_or_not_at_all() {
    let (cluster, client) = start_alone(2, "").await;
    let unique =
        |name: &str, key: &str| format!("CREATE CONSTRAINT {name} FOR (u:User) REQUIRE u.{key} IS UNIQUE");
    rows(
        &client,
        "CREATE (:User {mail: 'a', login: 1, phone: 1, town: 'Oslo'}), (:User {mail: 'b', town: 'Oslo'})",
    )
    .await;
    rows(&client, &unique("one", "mail")).await;

    let mut session = begin(&client).await;
    for (statement, counter) in [
        ("DROP CONSTRAINT one", "constraints-removed"),
        (&unique("two", "login"), "constraints-added"),
        ("CREATE FULLTEXT INDEX towns FOR (u:User) ON EACH [u.town]", "indexes-added"),
    ] {
        assert_eq!(session.query(statement, &Parameters::new()).await.unwrap().summary.counters[counter], 1);
    }
    ask(&mut session, "CALL db.awaitIndexes()").await;
    let search = "CALL db.index.fulltext.queryNodes('towns', 'oslo') YIELD node RETURN count(node)";
    assert_eq!(ask(&mut session, search).await, [Value::Integer(2)]);
    assert_eq!(joined(&ask(&mut session, CONSTRAINTS).await), "two:login");
    assert_eq!(listed(&client, CONSTRAINTS).await, "one:mail");
    session.roll_back().await.unwrap();
    attempt(&client, search).await.unwrap_err();

    for (script, error) in [
        (
            format!("DROP CONSTRAINT one; {}; {}", unique("two", "login"), unique("bad", "town")),
            "constraint bad",
        ),
        (format!("DROP CONSTRAINT one; {}", unique("one", "town")), "constraint one"),
        ("DROP CONSTRAINT one; CREATE (:User)".into(), "cannot also change data"),
        ("CREATE (:User); DROP CONSTRAINT one".into(), "cannot also change indexes"),
        ("DROP CONSTRAINT one; CREATE DATABASE acme".into(), "cannot also change users"),
    ] {
        let failed = cluster.command(&["query", &script]).await;
        assert!(
            failed.code != 0 && failed.stderr.contains(error) && !failed.stderr.contains("pending"),
            "{failed:?}"
        );
        assert_eq!(listed(&client, CONSTRAINTS).await, "one:mail", "{script}");
    }
    let dump = cluster.path("rolled-back.cypher");
    std::fs::write(&dump, ":begin\nDROP CONSTRAINT one;\n:rollback\n").unwrap();
    cluster.command(&["import", dump.to_str().unwrap()]).await.success();
    assert_eq!(integer(&client, "MATCH (u) RETURN count(u)").await, 2);

    let script = format!("DROP CONSTRAINT one; {}; {}", unique("one", "phone"), unique("renamed", "mail"));
    commit(&client, &script).await.unwrap();
    assert_eq!(listed(&client, CONSTRAINTS).await, "one:phone renamed:mail");
    for duplicate in ["CREATE (:User {mail: 'a'})", "CREATE (:User {phone: 1})"] {
        assert_eq!(attempt(&client, duplicate).await.unwrap_err().code(), ErrorCode::Constraint);
    }
    cluster
        .command(&["query", "--autocommit", "DROP CONSTRAINT one; CREATE (:User {phone: 1})"])
        .await
        .success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn database_commands_commit_together_or_not_at_all() {
    let (cluster, client) = start_alone(1, "").await;
    rows(&client, "CREATE DATABASE acme").await;
    rows(&client, "USE acme CREATE (:Customer)").await;
    let mut session = begin(&client).await;
    for statement in [
        "CREATE USER ann SET PASSWORD 'open sesame'",
        "CREATE DATABASE shop",
        "DROP DATABASE acme DESTROY DATA",
    ] {
        ask(&mut session, statement).await;
    }
    assert_eq!(joined(&ask(&mut session, DATABASES).await), "shop");
    assert_eq!(joined(&ask(&mut session, "SHOW USERS YIELD user").await), "ann");
    session.roll_back().await.unwrap();
    assert!(client.users().await.unwrap().is_empty());

    for (script, error) in [
        ("DROP DATABASE acme; DROP DATABASE nowhere", "nowhere"),
        ("DROP DATABASE acme DESTROY DATA; CREATE DATABASE shop", "could not be undone"),
        // Only the commit finds this error, after two commands have taken effect.
        (
            "DROP DATABASE acme; CREATE DATABASE acme; CREATE DATABASE shop OPTIONS {partitions: 99999}",
            "Cannot create",
        ),
    ] {
        let refusal = commit(&client, script).await.unwrap_err();
        assert!(refusal.contains(error) && !refusal.contains("has failed after"), "{script}: {refusal}");
        assert_eq!(listed(&client, DATABASES).await, "acme", "{script}");
        assert_eq!(integer(&client, "USE acme MATCH (n) RETURN count(n)").await, 1, "{script}");
    }
    for script in
        [":use acme\nMATCH (n) DELETE n; RETURN 1 / 0", "USE acme MATCH (n) DELETE n; USE acme RETURN 1 / 0"]
    {
        assert!(cluster.command(&["query", script]).await.stderr.contains("is rolled back"), "{script}");
        assert_eq!(integer(&client, "USE acme MATCH (n) RETURN count(n)").await, 1, "{script}");
    }
    // The manual's script.
    let script =
        "CREATE DATABASE trial FROM acme; CREATE DATABASE shop; ALTER DATABASE acme SET OPTION partitions 2";
    cluster.command(&["query", script]).await.success();
    assert_eq!(listed(&client, DATABASES).await, "acme shop trial");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_client_is_told_that_it_has_created_something() {
    let (cluster, client) = start_alone(1, "").await;
    for (statement, counter) in [
        ("CREATE DATABASE acme IF NOT EXISTS", "system-updates"),
        ("CREATE INDEX IF NOT EXISTS FOR (n:A) ON n.a", "indexes-added"),
        ("CREATE CONSTRAINT IF NOT EXISTS FOR (n:A) REQUIRE n.b IS UNIQUE", "constraints-added"),
    ] {
        let mut sessions = [begin(&client).await, begin(&client).await];
        for session in &mut sessions {
            assert_eq!(
                session.query(statement, &Parameters::new()).await.unwrap().summary.counters[counter],
                1
            );
        }
        sessions[0].commit().await.unwrap();
        assert_eq!(sessions[1].commit().await.unwrap_err().code(), ErrorCode::Conflict, "{statement}");
        assert!(client.cypher(statement, &Parameters::new()).await.unwrap().summary.counters.is_empty());
    }
    rows(&client, "CREATE DATABASE system IF NOT EXISTS").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_refused_in_a_transaction_that_a_client_could_repeat() {
    let (cluster, client) = start_alone(1, "").await;
    let batches = [
        "CALL apoc.periodic.iterate('UNWIND [1, 2] AS i RETURN i', 'CREATE ({id: randomUUID()})', {batchSize: 1})",
        "UNWIND [1, 2] AS i CALL { CREATE ({id: randomUUID()}) } IN TRANSACTIONS OF 1 ROWS",
    ];
    for statement in batches {
        assert!(commit(&client, statement).await.unwrap_err().contains("in an explicit transaction"));
    }
    let script = cluster.path("batches.cypher");
    std::fs::write(&script, format!("CREATE ({{id: 0}});\n{};\n", batches.join(";\n"))).unwrap();
    cluster.command(&["import", script.to_str().unwrap()]).await.success();
    assert_eq!(
        rows(&client, "MATCH (n) RETURN count(n), count(DISTINCT n.id)").await,
        [[5, 5].map(Value::Integer)]
    );
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_drops_the_named_graphs_that_may_repeat_its_values() {
    let (cluster, client) = start_alone(1, "").await;
    for statement in [
        "CREATE (:Person {mail: 'ann@example.org'}), (:Person)",
        "MATCH (p:Person {mail: 'ann@example.org'}) RETURN gds.graph.project('circle', p, null)",
        "MATCH (p:Person) RETURN gds.graph.project('all', p, null)",
    ] {
        rows(&client, statement).await;
    }
    let erase = "MATCH (p) WHERE p.mail IS NOT NULL CALL db.erase(p) YIELD nodes RETURN nodes";
    let erased = cluster.command(&["query", erase]).await.success();
    assert!(erased.stderr.contains("circle"), "{erased:?}");
    assert_eq!(listed(&client, "CALL gds.graph.list() YIELD graphName").await, "all");
    cluster.finish();
}
