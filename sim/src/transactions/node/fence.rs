//! A reader that fences a quiet graph, and from then on asks only the meta group's voters.

use kotoba_db_cluster::{
    raft::{Configuration, GroupMap, Index, ReplicaId},
    txn::{Fence, LogEnd, Timestamp},
};
use kotoba_isolation::projection::RoundAdmission;

use super::{admission, replication::replica_at, timestamps};
use crate::{
    check::Verdict,
    choice::Topic,
    transactions::{
        cluster::{group_of, intact},
        executor::Sim,
        faults,
        history::Kind,
        world::World,
    },
};

/// A fence that all leaders have accepted, and the admission index of its snapshot in each partition.
struct FencedSnapshot {
    fence: Fence,
    admitted: GroupMap<Index>,
}

/// Reads until the faults end. A read under a fence must miss no write that was committed when it began.
pub(crate) async fn read_repeatedly(sim: Sim) {
    let (mut since, mut snapshot) = (Timestamp::ZERO, None);
    while sim.with(|world| world.has_faults()) {
        sim.sleep(60).await;
        let Some(FencedSnapshot { fence, admitted }) = &snapshot else {
            snapshot = round(&sim, &mut since).await;
            continue;
        };
        let verdict = sim.with(|world| misses_no_write(world, since, admitted));
        match quorum_read(&sim, fence).await {
            true => sim.with(|world| world.require(verdict)),
            false => snapshot = None,
        }
    }
}

/// Fences all partitions, and advances `since` to a new timestamp. `None` if anything has changed, or a leader refuses.
async fn round(sim: &Sim, since: &mut Timestamp) -> Option<FencedSnapshot> {
    let voters = Configuration { voters: [0, 1, 2].map(ReplicaId).into(), ..Configuration::default() };
    let (last, committed) = sim.with(|world| world.oracle.last_and_committed());
    let fence = Fence::at(Index(last as u64), Index(committed as u64), &voters)?;
    let window = timestamps::allocate(sim).await;
    // A commit between the timestamp and the fence.
    let commits = sim.with(|world| world.history.commits());
    faults::hold(sim, 300, |world| world.history.commits() > commits && world.in_flight == 0).await;
    let previous = std::mem::replace(since, window.through);
    let mut round = RoundAdmission { admitted: GroupMap::default(), changed: Vec::new(), is_fenced: true };
    for partition in 0..sim.with(|world| world.partitions.len()) {
        faults::delay(sim).await;
        let is_accepted =
            sim.with(|world| world.partitions[partition].leader.read_tracker.fence(fence.index()));
        let index = admission::admit(sim, partition, window).await;
        let is_unchanged = sim.with(|world| {
            intact(replica_at(world, partition, index).store.is_unchanged(group_of(partition), previous))
        });
        round.is_fenced &= is_accepted;
        round.admitted.insert(group_of(partition), Index(index as u64));
        round.changed.extend((!is_unchanged).then(|| group_of(partition)));
    }
    round.is_fenced_snapshot().then_some(FencedSnapshot { fence, admitted: round.admitted })
}

/// Asks some of three voters: the leader, a follower that has the committed entries, and one that may lack them.
async fn quorum_read(sim: &Sim, fence: &Fence) -> bool {
    let (first, mut answers) = (sim.with(|world| world.choices.below(Topic::Stale, 3, 3)), Vec::new());
    for voter in (first..).take(fence.quorum()).map(|voter| voter % 3) {
        faults::delay(sim).await;
        let (last, committed) = sim.with(|world| world.oracle.last_and_committed());
        let last = [last, committed, committed.saturating_sub(1)][voter as usize];
        answers.push(LogEnd { replica: ReplicaId(voter), last: Index(last as u64) });
    }
    fence.stands(&answers)
}

fn misses_no_write(world: &World, snapshot: Timestamp, admitted: &GroupMap<Index>) -> Verdict {
    let transactions =
        world.history.operations.iter().filter(|operation| operation.kind == Kind::Transaction);
    let last = transactions.filter_map(|operation| operation.position).map(|position| position.0).max();
    ensure!(
        last < Some(snapshot),
        RealTime,
        "a fence stands at timestamp {snapshot}, after a commit at {last:?}"
    );
    for (partition, (state, (_, Index(admitted)))) in world.partitions.iter().zip(admitted.iter()).enumerate()
    {
        let written = state.last_write() as u64;
        ensure!(
            written <= *admitted,
            RealTime,
            "a fence stands at entry {admitted} of partition {partition}, which has committed a write at {written}"
        );
    }
    Ok(())
}
