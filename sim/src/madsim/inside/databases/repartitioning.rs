//! Repartitions the default database back and forth, under the other workloads and their checks.

use std::{pin::pin, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    SessionToken,
    client::{Client, ClientOptions, ReadFrom, Receipt, v1},
    placement::database::{INDEX_GAP, LayoutId},
    raft::Index,
};
use madsim::{
    plugin::simulator,
    runtime::NodeHandle,
    task::JoinHandle,
    time::{TimeHandle, sleep, timeout},
};
use tokio::sync::Semaphore;

use super::super::{
    auditor::Auditor, clients, cluster::Cluster, load::Load, profile::Profile, random::SharedChooser,
    scenario::Run, wire::Wires,
};
use super::jobs::{QUERY_TIMEOUT, await_jobs, list, query};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

const MACHINE: u8 = 198;
const POLL: Duration = Duration::from_millis(50);
/// How long a reconnected node is read.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Retired layouts make a run slow.
const COMMANDS_MAX: u64 = 4;

pub(in super::super) struct Repartitioning {
    machine: NodeHandle,
    /// Held during a command, and closed after the last.
    turn: Arc<Semaphore>,
    admin: Admin,
    task: JoinHandle<Result<(), Failure>>,
}

/// The partition count of the layout that has a log index. It alternates between two values.
pub(in super::super) fn partitions_at(profile: &Profile, index: Index) -> u32 {
    if (index.0 / INDEX_GAP).is_multiple_of(2) { profile.shared.groups } else { profile.other_partitions }
}

impl Repartitioning {
    pub(in super::super) fn start(cluster: &Arc<Cluster>, auditor: &Auditor, run: &Run) -> Self {
        let (machine, turn) =
            (cluster.client_machine(MACHINE, &run.certificates), Arc::new(Semaphore::new(1)));
        let admin = Admin {
            cluster: Arc::clone(cluster),
            auditor: auditor.clone(),
            random: run.random.clone(),
            profile: run.profile.clone(),
            load: run.load.clone(),
        };
        Self { task: machine.spawn(admin.clone().run(Arc::clone(&turn))), machine, turn, admin }
    }

    /// Waits for the end of the present command and its faults.
    pub(in super::super) async fn stop(&self) {
        let _turn = self.turn.acquire().await;
        self.turn.close();
    }

    pub(in super::super) async fn finish(self) -> Result<(), Failure> {
        let Self { machine, task, admin: Admin { cluster, auditor, profile, .. }, .. } = self;
        let checking = machine.spawn(async move {
            task.await.expect("nobody kills the admin")?;
            await_jobs(&connect(&cluster, &profile).await, &auditor).await?;
            cluster
                .stores
                .set_layout(auditor.held_groups().into_iter().map(LayoutId::of).max().unwrap_or_default());
            Ok(())
        });
        checking.await.expect("nobody kills the admin")
    }
}

#[derive(Clone)]
struct Admin {
    cluster: Arc<Cluster>,
    auditor: Auditor,
    random: SharedChooser,
    profile: Profile,
    load: Load,
}

impl Admin {
    fn below(&self, bound: usize) -> usize {
        self.random.below(Topic::Client, 99, bound as u64) as usize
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
        let name = format!("session-{serial}");
        let Ok(marker) = client
            .execute_as(4 * serial + 1, clients::create(&format!("marker-{serial}"), &name), None)
            .await
        else {
            return Ok(());
        };
        let Ok(Receipt { cid, .. }) =
            client.execute_as(4 * serial + 2, clients::create(&name, "0"), None).await
        else {
            return Ok(());
        };
        let write = |value: u64| {
            client.execute_as(4 * serial + 2 + value, clients::update(&cid, &value.to_string()), None)
        };
        let Ok(first) = write(1).await else { return Ok(()) };
        let (nodes, wires, is_isolated) = (self.cluster.nodes(), simulator::<Wires>(), self.below(2) == 0);
        let (victim, oracle) =
            (&nodes[nodes.len() - 1 - self.below(nodes.len().min(3))], self.auditor.leaders()[0].1);
        let others = || {
            nodes
                .iter()
                .map(|node| node.id)
                .filter(|other| *other != victim.id && (is_isolated || Some(*other) != oracle))
        };
        others().for_each(|other| wires.cut(other, victim.id));
        query(client, statement).await;
        // A new client each time, because one that knows the other nodes would prefer them.
        let session_at_victim = async |written: &Receipt| {
            let reader =
                Client::connect(vec![victim.address.to_string()], clients::options(&self.profile)).await;
            let mut session = SessionToken::default();
            session.saw(written.partition, written.index);
            (
                reader.expect("the address is good"),
                ReadFrom { session, ..ReadFrom::with(v1::Consistency::Session) },
            )
        };
        let read = async |written: &Receipt, expected: &str| {
            let (reader, from) = session_at_victim(written).await;
            let Ok(Ok(found)) = timeout(4 * POLL, reader.entity(&cid, from)).await else { return Ok(()) };
            let value = found.map(|entity| clients::value_of(&entity.properties));
            if value.as_deref() == Some(expected) {
                return Ok(());
            }
            let what = format!("a session has written {expected}, and reads {value:?} at {}", victim.name());
            Err(Violation::new(Check::Linearizability, what))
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
        let verdict = timeout(QUERY_TIMEOUT, checking).await.unwrap_or(Ok(()));
        others().for_each(|other| wires.reconnect(other, victim.id));
        verdict?;
        // The node learns of the switch before its new replicas have their data.
        let end = TimeHandle::current().elapsed() + CATCH_UP;
        while TimeHandle::current().elapsed() < end {
            let (reader, from) = session_at_victim(&marker).await;
            let search = v1::QueryRequest {
                options: from.options(),
                query: Some(clients::search(&name)),
                ..Default::default()
            };
            if let Ok(Ok(found)) = timeout(POLL, reader.query(search)).await
                && found.entities.is_empty()
                && !found.cut
            {
                let what = format!("a session does not find its own node at {}", victim.name());
                return Err(Violation::new(Check::Linearizability, what).into());
            }
            sleep(POLL / 5).await;
        }
        Ok(())
    }
}

/// A new client. An older one is refused when it reads partition by partition.
pub(in super::super) async fn connect(cluster: &Cluster, profile: &Profile) -> Client {
    let addresses = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
    let client =
        Client::connect(addresses, ClientOptions { client_id: None, ..clients::options(profile) }).await;
    client.expect("addresses and certificates are good")
}
