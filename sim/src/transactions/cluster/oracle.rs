//! The timestamp oracle's group: a log of reservations, its leader, and deposed leaders that have not noticed yet.

use std::{cell::Cell, rc::Rc};

use kotoba_db_cluster::{
    raft::{Index, ReplicaId, Term},
    txn::{LeaderWindow, Leadership, Oracle, Requester, TermReport, Timestamp},
};

/// A request for a timestamp.
pub(crate) struct Waiter {
    pub(crate) answer: Rc<Cell<Option<LeaderWindow>>>,
    pub(crate) requester: Requester,
    pub(crate) report: Option<TermReport>,
}

struct Deposed {
    leadership: Leadership,
    oracle: Oracle<Waiter>,
    steps_down_at: u64,
    /// A quorum answered its last heartbeat round before the election, and the replies are still in flight.
    is_confirmed_late: bool,
}

pub(crate) struct OracleGroup {
    reservation: u64,
    log: Vec<Timestamp>,
    committed: usize,
    applied: usize,
    leader: Oracle<Waiter>,
    term: u64,
    is_in_round: bool,
    deposed: Vec<Deposed>,
    /// The highest timestamp issued.
    pub(crate) highest: Timestamp,
    pub(crate) unavailable_until: u64,
    /// Whether readers may fence partitions, so that a new partition leader needs a barrier.
    pub(crate) has_fences: bool,
    /// Whether requesters may send their terms along.
    pub(crate) has_term_reports: bool,
    /// The barrier that the confirmed requesters wait for.
    barrier: Option<usize>,
}

impl OracleGroup {
    pub(crate) fn new(reservation: u64) -> Self {
        Self {
            reservation,
            log: Vec::new(),
            committed: 0,
            applied: 0,
            leader: oracle(Index::ZERO, reservation),
            term: 1,
            is_in_round: false,
            deposed: Vec::new(),
            highest: Timestamp::ZERO,
            unavailable_until: 0,
            has_fences: false,
            has_term_reports: false,
            barrier: None,
        }
    }

    /// Asks the leader, or its predecessor if the route is stale.
    pub(crate) fn ask(&mut self, waiter: Waiter, is_route_stale: bool) {
        let deposed = self.deposed.last_mut().filter(|_| is_route_stale);
        deposed.map_or(&mut self.leader, |deposed| &mut deposed.oracle).enqueue(waiter);
    }

    /// Applies an entry unless the leader lags, and begins or ends a heartbeat round.
    pub(crate) fn step(&mut self, now: u64, lags: bool) {
        if now < self.unavailable_until {
            return;
        }
        self.applied += usize::from(self.has_unapplied() && !lags);
        let reserved = self.log[..self.applied].last().copied().unwrap_or_default();
        self.leader.on_applied(Index(self.applied as u64), reserved);
        self.log.extend(self.leader.reservation());
        if self.barrier.is_none() {
            if std::mem::take(&mut self.is_in_round) {
                self.leader.on_confirmed();
            } else {
                self.is_in_round = self.leader.begin_round();
            }
            if self.has_fences && self.leader.needs_barrier(is_leader) {
                self.log_barrier(self.log.len());
                self.barrier = Some(self.log.len());
            }
        }
        self.barrier.take_if(|barrier| *barrier <= self.applied);
        if self.barrier.is_none() {
            issue(&mut self.leader, &mut self.highest);
        }
        for deposed in &mut self.deposed {
            if deposed.is_confirmed_late && now >= deposed.steps_down_at {
                deposed.oracle.on_confirmed();
            }
            // It can commit no barrier.
            if !(self.has_fences && deposed.oracle.needs_barrier(is_leader)) {
                issue(&mut deposed.oracle, &mut self.highest);
            }
            // No quorum answers a new round, but reports from before the election may confirm it. A stalled leader gathers some.
            let is_stalled = self.has_term_reports && now % 512 >= 128;
            if !is_stalled && deposed.oracle.begin_round() {
                let reports = Vec::from_iter(deposed.oracle.round().iter().map(|waiter| waiter.report));
                deposed.is_confirmed_late = false;
                if deposed.leadership.is_confirmed(&reports, &[]) {
                    deposed.oracle.on_confirmed();
                }
            }
        }
        for deposed in self.deposed.extract_if(.., |deposed| now >= deposed.steps_down_at) {
            deposed.oracle.into_waiting().for_each(|waiter| self.leader.enqueue(waiter));
        }
    }

    /// Appends an entry that changes nothing, unless the log is longer than a fence already.
    pub(crate) fn log_barrier(&mut self, fence: usize) {
        if self.log.len() <= fence {
            self.log.push(self.log.last().copied().unwrap_or_default());
        }
    }

    /// Where the leader's log ends, and up to where a majority has it.
    pub(crate) fn last_and_committed(&self) -> (usize, usize) {
        (self.log.len(), self.committed.max(self.applied))
    }

    pub(crate) fn has_unapplied(&self) -> bool {
        self.applied < self.log.len()
    }

    /// The term of one of three voters. The first stands for each leader.
    pub(crate) fn report(&self, voter: u64) -> TermReport {
        TermReport { replica: ReplicaId(voter), term: Term(self.term) }
    }

    /// Elects a leader whose log lacks up to `lost` uncommitted entries.
    pub(crate) fn elect(&mut self, lost: usize, steps_down_at: u64, is_confirmed_late: bool) {
        self.committed = self.committed.max(self.applied);
        self.log.truncate(self.log.len().saturating_sub(lost).max(self.committed));
        // The successor may have applied less than its predecessor.
        self.applied = self.applied.saturating_sub(lost);
        self.barrier = None;
        let successor = oracle(Index(self.log.len() as u64), self.reservation);
        let oracle = std::mem::replace(&mut self.leader, successor);
        let is_confirmed_late = std::mem::take(&mut self.is_in_round) && is_confirmed_late;
        let leadership = Leadership {
            leader: self.report(0),
            voters: [0, 1, 2].map(ReplicaId).into(),
            commit: Index::ZERO,
        };
        self.term += 1;
        self.deposed.push(Deposed { oracle, leadership, steps_down_at, is_confirmed_late });
    }
}

/// An oracle that reserves this many strides at a time.
fn oracle(inherited: Index, reservation: u64) -> Oracle<Waiter> {
    let mut oracle = Oracle::new(inherited, reservation * Timestamp::STRIDE);
    oracle.use_strides();
    oracle
}

fn is_leader(waiter: &Waiter) -> bool {
    waiter.requester == Requester::Leader
}

fn issue(oracle: &mut Oracle<Waiter>, highest: &mut Timestamp) {
    while let Some((window, waiters)) = oracle.answer_by_kind(|waiter| waiter.requester) {
        *highest = window.through.max(*highest);
        waiters.iter().for_each(|waiter| waiter.answer.set(Some(window)));
    }
}
