//! Constraints hold against statements and single writes at any node, from the moment their creation is answered.

use std::time::Duration;

use futures_util::future::join_all;
use kotoba_db_cluster::{
    ErrorCode, Parameters,
    client::{Client, v1},
    error::ClusterError,
    graph::Marks,
    query::Value,
};

use crate::{
    exclusive::transfers::rows,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
};

async fn run(client: &Client, statement: &str) -> Result<Vec<Vec<Value>>, ClusterError> {
    rows(client, statement, &Parameters::new()).await
}

/// Creates a node with this value, by a statement or a single write. Returns whether that succeeded.
async fn create(client: &Client, value: i64, who: usize) -> bool {
    let properties = [("v".to_owned(), v1::Value { kind: Some(v1::value::Kind::IntValue(value)) })].into();
    let kind = Some(v1::operation::Kind::CreateNode(v1::CreateNode { properties, key: who.to_string() }));
    let marks = Marks { labels: ["U".to_owned()].into(), ..Marks::default() };
    let done = match who % 2 {
        0 => run(client, &format!("CREATE (:U {{v: {value}.0}})")).await.map(drop),
        _ => client.execute_marked(None, v1::Operation { kind }, marks, None).await.map(drop),
    };
    done.inspect_err(|error| assert_eq!(error.code(), ErrorCode::Constraint, "{error}")).is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_concurrent_write_of_a_unique_value_succeeds() {
    let cluster = Cluster::start(4).await;
    let connect = |address| Client::connect(vec![address], Default::default());
    let clients: Vec<_> = join_all(cluster.addresses().into_iter().map(connect))
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    let (client, unique) = (&clients[0], "CREATE CONSTRAINT one FOR (u:U) REQUIRE u.v IS UNIQUE");
    let race = async |value| {
        let created = join_all((0..6).map(|who| create(&clients[who % 3], value, who))).await;
        created.into_iter().filter(|created| *created).count()
    };
    // Either the constraint wins the race and one node exists, or there is no constraint.
    for value in 0..6 {
        let later = async {
            tokio::time::sleep(Duration::from_millis(value * value)).await;
            race(value.cast_signed()).await
        };
        match tokio::join!(run(client, unique), later) {
            (Ok(_), created) => assert_eq!(created, 1),
            (Err(error), created) => {
                assert!(created > 1 && error.what().contains("both have"), "{created}: {error}");
            }
        }
        run(client, "DROP CONSTRAINT one IF EXISTS").await.unwrap();
        run(client, "MATCH (u:U) DELETE u").await.unwrap();
    }
    assert_eq!(race(10).await, 6);
    assert!(run(client, unique).await.unwrap_err().what().contains("v = 10"));
    assert_eq!(run(&clients[1], "SHOW CONSTRAINTS").await.unwrap().len(), 0);
    run(client, "MATCH (u:U) DELETE u").await.unwrap();
    run(client, unique).await.unwrap();
    assert_eq!([race(11).await, race(12).await], [1, 1]);
    run(&clients[2], "MATCH (u:U) SET u.v = 23 - u.v").await.expect("two nodes may swap their values");

    run(&clients[1], "CREATE CONSTRAINT FOR (u:U) REQUIRE u.v IS NOT NULL").await.unwrap();
    cluster.command(&["node", "create", "--label=U", "--key=k", "v:=13"]).await.success();
    for wrong in [
        &["node", "update", "k", "v:=12"][..],
        &["node", "update", "k", "--unset=v"],
        &["query", "CREATE (:U)"],
    ] {
        cluster.command(wrong).await.refused(1, "KDB-0046");
    }
    cluster.command(&["node", "update", "k", "v:=14"]).await.success();
    assert_eq!([race(13).await, race(14).await], [1, 0]);
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_constraint_whose_client_is_gone_is_completed() {
    let mut cluster = Cluster::prepare(1, 16);
    cluster.launch(0);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    run(&client, "UNWIND range(1, 1000) AS v CREATE (:U {v: v})").await.unwrap();
    let mut statements = client.statements().await.unwrap();
    statements.run("CREATE CONSTRAINT FOR (u:U) REQUIRE u.v IS NODE KEY", &Parameters::new()).await.unwrap();
    let states = async || run(&client, "SHOW INDEXES YIELD state").await.unwrap();
    tokio::time::timeout(WAIT_TIMEOUT, async { while states().await.is_empty() {} })
        .await
        .expect("it is begun");
    drop(statements);
    eventually("the constraint", WAIT_TIMEOUT, async || match states().await {
        states if states == [[Value::String("ONLINE".into())]] => Ok(()),
        states => Err(format!("{states:?}")),
    })
    .await;
    assert!(!create(&client, 7, 1).await);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn constraints_on_relationships_hold_with_and_without_a_projection() {
    let mut cluster = Cluster::prepare(3, 4);
    for (node, memory) in ["64MiB", "64MiB", "0"].into_iter().enumerate() {
        let mut command = std::process::Command::new(crate::program());
        command.arg(format!("--projection-memory={memory}"));
        cluster.launch_by(node, command, &cluster.command_line(node));
    }
    cluster.until_serving().await;
    let mut clients = Vec::new();
    for address in cluster.addresses() {
        clients.push(Client::connect(vec![address], Default::default()).await.unwrap());
    }
    let refusal = async |client, statement| run(client, statement).await.unwrap_err().what().to_owned();
    let (client, key) =
        (&clients[0], "CREATE CONSTRAINT one FOR ()-[r:T]-() REQUIRE r.v IS RELATIONSHIP KEY");
    run(client, "CREATE (a)-[:T {v: 1}]->(a)-[:T {v: 1.0}]->(:T {v: 1})<-[:Other {v: 1}]-(a)").await.unwrap();
    assert!(refusal(client, key).await.contains("both have type T and v = 1"));
    run(client, "MATCH ()-[r:T]->(:T) SET r.v = 2").await.unwrap();
    run(client, key).await.unwrap();
    run(client, "CREATE CONSTRAINT two FOR (n:T) REQUIRE n.v IS NODE KEY").await.expect("a label is no type");
    run(client, "CREATE INDEX three FOR ()<-[r:Other]-() ON (r.v, r.w)").await.unwrap();
    assert!(refusal(client, "CREATE INDEX one FOR (n:X) ON (n.v)").await.contains("is named one"));
    let shown =
        run(client, "SHOW INDEXES YIELD name, entityType WHERE entityType = 'RELATIONSHIP' RETURN name")
            .await;
    assert_eq!(shown.unwrap(), ["one", "three"].map(|name| [Value::String(name.into())]));
    for client in &clients {
        run(client, "MATCH ()-[r:T]->() SET r.v = 3 - r.v").await.expect("two may swap their values");
        run(client, "MATCH (a)-[r:T {v: 1}]->(b) DELETE r CREATE (a)-[:T {v: 1}]->(b)").await.unwrap();
        for (statement, expected) in [
            ("CREATE ()-[:T {v: 2.0}]->()", "both have"),
            ("CREATE ()-[:T {v: [5]}]->()-[:T {v: [5]}]->()", "both have"),
            ("MATCH ()-[r:T]->() REMOVE r.v", "has type T and no v"),
            ("CREATE ()-[:T {w: 'mine'}]->()", "no v: [:T {w: \"mine\"}]"),
        ] {
            assert!(refusal(client, statement).await.contains(expected), "{statement}");
        }
    }
    for key in ["a", "b", "c"] {
        cluster.command(&["node", "create", "--key", key]).await.success();
    }
    for value in 10..16 {
        let (statement, property) = (format!("CREATE ()-[:T {{v: {value}}}]->()"), format!("v:={value}"));
        let lines = ["a", "b"].map(|source| ["edge", "create", source, "T", "c", &property]);
        let by_statements =
            join_all(clients.iter().filter(|_| value % 2 == 0).map(|client| run(client, &statement)));
        tokio::join!(join_all(lines.iter().map(|line| cluster.command(line))), by_statements);
        let found = run(client, &format!("MATCH ()-[r:T {{v: {value}}}]->() RETURN r.v")).await.unwrap();
        assert_eq!(found.len(), 1, "{value}");
    }
    let edge = cluster.command(&["edge", "create", "a", "T", "b", "v:=20"]).await.success().stdout;
    cluster.command(&["edge", "create", "a", "T", "b"]).await.refused(1, "KDB-0046");
    cluster.command(&["edge", "update", edge.trim(), "v:=10"]).await.refused(1, "KDB-0046");
    cluster.command(&["edge", "update", edge.trim(), "v:=21"]).await.success();
    cluster.command(&["edge", "delete", edge.trim()]).await.success();
    run(client, "CREATE ()-[:T {v: 20}]->()-[:T {v: 21}]->()").await.unwrap();
    cluster.command(&["edge", "create", "a", "T", "b", "v:=20"]).await.refused(1, "KDB-0046");
    assert!(refusal(client, "DROP INDEX one").await.contains("use DROP CONSTRAINT"));
    run(client, "DROP CONSTRAINT one").await.unwrap();
    run(&clients[1], "CREATE ()-[:T {v: 20}]->()").await.unwrap();
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_unique_without_an_index() {
    let cluster = Cluster::start(4).await;
    let client = &cluster.client(WAIT_TIMEOUT).await;
    run(client, "CREATE CONSTRAINT FOR (u:U) REQUIRE u.v IS UNIQUE").await.unwrap();
    run(client, "UNWIND range(1, 50) AS i CREATE (:U {v: [i]})").await.unwrap();
    run(client, "MATCH (u:U) SET u.v = [51 - u.v[0]]").await.expect("nodes may swap their values");
    for statement in ["CREATE (:U {v: [0]}), (:U {v: [7.0]})", "CREATE (:U {v: [0]}), (:U {v: [0]})"] {
        assert_eq!(run(client, statement).await.unwrap_err().code(), ErrorCode::Constraint, "{statement}");
    }
    let racing = join_all((0..4).map(|_| run(client, "CREATE (:U {v: [0]})"))).await;
    assert_eq!(racing.iter().filter(|created| created.is_ok()).count(), 1);
    cluster.finish();
}
