//! A rolling upgrade during faults: all nodes start at the previous release's feature level, and each restarts as the current program. The level rises
//! once all nodes are connected, and spreads to nodes and partitions as the faults allow.

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::{FeatureLevel, client::Client};
use madsim::time::{TimeHandle, sleep};

use super::{cluster::Cluster, disk::End, random::SharedChooser};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    history::nanos,
};

const RAISED: &str = "levels-raised";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// Upgrades every node at some time within `period`.
pub(super) fn begin(cluster: &Arc<Cluster>, random: &SharedChooser, period: Duration) {
    for machine in cluster.nodes() {
        let wait = Duration::from_nanos(random.below(Topic::Members, machine.number.into(), nanos(period)));
        let (cluster, machine) = (Arc::clone(cluster), machine.clone());
        madsim::task::spawn(async move {
            cluster.await_fault_end(wait).await;
            cluster.upgrade(&machine);
            // A node that is down is restarted by the fault that killed it.
            cluster.resume(&machine);
            if cluster.is_up(&machine) {
                cluster.kill(&machine, End::Killed);
                cluster.restart(&machine);
            }
        });
    }
}

/// Records when the level has risen. It runs on the observer's machine.
pub(super) async fn watch(cluster: Arc<Cluster>, client: Client) {
    while !client
        .status_now()
        .await
        .is_ok_and(|status| status.feature_level == FeatureLevel::CURRENT.number())
    {
        sleep(POLL).await;
    }
    cluster.note(RAISED, "");
}

/// Whether the rise was observed.
pub(super) fn has_risen(cluster: &Cluster) -> bool {
    cluster.count_of(RAISED) > 0
}

/// Waits until a healed cluster and all its replicas are at the current level.
pub(super) async fn ends(client: &Client) -> Verdict {
    let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
    loop {
        let lowest = client.status_now().await.map(|status| {
            let replicas = status.nodes.iter().flat_map(|node| &node.partitions);
            replicas.map(|replica| replica.feature_level).fold(status.feature_level, u32::min)
        });
        if lowest == Ok(FeatureLevel::CURRENT.number()) {
            return Ok(());
        }
        if TimeHandle::current().elapsed() >= end {
            let what = format!(
                "{WAIT_TIMEOUT:?} after everything was healed the lowest feature level is {lowest:?}"
            );
            return Err(Violation::new(Check::Liveness, what));
        }
        sleep(POLL).await;
    }
}
