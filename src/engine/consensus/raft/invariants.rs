//! The safety assertions. They run after every input, also in release builds.
//!
//! | property | where | source |
//! |---|---|---|
//! | Election Safety: at most one vote per term | [`Replica::check_monotone`] | paper, 5.2 |
//! | Leader Append-Only | `lead.rs`: a leader only calls `append_as_leader` | paper, 5.3 |
//! | Log Matching: terms never decrease along a log | `LogMeta::append_run` | paper, 5.3 |
//! | Leader Completeness: committed entries are never truncated | `Replica::truncate` | paper, 5.4 |
//! | Queues and windows are bounded | [`Replica::check_leader`] | [`Limits`](super::Limits) |
//! | State ordering: start ≤ applied ≤ commit ≤ last, durable ≤ last | [`Replica::check_invariants`] | – |
//! | Term, commit and applied never decrease | [`Replica::check_monotone`] | paper, figure 2 |
//!
//! A violation is a local bug, never a peer's fault. It panics, and `multiraft` stops that group.

use super::{
    progress::Stage,
    replica::Replica,
    role::{Leader, Role},
    types::{Index, ReplicaId, Term},
};

/// The values that must never go backwards.
pub(super) struct MonotonicState {
    term: Term,
    vote: Option<ReplicaId>,
    commit: Index,
    applied: Index,
    start: Index,
}

impl Replica {
    pub(super) fn monotonic_state(&self) -> MonotonicState {
        MonotonicState {
            term: self.hard_state.term,
            vote: self.hard_state.vote,
            commit: self.commit,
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
        assert!(self.applied >= before.applied, "the applied index never decreases");
        assert!(self.log.start().index >= before.start, "the log's start never decreases");
    }

    #[inline(always)]
    pub(super) fn check_invariants(&self) {
        let (start, last) = (self.log.start(), self.log.last());
        assert!(start.index <= self.commit, "only committed entries are purged");
        assert!(self.commit <= last.index, "the commit index is within the log");
        assert!(self.applied <= self.commit, "only committed entries are applied");
        assert!(self.durability.durable() <= last.index, "the durable index is within the log");
        assert!(last.term <= self.hard_state.term, "no entry is of a later term than the replica");
        assert!(
            self.configuration_index() >= start.index && self.configuration_index() <= last.index,
            "the configuration in force is within the log"
        );
        assert!(self.follower_reads.count() <= self.settings.limits.reads_waiting, "reads wait within their limit");
        match &self.role {
            Role::Leader(leader) => self.check_leader(leader),
            Role::Candidate(_) => {
                assert_eq!(self.hard_state.vote, Some(self.settings.id), "a candidate voted for itself");
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Faulted(_) => {}
        }
    }

    /// Checks each follower's progress, and that the leader stays within [`Limits`](super::Limits).
    #[inline(always)]
    fn check_leader(&self, leader: &Leader) {
        let (limits, last) = (&self.settings.limits, self.log.last().index);
        assert!(self.hard_state.vote == Some(self.settings.id), "a leader voted for itself");
        assert!(leader.reads.count <= limits.reads_waiting, "reads wait within their limit");
        assert!(leader.uncommitted.bytes() <= limits.uncommitted_bytes, "uncommitted bytes are bounded");
        for (_, progress) in &leader.followers {
            assert!(progress.matched <= last, "a match index is within the log");
            assert!(progress.next > progress.matched, "the next index exceeds the match index");
            match &progress.stage {
                Stage::Probe { .. } => {}
                Stage::Replicate { inflight } => {
                    assert!(inflight.messages() <= limits.inflight_messages, "appends in flight are bounded");
                }
                Stage::Snapshot(sending) => {
                    let chunks = limits.snapshot_chunk_bytes.saturating_mul(limits.snapshot_chunks_in_flight);
                    let sent = sending.sent.saturating_sub(sending.acknowledged);
                    assert!(sent <= chunks, "chunks in flight are bounded");
                }
            }
        }
    }
}
