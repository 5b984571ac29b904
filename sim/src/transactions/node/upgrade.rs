//! Raises the feature level while transactions run: in a rolling upgrade, or at the end of a migration.

use kotoba_db_cluster::{FeatureLevel, graph::level_entry, txn::WriteScope};

use crate::{
    choice::Topic,
    transactions::{
        cluster::{Proposal, Purpose},
        executor::Sim,
        profile::{Topology, Upgrade},
    },
};

/// Coordinators learn of the level first, and each partition logs it after a delay of its own.
pub(crate) async fn run(sim: Sim) {
    let Some(Upgrade { delay, .. }) = sim.with(|world| world.profile.upgrade) else { return };
    let due = sim.now() + delay;
    while sim.with(|world| world.time < due && world.has_faults()) {
        sim.sleep(100).await;
    }
    sim.with(|world| world.level = FeatureLevel::CURRENT);
    for partition in 0..sim.with(|world| world.profile.partitions) {
        sim.spawn(|sim| raise(sim, partition));
    }
}

async fn raise(sim: Sim, partition: usize) {
    sim.sleep(sim.with(|world| world.choices.below(Topic::Tardy, 2, 1_500))).await;
    // A single-node commit must meet partitions of different levels.
    if sim.with(|world| {
        world.profile.topology != Topology::Distributed && world.choices.chance(Topic::Tardy, 9, 300)
    }) {
        while sim.with(|world| world.has_faults()) {
            sim.sleep(100).await;
        }
    }
    let payload = level_entry(FeatureLevel::CURRENT);
    let proposal =
        Proposal { partition, payload, reach: WriteScope::All, purpose: Purpose::Other, name: "Level" };
    while sim.with(|world| world.partitions[partition].level() < FeatureLevel::CURRENT) {
        super::propose::send(&sim, &proposal).await;
    }
}
