//! A transaction's read requests: sent to the partitions' leaders, and retried until no lock blocks them.

use std::sync::Arc;

use kotoba_consensus::{
    placement::PartitionId,
    raft::{GroupMap, Index},
};
use kotoba_graph::mvcc::{ReadOp, ReadResponse, Until};
use kotoba_rpc::{error::ClusterError, wire::errors};
use kotoba_txn::{Attempt, Timestamp};
use tokio::time::{Instant, sleep};

use super::transport::{AdmittedRead, ReadOptions, Replicas, ResponseMemory};
use crate::{
    Transaction, TransactionManager, backoff, locks::resolver::LockResolutions,
    supervision::activity::Activity,
};

/// Entities that one request reads by identity.
pub(crate) const NAMED_MAX: usize = 512;

/// A read request to one partition, with its resume point.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PartitionRead {
    pub(crate) partition: PartitionId,
    pub(crate) question: Arc<ReadOp>,
    pub(crate) after: Option<Vec<u8>>,
    /// Where an earlier response to this request ended.
    pub(crate) until: Option<Until>,
    pub(crate) limit: u32,
}

impl PartitionRead {
    /// A request from the beginning, for as much as one response holds.
    pub(crate) fn new(partition: PartitionId, question: impl Into<Arc<ReadOp>>) -> Self {
        Self { partition, question: question.into(), after: None, until: None, limit: u32::MAX }
    }
}

/// Whether entities come with their blocks, which hold their labels and properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blocks {
    Wanted,
    Unread,
}

impl Blocks {
    pub(crate) const fn unless(is_unread: bool) -> Self {
        if is_unread { Self::Unread } else { Self::Wanted }
    }
}

/// How a partition is read.
#[derive(Debug)]
pub(crate) struct View<'a> {
    /// The activity that the responses are charged to.
    pub(crate) activity: &'a Arc<Activity>,
    pub(crate) timestamp: Timestamp,
    /// The committing transaction, if the read validates its read set.
    pub(crate) committing: Option<Attempt>,
    /// Each partition's admission index: a replica that has applied it can serve the reads.
    pub(crate) admitted: &'a mut GroupMap<Index>,
}

impl Transaction {
    /// Reads partitions in parallel, and records the reads in the read set.
    pub(crate) async fn ask(
        &mut self,
        requests: Vec<PartitionRead>,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        self.ask_for(requests, Blocks::Wanted).await
    }

    /// Like [`Self::ask`]. A transaction that may write always gets the blocks.
    pub(crate) async fn ask_for(
        &mut self,
        requests: Vec<PartitionRead>,
        blocks: Blocks,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        let blocks = if self.is_read_only() { blocks } else { Blocks::Wanted };
        let answers = Arc::clone(&self.manager).ask_for(&requests, self.view(), blocks).await?;
        self.note_ids(&answers);
        if self.is_read_only() {
            return Ok(answers);
        }
        let recorded =
            |(_, answer): &(PartitionRead, &ReadResponse)| !mutant!(M245) || !answer.found.is_empty();
        self.reads.add(requests.into_iter().zip(&answers).filter(recorded).collect());
        answers.iter().flat_map(|answer| &answer.found).for_each(|found| self.write_set.read(found));
        Ok(answers)
    }

    /// The transaction's snapshot.
    pub(super) fn view(&mut self) -> View<'_> {
        View {
            activity: &self.activity,
            timestamp: self.timestamp,
            committing: None,
            admitted: &mut self.admitted,
        }
    }
}

/// A read request that has no result yet.
struct Pending {
    place: usize,
    resolutions: LockResolutions,
}

impl TransactionManager {
    /// Reads partitions in parallel, and retries until each has returned a result.
    pub(crate) async fn ask(
        &self,
        requests: &[PartitionRead],
        view: View<'_>,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        let blocks = Blocks::unless(view.committing.is_some());
        self.ask_for(requests, view, blocks).await
    }

    pub(super) async fn ask_for(
        &self,
        requests: &[PartitionRead],
        view: View<'_>,
        blocks: Blocks,
    ) -> Result<Vec<ReadResponse>, ClusterError> {
        let began = Instant::now();
        let mut until = began + self.router.deadline;
        let mut answers: Vec<Option<ReadResponse>> = requests.iter().map(|_| None).collect();
        let (resolutions, mut reading) = (
            LockResolutions::new(view.committing),
            ReadOptions {
                timestamp: view.timestamp,
                wants_blocks: blocks == Blocks::Wanted,
                window: self.window.get(),
                replicas: Replicas::Any,
            },
        );
        let mut pending: Vec<_> =
            (0..requests.len()).map(|place| Pending { place, resolutions: resolutions.clone() }).collect();
        let (mut attempt, memory) = (0, ResponseMemory::new(view.activity));
        while !pending.is_empty() {
            let visits = pending.iter().map(|Pending { place, resolutions }| {
                let ask = requests[*place].clone();
                let admitted = view.admitted.get(&ask.partition.group()).filter(|_| !resolutions.looks_again);
                AdmittedRead {
                    ask,
                    admitted: admitted.copied().unwrap_or(Index::ZERO),
                    ignored: resolutions.ignored.clone(),
                }
            });
            let looked = self.read_all(visits.collect(), reading, &memory, attempt).await;
            // A deposed leader must not serve the reread of a locked row.
            if !mutant!(M248) {
                reading.window = None;
            }
            // Only the leader is sure to have applied the resolution of a lock.
            reading.replicas = Replicas::Leader;
            let mut failure = None;
            for (mut one, looked) in std::mem::take(&mut pending).into_iter().zip(looked) {
                let partition = requests[one.place].partition;
                if let Ok((index, _)) = looked {
                    // Another request to the partition must not lower the admission index of a reread.
                    let admitted = view.admitted.get_or_insert_with(partition.group(), || index);
                    *admitted = index.max(*admitted);
                }
                match looked {
                    Ok((_, looked)) if looked.met.is_empty() => {
                        answers[one.place] = Some(looked);
                    }
                    Ok((_, looked)) => {
                        one.resolutions.looks_again = false;
                        for holder in looked.met {
                            let (committing, timestamp) = (view.committing, view.timestamp);
                            let resolutions = &mut one.resolutions;
                            Box::pin(self.resolve_lock(
                                partition,
                                holder,
                                committing,
                                timestamp,
                                resolutions,
                            ))
                            .await?;
                        }
                        // Waiting for a long commit is no failure.
                        until = self.deadline();
                        pending.push(one);
                    }
                    Err(error) if errors::is_transient(&error) && Instant::now() < until => {
                        failure = Some(error);
                        pending.push(one);
                    }
                    Err(error) => return Err(error),
                }
            }
            if failure.is_some() {
                attempt += 1;
                sleep(backoff::polling(began.elapsed())).await;
            }
        }
        Ok(answers.into_iter().flatten().collect())
    }

    /// Reads one partition linearizably, for data that no intent hides.
    pub(crate) async fn read_latest(
        &self,
        partition: PartitionId,
        question: ReadOp,
        until: Instant,
    ) -> Result<ReadResponse, ClusterError> {
        let visit = AdmittedRead {
            ask: PartitionRead::new(partition, question),
            admitted: Index::ZERO,
            ignored: Vec::new(),
        };
        let reading = ReadOptions {
            timestamp: Timestamp::ZERO,
            wants_blocks: true,
            window: None,
            replicas: Replicas::Leader,
        };
        let memory = ResponseMemory::new(&self.internal_activity());
        let began = Instant::now();
        for attempt in 0.. {
            match self.read_all(vec![visit.clone()], reading, &memory, attempt).await.pop() {
                Some(Ok((_, looked))) => return Ok(looked),
                Some(Err(error)) if !errors::is_transient(&error) || Instant::now() >= until => {
                    return Err(error);
                }
                Some(Err(_)) | None => sleep(backoff::polling(began.elapsed())).await,
            }
        }
        unreachable!("the attempts do not end")
    }
}
