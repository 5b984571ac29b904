//! The application: one paced client for each node, which reads and writes across partitions with default options.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{
    client::{Client, ClientOptions},
    error::{ClusterError, Effect},
    query::{Map, Value},
};
use madsim::{
    rand::{Rng as _, thread_rng},
    runtime::NodeHandle,
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{
    super::{certificates::tls_files, clients::Fate, cluster::Cluster, scenario::Run},
    miss, now,
};
use crate::{
    check::{Check, Violation},
    madsim::outcome::Failure,
};

const PEOPLE: i64 = 24;
const THINK_TIME: Duration = Duration::from_millis(100);
/// The think time once the rate has been measured, which keeps runs cheap.
const LONG_THINK_TIME: Duration = Duration::from_secs(1);
/// How long a call may still take in a healed cluster.
const LAST_CALL_TIMEOUT: Duration = Duration::from_secs(30);
const READ: &str = "MATCH (:Person {id: $person})<-[:BY]-(n) RETURN count(n)";
const WRITE: &str = "MATCH (p:Person {id: $person}) CREATE (:Note {key: $key})-[:BY]->(p)";

/// What the clients saw.
#[derive(Default)]
pub(super) struct History {
    /// When each successful call ended, in order, and its client.
    successes: Vec<(Duration, u8)>,
    pub(super) errors: Vec<String>,
    writes: BTreeMap<String, Fate>,
    /// Acknowledged notes of each person.
    notes: BTreeMap<i64, i64>,
    stale_read: Option<String>,
}

impl History {
    /// The client of each call that succeeded in a period.
    pub(super) fn callers(&self, period: &Range<Duration>) -> Vec<u8> {
        self.successes.iter().filter(|(at, _)| period.contains(at)).map(|(_, client)| *client).collect()
    }

    /// Successful calls per second.
    pub(super) fn rate(&self, period: &Range<Duration>) -> f64 {
        self.callers(period).len() as f64 / (period.end - period.start).as_secs_f64()
    }

    /// The longest time without a successful call.
    pub(super) fn longest_gap(&self, period: &Range<Duration>) -> Duration {
        let inside = self.successes.iter().map(|(at, _)| *at).filter(|at| period.contains(at));
        let marks: Vec<_> = [period.start].into_iter().chain(inside).chain([period.end]).collect();
        marks.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Checks that no read was stale, and that every write took effect as its client was told.
    pub(super) async fn audit(&self, client: &Client) -> Result<(), Failure> {
        if let Some(read) = &self.stale_read {
            return Err(Violation::new(Check::Linearizability, read.clone()).into());
        }
        for statement in ["MATCH (n:Note) RETURN n.key", "MATCH (n:Note)-[:BY]->(:Person) RETURN n.key"] {
            let notes = client.cypher(statement, &Map::new()).await.map_err(miss)?.rows;
            for (key, fate) in &self.writes {
                let value = Value::String(key.as_str().into());
                let count = notes.iter().filter(|row| row[0] == value).count();
                if !matches!(
                    (fate, count),
                    (Fate::Done | Fate::Unknown, 1) | (Fate::Refused | Fate::Unknown, 0)
                ) {
                    let what =
                        format!("`{statement}` returns {key} {count} times; its client was told {fate:?}");
                    return Err(Violation::new(Check::ExactlyOnce, what).into());
                }
            }
        }
        Ok(())
    }
}

struct State {
    history: History,
    /// `None` stops the clients.
    think_time: Option<Duration>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The running clients.
pub(super) struct Workload {
    state: Arc<Mutex<State>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Workload {
    pub(super) async fn start(cluster: &Arc<Cluster>, run: &Run) -> Self {
        let state = Arc::new(Mutex::new(State { history: History::default(), think_time: Some(THINK_TIME) }));
        let mut tasks = Vec::new();
        for number in 1..=run.profile.nodes() {
            let (machine, client) = connect(cluster, run, number).await;
            let worker = Worker { number, client, cluster: Arc::clone(cluster), state: Arc::clone(&state) };
            tasks.push(machine.spawn(worker.run()));
        }
        Self { state, tasks }
    }

    pub(super) fn slow_down(&self) {
        lock(&self.state).think_time = Some(LONG_THINK_TIME);
    }

    pub(super) async fn stop(self) -> Result<History, Failure> {
        lock(&self.state).think_time = None;
        for task in self.tasks {
            let ended = timeout(LAST_CALL_TIMEOUT, task).await;
            ended.map_err(|_| miss("a call hangs in the healed cluster"))?.expect("nobody kills clients");
        }
        Ok(std::mem::take(&mut lock(&self.state).history))
    }
}

/// A client on its own machine. It has all addresses, first that of the node with its number.
pub(super) async fn connect(cluster: &Cluster, run: &Run, number: u8) -> (NodeHandle, Client) {
    let mut addresses: Vec<_> = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
    addresses.rotate_left(usize::from((number - 1) % run.profile.nodes()));
    let options = ClientOptions { tls: run.profile.tls.then(tls_files), ..ClientOptions::default() };
    let machine = cluster.client_machine(number, &run.certificates);
    let client = machine.spawn(Client::connect(addresses, options)).await.expect("nobody kills clients");
    (machine, client.expect("addresses and certificates are good"))
}

/// Creates the people that the clients write about.
pub(super) async fn populate(client: &Client) -> Result<(), Failure> {
    let statement = format!("UNWIND range(1, {PEOPLE}) AS id CREATE (:Person {{id: id}})");
    client.cypher(&statement, &Map::new()).await.map(drop).map_err(miss)
}

struct Worker {
    number: u8,
    client: Client,
    cluster: Arc<Cluster>,
    state: Arc<Mutex<State>>,
}

impl Worker {
    async fn run(self) {
        for call in u64::from(self.number).. {
            let Some(think_time) = lock(&self.state).think_time else { return };
            sleep(think_time).await;
            let (person, began) = (thread_rng().gen_range(1..=PEOPLE), now());
            let result =
                if call % 3 == 0 { self.write(call, person).await } else { self.read(call, person).await };
            let history = &mut lock(&self.state).history;
            match result {
                Ok(()) => history.successes.push((now(), self.number)),
                Err(error) => {
                    let what = format!("client {} after {:.1?}: {error}", self.number, now() - began);
                    self.cluster.note("calls-failed", &what);
                    history.errors.push(what);
                }
            }
        }
    }

    async fn write(&self, call: u64, person: i64) -> Result<(), ClusterError> {
        let key = format!("{}-{call}", self.number);
        let parameters =
            [("person".into(), Value::Integer(person)), ("key".into(), Value::String(key.as_str().into()))];
        let result = self.execute(call, WRITE, parameters.into()).await;
        let fate = match &result {
            Ok(_) => Fate::Done,
            Err(error) if error.code().effect() == Effect::Unknown => Fate::Unknown,
            Err(_) => Fate::Refused,
        };
        let history = &mut lock(&self.state).history;
        history.writes.insert(key, fate);
        *history.notes.entry(person).or_default() += i64::from(result.is_ok());
        result.map(drop)
    }

    async fn read(&self, call: u64, person: i64) -> Result<(), ClusterError> {
        let acknowledged = lock(&self.state).history.notes.get(&person).copied().unwrap_or_default();
        let rows = self.execute(call, READ, [("person".into(), Value::Integer(person))].into()).await?;
        if !matches!(rows.concat()[..], [Value::Integer(count)] if count >= acknowledged) {
            let what =
                format!("at {:?}, person {person} has {rows:?} of {acknowledged} acknowledged notes", now());
            lock(&self.state).history.stale_read.get_or_insert(what);
        }
        Ok(())
    }

    /// Every fourth call is a managed transaction; the others are auto-commit statements.
    async fn execute(
        &self,
        call: u64,
        statement: &'static str,
        parameters: Map,
    ) -> Result<Vec<Vec<Value>>, ClusterError> {
        if !call.is_multiple_of(4) {
            return Ok(self.client.cypher(statement, &parameters).await?.rows);
        }
        let managed = self.client.transaction(|transaction| {
            let parameters = parameters.clone();
            Box::pin(async move { transaction.query(statement, &parameters).await })
        });
        Ok(managed.await?.rows)
    }
}
