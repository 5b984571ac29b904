//! The leader's side: executes local and forwarded requests on the host. A request may be delivered any number of times.

use alloc::{
    collections::{BTreeSet, VecDeque},
    string::ToString as _,
    vec::Vec,
};

use kotoba_consensus::raft::{Instant, ReconfigurationRefusal, RoleKind, Term};
use kotoba_host::{ConfigurationChange, GroupId, Index, Position, ReplicaId, RequestError, Response};

use crate::{
    Change, Service, ServiceError,
    application::Application,
    machine::{AnswerKind, AnswerOf},
    state::{
        entry::{RequestId, SessionLimits, Stamp},
        time::millis,
    },
    wire::{AttemptResult, CallId, Message, Operation, Verdict},
};

/// How many results of membership changes are cached, so that a late duplicate does not undo a later change.
const CHANGES_KEPT: usize = 256;

/// Why the service has asked the host for something.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HostTag {
    Request(RequestTag),
    /// A control entry or a leadership transfer that the leader has begun by itself.
    Control(GroupId),
    /// The entry that admits a member's incarnation.
    Admission {
        group: GroupId,
        member: ReplicaId,
        incarnation: u64,
        term: Term,
    },
}

/// Identifies a member's request.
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

fn retry(error: RequestError) -> AttemptResult {
    AttemptResult::Retry(match error {
        RequestError::NotLeader(_) | RequestError::Unavailable | RequestError::TooLarge => {
            ServiceError::Unavailable
        }
        RequestError::Busy | RequestError::Membership(_) => ServiceError::Busy,
        _ => ServiceError::Unknown,
    })
}

impl<M: Application, T> Service<M, T> {
    pub(crate) fn term_as_leader(&self, group: GroupId) -> Option<Term> {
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
            Operation::Propose
                if self.groups.get(&request_tag.group).is_some_and(|group| group.accepts_commands::<M>()) =>
            {
                self.host.propose(request_tag.group, self.command_entry(body), HostTag::Request(request_tag));
            }
            Operation::Propose => {
                self.respond(request_tag, AttemptResult::Retry(ServiceError::Unavailable), &[]);
            }
            Operation::Change(change, first_leader) => {
                self.execute_change(request_tag, &change, first_leader);
            }
        }
    }

    /// Stamps a request's body with this leader's clock and settings.
    pub(crate) fn command_entry(&self, body: &[u8]) -> Vec<u8> {
        let limits = SessionLimits {
            timeout_ms: millis(self.settings.session_timeout),
            sessions_max: self.settings.sessions_max,
        };
        Stamp::Command { clock_ms: millis(self.clock.since(Instant(0))), limits }.with_body(body)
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
        let tag = HostTag::Request(request_tag);
        match *change {
            Change::AddVoter(id, _) => self.host.add_voter(group, id, tag),
            Change::AddLearner(id, _) => {
                self.host.reconfigure(group, ConfigurationChange::AddLearner(id), tag);
            }
            Change::Remove(id) => self.host.reconfigure(group, ConfigurationChange::Remove(id), tag),
            Change::TransferLeadership(to) if to == own || to.is_none() && first_leader != own => {
                self.on_changed(tag, Ok(()));
            }
            Change::TransferLeadership(to) => match self.transfer_target(group, to) {
                Ok(to) => {
                    self.executor.transfers.insert(request_tag);
                    self.host.transfer_leadership(group, to, tag);
                }
                Err(error) => self.respond(request_tag, AttemptResult::Failed(error), &[]),
            },
        }
    }

    pub(crate) fn on_answer(&mut self, tag: HostTag, result: Result<Response<AnswerOf<M>>, RequestError>) {
        let request_tag = match tag {
            HostTag::Request(request_tag) => request_tag,
            HostTag::Control(group) => return self.control_ended(group, result.is_ok()),
            HostTag::Admission { group, member, incarnation, term } => {
                self.admissions.admitting.remove(&(group, member));
                if let Ok(Response { index, .. }) = result {
                    let verdict = Verdict::Admitted(Position::new(index, term));
                    self.codec.push(member, &Message::Verdict(group, incarnation, verdict), &[]);
                }
                return;
            }
        };
        let (is_forwarded, limit) =
            (request_tag.requester != self.settings.id, self.settings.host.payload_bytes());
        let is_suspended =
            self.groups.get(&request_tag.group).is_some_and(|group| group.suspension().is_some());
        match result.map(|response| (response.index, response.value.0)) {
            Ok((index, answer @ (AnswerKind::Query(_) | AnswerKind::Export(_)))) => {
                self.executor.running.remove(&request_tag);
                self.finish_read(request_tag.call.serial, index, answer);
            }
            // The command is committed, and the next leader has the right reply.
            Ok((_, answer)) if is_suspended || matches!(answer, AnswerKind::Nothing) => {
                self.respond(request_tag, AttemptResult::Retry(ServiceError::Unknown), &[]);
            }
            Ok((_, AnswerKind::Command(_, Ok(reply)))) if is_forwarded && reply.len() > limit => {
                self.respond(
                    request_tag,
                    AttemptResult::Failed(ServiceError::oversized_reply(reply.len(), limit)),
                    &[],
                );
            }
            Ok((_, AnswerKind::Command(index, Ok(reply)))) => {
                self.respond(request_tag, AttemptResult::Done(index), &reply);
            }
            Ok((_, AnswerKind::Command(_, Err(error)))) => {
                self.respond(request_tag, AttemptResult::Failed(error), &[]);
            }
            Ok((_, AnswerKind::Nothing)) => unreachable!("handled above"),
            Err(error) => self.respond(request_tag, retry(error), &[]),
        }
    }

    pub(crate) fn on_changed(&mut self, tag: HostTag, result: Result<(), RequestError>) {
        use ReconfigurationRefusal::{InProgress, LosesQuorum, NoCommitInTerm, NoEffect};
        let request_tag = match tag {
            HostTag::Request(request_tag) => request_tag,
            HostTag::Control(group) => return self.control_ended(group, result.is_ok()),
            HostTag::Admission { .. } => unreachable!("an admission is a proposal"),
        };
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
