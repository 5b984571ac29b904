//! A member loses its disk, and is started again without peers. It must rejoin its cluster, and found no other.
//!
//! This runs before the faults: a node that no member reaches cannot know that it is one.

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::client::Client;
use madsim::time::{TimeHandle, sleep};

use super::{auditor::Auditor, cluster::Cluster, disk::End, random::SharedChooser, verdict};
use crate::{
    check::{Check, Violation},
    choice::Topic,
    madsim::outcome::Failure,
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Does so in one run of three.
pub(super) async fn play(
    cluster: Arc<Cluster>,
    auditor: Auditor,
    random: SharedChooser,
    client: Client,
) -> Result<(), Failure> {
    let drawn = random.below(Topic::Members, 1, 3 * cluster.nodes().len() as u64);
    let machine = cluster.nodes().get(drawn as usize).filter(|machine| auditor.gets_by_without(machine.id));
    let Some(machine) = machine else { return Ok(()) };
    cluster.note("nodes-emptied-without-peers", &machine.name());
    cluster.kill(machine, End::Killed);
    cluster.wipe(machine);
    machine.forget_peers();
    sleep(Duration::from_millis(random.below(Topic::Members, 1, 4000))).await;
    cluster.restart(machine);
    let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
    while !auditor.gets_by_without(machine.id) || auditor.misses_something() {
        if TimeHandle::current().elapsed() > end {
            return Err(Violation::new(
                Check::Liveness,
                format!("the emptied {} has not rejoined", machine.name()),
            )
            .into());
        }
        sleep(Duration::from_millis(100)).await;
    }
    verdict::serves(&client).await
}
