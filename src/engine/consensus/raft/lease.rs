//! Leader leases: linearizable reads without a round trip (thesis, section 6.4.1).
//!
//! A heartbeat may request a [`Promise`] that the follower neither votes nor campaigns for some time. The follower measures it on
//! its own clock from the heartbeat's arrival, and keeps it even if the leader seems unreachable. While a quorum's promises last no
//! other leader can be elected, so the leader's commit index is current and it serves reads at once.
//!
//! ```text
//! leader     ├─ round begins ─────────── lease ──────────┤
//! follower        ├─ heartbeat arrives ───────── promise ─────────────┤
//! ```
//!
//! - The leader measures its lease from the *start* of the round that a quorum acknowledged, never from the replies, and subtracts
//!   the maximum clock drift: [`LeaseSettings::lease`].
//! - A promise is persisted before it is sent. After a restart a replica waits out the full duration, unless it never gave one.
//! - A leader requests promises only while it gets lease reads, so failover is no slower without them.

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

/// The lease settings. All replicas of a group should use the same, but only a leader with too low a drift bound is unsafe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseSettings {
    /// The promise that a leader requests. While lease reads are in use, failover takes up to this much longer.
    pub promise: Promise,
    /// The maximum drift of any replica's clock from true time, in parts per million. A clock that stops while others run, as in a
    /// paused virtual machine, violates any bound.
    pub drift_ppm: u32,
    /// The lease protocol.
    pub kind: LeaseKind,
}

/// The protocol that makes a lease safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum LeaseKind {
    /// Voters promise their leader not to vote or campaign, which delays failover.
    #[default]
    Promises,
    /// LeaseGuard: a new leader delays commits until the newest entry that it inherited is old enough. Elections are not delayed.
    /// **All** replicas of the group must use it: one that does not wait makes the others' reads stale.
    Log,
}

impl LeaseSettings {
    /// The lease's duration on the leader's clock, from the start of the round: what remains of a promise if the follower's clock
    /// is as fast, and the leader's as slow, as the drift bound allows.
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
/// A leader keeps renewing its lease for this many promise durations after the last lease read.
const RENEWAL_PROMISES: u32 = 8;
/// Rounds may be as frequent as round trips. At most this many per heartbeat interval request a promise.
const REQUESTS_PER_HEARTBEAT: u32 = 4;

/// A lease promise that this replica gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct GivenPromise {
    /// The term of the leader it was given to, or a later one.
    pub(super) term: Term,
    pub(super) until: Instant,
}

/// A leader's state for renewing its lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Lease {
    /// When renewal stops, unless another lease read arrives.
    pub(super) wanted_until: Instant,
    /// The rounds that requested a promise which may still count, and when each began.
    pub(super) requests: VecDeque<(Round, Instant)>,
}

impl Replica {
    /// Whether this replica can serve a read at `now` without a round trip ([`ReadMode::Lease`](super::ReadMode::Lease)).
    #[must_use]
    pub fn holds_lease(&self, now: Now) -> bool {
        let (Role::Leader(leader), Some(options)) = (&self.role, &self.settings.timing.lease) else {
            return false;
        };
        if options.kind == LeaseKind::Log {
            return self.log_is_lease(leader, options, now);
        }
        // `None` sorts before every time, so the result is `Some` only if a quorum has promised.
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
        // The commit index may be stale until the leader has committed an entry of its term.
        let commit_is_current = self.commit >= leader.first_of_term || mutant!(LeaseReadBeforeTermCommit);
        // A `TimeoutNow` may arrive arbitrarily late, and its recipient may then win an election despite the promises.
        let timeout_now_sent = leader.timeout_now_sent.is_some() && !mutant!(LeaseReadAfterTimeoutNow);
        commit_is_current
            && !timeout_now_sent
            && began.is_some_and(|began| now.monotonic < began + options.lease())
    }

    /// Notes a lease read, so that the lease is renewed for a while.
    pub(super) fn want_lease(&mut self, now: Now) {
        let promises = |options: &LeaseSettings| options.kind == LeaseKind::Promises;
        let Some(options) = self.settings.timing.lease.filter(promises) else { return };
        if let Some(leader) = self.leader_mut() {
            leader.lease.wanted_until = now.monotonic + options.promise.duration() * RENEWAL_PROMISES;
        }
    }

    /// The promise that the round starting now requests, if any.
    pub(super) fn promise_to_request(&mut self, now: Now, round: Round) -> Option<Promise> {
        let options = self.settings.timing.lease.filter(|options| options.kind == LeaseKind::Promises)?;
        let pause = self.settings.timing.heartbeat / REQUESTS_PER_HEARTBEAT;
        let leader = self.leader_mut()?;
        let lease = &mut leader.lease;
        let is_recent = |&(_, began): &(Round, Instant)| now.monotonic.since(began) < pause;
        let wanted = now.monotonic < lease.wanted_until && leader.timeout_now_sent.is_none();
        if !wanted || lease.requests.back().is_some_and(is_recent) {
            return None;
        }
        while lease.requests.front().is_some_and(|&(_, began)| began + options.lease() <= now.monotonic) {
            lease.requests.pop_front();
        }
        lease.requests.push_back((round, now.monotonic));
        Some(options.promise)
    }

    /// Records a follower's promise, dated at the start of the round that requested it.
    pub(super) fn count_promise(&mut self, now: Now, from: ReplicaId, round: Round) {
        let Some(leader) = self.leader_mut() else { return };
        let Some(&(_, began)) = leader.lease.requests.iter().find(|(requested, _)| *requested == round)
        else {
            return;
        };
        let began = if mutant!(LeaseStartsAtResponse) { now.monotonic } else { began };
        if let Some(progress) = leader.progress_mut(from) {
            progress.promised = progress.promised.max(Some(began));
        }
    }

    /// Promises the current leader not to vote or campaign for a while. The heartbeat reply waits for the write.
    pub(super) fn give_promise(&mut self, now: Now, promise: Promise) {
        let until = now.monotonic + promise.duration();
        // A shorter promise does not cut an earlier one short.
        let until = self.given_promise.map_or(until, |given| until.max(given.until));
        self.given_promise = Some(GivenPromise { term: self.term(), until });
        if self.hard_state.promise < Some(promise) && !mutant!(LeasePromiseNotPersisted) {
            self.hard_state = HardState { promise: Some(promise), ..self.hard_state };
            self.write(now, Change { hard_state: Some(self.hard_state), ..Change::default() });
        }
    }

    /// Whether a promise forbids this vote. It does not forbid a leadership transfer to a term after the promise's, because that
    /// leader has given up its lease.
    pub(super) fn promise_forbids_vote(&self, now: Now, request: &RequestVote) -> bool {
        let released = |given: GivenPromise| {
            request.reason == CampaignReason::Transfer && given.term < request.campaign_term
        };
        self.promised_until(now).is_some() && !self.given_promise.is_some_and(released)
    }

    /// When this replica's lease promise expires, if one is in force.
    #[must_use]
    pub fn promised_until(&self, now: Now) -> Option<Instant> {
        self.given_promise.map(|given| given.until).filter(|&until| now.monotonic < until)
    }

    /// The promise that a restart would have to wait out, or `None` if it has expired.
    pub(super) fn promise_in_force(&self, now: Now) -> Option<Promise> {
        self.hard_state.promise.filter(|_| self.promised_until(now).is_some())
    }

    /// Ends a promise when a later leader's first message arrives. That leader could be elected only after a quorum's promises had
    /// expired, or the earlier leader had given up its lease.
    pub(super) fn end_promise_to_earlier_leader(&mut self) {
        let term = self.term();
        self.given_promise.take_if(|given| given.term < term || mutant!(LeaderMessageEndsPromise));
    }

    /// Postpones a campaign until the promise expires. Returns whether one is in force.
    pub(super) fn wait_for_promise(&mut self, now: Now) -> bool {
        let Some(until) = self.promised_until(now).filter(|_| !mutant!(CampaignDuringLeasePromise)) else {
            return false;
        };
        // The other voters' promises expire at about the same time, so add jitter.
        let election = self.settings.timing.election;
        let wait = self.draw_duration(Duration::ZERO, election / 2);
        let Role::Follower(Follower { deadline, .. }) = &mut self.role else {
            unreachable!("only a follower promises, and it does not campaign before the promise expires");
        };
        *deadline = until + wait;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_before_its_promises() {
        for drift_ppm in [0, 1, 500, 100_000, 999_999, 1_000_000, u32::MAX] {
            for millis in [1, 300, 10_000] {
                let promise = Promise::from_millis(millis).expect("allowed");
                let options = LeaseSettings { promise, drift_ppm, kind: LeaseKind::Promises };
                let drift = f64::from(drift_ppm.min(MILLION)) / 1e6;
                // True time, for a leader as slow and a follower as fast as the bound allows.
                let promised = f64::from(millis) / 1e3 / (1.0 + drift);
                let leased = options.lease().as_secs_f64();
                assert!(leased <= promised * (1.0 - drift), "{drift_ppm} ppm, {millis} ms: {leased} s");
                assert!(leased > promised * (1.0 - drift) - 1e-6, "{drift_ppm} ppm, {millis} ms: {leased} s");
            }
        }
    }
}
