//! What a transaction reads: asked of the nodes that lead the partitions, again and again until nobody stands in the way.

use std::sync::Arc;

use tokio::time::{Instant, sleep};

use super::{
    Transaction, Transactions,
    activity::Activity,
    backoff,
    encounters::Encounters,
    looks::{AnswerMemory, Reading, Visit},
};
use crate::{
    error::ClusterError,
    graph::look::{Looked, Question, Until},
    placement::PartitionId,
    raft::{GroupMap, Index},
    txn::{Attempt, Timestamp},
    wire::errors,
};

/// Entities that are asked for by name in one question.
pub(super) const NAMED_MAX: usize = 512;

/// A question, and where in the partition it begins.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Ask {
    pub(super) partition: PartitionId,
    pub(super) question: Arc<Question>,
    pub(super) after: Option<Vec<u8>>,
    /// Where an earlier answer to it ended.
    pub(super) until: Option<Until>,
    pub(super) limit: u32,
}

impl Ask {
    /// From the beginning, as much as one answer holds.
    pub(super) fn new(partition: PartitionId, question: impl Into<Arc<Question>>) -> Self {
        Self { partition, question: question.into(), after: None, until: None, limit: u32::MAX }
    }
}

/// How a partition is read.
#[derive(Debug)]
pub(super) struct View<'a> {
    /// Whom the answers are charged to.
    pub(super) activity: &'a Arc<Activity>,
    pub(super) number: Timestamp,
    /// Who looks whether its reads still hold.
    pub(super) committing: Option<Attempt>,
    /// From which index on the partitions' states answer.
    pub(super) admitted: &'a mut GroupMap<Index>,
}

impl Transaction {
    /// Asks partitions, all at once, and remembers what they answered.
    pub(super) async fn ask(&mut self, asks: Vec<Ask>) -> Result<Vec<Looked>, ClusterError> {
        let view = View {
            activity: &self.activity,
            number: self.number,
            committing: None,
            admitted: &mut self.admitted,
        };
        let answers = self.shell.ask(&asks, view).await?;
        if self.is_read_only {
            return Ok(answers);
        }
        let recorded = |(_, answer): &(Ask, &Looked)| !mutant!(M245) || !answer.found.is_empty();
        self.reads.add(asks.into_iter().zip(&answers).filter(recorded).collect());
        answers.iter().flat_map(|answer| &answer.found).for_each(|found| self.changes.read(found));
        Ok(answers)
    }
}

/// A question on its way to an answer.
struct Pending {
    place: usize,
    encounters: Encounters,
}

impl Transactions {
    /// Asks partitions, all at once, until each has answered.
    pub(super) async fn ask(&self, asks: &[Ask], view: View<'_>) -> Result<Vec<Looked>, ClusterError> {
        let began = Instant::now();
        let mut until = began + self.coordinator.deadline;
        let mut answers: Vec<Option<Looked>> = asks.iter().map(|_| None).collect();
        let (encounters, mut reading) = (
            Encounters::new(view.committing),
            Reading { number: view.number, wants_blocks: view.committing.is_none(), calm: self.calm.get() },
        );
        let mut pending: Vec<_> =
            (0..asks.len()).map(|place| Pending { place, encounters: encounters.clone() }).collect();
        let (mut attempt, memory) = (0, AnswerMemory::new(view.activity));
        while !pending.is_empty() {
            let visits = pending.iter().map(|Pending { place, encounters }| {
                let ask = asks[*place].clone();
                let admitted = view.admitted.get(&ask.partition.group()).filter(|_| !encounters.looks_again);
                Visit {
                    ask,
                    admitted: admitted.copied().unwrap_or(Index::ZERO),
                    ignored: encounters.ignored.clone(),
                }
            });
            let looked = self.look_all(visits.collect(), reading, &memory, attempt).await;
            // A second look at a locked row must not be at a deposed leader.
            if !mutant!(M248) {
                reading.calm = None;
            }
            let mut failure = None;
            for (mut one, looked) in std::mem::take(&mut pending).into_iter().zip(looked) {
                let partition = asks[one.place].partition;
                if let Ok((index, _)) = looked {
                    // Another question to the partition must not undo a second look.
                    let admitted = view.admitted.get_or_insert_with(partition.group(), || index);
                    *admitted = index.max(*admitted);
                }
                match looked {
                    Ok((_, looked)) if looked.met.is_empty() => {
                        answers[one.place] = Some(looked);
                    }
                    Ok((_, looked)) => {
                        one.encounters.looks_again = false;
                        for holder in looked.met {
                            let (committing, number) = (view.committing, view.number);
                            let encounters = &mut one.encounters;
                            Box::pin(self.encounter(partition, holder, committing, number, encounters))
                                .await?;
                        }
                        // Waiting for a long commit is no failure.
                        until = self.deadline();
                        pending.push(one);
                    }
                    Err(error) if errors::is_passing(&error) && Instant::now() < until => {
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

    /// Asks one partition for what nothing hides.
    pub(super) async fn look_now(
        &self,
        partition: PartitionId,
        question: Question,
        until: Instant,
    ) -> Result<Looked, ClusterError> {
        let visit = Visit { ask: Ask::new(partition, question), admitted: Index::ZERO, ignored: Vec::new() };
        let reading = Reading { number: Timestamp::ZERO, wants_blocks: true, calm: None };
        let memory = AnswerMemory::new(&self.internal_activity());
        let began = Instant::now();
        for attempt in 0.. {
            match self.look_all(vec![visit.clone()], reading, &memory, attempt).await.pop() {
                Some(Ok((_, looked))) => return Ok(looked),
                Some(Err(error)) if !errors::is_passing(&error) || Instant::now() >= until => {
                    return Err(error);
                }
                Some(Err(_)) | None => sleep(backoff::polling(began.elapsed())).await,
            }
        }
        unreachable!("the attempts do not end")
    }
}
