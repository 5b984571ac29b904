//! What a statement costs in a healthy cluster of some size: messages, flushes, conflicts and time.
//!
//! A message is one write to a connection between two nodes. Those of an idle cluster are subtracted.

use std::{collections::BTreeSet, time::Duration};

use kotoba_db_cluster::{
    client::{Client, ClientOptions},
    error::ClusterError,
    placement::PartitionId,
    query::{Map, Value},
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    time::{TimeHandle, sleep},
};

use super::{
    certificates::Certificates,
    cluster::{Cluster, SAMPLE_INTERVAL},
    disk::Disks,
    verdict,
    wire::Wires,
};
use crate::{
    check::{Check, Violation},
    madsim::outcome::Failure,
};

const CREATE: &str = "UNWIND range(0, 999) AS i CREATE (:Item {i: i})";
const UNIQUE: &str = "CREATE CONSTRAINT FOR (n:Item) REQUIRE n.i IS UNIQUE";
const READ: &str = "MATCH (n:Item {i: $i}) RETURN n.seen";
const UPDATE: &str = "MATCH (n:Item {i: $i}) SET n.seen = coalesce(n.seen, 0) + 1";
/// Until replicas and leaders are balanced, and groups hibernate.
const SETTLE: Duration = Duration::from_secs(45);
/// Over how long the messages of an idle cluster are counted.
const IDLE: Duration = Duration::from_secs(5);
/// Statements of one measurement, about.
const STATEMENTS: usize = 400;
/// A read under a fence calls at most four of the meta group's seven voters, however many nodes there are.
const FENCED_MESSAGES_MAX: f64 = 10.0;

/// Databases of one partition, each with one client.
const DATABASES_MIN: usize = 36;
const DATABASES_PER_NODE: usize = 4;
/// Statements of each of those clients. With few, the counts would be those of clients that start in step.
const TENANT_STATEMENTS: usize = 100;

/// The clients, each with its machine: first one of each node, and then one of each database.
struct Stage<'a> {
    cluster: &'a Cluster,
    clients: Vec<(NodeHandle, Client)>,
    /// The messages a second that each node sends or receives while idle.
    idle_rates: Vec<f64>,
    /// The least number of statements of each client.
    statements_min: usize,
}

/// Plays the run.
pub(super) async fn play(cluster: &Cluster, certificates: &Certificates) -> Result<(), Failure> {
    let mut stage = Stage { cluster, clients: Vec::new(), idle_rates: Vec::new(), statements_min: 1 };
    for node in cluster.nodes() {
        let (machine, endpoints) =
            (cluster.client_machine(node.number, certificates), vec![node.address.to_string()]);
        let is_first = stage.clients.is_empty();
        let connecting = machine.spawn(async move {
            let client = Client::connect(endpoints, ClientOptions::default()).await.map_err(broken)?;
            if is_first {
                verdict::serves(&client).await?;
                sleep(SETTLE).await;
                run(&client, CREATE, 0..1).await.map_err(broken)?;
            }
            run(&client, READ, 0..1).await.map_err(broken)?;
            Ok::<_, Failure>(client)
        });
        let client = connecting.await.expect("nobody kills clients")?;
        stage.clients.push((machine, client));
    }
    sleep(2 * IDLE).await;
    let before = stage.messages();
    sleep(IDLE).await;
    stage.idle_rates =
        stage.messages().iter().zip(before).map(|(now, then)| (now - then) / IDLE.as_secs_f64()).collect();
    let idle = stage.idle_rates.iter().sum::<f64>() / stage.idle_rates.len() as f64;
    let nodes = stage.clients.len();
    cluster.tell(
        "figure",
        &format!("{nodes}\tone idle second\t{:.0}\t{idle:.0}\t\t\t", idle * nodes as f64 / 2.0),
    );

    // The first passes fence the graph.
    for _ in 0..3 {
        stage.run_all(READ, 1).await?;
        sleep(Duration::from_millis(200)).await;
    }
    let fenced = stage.measure("read of a quiet graph", READ, 1).await?;
    if fenced > FENCED_MESSAGES_MAX {
        return Err(broken(format!("a read of a quiet graph takes {fenced:.1} messages")));
    }
    stage.measure("update, one client a node", UPDATE, 1).await?;
    stage.measure("update, 16 clients a node", UPDATE, 16).await?;

    let (machine, client) = stage.clients[0].clone();
    machine
        .spawn(async move { run(&client, UNIQUE, 0..1).await })
        .await
        .expect("nobody kills clients")
        .map_err(broken)?;
    // Each node indexes the key.
    stage.run_all(READ, 1).await?;
    stage.measure("update by unique key, one client a node", UPDATE, 1).await?;
    stage.measure("update by unique key, 16 clients a node", UPDATE, 16).await?;

    let clients = stage.clients.iter().map(|(_, client)| client.clone()).collect();
    let tenants =
        machine.spawn(create_databases(clients)).await.expect("nobody kills clients").map_err(broken)?;
    stage.clients = tenants.into_iter().map(|tenant| (machine.clone(), tenant)).collect();
    stage.run_all(READ, 1).await?;
    stage.statements_min = TENANT_STATEMENTS;
    // A node with more clients has more statements in each message.
    let counts = BTreeSet::from([stage.clients.len(), DATABASES_PER_NODE * cluster.nodes().len()]);
    for count in counts.into_iter().rev() {
        stage.clients.truncate(count);
        stage.measure(&format!("lookup in {count} databases"), READ, 1).await?;
        stage.measure(&format!("update in {count} databases"), UPDATE, 1).await?;
    }
    Ok(())
}

/// Returns a client at each database's leader.
async fn create_databases(clients: Vec<Client>) -> Result<Vec<Client>, ClusterError> {
    let (names, mut tenants) = (
        Vec::from_iter(
            (0..DATABASES_MIN.max(DATABASES_PER_NODE * clients.len())).map(|number| format!("db{number}")),
        ),
        Vec::new(),
    );
    for name in &names {
        for text in [
            format!("CREATE DATABASE {name}"),
            format!("USE {name} {UNIQUE}"),
            format!("USE {name} {CREATE}"),
        ] {
            run(&clients[0], &text, 0..1).await?;
        }
    }
    sleep(2 * IDLE).await;
    for name in &names {
        // A node without a replica may not know the leader.
        let holder = format!("SHOW DATABASE {name} YIELD nodes RETURN toInteger(substring(nodes[0], 1)) - 1");
        let Value::Integer(holder) = clients[0].cypher(&holder, &Map::default()).await?.rows[0][0] else {
            panic!("nodes are called n1, n2 and so on")
        };
        let leader = clients[holder as usize].database(name).await?.leader_of(PartitionId(0));
        tenants.push(
            Client::connect(Vec::from_iter(leader), ClientOptions::default()).await?.database(name).await?,
        );
    }
    Ok(tenants)
}

impl Stage<'_> {
    /// How many each node has sent to other nodes, or received from them.
    fn messages(&self) -> Vec<f64> {
        let nodes: Vec<_> = self.cluster.nodes().iter().map(|node| node.id).collect();
        nodes.iter().map(|node| simulator::<Wires>().segments_between(*node, &nodes) as f64).collect()
    }

    /// Returns how many statements were run. No two clients have the same item.
    async fn run_all(&self, text: &'static str, clients_a_node: usize) -> Result<usize, Failure> {
        let clients = self.clients.len() * clients_a_node;
        let each = STATEMENTS.div_ceil(clients).max(self.statements_min);
        let start = |(place, (machine, client)): (usize, &(NodeHandle, Client))| {
            let (client, first) = (client.clone(), (place * each % 1000) as i64);
            machine.spawn(async move { run(&client, text, first..first + each as i64).await })
        };
        let running: Vec<_> = self.clients.iter().cycle().take(clients).enumerate().map(start).collect();
        for task in running {
            task.await.expect("nobody kills clients").map_err(broken)?;
        }
        Ok(clients * each)
    }

    /// The flushes and the conflicts of all nodes so far.
    async fn flushes_and_conflicts(&self) -> [f64; 2] {
        sleep(SAMPLE_INTERVAL).await;
        let nodes = self.cluster.nodes().iter();
        let flushes: u64 = nodes.clone().map(|node| simulator::<Disks>().figures(node.id).syncs).sum();
        [flushes as f64, nodes.map(|node| node.load().conflicts).sum::<u64>() as f64]
    }

    /// Reports a row of the table of costs. Returns the messages of one statement.
    async fn measure(&self, name: &str, text: &'static str, clients_a_node: usize) -> Result<f64, Failure> {
        let [flushes_before, conflicts_before] = self.flushes_and_conflicts().await;
        let (before, began) = (self.messages(), TimeHandle::current().elapsed());
        let statements = self.run_all(text, clients_a_node).await? as f64;
        let seconds = (TimeHandle::current().elapsed() - began).as_secs_f64();
        let counts = self.messages().into_iter().zip(before).zip(&self.idle_rates);
        let each: Vec<_> =
            counts.map(|((now, then), idle)| (now - then - idle * seconds) / statements).collect();
        let (all, busiest) = (each.iter().sum::<f64>() / 2.0, each.iter().copied().fold(0.0, f64::max));
        let [flushes, conflicts] = self.flushes_and_conflicts().await;
        let (flushes, conflicts) =
            ((flushes - flushes_before) / statements, (conflicts - conflicts_before) / statements);
        let milliseconds = 1000.0 * seconds * (self.clients.len() * clients_a_node) as f64 / statements;
        let nodes = self.idle_rates.len();
        self.cluster.tell(
            "figure",
            &format!(
                "{nodes}\t{name}\t{all:.2}\t{busiest:.2}\t{flushes:.2}\t{conflicts:.2}\t{milliseconds:.1}"
            ),
        );
        Ok(all)
    }
}

async fn run(client: &Client, text: &str, items: std::ops::Range<i64>) -> Result<(), ClusterError> {
    let mut session = client.statements().await?;
    for item in items {
        session.query(text, &Map::from([("i".into(), Value::Integer(item))])).await?;
    }
    Ok(())
}

fn broken(what: impl std::fmt::Display) -> Failure {
    Violation::new(Check::Liveness, what.to_string()).into()
}
