//! The leader's side: executes local and forwarded requests on the host. A request may be delivered any number of times.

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
    wire::{AttemptResult, CallId, Message, Operation},
};

/// How many results of membership changes are cached, so that a late duplicate does not undo a later change.
const CHANGES_KEPT: usize = 256;

/// The host's tag of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestTag {
    pub(crate) requester: ReplicaId,
    pub(crate) call: CallId,
    pub(crate) group: GroupId,
}

#[derive(Debug, Default)]
pub(crate) struct Executor {
    /// The requests in flight on the host.
    running: BTreeSet<RequestTag>,
    /// The leadership transfers among them.
    transfers: BTreeSet<RequestTag>,
    changes: VecDeque<(RequestTag, AttemptResult)>,
    /// When each change was first refused because too few voters were reachable.
    lacking_quorum: VecDeque<(RequestTag, Instant)>,
}

impl Executor {
    pub(crate) fn is_running(&self, request_tag: RequestTag) -> bool {
        self.running.contains(&request_tag)
    }

    /// Marks a read as in flight. Returns false if it already was.
    pub(crate) fn begin_read(&mut self, request_tag: RequestTag) -> bool {
        self.running.insert(request_tag)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn retry(error: RequestError) -> AttemptResult {
    AttemptResult::Retry(match error {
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

    pub(crate) fn execute(&mut self, request_tag: RequestTag, term: Term, operation: Operation, body: &[u8]) {
        if !self.executor.running.insert(request_tag) {
            return;
        }
        if self.term_as_leader(request_tag.group) != Some(term) {
            return self.respond(request_tag, AttemptResult::Retry(ServiceError::Unavailable), &[]);
        }
        match operation {
            // A malformed entry in the log would stop every replica.
            Operation::Propose if postcard::take_from_bytes::<RequestId<'_>>(body).is_err() => {
                self.respond(
                    request_tag,
                    AttemptResult::Failed(ServiceError::Refused("the request is malformed".into())),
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
                self.host.propose(request_tag.group, entry, request_tag);
            }
            Operation::Change(change, first_leader) => {
                self.execute_change(request_tag, &change, first_leader);
            }
        }
    }

    fn execute_change(&mut self, request_tag: RequestTag, change: &Change, first_leader: Option<ReplicaId>) {
        let (group, own) = (request_tag.group, Some(self.settings.id));
        if let Some((_, outcome)) = self.executor.changes.iter().find(|(ended, _)| *ended == request_tag) {
            return self.respond(request_tag, outcome.clone(), &[]);
        }
        if let Change::AddVoter(id, address) | Change::AddLearner(id, address) = change {
            if !self.host.replica(group).is_some_and(|replica| replica.configuration().is_voter(*id)) {
                self.addresses.set_from_operator(*id, address);
            } else if matches!(change, Change::AddLearner(..)) {
                let error = ServiceError::Refused("the member is a voter already".into());
                return self.respond(request_tag, AttemptResult::Failed(error), &[]);
            }
        }
        match *change {
            Change::AddVoter(id, _) => self.host.add_voter(group, id, request_tag),
            Change::AddLearner(id, _) => {
                self.host.reconfigure(group, ConfigurationChange::AddLearner(id), request_tag);
            }
            Change::Remove(id) => self.host.reconfigure(group, ConfigurationChange::Remove(id), request_tag),
            Change::TransferLeadership(to) if to == own || to.is_none() && first_leader != own => {
                self.on_changed(request_tag, Ok(()));
            }
            Change::TransferLeadership(to) => {
                self.executor.transfers.insert(request_tag);
                self.host.transfer_leadership(group, to, request_tag);
            }
        }
    }

    pub(crate) fn on_answer(
        &mut self,
        request_tag: RequestTag,
        result: Result<Response<Answer<M::Reply>>, RequestError>,
    ) {
        match result.map(|response| (response.index, response.value.0)) {
            Ok((index, AnswerKind::Query(value))) => {
                self.executor.running.remove(&request_tag);
                self.finish(request_tag.call.serial, value.map(|value| Response { index, value }));
            }
            Ok((_, AnswerKind::Command(index, Ok(reply)))) => {
                self.respond(request_tag, AttemptResult::Done(index), &reply);
            }
            Ok((_, AnswerKind::Command(_, Err(error)))) => {
                self.respond(request_tag, AttemptResult::Failed(error), &[]);
            }
            Err(error) => self.respond(request_tag, retry(error), &[]),
        }
    }

    pub(crate) fn on_changed(&mut self, request_tag: RequestTag, result: Result<(), RequestError>) {
        use ReconfigurationRefusal::{InProgress, LosesQuorum, NoCommitInTerm, NoEffect};
        let is_transfer = self.executor.transfers.remove(&request_tag);
        let outcome = match result {
            // This member has stepped down. The retry goes to the next leader, which checks whether it is the target.
            Ok(()) if is_transfer => AttemptResult::Retry(ServiceError::Unknown),
            Ok(()) | Err(RequestError::Membership(NoEffect)) => AttemptResult::Done(Index::ZERO),
            Err(error @ RequestError::Membership(InProgress | NoCommitInTerm)) => retry(error),
            Err(error @ RequestError::Membership(LosesQuorum { .. }))
                if self.may_await_quorum(request_tag) =>
            {
                retry(error)
            }
            Err(error @ (RequestError::Membership(_) | RequestError::NoSuccessor)) => {
                AttemptResult::Failed(ServiceError::Refused(error.to_string()))
            }
            // The change has timed out, or a removal has cancelled it.
            Err(RequestError::Unknown) if self.term_as_leader(request_tag.group).is_some() => {
                AttemptResult::Failed(ServiceError::Unknown)
            }
            Err(error) => retry(error),
        };
        if !matches!(outcome, AttemptResult::Retry(_)) {
            self.executor.changes.truncate(CHANGES_KEPT - 1);
            self.executor.changes.push_front((request_tag, outcome.clone()));
        }
        self.respond(request_tag, outcome, &[]);
    }

    /// A new leader has heard only from a majority, so a change waits one election timeout for the others.
    fn may_await_quorum(&mut self, request_tag: RequestTag) -> bool {
        let waiting = &mut self.executor.lacking_quorum;
        if let Some((_, since)) = waiting.iter().find(|(other, _)| *other == request_tag) {
            return self.clock.since(*since) < self.settings.host.timing.election;
        }
        waiting.truncate(CHANGES_KEPT - 1);
        waiting.push_front((request_tag, self.clock));
        true
    }

    fn respond(&mut self, request_tag: RequestTag, outcome: AttemptResult, body: &[u8]) {
        self.executor.running.remove(&request_tag);
        if request_tag.requester == self.settings.id {
            self.on_attempt_result(request_tag.call, outcome, body);
        } else {
            self.codec.push(request_tag.requester, &Message::Response(request_tag.call, outcome), body);
        }
    }
}
