//! Readers that share a snapshot on a single node. None may miss a commit from before it began.

use std::{cell::RefCell, rc::Rc};

use kotoba_db_cluster::txn::Timestamp;
use kotoba_isolation::shared_snapshot::{SharedLookup, SharedSnapshot};

use super::{Client, environment::SharedNode};
use crate::{
    check::Verdict,
    transactions::{faults, world::World},
};

/// Reads until the faults end.
pub(super) async fn repeat(client: Client, node: SharedNode, shared: Rc<RefCell<SharedSnapshot>>) {
    let sim = &client.sim;
    while sim.with(|world| world.has_faults()) {
        let epoch = sim.with(|world| world.partitions.iter().map(|partition| partition.appends).sum());
        let lookup = shared.borrow_mut().lookup(epoch, None);
        match lookup {
            SharedLookup::Hit(snapshot) => {
                sim.with(|world| world.require(is_latest(world, snapshot.timestamp())));
            }
            SharedLookup::Miss => {}
            SharedLookup::RepeatedMiss => {
                let mut reader = node.reader(&client, node.allocate_timestamp(sim).await);
                for partition in client.partitions() {
                    reader.has_changed(partition, Timestamp::ZERO).await;
                }
                faults::hold_until_commit(sim, 300).await;
                shared.borrow_mut().share(epoch, reader.timestamp(), reader.admitted);
            }
        }
        sim.sleep(100).await;
    }
}

fn is_latest(world: &World, snapshot: Timestamp) -> Verdict {
    let last = world.history.operations.iter().filter_map(|operation| Some(operation.position?.0)).max();
    ensure!(
        last < Some(snapshot),
        RealTime,
        "a reader shares the snapshot at {snapshot} after a commit at {last:?}"
    );
    Ok(())
}
