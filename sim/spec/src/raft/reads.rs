//! Linearizable reads: by a quorum's confirmation (thesis, section 6.4), by its promises (6.4.1), or with the log as the lease (Davis,
//! Demirbas and Deng, *LeaseGuard*, 2025).

use std::collections::BTreeMap;

use super::{Id, Index, Outcome, Position, Property, Raft, Role, Rule, Server, Term, Time, check};
use crate::Breach::Undefined;

const MILLION: u128 = 1_000_000;

/// A reading of a replica's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clock {
    /// Comparable only with readings of the same process.
    pub monotonic: Time,
    /// The earliest and the latest that true time can be, if the replica knows.
    pub wall: Option<(Time, Time)>,
}

/// A replica's lease settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Lease {
    /// How long other replicas wait.
    pub duration: Time,
    /// How far any clock's rate may be from true time, in parts per million.
    pub drift_ppm: u32,
    /// Whether the log is the lease, and not promises.
    pub is_log: bool,
}

/// A read that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Read {
    /// Its number among the group's reads.
    pub serial: u64,
    /// The last entry that was committed then.
    committed: Position,
}

/// How a leader knows that no later one has committed anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "named as in the module's first sentence")]
pub enum Proof {
    Quorum,
    Lease,
}

/// The evidence for the reads of one term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Evidence {
    /// Each replica was still in this term when so many reads had begun.
    confirmed: BTreeMap<Id, u64>,
    /// When the leader requested each replica's latest promise, and its duration.
    promises: BTreeMap<Id, (Time, Time)>,
    has_handed_over: bool,
    /// With the log as the lease: when the leases of earlier leaders have ended, and the leader's clock at the end of each append.
    old_lease_end: Time,
    created: BTreeMap<Index, Clock>,
}

impl Server {
    fn log_lease(&self) -> Option<Lease> {
        self.lease.filter(|lease| lease.is_log)
    }

    pub(super) fn note_append(&mut self) {
        self.appended = self.log_lease().map_or(0, |_| self.clock.monotonic);
    }
}

impl Raft {
    /// Time passes at a replica.
    pub fn set_clock(&mut self, id: Id, clock: Clock) {
        self.server(id).clock = clock;
    }

    /// A read begins anywhere.
    pub fn begin_read(&mut self) -> Read {
        self.reads += 1;
        Read { serial: self.reads, committed: self.committed }
    }

    /// A replica confirms the leader of `term` for the first `reads` reads.
    pub fn confirm(&mut self, id: Id, term: Term, reads: u64) -> Outcome {
        if reads > self.reads {
            return Err(Undefined("those reads have not begun"));
        }
        self.require(Rule::ConfirmInTerm, term == self.servers[&id].memory.term)?;
        self.require_floor(id, term)?;
        let confirmed = self.leadership(term)?.reads.confirmed.entry(id).or_default();
        *confirmed = reads.max(*confirmed);
        self.server(id).has_granted = true;
        Ok(())
    }

    /// A replica stores how long it must wait after a restart.
    pub fn store_promise(&mut self, id: Id, duration: Time) -> Outcome {
        self.require(
            Rule::DurablePromise,
            duration >= self.servers[&id].memory.promise || !self.is_bound(id),
        )?;
        self.write(id, |state| state.promise = duration);
        Ok(())
    }

    /// A replica promises its leader not to vote for a while. The request left at `asked` on the leader's clock, and arrived at `arrived`
    /// on its own.
    pub fn promise(&mut self, id: Id, (asked, arrived): (Time, Time), duration: Time) -> Outcome {
        let server = &self.servers[&id];
        let term = server.memory.term;
        let until = server.promised.filter(|_| self.is_bound(id)).map_or(0, |(_, until)| until);
        self.require(Rule::DurablePromise, server.is_durable(|it| it.promise >= duration))?;
        self.confirm(id, term, 0)?;
        self.server(id).promised = Some((term, until.max(arrived + duration)));
        let latest = self.leadership(term)?.reads.promises.entry(id).or_default();
        *latest = (asked, duration).max(*latest);
        Ok(())
    }

    /// Whether a replica's promise lasts, and there is no evidence that the lease is over: its leader has neither handed over nor
    /// campaigned again, and no later leader exists.
    pub(super) fn is_bound(&self, id: Id) -> bool {
        let server = &self.servers[&id];
        server.promised.is_some_and(|(term, until)| {
            let leadership = &self.leaderships[&term];
            let mut later = self.requests.range((term + 1, 0, Position::default())..);
            server.clock.monotonic < until
                && !leadership.reads.has_handed_over
                && self.leaderships.range(term + 1..).next().is_none()
                && later.all(|(_, candidate, _)| *candidate != leadership.leader)
        })
    }

    /// A leader tells another replica to campaign at once (section 3.10).
    pub fn hand_over(&mut self, id: Id) -> Outcome {
        let term = self.term_as(id, Role::Leader)?;
        self.await_old_lease(id, term)?;
        self.leadership(term)?.reads.has_handed_over = true;
        Ok(())
    }

    pub(super) fn begin_reign(&self, id: Id, term: Term) -> Evidence {
        let server = &self.servers[&id];
        let is_heir =
            self.leaderships.get(&(term - 1)).is_some_and(|leadership| leadership.reads.has_handed_over);
        let lease = server.log_lease().filter(|_| !is_heir);
        Evidence { old_lease_end: lease.map_or(0, |it| server.appended + it.duration), ..Evidence::default() }
    }

    pub(super) fn note_creation(&mut self, id: Id, last: Position) {
        let server = &self.servers[&id];
        if let (Some(_), Some(leadership)) = (server.log_lease(), self.leaderships.get_mut(&last.term)) {
            leadership.reads.created.insert(last.index, server.clock);
        }
    }

    pub(super) fn await_old_lease(&self, id: Id, term: Term) -> Outcome {
        self.require(
            Rule::AwaitsOldLease,
            self.servers[&id].clock.monotonic >= self.leaderships[&term].reads.old_lease_end,
        )
    }

    /// A leader lets a read be served from any state that includes `index`.
    pub fn serve(&self, id: Id, read: Read, index: Index, proof: Proof) -> Outcome {
        let term = self.term_as(id, Role::Leader)?;
        let evidence = &self.leaderships[&term].reads;
        self.require(Rule::ReadEarlierTerms, index >= self.tree.base(term).index)?;
        self.require(Rule::ReadOwnTerm, read.committed.term != term || index >= read.committed.index)?;
        match (proof, self.servers[&id].lease) {
            (Proof::Quorum, _) => {
                let confirms = |voter| voter == id || evidence.confirmed.get(&voter) >= Some(&read.serial);
                self.require(Rule::ReadQuorum, self.configuration(id).is_quorum(confirms))?;
            }
            (Proof::Lease, Some(lease)) => {
                self.require(Rule::LeaseNotGivenUp, !evidence.has_handed_over)?;
                let without_drift = self.has_lease(id, Lease { drift_ppm: 0, ..lease });
                self.require(Rule::LeaseLasts, without_drift)?;
                self.require(Rule::LeaseDrift, !without_drift || self.has_lease(id, lease))?;
            }
            (Proof::Lease, None) => return Err(Undefined("it has no lease settings")),
        }
        check(Property::Linearizability, index >= read.committed.index)
    }

    fn has_lease(&self, id: Id, lease: Lease) -> bool {
        let Server { memory: state, clock, .. } = self.servers[&id];
        // The others' clocks may be fast and this one slow.
        let (drift, evidence) =
            (u128::from(lease.drift_ppm).min(MILLION), &self.leaderships[&state.term].reads);
        let lasts = |now: Time, (since, duration): (Time, Time)| {
            u128::from(now.saturating_sub(since)) * (MILLION + drift)
                < u128::from(duration) * (MILLION - drift)
        };
        if !lease.is_log {
            let waits = |voter| evidence.promises.get(&voter).is_some_and(|it| lasts(clock.monotonic, *it));
            return self.configuration(id).is_quorum(|voter| voter == id || waits(voter));
        }
        // Every later leader has the last committed entry of this log, and waits for as long from its arrival.
        let mut entry = self.tree.entry(state.log, self.committed.index);
        while !self.is_committed(entry) {
            entry = self.tree.entry(entry, entry.index - 1);
        }
        let created =
            self.leaderships.get(&entry.term).and_then(|it| it.reads.created.range(entry.index..).next());
        created.is_some_and(|(_, created)| match (created.wall, clock.wall) {
            _ if entry.term == state.term => lasts(clock.monotonic, (created.monotonic, lease.duration)),
            (Some((earliest, _)), Some((_, latest))) => lasts(latest, (earliest, lease.duration)),
            _ => false,
        })
    }
}
