//! A partition: a log, the states that it went through, and what only its leader remembers. Replication is not modelled: an
//! entry that is applied is committed, and a new leader may lack any that are not.

use kotoba_db_cluster::{
    raft::{GroupId, Index},
    txn::{Gate, Outcome, Timestamp},
};

use super::rows::{Entry, RequestId, Rows};
use crate::check::{Check, Verdict, Violation};

#[derive(Debug)]
struct Logged {
    term: u64,
    /// Tells it from another one that took its place.
    stamp: u64,
    request: Option<RequestId>,
    entry: Entry,
}

/// Where an entry stands, or stood.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) index: usize,
    stamp: u64,
}

/// What became of an entry.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fate {
    Waits,
    Lost,
    Applied(Outcome),
}

/// The leader before, which may not know that it is none any more.
#[derive(Debug)]
pub(super) struct Deposed {
    pub(super) gate: Gate,
    pub(super) term: u64,
    pub(super) applied: usize,
    pub(super) length: usize,
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) here: GroupId,
    log: Vec<Logged>,
    /// Behind 0, 1, 2 … entries. A replica may be at any of them.
    states: Vec<Rows>,
    outcomes: Vec<Outcome>,
    pub(super) term: u64,
    pub(super) gate: Gate,
    /// The numbers of readers, each with the index from which on replicas answer it.
    pub(super) admitted: Vec<(Timestamp, usize)>,
    pub(super) deposed: Option<Deposed>,
    stamps: u64,
}

impl Partition {
    pub(super) fn new(here: GroupId) -> Self {
        let mut gate = Gate::new(Index::ZERO);
        gate.on_applied(Index::ZERO, Timestamp::ZERO);
        let states = vec![Rows::default()];
        Self {
            here,
            log: Vec::new(),
            states,
            outcomes: Vec::new(),
            term: 1,
            gate,
            admitted: Vec::new(),
            deposed: None,
            stamps: 0,
        }
    }

    pub(super) fn applied(&self) -> usize {
        self.states.len() - 1
    }

    pub(super) fn length(&self) -> usize {
        self.log.len()
    }

    /// The state behind so many entries.
    pub(super) fn state(&self, applied: usize) -> &Rows {
        &self.states[applied]
    }

    pub(super) fn newest(&self) -> &Rows {
        &self.states[self.applied()]
    }

    /// Whether the last entry that was applied is of a later term.
    pub(super) fn is_beyond(&self, term: u64) -> bool {
        self.applied() > 0 && self.log[self.applied() - 1].term > term
    }

    fn append(&mut self, request: Option<RequestId>, entry: Entry) -> Place {
        self.stamps += 1;
        self.log.push(Logged { term: self.term, stamp: self.stamps, request, entry });
        Place { index: self.log.len(), stamp: self.stamps }
    }

    pub(super) fn propose(&mut self, request: Option<RequestId>, entry: Entry) -> Place {
        self.advance();
        self.append(request, entry)
    }

    fn advance(&mut self) {
        if let Some(floor) = self.gate.before_write() {
            let at = self.append(None, Entry::Advance(floor));
            self.gate.on_logged(floor, Index(at.index as u64));
        }
    }

    /// The leader enters the number that was drawn for it.
    pub(super) fn number(&mut self, drawn: Timestamp) {
        self.gate.on_number(drawn);
        self.advance();
    }

    pub(super) fn fate(&self, place: Place) -> Fate {
        match self.log.get(place.index - 1) {
            Some(logged) if logged.stamp == place.stamp => {
                self.outcomes.get(place.index - 1).map_or(Fate::Waits, |outcome| Fate::Applied(*outcome))
            }
            Some(_) | None => Fate::Lost,
        }
    }

    /// Applies the next entry, and says which it is.
    pub(super) fn apply(&mut self) -> Option<(&Entry, Outcome)> {
        let Logged { request, entry, .. } = self.log.get(self.applied())?;
        let mut state = self.newest().clone();
        let outcome = state.apply(self.here, *request, entry.clone());
        let clock = state.clock;
        self.states.push(state);
        self.outcomes.push(outcome);
        let applied = self.applied();
        self.gate.on_applied(Index(applied as u64), clock);
        Some((&self.log[applied - 1].entry, outcome))
    }

    /// Nothing was written below the number of a reader that was let in, whether it came to look there or not, but what it
    /// would have found locked. Versions stay, so the last state speaks for all before it.
    pub(super) fn has_kept_snapshots(&self, rows: u32) -> Verdict {
        for &(number, index) in &self.admitted {
            let state = self.state(index);
            for row in 0..rows {
                let (then, now) = (state.below(row, number), self.newest().below(row, number));
                let locked = state.locked.get(&row).map(|(name, _)| name);
                if now != then && !now.iter().eq(then.iter().chain(locked)) {
                    let what = format!(
                        "below {number}, row {row} was {then:?} when a reader was let in, and became {now:?}"
                    );
                    return Err(Violation::new(Check::Invariant, what));
                }
            }
        }
        Ok(())
    }

    /// The leader dies. Its successor has so many of the entries that were not applied.
    pub(super) fn elect(&mut self, kept: usize) {
        self.deposed = Some(Deposed {
            gate: self.gate.clone(),
            term: self.term,
            applied: self.applied(),
            length: self.length(),
        });
        self.log.truncate(self.applied() + kept);
        self.term += 1;
        self.gate = Gate::new(Index(self.log.len() as u64));
        self.gate.on_applied(Index(self.applied() as u64), self.newest().clock);
        // Raft's own empty entry.
        self.append(None, Entry::Advance(Timestamp::ZERO));
    }
}
