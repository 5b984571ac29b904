//! The bank test: money moves between accounts on all partitions while nodes are killed. Every snapshot and backup has the same total.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kotoba_db_cluster::{ErrorCode, Parameters, client::Client, error::ClusterError, query::Value};
use tokio::sync::Barrier;

use crate::{
    backup::restore,
    harness::{Cluster, Draws, Group, WAIT_TIMEOUT, eventually},
};

const PARTITIONS: u32 = 8;
const ACCOUNTS: i64 = 24;
const MONEY: i64 = 100;
const KILLS: usize = 6;

/// What a statement returns, as a transaction of its own.
pub(crate) async fn rows(
    client: &Client,
    statement: &str,
    parameters: &Parameters,
) -> Result<Vec<Vec<Value>>, ClusterError> {
    Ok(client.cypher(statement, parameters).await?.rows)
}

/// While a node is down, a statement may find no leader or lose its coordinator.
fn is_of_the_dead(error: &ClusterError) -> bool {
    matches!(error.code(), ErrorCode::Unavailable | ErrorCode::UnknownOutcome | ErrorCode::Conflict)
        || error.code() == ClusterError::NoLeader.code()
}

#[derive(Default)]
struct Counts {
    is_over: AtomicBool,
    transfers: AtomicU64,
    totals: AtomicU64,
}

impl Counts {
    /// Waits for another transfer and another total that was seen.
    async fn until_more(&self) {
        let count = || (self.transfers.load(Ordering::Relaxed), self.totals.load(Ordering::Relaxed));
        let before = count();
        eventually("transfers and totals", WAIT_TIMEOUT, async || {
            let now = count();
            if now.0 > before.0 + 2 && now.1 > before.1 {
                Ok(())
            } else {
                Err(format!("{before:?}, now {now:?}"))
            }
        })
        .await;
    }
}

async fn transfer(client: Client, counts: Arc<Counts>, teller: i64) {
    let move_one = "MATCH (a:Account {id: $from}), (b:Account {id: $to}) WHERE a.money > 0 \
                    SET a.money = a.money - 1, b.money = b.money + 1 RETURN a.money";
    for turn in 0.. {
        if counts.is_over.load(Ordering::Relaxed) {
            return;
        }
        let from = (turn * 7 + teller) % ACCOUNTS;
        let to = (from + 1 + turn % (ACCOUNTS - 1)) % ACCOUNTS;
        let parameters =
            Parameters::from([("from".into(), Value::Integer(from)), ("to".into(), Value::Integer(to))]);
        match rows(&client, move_one, &parameters).await {
            Ok(_) => _ = counts.transfers.fetch_add(1, Ordering::Relaxed),
            Err(error) => assert!(is_of_the_dead(&error), "{error}"),
        }
    }
}

async fn total(client: &Client) -> Result<Vec<Vec<Value>>, ClusterError> {
    rows(client, "MATCH (a:Account) RETURN count(a), sum(a.money)", &Parameters::new()).await
}

async fn audit(client: Client, counts: Arc<Counts>) {
    while !counts.is_over.load(Ordering::Relaxed) {
        match total(&client).await {
            Ok(rows) => {
                assert_eq!(rows, [[Value::Integer(ACCOUNTS), Value::Integer(ACCOUNTS * MONEY)]]);
                counts.totals.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => assert!(is_of_the_dead(&error), "{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_total_is_right_in_every_snapshot_while_nodes_are_killed() {
    let mut draws = Draws::new();
    let mut cluster = Cluster::start(PARTITIONS).await;
    let client = cluster.client(Duration::from_secs(10)).await;
    let accounts =
        format!("UNWIND range(0, {}) AS id CREATE (:Account {{id: id, money: {MONEY}}})", ACCOUNTS - 1);
    rows(&client, &accounts, &Parameters::new()).await.expect("a serving cluster");

    let counts = Arc::new(Counts::default());
    let mut clients: Vec<_> =
        (0..4).map(|teller| tokio::spawn(transfer(client.clone(), Arc::clone(&counts), teller))).collect();
    clients.push(tokio::spawn(audit(client.clone(), Arc::clone(&counts))));
    counts.until_more().await;
    for _ in 0..KILLS {
        let partition = draws.below(PARTITIONS as usize);
        let leader = cluster.leader_of(Group::Partition(u32::try_from(partition).expect("few"))).await;
        cluster.kill(leader);
        counts.until_more().await;
        cluster.launch(leader);
        cluster.until_caught_up(leader).await;
        counts.until_more().await;
    }
    cluster.command(&["query", "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.id IS UNIQUE"]).await.success();
    let backup = cluster.path("backup");
    cluster.command(&["backup", &backup.to_string_lossy()]).await.success();
    counts.is_over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("nobody saw another total");
    }
    let rows = total(&client).await.expect("a serving cluster");
    assert_eq!(rows, [[Value::Integer(ACCOUNTS), Value::Integer(ACCOUNTS * MONEY)]]);

    cluster.begin_anew();
    restore(&backup, &cluster, 0).await.success();
    cluster.launch(0);
    cluster.until_serving().await;
    assert_eq!(total(&cluster.client(WAIT_TIMEOUT).await).await, Ok(rows));
    cluster.command(&["query", "CREATE (:Account {id: 0})"]).await.refused(1, "KDB-0046");
    cluster.command(&["query", "CREATE (:Account {id: -1})"]).await.success();
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clients_transactions_are_repeated_and_take_effect_once() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    rows(&client, "CREATE (:Count {c: 0})", &Parameters::new()).await.expect("a serving cluster");
    let (runs, killing) = (AtomicU64::new(0), Arc::new(Barrier::new(2)));
    let count = "MATCH (n:Count) SET n.c = n.c + 1";
    let done = client.transaction(|transaction| {
        let (run, other) = (runs.fetch_add(1, Ordering::Relaxed), client.clone());
        let killing = Arc::clone(&killing);
        Box::pin(async move {
            if run == 1 {
                killing.wait().await;
                killing.wait().await;
            }
            let before = transaction.query("MATCH (n:Count) RETURN n.c", &Parameters::new()).await?.rows;
            if run == 0 {
                other.cypher(count, &Parameters::new()).await?;
            }
            // Its result is not read.
            transaction.run(count, &Parameters::new()).await?;
            Ok(before)
        })
    });
    let (done, ()) = tokio::join!(done, async {
        killing.wait().await;
        // Calls begin at the first node.
        cluster.kill(0);
        killing.wait().await;
    });
    assert_eq!(done, Ok(vec![vec![Value::Integer(1)]]));
    assert!(runs.into_inner() >= 3, "a conflict and a lost node");
    let careless = client.transaction(|transaction| {
        Box::pin(async move {
            for statement in [count, "RETURN 1 / 0", count] {
                let _ = transaction.query(statement, &Parameters::new()).await;
            }
            Ok(())
        })
    });
    assert_eq!(careless.await.map_err(|error| error.code()), Err(ErrorCode::Statement));
    let after = rows(&client, "MATCH (n:Count) RETURN n.c", &Parameters::new()).await;
    assert_eq!(after, Ok(vec![vec![Value::Integer(2)]]));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_of_all_partitions_ends_under_full_load_and_sees_one_state() {
    let cluster = Cluster::start(PARTITIONS).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let mut counts = BTreeSet::new();
    let reading = async {
        while counts.len() < 5 {
            let twice = client.transaction(|transaction| {
                Box::pin(async move {
                    let none = Parameters::new();
                    let pushed = transaction.query("MATCH (n) RETURN count(n)", &none).await?.rows;
                    let fetched = "UNWIND [1] AS one MATCH (n) RETURN count(n)";
                    Ok((pushed, transaction.query(fetched, &none).await?.rows))
                })
            });
            let (first, second) = twice.await.expect("a serving cluster");
            assert_eq!(first, second);
            counts.insert(format!("{first:?}"));
        }
    };
    tokio::select! {
        () = reading => {}
        _ = cluster.command(&["bench", "--clients=64", "--mode=stream", "--seconds=50"]) => panic!("the load ended first"),
    }
    cluster.finish();
}

/// Each transaction reads all partitions and writes one, which a single node commits without locks. Two that miss each other's writes draw
/// the same ticket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn no_ticket_is_drawn_twice_while_one_node_becomes_three() {
    let mut cluster = Cluster::prepare(1, PARTITIONS);
    cluster.launch(0);
    cluster.until_serving().await;
    let (client, none) = (cluster.client(WAIT_TIMEOUT).await, Parameters::new());
    rows(&client, "UNWIND range(0, 7) AS id CREATE (:Desk {id: id, ticket: 0})", &none)
        .await
        .expect("it serves");
    let (tickets, is_over) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    let draw = async |clerk: i64| {
        for desk in (clerk..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let draw = "MATCH (d:Desk) WITH max(d.ticket) AS last MATCH (own:Desk {id: $id}) \
                        SET own.ticket = last + 1 RETURN own.ticket";
            match rows(&client, draw, &Parameters::from([("id".into(), Value::Integer(desk % 8))])).await {
                Ok(rows) => {
                    let Value::Integer(ticket) = rows[0][0] else { panic!("{rows:?}") };
                    assert!(tickets.lock().unwrap().insert(ticket), "{ticket} was drawn before");
                }
                Err(error) => assert!(is_of_the_dead(&error), "{error}"),
            }
        }
    };
    let until_more = async || {
        let drawn = || tickets.lock().unwrap().len();
        let wanted = drawn() + 20;
        eventually("more tickets", WAIT_TIMEOUT, async || {
            (drawn() >= wanted).then_some(()).ok_or(drawn().to_string())
        })
        .await;
    };
    let grow = async {
        until_more().await;
        for newcomer in ["n2", "n3"] {
            cluster.join(newcomer).await;
            until_more().await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    tokio::join!(draw(0), draw(3), draw(5), grow);
    let last = rows(&client, "MATCH (d:Desk) RETURN max(d.ticket)", &none).await.expect("a serving cluster");
    let Value::Integer(last) = last[0][0] else { panic!("{last:?}") };
    assert!(tickets.into_inner().unwrap().last() <= Some(&last), "none is lost");
    cluster.check_digests().await;
    cluster.finish();
}
