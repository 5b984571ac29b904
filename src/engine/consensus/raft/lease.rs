//! Leases: reads that ask nobody (thesis, section 6.4.1).
//!
//! A heartbeat may ask for a [`Promise`]: to help elect nobody for so long, neither another nor oneself. The
//! follower gives it on its own clock, from when it was asked, and keeps it whatever it hears of its
//! leader's node. While a majority is bound there is no other leader, so the one they are bound to
//! knows what is committed, and serves reads at once.
//!
//! ```text
//! leader     ├─ round begins ─────────── lease ──────────┤
//! follower        ├─ heartbeat arrives ───────── promise ─────────────┤
//! ```
//!
//! - The leader counts from when it *began* the round that a majority answered, never from the answers, and
//!   takes off what clocks may differ in speed: [`LeaseTerms::lease`].
//! - A promise is written down before it is given. A replica that restarts waits out a full one; one that never
//!   gave any waits for nothing.
//! - Only a leader that is asked for such reads asks for promises, so where nobody does, a killed leader is
//!   replaced as fast as ever.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{
    durability::Change,
    message::{CampaignReason, RequestVote},
    quorum,
    replica::Replica,
    role::{Follower, Role},
    types::{HardState, Instant, Now, Promise, ReplicaId, Round, Term},
};

/// What leases rest on. All replicas of a group should have the same; what is unsafe is only a leader whose
/// bound is too low.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseTerms {
    /// What a leader asks of its voters. A killed leader is replaced that much later, at most, where reads
    /// by lease are in use.
    pub promise: Promise,
    /// How much slower or faster than true time the clock of any replica may run, in parts per million. A
    /// clock that stands still while others run, as in a virtual machine that is paused from outside,
    /// breaks every bound.
    pub drift_ppm: u32,
    /// Who keeps the promise.
    pub kind: LeaseKind,
}

/// What makes a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum LeaseKind {
    /// Voters promise their leader to help elect nobody: a killed leader is replaced later.
    #[default]
    Promises,
    /// Every later leader waits before it commits, from the newest entry it took on; elections are as fast as ever.
    /// **All** replicas of the group must have it: one that does not wait makes the others' reads stale.
    Log,
}

impl LeaseTerms {
    /// How long a leader may count on a promise, on its own clock, from when it began to ask: what is left
    /// of it if the follower's clock is as fast as can be and its own as slow.
    #[must_use]
    pub fn lease(&self) -> Duration {
        let drift = u64::from(self.drift_ppm.min(MILLION));
        let million = u64::from(MILLION);
        let drift = if mutant!(LeaseIgnoresClockDrift) { 0 } else { drift };
        let nanos = u64::from(self.promise.millis()) * 1_000_000 * (million - drift) / (million + drift);
        Duration::from_nanos(nanos)
    }
}

const MILLION: u32 = 1_000_000;
/// A leader goes on asking for promises for so many of them after the last read that could use one.
const KEPT_PROMISES: u32 = 8;
/// Rounds may follow each other as fast as the network answers; so many of them ask for a promise between two
/// heartbeats.
const ASKS_PER_BEAT: u32 = 4;

/// A promise that was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Bound {
    /// The term of the leader it was given to, or a later one.
    pub(super) term: Term,
    pub(super) until: Instant,
}

/// What a leader knows of the promises it asked for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Lease {
    /// Nobody wants to read by lease from then on.
    pub(super) wanted_until: Instant,
    /// The rounds that asked for a promise which may still count, and when each began.
    pub(super) asked: VecDeque<(Round, Instant)>,
}

impl Replica {
    /// Whether this replica answers a read at `now` without asking anybody
    /// ([`ReadMode::Lease`](super::ReadMode::Lease)).
    #[must_use]
    pub fn holds_lease(&self, now: Now) -> bool {
        let (Role::Leader(leader), Some(terms)) = (&self.role, &self.settings.timing.lease) else {
            return false;
        };
        if terms.kind == LeaseKind::Log {
            return self.log_is_lease(leader, terms, now);
        }
        // None sorts before every time: a majority must have promised.
        let mut began = quorum::agreed(self.configuration(), |voter| {
            if voter == self.settings.id {
                Some(now.monotonic)
            } else {
                leader.progress(voter).and_then(|progress| progress.promised)
            }
        });
        if mutant!(LeaseWithoutQuorum) {
            began = leader.followers.iter().filter_map(|(_, progress)| progress.promised).max();
        }
        // Before the leader has committed in its own term it does not know what is committed.
        let knows = self.commit >= leader.first_of_term || mutant!(LeaseReadBeforeTermCommit);
        // Who was chosen to take over may win an election at any time in this term, however late it hears of it.
        let offered = leader.offered.is_some() && !mutant!(LeaseReadAfterTimeoutNow);
        knows && !offered && began.is_some_and(|began| now.monotonic < began + terms.lease())
    }

    /// Somebody wants to read by lease: keep one for a while.
    pub(super) fn want_lease(&mut self, now: Now) {
        let promises = |terms: &LeaseTerms| terms.kind == LeaseKind::Promises;
        let Some(terms) = self.settings.timing.lease.filter(promises) else { return };
        if let Some(leader) = self.leader_mut() {
            leader.lease.wanted_until = now.monotonic + terms.promise.duration() * KEPT_PROMISES;
        }
    }

    /// What the round that begins now asks of the followers.
    pub(super) fn promise_to_ask(&mut self, now: Now, round: Round) -> Option<Promise> {
        let terms = self.settings.timing.lease.filter(|terms| terms.kind == LeaseKind::Promises)?;
        let pause = self.settings.timing.heartbeat / ASKS_PER_BEAT;
        let leader = self.leader_mut()?;
        let lease = &mut leader.lease;
        let is_recent = |&(_, began): &(Round, Instant)| now.monotonic.since(began) < pause;
        let wanted = now.monotonic < lease.wanted_until && leader.offered.is_none();
        if !wanted || lease.asked.back().is_some_and(is_recent) {
            return None;
        }
        while lease.asked.front().is_some_and(|&(_, began)| began + terms.lease() <= now.monotonic) {
            lease.asked.pop_front();
        }
        lease.asked.push_back((round, now.monotonic));
        Some(terms.promise)
    }

    /// A follower promised what a round asked for.
    pub(super) fn count_promise(&mut self, now: Now, from: ReplicaId, round: Round) {
        let Some(leader) = self.leader_mut() else { return };
        let Some(&(_, began)) = leader.lease.asked.iter().find(|(asked, _)| *asked == round) else { return };
        let began = if mutant!(LeaseStartsAtResponse) { now.monotonic } else { began };
        if let Some(progress) = leader.progress_mut(from) {
            progress.promised = progress.promised.max(Some(began));
        }
    }

    /// Promises the leader that is followed to help elect nobody for a while. The write comes before the
    /// answer, which waits for it.
    pub(super) fn give_promise(&mut self, now: Now, promise: Promise) {
        let until = now.monotonic + promise.duration();
        // A shorter promise takes nothing back.
        let until = self.bound.map_or(until, |bound| until.max(bound.until));
        self.bound = Some(Bound { term: self.term(), until });
        if self.hard_state.promise < Some(promise) && !mutant!(LeasePromiseNotPersisted) {
            self.hard_state = HardState { promise: Some(promise), ..self.hard_state };
            self.write(now, Change { hard_state: Some(self.hard_state), ..Change::default() });
        }
    }

    /// Whether a promise forbids this vote: but for one that the leader it was given to has asked for itself,
    /// in the term behind its own. That leader reads by lease no more.
    pub(super) fn is_bound_against(&self, now: Now, ask: &RequestVote) -> bool {
        let released =
            |bound: Bound| ask.reason == CampaignReason::Transfer && bound.term < ask.campaign_term;
        self.bound_until(now).is_some() && !self.bound.is_some_and(released)
    }

    /// Until when a promise forbids to help elect anybody, where one does.
    #[must_use]
    pub fn bound_until(&self, now: Now) -> Option<Instant> {
        self.bound.map(|bound| bound.until).filter(|&until| now.monotonic < until)
    }

    /// What a restart has to wait out: nothing, once no promise is in force.
    pub(super) fn promise_in_force(&self, now: Now) -> Option<Promise> {
        self.hard_state.promise.filter(|_| self.bound_until(now).is_some())
    }

    /// A promise to an earlier leader ends with the first word of a later one: no majority could elect that one
    /// before the promises of a majority had run out, or their leader had given up what they are good for.
    pub(super) fn end_promise_to_earlier_leader(&mut self) {
        let term = self.term();
        self.bound.take_if(|bound| bound.term < term || mutant!(LeaderMessageEndsPromise));
    }

    /// Waits until a promise has run out before standing for election. Returns whether there is one.
    pub(super) fn wait_for_promise(&mut self, now: Now) -> bool {
        let Some(until) = self.bound_until(now).filter(|_| !mutant!(CampaignDuringLeasePromise)) else {
            return false;
        };
        // Others are bound until about the same time.
        let election = self.settings.timing.election;
        let wait = self.draw_duration(Duration::ZERO, election / 2);
        let Role::Follower(Follower { deadline, .. }) = &mut self.role else {
            unreachable!("only a follower promises, and none stands before its promise has run out");
        };
        *deadline = until + wait;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_before_the_promises_it_rests_on() {
        for drift_ppm in [0, 1, 500, 100_000, 999_999, 1_000_000, u32::MAX] {
            for millis in [1, 300, 10_000] {
                let promise = Promise::from_millis(millis).expect("allowed");
                let terms = LeaseTerms { promise, drift_ppm, kind: LeaseKind::Promises };
                let drift = f64::from(drift_ppm.min(MILLION)) / 1e6;
                // True time, for a leader as slow and a follower as fast as the bound allows.
                let promised = f64::from(millis) / 1e3 / (1.0 + drift);
                let leased = terms.lease().as_secs_f64();
                assert!(leased <= promised * (1.0 - drift), "{drift_ppm} ppm, {millis} ms: {leased} s");
                assert!(leased > promised * (1.0 - drift) - 1e-6, "{drift_ppm} ppm, {millis} ms: {leased} s");
            }
        }
    }
}
