//! A rolling upgrade among the faults: all nodes begin as a program of a lower feature level, and each is started again as
//! today's. The level rises when all of them meet, and reaches nodes and partitions whenever the faults let it.

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::{FeatureLevel, client::Client};
use madsim::time::{TimeHandle, sleep};

use super::{cluster::Cluster, dice::Dice, disk::End, swarm::Picker};
use crate::{
    check::{Check, Verdict, Violation},
    choice::Topic,
    history::nanos,
};

const RAISED: &str = "levels-raised";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// The level that a cluster begins with: often that of a release, and with transactions mostly one that has them.
pub(super) fn draw_level(picker: &mut Picker<'_>, has_transactions: bool) -> FeatureLevel {
    let released: &[u32] = if has_transactions { &[1, 1, 6, 6, 6] } else { &[1; 7] };
    let levels = Vec::from_iter(released.iter().copied().chain(2..FeatureLevel::CURRENT.number()));
    FeatureLevel::common(picker.pick("first level", &levels))
}

/// Upgrades every node at some time within `period`.
pub(super) fn begin(cluster: &Arc<Cluster>, dice: &Dice, period: Duration) {
    for machine in cluster.nodes() {
        let wait = Duration::from_nanos(dice.below(Topic::Members, machine.number.into(), nanos(period)));
        let (cluster, machine) = (Arc::clone(cluster), machine.clone());
        madsim::task::spawn(async move {
            cluster.outlast(wait).await;
            cluster.upgrade(&machine);
            // One that is down is started by whoever ended it.
            cluster.resume(&machine);
            if cluster.is_up(&machine) {
                cluster.kill(&machine, End::Killed);
                cluster.restart(&machine);
            }
        });
    }
}

/// Takes note when the level has risen. For the observer's machine.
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

/// Whether that was seen.
pub(super) fn has_risen(cluster: &Cluster) -> bool {
    cluster.count_of(RAISED) > 0
}

/// Waits until a healed cluster has today's level, and every replica has.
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
