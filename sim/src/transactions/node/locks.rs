//! Resolves the locks of other transactions, and cleans up after dead coordinators.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        mvcc::{Quota, ReadOp},
        transaction::Entry,
    },
    txn::{Attempt, Decision, Holder, Outcome, Record, Timestamp},
};

use super::{admission, propose, reader, replication::replica_at, session::Session};
use crate::{
    situations::Situation,
    transactions::{
        cluster::{intact, partition_of},
        executor::Sim,
        faults,
    },
};

/// Reads a transaction's record from its primary partition, linearizably.
pub(super) async fn record(sim: &Sim, holder: Holder) -> Option<Record> {
    faults::delay(sim).await;
    let primary = partition_of(holder.primary);
    let index = admission::read_index(sim, primary).await;
    let index = if mutant!(M202) { index.saturating_sub(3) } else { index };
    let request = reader::request(ReadOp::Record(holder.attempt), Timestamp::ZERO);
    sim.with(|world| intact(replica_at(world, primary, index).read(&request, Quota::UNLIMITED)).record)
}

/// Asks the primary to abort a transaction, and applies its decision to `partition`.
pub(super) async fn abort(sim: &Sim, session: &Session, partition: usize, holder: Holder) {
    let primary = partition_of(holder.primary);
    let outcome = propose::once(sim, session, primary, &Entry::Abort(holder.attempt)).await;
    sim.with(|world| world.situations.count(Situation::LocksRemoved));
    if let Outcome::Decided(decision) = outcome {
        resolve(sim, session, partition, holder.attempt, decision).await;
    }
}

pub(super) async fn resolve(
    sim: &Sim,
    session: &Session,
    partition: usize,
    attempt: Attempt,
    decision: Decision,
) {
    resolve_pages(sim, session, partition, &Entry::Finish { attempt, decision }).await;
}

async fn resolve_pages(sim: &Sim, session: &Session, partition: usize, entry: &Entry) {
    while propose::once(sim, session, partition, entry).await == Outcome::Unfinished {}
}

/// The leader's periodic cleanup of expired locks and records.
pub(super) async fn clean_up(sim: Sim, partition: usize) {
    let (session, mut first_seen) = (Session::new(&sim, &format!("cleanup {partition}")), BTreeMap::new());
    loop {
        sim.sleep(100).await;
        let (mut records, mut holders) = sim.with(|world| {
            let state = &world.partitions[partition];
            let replica = &state.replicas[state.leader.replica];
            intact(replica.store.left(replica.group))
        });
        let mut has_expired = |attempt| {
            sim.with(|world| world.has_expired(attempt, *first_seen.entry(attempt).or_insert(world.time)))
        };
        records.retain(|(attempt, _)| has_expired(*attempt));
        holders.retain(|holder| has_expired(holder.attempt));
        for (attempt, record) in records {
            let Record::Committed { at, others } = record else { continue };
            for other in others {
                resolve(&sim, &session, partition_of(other), attempt, Some(at)).await;
            }
            resolve_pages(&sim, &session, partition, &Entry::Forget(attempt)).await;
        }
        for holder in holders {
            abort(&sim, &session, partition, holder).await;
        }
    }
}
