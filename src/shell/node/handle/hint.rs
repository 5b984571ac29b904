//! What the driver publishes about each replica.

use std::sync::{
    Mutex, MutexGuard, OnceLock,
    atomic::{AtomicU64, Ordering},
};

use kotoba_consensus::raft::{Index, PeerId, RoleKind, Term};
use kotoba_graph::seal::Seal;
use kotoba_rpc::types::Staleness;
use kotoba_runtime::{MutexExt as _, clock};
use tokio::time::Instant;

use super::{recency::Recency, status::GroupFault};

/// Hints about one group, updated by the driver.
#[derive(Debug, Default)]
pub struct GroupHint {
    /// The leader's peer id, or 0 if unknown.
    leader: AtomicU64,
    term: AtomicU64,
    applied: AtomicU64,
    /// The commit index that the replica started with.
    replay_end: AtomicU64,
    role: AtomicU64,
    /// See [`Seal::limit`].
    pub(super) seal_limit: AtomicU64,
    fault: OnceLock<GroupFault>,
    recency: Mutex<Recency>,
    /// The index of the last verification marker, and the state digest at it.
    compared: Mutex<(Index, u128)>,
}

impl GroupHint {
    pub(crate) fn leader(&self) -> Option<PeerId> {
        match self.leader.load(Ordering::Relaxed) {
            0 => None,
            peer => Some(PeerId(peer)),
        }
    }

    pub fn term(&self) -> Term {
        Term(self.term.load(Ordering::Relaxed))
    }

    pub fn applied(&self) -> Index {
        Index(self.applied.load(Ordering::Acquire))
    }

    pub fn leads(&self) -> bool {
        self.role.load(Ordering::Relaxed) == 1
    }

    pub(crate) fn set_role(&self, role: RoleKind, term: Term, leader: Option<PeerId>) {
        self.leader.store(leader.map_or(0, |peer| peer.0), Ordering::Relaxed);
        self.term.store(term.0, Ordering::Relaxed);
        self.role.store(u64::from(role == RoleKind::Leader), Ordering::Relaxed);
    }

    /// Why this node's replica is out of service, if it is.
    pub fn fault(&self) -> Option<&GroupFault> {
        self.fault.get()
    }

    /// Marks the replica as out of service.
    pub(crate) fn set_fault(&self, fault: GroupFault) {
        // The first fault is the one reported.
        let _ = self.fault.set(fault);
        self.leader.store(0, Ordering::Relaxed);
        self.role.store(0, Ordering::Relaxed);
    }

    /// Records the result of a ReadIndex request that was sent at `requested_at` on the node's clock.
    pub(crate) fn confirmed(&self, requested_at: Instant, index: Index) {
        self.recency().confirmed(requested_at, index, self.applied());
    }

    /// The staleness bound of the local state, and whether a new ReadIndex request is due.
    pub(crate) fn staleness(&self) -> (Staleness, bool) {
        let (now, applied) = (clock::now(), self.applied());
        let mut recency = self.recency();
        (recency.staleness(now, applied), recency.should_refresh(now))
    }

    fn recency(&self) -> MutexGuard<'_, Recency> {
        self.recency.locked()
    }

    /// The local state digest at a verification marker, if that was the last marker.
    pub fn digest_at(&self, marker: Index) -> Option<u128> {
        let (index, digest) = *self.compared.locked();
        (index == marker).then_some(digest)
    }

    /// Publishes a digest for comparison with other replicas.
    pub(crate) fn set_digest_at(&self, marker: Index, digest: u128) {
        *self.compared.locked() = (marker, digest);
    }

    pub(crate) fn set_replay_end(&self, index: Index) {
        self.replay_end.store(index.0, Ordering::Release);
    }

    /// Whether entries that were committed before the restart are still to be applied.
    pub fn is_replaying(&self) -> bool {
        self.applied().0 < self.replay_end.load(Ordering::Acquire)
    }

    /// Call this before [`Self::set_applied`].
    pub(crate) fn set_seal(&self, seal: Seal) {
        self.seal_limit.store(seal.limit().0.0, Ordering::Release);
    }

    pub(crate) fn set_applied(&self, index: Index) {
        self.applied.store(index.0, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_grows_older_while_the_machine_is_suspended() {
        let hint = GroupHint::default();
        hint.confirmed(clock::now(), Index::ZERO);
        let hour = std::time::Duration::from_secs(3600);
        clock::suspend(hour);
        let (staleness, should_refresh) = hint.staleness();
        assert!(staleness.age.is_some_and(|age| age >= hour), "{staleness:?}");
        assert!(should_refresh);
    }
}
