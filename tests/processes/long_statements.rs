//! Endless and oversized statements: others are served meanwhile, and there are several ways to end them.

use std::{process::Command, sync::Arc};

use kotoba_db_cluster::{
    Parameters,
    client::{Client, ClientOptions, Credentials, Role},
    query::Value,
};
use serde_json::json;

use crate::{
    bolt::{BEGIN, COMMIT, Driver, RESET, map, text},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    http, program,
};

/// One expression that computes for days.
const ENDLESS: &str = "any(a IN range(1, 9999) WHERE any(b IN range(1, 9999) WHERE any(c IN range(1, 9999) WHERE a + b + c < 0)))";
const OTHERS: &str = "SHOW TRANSACTIONS YIELD * WHERE NOT currentQuery STARTS WITH 'SHOW'";

/// Starts nodes with one worker thread each. Also returns their Bolt addresses.
async fn start(nodes: usize, flags: &[&str]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::prepare(nodes, 4);
    for node in 0..nodes {
        let mut command = Command::new(program());
        command.env("TOKIO_WORKER_THREADS", "1").args(flags);
        cluster.launch_by(node, command, &cluster.command_line(node));
    }
    cluster.until_serving().await;
    cluster.command(&["query", "RETURN 1"]).await.success();
    let status = cluster.status().await.expect("it serves");
    (cluster, status.nodes.into_iter().map(|node| node.bolt).collect())
}

fn driver(address: &str) -> Driver {
    Driver::log_on(address, "", "").expect("there are no users")
}

/// Waits until the transactions of others add up to this.
async fn until_listed(observer: &mut Driver, aggregate: &str, expected: usize) {
    eventually(&format!("{aggregate} of {expected}"), WAIT_TIMEOUT, async || {
        let told =
            observer.run(&format!("{OTHERS} RETURN '<' + toString({aggregate}) + '>' AS x"), &[]).unwrap();
        if told.contains(&format!("<{expected}>")) { Ok(()) } else { Err(told) }
    })
    .await;
}

#[track_caller]
fn assert_fails(result: Result<impl std::fmt::Debug, impl ToString>, words: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endless_expressions_of_every_entry_are_listed_and_ended() {
    let (cluster, bolt) = start(1, &["--memory=1GiB"]).await;
    let (endless, mut observer) = (format!("RETURN {ENDLESS}"), driver(&bolt[0]));
    let mut drivers: Vec<_> = (0..24).map(|_| driver(&bolt[0])).collect();
    drivers.iter_mut().for_each(|driver| driver.start(&endless));
    let client = cluster.client(WAIT_TIMEOUT).await;
    let (mut stream, mut leaving) = (client.statements().await.unwrap(), client.statements().await.unwrap());
    for stream in [&mut stream, &mut leaving] {
        stream.run(&format!("CREATE ({{x: {ENDLESS}}})"), &Parameters::new()).await.unwrap();
    }
    let (address, body) = (cluster.nodes[0].address.clone(), json!({ "statement": endless }).to_string());
    let headers = ["Content-Type: application/json", "Host: localhost:1"];
    let page = tokio::task::spawn_blocking(move || http::send(&address, "POST /page/query", &headers, &body));
    until_listed(&mut observer, "count(*)", 27).await;
    until_listed(&mut observer, "count(DISTINCT protocol)", 3).await;
    observer.run("CREATE ()", &[]).expect("Raft is served");

    let mut resetting = drivers.pop().unwrap();
    resetting.await_keep_alive();
    resetting.ask(RESET, &[]).expect_err("the PULL is ignored");
    resetting.answer().and(resetting.run("RETURN 1", &[])).unwrap();
    drivers.truncate(10);
    drop(leaving);
    until_listed(&mut observer, "count(*)", 12).await;

    let terminate = format!(
        "{OTHERS} TERMINATE TRANSACTIONS transactionId YIELD message RETURN collect(DISTINCT message)"
    );
    assert!(observer.run(&terminate, &[]).unwrap().contains("Transaction terminated."));
    drivers.iter_mut().for_each(|driver| assert_fails(driver.answer(), "Transaction.Terminated"));
    assert_fails(stream.next().await, "TERMINATE");
    assert!(page.await.unwrap().1.contains("TERMINATE"));
    until_listed(&mut observer, "count(*)", 0).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_are_ended_from_other_nodes_and_without_a_quorum() {
    let (mut cluster, bolt) = start(3, &[]).await;
    let (mut observer, mut idle) = (driver(&bolt[0]), driver(&bolt[1]));
    let terminate = |job: &str| {
        format!(
            "{OTHERS} AND metaData.job = '{job}' TERMINATE TRANSACTION transactionId YIELD message RETURN message"
        )
    };
    idle.ask(BEGIN, &[map(&[("tx_metadata", map(&[("job", text("far"))]))])]).unwrap();
    idle.run("CREATE ()", &[]).unwrap();
    assert_fails(driver(&bolt[2]).run(&terminate("far"), &[("mode", text("r"))]), "AccessMode");
    assert!(observer.run(&terminate("far"), &[]).unwrap().contains("Transaction terminated."));
    until_listed(&mut observer, "count(*)", 0).await;
    assert_fails(idle.ask(COMMIT, &[]), "Transaction.Terminated");

    let mut near = driver(&bolt[0]);
    near.ask(BEGIN, &[map(&[("tx_metadata", map(&[("job", text("near"))]))])]).unwrap();
    near.start(&format!("RETURN {ENDLESS}"));
    cluster.kill(1);
    cluster.pause(2);
    assert!(observer.run(&terminate("near"), &[]).unwrap().contains("Transaction terminated."));
    assert_fails(near.answer(), "Transaction.Terminated");
    cluster.resume(2);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removing_a_user_ends_that_users_statements_on_all_nodes() {
    const PASSWORD: &str = "open sesame";
    let (cluster, bolt) = start(3, &[]).await;
    cluster.client(WAIT_TIMEOUT).await.add_user(Credentials::new("ann", PASSWORD)).await.unwrap();
    let options = ClientOptions { deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
    let ann =
        Client::connect_as(cluster.addresses(), options, Credentials::new("ann", PASSWORD)).await.unwrap();
    ann.add_user_with_role(Credentials::new("bob", PASSWORD), Role::Editor).await.unwrap();
    let log_on = |node: usize, user| Driver::log_on(&bolt[node], user, PASSWORD).unwrap();
    let (mut observer, mut kept, mut drivers) =
        (log_on(0, "ann"), log_on(1, "ann"), [0, 1, 2].map(|node| log_on(node, "bob")));
    kept.ask(BEGIN, &[map(&[])]).unwrap();
    drivers.iter_mut().for_each(|driver| driver.start(&format!("RETURN {ENDLESS}")));
    let mut batches = log_on(2, "bob");
    batches.send(
        0x10,
        &[
            text("UNWIND range(1, 99999) AS i CALL { CREATE () } IN TRANSACTIONS OF 1 ROWS"),
            map(&[]),
            map(&[]),
        ],
    );
    until_listed(&mut observer, "count(CASE username WHEN 'bob' THEN 1 END)", 4).await;

    ann.remove_user("bob").await.unwrap();
    drivers.iter_mut().for_each(|driver| assert_fails(driver.answer(), "AuthorizationExpired"));
    assert_fails(batches.answer(), "Batches that were committed stay");
    kept.ask(COMMIT, &[]).unwrap();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_timeout_ends_expressions_and_idle_transactions() {
    let (cluster, bolt) = start(1, &["--transaction-timeout=3s"]).await;
    let [mut exempt, mut idle, mut busy] = [(); 3].map(|()| driver(&bolt[0]));
    exempt.ask(BEGIN, &[map(&[("tx_timeout", vec![0])])]).unwrap();
    idle.ask(BEGIN, &[map(&[])]).and(idle.run("CREATE ()", &[])).unwrap();
    assert_fails(busy.run(&format!("CREATE ({{x: {ENDLESS}}})"), &[]), "TransactionTimedOut");
    until_listed(&mut exempt, "count(*)", 0).await;
    assert_fails(idle.ask(COMMIT, &[]), "TransactionTimedOut");
    exempt.ask(COMMIT, &[]).unwrap();
    assert!(exempt.run("MATCH (n) RETURN 'nodes: ' + toString(count(n))", &[]).unwrap().contains("nodes: 0"));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_node_allocates_for_a_statement_is_limited_and_scans_adapt() {
    let (cluster, _) = start(1, &["--query-memory=8MiB"]).await;
    assert!(cluster.log_of(0).contains("statement_mib=4"));
    let client = cluster.client(WAIT_TIMEOUT).await;
    let parameters = Parameters::from([("text".into(), Value::String("x".repeat(50_000).into()))]);
    let run = async |statement: &str| client.cypher(statement, &parameters).await.map(|records| records.rows);
    for _ in 0..20 {
        run("MERGE (h:Hub) WITH h UNWIND range(1, 10) AS i CREATE (h)-[:R]->(:Big {text: $text})")
            .await
            .unwrap();
    }
    for pattern in ["(n:Big)", "(:Hub)-->(n)"] {
        assert_eq!(
            run(&format!("MATCH {pattern} RETURN sum(size(n.text))")).await.unwrap(),
            [[Value::Integer(10_000_000)]]
        );
    }
    for (statement, words) in [
        ("RETURN [i IN range(1, 40) | $text]", "The result needs"),
        ("UNWIND range(1, 40) AS i CREATE (:Lost) RETURN $text", "The result needs"),
        ("CREATE (:Lost {x: [i IN range(1, 40) | $text]})", "A property value needs"),
        ("UNWIND range(1, 30) AS i CREATE (:Lost {x: $text})", "The commit needs"),
        (&format!("RETURN [0{}]", ",0".repeat(100_000)), "The statement with its parameters needs"),
    ] {
        assert_fails(run(statement).await, words);
    }
    let many = Parameters::from([("p".into(), Value::List(Arc::new(vec![Value::Null; 100_000])))]);
    assert_fails(client.cypher("RETURN 1", &many).await, "The statement with its parameters needs");
    assert_eq!(run("MATCH (n:Lost) RETURN count(n)").await.unwrap(), [[Value::Integer(0)]]);

    run("UNWIND range(1, 90) AS i CREATE (:Route {tenant: 1, path: [i]})").await.unwrap();
    let sought = run("UNWIND range(1, 90) AS i MATCH (r:Route {tenant: 1, path: [i]}) RETURN count(r)").await;
    assert_eq!(sought.expect("only matches are charged"), [[Value::Integer(90)]]);

    for batch in 0..12 {
        run(&format!("UNWIND range(0, 9) AS i CREATE (:Key {{x: $text + toString({batch} * 10 + i)}})"))
            .await
            .unwrap();
    }
    run("CREATE CONSTRAINT FOR (k:Key) REQUIRE k.x IS UNIQUE").await.expect("it takes several passes");
    cluster.finish();
}
