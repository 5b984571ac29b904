//! The workers' requests and responses, and the history that is built from them.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    error::{ClusterError, Effect, ErrorCode},
    placement::PartitionId,
    raft::Index,
};

use super::{schema::Schema, timestamps::Timestamps};
use crate::{
    check::{Check, Verdict, Violation},
    history::TrueTime,
    serial::{
        generator::Known,
        graph::Id,
        history::{Action, Ending, History, Observation, Operation, Position, Promise, Step},
        single::SingleWrite,
        statement::{Statement, Write},
    },
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// No faults: every request must be served.
    #[default]
    WarmUp,
    Faults,
    Recovery,
    Stopped,
    /// Neither faults nor other clients: there must be no conflict either.
    Solo,
}

/// How a transaction's statements are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    AutoCommit,
    Explicit,
    RolledBack,
    /// One statement, whose batches are the steps.
    Batches,
}

#[derive(Debug)]
pub(super) enum Request {
    Transaction(Mode, Vec<Step>, Ending),
    WeakRead(Vec<Step>, Promise),
    /// A single write and its log entry. Without one it may or may not have taken effect during the call.
    Single(SingleWrite, Option<(PartitionId, Index)>),
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) id: Id,
    pub(super) client: u8,
    pub(super) begun: TrueTime,
    pub(super) ended: TrueTime,
    pub(super) request: Request,
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) phase: Phase,
    pub(super) phase_began: TrueTime,
    pub(super) operations: Id,
    pub(super) focus: u64,
    pub(super) known: Known,
    pub(super) last_write: Option<Write>,
    /// The latest statement that has run in a transaction that goes on.
    pub(super) last_statement: Option<Statement>,
    /// When each entity became known.
    pub(super) discovered: BTreeMap<Id, TrueTime>,
    pub(super) calls: Vec<Call>,
    pub(super) observations: Vec<Observation>,
    pub(super) schema: Schema,
    pub(super) commits_owed: u64,
    pub(super) last_error: Option<ClusterError>,
    pub(super) situations: BTreeMap<&'static str, u64>,
    violation: Option<Violation>,
}

impl Journal {
    pub(super) fn count(&mut self, situation: &'static str) {
        *self.situations.entry(situation).or_default() += 1;
    }

    pub(super) fn fail(&mut self, check: Check, what: String) {
        tracing::info!(target: "kotoba_sim", "violation: {what}");
        self.violation.get_or_insert(Violation::new(check, what));
    }

    /// Classifies an error. One that the phase gives no reason for is a violation.
    pub(super) fn ending_of(&mut self, request: &str, error: &ClusterError) -> Ending {
        let says = |words| error.what().contains(words);
        let is_healthy = matches!(self.phase, Phase::WarmUp | Phase::Solo);
        let (situation, ending, check) = match error.code() {
            ErrorCode::Constraint => ("duplicates-refused", Ending::BreaksConstraint, None),
            ErrorCode::Statement if says("still has relationships") => {
                ("deletions-refused", Ending::StillConnected, None)
            }
            _ if says("MiB that a") && error.code().effect() != Effect::Unknown => {
                ("transactions-out-of-memory", Ending::Aborted, None)
            }
            ErrorCode::Conflict => (
                "transactions-in-conflict",
                Ending::Aborted,
                (self.phase == Phase::Solo).then_some(Check::Liveness),
            ),
            // Drivers must not retry a statement that has committed some batches, so its errors have another class.
            _ if says("rows are committed") || says("batch is committed") || says("A batch met") => {
                ("batches-cut-short", Ending::Unknown, None)
            }
            ErrorCode::Statement | ErrorCode::Internal => {
                ("statements-failed", Ending::Unknown, Some(Check::Assertion))
            }
            code if code.effect() == Effect::Unknown => {
                ("transactions-of-unknown-outcome", Ending::Unknown, is_healthy.then_some(Check::Liveness))
            }
            _ => ("transactions-not-served", Ending::Aborted, is_healthy.then_some(Check::Liveness)),
        };
        self.count(situation);
        if let Some(check) = check {
            self.fail(check, format!("{request} failed in phase {:?}: {error}", self.phase));
        }
        self.last_error = Some(error.clone());
        ending
    }

    /// The first violation that a worker saw.
    pub(super) fn verdict(&self) -> Verdict {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// Joins the calls with their timestamps.
    ///
    /// # Errors
    /// A violation that a worker saw, or an answer that contradicts what was committed.
    pub(super) fn history(&self, timestamps: &Timestamps) -> Result<History, Violation> {
        self.verdict().and(timestamps.violation.clone().map_or(Ok(()), Err))?;
        let mut operations = Vec::new();
        for call in &self.calls {
            crate::probe::result(format_args!("{:?}", call.request));
            operations.extend(call.operations(timestamps)?);
        }
        for call in &self.calls {
            if let Request::Single(write, None) = &call.request {
                let before =
                    operations.iter().filter(|it| it.client == Some(call.client) && it.ended < call.begun);
                let after = operations
                    .iter()
                    .filter(|it| it.is_transaction() && it.writes() && it.begun > call.ended);
                let first = before.map(|it| it.position).max().unwrap_or(Position::FIRST);
                let last = after.map(|it| it.position).min().unwrap_or(Position::LAST);
                operations.push(call.operation(first, Action::Indeterminate(write.clone(), last)));
            }
        }
        Ok(History {
            operations,
            observations: self.observations.clone(),
            constraints: self.schema.lifetimes(),
            relied_on: Vec::new(),
        })
    }
}

impl Call {
    fn operation(&self, position: Position, action: Action) -> Operation {
        let succeeded = matches!(
            self.request,
            Request::Transaction(_, _, Ending::Committed)
                | Request::WeakRead(..)
                | Request::Single(_, Some(_))
        );
        let Self { id, client, begun, ended, .. } = *self;
        Operation { id, client: succeeded.then_some(client), begun, ended, position, action }
    }

    fn operations(&self, timestamps: &Timestamps) -> Result<Vec<Operation>, Violation> {
        let violation = |check, what: &str| Violation::new(check, format!("operation {} {what}", self.id));
        let (mode, steps, ending) = match &self.request {
            Request::Single(_, None) => return Ok(Vec::new()),
            Request::Single(write, Some((partition, index))) => {
                let commit_ts = timestamps.of_entry(partition.group(), *index);
                let commit_ts = commit_ts
                    .ok_or_else(|| violation(Check::Atomicity, "has a receipt, but did not commit"))?;
                let is_direct = !timestamps.is_decision(partition.group(), *index);
                let action = Action::Single(write.clone(), is_direct.then_some((partition.0, index.0)));
                return Ok(vec![self.operation(Position::commit(commit_ts), action)]);
            }
            Request::WeakRead(steps, promise) => {
                let execution = timestamps.of_transaction(self.id).last();
                let start_ts =
                    execution.ok_or_else(|| violation(Check::Assertion, "left no trace"))?.start_ts;
                return Ok(vec![
                    self.operation(Position::snapshot(start_ts), Action::WeakRead(steps.clone(), *promise)),
                ]);
            }
            Request::Transaction(mode, steps, ending) => (*mode, steps, *ending),
        };
        let executions = timestamps.of_transaction(self.id);
        let commits: Vec<_> = executions.iter().filter_map(|execution| execution.commit).collect();
        let parts = steps.chunks(if mode == Mode::Batches { 1 } else { usize::MAX });
        let is_complete = commits.len() == parts.len();
        if commits.len() > parts.len() {
            return Err(violation(Check::ExactlyOnce, &format!("committed {} times", commits.len())));
        }
        if is_complete && !commits.is_empty() && !matches!(ending, Ending::Committed | Ending::Unknown) {
            return Err(violation(
                Check::Atomicity,
                &format!("committed, but its client was told {ending:?}"),
            ));
        }
        if mode == Mode::Batches && !is_complete && ending == Ending::Committed {
            return Err(violation(Check::Atomicity, "was acknowledged, but left out batches"));
        }
        if mode == Mode::Batches || !commits.is_empty() {
            let commit = |((commit_ts, applied), steps): ((u64, TrueTime), &[Step])| Operation {
                ended: if ending == Ending::Committed { self.ended.min(applied) } else { applied },
                ..self.operation(Position::commit(commit_ts), Action::Commit(steps.to_vec()))
            };
            return Ok(commits.into_iter().zip(parts).map(commit).collect());
        }
        let snapshot = |at: usize, steps, ending| {
            self.operation(Position::snapshot(executions[at].start_ts), Action::Snapshot(steps, ending))
        };
        Ok(match executions.len() {
            0 if steps.iter().any(|(_, output)| output.is_some()) => {
                return Err(violation(Check::Assertion, "left no trace"));
            }
            0 => Vec::new(),
            // The server repeated the statement at the commit: the output is the first attempt's, the ending the last one's.
            count @ 2.. if mode == Mode::Explicit => {
                let unseen = steps.iter().map(|(statement, _)| (statement.clone(), None)).collect();
                vec![snapshot(0, steps.clone(), Ending::Aborted), snapshot(count - 1, unseen, ending)]
            }
            count => vec![snapshot(count - 1, steps.clone(), ending)],
        })
    }
}
