//! Linearizable reads outside transactions.

use kotoba_db_cluster::{
    graph::{
        Cid, Generation, read,
        read::target::{UNDECIDED, target_generation_at},
        transaction::ReadScope,
    },
    txn::{Record, Timestamp},
};

use super::{admission::read_index, locks, replication::replica_at, session::Session};
use crate::{
    situations::Situation,
    transactions::{
        cluster::{Replica, intact},
        executor::Sim,
        history::{Observation, SingleRead},
    },
};

/// The current version of an entity, if it was ever created.
pub(crate) async fn version(sim: &Sim, session: &Session, entity: Cid) -> Option<Cid> {
    let (begun, get) =
        (sim.now(), |replica: &Replica| intact(read::entity(&replica.store, replica.group, entity)));
    let version =
        strong(sim, session, entity, ReadScope::Entity(entity), get).await.map(|found| found.version);
    observe(sim, entity, begun, Observation::Version(version));
    version
}

/// The generation of an edge's target, as [`target_generation_at`] defines it. Waits while a transaction is deleting the node.
pub(crate) async fn generation(sim: &Sim, session: &Session, node: Cid, at: Timestamp) -> Generation {
    loop {
        let (begun, get) = (sim.now(), |replica: &Replica| {
            intact(target_generation_at(&replica.store, replica.group, node, at))
        });
        let generation = strong(sim, session, node, ReadScope::Lives(&[node]), get).await;
        if generation != UNDECIDED {
            if at == Timestamp::ZERO {
                observe(sim, node, begun, Observation::Generation(generation));
            }
            return generation;
        }
        sim.sleep(50).await;
    }
}

/// Reads after resolving the intents of committed transactions.
async fn strong<T>(
    sim: &Sim,
    session: &Session,
    entity: Cid,
    concern: ReadScope<'_>,
    get: impl FnOnce(&Replica) -> T,
) -> T {
    let partition = sim.with(|world| world.directory.partitions[&entity]);
    let index = read_index(sim, partition).await;
    let (mut index, holders) = sim.with(|world| {
        let replica = replica_at(world, partition, index);
        (replica.applied(), intact(replica.store.holders(replica.group, concern)))
    });
    for holder in holders {
        if let Some(Record::Committed { at, .. }) = locks::record(sim, holder).await {
            locks::resolve(sim, session, partition, holder.attempt, Some(at)).await;
        }
        index = read_index(sim, partition).await;
    }
    sim.with(|world| get(replica_at(world, partition, index)))
}

fn observe(sim: &Sim, entity: Cid, begun: u64, observation: Observation) {
    sim.with(|world| {
        world.situations.count(Situation::ReadAnswered);
        world.history.single_reads.push(SingleRead { entity, begun, ended: world.time, observation });
    });
}
