//! Ends the transactions of other coordinators, which may be dead. Each step is idempotent.

use kotoba_consensus::raft::GroupId;
use kotoba_error::ClusterError;
use kotoba_graph::transaction::Entry;
use kotoba_placement::PartitionId;
use kotoba_txn::{Attempt, Holder, Outcome, Timestamp};

use crate::reader::partition_of;

/// The logs of the partitions.
pub trait PartitionLogs {
    /// Commits an entry.
    fn propose(
        &self,
        partition: PartitionId,
        entry: &Entry,
    ) -> impl Future<Output = Result<Outcome, ClusterError>>;

    /// Repeats an entry that resolves intents, until its last page.
    fn resolve(
        &self,
        partition: PartitionId,
        entry: &Entry,
    ) -> impl Future<Output = Result<(), ClusterError>>;
}

/// Asks a transaction's primary to abort it, and resolves its intents in one partition as the primary has decided.
pub async fn abort(
    logs: &impl PartitionLogs,
    partition: PartitionId,
    Holder { attempt, primary }: Holder,
) -> Result<(), ClusterError> {
    // At the primary too: the abort has resolved only one page.
    if let Outcome::Decided(decision) = logs.propose(partition_of(primary)?, &Entry::Abort(attempt)).await? {
        logs.resolve(
            partition,
            &Entry::Finish { attempt, decision: decision.filter(|_| !mutant!(CommittedIntentRolledBack)) },
        )
        .await?;
    }
    Ok(())
}

/// Resolves all intents of a committed transaction, and only then deletes its record: an intent without one counts as aborted.
pub async fn complete(
    logs: &impl PartitionLogs,
    primary: PartitionId,
    attempt: Attempt,
    commit_ts: Timestamp,
    secondaries: &[GroupId],
) -> Result<(), ClusterError> {
    let finish = Entry::Finish { attempt, decision: Some(commit_ts) };
    for &secondary in secondaries {
        let resolved = logs.resolve(partition_of(secondary)?, &finish).await;
        if !mutant!(CleanupIgnoresResolveFailure) {
            resolved?;
        }
    }
    logs.resolve(primary, &Entry::Forget(attempt)).await
}
