//! The safety assertions, which stay on in release builds. Those in this file run after every `Replica::step`.
//!
//! | property | where | source |
//! |---|---|---|
//! | Election Safety: at most one vote per term | [`Replica::check_monotone`] | paper, 5.2 |
//! | Election Safety: only a durable term is won | `Replica::become_leader` | paper, figure 2 |
//! | Leader Append-Only: only a follower deletes or replaces entries | `Replica::truncate`, `Replica::install` | paper, 5.3 |
//! | Log Matching: only a term's leader creates its entries | `Replica::append_as_leader` | paper, 5.3 |
//! | Log Matching: terms never decrease along a log | `LogMeta::append_run` | paper, 5.3 |
//! | Leader Completeness: committed entries are never truncated | `Replica::truncate` | paper, 5.4 |
//! | A leader starts one membership change at a time | `Replica::append_configuration` | thesis, 4.1 |
//! | Only applied entries are compacted | `Replica::move_log_start` | paper, 7 |
//! | Progress: match < next ≤ last + 1 | [`Replica::check_leader`] | paper, figure 2 |
//! | Queues and windows are bounded | [`Replica::check_leader`] | [`Limits`](super::Limits) |
//! | Index order: start, applied ≤ announced ≤ commit ≤ last; durable, verified ≤ last | [`Replica::check_invariants`] | – |
//! | Term, start, applied, announced and commit never decrease | [`Replica::check_monotone`] | paper, figure 2 |
//!
//! A violation is a local bug, never a peer's fault. It panics, and `multiraft` stops that group.

use super::{
    progress::{SnapshotTransfer, Stage},
    replica::Replica,
    role::{Leader, Role},
    types::{Index, ReplicaId, Term},
};

/// The values that must never go backwards.
pub(super) struct MonotonicState {
    term: Term,
    vote: Option<ReplicaId>,
    commit: Index,
    announced: Index,
    applied: Index,
    start: Index,
}

impl Replica {
    pub(super) fn monotonic_state(&self) -> MonotonicState {
        MonotonicState {
            term: self.hard_state.term,
            vote: self.hard_state.vote,
            commit: self.commit,
            announced: self.announced,
            applied: self.applied,
            start: self.log.start().index,
        }
    }

    pub(super) fn check_monotone(&self, before: &MonotonicState) {
        assert!(self.hard_state.term >= before.term, "the term never decreases");
        assert!(
            self.hard_state.term > before.term
                || before.vote.is_none()
                || self.hard_state.vote == before.vote,
            "Election Safety: a vote never changes within a term"
        );
        assert!(self.commit >= before.commit, "the commit index never decreases");
        assert!(self.announced >= before.announced, "the announced commit index never decreases");
        assert!(self.applied >= before.applied, "the applied index never decreases");
        assert!(self.log.start().index >= before.start, "the log's start never decreases");
    }

    #[inline(always)]
    pub(super) fn check_invariants(&self) {
        let (start, last) = (self.log.start(), self.log.last());
        assert!(start.index <= self.announced, "only entries announced as committed are purged");
        assert!(self.applied <= self.announced, "only entries announced as committed are applied");
        assert!(self.announced <= self.commit, "State Machine Safety: only committed entries are announced");
        assert!(self.commit <= last.index, "the commit index is within the log");
        assert!(self.durability.durable() <= last.index, "the durable index is within the log");
        assert!(
            self.configurations.first().is_some_and(|base| base.index == start.index),
            "the base configuration is at the log's start"
        );
        assert!(last.term <= self.hard_state.term, "no entry is of a later term than the replica");
        assert!(
            self.configuration_index() >= start.index && self.configuration_index() <= last.index,
            "the configuration in force is within the log"
        );
        assert!(
            self.follower_reads.count() <= self.settings.limits.reads_waiting,
            "reads wait within their limit"
        );
        if let Role::Leader(leader) = &self.role {
            return self.check_leader(leader);
        }
        assert!(
            self.verified() <= last.index || mutant!(SnapshotDiscardsMatchingLog),
            "entries that match the leader's log are never discarded"
        );
        assert!(
            !matches!(self.role, Role::Candidate(_)) || self.hard_state.vote == Some(self.settings.id),
            "a candidate voted for itself"
        );
    }

    /// Checks each follower's progress, and that the leader stays within [`Limits`](super::Limits).
    #[inline(always)]
    fn check_leader(&self, leader: &Leader) {
        let (limits, last) = (&self.settings.limits, self.log.last().index);
        assert!(self.hard_state.vote == Some(self.settings.id), "a leader voted for itself");
        assert!(self.log.last().term == self.hard_state.term, "a leader's log ends in its own term");
        assert!(leader.reads.count <= limits.reads_waiting, "reads wait within their limit");
        assert!(leader.uncommitted.bytes() <= limits.uncommitted_bytes, "uncommitted bytes are bounded");
        for (_, progress) in &leader.followers {
            assert!(progress.matched <= last, "a match index is within the log");
            assert!(progress.next > progress.matched, "the next index exceeds the match index");
            assert!(progress.next <= last.next(), "a next index is at most one past the log");
            match &progress.stage {
                Stage::Probe { .. } => {}
                Stage::Replicate { inflight } => {
                    assert!(inflight.messages() <= limits.inflight_messages, "appends in flight are bounded");
                }
                Stage::Snapshot(sending) => self.check_snapshot_transfer(sending),
            }
        }
    }

    #[cold]
    #[inline(never)]
    fn check_snapshot_transfer(&self, sending: &SnapshotTransfer) {
        let limits = &self.settings.limits;
        let chunks = limits.snapshot_chunk_bytes.saturating_mul(limits.snapshot_chunks_in_flight);
        assert!(sending.sent.saturating_sub(sending.acknowledged) <= chunks, "chunks in flight are bounded");
    }
}
