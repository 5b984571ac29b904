//! The leader's side: running its own and forwarded requests on the host. Each may arrive any number of times.

use alloc::{
    collections::{BTreeSet, VecDeque},
    string::ToString as _,
    vec::Vec,
};
use core::time::Duration;

use kotoba_consensus::raft::{Instant, ReconfigurationRefusal, RoleKind, Term};
use kotoba_host::{ConfigurationChange, GroupId, Index, ReplicaId, RequestError, Response};

use crate::{
    Change, Service, ServiceError, ServiceMachine,
    machine::{Answer, AnswerKind},
    serialized::append,
    sessions::{RequestId, Stamp},
    wire::{CallId, Message, Operation, Verdict},
};

/// Changes whose verdicts are kept, so that a late duplicate does not undo a later change.
const CHANGES_KEPT: usize = 256;

/// The host's tag of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    pub(crate) requester: ReplicaId,
    pub(crate) call: CallId,
    pub(crate) group: GroupId,
}

#[derive(Debug, Default)]
pub(crate) struct Executor {
    /// The requests that the host has.
    running: BTreeSet<Ticket>,
    /// Those of them that transfer leadership.
    transfers: BTreeSet<Ticket>,
    changes: VecDeque<(Ticket, Verdict)>,
    /// When changes were first refused because too few voters answer.
    lacking_quorum: VecDeque<(Ticket, Instant)>,
}

impl Executor {
    pub(crate) fn is_running(&self, ticket: Ticket) -> bool {
        self.running.contains(&ticket)
    }

    /// Returns false if the host has it already.
    pub(crate) fn begin_read(&mut self, ticket: Ticket) -> bool {
        self.running.insert(ticket)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn retry(error: RequestError) -> Verdict {
    Verdict::Retry(match error {
        RequestError::NotLeader(_) | RequestError::Unavailable | RequestError::TooLarge => {
            ServiceError::Unavailable
        }
        RequestError::Busy | RequestError::Membership(_) => ServiceError::Busy,
        _ => ServiceError::Unknown,
    })
}

impl<M: ServiceMachine, T> Service<M, T> {
    fn term_as_leader(&self, group: GroupId) -> Option<Term> {
        let role = self.host.replica(group)?.role();
        (role.role == RoleKind::Leader).then_some(role.term)
    }

    pub(crate) fn execute(&mut self, ticket: Ticket, term: Term, operation: Operation, body: &[u8]) {
        if !self.executor.running.insert(ticket) {
            return;
        }
        if self.term_as_leader(ticket.group) != Some(term) {
            return self.respond(ticket, Verdict::Retry(ServiceError::Unavailable), &[]);
        }
        match operation {
            // In the log it would stop every replica.
            Operation::Propose if postcard::take_from_bytes::<RequestId<'_>>(body).is_err() => {
                self.respond(
                    ticket,
                    Verdict::Failed(ServiceError::Refused("the request is malformed".into())),
                    &[],
                );
            }
            Operation::Propose => {
                let stamp = Stamp::V1 {
                    clock_ms: millis(self.clock.since(Instant(0))),
                    timeout_ms: millis(self.settings.session_timeout),
                    sessions_max: self.settings.sessions_max,
                };
                let mut entry = Vec::with_capacity(body.len() + 16);
                append(&mut entry, &stamp);
                entry.extend_from_slice(body);
                self.host.propose(ticket.group, entry, ticket);
            }
            Operation::Change(change, first_leader) => self.execute_change(ticket, &change, first_leader),
        }
    }

    fn execute_change(&mut self, ticket: Ticket, change: &Change, first_leader: Option<ReplicaId>) {
        let (group, own) = (ticket.group, Some(self.settings.id));
        if let Some((_, verdict)) = self.executor.changes.iter().find(|(ended, _)| *ended == ticket) {
            return self.respond(ticket, verdict.clone(), &[]);
        }
        if let Change::AddVoter(id, address) | Change::AddLearner(id, address) = change {
            if !self.host.replica(group).is_some_and(|replica| replica.configuration().is_voter(*id)) {
                self.addresses.suggest(*id, address);
            } else if matches!(change, Change::AddLearner(..)) {
                let error = ServiceError::Refused("the member is a voter already".into());
                return self.respond(ticket, Verdict::Failed(error), &[]);
            }
        }
        match *change {
            Change::AddVoter(id, _) => self.host.add_voter(group, id, ticket),
            Change::AddLearner(id, _) => {
                self.host.reconfigure(group, ConfigurationChange::AddLearner(id), ticket);
            }
            Change::Remove(id) => self.host.reconfigure(group, ConfigurationChange::Remove(id), ticket),
            Change::TransferLeadership(to) if to == own || to.is_none() && first_leader != own => {
                self.on_changed(ticket, Ok(()));
            }
            Change::TransferLeadership(to) => {
                self.executor.transfers.insert(ticket);
                self.host.transfer_leadership(group, to, ticket);
            }
        }
    }

    pub(crate) fn on_answer(
        &mut self,
        ticket: Ticket,
        result: Result<Response<Answer<M::Reply>>, RequestError>,
    ) {
        match result.map(|response| (response.index, response.value.0)) {
            Ok((index, AnswerKind::Query(value))) => {
                self.executor.running.remove(&ticket);
                self.finish(ticket.call.serial, value.map(|value| Response { index, value }));
            }
            Ok((_, AnswerKind::Command(index, Ok(reply)))) => {
                self.respond(ticket, Verdict::Done(index), &reply);
            }
            Ok((_, AnswerKind::Command(_, Err(error)))) => self.respond(ticket, Verdict::Failed(error), &[]),
            Err(error) => self.respond(ticket, retry(error), &[]),
        }
    }

    pub(crate) fn on_changed(&mut self, ticket: Ticket, result: Result<(), RequestError>) {
        use ReconfigurationRefusal::{InProgress, LosesQuorum, NoCommitInTerm, NoEffect};
        let is_transfer = self.executor.transfers.remove(&ticket);
        let verdict = match result {
            // This member has stepped down. The next leader tells whether it is the right one.
            Ok(()) if is_transfer => Verdict::Retry(ServiceError::Unknown),
            Ok(()) | Err(RequestError::Membership(NoEffect)) => Verdict::Done(Index::ZERO),
            Err(error @ RequestError::Membership(InProgress | NoCommitInTerm)) => retry(error),
            Err(error @ RequestError::Membership(LosesQuorum { .. })) if self.may_await_quorum(ticket) => {
                retry(error)
            }
            Err(error @ (RequestError::Membership(_) | RequestError::NoSuccessor)) => {
                Verdict::Failed(ServiceError::Refused(error.to_string()))
            }
            // It has timed out, or a removal has cancelled it.
            Err(RequestError::Unknown) if self.term_as_leader(ticket.group).is_some() => {
                Verdict::Failed(ServiceError::Unknown)
            }
            Err(error) => retry(error),
        };
        if !matches!(verdict, Verdict::Retry(_)) {
            self.executor.changes.truncate(CHANGES_KEPT - 1);
            self.executor.changes.push_front((ticket, verdict.clone()));
        }
        self.respond(ticket, verdict, &[]);
    }

    /// A new leader has heard only from a majority, so a change waits one election timeout for the others.
    fn may_await_quorum(&mut self, ticket: Ticket) -> bool {
        let waiting = &mut self.executor.lacking_quorum;
        if let Some((_, since)) = waiting.iter().find(|(other, _)| *other == ticket) {
            return self.clock.since(*since) < self.settings.host.timing.election;
        }
        waiting.truncate(CHANGES_KEPT - 1);
        waiting.push_front((ticket, self.clock));
        true
    }

    fn respond(&mut self, ticket: Ticket, verdict: Verdict, body: &[u8]) {
        self.executor.running.remove(&ticket);
        if ticket.requester == self.settings.id {
            self.on_verdict(ticket.call, verdict, body);
        } else {
            self.codec.push(ticket.requester, &Message::Response(ticket.call, verdict), body);
        }
    }
}
