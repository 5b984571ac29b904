//! Executes the production state machines' outputs on the simulated cluster. A real node does that in `src/shell/coordinator`.

mod admission;
pub(super) mod commit;
pub(super) mod fence;
pub(super) mod locks;
pub(super) mod projection;
pub(super) mod propose;
pub(crate) mod reader;
mod replication;
pub(super) mod session;
pub(super) mod single_read;
pub(crate) mod supervisor;
pub(super) mod timestamps;
pub(super) mod upgrade;

use super::{
    cluster::{Disk, Partition, group_of},
    executor::Sim,
};

/// Creates the partitions and starts the background tasks.
pub(super) fn start(sim: &Sim) {
    sim.spawn(timestamps::run_oracle);
    for partition in 0..sim.with(|world| world.profile.partitions) {
        sim.with(|world| {
            let disk = world.profile.table_buffer_bytes.map(Disk::new);
            world.partitions.push(Partition::new(group_of(partition), world.level, disk));
        });
        sim.spawn(|sim| replication::run(sim, partition));
        sim.spawn(|sim| locks::clean_up(sim, partition));
    }
}
