//! What libraries for Neo4j expect of a cluster: duplicates at their statement, and WebSocket.

use std::{
    net::TcpStream,
    time::{Duration, Instant},
};

use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, HandshakeError, Message};

use crate::{
    bolt::{BEGIN, COMMIT, Driver, RESET, map},
    exclusive::draining::bolt_address,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
};

fn begin(driver: &mut Driver, statements: &[&str]) -> Result<(), String> {
    driver.ask(RESET, &[]).and(driver.ask(BEGIN, &[map(&[])])).unwrap();
    statements.iter().try_for_each(|statement| driver.run(statement, &[]).map(drop))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_swaps_unique_values_in_two_statements() {
    let mut cluster = Cluster::start(4).await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    driver.run("CREATE CONSTRAINT FOR (n:N) REQUIRE n.v IS UNIQUE", &[]).unwrap();
    let create = "CREATE (:N {name: 'a', v: 1}), (:N {name: 'b', v: 2})";
    let (first, second) =
        ("MATCH (n:N {name: 'a'}) SET n.v = 3 - n.v", "MATCH (n:N {name: 'b'}) SET n.v = 3 - n.v");
    for statements in [&[create, first, second][..], &[first, second]] {
        begin(&mut driver, statements).unwrap();
        driver.ask(COMMIT, &[]).unwrap();
    }
    // Half a swap fails the commit, also where a statement has checked a new node.
    for statements in
        [&[first][..], &[first, "CREATE (:N {v: 7})"], &[&format!("{first} CREATE (:N {{v: 7}})")]]
    {
        begin(&mut driver, statements).unwrap();
        assert!(
            driver.ask(COMMIT, &[]).unwrap_err().contains("already exists with label `N` and property `v`")
        );
    }

    let replace = ["CREATE (:N {name: 'c', v: 1})", "MATCH (n:N {name: 'a'}) DELETE n"];
    assert!(
        begin(&mut driver, &replace).unwrap_err().contains("already exists with label `N` and property `v`")
    );
    cluster.kill(0);
    cluster.launch_with_settings(0, "bolt_defer_uniqueness = true");
    cluster.until_caught_up(0).await;
    let address = bolt_address(&cluster, 0).await;
    eventually("a replacement", WAIT_TIMEOUT, async || {
        let mut driver = Driver::log_on(&address, "", "")?;
        begin(&mut driver, &replace).and_then(|()| driver.ask(COMMIT, &[]))
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_fails_its_statement_and_a_race_fails_the_commit() {
    let cluster = Cluster::start(4).await;
    let addresses = [bolt_address(&cluster, 0).await, bolt_address(&cluster, 1).await];
    let [mut one, mut other] = addresses.map(|address| Driver::log_on(&address, "", "").unwrap());
    one.run("CREATE CONSTRAINT FOR (n:N) REQUIRE (n.v) IS NODE KEY", &[]).unwrap();
    one.run("CREATE (:N {v: 1})", &[]).unwrap();
    for statements in [&["CREATE (:N {v: 1})"][..], &["CREATE (:N {v: 2})", "CREATE (:N {v: 2})"]] {
        assert!(
            begin(&mut one, statements)
                .unwrap_err()
                .contains("already exists with label `N` and property `v`")
        );
    }
    // The node that gets its old value back is not checked again, so the commit must check the other.
    let swap = ["MATCH (n:N) SET n.v = 5 CREATE (:N {v: 1})", "MATCH (n:N {v: 5}) SET n.v = 1"];
    assert!(
        begin(&mut one, &swap).and_then(|()| one.ask(COMMIT, &[])).unwrap_err().contains("already exists")
    );

    begin(&mut one, &["CREATE (:N)"]).expect("a later statement may add the property");
    assert!(one.ask(COMMIT, &[]).unwrap_err().contains("and no v"));
    for driver in [&mut one, &mut other] {
        begin(driver, &["CREATE (n:N {v: 3}) RETURN n.v"]).unwrap();
    }
    assert_eq!([one.ask(COMMIT, &[]).is_ok(), other.ask(COMMIT, &[]).is_ok()], [true, false]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sleep_lasts_its_time_unless_the_transaction_times_out() {
    let cluster = Cluster::start(1).await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    let started = Instant::now();
    driver.run("CALL apoc.util.sleep(300)", &[]).unwrap();
    assert!(started.elapsed() >= Duration::from_millis(300));
    let refusal =
        driver.run("CALL apoc.util.sleep(9223372036854775807)", &[("tx_timeout", vec![100])]).unwrap_err();
    assert!(refusal.contains("TransactionTimedOut"), "{refusal}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_index_or_constraint_is_refused_in_the_words_that_libraries_search_for() {
    let cluster = Cluster::start(1).await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    driver.run("CREATE INDEX i FOR (a:A) ON (a.x)", &[]).unwrap();
    driver.run("CREATE CONSTRAINT c FOR (a:A) REQUIRE a.y IS UNIQUE", &[]).unwrap();
    for (statement, words) in [
        ("CREATE INDEX i FOR (a:A) ON (a.x)", "An equivalent index already exists"),
        ("CREATE INDEX j FOR (a:A) ON (a.x)", "There already exists an index"),
        ("CREATE CONSTRAINT c FOR (a:A) REQUIRE a.y IS UNIQUE", "An equivalent constraint already exists"),
    ] {
        let refusal = driver.run(statement, &[]).unwrap_err();
        assert!(refusal.contains(words), "{refusal}");
        driver.ask(RESET, &[]).unwrap();
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_users_only_local_pages_get_a_websocket() {
    let cluster = Cluster::start(1).await;
    let address = bolt_address(&cluster, 0).await;
    let open = |origin: &str| {
        let request = ClientRequestBuilder::new(format!("ws://{address}").parse().unwrap())
            .with_header("Origin", origin);
        let socket = TcpStream::connect(&address).unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        tungstenite::client(request, socket).map_err(Box::new)
    };
    let refusal = open("https://example.org").unwrap_err();
    assert!(
        matches!(*refusal, HandshakeError::Failure(tungstenite::Error::Http(ref response)) if response.status() == 403),
        "{refusal}"
    );
    let (mut socket, _) = open("http://localhost:7474").unwrap();
    // Bolt's handshake, in two messages.
    for part in [vec![0x60, 0x60, 0xB0, 0x17, 0, 0], [&[4, 5][..], &[0; 12]].concat()] {
        socket.send(Message::binary(part)).unwrap();
    }
    assert_eq!(socket.read().unwrap(), Message::binary(vec![0, 0, 4, 5]));
    socket.close(None).unwrap();
    assert_eq!(socket.read().unwrap(), Message::Close(None));
    cluster.finish();
}
