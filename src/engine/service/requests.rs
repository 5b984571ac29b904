//! The requester's side: forwards each request to the leader, and retries with backoff until it has a result or times out.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};

use bytes::Bytes;
use kotoba_consensus::raft::{Instant, RoleKind, Term};
use kotoba_host::{GroupId, ReadMode, ReplicaId, Response};

use crate::{
    Change, Output, Service, ServiceError, ServiceMachine,
    executor::RequestTag,
    member::GroupRequest,
    serialized::{append, decode},
    sessions::{MEMBER, NAMED, RequestId},
    wire::{AttemptResult, CallId, Message, Operation},
};

const CLIENT_BYTES_MAX: usize = 256;
/// The longest encoding of a `Stamp`.
const STAMP_BYTES_MAX: u64 = 31;
/// The retry timeout starts at half an election timeout, and doubles this many times.
const BACKOFF_STEPS: u32 = 2;
/// The pause after a refusal grows by a heartbeat with each attempt.
const PAUSE_HEARTBEATS_MAX: u32 = 4;

pub(crate) enum Request<Q> {
    Read(Q),
    Write(Operation, Bytes),
}

impl<Q> Request<Q> {
    fn bytes(&self) -> usize {
        match self {
            Self::Read(_) => 0,
            Self::Write(_, body) => body.len(),
        }
    }
}

struct Pending<Q, T> {
    group: GroupId,
    request: Request<Q>,
    tag: T,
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

impl<M: ServiceMachine, T> Service<M, T> {
    /// Queues a command in a client's session, or else in this member's.
    pub(crate) fn submit_command(
        &mut self,
        group: GroupId,
        client: Option<(&str, u64)>,
        command: &[u8],
        tag: T,
    ) {
        let (mut key, serial) = (Vec::new(), self.requests.last_serial + 1);
        let (sequence, acked_below) = if let Some((name, sequence)) = client {
            key.extend([NAMED].iter().chain(name.as_bytes()));
            (sequence, sequence.saturating_sub(self.settings.session_window - 1))
        } else {
            append(&mut key, &(MEMBER, self.settings.id, self.incarnation));
            let oldest = self.requests.unacked.range((group, 0)..(group, serial)).next();
            (serial, oldest.filter(|_| !mutant!(PendingCommandsAcked)).map_or(serial, |(_, oldest)| *oldest))
        };
        let mut body = Vec::with_capacity(key.len() + command.len() + 24);
        append(&mut body, &RequestId { client: &key, sequence, acked_below });
        body.extend_from_slice(command);
        let refusal = if !(1..=CLIENT_BYTES_MAX).contains(&(key.len() - 1)) {
            "a client's name must have 1 to 256 bytes"
        } else if sequence == u64::MAX {
            "a sequence number must be less than u64::MAX"
        } else if body.len() as u64 + STAMP_BYTES_MAX > self.settings.host.limits.uncommitted_bytes {
            "the command exceeds host.limits.uncommitted_bytes; split it"
        } else {
            self.requests.unacked.extend(client.is_none().then_some((group, serial)));
            return self.submit(group, Request::Write(Operation::Propose, body.into()), tag);
        };
        self.outputs.push_back(Output::Reply { tag, result: Err(ServiceError::Refused(refusal.into())) });
    }

    pub(crate) fn submit(&mut self, group: GroupId, request: Request<M::Query>, tag: T) {
        let requests = &mut self.requests;
        requests.last_serial += 1;
        let is_full = requests.pending.len() >= self.settings.requests_max
            || request.bytes() > 0 && requests.bytes > self.settings.request_bytes_max;
        requests.bytes += request.bytes();
        let (serial, error) = (requests.last_serial, ServiceError::Unavailable);
        requests.pending.insert(
            serial,
            Pending {
                group,
                request,
                tag,
                deadline: None,
                target: None,
                retry_at: Instant(0),
                resends: 0,
                error,
            },
        );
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
        let (group, call) = (pending.group, CallId { incarnation: self.incarnation, serial });
        let request_tag = RequestTag { requester: own, call, group };
        let timeout = match pending.request {
            Request::Write(Operation::Change(Change::AddVoter(..), _), _) => config.catch_up_timeout,
            Request::Read(_) | Request::Write(..) => config.request_timeout,
        };
        let role = self
            .host
            .replica(group)
            .map(|replica| replica.role())
            .filter(|it| it.role != RoleKind::Faulted && !self.is_shut_down);
        let is_starting = matches!(self.lifecycle.get(&group), Some((GroupRequest::Add, _)));
        if role.is_none() && !is_starting || *pending.deadline.get_or_insert(now + timeout) <= now {
            let error = match (&pending.request, &pending.error) {
                (Request::Write(..), _) if self.executor.is_running(request_tag) => ServiceError::Unknown,
                (_, error) if role.is_some() || *error == ServiceError::Unknown => error.clone(),
                _ => ServiceError::NotHere,
            };
            return self.fail(serial, error);
        }
        let Some(target @ (leader, term)) = role.and_then(|role| Some((role.leader?, role.term))) else {
            return;
        };
        if pending.target.replace(target) != Some(target) {
            pending.resends = 0;
        } else if now < pending.retry_at {
            return;
        }
        pending.retry_at = now + config.timing.election / 2 * (1 << pending.resends.min(BACKOFF_STEPS));
        pending.resends += 1;
        match &mut pending.request {
            Request::Read(query) if self.executor.begin_read(request_tag) => {
                self.host.read(group, query.clone(), ReadMode::Lease, request_tag);
            }
            Request::Read(_) => {}
            Request::Write(operation, body) => {
                if let Operation::Change(_, first @ None) = operation {
                    *first = Some(leader);
                }
                let (operation, body) = (operation.clone(), body.clone());
                if leader == own {
                    return self.execute(request_tag, term, operation, &body);
                }
                // Even after a refusal, a duplicate of the packet may take effect.
                if !mutant!(ForwardTimeoutReportedRefused) {
                    pending.error = ServiceError::Unknown;
                }
                self.codec.push(leader, &Message::Request(call, group, term, operation), &body);
            }
        }
    }

    pub(crate) fn on_attempt_result(&mut self, call: CallId, outcome: AttemptResult, body: &[u8]) {
        let is_own = call.incarnation == self.incarnation || mutant!(StaleIncarnationReplyAccepted);
        let Some(pending) = self.requests.pending.get_mut(&call.serial).filter(|_| is_own) else { return };
        match outcome {
            AttemptResult::Done(_) if matches!(pending.request, Request::Write(Operation::Change(..), _)) => {
                let done = self
                    .requests
                    .pending
                    .remove(&call.serial)
                    .map(|it| Output::Done { tag: it.tag, result: Ok(()) });
                self.outputs.extend(done);
            }
            AttemptResult::Done(index) => self.finish(
                call.serial,
                decode(body).map(|value| Response { index, value }).map_err(ServiceError::BadReply),
            ),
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

    fn fail(&mut self, serial: u64, error: ServiceError) {
        self.finish(serial, Err(error));
    }

    pub(crate) fn finish(&mut self, serial: u64, result: Result<Response<M::Reply>, ServiceError>) {
        let Some(Pending { group, request, tag, .. }) = self.requests.pending.remove(&serial) else { return };
        self.requests.unacked.remove(&(group, serial));
        self.requests.bytes -= request.bytes();
        self.outputs.push_back(match request {
            Request::Write(Operation::Change(..), _) => Output::Done { tag, result: result.map(drop) },
            Request::Read(_) | Request::Write(Operation::Propose, _) => Output::Reply { tag, result },
        });
    }
}
