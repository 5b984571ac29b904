//! Tenants create, use, branch, replace, repartition, drop, undrop and purge databases, each step at any node, and set wall clocks wrong.
//!
//! A tenant is sequential and owns its names, so it knows what each statement must return. A command with an unknown outcome may still
//! take effect at any time, so the tenant then gives that name up. In the end no job is unfinished, every known database has exactly
//! its own writes on all replicas, and nothing is left of a purged one.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_db_cluster::{
    ClusterError,
    client::{Client, ClientOptions},
    error::{Effect, ErrorCode},
    query::{Map, Value},
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    task::JoinHandle,
    time::{TimeHandle, sleep, timeout},
};

use super::super::{
    auditor::Auditor, clients, clock::Clocks, cluster::Cluster, profile::Conditions, random::SharedChooser,
    scenario::Run, verdict,
};
use super::jobs;
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

const MACHINE: u8 = 199;
const TENANTS: u32 = 2;
/// The steps of a tenant. It takes the rest after the faults, or stops early.
const STEPS: std::ops::Range<u32> = 12..80;
/// How long a tenant waits for a statement.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for anything that must happen.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Wall clocks are wrong by more than a dropped database is kept, for longer than its job takes to notice.
const CLOCK_ERROR: Duration = Duration::from_hours(48);
const CLOCK_ERROR_LASTS: Duration = Duration::from_secs(5);

/// The writes of one database, by their serials.
#[derive(Clone, Debug, Default)]
struct Contents {
    /// Orders a name's databases as their ids do.
    created: i64,
    present: BTreeSet<i64>,
    /// Their erasure has an unknown outcome.
    fading: BTreeSet<i64>,
}

struct Tenant {
    number: u32,
    cluster: Arc<Cluster>,
    conditions: Conditions,
    random: SharedChooser,
    /// One for each node.
    clients: Vec<Client>,
    name: String,
    serial: i64,
    /// The database that has the name, and those that had it, in the order of their creation.
    current: Option<Contents>,
    dropped: Vec<Contents>,
    /// The ids that it has purged.
    purged: Vec<i64>,
    /// Writes with an unknown outcome. They may arrive in any later database of the name.
    doubtful: BTreeSet<i64>,
}

pub(in super::super) struct Tenants(NodeHandle, Vec<Tenant>);

pub(in super::super) struct RunningTenants {
    machine: NodeHandle,
    is_stopping: Arc<AtomicBool>,
    running: Vec<JoinHandle<Result<Tenant, Failure>>>,
}

fn violation(check: Check, what: String) -> Failure {
    Violation::new(check, what).into()
}

impl Tenants {
    /// Gives each tenant a database with a write, before there are faults.
    pub(in super::super) async fn create(cluster: &Arc<Cluster>, run: &Run) -> Result<Self, Failure> {
        let machine = cluster.client_machine(MACHINE, &run.certificates);
        let (cluster, conditions, random) = (Arc::clone(cluster), run.conditions.clone(), run.random.clone());
        let options = ClientOptions { client_id: None, ..clients::options(&run.profile) };
        let creating = machine.spawn(async move {
            let (mut clients, mut tenants) = (Vec::new(), Vec::new());
            for node in cluster.nodes() {
                let client = Client::connect(vec![node.address.to_string()], options.clone()).await;
                clients.push(client.expect("addresses and certificates are good"));
            }
            for number in 0..TENANTS {
                let mut tenant = Tenant {
                    number,
                    cluster: Arc::clone(&cluster),
                    conditions: conditions.clone(),
                    random: random.clone(),
                    clients: clients.clone(),
                    name: format!("tenant{number}"),
                    serial: i64::from(number) * 1000,
                    current: None,
                    dropped: Vec::new(),
                    purged: Vec::new(),
                    doubtful: BTreeSet::new(),
                };
                tenant.check_names().await?;
                tenant.create(0).await?;
                tenant.write(0).await?;
                tenants.push(tenant);
            }
            Ok::<_, Failure>(tenants)
        });
        Ok(Self(machine, creating.await.expect("nobody kills the tenants")?))
    }

    pub(in super::super) fn start(self) -> RunningTenants {
        let (Self(machine, tenants), is_stopping) = (self, Arc::new(AtomicBool::new(false)));
        let running =
            tenants.into_iter().map(|tenant| machine.spawn(tenant.run(Arc::clone(&is_stopping)))).collect();
        RunningTenants { machine, is_stopping, running }
    }
}

impl RunningTenants {
    pub(in super::super) async fn finish(self, auditor: &Auditor) -> Result<(), Failure> {
        self.is_stopping.store(true, Relaxed);
        let (mut tenants, auditor) = (Vec::new(), auditor.clone());
        for running in self.running {
            tenants.push(running.await.expect("nobody kills the tenants")?);
        }
        let checking = self.machine.spawn(async move {
            jobs::await_jobs(&tenants[0].clients[0], &auditor).await?;
            for tenant in tenants {
                tenant.verify().await?;
            }
            Ok(())
        });
        checking.await.expect("nobody kills the tenants")
    }
}

impl Tenant {
    fn below(&self, bound: usize) -> usize {
        self.random.below(Topic::Client, 100 + self.number, bound as u64) as usize
    }

    async fn run(mut self, is_stopping: Arc<AtomicBool>) -> Result<Self, Failure> {
        for _ in (0..STEPS.end).take_while(|step| *step < STEPS.start || !is_stopping.load(Relaxed)) {
            let [node, other] = [(); 2].map(|()| self.below(self.clients.len()));
            match self.below(15) {
                0..3 if self.current.is_some() => self.write(node).await?,
                3..6 if self.current.is_some() => _ = self.read(node).await?,
                6 if self.current.is_some() => self.erase(node).await?,
                7 | 8 if self.current.is_some() => self.repartition(node).await?,
                9 if self.current.is_some() => self.branch(node, other).await?,
                10 if self.current.is_some() => self.replace_by_branch(node, other).await?,
                11 if !self.dropped.is_empty() => self.set_clocks_ahead().await,
                _ => self.administer(node, other).await?,
            }
            sleep(Duration::from_millis([0, 0, 20, 100, 400][self.below(5)])).await;
        }
        Ok(self)
    }

    /// Runs a command at one node, and then a statement at another, which may not have applied it.
    async fn administer(&mut self, node: usize, other: usize) -> Result<(), Failure> {
        if other != node && self.below(2) == 1 {
            let (conditions, machine) = (self.conditions.clone(), self.cluster.nodes()[other].id);
            conditions.slow_down(machine, "applier", Duration::from_millis(400));
            madsim::task::spawn(async move {
                sleep(Duration::from_millis(300)).await;
                conditions.slow_down(machine, "applier", Duration::ZERO);
            });
        }
        match (self.current.is_some(), self.below(6)) {
            (true, 0..4) => self.drop_beside_a_write(node).await?,
            (false, 0..=2) if !self.dropped.is_empty() => {
                if self.command(node, "UNDROP DATABASE $name", "databases-undropped").await? {
                    self.current = self.dropped.pop();
                }
            }
            (_, 4) if !self.dropped.is_empty() => {
                let place = self.below(self.dropped.len());
                self.address_dropped(node, place, "PURGE", "databases-purged").await?;
            }
            _ => self.create(node).await?,
        }
        if self.below(2) == 0 { self.write(other).await } else { self.read(other).await.map(drop) }
    }

    async fn check_names(&self) -> Result<(), Failure> {
        let name = ["a/../b", "../up", "a\\b", "a b", "system2", "a#1"][self.below(6)];
        match self.send(0, &format!("CREATE DATABASE `{name}`")).await {
            Ok(_) => Err(violation(Check::Invariant, format!("a database has the name {name}"))),
            Err(_) => Ok(()),
        }
    }

    async fn create(&mut self, node: usize) -> Result<(), Failure> {
        let (partitions, wait) = ([1, 1, 2, 3][self.below(4)], ["", "", "", "NOWAIT"][self.below(4)]);
        let statement =
            format!("CREATE OR REPLACE DATABASE $name OPTIONS {{partitions: {partitions}}} {wait}");
        if self.command(node, &statement, "databases-created").await? {
            self.succeed_with(Contents::default());
        }
        Ok(())
    }

    fn succeed_with(&mut self, contents: Contents) {
        self.note_drop();
        self.serial += 1;
        self.current = Some(Contents { created: self.serial, ..contents });
    }

    fn note_drop(&mut self) {
        self.dropped.extend(self.current.take());
        self.dropped.sort_by_key(|contents| contents.created);
    }

    /// Undrops or purges one of the dropped databases by its id. Returns it if the command has succeeded.
    async fn address_dropped(
        &mut self,
        node: usize,
        place: usize,
        verb: &str,
        situation: &'static str,
    ) -> Result<Option<Contents>, Failure> {
        let listing = "SHOW DROPPED DATABASES YIELD id, name WHERE name = $name RETURN id ORDER BY id";
        // A node that does not reach the meta group lists what it knows.
        let ids = self.send(node, listing).await.ok().filter(|ids| ids.len() == self.dropped.len());
        let Some(ids) = ids.filter(|ids| self.purged.iter().all(|id| !ids.contains(id))) else {
            return Ok(None);
        };
        if !self.command(node, &format!("{verb} DATABASE $name ID {}", ids[place]), situation).await? {
            return Ok(None);
        }
        self.purged.extend((verb == "PURGE").then_some(ids[place]));
        Ok(Some(self.dropped.remove(place)))
    }

    /// Puts a branch in the database's place beside a write, which must survive whether that is refused or not.
    async fn replace_by_branch(&mut self, node: usize, other: usize) -> Result<(), Failure> {
        let (write, branch) = (self.next_write(), format!("tenant{}r{}", self.number, self.serial));
        if self.send(node, &format!("CREATE DATABASE {branch} FROM $name")).await.is_err() {
            return Ok(());
        }
        let (replacing, pause) = (format!("CREATE OR REPLACE DATABASE $name FROM {branch}"), self.below(4));
        let writing = async {
            sleep(Duration::from_millis([0, 20, 100, 600][pause])).await;
            self.send(other, &write).await
        };
        let (replaced, written) = tokio::join!(self.send(node, &replacing), writing);
        let (serial, is_refused) =
            (self.serial, |error: &ClusterError| error.what().contains("discardLaterWrites"));
        let is_replaced = if replaced.as_ref().is_err_and(is_refused) {
            self.cluster.note("replacements-refused", &self.name);
            false
        } else {
            self.on_command(replaced, "databases-replaced-by-branches")?
        };
        if is_replaced && let Some(contents) = self.current.clone() {
            // A doubtful write may be in both.
            self.current.iter_mut().for_each(|old| old.fading.extend(&self.doubtful));
            self.succeed_with(contents);
        }
        self.note_write(serial, &written);
        _ = self.send(node, &format!("DROP DATABASE {branch} DESTROY DATA")).await;
        self.read(other).await?;
        if is_replaced && self.below(2) == 0 { self.return_to_predecessor(node).await } else { Ok(()) }
    }

    /// What is erased after a replacement must not come back with the replaced database.
    async fn return_to_predecessor(&mut self, node: usize) -> Result<(), Failure> {
        self.erase(node).await?;
        if !self.command(node, "DROP DATABASE $name", "databases-dropped").await? {
            return Ok(());
        }
        self.note_drop();
        self.current =
            self.address_dropped(node, self.dropped.len() - 2, "UNDROP", "predecessors-undropped").await?;
        self.read(node).await.map(drop)
    }

    async fn set_clocks_ahead(&self) {
        self.cluster.note("wall-clocks-set-ahead", "");
        let set = |error| {
            self.cluster.nodes().iter().for_each(|node| simulator::<Clocks>().set_wall_error(node.id, error));
        };
        set(CLOCK_ERROR);
        sleep(CLOCK_ERROR_LASTS).await;
        set(Duration::ZERO);
    }

    /// This changes no contents, so its outcome does not matter. The next steps run beside the copy.
    async fn repartition(&self, node: usize) -> Result<(), Failure> {
        jobs::list(&self.clients[node]).await?;
        if self
            .send(node, &format!("ALTER DATABASE $name SET OPTION partitions {} NOWAIT", 1 + self.below(3)))
            .await
            .is_ok()
        {
            self.cluster.note("databases-repartitioned", &self.name);
        }
        Ok(())
    }

    /// Moves to a branch, which must not have a later write to its source.
    async fn branch(&mut self, node: usize, other: usize) -> Result<(), Failure> {
        let (source, stray, mut moment) = (self.name.clone(), self.next_write(), String::new());
        if self.below(2) == 1
            && let Ok(now) = self.send(other, &format!("USE {source} CALL db.timestamp()")).await
        {
            moment = format!("AS OF {}", now[0]);
            _ = self.send(other, &stray).await;
        }
        self.name = format!("tenant{}b{}", self.number, self.serial);
        self.dropped.clear();
        let statement = format!(
            "CREATE DATABASE $name FROM {source} {moment} OPTIONS {{partitions: {}}}",
            1 + self.below(3)
        );
        if self.command(node, &statement, "databases-branched").await? {
            _ = self.send(other, &stray).await;
            self.read(other).await?;
        }
        _ = self.send(node, &format!("DROP DATABASE {source} DESTROY DATA")).await;
        Ok(())
    }

    async fn drop_beside_a_write(&mut self, node: usize) -> Result<(), Failure> {
        let (write, writer, pause) =
            (self.next_write(), self.below(self.clients.len()), self.below(30) as u64);
        let writing = async {
            sleep(Duration::from_millis(pause)).await;
            self.send(writer, &write).await
        };
        let (dropped, written) = tokio::join!(self.send(node, "DROP DATABASE $name"), writing);
        self.note_write(self.serial, &written);
        if self.on_command(dropped, "databases-dropped")? {
            self.note_drop();
        }
        Ok(())
    }

    async fn command(
        &mut self,
        node: usize,
        statement: &str,
        situation: &'static str,
    ) -> Result<bool, Failure> {
        let result = self.send(node, statement).await;
        self.on_command(result, situation)
    }

    /// Returns whether the command has succeeded.
    fn on_command(
        &mut self,
        result: Result<Vec<i64>, ClusterError>,
        situation: &'static str,
    ) -> Result<bool, Failure> {
        match result {
            Ok(_) => {
                self.cluster.note(situation, &self.name);
                Ok(true)
            }
            Err(error)
                if matches!(error.code(), ErrorCode::Statement | ErrorCode::DatabaseNotFound)
                    && !error.what().contains("disk") =>
            {
                Err(violation(
                    Check::Linearizability,
                    format!("a valid command for {} was refused: {error}", self.name),
                ))
            }
            Err(error) => {
                self.cluster.note("database-names-abandoned", &format!("{}: {error}", self.name));
                self.serial += 1;
                (self.name, self.current) = (format!("tenant{}x{}", self.number, self.serial), None);
                self.dropped.clear();
                self.doubtful.clear();
                Ok(false)
            }
        }
    }

    /// Two nodes, so that a database of several partitions commits in two phases.
    fn next_write(&mut self) -> String {
        self.serial += 1;
        format!(
            "USE {} CREATE (:Head {{serial: {1}}})-[:TO]->(:Tail {{serial: {1}}})",
            self.name, self.serial
        )
    }

    fn note_write(&mut self, serial: i64, result: &Result<Vec<i64>, ClusterError>) {
        match (result, &mut self.current) {
            (Ok(_), Some(contents)) => _ = contents.present.insert(serial),
            (Err(error), _) if error.code().effect() == Effect::Unknown => {
                _ = self.doubtful.insert(serial);
            }
            _ => {}
        }
    }

    async fn write(&mut self, node: usize) -> Result<(), Failure> {
        let statement = self.next_write();
        let result = self.send(node, &statement).await;
        self.note_write(self.serial, &result);
        self.check_existence(&result, "tenant-writes")
    }

    async fn erase(&mut self, node: usize) -> Result<(), Failure> {
        let Some(serial) = self.current.as_mut().and_then(|contents| contents.present.pop_first()) else {
            return Ok(());
        };
        let statement = format!(
            "USE {} MATCH (n {{serial: {serial}}}) WITH collect(n) AS both CALL db.erase(both, {{wait: duration({{seconds: {}}})}}) YIELD pending RETURN 0",
            self.name,
            [0, 0, 600][self.below(3)]
        );
        let result = self.send(node, &statement).await;
        // It reaches the dropped databases of the name too.
        for contents in self.current.iter_mut().chain(&mut self.dropped) {
            contents.present.remove(&serial);
            contents.fading.extend(result.is_err().then_some(serial));
        }
        self.check_existence(&result, "tenant-erasures")
    }

    /// Returns whether the read was answered.
    async fn read(&mut self, node: usize) -> Result<bool, Failure> {
        let result = self
            .send(
                node,
                &format!(
                    "USE {} MATCH (n) RETURN n.serial AS serial ORDER BY serial",
                    self.name.to_uppercase()
                ),
            )
            .await;
        self.check_existence(&result, "tenant-reads")?;
        let (Ok(mut seen), Some(contents)) = (result, &mut self.current) else { return Ok(false) };
        seen.retain(|serial| !contents.fading.contains(serial));
        contents.present.extend(self.doubtful.extract_if(.., |serial| seen.contains(serial)));
        if !contents.present.iter().flat_map(|serial| [serial; 2]).eq(&seen) {
            let what = format!(
                "{} has {seen:?} at node {}, and not each of {:?} twice",
                self.name,
                node + 1,
                contents.present
            );
            return Err(violation(Check::Linearizability, what));
        }
        Ok(true)
    }

    fn check_existence(
        &self,
        result: &Result<Vec<i64>, ClusterError>,
        situation: &'static str,
    ) -> Result<(), Failure> {
        match (result.as_ref().map_err(ClusterError::code), self.current.is_some()) {
            (Ok(_), true) => self.cluster.note(situation, &self.name),
            (Ok(_), false) | (Err(ErrorCode::DatabaseNotFound), true) | (Err(ErrorCode::Statement), _) => {
                let what = format!(
                    "{} is {:?}, and one of the {situation} gave {result:?}",
                    self.name, self.current
                );
                return Err(violation(Check::Linearizability, what));
            }
            (Err(_), false) => self.cluster.note("dropped-databases-refused", &self.name),
            (Err(error), true) => self.cluster.tell("tenant", &format!("{}: {error}", self.name)),
        }
        Ok(())
    }

    /// Returns the integers of the first column.
    async fn send(&self, node: usize, statement: &str) -> Result<Vec<i64>, ClusterError> {
        self.cluster.tell("tenant", &format!("{} at node {}: {statement}", self.name, node + 1));
        let parameters = Map::from([("name".into(), Value::String(self.name.as_str().into()))]);
        let late = |_| ClusterError::new(ErrorCode::UnknownOutcome, "the tenant has stopped waiting");
        let rows = timeout(QUERY_TIMEOUT, self.clients[node].cypher(statement, &parameters))
            .await
            .map_err(late)??
            .rows;
        Ok(rows.iter().map(|row| if let Value::Integer(number) = row[0] { number } else { -1 }).collect())
    }

    async fn verify(mut self) -> Result<(), Failure> {
        if self.current.is_none()
            && !self.dropped.is_empty()
            && self.command(0, "UNDROP DATABASE $name", "databases-undropped").await?
        {
            self.current = self.dropped.pop();
        }
        if self.current.is_none() {
            return Ok(());
        }
        let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
        for node in 0..self.clients.len() {
            while !self.read(node).await? {
                if TimeHandle::current().elapsed() > end {
                    return Err(violation(
                        Check::Liveness,
                        format!("{} cannot be read at node {}", self.name, node + 1),
                    ));
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
        let client = self.clients[0]
            .database(&self.name.to_uppercase())
            .await
            .map_err(|error| violation(Check::Liveness, error.to_string()))?;
        verdict::serves(&client).await?;
        verdict::converges(&client).await?;
        self.cluster.note("databases-verified", &self.name);
        Ok(())
    }
}
