//! Read requests to partitions, repeated until no lock blocks them.

use std::{sync::Arc, time::Duration};

use kotoba_base::hashed::HashMap;
use kotoba_consensus::raft::{GroupId, GroupMap, Index};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::{ReadOp, ReadResponse, Until};
use kotoba_placement::PartitionId;
use kotoba_txn::{
    Attempt, Decision, Holder, LeaderWindow, LockAction, LockResolver, Reader, Record, Timestamp,
};

use crate::{Supervisor, errors::conflict};

/// Entities that one request reads by identity.
pub const NAMED_MAX: usize = 512;

/// How often a request leaves an intent to its coordinator, which resolves those of all partitions at once.
const DEFERRALS_MAX: u8 = 2;

/// A read request to one partition, with its resume point.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionRead {
    pub partition: PartitionId,
    pub read_op: Arc<ReadOp>,
    pub after: Option<Vec<u8>>,
    /// Where an earlier response to this request ended.
    pub until: Option<Until>,
    pub limit: u32,
}

impl PartitionRead {
    /// A request from the beginning, for as much as one response holds.
    pub fn new(partition: PartitionId, read_op: impl Into<Arc<ReadOp>>) -> Self {
        Self { partition, read_op: read_op.into(), after: None, until: None, limit: u32::MAX }
    }
}

/// Whether entities come with their blocks, which hold their labels and properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocks {
    Wanted,
    Unread,
}

impl Blocks {
    pub const fn unless(is_unread: bool) -> Self {
        if is_unread { Self::Unread } else { Self::Wanted }
    }
}

/// How a partition is read.
#[derive(Debug)]
pub struct View<'a> {
    /// What the responses are charged to.
    pub supervisor: &'a dyn Supervisor,
    pub timestamp: Timestamp,
    /// The committing transaction, if the read validates its read set.
    pub committing: Option<Attempt>,
    /// Each partition's admission index: a replica that has applied it can serve the reads.
    pub admitted: &'a mut GroupMap<Index>,
}

/// The options that all reads of a batch share.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    pub timestamp: Timestamp,
    /// Validation only compares versions, and needs no blocks.
    pub wants_blocks: bool,
    /// `None` for a linearizable read, which must see all that was acknowledged so far, not only what is below the timestamp.
    pub window: Option<LeaderWindow>,
    pub replicas: Replicas,
    /// The seal of a drop does not refuse the reader.
    pub reads_dropped: bool,
}

/// Which replicas may serve a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    Leader,
    /// Also this node's follower or learner, once it has applied the reader's admission index.
    Any,
}

/// A read request, with the reader's admission index and the transactions that it ignores.
#[derive(Clone, Debug, PartialEq)]
pub struct AdmittedRead {
    pub ask: PartitionRead,
    /// The admission index. 0: the reader is not admitted yet.
    pub admitted: Index,
    pub ignored: Vec<Attempt>,
}

/// A read response, with the admission index from which on a replica returns it.
pub type Answer = Result<(Index, ReadResponse), ClusterError>;

/// Carries the messages of one call of [`read`].
pub trait Transport {
    /// The time since that call began.
    fn elapsed(&self) -> Duration;

    /// How long requests may keep failing.
    fn timeout(&self) -> Duration;

    /// The node's stable-leader window.
    fn window(&self) -> Option<LeaderWindow>;

    /// Whether a transaction's locks have expired, so long after their last renewal was seen.
    fn has_expired(&self, holder: Attempt, waited: Duration) -> bool;

    /// Serves each read once, and admits the reader where it is not admitted yet. `failures` counts the rounds that had one.
    fn serve(
        &self,
        reads: Vec<AdmittedRead>,
        options: ReadOptions,
        failures: u32,
    ) -> impl Future<Output = Vec<Answer>>;

    /// Reads a transaction's record from its primary, linearizably.
    fn record(&self, holder: Holder) -> impl Future<Output = Result<Option<Record>, ClusterError>>;

    /// Resolves a transaction's intents in a partition.
    fn finish(
        &self,
        partition: PartitionId,
        holder: Attempt,
        decision: Decision,
    ) -> impl Future<Output = Result<(), ClusterError>>;

    /// Asks a transaction's primary to abort it, and resolves its intents as that has decided.
    fn abort(&self, partition: PartitionId, holder: Holder)
    -> impl Future<Output = Result<(), ClusterError>>;

    /// The pause before a retry.
    fn pause(&self) -> impl Future<Output = ()>;
}

/// A request that has no result yet, and the lock holders that have blocked it.
#[derive(Default)]
struct PendingRead {
    place: usize,
    /// Each holder's resolver, with the start of its lock timeout.
    resolvers: HashMap<Attempt, (LockResolver, Duration)>,
    /// Transactions whose intents the reader ignores.
    ignored: Vec<Attempt>,
    /// The rows have to be reread linearizably.
    rereads: bool,
    deferrals: u8,
}

/// Reads partitions in parallel, and retries until each has returned a result.
pub async fn read(
    transport: &impl Transport,
    requests: &[PartitionRead],
    view: View<'_>,
    blocks: Blocks,
) -> Result<Vec<ReadResponse>, ClusterError> {
    let mut responses: Vec<Option<ReadResponse>> = requests.iter().map(|_| None).collect();
    let mut options = ReadOptions {
        timestamp: view.timestamp,
        wants_blocks: blocks == Blocks::Wanted,
        window: transport.window(),
        replicas: Replicas::Any,
        reads_dropped: false,
    };
    let new =
        |place| PendingRead { place, ignored: Vec::from_iter(view.committing), ..PendingRead::default() };
    let (mut pending, mut failures, mut until) =
        (Vec::from_iter((0..requests.len()).map(new)), 0, transport.timeout());
    while !pending.is_empty() {
        let reads = pending.iter().map(|PendingRead { place, ignored, rereads, .. }| {
            let ask = requests[*place].clone();
            let admitted = view.admitted.get(&ask.partition.group()).filter(|_| !rereads);
            AdmittedRead { ask, admitted: admitted.copied().unwrap_or(Index::ZERO), ignored: ignored.clone() }
        });
        let answers = transport.serve(reads.collect(), options, failures).await;
        // A deposed leader must not serve the reread of a locked row.
        if !mutant!(RereadSkipsLeadershipCheck) {
            options.window = None;
        }
        // Only the leader is sure to have applied the resolution of a lock.
        options.replicas = Replicas::Leader;
        let (mut has_failed, mut awaited) = (false, Vec::new());
        for (mut read, answer) in std::mem::take(&mut pending).into_iter().zip(answers) {
            let partition = requests[read.place].partition;
            if let Ok((index, _)) = answer {
                // Another request to the partition must not lower the admission index of a reread.
                let admitted = view.admitted.get_or_insert_with(partition.group(), || index);
                *admitted = index.max(*admitted);
            }
            match answer {
                Ok((_, response)) if response.met.is_empty() => responses[read.place] = Some(response),
                Ok((_, response)) => {
                    read.rereads = false;
                    for holder in response.met {
                        // Another request has just waited for this holder, so the intent is probably gone by now.
                        if awaited.contains(&holder) && read.deferrals < DEFERRALS_MAX {
                            read.deferrals += 1;
                        } else if Box::pin(read.resolve_lock(transport, partition, holder, &view)).await? {
                            awaited.push(holder);
                        }
                    }
                    // Waiting for a long commit does not count as a failure.
                    until = transport.elapsed() + transport.timeout();
                    pending.push(read);
                }
                // A sealed partition: the transaction has to begin again.
                Err(error) if error.code() == ErrorCode::Conflict => return Err(error),
                Err(error) if error.is_transient() && transport.elapsed() < until => {
                    has_failed = true;
                    pending.push(read);
                }
                Err(error) => return Err(error),
            }
        }
        if has_failed {
            failures += 1;
            transport.pause().await;
        }
    }
    Ok(responses.into_iter().flatten().collect())
}

impl PendingRead {
    /// Returns whether the reader has waited for the holder's decision or its resolution.
    async fn resolve_lock(
        &mut self,
        transport: &impl Transport,
        partition: PartitionId,
        holder: Holder,
        view: &View<'_>,
    ) -> Result<bool, ClusterError> {
        let record = transport.record(holder).await?;
        let (resolver, since) = self.resolvers.entry(holder.attempt).or_default();
        if resolver.is_renewed(record.as_ref()) {
            *since = transport.elapsed();
        }
        let reader = match view.committing {
            Some(own) => Reader::Committing(own),
            None => Reader::Query {
                is_lock_expired: transport
                    .has_expired(holder.attempt, transport.elapsed().saturating_sub(*since)),
            },
        };
        match resolver.judge(holder, record.as_ref(), reader) {
            LockAction::Committed(at) if at < view.timestamp => {
                return transport.finish(partition, holder.attempt, Some(at)).await.map(|()| true);
            }
            LockAction::Ignore | LockAction::Committed(_) => self.ignored.push(holder.attempt),
            LockAction::Reread => self.rereads = true,
            LockAction::Wait => {
                transport.pause().await;
                return Ok(true);
            }
            LockAction::Remove => transport.abort(partition, holder).await?,
            LockAction::AbortReader => return Err(conflict()),
        }
        Ok(false)
    }
}

/// The partition of a group.
pub fn partition_of(group: GroupId) -> Result<PartitionId, ClusterError> {
    PartitionId::of_group(group).ok_or_else(|| {
        ClusterError::new(
            ErrorCode::Internal,
            format!("{group} is no partition, but named as the primary of a transaction"),
        )
    })
}
