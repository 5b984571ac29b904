//! Raft with asynchronous disks, membership changes, reads, leases, and replicas that return after losing their disks.
//!
//! In place of messages there is *evidence*: who has granted what to whom, in which term, and when. One replica's action adds it, and
//! another's needs it. Evidence is never lost, so it stands for every delay and duplication of a message. Each replica reads only its own
//! clock.

mod log;
mod reads;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{
    log::{Configuration, Position, Tree},
    reads::{Clock, Lease, Proof, Read},
    rules::{Property, Rule},
};
use crate::Breach::{self, Undefined};

/// A replica.
pub type Id = u64;
/// An election term.
pub type Term = u64;
/// A log index.
pub type Index = u64;
/// A reading of one clock, or a duration on it.
pub type Time = u64;
/// The result of an action. One that is undefined or breaks a rule changes nothing.
pub type Outcome = Result<(), Breach<Rule, Property>>;

/// What a replica stores (figure 3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Persistent {
    /// The latest term that it has seen.
    pub term: Term,
    /// Its vote in that term.
    pub vote: Option<Id>,
    /// The last entry of its log.
    pub log: Position,
    /// How long it must not vote after a restart.
    pub promise: Time,
}

/// A replica's role, which a restart forgets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "figure 3.3")]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

/// One replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Server {
    /// Its role.
    pub role: Role,
    /// Its state in memory.
    pub memory: Persistent,
    /// The last state that is known to be durable, then the state after each later write.
    pub disk: Vec<Persistent>,
    /// The last entry that its state machine has applied.
    pub applied: Position,
    /// Its clock.
    pub clock: Clock,
    /// How it reads without a quorum.
    pub lease: Option<Lease>,
    /// The term that its latest lease promise was given to, and the end of that promise.
    promised: Option<(Term, Time)>,
    /// When its log last grew, if the log is the lease.
    appended: Time,
    /// Whether another replica may rely on it.
    has_granted: bool,
    /// It has lost its disk when this was the newest position, and has not been admitted since.
    lost_at: Option<Position>,
    floor: Position,
}

impl Server {
    /// All that a crash may leave. A write's term, vote and promise may survive without the entries of earlier writes.
    pub fn survivors(&self) -> impl Iterator<Item = Persistent> {
        let with_later = |(at, first): (usize, &Persistent)| {
            let log = first.log;
            self.disk[at..].iter().map(move |later| Persistent { log, ..*later })
        };
        self.disk.iter().enumerate().flat_map(with_later)
    }

    /// Whether something holds after a crash, whichever writes that keeps.
    pub fn is_durable(&self, holds: impl Fn(&Persistent) -> bool) -> bool {
        self.disk.iter().all(holds)
    }
}

/// What is known of a term that has a leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Leadership {
    /// The leader.
    pub leader: Id,
    /// The last entry that it has committed itself, or zero.
    pub commit: Index,
    /// Evidence: how far each replica has acknowledged its log.
    pub acknowledged: BTreeMap<Id, Index>,
    reads: reads::Evidence,
}

/// One Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    /// The entries.
    pub tree: Tree,
    /// The replicas.
    pub servers: BTreeMap<Id, Server>,
    /// The terms with a leader.
    pub leaderships: BTreeMap<Term, Leadership>,
    /// Evidence: the candidates that have requested votes in each term, with their logs.
    pub requests: BTreeSet<(Term, Id, Position)>,
    /// Evidence: the term, the candidate and the voter of each vote.
    votes: BTreeSet<(Term, Id, Id)>,
    /// The last committed entry.
    pub committed: Position,
    /// The number of reads that have begun.
    pub reads: u64,
    /// A precondition to ignore, in order to show that it is needed.
    pub omitted: Option<Rule>,
}

impl Raft {
    /// A group whose founders all have the log `genesis`, which counts as committed.
    #[must_use]
    pub fn new(genesis: Position, configuration: Configuration) -> Self {
        let (servers, leaderships, requests, votes) = Default::default();
        let tree = Tree::new(genesis, configuration);
        Self { tree, servers, leaderships, requests, votes, committed: genesis, reads: 0, omitted: None }
    }

    fn require(&self, rule: Rule, holds: bool) -> Outcome {
        if holds || self.omitted == Some(rule) { Ok(()) } else { Err(Breach::Rule(rule)) }
    }

    fn server(&mut self, id: Id) -> &mut Server {
        self.servers.get_mut(&id).expect("the replica has started")
    }

    /// Changes a replica's persistent state in memory, and begins to write it.
    fn write(&mut self, id: Id, change: impl FnOnce(&mut Persistent)) {
        let server = self.server(id);
        let before = server.memory.log;
        change(&mut server.memory);
        server.disk.push(server.memory);
        (server.memory.log != before).then(|| server.note_append());
    }

    /// The term of a replica that must have this role.
    fn term_as(&self, id: Id, role: Role) -> Result<Term, Breach<Rule, Property>> {
        let server = &self.servers[&id];
        if server.role == role { Ok(server.memory.term) } else { Err(Undefined("it has another role")) }
    }

    fn leadership(&mut self, term: Term) -> Result<&mut Leadership, Breach<Rule, Property>> {
        self.leaderships.get_mut(&term).ok_or(Undefined("the term has no leader"))
    }

    /// The configuration that a replica uses: the newest in its log, committed or not (section 4.1).
    #[must_use]
    pub fn configuration(&self, id: Id) -> &Configuration {
        &self.tree.configuration(self.servers[&id].memory.log).1
    }

    /// Whether an entry is committed.
    #[must_use]
    pub fn is_committed(&self, entry: Position) -> bool {
        self.tree.holds(self.committed, entry)
    }

    /// A replica starts for the first time, or on a disk that is damaged. Raft does not tolerate the latter.
    pub fn create(&mut self, id: Id, state: Persistent, lease: Option<Lease>) {
        let server = self.servers.entry(id).or_default();
        (server.disk, server.applied, server.lease) = (vec![state], Position::default(), lease);
    }

    /// The oldest `count` writes become durable.
    pub fn flush(&mut self, id: Id, count: usize) {
        self.server(id).disk.drain(..count);
    }

    /// A replica starts from what is on its disk, and its clock may start anew.
    pub fn restart(&mut self, id: Id, found: Persistent, clock: Clock) -> Outcome {
        self.require(Rule::RestartKeeps, self.servers[&id].survivors().any(|state| state == found))?;
        let server = self.server(id);
        (server.role, server.memory, server.disk, server.clock) = (Role::Follower, found, vec![found], clock);
        // A replica that has lost its disk cannot know whether it had given a promise.
        let wait = server.lease.filter(|_| server.lost_at.is_some()).map_or(found.promise, |it| it.duration);
        server.promised = server.promised.map(|(term, _)| (term, clock.monotonic + wait));
        server.note_append();
        let applied = server.applied;
        check(Property::AppliedIsLogged, self.tree.holds(found.log, applied))
    }

    /// A replica adopts a term.
    pub fn adopt(&mut self, id: Id, term: Term) -> Outcome {
        self.require(Rule::TermsRise, term > self.servers[&id].memory.term)?;
        self.server(id).role = Role::Follower;
        self.write(id, |state| (state.term, state.vote) = (term, None));
        Ok(())
    }

    /// A replica votes for a candidate with this log. It becomes a candidate by voting for itself.
    pub fn vote(&mut self, id: Id, candidate: Id, log: Position) -> Outcome {
        let server = &self.servers[&id];
        let Persistent { term, vote, log: own, .. } = server.memory;
        if !(self.requests.contains(&(term, candidate, log)) || (candidate, log, vote) == (id, own, None)) {
            return Err(Undefined("nobody has requested this vote"));
        }
        self.require(Rule::OneVote, vote.is_none_or(|vote| vote == candidate))?;
        self.require(Rule::UpToDate, log >= own)?;
        self.require(Rule::VoteAboveFloor, server.lost_at.is_none() && log >= server.floor)?;
        self.require(Rule::KeepsPromise, !self.is_bound(id))?;
        if vote != Some(candidate) {
            self.server(id).role = if candidate == id { Role::Candidate } else { Role::Follower };
            self.write(id, |state| state.vote = Some(candidate));
        }
        Ok(())
    }

    /// A candidate requests votes. That also tells the others that it no longer leads an earlier term.
    pub fn request_votes(&mut self, id: Id) -> Outcome {
        let (term, server) = (self.term_as(id, Role::Candidate)?, &self.servers[&id]);
        let log = server.memory.log;
        self.require(Rule::DurableRequest, server.is_durable(|it| (it.term, it.log) == (term, log)))?;
        self.requests.insert((term, id, log));
        Ok(())
    }

    /// A replica lets a candidate count its vote.
    pub fn grant(&mut self, id: Id) -> Outcome {
        let server = &self.servers[&id];
        let Persistent { term, vote, .. } = server.memory;
        let candidate = vote.ok_or(Undefined("it has not voted"))?;
        self.require(Rule::DurableVote, server.is_durable(|it| (it.term, it.vote) == (term, vote)))?;
        self.votes.insert((term, candidate, id));
        self.server(id).has_granted |= candidate != id;
        Ok(())
    }

    /// A candidate becomes the leader.
    pub fn lead(&mut self, id: Id) -> Outcome {
        let (term, log) = (self.term_as(id, Role::Candidate)?, self.servers[&id].memory.log);
        let has_voted = |voter| self.votes.contains(&(term, id, voter));
        self.require(Rule::VoteQuorum, self.configuration(id).is_quorum(has_voted))?;
        check(Property::ElectionSafety, self.tree.tip(term).is_none())?;
        let earlier = self.leaderships.range(..term).rfind(|(_, leadership)| leadership.commit > 0);
        let earlier = earlier.map(|(&term, leadership)| self.leaders_entry(term, leadership.commit));
        check(Property::LeaderCompleteness, earlier.is_none_or(|entry| self.tree.holds(log, entry)))?;
        self.tree.begin_branch(term, log);
        let reads = self.begin_reign(id, term);
        self.leaderships.insert(term, Leadership { leader: id, reads, ..Leadership::default() });
        (self.server(id).role, self.server(id).has_granted) = (Role::Leader, true);
        Ok(())
    }

    /// The entry at `index` in the log of a term's leader.
    fn leaders_entry(&self, term: Term, index: Index) -> Position {
        self.tree.entry(self.tree.tip(term).unwrap_or_default(), index)
    }

    /// A leader appends `count` commands, or one configuration.
    pub fn append(&mut self, id: Id, count: u64, configuration: Option<Configuration>) -> Outcome {
        let term = self.term_as(id, Role::Leader)?;
        if let Some(new) = &configuration {
            let (index, old) = self.tree.configuration(self.servers[&id].memory.log);
            let (commit, inherited) = (self.leaderships[&term].commit, self.tree.base(term).index);
            self.require(Rule::ChangeAfterCommit, commit > inherited)?;
            self.require(Rule::OneChange, *index <= commit.max(inherited))?;
            self.require(Rule::QuorumsOverlap, new.overlaps(old))?;
        }
        let last = self.tree.grow(term, count, configuration);
        self.write(id, |state| state.log = last);
        self.note_creation(id, last);
        Ok(())
    }

    /// A replica replaces its log with a prefix of the log of the leader of `term`.
    pub fn replicate(&mut self, id: Id, term: Term, log: Position) -> Outcome {
        let own = self.servers[&id].memory;
        if !self.tree.tip(term).is_some_and(|tip| self.tree.holds(tip, log))
            || self.servers[&id].role == Role::Leader
        {
            return Err(Undefined("no other replica has sent these entries as the leader of that term"));
        }
        self.require(Rule::CurrentLeader, term == own.term)?;
        self.require(Rule::OnlyConflicts, !self.tree.holds(own.log, log))?;
        self.server(id).role = Role::Follower;
        self.write(id, |state| state.log = log);
        Ok(())
    }

    /// A follower installs a snapshot from any replica. It keeps a log that has the snapshot's last entry (section 5.1).
    pub fn install(&mut self, id: Id, last: Position) -> Outcome {
        let own = self.servers[&id].memory;
        if !self.tree.exists(last) || last.term > own.term || self.servers[&id].role == Role::Leader {
            return Err(Undefined("no follower can have received this snapshot"));
        }
        self.require(Rule::InstallCommitted, self.is_committed(last))?;
        self.server(id).role = Role::Follower;
        if !self.tree.holds(own.log, last) {
            self.write(id, |state| state.log = last);
        }
        check(Property::StateMachineSafety, self.is_committed(last))
    }

    /// A replica acknowledges the log of its term's leader, which may be itself, up to `index`.
    pub fn acknowledge(&mut self, id: Id, index: Index) -> Outcome {
        let server = &self.servers[&id];
        let term = server.memory.term;
        let theirs = self.leaders_entry(term, index);
        let own = self.tree.entry(server.memory.log, index);
        if own.index < index {
            return Err(Undefined("its log is shorter"));
        }
        self.require(Rule::AckMatches, own == theirs)?;
        self.require(Rule::DurableAck, server.is_durable(|it| self.tree.holds(it.log, own)))?;
        self.require_floor(id, term)?;
        let acknowledged = self.leadership(term)?.acknowledged.entry(id).or_default();
        *acknowledged = index.max(*acknowledged);
        self.server(id).has_granted = true;
        Ok(())
    }

    /// A leader commits its log up to `index`.
    pub fn commit(&mut self, id: Id, index: Index) -> Outcome {
        let term = self.term_as(id, Role::Leader)?;
        let (entry, leadership) = (self.leaders_entry(term, index), &self.leaderships[&term]);
        let has_entry = |voter| leadership.acknowledged.get(&voter) >= Some(&index);
        self.require(Rule::CommitOwnTerm, entry.term == term)?;
        self.require(Rule::CommitQuorum, self.configuration(id).is_quorum(has_entry))?;
        self.await_old_lease(id, term)?;
        let mut later = self.leaderships.range(term + 1..).map(|(&term, _)| self.tree.base(term));
        check(Property::LeaderCompleteness, later.all(|log| self.tree.holds(log, entry)))?;
        if !self.is_committed(entry) {
            check(Property::StateMachineSafety, self.tree.holds(entry, self.committed))?;
            self.committed = entry;
        }
        let leadership = self.leadership(term)?;
        leadership.commit = entry.index.max(leadership.commit);
        Ok(())
    }

    /// A replica applies its log up to `index`.
    pub fn apply(&mut self, id: Id, index: Index) -> Outcome {
        let server = &self.servers[&id];
        let entry = self.tree.entry(server.memory.log, index);
        self.require(Rule::ApplyCommitted, entry.index == index && self.is_committed(entry))?;
        self.require(Rule::ApplyDurable, server.is_durable(|it| self.tree.holds(it.log, entry)))?;
        if index > server.applied.index {
            self.server(id).applied = entry;
        }
        check(Property::StateMachineSafety, self.is_committed(entry))
    }

    /// A replica loses its disk, and keeps its id.
    pub fn wipe(&mut self, id: Id) {
        let term = self.leaderships.keys().copied().max().unwrap_or_default();
        let newest = Position { term, ..self.leaders_entry(term, Index::MAX) };
        let old = self.server(id);
        let Server { has_granted, promised, .. } = *old;
        let lost_at = has_granted.then_some(newest);
        *old = Server { has_granted, promised, lost_at, ..Server::default() };
    }

    /// A replica that has lost its disk takes part again, above a floor. It needs none if nobody has ever relied on it.
    pub fn admit(&mut self, id: Id, floor: Position) -> Outcome {
        if let Some(lost_at) = self.servers[&id].lost_at {
            self.require(Rule::FloorIsNew, floor > lost_at)?;
            self.require(Rule::FloorIsCommitted, self.is_committed(floor))?;
            (self.server(id).lost_at, self.server(id).floor) = (None, floor);
        }
        Ok(())
    }

    fn require_floor(&self, id: Id, term: Term) -> Outcome {
        let server = &self.servers[&id];
        self.require(Rule::FollowAboveFloor, server.lost_at.is_none() && term >= server.floor.term)
    }
}

fn check(property: Property, holds: bool) -> Outcome {
    if holds { Ok(()) } else { Err(Breach::Property(property)) }
}
