//! Drives lock resolution for readers that meet other transactions' intents.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::try_join_all;
use kotoba_base::hashed::HashMap;
use kotoba_consensus::{
    placement::PartitionId,
    raft::{GroupId, PeerId},
};
use kotoba_graph::{mvcc::ReadOp, transaction::Entry};
use kotoba_node::probe::Step;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Attempt, Holder, LockAction, LockResolver, Outcome, Reader, Record, Timestamp};
use tokio::time::{Instant, sleep};

use crate::{LOCK_TIMEOUT_MS, TransactionManager, backoff, conflict};

/// How long the locks of a silent coordinator are respected.
const ORPHAN_TIMEOUT: Duration = Duration::from_millis(250);
/// The bits of a coordinator's id that name its node. Earlier versions fill them at random, which at worst aborts a slow commit.
const PEER_MASK: u64 = 0xFFFF;

/// How long the locks of a live coordinator are respected after their last renewal.
pub(crate) fn lock_timeout() -> Duration {
    Duration::from_millis(bound!(LOCK_TIMEOUT_MS, 250))
}

pub(crate) fn coordinator_id(peer: PeerId, random: u64) -> u64 {
    random & !PEER_MASK | peer.0 & PEER_MASK
}

/// The lock holders that one read request has met.
#[derive(Clone, Debug)]
pub(crate) struct LockResolutions {
    begun: Instant,
    /// Each holder's resolver, with the start of its lock timeout.
    of: HashMap<Attempt, (LockResolver, Instant)>,
    /// Transactions whose intents the reader ignores.
    pub(crate) ignored: Vec<Attempt>,
    /// The rows have to be reread linearizably.
    pub(crate) looks_again: bool,
}

impl LockResolutions {
    pub(crate) fn new(reader: Option<Attempt>) -> Self {
        let (of, ignored) = (HashMap::default(), reader.into_iter().collect());
        Self { begun: Instant::now(), of, ignored, looks_again: false }
    }
}

impl TransactionManager {
    /// How long a transaction may keep rows locked before others abort it.
    pub(crate) fn lock_timeout(&self, attempt: Attempt) -> Duration {
        let is_coordinator =
            |peer: &PeerId| coordinator_id(*peer, attempt.coordinator) == attempt.coordinator;
        let is_orphan = self.router.handle.shared.health.borrow().silent.iter().any(is_coordinator);
        if is_orphan { ORPHAN_TIMEOUT } else { lock_timeout() }
    }

    /// Resolves a lock that a read has met in a partition. The caller then repeats the read.
    pub(crate) async fn resolve_lock(
        &self,
        partition: PartitionId,
        holder: Holder,
        committing: Option<Attempt>,
        timestamp: Timestamp,
        resolutions: &mut LockResolutions,
    ) -> Result<(), ClusterError> {
        let until = Instant::now() + self.router.deadline;
        let record = self.record(holder, until).await?;
        let (resolver, since) =
            resolutions.of.entry(holder.attempt).or_insert((LockResolver::default(), resolutions.begun));
        if resolver.is_renewed(record.as_ref()) {
            *since = Instant::now();
        }
        let reader = match committing {
            Some(own) => Reader::Committing(own),
            None => Reader::Query { is_impatient: since.elapsed() > self.lock_timeout(holder.attempt) },
        };
        let verdict = resolver.judge(holder, record.as_ref(), reader);
        kotoba_runtime::debug!(%partition, ?holder, ?reader, ?verdict, "a read met an intent");
        match verdict {
            LockAction::Ignore => resolutions.ignored.push(holder.attempt),
            LockAction::Committed(at) if at >= timestamp => resolutions.ignored.push(holder.attempt),
            LockAction::Committed(at) => self.finish(partition, holder.attempt, Some(at), until).await?,
            LockAction::LookAgain => resolutions.looks_again = true,
            LockAction::Wait => sleep(backoff::polling(resolutions.begun.elapsed())).await,
            LockAction::Remove => self.remove(partition, holder, until).await?,
            LockAction::GiveUp => return Err(conflict()),
        }
        Ok(())
    }

    /// For a read without a timestamp: resolves the intents of committed transactions. Undecided ones stay invisible.
    pub(crate) async fn finish_committed(
        &self,
        partition: PartitionId,
        holders: BTreeSet<Holder>,
    ) -> Result<(), ClusterError> {
        let until = self.deadline();
        let finishing = holders.into_iter().map(|holder| async move {
            match self.record(holder, until).await? {
                Some(Record::Committed { at, .. }) => {
                    self.finish(partition, holder.attempt, Some(at), until).await
                }
                Some(Record::Undecided | Record::Renewed { .. }) | None => Ok(()),
            }
        });
        try_join_all(finishing).await.map(drop)
    }

    /// Reads a transaction's record from its primary.
    pub(crate) async fn record(
        &self,
        holder: Holder,
        until: Instant,
    ) -> Result<Option<Record>, ClusterError> {
        let primary = partition_of(holder.primary)?;
        let looked = Step::LockResolution
            .run(holder.primary, self.read_latest(primary, ReadOp::Record(holder.attempt), until))
            .await?;
        Ok(looked.record)
    }

    /// Asks a transaction's primary to abort it, and resolves its intents in this partition as the primary has decided.
    pub(crate) async fn remove(
        &self,
        partition: PartitionId,
        holder: Holder,
        until: Instant,
    ) -> Result<(), ClusterError> {
        let primary = partition_of(holder.primary)?;
        let outcome =
            self.propose_once(primary, &Entry::Abort(holder.attempt), until).await.map_err(of_another)?;
        // At the primary too: the abort has resolved only one page.
        if let Outcome::Decided(decision) = outcome {
            self.finish(partition, holder.attempt, decision.filter(|_| !mutant!(M253)), until).await?;
        }
        Ok(())
    }

    /// Resolves a transaction's intents in a partition as its primary has decided.
    pub(crate) async fn finish(
        &self,
        partition: PartitionId,
        attempt: Attempt,
        decision: Option<Timestamp>,
        until: Instant,
    ) -> Result<(), ClusterError> {
        self.cleanup_schedule.on_intent_met();
        self.resolve(partition, &Entry::Finish { attempt, decision }, until).await.map_err(of_another)
    }

    /// Repeats an entry that resolves intents, until its last page.
    pub(crate) async fn resolve(
        &self,
        partition: PartitionId,
        entry: &Entry,
        until: Instant,
    ) -> Result<(), ClusterError> {
        match self.propose_once(partition, entry, until).await? {
            Outcome::Unfinished => self.resolve_many(partition, entry).await,
            _ => Ok(()),
        }
    }

    /// Like [`Self::resolve`], for a transaction that is known to be large. Pages take turns, and each has its own deadline.
    pub(crate) async fn resolve_many(
        &self,
        partition: PartitionId,
        entry: &Entry,
    ) -> Result<(), ClusterError> {
        loop {
            let _permit = self.page_permits.acquire().await;
            if self.propose_once(partition, entry, self.large_step_deadline()).await? != Outcome::Unfinished {
                return Ok(());
            }
        }
    }
}

/// An unknown outcome of resolving another transaction must not put the caller's own outcome in doubt.
fn of_another(error: ClusterError) -> ClusterError {
    match error.code() {
        ErrorCode::UnknownOutcome => ClusterError::new(ErrorCode::Unavailable, error.what()),
        _ => error,
    }
}

/// The partition of a group.
pub(crate) fn partition_of(group: GroupId) -> Result<PartitionId, ClusterError> {
    PartitionId::of_group(group).ok_or_else(|| {
        ClusterError::new(
            ErrorCode::Internal,
            format!("{group} is no partition, but named as the primary of a transaction"),
        )
    })
}
