//! A reader that fences a quiet graph, and from then on asks only the meta group's voters.

use std::cell::Cell;

use kotoba_db_cluster::{
    raft::{Configuration, GroupMap, Index, ReplicaId},
    txn::{Fence, LeaderWindow, LogEnd, Timestamp},
};
use kotoba_isolation::projection::{
    RoundAdmission,
    fence::{self, FenceLeader, FenceReader, FencedRound},
};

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

/// Reads until the faults end. A read under a fence must miss no write that was committed when it began.
pub(crate) async fn read_repeatedly(sim: Sim) {
    let (mut since, mut snapshot) = (Timestamp::ZERO, None);
    while sim.with(|world| world.has_faults()) {
        sim.sleep(60).await;
        let Some(FencedRound { fence: Some((fence, ())), admission, .. }) = &snapshot else {
            snapshot = fence::begin_round(&Reader { sim: &sim, window: Cell::default() }, since).await;
            since = snapshot.as_ref().map_or(since, |round| round.timestamp);
            continue;
        };
        let verdict = sim.with(|world| misses_no_write(world, since, &admission.admitted));
        match quorum_read(&sim, fence).await {
            true => sim.with(|world| world.require(verdict)),
            false => snapshot = None,
        }
    }
}

struct Reader<'a> {
    sim: &'a Sim,
    window: Cell<Option<LeaderWindow>>,
}

impl FenceReader for Reader<'_> {
    type Voters = ();

    async fn create(&self) -> Option<(Fence, ())> {
        let voters = Configuration { voters: [0, 1, 2].map(ReplicaId).into(), ..Configuration::default() };
        let (last, committed) = self.sim.with(|world| world.oracle.last_and_committed());
        Some((Fence::at(Index(last as u64), Index(committed as u64), &voters)?, ()))
    }

    async fn timestamp(&self) -> Option<Timestamp> {
        let window = timestamps::allocate(self.sim).await;
        self.window.set(Some(window));
        // A commit between the timestamp and the fence.
        let commits = self.sim.with(|world| world.history.commits());
        faults::hold(self.sim, 300, |world| world.history.commits() > commits && world.in_flight == 0).await;
        Some(window.through)
    }

    async fn admit(&self, _: Timestamp, since: Timestamp, fence: Index) -> RoundAdmission {
        let (sim, window) = (self.sim, self.window.get().expect("the timestamp comes first"));
        let mut round =
            RoundAdmission { admitted: GroupMap::default(), changed: Vec::new(), is_fenced: true };
        for partition in 0..sim.with(|world| world.partitions.len()) {
            faults::delay(sim).await;
            let (index, is_fenced) = fence::admit(&Leader { sim, partition, window }, Some(fence)).await;
            let is_unchanged = sim.with(|world| {
                intact(replica_at(world, partition, index).store.is_unchanged(group_of(partition), since))
            });
            round.is_fenced &= is_fenced;
            round.admitted.insert(group_of(partition), Index(index as u64));
            round.changed.extend((!is_unchanged).then(|| group_of(partition)));
        }
        round
    }
}

struct Leader<'a> {
    sim: &'a Sim,
    partition: usize,
    window: LeaderWindow,
}

impl FenceLeader for Leader<'_> {
    type Admission = usize;

    async fn accept(&self, fence: Index) -> bool {
        self.sim.with(|world| world.partitions[self.partition].leader.read_tracker.fence(fence))
    }

    async fn admit(&self) -> usize {
        admission::admit(self.sim, self.partition, self.window).await
    }

    fn is_sealed(&self) -> bool {
        false
    }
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
