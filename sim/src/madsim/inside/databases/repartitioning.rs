//! Repartitions the default database back and forth, under the other workloads and their checks.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    client::{Client, ClientOptions, ReadFrom, Receipt, v1},
    placement::database::{INDEX_GAP, LayoutId},
    query::{Map, Value},
    raft::Index,
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};
use tokio::sync::Semaphore;

use super::{
    clients, cluster::Cluster, dice::Dice, load::Load, overseer::Overseer, profile::Profile, scenario::Run,
    wire::Wires,
};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

const MACHINE: u8 = 198;
const PATIENCE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// Time for a job in a healed cluster, and for a retired layout to be deleted.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Retired layouts make a run slow.
const COMMANDS_MAX: u64 = 4;

pub(super) struct Repartitioning {
    machine: NodeHandle,
    /// Held during a command, and closed after the last.
    turn: Arc<Semaphore>,
    admin: Admin,
    task: JoinHandle<Result<(), Failure>>,
}

/// The partition count of the layout that has a log index. It alternates between two values.
pub(super) fn partitions_at(profile: &Profile, index: Index) -> u32 {
    if (index.0 / INDEX_GAP).is_multiple_of(2) { profile.shared.groups } else { profile.other_partitions }
}

impl Repartitioning {
    pub(super) fn start(cluster: &Arc<Cluster>, overseer: &Overseer, run: &Run) -> Self {
        let (machine, turn) =
            (cluster.client_machine(MACHINE, &run.certificates), Arc::new(Semaphore::new(1)));
        let admin = Admin {
            cluster: Arc::clone(cluster),
            overseer: overseer.clone(),
            dice: run.dice.clone(),
            profile: run.profile.clone(),
            load: run.load.clone(),
        };
        Self { task: machine.spawn(admin.clone().run(Arc::clone(&turn))), machine, turn, admin }
    }

    /// Waits for the end of the present command and its faults.
    pub(super) async fn stop(&self) {
        let _turn = self.turn.acquire().await;
        self.turn.close();
    }

    pub(super) async fn finish(self) -> Result<(), Failure> {
        let Self { machine, task, admin: Admin { cluster, overseer, profile, .. }, .. } = self;
        let checking = machine.spawn(async move {
            task.await.expect("nobody kills the admin")?;
            await_jobs(&connect(&cluster, &profile).await, &overseer).await?;
            cluster
                .stores
                .set_layout(overseer.held_groups().into_iter().map(LayoutId::of).max().unwrap_or_default());
            Ok(())
        });
        checking.await.expect("nobody kills the admin")
    }
}

#[derive(Clone)]
struct Admin {
    cluster: Arc<Cluster>,
    overseer: Overseer,
    dice: Dice,
    profile: Profile,
    load: Load,
}

impl Admin {
    fn below(&self, bound: usize) -> usize {
        self.dice.below(Topic::Client, 99, bound as u64) as usize
    }

    async fn run(self, turn: Arc<Semaphore>) -> Result<(), Failure> {
        let (client, mut counts) = (
            connect(&self.cluster, &self.profile).await,
            [self.profile.shared.groups, self.profile.other_partitions],
        );
        for serial in 0..COMMANDS_MAX {
            let Ok(own_turn) = turn.acquire().await else { break };
            // The present count cancels a copy.
            let statement = format!(
                "ALTER DATABASE neo4j SET OPTION partitions {}",
                counts[usize::from(self.below(10) < 9)]
            );
            if self.profile.transactions || self.below(3) == 0 {
                self.under_load(&client, &statement).await;
            } else {
                self.within_a_session(&client, &statement, serial).await?;
            }
            drop(own_turn);
            // The next command would clear the reason of a failure.
            let mut listed = None;
            while listed.is_none() {
                sleep(POLL).await;
                listed = list(&client).await?;
            }
            if listed.is_some_and(|listed| listed[0].partitions == Some(counts[1].into())) {
                self.cluster.note("default-databases-repartitioned", &counts[1].to_string());
                counts.reverse();
            }
        }
        Ok(())
    }

    async fn under_load(&self, client: &Client, statement: &str) {
        let mut command = pin!(query(client, statement));
        while timeout(POLL, &mut command).await.is_err() {
            self.load.sustain();
        }
    }

    /// A request is retried after the switch. A node that has missed some of it must not serve the session an older state.
    async fn within_a_session(&self, client: &Client, statement: &str, serial: u64) -> Result<(), Failure> {
        let Ok(Receipt { cid, .. }) =
            client.execute_as(3 * serial + 1, clients::create(&format!("session-{serial}"), "0"), None).await
        else {
            return Ok(());
        };
        let write = |value: u64| {
            client.execute_as(3 * serial + 1 + value, clients::update(&cid, &value.to_string()), None)
        };
        let Ok(first) = write(1).await else { return Ok(()) };
        let (nodes, wires, is_isolated) = (self.cluster.nodes(), simulator::<Wires>(), self.below(2) == 0);
        let (victim, oracle) =
            (&nodes[nodes.len() - 1 - self.below(nodes.len().min(3))], self.overseer.leaders()[0].1);
        let others = || {
            nodes
                .iter()
                .map(|node| node.id)
                .filter(|other| *other != victim.id && (is_isolated || Some(*other) != oracle))
        };
        others().for_each(|other| wires.cut(other, victim.id));
        let reader = Client::connect(vec![victim.address.to_string()], clients::options(&self.profile))
            .await
            .expect("the address is good");
        query(client, statement).await;
        let read = async |written: &Receipt, expected: &str| {
            let from = ReadFrom { min_index: written.index, ..ReadFrom::with(v1::Consistency::Session) };
            let Ok(Ok(found)) = timeout(4 * POLL, reader.entity(&cid, from)).await else { return Ok(()) };
            let value = found.map(|entity| clients::value_of(&entity.properties));
            if value.as_deref() == Some(expected) {
                return Ok(());
            }
            Err(Violation::new(
                Check::Linearizability,
                format!("a session has written {expected}, and reads {value:?} at {}", victim.name()),
            ))
        };
        let checking = async {
            read(&first, "1").await?;
            if let Ok(retry) = write(1).await
                && retry.index != first.index
            {
                return Err(Violation::new(
                    Check::Linearizability,
                    format!("a request took effect at {} and at {}", first.index, retry.index),
                ));
            }
            match write(2).await {
                Ok(second) => read(&second, "2").await,
                Err(_) => Ok(()),
            }
        };
        let verdict = timeout(PATIENCE, checking).await.unwrap_or(Ok(()));
        others().for_each(|other| wires.mend(other, victim.id));
        Ok(verdict?)
    }
}

/// A new client. An older one is refused when it reads partition by partition.
pub(super) async fn connect(cluster: &Cluster, profile: &Profile) -> Client {
    let addresses = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
    let client =
        Client::connect(addresses, ClientOptions { client_id: None, ..clients::options(profile) }).await;
    client.expect("addresses and certificates are good")
}

async fn query(client: &Client, statement: &str) -> Option<Vec<Vec<Value>>> {
    Some(timeout(PATIENCE, client.cypher(statement, &Map::default())).await.ok()?.ok()?.rows)
}

#[derive(Debug)]
pub(super) struct Listed {
    id: i64,
    partitions: Option<i64>,
    has_job: bool,
}

/// All databases, if the node answers. No copy may have failed, except by faults or a command.
pub(super) async fn list(client: &Client) -> Result<Option<Vec<Listed>>, Failure> {
    let listing = "CALL dbms.databases() YIELD id, partitions, currentStatus, statusMessage WHERE id IS NOT NULL \
        RETURN id, partitions, currentStatus IN ['online', 'offline'] AS isIdle, statusMessage \
        UNION CALL dbms.droppedDatabases() YIELD id, partitions RETURN id, partitions, true AS isIdle, '' AS statusMessage";
    let parse = |row: Vec<Value>| {
        let [Value::Integer(id), partitions, Value::Boolean(is_idle), Value::String(message)] = &row[..]
        else {
            panic!("{row:?} is no database")
        };
        if message.contains("cancelled")
            && !["disk", "ALTER DATABASE", "dropped", "purged", "repeatedly"]
                .iter()
                .any(|reason| message.contains(reason))
        {
            return Err(Violation::new(Check::Liveness, format!("database {id}: {message}")).into());
        }
        let partitions = if let Value::Integer(count) = partitions { Some(*count) } else { None };
        Ok(Listed { id: *id, partitions, has_job: !is_idle || message.contains("copying") })
    };
    query(client, listing).await.map(|rows| rows.into_iter().map(parse).collect()).transpose()
}

/// Waits until no job is unfinished, and the nodes hold the groups of the listed databases and no others.
pub(super) async fn await_jobs(client: &Client, overseer: &Overseer) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let (listed, held) = (list(client).await?.unwrap_or_default(), overseer.held_groups());
        let controls =
            held.iter().filter(|group| group.is_control()).map(|group| i64::from(LayoutId::of(*group).0));
        if listed.iter().all(|database| !database.has_job)
            && controls.eq(BTreeSet::from_iter(listed.iter().map(|database| database.id)))
            && listed.iter().map(|database| 1 + database.partitions.unwrap_or(0)).sum::<i64>()
                == held.len() as i64
        {
            return Ok(());
        }
        if began.elapsed() > WAIT_TIMEOUT {
            return Err(Violation::new(
                Check::Liveness,
                format!("the databases are {listed:?}, and the nodes hold {held:?}"),
            )
            .into());
        }
        sleep(Duration::from_millis(500)).await;
    }
}
