//! Proposals and reads, from submission to their one outcome.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{GroupId, Index, Input, Instant, Limbo, Now, Position, Proposal, ReadId, ReadMode, Refusal},
};
use kotoba_storage::wal::EntryKind;

use super::{Effects, Engine, Group, STAGED, Staged, Step, known};
use crate::{Action, RequestError, Response, StateMachine};

/// Pending requests are scanned for timeouts at most this often per timeout.
const SCANS_PER_TIMEOUT: u32 = 8;

#[derive(Clone, Debug)]
pub(super) struct Requests<Q, T> {
    /// Ordered by index. An index occurs twice if this replica appended there in two terms: the earlier entry may survive
    /// in another log, and either may be committed.
    proposals: VecDeque<Appended<T>>,
    /// Reads that wait for their read index.
    unconfirmed: BTreeMap<ReadId, Read<Q, T>>,
    /// Reads that wait until that index is applied.
    confirmed: Vec<(Index, Read<Q, T>)>,
    reads_begun: u64,
    /// When the outstanding timer of `Step::Expire` fires.
    timer: Option<Instant>,
}

/// A request that has a log entry.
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
            proposals: VecDeque::new(),
            unconfirmed: BTreeMap::new(),
            confirmed: Vec::new(),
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
        if self.group(id).is_none() {
            tags.into_iter().for_each(|tag| self.effects.reply(tag, Err(RequestError::Unavailable)));
            return None;
        }
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let bytes = commands.iter().map(|command| command.len() as u64).sum();
        self.staged = Staged::Proposal { commands, tags };
        Some(NodeInput::Group {
            group: id,
            input: Input::Propose(Proposal { count, bytes, payload: STAGED }),
        })
    }

    /// The input that begins a linearizable read.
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
        let requests = &mut known(&mut self.groups, id).requests;
        requests.reads_begun += 1;
        let read = ReadId(requests.reads_begun);
        requests.unconfirmed.insert(read, Read { query, deadline, tag });
        Some(NodeInput::Group { group: id, input: Input::Read { read, mode } })
    }

    pub(super) fn proposed(&mut self, now: Now, id: GroupId, first: Index, last: Position) {
        let deadline = self.start_timeout(now, id);
        let group = known(&mut self.groups, id);
        match mem::replace(&mut self.staged, Staged::Nothing) {
            Staged::Proposal { tags, .. } => {
                let proposals = &mut group.requests.proposals;
                let overlaps = proposals.back().is_some_and(|newest| newest.position.index >= first);
                let positions = (first.0..).map(|index| Position::new(Index(index), last.term));
                proposals.extend(tags.into_iter().zip(positions).map(|(tag, position)| Appended {
                    position,
                    deadline,
                    tag,
                }));
                if overlaps {
                    proposals.make_contiguous().sort_by_key(|proposal| proposal.position.index);
                }
            }
            Staged::Change(tag) => group.changes.appended.push(Appended { position: last, deadline, tag }),
            Staged::Promotion(place) => group.changes.promotion_appended(place),
            Staged::Received(_) | Staged::Nothing => {}
        }
    }

    pub(super) fn proposal_refused(&mut self, id: GroupId, reason: Refusal) {
        let error = self.error_of(id, reason);
        match mem::replace(&mut self.staged, Staged::Nothing) {
            Staged::Proposal { tags, .. } => {
                tags.into_iter().for_each(|tag| self.effects.reply(tag, Err(error)));
            }
            Staged::Change(tag) => self.effects.reconfigured(tag, Err(error)),
            Staged::Promotion(place) => self.promotion_refused(id, place, error),
            Staged::Received(_) | Staged::Nothing => {}
        }
    }

    /// A read has its index. Under an inherited lease it must not depend on the entries in `limbo`.
    pub(super) fn read_confirmed(&mut self, id: GroupId, read: ReadId, index: Index, limbo: Option<Limbo>) {
        let group = known(&mut self.groups, id);
        let Some(read) = group.requests.unconfirmed.remove(&read) else { return };
        let is_independent = |Limbo { first, last }| {
            self.log.entries(id, first, last, u64::MAX).is_ok_and(|entries| {
                let mut commands = entries.iter().filter(|entry| entry.kind == EntryKind::Normal);
                !commands.any(|entry| M::conflicts(&entry.payload, &read.query))
            })
        };
        if !limbo.is_none_or(is_independent) {
            return self.effects.reply(read.tag, Err(RequestError::Busy));
        }
        match group.machine.as_ref().filter(|_| index <= group.applied.index || mutant!(M229)) {
            Some(machine) => {
                let value = machine.query(&read.query);
                self.effects.reply(read.tag, Ok(Response { index: group.applied.index, value }));
            }
            None => group.requests.confirmed.push((index, read)),
        }
    }

    pub(super) fn read_refused(&mut self, id: GroupId, read: ReadId, reason: Refusal) {
        let error = self.error_of(id, reason);
        if let Some(read) = known(&mut self.groups, id).requests.unconfirmed.remove(&read) {
            self.effects.reply(read.tag, Err(error));
        }
    }

    /// The refusal that names the current leader.
    pub(super) fn not_leader(&self, id: GroupId) -> RequestError {
        RequestError::NotLeader(self.node.replica(id).and_then(|replica| replica.role().leader))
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

    /// The deadline of a request that begins now. One timer per group serves all requests.
    fn start_timeout(&mut self, now: Now, id: GroupId) -> Instant {
        let deadline = now.monotonic + self.config.request_timeout;
        self.set_timer(id, deadline);
        deadline
    }

    fn set_timer(&mut self, id: GroupId, at: Instant) {
        let timer = &mut known(&mut self.groups, id).requests.timer;
        if timer.is_none() {
            *timer = Some(at);
            self.effects.timer(at, Step::Expire(id));
        }
    }

    pub(super) fn expire(&mut self, now: Now, id: GroupId) {
        let not_leader = self.not_leader(id);
        let group = known(&mut self.groups, id);
        let (applied, failed) = (group.applied, group.failed);
        let is_due = |deadline| failed || deadline <= now.monotonic;
        let end = |request: &Appended<T>| {
            // Terms never fall along the log, so an unapplied entry of an earlier term can never be committed.
            let is_lost = request.position.index > applied.index && request.position.term < applied.term;
            let timed_out = if mutant!(M232) { not_leader } else { RequestError::Unknown };
            if is_lost { Some(not_leader) } else { is_due(request.deadline).then_some(timed_out) }
        };
        group.end_appended(end, &mut self.effects);
        let Requests { proposals, unconfirmed, confirmed, timer, .. } = &mut group.requests;
        let reads = unconfirmed.extract_if(.., |_, read| is_due(read.deadline)).map(|(_, read)| read);
        for read in
            reads.chain(confirmed.extract_if(.., |(_, read)| is_due(read.deadline)).map(|(_, read)| read))
        {
            self.effects.reply(read.tag, Err(RequestError::Unavailable));
        }
        timer.take_if(|at| *at <= now.monotonic);
        let reads = unconfirmed.values().chain(confirmed.iter().map(|(_, read)| read));
        let appended = proposals.iter().chain(&group.changes.appended);
        let next = reads.map(|read| read.deadline).chain(appended.map(|request| request.deadline)).min();
        if failed {
            group.changes.abandon(&mut self.effects);
        }
        if let Some(next) = next.filter(|_| !mutant!(M233)) {
            self.set_timer(id, next.max(now.monotonic + self.config.request_timeout / SCANS_PER_TIMEOUT));
        }
    }
}

impl<M: StateMachine, T> Group<M, T> {
    /// Whether a request waits for a log entry.
    pub(super) fn has_requests(&self) -> bool {
        !self.requests.proposals.is_empty() || !self.changes.appended.is_empty()
    }

    /// Ends the proposals up to the applied index: with their result, or with `lost` if another entry took their place.
    pub(super) fn answer_proposals(
        &mut self,
        results: impl Iterator<Item = (Position, M::Reply)>,
        lost: RequestError,
        effects: &mut Effects<M, T>,
    ) {
        let proposals = &mut self.requests.proposals;
        let mut results = results.peekable();
        while let Some(Appended { position, tag, .. }) =
            proposals.pop_front_if(|proposal| proposal.position.index <= self.applied.index)
        {
            while results.next_if(|(applied, _)| applied.index < position.index).is_some() {}
            let own = results.next_if(|(applied, _)| {
                *applied == position || mutant!(M230) && applied.index == position.index
            });
            effects.reply(tag, own.map(|(_, value)| Response { index: position.index, value }).ok_or(lost));
        }
    }

    /// Ends the proposals and membership changes for which `end` returns an error.
    pub(super) fn end_appended(
        &mut self,
        end: impl Fn(&Appended<T>) -> Option<RequestError>,
        effects: &mut Effects<M, T>,
    ) {
        for proposal in mem::take(&mut self.requests.proposals) {
            match end(&proposal) {
                Some(error) => effects.reply(proposal.tag, Err(error)),
                None => self.requests.proposals.push_back(proposal),
            }
        }
        for change in mem::take(&mut self.changes.appended) {
            match end(&change) {
                Some(error) => effects.reconfigured(change.tag, Err(error)),
                None => self.changes.appended.push(change),
            }
        }
    }

    /// Answers the confirmed reads whose index is applied.
    pub(super) fn serve_reads(&mut self, effects: &mut Effects<M, T>) {
        let (Some(machine), applied) = (&self.machine, self.applied.index) else { return };
        for (_, read) in self.requests.confirmed.extract_if(.., |(index, _)| *index <= applied) {
            effects.reply(read.tag, Ok(Response { index: applied, value: machine.query(&read.query) }));
        }
    }
}
