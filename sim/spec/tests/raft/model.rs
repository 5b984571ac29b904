//! The specification as a Stateright model.
//!
//! Evidence disables nothing, so after each move every replica gives all the evidence that it may. That loses no behaviour, and saves most
//! states.

use kotoba_spec::{Breach, raft::*};
use stateright::{Model, Property as Claim};

pub(crate) const SAFE: &str = "no property is broken";
const GENESIS: Position = Position { term: 1, index: 1 };

/// The bounds of an exploration. In a state, the numbers are what is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Scope {
    pub(crate) servers: Id,
    pub(crate) voters: Id,
    pub(crate) terms: Term,
    /// Commands and configurations.
    pub(crate) entries: u8,
    pub(crate) crashes: u8,
    pub(crate) has_slow_disks: bool,
    pub(crate) has_snapshots: bool,
    /// An election is one move, and succeeds. That omits behaviours, and reaches more terms.
    pub(crate) has_atomic_elections: bool,
    pub(crate) changes: Changes,
    pub(crate) reads: u8,
    pub(crate) lease: Option<Lease>,
    pub(crate) ticks: u8,
    pub(crate) wipes: u8,
    pub(crate) omitted: Option<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Changes {
    None,
    Removals,
    /// To any set of voters, directly or through a joint configuration.
    Any,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Move {
    Campaign(Term),
    Adopt(Term),
    Vote(Term, Id, Position),
    Lead,
    /// With a bit for each other voter.
    Elect(Term, u64),
    Append(Option<Configuration>),
    Replicate(Term, Position),
    Install(Position),
    Commit(Index),
    Flush,
    Crash(Persistent),
    BeginRead,
    Promise,
    Forget,
    HandOver,
    /// This replica's clock is slow, and all others are fast.
    Tick,
    Wipe,
    Admit(Position),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    raft: Raft,
    left: Scope,
    read: Option<Read>,
    true_time: Time,
    /// The number of replicas that have acted. The founders are alike, so they may as well first act in the order of their ids.
    woken: Id,
    wiped: Option<Id>,
    has_served: bool,
    pub(crate) broken: Option<Property>,
}

fn founder() -> Persistent {
    Persistent { term: GENESIS.term, log: GENESIS, ..Persistent::default() }
}

impl State {
    fn entries(&self, term: Term) -> impl Iterator<Item = Position> {
        let tip = self.raft.tree.tip(term).unwrap_or_default();
        (GENESIS.index + 1..=tip.index).map(move |index| self.raft.tree.entry(tip, index))
    }

    fn configurations(&self, id: Id) -> Vec<Configuration> {
        let old = self.raft.configuration(id);
        let of =
            |voters: Vec<Id>, outgoing: &[Id]| Configuration { voters, outgoing: outgoing.into(), digest: 0 };
        let subset = |bits: u64| Vec::from_iter((0..self.left.servers).filter(|id| bits >> id & 1 == 1));
        let subsets = (1..1 << self.left.servers).map(subset);
        let is_removal = |voters: &Vec<Id>| {
            voters.len() + 1 == old.voters.len() && voters.iter().all(|id| old.voters.contains(id))
        };
        match self.left.changes {
            Changes::None => Vec::new(),
            Changes::Removals => subsets.filter(is_removal).map(|voters| of(voters, &[])).collect(),
            Changes::Any => {
                subsets.flat_map(|voters| [of(voters.clone(), &[]), of(voters, &old.voters)]).collect()
            }
        }
    }

    fn moves(&self, id: Id, moves: &mut Vec<Move>) {
        let (raft, left) = (&self.raft, self.left);
        let server = &raft.servers[&id];
        let (terms, own) = (raft.leaderships.keys().copied(), server.memory.term);
        let newest = raft.servers.values().map(|it| it.memory.term).chain(terms.clone()).max().unwrap_or(own);
        if !left.has_atomic_elections {
            moves.extend((2..=(newest + 1).min(GENESIS.term + left.terms)).map(Move::Campaign));
            let others = raft.requests.iter().filter(|(_, candidate, _)| *candidate != id);
            moves.extend(others.map(|&(term, candidate, log)| Move::Vote(term, candidate, log)));
            moves.extend(terms.clone().map(Move::Adopt));
        } else if newest < GENESIS.term + left.terms {
            let voters = (0..1 << left.servers).filter(|bits| bits >> id & 1 == 0);
            let is_quorum =
                |bits: &u64| raft.configuration(id).is_quorum(|voter| voter == id || bits >> voter & 1 == 1);
            moves.extend(voters.filter(is_quorum).map(|bits| Move::Elect(newest + 1, bits)));
        }
        let entries = Vec::from_iter(terms.flat_map(|term| self.entries(term).map(move |it| (term, it))));
        match server.role {
            Role::Leader => {
                moves.extend(self.entries(own).map(|entry| Move::Commit(entry.index)));
                if left.entries > 0 {
                    moves.extend(
                        self.configurations(id).into_iter().map(Some).chain([None]).map(Move::Append),
                    );
                }
                moves.extend(left.lease.map(|_| Move::HandOver));
            }
            Role::Candidate => moves.push(Move::Lead),
            Role::Follower if left.lease.is_some_and(|it| !it.is_log) => {
                moves.extend([Move::Promise].into_iter().chain((left.crashes > 0).then_some(Move::Forget)));
            }
            Role::Follower => {}
        }
        moves.extend(entries.iter().map(|&(term, entry)| Move::Replicate(term, entry)));
        moves.extend(entries.iter().filter(|_| left.has_snapshots).map(|(_, entry)| Move::Install(*entry)));
        moves.extend((server.disk.len() > 1).then_some(Move::Flush));
        if left.crashes > 0 {
            moves.extend(server.survivors().chain([founder()]).map(Move::Crash));
        }
        moves.extend((left.reads > 0 && id == 0).then_some(Move::BeginRead));
        moves.extend((left.ticks > 0).then_some(Move::Tick));
        moves.extend((left.wipes > 0).then_some(Move::Wipe));
        if self.wiped == Some(id) {
            moves.extend(
                entries.iter().map(|(_, entry)| *entry).chain([Position::default()]).map(Move::Admit),
            );
        }
        moves.retain(|step| !self.is_futile(id, step));
    }

    /// Whether a move is sure to be refused or to change nothing. This only saves copies of the state.
    fn is_futile(&self, id: Id, step: &Move) -> bool {
        let (own, omitted) = (self.raft.servers[&id].memory, self.left.omitted);
        let is_past =
            |term| term < own.term && !matches!(omitted, Some(Rule::TermsRise | Rule::CurrentLeader));
        match *step {
            Move::Campaign(term) | Move::Adopt(term) => is_past(term - 1),
            Move::Vote(term, candidate, _) => {
                is_past(term) || (term, Some(candidate)) == (own.term, own.vote)
            }
            Move::Replicate(term, log) => {
                is_past(term) || self.raft.tree.holds(own.log, log) && omitted != Some(Rule::OnlyConflicts)
            }
            Move::Commit(index) => index <= self.raft.leaderships[&own.term].commit,
            Move::Forget => own.promise == 0,
            _ => false,
        }
    }

    /// A replica learns a term from whatever it receives in it.
    fn enter(&mut self, id: Id, term: Term) -> Outcome {
        let own = self.raft.servers[&id].memory.term;
        let may_fall = self.left.omitted == Some(Rule::TermsRise);
        if term > own || term < own && may_fall { self.raft.adopt(id, term) } else { Ok(()) }
    }

    fn take(&mut self, id: Id, step: Move) -> Outcome {
        let Server { memory, clock, .. } = self.raft.servers[&id];
        match step {
            Move::Campaign(term) => {
                self.raft.adopt(id, term).and_then(|()| self.raft.vote(id, id, memory.log))
            }
            Move::Adopt(term) => self.raft.adopt(id, term),
            Move::Vote(term, candidate, log) => {
                self.enter(id, term).and_then(|()| self.raft.vote(id, candidate, log))
            }
            Move::Lead => self.raft.lead(id),
            Move::Elect(term, voters) => {
                self.take(id, Move::Campaign(term))?;
                self.flush_all(id);
                self.settle(id)?;
                for voter in (0..self.left.servers).filter(|voter| voters >> voter & 1 == 1) {
                    self.take(voter, Move::Vote(term, id, memory.log))?;
                    self.flush_all(voter);
                    self.settle(voter)?;
                }
                self.raft.lead(id)
            }
            Move::Append(configuration) => {
                self.left.entries -= 1;
                self.raft.append(id, 1, configuration)
            }
            Move::Replicate(term, log) => {
                self.enter(id, term).and_then(|()| self.raft.replicate(id, term, log))
            }
            Move::Install(last) => self.enter(id, last.term).and_then(|()| self.raft.install(id, last)),
            Move::Commit(index) => self.raft.commit(id, index),
            Move::Flush => {
                self.raft.flush(id, 1);
                Ok(())
            }
            Move::Crash(found) => {
                self.left.crashes -= 1;
                self.raft.restart(id, found, clock)
            }
            Move::BeginRead => {
                (self.left.reads, self.read) = (0, Some(self.raft.begin_read()));
                Ok(())
            }
            Move::Promise => {
                let leader =
                    self.raft.leaderships.get(&memory.term).ok_or(Breach::Undefined("no leader"))?.leader;
                let (asked, duration) =
                    (self.raft.servers[&leader].clock.monotonic, self.left.lease.unwrap().duration);
                self.raft.store_promise(id, duration)?;
                self.flush_all(id);
                self.raft.promise(id, (asked, clock.monotonic), duration)
            }
            Move::Forget => self.raft.store_promise(id, 0),
            Move::HandOver => self.raft.hand_over(id),
            Move::Tick => {
                (self.left.ticks, self.true_time) = (self.left.ticks - 1, self.true_time + 2);
                for other in 0..self.left.servers {
                    let monotonic =
                        self.raft.servers[&other].clock.monotonic + if other == id { 1 } else { 2 };
                    self.raft
                        .set_clock(other, Clock { monotonic, wall: Some((self.true_time, self.true_time)) });
                }
                Ok(())
            }
            Move::Wipe => {
                (self.left.wipes, self.wiped) = (0, Some(id));
                self.raft.wipe(id);
                self.raft.create(id, founder(), self.left.lease);
                self.raft.restart(id, founder(), clock)
            }
            Move::Admit(floor) => self.raft.admit(id, floor),
        }
    }

    fn flush_all(&mut self, id: Id) {
        self.raft.flush(id, self.raft.servers[&id].disk.len() - 1);
    }

    /// Gives all evidence that is allowed, and tries all that only checks a property.
    fn settle(&mut self, id: Id) -> Outcome {
        let attempt =
            |outcome: Outcome| if matches!(outcome, Err(Breach::Property(_))) { outcome } else { Ok(()) };
        if !self.left.has_slow_disks {
            self.flush_all(id);
        }
        let raft = &mut self.raft;
        attempt(raft.request_votes(id))?;
        attempt(raft.grant(id))?;
        let last = raft.servers[&id].memory.log.index;
        (GENESIS.index + 1..=last).try_for_each(|index| attempt(raft.acknowledge(id, index)))?;
        if let Some(read) = self.read {
            (2..=GENESIS.term + self.left.terms)
                .try_for_each(|term| attempt(raft.confirm(id, term, read.serial)))?;
        }
        // Only a crash looks at the applied index.
        if self.left.crashes > 0 || self.left.omitted == Some(Rule::ApplyCommitted) {
            (GENESIS.index + 1..=last).try_for_each(|index| attempt(raft.apply(id, index)))?;
        }
        Ok(())
    }

    fn serve(&mut self, id: Id) -> Outcome {
        let (mut read, mut proof) = (self.read, Proof::Quorum);
        if self.left.lease.is_some() {
            // For a lease, the hardest read is one that begins now.
            (read, proof) = (Some(self.raft.begin_read()), Proof::Lease);
            self.raft.reads = 0;
        }
        for (read, index) in read.into_iter().flat_map(|read| (1..5).map(move |index| (read, index))) {
            match self.raft.serve(id, read, index, proof) {
                Ok(()) => self.has_served = true,
                broken @ Err(Breach::Property(_)) => return broken,
                Err(_) => {}
            }
        }
        Ok(())
    }
}

impl Model for Scope {
    type State = State;
    type Action = (Id, Move);

    fn init_states(&self) -> Vec<State> {
        let voters = (0..self.voters).collect();
        let mut raft = Raft::new(GENESIS, Configuration { voters, ..Configuration::default() });
        raft.omitted = self.omitted;
        for id in 0..self.servers {
            raft.create(id, founder(), self.lease);
            raft.restart(id, founder(), Clock { monotonic: 0, wall: Some((0, 0)) }).unwrap();
        }
        vec![State {
            raft,
            left: *self,
            read: None,
            true_time: 0,
            woken: 0,
            wiped: None,
            has_served: false,
            broken: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<(Id, Move)>) {
        let mut moves = Vec::new();
        for id in (0..self.servers)
            .filter(|id| state.broken.is_none() && (*id <= state.woken || *id >= self.voters))
        {
            state.moves(id, &mut moves);
            actions.extend(moves.drain(..).map(|step| (id, step)));
        }
    }

    fn next_state(&self, state: &State, (id, step): (Id, Move)) -> Option<State> {
        let mut next = state.clone();
        // These moves tell the other founders apart.
        let woken =
            if matches!(step, Move::Append(Some(_)) | Move::Elect(..)) { self.servers } else { id + 1 };
        next.woken = next.woken.max(woken).min(self.servers - 1);
        let mut servers = 0..self.servers;
        let outcome = next.take(id, step).and_then(|()| servers.clone().try_for_each(|id| next.settle(id)));
        match outcome.and_then(|()| servers.try_for_each(|id| next.serve(id))) {
            Ok(()) => {}
            Err(Breach::Property(property)) => next.broken = Some(property),
            Err(Breach::Rule(_) | Breach::Undefined(_)) => return None,
        }
        Some(next)
    }

    /// The claims of reachability show that a scope is not vacuous.
    fn properties(&self) -> Vec<Claim<Self>> {
        vec![
            Claim::always(SAFE, |_, state: &State| state.broken.is_none()),
            Claim::sometimes("the last term commits", |scope: &Self, state: &State| {
                state.raft.committed.term == GENESIS.term + scope.terms
            }),
            Claim::sometimes("a read is served", |scope: &Self, state: &State| {
                state.has_served || scope.reads == 0 && scope.lease.is_none()
            }),
        ]
    }
}
