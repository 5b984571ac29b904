//! Disks of finite size, and a member that stays dead until its replicas are rebuilt or wait for room.
//!
//! Each replica of a partition weighs [`REPLICA_BYTES`], as if it held much data that the workload does not touch.

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::{
    Tuning,
    client::{Client, v1},
    error::ClusterError,
    query::{Map, Value},
};
use madsim::{
    plugin::simulator,
    time::{TimeHandle, sleep},
};

use super::{
    cluster::{Cluster, Machine},
    disk::Disks,
    load::Load,
    operator::Operator,
    random::SharedChooser,
};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

pub(super) const REPLICA_BYTES: u64 = 1 << 30;
/// A disk's room beside its first replicas and its reserve, in quarters of a replica.
const SPARE_QUARTERS: [u64; 6] = [80, 80, 2, 2, 6, 20];
/// Until all nodes have reported their disks.
const REPORT_DELAY: Duration = Duration::from_secs(2);
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(400);

/// A cluster whose disks are finite, and one of whose members is dead.
pub(super) struct Shortage {
    cluster: Arc<Cluster>,
    operator: Operator,
    random: SharedChooser,
    dead: Machine,
}

fn reserve_bytes() -> u64 {
    Tuning::default().log.disk_reserve_bytes
}

impl Shortage {
    pub(super) async fn begin(
        cluster: &Arc<Cluster>,
        operator: &Operator,
        random: &SharedChooser,
    ) -> Result<Self, Failure> {
        let nodes = cluster.nodes();
        let dead = nodes[random.below(Topic::Members, 1, nodes.len() as u64) as usize].clone();
        let shortage =
            Self { cluster: Arc::clone(cluster), operator: operator.clone(), random: random.clone(), dead };
        operator.restore(cluster).await?;
        for node in nodes {
            let quarters =
                random.with(|choices| choices.one_of(Topic::Disk, node.number.into(), &SPARE_QUARTERS));
            simulator::<Disks>().limit(node.id, Some(reserve_bytes() + quarters * REPLICA_BYTES / 4));
        }
        sleep(REPORT_DELAY).await;
        shortage.rebuild_after("1s").await?;
        cluster.fault("members-dead-beside-finite-disks", &shortage.dead.name());
        cluster.leave_only(&Vec::from_iter(
            nodes.iter().map(|node| node.id).filter(|id| *id != shortage.dead.id),
        ));
        Ok(shortage)
    }

    /// Another program fills some disks to half of their reserves, for a while.
    pub(super) fn crowd(&self) {
        let draw = |bound| self.random.below(Topic::Disk, 0, bound);
        if draw(3) < 2 {
            return;
        }
        let (are_all, length) = (draw(2) == 0, Duration::from_millis(500 + draw(3_000)));
        for node in self.cluster.nodes().iter().filter(|_| are_all || draw(2) == 0) {
            self.cluster.fault("disks-at-their-reserve", &node.name());
            simulator::<Disks>().leave_free(node.id, Some(reserve_bytes() / 2));
            let (cluster, id) = (Arc::clone(&self.cluster), node.id);
            madsim::task::spawn(async move {
                cluster.await_fault_end(length).await;
                simulator::<Disks>().leave_free(id, None);
            });
        }
    }

    /// After the faults the rebuild ends or says why it waits, and no replica has taken a disk's reserve. Then the disks grow, and
    /// the member returns.
    pub(super) async fn end(self, load: &Load) -> Result<(), Failure> {
        self.cluster.reconnect();
        let absent = format!("node {} is absent", self.dead.name());
        let outcome = self.await_warnings(load, |warnings| {
            let has = |words: &str| warnings.iter().any(|warning| warning.contains(words));
            let waits = has("wait for room");
            (has(&absent) && (waits || !has("still to be rebuilt"))).then_some(waits)
        });
        let waits = outcome.await?;
        for node in self.cluster.nodes() {
            if simulator::<Disks>().least_room(node.id) < reserve_bytes() {
                let what = format!("replicas have filled the disk of {}", node.name());
                return Err(Violation::new(Check::Bounds, what).into());
            }
            simulator::<Disks>().limit(node.id, None);
        }
        self.cluster.note(if waits { "rebuilds-waiting-for-room" } else { "rebuilds-completed" }, "");
        self.cluster.heal();
        self.await_warnings(load, |warnings| {
            warnings.iter().all(|it| !it.contains("is absent")).then_some(())
        })
        .await?;
        self.rebuild_after("off").await
    }

    async fn rebuild_after(&self, delay: &str) -> Result<(), Failure> {
        let parameters = Map::from([("delay".into(), Value::String(delay.into()))]);
        let setting = |client: Client| {
            let parameters = parameters.clone();
            async move { client.cypher("CALL db.settings.set('rebuild_after', $delay)", &parameters).await }
        };
        self.poll(setting, |_| Some(())).await
    }

    async fn await_warnings<T>(
        &self,
        load: &Load,
        end: impl Fn(&[String]) -> Option<T>,
    ) -> Result<T, Failure> {
        let warnings = |client: Client| {
            load.sustain();
            async move {
                let v1::StatusResponse { serving, nodes, .. } = client.status_now().await?;
                Ok((
                    serving,
                    Vec::from_iter(
                        nodes.into_iter().flat_map(|node| node.warnings).filter(|it| !it.contains("TLS")),
                    ),
                ))
            }
        };
        self.poll(warnings, |(serves, warnings)| end(warnings).filter(|_| *serves)).await
    }

    async fn poll<A, T, F>(
        &self,
        ask: impl Fn(Client) -> F,
        end: impl Fn(&A) -> Option<T>,
    ) -> Result<T, Failure>
    where
        A: std::fmt::Debug + Send + 'static,
        F: Future<Output = Result<A, ClusterError>> + Send + 'static,
    {
        let deadline = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
        loop {
            let asking = self.operator.machine.spawn(ask(self.operator.client.clone()));
            let answer = asking.await.expect("nobody kills the operator");
            if let Some(value) = answer.as_ref().ok().and_then(&end) {
                return Ok(value);
            }
            if TimeHandle::current().elapsed() >= deadline {
                let what =
                    format!("around the rebuild of {}, the cluster stays at {answer:?}", self.dead.name());
                return Err(Violation::new(Check::Convergence, what).into());
            }
            sleep(POLL).await;
        }
    }
}
