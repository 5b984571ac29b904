//! Pending proposals and reads. Each is tracked from submission until its single outcome.

use alloc::{collections::BTreeMap, vec::Vec};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{GroupId, Index, Input, Instant, Limbo, Now, Position, ReadId, ReadMode, Refusal},
};
use kotoba_storage::wal::EntryKind;

use super::{Effects, Engine, Group, Staged, Step, expect_group};
use crate::{
    Action, ApplyMode, RequestError, Response, StateMachine,
    replicas::{AppliedWaiters, ProposalQueue},
};

/// Pending requests are scanned for timeouts at most this often per timeout.
const SCANS_PER_TIMEOUT: u32 = 8;

#[derive(Clone, Debug)]
pub(super) struct Requests<Q, T> {
    /// Appended proposals, with their deadlines.
    proposals: ProposalQueue<(Instant, T)>,
    /// Reads that wait for their read index.
    unconfirmed: BTreeMap<ReadId, Read<Q, T>>,
    /// Reads that wait until that index is applied.
    confirmed: AppliedWaiters<Read<Q, T>>,
    reads_begun: u64,
    /// When the outstanding timer of `Step::Expire` fires.
    timer: Option<Instant>,
}

/// A membership change that has a log entry.
#[derive(Clone, Debug)]
pub(super) struct Appended<T> {
    pub(super) position: Position,
    pub(super) deadline: Instant,
    pub(super) tag: T,
}

#[derive(Clone, Debug)]
struct Read<Q, T> {
    query: Q,
    deadline: Instant,
    tag: T,
}

impl<Q, T> Default for Requests<Q, T> {
    fn default() -> Self {
        Self {
            proposals: ProposalQueue::default(),
            unconfirmed: BTreeMap::new(),
            confirmed: AppliedWaiters::default(),
            reads_begun: 0,
            timer: None,
        }
    }
}

impl<M: StateMachine, T> Effects<M, T> {
    fn reply(&mut self, tag: T, result: Result<Response<M::Reply>, RequestError>) {
        self.action(Action::Reply { tag, result });
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The input that proposes these commands. Each has a tag.
    pub fn propose(&mut self, id: GroupId, commands: Vec<Bytes>, tags: Vec<T>) -> Option<NodeInput> {
        let error = match self.config.apply_mode {
            _ if self.group(id).is_none() => RequestError::Unavailable,
            ApplyMode::Background { backlog } if self.replicas.backlog(id) > backlog && self.leads(id) => {
                RequestError::Busy
            }
            ApplyMode::Inline | ApplyMode::Background { .. } => {
                self.staged = Staged::Proposal(tags);
                return Some(NodeInput::Group { group: id, input: self.replicas.propose(commands) });
            }
        };
        tags.into_iter().for_each(|tag| self.effects.reply(tag, Err(error)));
        None
    }

    fn leads(&self, id: GroupId) -> bool {
        self.node().replica(id).is_some_and(|own| own.role().leader == Some(own.id()))
    }

    /// The input that starts a linearizable read.
    pub fn read(
        &mut self,
        now: Now,
        id: GroupId,
        (query, mode): (M::Query, ReadMode),
        tag: T,
    ) -> Option<NodeInput> {
        if self.group(id).is_none() {
            self.effects.reply(tag, Err(RequestError::Unavailable));
            return None;
        }
        let deadline = self.start_timeout(now, id);
        let requests = &mut expect_group(&mut self.groups, id).requests;
        requests.reads_begun += 1;
        let read = ReadId(requests.reads_begun);
        requests.unconfirmed.insert(read, Read { query, deadline, tag });
        Some(NodeInput::Group { group: id, input: Input::Read { read, mode } })
    }

    /// Answers a query from the local state, once that includes `index`.
    pub(crate) fn read_local(&mut self, now: Now, id: GroupId, (query, index): (M::Query, Index), tag: T) {
        if self.group(id).is_none() {
            return self.refuse(tag, RequestError::Unavailable);
        }
        let deadline = self.start_timeout(now, id);
        self.read_when_applied(id, index, Read { query, deadline, tag });
    }

    pub(crate) fn refuse(&mut self, tag: T, error: RequestError) {
        self.effects.reply(tag, Err(error));
    }

    pub(super) fn proposed(&mut self, now: Now, id: GroupId, first: Index, last: Position) {
        let deadline = self.start_timeout(now, id);
        let group = expect_group(&mut self.groups, id);
        match mem::replace(&mut self.staged, Staged::Nothing) {
            Staged::Proposal(tags) => {
                group.requests.proposals.append(
                    first,
                    last.term,
                    tags.into_iter().map(|tag| (deadline, tag)),
                );
            }
            Staged::Change(tag) => group.changes.appended.push(Appended { position: last, deadline, tag }),
            Staged::Promotion(slot) => group.changes.promotion_appended(slot),
            Staged::Nothing => {}
        }
    }

    pub(super) fn proposal_refused(&mut self, id: GroupId, reason: Refusal) {
        let error = self.error_of(id, reason);
        match mem::replace(&mut self.staged, Staged::Nothing) {
            Staged::Proposal(tags) => {
                tags.into_iter().for_each(|tag| self.effects.reply(tag, Err(error)));
            }
            Staged::Change(tag) => self.effects.reconfigured(tag, Err(error)),
            Staged::Promotion(slot) => self.promotion_refused(id, slot, error),
            Staged::Nothing => {}
        }
    }

    /// Handles a confirmed read index. Under an inherited lease, the read must not depend on the entries in `limbo`.
    pub(super) fn read_confirmed(&mut self, id: GroupId, read: ReadId, index: Index, limbo: Option<Limbo>) {
        let group = expect_group(&mut self.groups, id);
        let Some(read) = group.requests.unconfirmed.remove(&read) else { return };
        let is_independent = |Limbo { first, last }| {
            self.replicas.log().entries(id, first, last, u64::MAX).is_ok_and(|entries| {
                let mut commands = entries.iter().filter(|entry| entry.kind == EntryKind::Normal);
                !commands.any(|entry| M::conflicts(&entry.payload, &read.query))
            })
        };
        if !limbo.is_none_or(is_independent) {
            return self.effects.reply(read.tag, Err(RequestError::Busy));
        }
        self.read_when_applied(id, index, read);
    }

    fn read_when_applied(&mut self, id: GroupId, index: Index, read: Read<M::Query, T>) {
        let group = expect_group(&mut self.groups, id);
        let applied = group.machine.as_ref().map(|_| group.applied.index);
        if let (Some(read), Some(machine)) =
            (group.requests.confirmed.wait(index, applied, read), &group.machine)
        {
            let value = machine.query(&read.query);
            self.effects.reply(read.tag, Ok(Response { index: group.applied.index, value }));
        }
    }

    pub(super) fn read_refused(&mut self, id: GroupId, read: ReadId, reason: Refusal) {
        let error = self.error_of(id, reason);
        if let Some(read) = expect_group(&mut self.groups, id).requests.unconfirmed.remove(&read) {
            self.effects.reply(read.tag, Err(error));
        }
    }

    /// A `NotLeader` error that names the current leader.
    pub(super) fn not_leader(&self, id: GroupId) -> RequestError {
        RequestError::NotLeader(self.replicas.node().replica(id).and_then(|replica| replica.role().leader))
    }

    pub(super) fn error_of(&self, id: GroupId, reason: Refusal) -> RequestError {
        match reason {
            Refusal::NotLeader(leader) => RequestError::NotLeader(leader),
            Refusal::LeadershipLost => self.not_leader(id),
            Refusal::Busy(_) => RequestError::Busy,
            Refusal::NoSuccessor => RequestError::NoSuccessor,
            Refusal::Malformed => RequestError::TooLarge,
            Refusal::Reconfiguration(refusal) => RequestError::Membership(refusal),
            Refusal::Faulted => RequestError::Unavailable,
        }
    }

    /// The deadline of a request that starts now. One timer per group serves all requests.
    fn start_timeout(&mut self, now: Now, id: GroupId) -> Instant {
        let deadline = now.monotonic + self.config.request_timeout;
        self.set_timer(id, deadline);
        deadline
    }

    fn set_timer(&mut self, id: GroupId, at: Instant) {
        let timer = &mut expect_group(&mut self.groups, id).requests.timer;
        if timer.is_none() {
            *timer = Some(at);
            self.effects.timer(at, Step::Expire(id));
        }
    }

    pub(super) fn expire(&mut self, now: Now, id: GroupId) {
        let not_leader = self.not_leader(id);
        let Some(group) = self.groups.get_mut(&id) else { return };
        let (applied, failed) = (group.applied, group.failed);
        let is_due = |deadline| failed || deadline <= now.monotonic;
        let end = |position: Position, deadline| {
            // Terms never decrease along the log, so an unapplied entry of an earlier term can never be committed.
            let is_lost = position.index > applied.index && position.term < applied.term;
            let timed_out = if mutant!(TimedOutProposalRefused) { not_leader } else { RequestError::Unknown };
            if is_lost { Some(not_leader) } else { is_due(deadline).then_some(timed_out) }
        };
        group.end_appended(end, &mut self.effects);
        let Requests { proposals, unconfirmed, confirmed, timer, .. } = &mut group.requests;
        let reads = unconfirmed.extract_if(.., |_, read| is_due(read.deadline)).map(|(_, read)| read);
        for read in reads.chain(confirmed.take_if(|read| is_due(read.deadline))) {
            self.effects.reply(read.tag, Err(RequestError::Unavailable));
        }
        timer.take_if(|at| *at <= now.monotonic);
        let reads = unconfirmed.values().chain(confirmed.iter());
        let appended = proposals
            .iter()
            .map(|(deadline, _)| *deadline)
            .chain(group.changes.appended.iter().map(|change| change.deadline));
        let next = reads.map(|read| read.deadline).chain(appended).min();
        if failed {
            group.changes.abandon(&mut self.effects);
        }
        if let Some(next) = next.filter(|_| !mutant!(RequestTimerNotRearmed)) {
            self.set_timer(id, next.max(now.monotonic + self.config.request_timeout / SCANS_PER_TIMEOUT));
        }
    }
}

impl<M: StateMachine, T> Group<M, T> {
    /// Whether a request waits for a log entry.
    pub(super) fn has_requests(&self) -> bool {
        !self.requests.proposals.is_empty() || !self.changes.appended.is_empty()
    }

    /// Completes the proposals up to the applied index: with their result, or with `lost` if their entry was overwritten.
    pub(super) fn answer_proposals(
        &mut self,
        results: impl Iterator<Item = (Position, M::Reply)>,
        lost: RequestError,
        effects: &mut Effects<M, T>,
    ) {
        let proposals = &mut self.requests.proposals;
        let mut results = results.peekable();
        while let Some(((_, tag), own)) = proposals.pop_decided(self.applied.index, |index| {
            while results.next_if(|(applied, _)| applied.index < index).is_some() {}
            results.peek().filter(|(applied, _)| applied.index == index).map(|(applied, _)| applied.term)
        }) {
            let response = own.and_then(|index| Some(Response { index, value: results.next()?.1 }));
            effects.reply(tag, response.ok_or(lost));
        }
    }

    /// Fails the proposals and membership changes for which `end` returns an error.
    pub(super) fn end_appended(
        &mut self,
        end: impl Fn(Position, Instant) -> Option<RequestError>,
        effects: &mut Effects<M, T>,
    ) {
        self.requests.proposals.retain_map(|position, (deadline, tag)| {
            let Some(error) = end(position, deadline) else { return Some((deadline, tag)) };
            effects.reply(tag, Err(error));
            None
        });
        for change in mem::take(&mut self.changes.appended) {
            match end(change.position, change.deadline) {
                Some(error) => effects.reconfigured(change.tag, Err(error)),
                None => self.changes.appended.push(change),
            }
        }
    }

    /// Answers the confirmed reads whose index is applied.
    pub(super) fn serve_reads(&mut self, effects: &mut Effects<M, T>) {
        let (Some(machine), applied) = (&self.machine, self.applied.index) else { return };
        for read in self.requests.confirmed.take_ready(applied) {
            effects.reply(read.tag, Ok(Response { index: applied, value: machine.query(&read.query) }));
        }
    }
}
