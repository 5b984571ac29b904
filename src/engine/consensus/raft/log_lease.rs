//! The log as the lease: lease reads that delay no election (Davis, Demirbas and Deng, *LeaseGuard: Raft Leases Done Right*, 2025).
//!
//! Voters promise nothing. Instead a new leader **commits nothing** until the newest entry that it inherited is older than the
//! [lease duration](LeaseSettings). Its log contains every entry that an earlier leader committed, so until then that leader's reads
//! miss no committed write:
//!
//! ```text
//! earlier leader   ├─ entry created ─ committed ──────── lease ───────┤
//! later leader           ├─ entry arrives ────── elected ── waits ──────────┤ commits
//! ```
//!
//! - A leader serves reads at once while its latest committed entry of its own term is younger than the lease. Writes renew the
//!   lease, and without writes reads fall back to ReadIndex.
//! - A waiting leader accepts writes, and reads under the lease that it **inherited** with the latest entry it knows to be
//!   committed. That needs bounded wall time, because another clock stamped the entry. Later entries may or may not be committed.
//!   They are in [`Limbo`], and the embedder decides whether a read conflicts with them.
//! - A leader elected by a leadership transfer does not wait, because its predecessor has given up its lease.
//! - After a restart the whole log counts as new.

use alloc::{boxed::Box, collections::VecDeque};
use core::num::NonZeroU64;

use super::{
    contract::Limbo,
    lease::{LeaseKind, LeaseSettings},
    replica::{Replica, Timing},
    role::{Leader, Role},
    types::{Index, Instant, Now},
};

/// The ages of a log's recent entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Ages {
    /// When an entry was last appended. No entry is younger.
    newest: Instant,
    /// A sample of the entries, in order. At most the first is known to be committed.
    stamps: VecDeque<Stamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stamp {
    index: Index,
    /// When the entry was appended here. For a leader's own entry, that is its creation.
    appended: Instant,
    /// A lower bound on its creation time by its leader's clock, in Unix nanoseconds.
    created: Option<NonZeroU64>,
}

/// The maximum number of stamps kept.
const STAMPS_MAX: usize = 64;
/// The maximum number of stamps per heartbeat interval.
const STAMPS_PER_HEARTBEAT: u32 = 4;

impl Ages {
    /// The ages of a log that was just read from disk.
    pub(super) fn after_restart(timing: &Timing, now: Now) -> Option<Box<Self>> {
        let newest = if mutant!(RestartExpiresLogLease) { Instant::default() } else { now.monotonic };
        log_lease(timing).map(|_| Box::new(Self { newest, stamps: VecDeque::new() }))
    }

    fn latest(&self, up_to: Index) -> Option<&Stamp> {
        self.stamps.iter().rfind(|stamp| stamp.index <= up_to)
    }
}

fn log_lease(timing: &Timing) -> Option<LeaseSettings> {
    timing.lease.filter(|options| options.kind == LeaseKind::Log)
}

impl Replica {
    /// Records the append of entries up to `last`, created at or after `created`.
    #[inline(always)]
    pub(super) fn record_age(&mut self, now: Now, last: Index, created: Option<NonZeroU64>) {
        if self.ages.is_some() {
            self.stamp(now, last, created);
        }
    }

    #[inline(never)]
    fn stamp(&mut self, now: Now, last: Index, created: Option<NonZeroU64>) {
        let (commit, pause) = (self.commit, self.settings.timing.heartbeat / STAMPS_PER_HEARTBEAT);
        let Some(ages) = &mut self.ages else { return };
        ages.newest = if mutant!(AppendSkipsLogLeaseRenewal) { ages.newest } else { now.monotonic };
        while ages.stamps.get(1).is_some_and(|second| second.index <= commit) {
            ages.stamps.pop_front();
        }
        let recent = |stamp: &Stamp| now.monotonic.since(stamp.appended) < pause;
        if ages.stamps.len() < STAMPS_MAX && !ages.stamps.back().is_some_and(recent) {
            ages.stamps.push_back(Stamp { index: last, appended: now.monotonic, created });
        }
    }

    /// Drops the stamps of deleted entries. `newest` stays, because the entries may be appended again.
    pub(super) fn forget_ages(&mut self, from: Index) {
        if let Some(ages) = &mut self.ages {
            ages.stamps.retain(|stamp| stamp.index < from);
        }
    }

    /// A lower bound on the creation time of the entry at `index`, by its creator's clock.
    pub(super) fn created(&self, index: Index) -> Option<NonZeroU64> {
        self.ages.as_ref()?.latest(index)?.created
    }

    /// When a leader elected now may start to commit, or `None` if earlier leaders can hold no lease.
    pub(super) fn old_lease_expiry(&self, by_transfer: bool) -> Option<Instant> {
        let options =
            log_lease(&self.settings.timing).filter(|_| !by_transfer && !mutant!(CommitDuringOldLogLease))?;
        self.ages.as_ref().map(|ages| ages.newest + options.promise.duration())
    }

    /// Starts committing once the leases of earlier leaders have expired.
    pub(super) fn commit_after_old_lease(&mut self, now: Now) {
        let Some(leader) = self.leader_mut() else { return };
        if leader.old_lease_until.take_if(|at| *at <= now.monotonic).is_some() {
            self.advance_commit(now);
        }
    }

    /// Whether the leader's latest committed entry is of its own term and younger than the lease.
    pub(super) fn log_is_lease(&self, leader: &Leader, options: &LeaseSettings, now: Now) -> bool {
        let latest = self.ages.as_ref().and_then(|ages| ages.latest(self.commit));
        let own = latest.filter(|stamp| stamp.index >= leader.first_of_term);
        leader.timeout_now_sent.is_none()
            && own.is_some_and(|stamp| now.monotonic < stamp.appended + options.lease())
    }

    /// The limbo region, if a new leader holds an inherited lease. It may serve the reads that do not conflict with those entries.
    pub(super) fn inherited_lease(&self, now: Now) -> Option<Limbo> {
        let Role::Leader(leader) = &self.role else { return None };
        let options = log_lease(&self.settings.timing)?;
        let created = self.created(self.commit)?.get();
        let lease = u64::try_from(options.lease().as_nanos()).unwrap_or(u64::MAX);
        let young = now.wall?.latest < created.saturating_add(lease);
        let limbo = Limbo { first: self.commit.next(), last: leader.first_of_term.previous() };
        (young && self.commit < leader.first_of_term && leader.timeout_now_sent.is_none()).then_some(limbo)
    }
}
