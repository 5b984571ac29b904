//! Finds the log index from which a partition's replicas may serve a read.

use kotoba_db_cluster::txn::{LeaderWindow, Timestamp};

use crate::{
    choice::Topic,
    transactions::{executor::Sim, faults, history::Admission},
};

/// Admits a reader, without a heartbeat round if the oracle vouches for the leader, which may be a deposed one.
pub(super) async fn admit(sim: &Sim, partition: usize, window: LeaderWindow) -> usize {
    let timestamp = window.through;
    let vouched = sim.with(|world| {
        let is_route_stale =
            world.fault(Topic::Stale, 300) || world.time < world.partitions[partition].stale_route_until;
        let state = &mut world.partitions[partition];
        let leader = state.deposed.as_mut().filter(|_| is_route_stale).unwrap_or(&mut state.leader);
        if !leader.admits_readers() {
            return None;
        }
        let is_covered_by_window = leader.read_tracker.is_covered_by_window(timestamp, window)
            || mutant!(DeposedLeaderAdmitsReaders);
        leader.read_tracker.admit(timestamp);
        is_covered_by_window.then_some((leader.last, leader.term))
    });
    match vouched {
        Some((index, term)) => complete(sim, Admission { partition, timestamp, index }, term).await,
        None => admit_confirmed(sim, partition, timestamp).await,
    }
}

/// Admits a reader at a leader that confirms its leadership.
pub(super) async fn admit_confirmed(sim: &Sim, partition: usize, timestamp: Timestamp) -> usize {
    loop {
        let admitting = sim.until(|world| {
            let leader = &mut world.partitions[partition].leader;
            leader.admits_readers().then(|| {
                leader.read_tracker.admit(timestamp);
                (leader.last, leader.term)
            })
        });
        let (index, term) = admitting.await;
        if heartbeat_round(sim, partition, term).await {
            sim.with(|world| world.partitions[partition].leader.read_tracker.on_confirmed(timestamp));
            return complete(sim, Admission { partition, timestamp, index }, term).await;
        }
    }
}

/// Raft's read index: it covers every entry that was acknowledged before the call.
pub(super) async fn read_index(sim: &Sim, partition: usize) -> usize {
    loop {
        let asking = sim.until(|world| {
            let state = &world.partitions[partition];
            (state.committed() >= state.leader.first).then(|| (state.committed(), state.leader.term))
        });
        let (index, term) = asking.await;
        if heartbeat_round(sim, partition, term).await {
            return index;
        }
    }
}

async fn heartbeat_round(sim: &Sim, partition: usize, term: u64) -> bool {
    sim.sleep(0).await;
    sim.with(|world| world.partitions[partition].leader.term == term)
}

/// Waits until the admitted index is committed, or a later term has replaced it.
async fn complete(sim: &Sim, admission: Admission, term: u64) -> usize {
    faults::aim(sim, admission.partition);
    let committing = sim.until(|world| {
        let state = &world.partitions[admission.partition];
        let index = admission.index.min(state.committed());
        (index == admission.index || state.committed_term() > term).then_some(index)
    });
    let index = committing.await;
    sim.with(|world| world.history.admissions.push(Admission { index, ..admission }));
    index
}
