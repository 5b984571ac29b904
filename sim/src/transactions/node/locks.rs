//! Resolves the locks of other transactions, and cleans up after dead coordinators.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        mvcc::{Quota, ReadOp},
        transaction::Entry,
    },
    placement::PartitionId,
    txn::{Attempt, Decision, Holder, Outcome, Record, Timestamp},
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_isolation::recovery::{self, PartitionLogs};

use super::{admission, propose, reader, replication::replica_at, session::Session};
use crate::{
    choice::Topic,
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
    let index = if mutant!(StaleReplicaServesRecord) { index.saturating_sub(3) } else { index };
    let request = reader::request(ReadOp::Record(holder.attempt), Timestamp::ZERO);
    sim.with(|world| intact(replica_at(world, primary, index).read(&request, Quota::UNLIMITED)).record)
}

/// Resolves a transaction's intents in a partition.
pub(super) async fn resolve(
    sim: &Sim,
    session: &Session,
    partition: usize,
    attempt: Attempt,
    decision: Decision,
) {
    let finish = Entry::Finish { attempt, decision };
    Proposer { sim, session }
        .resolve(PartitionId(partition as u32), &finish)
        .await
        .expect("no proposal fails");
}

/// Proposes in a session, and never gives up.
pub(super) struct Proposer<'a> {
    pub(super) sim: &'a Sim,
    pub(super) session: &'a Session,
}

impl PartitionLogs for Proposer<'_> {
    async fn propose(&self, partition: PartitionId, entry: &Entry) -> Result<Outcome, ClusterError> {
        let outcome = propose::once(self.sim, self.session, partition.0 as usize, entry).await;
        if let Entry::Abort(_) = entry {
            self.sim.with(|world| world.situations.count(Situation::LocksRemoved));
        }
        Ok(outcome)
    }

    async fn resolve(&self, partition: PartitionId, entry: &Entry) -> Result<(), ClusterError> {
        while self.propose(partition, entry).await? == Outcome::Unfinished {}
        Ok(())
    }
}

/// Like [`Proposer`], but among faults a proposal may miss its deadline, before or after it took effect.
struct CleanupProposer<'a>(Proposer<'a>);

impl CleanupProposer<'_> {
    async fn or_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, ClusterError> {
        let happens = |permille| {
            self.0.sim.with(|world| world.has_faults() && world.choices.chance(Topic::Message, 1, permille))
        };
        if !happens(self.0.sim.with(|world| world.profile.failed_cleanups)) {
            return work.await;
        }
        if happens(300) {
            work.await?;
        }
        Err(ClusterError::new(ErrorCode::UnknownOutcome, "the proposal missed its deadline"))
    }
}

impl PartitionLogs for CleanupProposer<'_> {
    async fn propose(&self, partition: PartitionId, entry: &Entry) -> Result<Outcome, ClusterError> {
        self.or_timeout(self.0.propose(partition, entry)).await
    }

    async fn resolve(&self, partition: PartitionId, entry: &Entry) -> Result<(), ClusterError> {
        self.or_timeout(self.0.resolve(partition, entry)).await
    }
}

/// The leader's periodic cleanup of expired locks and records. The next round repeats what fails.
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
        let (logs, partition) =
            (&CleanupProposer(Proposer { sim: &sim, session: &session }), PartitionId(partition as u32));
        for (attempt, record) in records {
            let Record::Committed { at, others } = record else { continue };
            _ = recovery::complete(logs, partition, attempt, at, &others).await;
        }
        for holder in holders {
            _ = recovery::abort(logs, partition, holder).await;
        }
    }
}
