//! The requester's side: forwards each request to the leader, and retries with backoff until it has a result or times out.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    format,
    string::String,
    vec::Vec,
};

use bytes::Bytes;
use kotoba_consensus::raft::{Instant, RoleKind, Term};
use kotoba_host::{GroupId, Index, Position, ReadMode, ReplicaId, Response};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Change, Export, Output, ReadConsistency, Service, ServiceError,
    application::Application,
    executor::{HostTag, RequestTag},
    machine::{AnswerKind, Question, QuestionKind},
    member::GroupRequest,
    serialized::{append, decode, encode},
    state::entry::{MEMBER, NAMED, RequestId, STAMP_BYTES_MAX},
    wire::{AttemptResult, CallId, Message, Operation},
};

const CLIENT_BYTES_MAX: usize = 256;
/// The longest encoding of a `RequestId` without a client's name, and of a member's key.
const REQUEST_ID_BYTES_MAX: usize = 23;
const MEMBER_KEY_BYTES_MAX: usize = 30;
/// The retry timeout starts at half an election timeout, and doubles this many times.
const BACKOFF_STEPS: u32 = 2;
/// The pause after a refusal grows by a heartbeat with each attempt.
const PAUSE_HEARTBEATS_MAX: u32 = 4;

pub(crate) enum Request<Q> {
    Read(QuestionKind<Q>, ReadConsistency),
    Propose(Session, Bytes),
    /// With the leader that first received it.
    Change(Change, Option<ReplicaId>),
}

/// The session of a command.
pub(crate) enum Session {
    /// This member's own.
    Member,
    /// This member's own, and only while it leads this term.
    Leader(Term),
    Named {
        client: Box<str>,
        sequence: u64,
        acked_below: u64,
    },
}

/// A request's tag, and the way by which its result leaves the service.
pub(crate) enum Caller<T> {
    Local(T),
    Client(T),
    Export(T),
}

impl<Q> Request<Q> {
    fn bytes(&self) -> usize {
        match self {
            Self::Propose(_, command) => command.len() + REQUEST_ID_BYTES_MAX,
            Self::Read(..) | Self::Change(..) => 0,
        }
    }
}

struct Pending<Q, T> {
    group: GroupId,
    request: Request<Q>,
    caller: Caller<T>,
    /// Set by the first attempt, since only `poll` knows the time.
    deadline: Option<Instant>,
    /// The leader of the last attempt.
    target: Option<(ReplicaId, Term)>,
    retry_at: Instant,
    resends: u32,
    /// The error to report if the request fails now. Once it is `Unknown`, it never changes.
    error: ServiceError,
}

pub(crate) struct Requests<Q, T> {
    pending: BTreeMap<u64, Pending<Q, T>>,
    /// The pending commands in this member's own session, whose sequence numbers are their serials.
    unacked: BTreeSet<(GroupId, u64)>,
    /// The size of the pending commands.
    bytes: usize,
    last_serial: u64,
    pub(crate) new: VecDeque<u64>,
    /// When the pending requests are scanned next.
    pub(crate) due: Option<Instant>,
}

impl<Q, T> Default for Requests<Q, T> {
    fn default() -> Self {
        Self {
            pending: BTreeMap::new(),
            unacked: BTreeSet::new(),
            bytes: 0,
            last_serial: 0,
            new: VecDeque::new(),
            due: None,
        }
    }
}

/// A member that has lost its disk counts its starts anew, but gets another floor in each group that its predecessor has used. So even
/// without a random seed, its requests and its sessions are not taken for the predecessor's.
fn salted(incarnation: u64, group: GroupId, floor: Position) -> u64 {
    let floor = if mutant!(EmptiedMemberReusesSession) { 0 } else { floor.index.0 };
    xxh3_64([incarnation, group.0.into(), floor].map(u64::to_le_bytes).as_flattened())
}

impl<M: Application, T> Service<M, T> {
    /// Queues an encoded command, unless it is invalid.
    pub(crate) fn submit_command(
        &mut self,
        group: GroupId,
        session: Session,
        command: Result<Bytes, String>,
        caller: Caller<T>,
    ) {
        let (key_bytes, sequence) = match &session {
            Session::Named { client, sequence, .. } => (client.len(), *sequence),
            Session::Member | Session::Leader(_) => (MEMBER_KEY_BYTES_MAX, 0),
        };
        let room = self
            .settings
            .host
            .command_bytes()
            .saturating_sub((STAMP_BYTES_MAX + REQUEST_ID_BYTES_MAX + key_bytes) as u64);
        let refusal = match command {
            Err(reason) => format!("the command is invalid: {reason}"),
            Ok(_) if !(1..=CLIENT_BYTES_MAX).contains(&key_bytes) => {
                "a client's name must have 1 to 256 bytes".into()
            }
            Ok(_) if sequence == u64::MAX => "a sequence number must be less than u64::MAX".into(),
            Ok(command) if command.len() as u64 > room => format!(
                "the command has {} bytes, but host.limits.uncommitted_bytes and host.packet_bytes allow {room}; split it",
                command.len()
            ),
            Ok(command) => {
                if !matches!(session, Session::Named { .. }) {
                    self.requests.unacked.insert((group, self.requests.last_serial + 1));
                }
                return self.submit(group, Request::Propose(session, command), caller);
            }
        };
        self.report_error(group, caller, ServiceError::Refused(refusal));
    }

    pub(crate) fn submit(&mut self, group: GroupId, request: Request<M::Query>, caller: Caller<T>) {
        let requests = &mut self.requests;
        requests.last_serial += 1;
        let is_full = requests.pending.len() >= self.settings.requests_max
            || request.bytes() > 0 && requests.bytes > self.settings.request_bytes_max;
        requests.bytes += request.bytes();
        let (serial, error) = (requests.last_serial, ServiceError::Unavailable);
        let pending = Pending {
            group,
            request,
            caller,
            deadline: None,
            target: None,
            retry_at: Instant(0),
            resends: 0,
            error,
        };
        requests.pending.insert(serial, pending);
        if is_full {
            return self.fail(serial, ServiceError::Busy);
        }
        requests.new.push_back(serial);
    }

    /// Sends, retries and times out the requests that are due.
    pub(crate) fn advance_requests(&mut self) {
        if self.requests.due.take_if(|due| *due <= self.clock).is_some() {
            self.requests.new = self.requests.pending.keys().copied().collect();
        }
        while let Some(serial) = self.requests.new.pop_front() {
            self.advance_request(serial);
        }
        if self.requests.due.is_none() && !self.requests.pending.is_empty() {
            self.requests.due = Some(self.clock + self.settings.host.timing.heartbeat / 2);
        }
    }

    fn advance_request(&mut self, serial: u64) {
        let (own, config, now) = (self.settings.id, &self.settings.host, self.clock);
        let Some(pending) = self.requests.pending.get_mut(&serial) else { return };
        let (group, floor) = (pending.group, self.admissions.floor(pending.group));
        let call = CallId { incarnation: salted(self.incarnation, group, floor.unwrap_or_default()), serial };
        let request_tag = RequestTag { requester: own, call, group };
        let timeout = match pending.request {
            Request::Change(Change::AddVoter(..), _) => config.catch_up_timeout,
            Request::Read(..) | Request::Propose(..) | Request::Change(..) => config.request_timeout,
        };
        let is_removed = self.groups.get(&group).is_some_and(|group| group.is_removed());
        let role = self.host.replica(group).map(|replica| replica.role());
        let role = role.filter(|it| it.role != RoleKind::Faulted && !self.is_shut_down && !is_removed);
        let target = role.and_then(|role| Some((role.leader?, role.term)));
        let is_starting = matches!(self.lifecycle.get(&group), Some((GroupRequest::Add, _)));
        let is_deposed = matches!(pending.request, Request::Propose(Session::Leader(term), _) if target != Some((own, term)));
        if is_removed && matches!(pending.request, Request::Change(Change::Remove(id), _) if id == own) {
            return self.on_attempt_result(call, AttemptResult::Done(Index::ZERO), &[]);
        }
        if role.is_none() && !is_starting
            || is_deposed
            || *pending.deadline.get_or_insert(now + timeout) <= now
        {
            let error = match (&pending.request, &pending.error) {
                (Request::Propose(..) | Request::Change(..), _) if self.executor.is_running(request_tag) => {
                    ServiceError::Unknown
                }
                (Request::Read(..), ServiceError::Unknown) => ServiceError::Unavailable,
                (_, error) if role.is_some() || *error == ServiceError::Unknown => error.clone(),
                _ => ServiceError::NotHere,
            };
            return self.fail(serial, error);
        }
        let Some(floor) = floor.filter(|_| role.is_some()) else { return };
        let at_least = match pending.request {
            Request::Read(_, ReadConsistency::AtLeast(index)) => Some(index.max(floor.index)),
            Request::Read(_, ReadConsistency::Stale) => Some(floor.index),
            Request::Read(_, ReadConsistency::Linearizable) | Request::Propose(..) | Request::Change(..) => {
                None
            }
        };
        let Some(target @ (leader, term)) = target.or(at_least.map(|_| (own, Term(0)))) else { return };
        if pending.target.replace(target) != Some(target) {
            pending.resends = 0;
        } else if now < pending.retry_at {
            return;
        }
        pending.retry_at = now + config.timing.election / 2 * (1 << pending.resends.min(BACKOFF_STEPS));
        pending.resends += 1;
        let (operation, body) = match &mut pending.request {
            Request::Read(question, _) => {
                if self.executor.begin_read(request_tag) {
                    let (question, tag) = (Question(question.clone()), HostTag::Request(request_tag));
                    match at_least {
                        Some(index) => self.host.read_local(group, question, index, tag),
                        None => self.host.read(group, question, ReadMode::Lease, tag),
                    }
                }
                return;
            }
            Request::Change(change, first) => {
                (Operation::Change(change.clone(), Some(*first.get_or_insert(leader))), Vec::new())
            }
            Request::Propose(Session::Named { client, sequence, acked_below }, command) => {
                let key = [&[NAMED], client.as_bytes()].concat();
                let id = RequestId { client: &key, sequence: *sequence, acked_below: *acked_below };
                (Operation::Propose, id.with_command(command))
            }
            Request::Propose(Session::Member | Session::Leader(_), command) => {
                let mut key = Vec::with_capacity(MEMBER_KEY_BYTES_MAX);
                append(&mut key, &(MEMBER, own, call.incarnation));
                let oldest = self.requests.unacked.range((group, 0)..(group, serial)).next();
                let acked_below =
                    oldest.filter(|_| !mutant!(PendingCommandsAcked)).map_or(serial, |(_, oldest)| *oldest);
                (
                    Operation::Propose,
                    RequestId { client: &key, sequence: serial, acked_below }.with_command(command),
                )
            }
        };
        if leader == own {
            return self.execute(request_tag, term, operation, &body);
        }
        // Even after a refusal, a duplicate of the packet may take effect.
        if !mutant!(ForwardTimeoutReportedRefused) {
            pending.error = ServiceError::Unknown;
        }
        self.codec.push(leader, &Message::Request(call, group, term, operation), &body);
    }

    pub(crate) fn on_attempt_result(&mut self, call: CallId, outcome: AttemptResult, body: &[u8]) {
        let Some(pending) = self.requests.pending.get_mut(&call.serial) else { return };
        // A silent replica has sent nothing, so the result is its predecessor's.
        let floor = self.admissions.floor(pending.group);
        let is_own =
            floor.is_some_and(|floor| call.incarnation == salted(self.incarnation, pending.group, floor));
        if !is_own && !mutant!(StaleIncarnationReplyAccepted) {
            return;
        }
        match outcome {
            AttemptResult::Done(index) => match self.take_request(call.serial) {
                Some(Pending { request: Request::Change(..), caller: Caller::Local(tag), .. }) => {
                    self.outputs.push_back(Output::Done { tag, result: Ok(()) });
                }
                Some(Pending { group, caller: Caller::Client(tag), .. }) => {
                    self.respond_to_client(group, tag, Ok((index, body)));
                }
                Some(Pending { caller: Caller::Local(tag), .. }) => {
                    let result =
                        decode(body).map(|value| Response { index, value }).map_err(ServiceError::BadReply);
                    self.outputs.push_back(Output::Reply { tag, result });
                }
                Some(Pending { group, caller, .. }) => {
                    self.report_error(group, caller, ServiceError::Unavailable);
                }
                None => {}
            },
            AttemptResult::Failed(error) => self.fail(call.serial, error),
            AttemptResult::Retry(error) => {
                pending.retry_at = self.clock
                    + self.settings.host.timing.heartbeat
                        * pending.resends.saturating_sub(1).min(PAUSE_HEARTBEATS_MAX);
                if pending.error != ServiceError::Unknown {
                    pending.error = error;
                }
            }
        }
    }

    /// Ends a read with the local replica's answer.
    pub(crate) fn finish_read(
        &mut self,
        serial: u64,
        index: Index,
        answer: AnswerKind<M::Reply, M::Snapshot>,
    ) {
        let Some(Pending { group, caller, .. }) = self.take_request(serial) else { return };
        match (self.groups.get(&group).and_then(|group| group.suspension()), answer, caller) {
            (Some(error), _, caller) | (None, AnswerKind::Query(Err(error)), caller) => {
                self.report_error(group, caller, error);
            }
            (None, AnswerKind::Query(Ok(value)), Caller::Local(tag)) => {
                self.outputs.push_back(Output::Reply { tag, result: Ok(Response { index, value }) });
            }
            (None, AnswerKind::Query(Ok(value)), Caller::Client(tag)) => match encode(&value) {
                Ok(reply) => self.respond_to_client(group, tag, Ok((index, &reply))),
                Err(reason) => self.respond_to_client(group, tag, Err(ServiceError::Refused(reason))),
            },
            (None, AnswerKind::Export(view), Caller::Export(tag)) => {
                self.exports.push_back((tag, Ok(Export { index, view: *view })));
            }
            (None, ..) => unreachable!("a question gets its own kind of answer"),
        }
    }

    fn fail(&mut self, serial: u64, error: ServiceError) {
        match self.take_request(serial) {
            Some(Pending { request: Request::Change(..), caller: Caller::Local(tag), .. }) => {
                self.outputs.push_back(Output::Done { tag, result: Err(error) });
            }
            Some(Pending { group, caller, .. }) => self.report_error(group, caller, error),
            None => {}
        }
    }

    fn report_error(&mut self, group: GroupId, caller: Caller<T>, error: ServiceError) {
        match caller {
            Caller::Local(tag) => self.outputs.push_back(Output::Reply { tag, result: Err(error) }),
            Caller::Client(tag) => self.respond_to_client(group, tag, Err(error)),
            Caller::Export(tag) => self.exports.push_back((tag, Err(error))),
        }
    }

    fn take_request(&mut self, serial: u64) -> Option<Pending<M::Query, T>> {
        let pending = self.requests.pending.remove(&serial)?;
        self.requests.unacked.remove(&(pending.group, serial));
        self.requests.bytes -= pending.request.bytes();
        Some(pending)
    }
}
