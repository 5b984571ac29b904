//! Requests to the host layer, and checks of their outcomes: each ends once and in time, a result belongs to the request's
//! own entry, and a refused request is never committed.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::{
    host::{RequestError, Response, engine::Step},
    multiraft::NodeInput,
    raft::{
        ConfigurationChange, GroupId, Index, Input, Instant, Limbo, Position, ReadId, ReadMode, Refusal,
        ReplicaId, RoleKind,
    },
    storage::wal::EntryKind,
};

use super::{World, host::Asker};
use crate::{
    check::{Check, transfer},
    choice::Topic,
    machine::StateMachine,
    situations::Situation,
    trace::Kind,
};

/// Chance that an operator leaves the promotion of a new learner to the layer.
const AUTOMATIC_PROMOTIONS: u32 = 300;

/// The tag of a request.
pub(crate) type TicketId = u64;

/// The pending requests of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tickets {
    open: BTreeMap<TicketId, Ticket>,
    issued: TicketId,
    /// Those of the input being handled.
    current: Range<TicketId>,
    /// Whether that input proposes commands.
    proposing: bool,
    /// Reads that the core has not answered, and what was committed when each began.
    reads: HashMap<(GroupId, ReadId), (TicketId, Index)>,
    /// Reads by the index that they wait for.
    confirmed: BTreeSet<(GroupId, Index, TicketId)>,
    /// The newest proposal at each index.
    appended: BTreeMap<(GroupId, Index), TicketId>,
    /// When each group's latest timeout timer fires.
    pub(crate) timers: BTreeMap<GroupId, Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Ticket {
    group: GroupId,
    asker: Option<Asker>,
    begun: Instant,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Submitted,
    Appended(Position),
    /// A read has its index. Under an inherited lease, its answer also holds at a later one.
    Confirmed {
        index: Index,
        inherited: Option<Index>,
    },
    /// A read under an inherited lease depends on an entry that may be committed, so it must be refused.
    Conflicting,
    Promotion(ReplicaId),
}

impl<M: StateMachine> World<M> {
    /// Opens a ticket for each asker, for the duration of `submit`.
    fn with_tickets(
        &mut self,
        (at, group): (usize, GroupId),
        askers: impl IntoIterator<Item = Option<Asker>>,
        stage: Stage,
        submit: impl FnOnce(&mut Self, Range<TicketId>),
    ) {
        let begun = self.hosts[at].clock.now(self.now).monotonic;
        let tickets = &mut self.process(at).tickets;
        let first = tickets.issued;
        for asker in askers {
            tickets.open.insert(tickets.issued, Ticket { group, asker, begun, stage });
            tickets.issued += 1;
        }
        let ids = first..tickets.issued;
        tickets.current = ids.clone();
        submit(self, ids);
        self.process(at).tickets.current = 0..0;
        self.check_group(at, group);
    }

    pub(super) fn propose(
        &mut self,
        at: usize,
        group: GroupId,
        askers: Vec<Option<Asker>>,
        commands: Vec<Bytes>,
    ) {
        self.with_tickets((at, group), askers, Stage::Submitted, |world, ids| {
            world.call(at, |engine, _| engine.propose(group, commands, ids.collect()));
        });
    }

    /// Begins a client's read, or without one a probe of whether a replica would serve it.
    pub(super) fn begin_read(&mut self, at: usize, group: GroupId, read: Option<(Asker, M::Operation)>) {
        let (asker, query) = read.unzip();
        let now = self.hosts[at].clock.now(self.now);
        let client = asker.map_or(0, |asker| asker.client);
        let leased = self.choices.chance(Topic::ReadMode, client, self.profile.leased_reads);
        if leased && self.process(at).node().replica(group).is_some_and(|replica| replica.holds_lease(now)) {
            self.situations.count(Situation::ReadByLease);
        }
        let mode = if leased { ReadMode::Lease } else { ReadMode::Index };
        self.with_tickets((at, group), [asker], Stage::Submitted, |world, ids| {
            world.call(at, |engine, now| engine.read(now, group, (query, mode), ids.start));
        });
    }

    pub(super) fn ask_for(&mut self, at: usize, group: GroupId, change: ConfigurationChange) {
        self.say(Kind::Members, Some(at), || format!("{group}: asked for {change:?}"));
        if let ConfigurationChange::AddLearner(replica) = change
            && M::HOST_FAULTS
            && self.choices.chance(Topic::Operator, 0, AUTOMATIC_PROMOTIONS)
        {
            return self.with_tickets((at, group), [None], Stage::Promotion(replica), |world, ids| {
                world.tell(at, |engine, now| engine.add_voter(now, group, replica, ids.start));
            });
        }
        self.with_tickets((at, group), [None], Stage::Submitted, |world, ids| {
            world.call(at, |engine, _| engine.reconfigure(group, change, ids.start));
        });
    }

    /// Notes an input that the core must answer.
    pub(super) fn note_request(&mut self, at: usize, input: &NodeInput) {
        let &NodeInput::Group { group, ref input } = input else { return };
        let payload = match *input {
            Input::Propose(proposal) => proposal.payload,
            Input::Reconfigure { payload, .. } => payload,
            Input::Read { read, .. } => {
                let (committed, now) = (self.decided.get(&group).copied().unwrap_or_default(), self.now);
                let tickets = &mut self.process(at).tickets;
                tickets.reads.insert((group, read), (tickets.current.start, committed));
                return self.owe(at, group, |answers| answers.read(read, now));
            }
            _ => return,
        };
        self.process(at).tickets.proposing = matches!(input, Input::Propose(_));
        self.owe(at, group, |answers| answers.propose(payload));
    }

    pub(super) fn on_proposed(&mut self, at: usize, group: GroupId, first: Index, last: Position) {
        let process = self.process(at);
        let tickets = &mut process.tickets;
        for (id, index) in tickets.current.clone().zip((first.0..).map(Index)) {
            let Some(ticket) = tickets.open.get_mut(&id) else { continue };
            ticket.stage = Stage::Appended(Position::new(index, last.term));
            // The client of an earlier term's proposal at this index is left to its timeout.
            let earlier = ticket.asker.and_then(|_| tickets.appended.insert((group, index), id));
            if let Some(earlier) = earlier.and_then(|earlier| tickets.open.get_mut(&earlier)) {
                earlier.asker = None;
            }
        }
        let replica = process.node().replica(group).filter(|_| process.tickets.proposing);
        let verdict = replica.map_or(Ok(()), |replica| transfer::proposed(group, replica));
        self.judge(verdict);
    }

    pub(super) fn on_proposal_refused(&mut self, at: usize, group: GroupId, reason: Refusal) {
        if !self.process(at).tickets.proposing {
            self.situations.count(Situation::MembersRefused);
            self.say(Kind::Members, Some(at), || format!("{group} refuses a change: {reason:?}"));
        } else if matches!(reason, Refusal::Busy(_)) {
            self.situations.count(Situation::RefusedBusy);
        }
    }

    /// The core has answered a read: with its index, or not.
    pub(super) fn on_read_index(
        &mut self,
        at: usize,
        group: GroupId,
        read: ReadId,
        answer: Option<(Index, Option<Limbo>)>,
    ) {
        self.note(at, group, |answers| answers.has_read(group, read));
        let process = self.hosts[at].process.as_mut().expect("it runs");
        let tickets = &mut process.tickets;
        let Some(((id, committed), (index, limbo))) = tickets.reads.remove(&(group, read)).zip(answer) else {
            return;
        };
        if let Some(ticket) = tickets.open.get_mut(&id) {
            ticket.stage = Stage::Confirmed { index, inherited: limbo.map(|_| committed) };
            tickets.confirmed.insert((group, index, id));
            if let Some(Limbo { first, last }) = limbo
                && let Some(read) = ticket.asker.and_then(|asker| self.clients.operation(asker))
                && let Ok(entries) = process.engine.log().entries(group, first, last, u64::MAX)
                && entries
                    .iter()
                    .any(|entry| entry.kind == EntryKind::Normal && M::touches(&entry.payload, read))
            {
                tickets.confirmed.remove(&(group, index, id));
                ticket.stage = Stage::Conflicting;
            }
        }
        if process.node().replica(group).is_some_and(|replica| replica.role().role != RoleKind::Leader) {
            self.situations.count(Situation::ReadAtFollower);
        }
    }

    /// A proposal or a read has ended.
    pub(super) fn on_outcome(
        &mut self,
        at: usize,
        id: TicketId,
        result: Result<Response<Option<M::Answer>>, RequestError>,
    ) {
        let Some(ticket) = self.close_ticket(at, id, result.as_ref().map(drop).map_err(|error| *error))
        else {
            return;
        };
        let mut answer = result.ok().and_then(|Response { index, value }| Some((index, value?)));
        let Some(asker) = ticket.asker else { return };
        if matches!(ticket.stage, Stage::Conflicting) && answer.is_some() {
            let what =
                format!("{}: a read under an inherited lease ignores a conflicting entry", ticket.group);
            return self.fail(Check::ReadIndex, what);
        }
        if let Stage::Confirmed { index, inherited } = ticket.stage {
            if let Some((served, _)) = &mut answer {
                if *served < index {
                    let what =
                        format!("{}: a read with the index {index} is served at {served}", ticket.group);
                    return self.fail(Check::ReadIndex, what);
                }
                if let Some(committed) = inherited {
                    self.situations.count(Situation::ReadInherited);
                    *served = committed.max(*served);
                }
            }
            if !self.clients.is_waiting(asker) {
                return;
            }
        }
        self.reply(at, asker, answer);
    }

    /// A membership change has ended.
    pub(super) fn on_reconfigured(&mut self, at: usize, id: TicketId, result: Result<(), RequestError>) {
        let Some(Ticket { group, stage, .. }) = self.close_ticket(at, id, result).filter(|_| result.is_ok())
        else {
            return;
        };
        let (process, ledger) = (self.hosts[at].process.as_ref().expect("it runs"), &self.ledgers[&group]);
        let is_done = match stage {
            Stage::Appended(position) => (position.index.0..=ledger.last().index.0).any(|index| {
                ledger.configuration_at(Index(index)).is_some_and(|members| !members.is_joint())
            }),
            Stage::Promotion(voter) => {
                process.node().replica(group).is_some_and(|own| own.configuration().is_voter(voter))
            }
            Stage::Submitted | Stage::Confirmed { .. } | Stage::Conflicting => false,
        };
        if !is_done {
            self.fail(
                Check::Answers,
                format!("{group}: an unfinished change is reported as done: {stage:?}"),
            );
        }
    }

    /// Compares an outcome with what is committed.
    fn close_ticket(&mut self, at: usize, id: TicketId, result: Result<(), RequestError>) -> Option<Ticket> {
        let tickets = &mut self.process(at).tickets;
        let Some(ticket @ Ticket { group, stage, .. }) = tickets.open.remove(&id) else {
            self.fail(Check::Answers, format!("request {id} ends twice"));
            return None;
        };
        let is_right = match stage {
            Stage::Appended(position) => {
                tickets.appended.remove(&(group, position.index));
                let ledger = &self.ledgers[&group];
                let committed = ledger.term_at(position.index);
                match result {
                    Ok(()) => committed == Some(position.term),
                    Err(RequestError::Unknown) => true,
                    Err(_) => {
                        self.situations.count(Situation::ProposalLost);
                        committed.map_or(ledger.last().term > position.term, |term| term != position.term)
                    }
                }
            }
            Stage::Confirmed { index, .. } => tickets.confirmed.remove(&(group, index, id)),
            Stage::Submitted => result.is_err(),
            Stage::Promotion(_) | Stage::Conflicting => true,
        };
        if !is_right {
            self.fail(
                Check::Answers,
                format!("{group}: the log contradicts {result:?} for a request {stage:?}"),
            );
        }
        Some(ticket)
    }

    /// No confirmed read may wait for an index that is applied.
    pub(super) fn check_reads_served(&mut self, at: usize, group: GroupId) {
        let process = self.process(at);
        let due = (group, Index::ZERO, 0)..=(group, process.applied(group), TicketId::MAX);
        if let Some(&(_, index, _)) = process.tickets.confirmed.range(due).next() {
            self.fail(Check::Answers, format!("{group}: a read still waits for {index}, which is applied"));
        }
    }

    /// Lets requests time out. None may be left that is overdue, or that has no timer.
    pub(super) fn expire(&mut self, at: usize, group: GroupId) {
        self.call(at, |engine, now| engine.step(now, Step::Expire(group)));
        let (now, timeout) = (self.hosts[at].clock.now(self.now).monotonic, self.hosting.request_timeout);
        let tickets = &self.process(at).tickets;
        let has_timer = tickets.timers.get(&group).is_some_and(|due| *due > now);
        let is_timed =
            |ticket: &&Ticket| ticket.group == group && !matches!(ticket.stage, Stage::Promotion(_));
        if let Some(oldest) = tickets.open.values().find(is_timed)
            && (oldest.begun + timeout <= now || !has_timer)
        {
            let what = format!("{group}: a request {:?} does not time out", oldest.stage);
            self.fail(Check::Answers, what);
        }
    }
}
