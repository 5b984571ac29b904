//! The log as the lease: reads that ask nobody while no vote is held back (Davis, Demirbas and Deng, *LeaseGuard:
//! Raft Leases Done Right*, 2025).
//!
//! Nobody is asked for a promise. Instead every new leader **commits nothing** until the newest entry it took from
//! others is older than the [terms](LeaseTerms) say. Whatever an earlier leader has committed is in its log, so
//! until then nothing can become true that the earlier one does not know:
//!
//! ```text
//! earlier leader   ├─ entry created ─ committed ──────── lease ───────┤
//! later leader           ├─ entry arrives ────── elected ── waits ──────────┤ commits
//! ```
//!
//! - A leader reads at once while the latest entry of its own that is committed is young. Writing renews the lease;
//!   where nobody writes, a read is confirmed like any other.
//! - While a new leader waits it accepts writes, and reads by the lease it **inherited**: the age of the latest entry
//!   that it knows to be committed, which takes bounded wall time, because another clock stamped it. What was
//!   committed behind that one it cannot know. Those entries are in [`Limbo`], and the embedder decides whether a
//!   read touches any of them.
//! - One that is elected because the leader wished it waits for nothing: that leader reads by lease no more.
//! - After a restart the whole log counts as new.

use alloc::{boxed::Box, collections::VecDeque};
use core::num::NonZeroU64;

use super::{
    contract::Limbo,
    lease::{LeaseKind, LeaseTerms},
    replica::{Replica, Timing},
    role::{Leader, Role},
    types::{Index, Instant, Now},
};

/// How old the entries of a log are, as far as it matters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Ages {
    /// When the log last took an entry: all of them are older.
    newest: Instant,
    /// Some entries in order. At most the first is known to be committed.
    stamps: VecDeque<Stamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stamp {
    index: Index,
    /// When this log took the entry: for a leader's own, when it was created.
    taken: Instant,
    /// It was certainly not created before, by the clock of its leader: unix nanoseconds.
    created: Option<NonZeroU64>,
}

/// Entries of which the age is kept, at most.
const STAMPS_MAX: usize = 64;
/// So many of them between two heartbeats.
const STAMPS_PER_BEAT: u32 = 4;

impl Ages {
    /// The ages of a log that was just read from disk.
    pub(super) fn of_restart(timing: &Timing, now: Now) -> Option<Box<Self>> {
        let newest = if mutant!(RestartExpiresLogLease) { Instant::default() } else { now.monotonic };
        log_lease(timing).map(|_| Box::new(Self { newest, stamps: VecDeque::new() }))
    }

    fn latest(&self, up_to: Index) -> Option<&Stamp> {
        self.stamps.iter().rfind(|stamp| stamp.index <= up_to)
    }
}

fn log_lease(timing: &Timing) -> Option<LeaseTerms> {
    timing.lease.filter(|terms| terms.kind == LeaseKind::Log)
}

impl Replica {
    /// The log takes entries that end at `last`, created at or after `created`.
    #[inline(always)]
    pub(super) fn note_age(&mut self, now: Now, last: Index, created: Option<NonZeroU64>) {
        let (commit, pause) = (self.commit, self.settings.timing.heartbeat / STAMPS_PER_BEAT);
        let Some(ages) = &mut self.ages else { return };
        ages.newest = if mutant!(AppendSkipsLogLeaseRenewal) { ages.newest } else { now.monotonic };
        while ages.stamps.get(1).is_some_and(|second| second.index <= commit) {
            ages.stamps.pop_front();
        }
        let recent = |stamp: &Stamp| now.monotonic.since(stamp.taken) < pause;
        if ages.stamps.len() < STAMPS_MAX && !ages.stamps.back().is_some_and(recent) {
            ages.stamps.push_back(Stamp { index: last, taken: now.monotonic, created });
        }
    }

    /// Entries from `from` on are void. How new the log is does not change: it may be told of them again.
    pub(super) fn forget_ages(&mut self, from: Index) {
        if let Some(ages) = &mut self.ages {
            ages.stamps.retain(|stamp| stamp.index < from);
        }
    }

    /// A time at or after which the entry at `index` was created, by the clock of whoever created it.
    pub(super) fn created(&self, index: Index) -> Option<NonZeroU64> {
        self.ages.as_ref()?.latest(index)?.created
    }

    /// When a leader that is elected now may commit; at once where earlier ones have no lease.
    pub(super) fn free_to_commit_at(&self, wished_for: bool) -> Option<Instant> {
        let terms =
            log_lease(&self.settings.timing).filter(|_| !wished_for && !mutant!(CommitDuringOldLogLease))?;
        self.ages.as_ref().map(|ages| ages.newest + terms.promise.duration())
    }

    /// Earlier leaders have no lease any more.
    pub(super) fn commit_when_free(&mut self, now: Now) {
        let Some(leader) = self.leader_mut() else { return };
        if leader.free_at.take_if(|at| *at <= now.monotonic).is_some() {
            self.advance_commit(now);
        }
    }

    /// Whether the latest entry of its own that is committed is young.
    pub(super) fn log_is_lease(&self, leader: &Leader, terms: &LeaseTerms, now: Now) -> bool {
        let latest = self.ages.as_ref().and_then(|ages| ages.latest(self.commit));
        let own = latest.filter(|stamp| stamp.index >= leader.first_of_term);
        leader.offered.is_none() && own.is_some_and(|stamp| now.monotonic < stamp.taken + terms.lease())
    }

    /// What a new leader may read by the lease of earlier ones: everything but what these entries touch.
    pub(super) fn inherited_lease(&self, now: Now) -> Option<Limbo> {
        let Role::Leader(leader) = &self.role else { return None };
        let terms = log_lease(&self.settings.timing)?;
        let created = self.created(self.commit)?.get();
        let lease = u64::try_from(terms.lease().as_nanos()).unwrap_or(u64::MAX);
        let young = now.wall?.latest < created.saturating_add(lease);
        let limbo = Limbo { first: self.commit.next(), last: leader.first_of_term.previous() };
        (young && self.commit < leader.first_of_term && leader.offered.is_none()).then_some(limbo)
    }
}
