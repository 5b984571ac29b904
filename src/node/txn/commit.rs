//! Committing: does what the coordinator of a transaction wants, until nothing of it is left.

use std::{collections::BTreeMap, pin::pin, sync::Arc};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{sync::oneshot, time::Instant};

use super::{
    Transaction, Transactions, conflict,
    drain::WorkGuard,
    encounters::partition_of,
    enter::in_session,
    graph::failure,
    reads::Asked,
    reservation::{LARGE_ENCODED_BYTES, Purpose, Reservation},
};
use crate::{
    error::{ClusterError, Effect, ErrorCode, of_statement},
    graph::{
        Cid,
        guard::Terms,
        transaction::{Seen, Write},
    },
    limits::TRANSACTION_BYTES_MAX,
    node::probe::{self, Event, Step},
    placement::PartitionId,
    query::{Error, Failure, Monitor as _},
    raft::GroupId,
    txn::{Coordinator, Decision, Entry, Output, Plan, Reach, Request},
};

/// What the transaction has come to.
type Answer = oneshot::Sender<Result<Decision, ClusterError>>;

/// Why a transaction did not commit.
#[derive(Debug)]
pub(super) enum CommitError {
    /// It was refused before the commit began.
    Refused(Failure),
    Cluster(ClusterError),
}

impl From<Failure> for CommitError {
    fn from(failure: Failure) -> Self {
        Self::Refused(failure)
    }
}

impl From<ClusterError> for CommitError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

impl From<CommitError> for Failure {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(failure) => failure,
            CommitError::Cluster(error) => failure(error),
        }
    }
}

impl From<CommitError> for Error {
    fn from(error: CommitError) -> Self {
        Failure::from(error).into()
    }
}

impl From<CommitError> for ClusterError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused(failure) => of_statement(failure.code, &failure.message),
            CommitError::Cluster(error) => error,
        }
    }
}

/// A write set that is checked and encoded.
struct Prepared {
    writes: BTreeMap<PartitionId, Vec<Write>>,
    terms: Terms,
    _memory: Reservation,
}

impl Transaction {
    /// Makes all changes, or none.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] where another transaction was in the way: nothing has changed, and it can be run again. See
    /// [`ClusterError`] for others.
    pub(super) async fn commit(mut self) -> Result<(), CommitError> {
        let activity = Arc::clone(&self.activity);
        let Some(prepared) = activity.within(pin!(self.prepare())).await? else { return Ok(()) };
        // Counted before it is past aborting, so that a drain either aborts it or waits for it.
        let _work = self.shell.drain.guard();
        activity.begin_commit()?;
        let committed = self.commit_writes(prepared.writes, prepared.terms).await;
        if committed.as_ref().is_err_and(|error| error.code() == ErrorCode::Conflict) {
            activity.reopen();
        }
        Ok(committed?)
    }

    /// Commits one batch of a statement, which can still be aborted.
    pub(super) async fn commit_as_batch(mut self) -> Result<(), CommitError> {
        let Some(prepared) = self.prepare().await? else { return Ok(()) };
        Ok(self.commit_writes(prepared.writes, prepared.terms).await?)
    }

    /// The part of a commit that has no effect yet. `None`: there is nothing to write.
    async fn prepare(&mut self) -> Result<Option<Prepared>, CommitError> {
        if let Some(node) = self.changes.pending_deletes.first() {
            let message = format!(
                "Cannot delete node {}, because it still has relationships: delete them before the commit, or use DETACH DELETE",
                Cid::from_digest(node.0)
            );
            return Err(Failure { code: Error::CONSTRAINT, message }.into());
        }
        if self.changes.is_empty() {
            return Ok(None);
        }
        let catalogue = self.shell.catalogue()?;
        self.check(&catalogue).await?;
        let mut memory = Reservation::new(&self.activity, Purpose::Commit);
        let writes = self.writes(&mut memory).await?;
        memory.before_use()?;
        self.activity.authorize();
        self.activity.check()?;
        let terms = Terms { version: catalogue.version, operations: Vec::new() };
        Ok(Some(Prepared { writes, terms, _memory: memory }))
    }

    /// Commits writes that were checked against the constraints.
    pub(super) async fn commit_writes(
        mut self,
        writes: BTreeMap<PartitionId, Vec<Write>>,
        terms: Terms,
    ) -> Result<(), ClusterError> {
        if writes.is_empty() {
            return Ok(());
        }
        for (partition, writes) in &writes {
            let bytes: usize = writes.iter().map(write_bytes).sum();
            if bytes > TRANSACTION_BYTES_MAX {
                let what = format!(
                    "the transaction writes {bytes} bytes in partition {}, {TRANSACTION_BYTES_MAX} are possible",
                    partition.0
                );
                return Err(ClusterError::new(ErrorCode::TooLarge, what));
            }
        }
        // Most writes need one entry fewer there.
        let home =
            writes.iter().max_by_key(|(_, writes)| writes.len()).map(|(partition, _)| partition.group());
        let home = home.expect("there is a partition with writes");
        let is_of_edges = writes.values().flatten().all(|write| write.place.is_of_edge());
        let changes = if is_of_edges { Reach::Edges } else { Reach::All };
        let plan = Plan {
            attempt: self.attempt,
            from: self.number,
            home,
            reads: PartitionId::of_group(home).and_then(|home| self.asked.seen_within(home)),
            writes: writes.into_iter().map(|(partition, writes)| (partition.group(), writes)).collect(),
        };
        if let Some(number) = self.commit_at_once(&plan, &terms, changes).await? {
            self.shell.coordinator.handle.shared.learn_number(number);
            return Ok(());
        }
        self.settle_sought().await?;
        let (to, answer) = oneshot::channel();
        // It goes on when whoever waits for the answer is gone: locked rows are in everybody's way.
        let work = self.shell.drain.guard();
        tokio::spawn(carry_out(Arc::clone(&self.shell), plan, terms, changes, self.asked, to, work));
        let unknown = || ClusterError::new(ErrorCode::Internal, "a commit ended without an answer");
        match answer.await.map_err(|_| unknown())?? {
            Some(number) => {
                self.shell.coordinator.handle.shared.learn_number(number);
                Ok(())
            }
            None => {
                self.shell.coordinator.handle.shared.metrics.conflicts.inc();
                Err(conflict())
            }
        }
    }
}

/// The size of a write in a log entry, about.
pub(super) fn write_bytes(write: &Write) -> usize {
    write.block.len() + write.then.as_ref().map_or(0, Vec::len) + 128
}

async fn carry_out(
    shell: Arc<Transactions>,
    plan: Plan<Write, Seen>,
    terms: Terms,
    changes: Reach,
    asked: Asked,
    answer: Answer,
    _work: WorkGuard,
) {
    let (attempt, primary, mut answer) = (plan.attempt, plan.home, Some(answer));
    let until = Instant::now() + shell.coordinator.deadline;
    let is_large = plan.writes.values().flatten().map(write_bytes).sum::<usize>() > LARGE_ENCODED_BYTES;
    let mut commit = Coordinator::new(plan);
    // The session gives no turns far ahead of its oldest one: only requests that may come again keep theirs.
    let (mut met, mut under_way) = (BTreeMap::new(), FuturesUnordered::new());
    // From the moment on at which the home may decide for it, nobody here knows that it has not.
    let mut may_be_done = false;
    let failed = loop {
        while let Some(output) = commit.poll_output() {
            match output {
                Output::Propose(Request { number, to, entry }) => {
                    may_be_done |= matches!(entry, Entry::Commit { .. })
                        || matches!(entry, Entry::Transact { .. }) && !mutant!(M247);
                    // A request that is made again is the same one.
                    let (shell, terms, earlier) = (&shell, &terms, met.remove(&number));
                    under_way.push(async move {
                        let turn = match earlier {
                            Some(turn) => turn,
                            None => shell.turn(until).await?,
                        };
                        let changes = if entry.ends_another(attempt) { Reach::All } else { changes };
                        let terms = match entry {
                            Entry::Commit { .. } | Entry::Transact { .. } => terms.clone(),
                            _ => Terms { version: terms.version, operations: Vec::new() },
                        };
                        let (session, step) = (turn.session(), Step::of(&entry));
                        let bytes =
                            shell.step(is_large, move || terms.before(in_session(&session, &entry))).await?;
                        if matches!(step, Step::Commit | Step::OnePhaseCommit) {
                            probe::trace(Event::Proposed { attempt, entry: &bytes });
                        }
                        Ok((
                            number,
                            step.run(to, shell.enter(partition_of(to)?, bytes, changes, until)).await?,
                            turn,
                        ))
                    });
                }
                Output::Draw => match Step::CommitTimestamp.run(GroupId::META, shell.draw(until)).await {
                    Ok(number) => commit.on_number(number),
                    Err(error) => tell(&mut answer, Err(error)),
                },
                Output::Refresh(number) => {
                    let unchanged = Step::Validation
                        .run(primary, Transaction::is_unchanged(&shell, &asked, attempt, number))
                        .await;
                    match unchanged {
                        Ok(is_same) => {
                            tracing::debug!(?attempt, %number, is_same, "a transaction looked at its reads again");
                            commit.on_refreshed(is_same);
                        }
                        Err(error) => {
                            tell(&mut answer, Err(error));
                            commit.on_refreshed(false);
                        }
                    }
                }
                Output::Answer(decision) => tell(&mut answer, Ok(decision)),
            }
        }
        if commit.has_ended() {
            return;
        }
        match under_way.next().await {
            Some(Ok((number, outcome, turn))) => {
                if !outcome.is_final() {
                    met.insert(number, turn);
                }
                tracing::debug!(?attempt, number, ?outcome, "a step of a transaction");
                commit.on_outcome(number, outcome);
            }
            Some(Err(error)) => break Some(error),
            None => break None,
        }
    };
    // What is locked is removed by those who find it.
    let error: ClusterError =
        failed.unwrap_or_else(|| ClusterError::new(ErrorCode::Unavailable, "the commit came to nothing"));
    let is_known = !may_be_done || error.code().effect() == Effect::Nothing;
    let code = if is_known { ErrorCode::Unavailable } else { ErrorCode::UnknownOutcome };
    tell(&mut answer, Err(ClusterError::new(code, error.what())));
}

fn tell(answer: &mut Option<Answer>, what: Result<Decision, ClusterError>) {
    if let Some(answer) = answer.take() {
        // One who no longer waits does not want it.
        let _ = answer.send(what);
    }
}

impl Transactions {
    /// The partition that a node with this CID lies in.
    pub(super) fn home_of(&self, node: &crate::graph::Cid) -> PartitionId {
        self.coordinator.routing.meta().map.partition_of(&node.to_bytes())
    }

    /// All partitions.
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        self.coordinator.routing.partitions()
    }
}
