//! Drives the [`Coordinator`] of a commit. Each step has a deadline, and the commit as a whole has none.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use kotoba_consensus::raft::GroupId;
use kotoba_graph::transaction::{Seen, Write, staging};
use kotoba_isolation::{
    commit::CommitRules, errors::conflict, memory::LARGE_ENCODED_BYTES, read_set::validation::Validator,
    reader::partition_of,
};
use kotoba_node::{
    probe::{self, Event, Step},
    writes::Turn,
};
use kotoba_rpc::error::{ClusterError, Effect, ErrorCode};
use kotoba_runtime::sleep_until;
use kotoba_txn::{Attempt, Coordinator, Entry, Outcome, Output, Plan, Request, Timestamp};
use tokio::{sync::oneshot, time::Instant};

use super::{
    cleanup_schedule::Commit,
    proposal::{Committer, in_session},
};
use crate::{locks::resolver::lock_timeout, manager::TransactionManager, supervision::activity::Activity};

/// A commit that writes more bytes or has read more entities renews its locks. A small one is quick unless a partition is unavailable, and
/// should then let its locks expire.
const UNRENEWED_BYTES_MAX: usize = 128 << 10;
const UNRENEWED_ENTITIES_MAX: usize = 4096;

/// The commit timestamp, or why there is none.
type CommitResult = Result<Timestamp, ClusterError>;

/// What a commit needs beside its plan.
pub(crate) struct TwoPhaseCommit {
    pub(crate) manager: Arc<TransactionManager>,
    /// Weak: the transaction and its advisory lock end with their client, not with the cleanup.
    pub(crate) activity: Weak<Activity>,
    pub(crate) rules: CommitRules,
    pub(crate) committer: Committer,
}

/// The result of one of the coordinator's outputs.
enum Completion<'a> {
    Outcome { number: u64, outcome: Outcome, turn: Turn<'a>, is_renewal: bool },
    Timestamp(Timestamp),
    Validation(Result<bool, ClusterError>),
}

impl TwoPhaseCommit {
    /// Returns at the decision. The commit runs as its own task, because the locks of a cancelled one would block other transactions.
    pub(crate) async fn run(self, plan: Plan<Write>) -> CommitResult {
        let ((client, result), work) = (oneshot::channel(), self.manager.drain.guard());
        kotoba_runtime::spawn(async move {
            let mut client = Some(client);
            self.drive(plan, &mut |result| {
                // The client may have stopped waiting.
                let _ = client.take().map(|client| client.send(result));
            })
            .await;
            drop(work);
            if self.rules.reads().size() > bound!(UNRENEWED_ENTITIES_MAX, 4) {
                self.manager.scheduler.discard(self.rules);
            }
        });
        result
            .await
            .map_err(|_| ClusterError::new(ErrorCode::Internal, "a commit ended without an answer"))?
    }

    async fn drive(&self, plan: Plan<Write>, answer: &mut (dyn FnMut(CommitResult) + Send)) {
        let (attempt, primary) = (plan.attempt, plan.primary);
        let bytes: usize = plan.writes.values().flatten().map(Write::size).sum();
        let is_long = bytes > bound!(UNRENEWED_BYTES_MAX, 300)
            || self.rules.reads().size() > bound!(UNRENEWED_ENTITIES_MAX, 4);
        // A short read set can still take many rounds to validate, if much was written since the start.
        let has_validated_more = AtomicBool::new(false);
        let is_large = bytes > staging().window_bytes;
        let next_renewal = || Some(Instant::now() + lock_timeout() / 6);
        let mut coordinator = Coordinator::with_staging(plan, &staging());
        // The session issues no request ids far ahead of its oldest open one, so only requests that may be retried keep their turn.
        let (mut turns, mut in_flight) = (BTreeMap::new(), FuturesUnordered::<BoxFuture<'_, _>>::new());
        let (mut renewal, mut is_answered) = (next_renewal(), false);
        // Only progress renews the locks. `None` from the validation on, whose rounds have their own deadlines.
        let mut stalled_at = Some(self.manager.router.deadline());
        let is_contended = self.activity.upgrade().is_some_and(|activity| activity.contention.has_lock());
        let mut schedule = self.manager.cleanup_schedule.begin(is_long || is_contended);
        let error: ClusterError = loop {
            while let Some(output) = coordinator.poll_output() {
                match output {
                    Output::Propose(request) => {
                        let turn = turns.remove(&request.number);
                        let until = if is_large {
                            self.manager.proposer.large_step_deadline()
                        } else {
                            self.manager.router.deadline()
                        };
                        let interval = self.before_proposal(attempt, &request.entry, &mut schedule);
                        in_flight.push(self.propose(attempt, request, turn, until, interval).boxed());
                    }
                    Output::AllocateTimestamp => {
                        let allocating = Step::CommitTimestamp.run(
                            GroupId::META,
                            self.manager.timestamps.allocate_commit_timestamp(self.manager.router.deadline()),
                        );
                        in_flight.push(async { allocating.await.map(Completion::Timestamp) }.boxed());
                    }
                    Output::Validate(at) => {
                        stalled_at = None;
                        let on_round = || has_validated_more.store(true, Relaxed);
                        let validating = Step::Validation
                            .run(primary, self.validate(at, coordinator.validated_by_entry(), on_round));
                        in_flight.push(async { Ok(Completion::Validation(validating.await)) }.boxed());
                    }
                    Output::Answer(decision) if !std::mem::replace(&mut is_answered, true) => {
                        answer(decision.ok_or_else(|| self.aborted(&coordinator)));
                    }
                    Output::Answer(_) => {}
                }
            }
            if coordinator.has_ended() {
                return;
            }
            let completion = tokio::select! {
                biased;
                () = sleep_until(renewal) => {
                    renewal = next_renewal();
                    let is_progressing = stalled_at.is_none_or(|stalled_at| Instant::now() < stalled_at);
                    if is_long && is_progressing || has_validated_more.swap(false, Relaxed) {
                        coordinator.renew();
                    }
                    continue;
                }
                completion = in_flight.next() => completion,
            };
            match completion.expect("a coordinator that has not ended waits for something") {
                Ok(Completion::Outcome { number, outcome, turn, is_renewal }) => {
                    if !is_renewal {
                        stalled_at = Some(self.manager.router.deadline());
                    }
                    tracing::debug!(?attempt, number, ?outcome, "a step of a commit");
                    coordinator.on_outcome(number, outcome);
                    turns.insert(number, turn);
                    turns.retain(|number, _| coordinator.may_repeat(*number));
                }
                Ok(Completion::Timestamp(at)) => coordinator.on_timestamp(at),
                Ok(Completion::Validation(is_valid)) => {
                    tracing::debug!(?attempt, ?is_valid, "a read set was validated");
                    coordinator.on_validated(matches!(is_valid, Ok(true)));
                    if let Err(error) = is_valid {
                        is_answered = true;
                        answer(Err(error));
                    }
                }
                Err(error) => break error,
            }
        };
        // Lock resolution removes the intents that are left.
        let is_known = !coordinator.may_be_committed() || error.code().effect() == Effect::Nothing;
        let code = if is_known { ErrorCode::Unavailable } else { ErrorCode::UnknownOutcome };
        answer(Err(ClusterError::new(code, error.what())));
    }

    async fn validate(
        &self,

        commit_ts: Timestamp,
        skipped: Option<GroupId>,
        on_round: impl Fn(),
    ) -> Result<bool, ClusterError> {
        let activity = self.manager.internal_activity();
        let mut reader = Validator::new(&*self.manager, &*activity, commit_ts, Some(self.rules.attempt()));
        self.rules.validate(skipped, &mut reader, on_round).await
    }

    /// Returns the interval whose next tick an entry waits for.
    fn before_proposal(
        &self,
        attempt: Attempt,
        entry: &Entry<Write, Seen>,
        schedule: &mut Commit<'_>,
    ) -> Option<Duration> {
        if let (Entry::Commit { .. }, Some(activity)) = (entry, self.activity.upgrade()) {
            // The next waiter starts above the commit timestamp, and its first read waits for this entry.
            activity.contention.release();
        }
        if entry.resolves_other_transaction(attempt) {
            self.manager.cleanup_schedule.on_intent_met();
            return None;
        }
        schedule.interval_for(entry)
    }

    /// Proposes an entry until its outcome is known. A request that is made again keeps its `turn`.
    async fn propose<'a>(
        &'a self,
        attempt: Attempt,
        Request { number, to, entry }: Request<Write, Seen>,
        turn: Option<Turn<'a>>,
        mut until: Instant,
        interval: Option<Duration>,
    ) -> Result<Completion<'a>, ClusterError> {
        let manager = &*self.manager;
        if let Some(interval) = interval {
            tokio::time::sleep_until(manager.router.peers.next_tick(interval)).await;
            until += interval;
        }
        let turn = match turn {
            Some(turn) => turn,
            None => manager.proposer.turn(until).await?,
        };
        let (header, scope) = (self.rules.header_of(&entry), self.rules.scope_of(&entry));
        let committer = if entry.writes().is_empty() { Committer::default() } else { self.committer.clone() };
        let is_slow_to_encode = entry.writes().iter().map(Write::size).sum::<usize>() > LARGE_ENCODED_BYTES;
        let is_optimistic = matches!(entry, Entry::OnePhaseAt { .. });
        let (session, step) = (turn.session(), Step::of(&entry));
        let is_renewal = matches!(entry, Entry::Renew { .. });
        let bytes = manager
            .step(is_slow_to_encode, move || committer.before(header.before(in_session(&session, &entry))))
            .await?;
        if matches!(step, Step::Commit | Step::OnePhaseCommit) {
            probe::trace(Event::Proposed { attempt, entry: &bytes });
        }
        let outcome = step.run(to, manager.proposer.propose(partition_of(to)?, bytes, scope, until)).await?;
        if is_optimistic {
            manager.one_phase_backoff.record(outcome != Outcome::Inconclusive);
        }
        Ok(Completion::Outcome { number, outcome, turn, is_renewal })
    }

    fn aborted(&self, coordinator: &Coordinator<Write, Seen>) -> ClusterError {
        self.manager.router.handle.shared.metrics.conflicts.inc();
        if !coordinator.is_preempted() {
            return conflict();
        }
        let what = "the commit lost its locks: an older transaction needed them, or it made no progress for 3 seconds";
        ClusterError::new(ErrorCode::Conflict, what)
    }
}
