//! The driver's per-group state: progress indexes and waiting requests.

use std::{ops::RangeBounds, sync::Arc};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, ReplicaId, Term};
use kotoba_host::replicas::{AppliedWaiters, ProposalQueue};
use kotoba_placement::GroupIdExt as _;
use kotoba_storage::wal::Entry;
use kotoba_txn::Timestamp;
use prometheus_client::metrics::histogram::Histogram;
use tokio::{sync::oneshot, time::Instant};

use super::{HeldGroup, read_admission::LeaderState};
use crate::{
    handle::{GroupHint, ProposalResult, RequestError, Responder, layout::LayoutState, status::GroupFault},
    state::applier::Reached,
};

#[derive(Debug)]
pub(super) struct GroupState {
    /// This node's replica.
    pub(super) id: ReplicaId,
    pub(super) hint: Arc<GroupHint>,
    pub(super) layout: Arc<LayoutState>,
    /// Locally appended proposals with their start times, until their entries go to the applier.
    waiting: ProposalQueue<(Instant, Responder)>,
    /// Requests that wait for the state machine.
    applied_waiters: AppliedWaiters<oneshot::Sender<Result<Index, RequestError>>>,
    /// The core's counter, as of the last warning.
    pub(super) acknowledged_lost: u64,
    pub(super) committed: Index,
    /// Entries up to here are no longer deferred.
    pub(super) dispatched: Index,
    pub(super) applied: Index,
    /// State digest at `applied`.
    pub(super) digest: u128,
    /// Feature level at `applied`.
    pub(super) level: FeatureLevel,
    /// The partition clock at `applied`.
    pub(super) clock: Timestamp,
    /// The read tracker and its waiting readers, while this node leads.
    pub(super) leader_state: Option<LeaderState>,
    /// A pending proposal to raise the feature level. It resolves when it is applied or has failed.
    pub(super) raising: Option<oneshot::Receiver<ProposalResult>>,
}

impl GroupState {
    pub(super) fn new(held: HeldGroup, layout: Arc<LayoutState>) -> Self {
        let HeldGroup { group: _, id, applied, digest, level, clock, seal, control, fault } = held;
        control.inspect(|control| layout.database.learn_control(control));
        let hint = Arc::new(GroupHint::default());
        hint.set_seal(seal);
        hint.set_applied(applied);
        // A hibernating partition has no entries after its last marker.
        hint.set_digest_at(applied, digest);
        if let Some(fault) = fault {
            hint.set_fault(fault);
        }
        Self {
            id,
            hint,
            waiting: ProposalQueue::default(),
            applied_waiters: AppliedWaiters::default(),
            committed: applied,
            dispatched: applied,
            applied,
            digest,
            level,
            clock,
            layout,
            leader_state: None,
            acknowledged_lost: 0,
            raising: None,
        }
    }

    pub(super) fn fault(&self) -> Option<&GroupFault> {
        self.hint.fault()
    }

    /// Whether a request waits for the committed entries, or soon will.
    pub(super) fn is_awaited(&self) -> bool {
        self.hint.leads() || !self.waiting.is_empty() || !self.applied_waiters.is_empty()
    }

    /// Registers proposals that were appended from `first` on.
    pub(super) fn await_commit(&mut self, first: Index, term: Term, responders: Vec<Responder>) {
        let at = Instant::now();
        self.waiting.append(first, term, responders.into_iter().map(|responder| (at, responder)));
    }

    /// Takes the proposers of these committed entries, and records their commit latency in `durations`.
    pub(super) fn take_committed(
        &mut self,
        entries: &[Entry],
        durations: &Histogram,
    ) -> Vec<(Index, Responder)> {
        let mut taken = Vec::new();
        let Some(last) = entries.last().filter(|_| !self.waiting.is_empty()) else { return taken };
        let term_at = |index: Index| {
            Some(entries[usize::try_from(index.0.checked_sub(entries[0].index.0)?).ok()?].term)
        };
        let now = Instant::now();
        while let Some(((at, responder), own)) = self.waiting.pop_decided(last.index, term_at) {
            if let Some(index) = own {
                durations.observe(now.duration_since(at).as_secs_f64());
                taken.push((index, responder));
            } else {
                responder.answer(Err(RequestError::OutcomeUnknown));
            }
        }
        taken
    }

    /// Whether new entries can advance the clock. Partitions reach a feature level a little after the cluster. Until then such an entry is
    /// malformed, and the read tracker would wrongly treat its timestamp as logged.
    pub(super) fn has_clock(&self) -> bool {
        self.level >= FeatureLevel::TRANSACTIONS
    }

    /// Handles the loss of leadership: the next leader may or may not commit the proposals after `index`.
    pub(super) fn abandon_after(&mut self, index: Index) {
        if let Some(leader_state) = self.leader_state.take() {
            leader_state.end();
        }
        self.abandon_proposals(index.next()..);
    }

    /// Ends the proposals at these indexes with an unknown outcome.
    pub(super) fn abandon_proposals(&mut self, indexes: impl RangeBounds<Index>) {
        self.waiting.retain_map(|position, (at, responder)| {
            if !indexes.contains(&position.index) {
                return Some((at, responder));
            }
            responder.answer(Err(RequestError::OutcomeUnknown));
            None
        });
    }

    /// Replies once the applied index reaches `index`.
    pub(super) fn await_applied(
        &mut self,
        index: Index,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    ) {
        if let Some(fault) = self.fault() {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        } else if let Some(reply) = self.applied_waiters.wait(index, Some(self.applied), reply) {
            let _ = reply.send(Ok(self.applied));
        }
    }

    /// Records apply progress and wakes the waiters.
    pub(super) fn set_applied(&mut self, &Reached { group, index, digest, clock, seal }: &Reached) {
        if digest != self.digest && !group.is_control() {
            self.layout.database.touch();
        }
        self.clock = clock;
        self.hint.set_seal(seal);
        self.applied = self.applied.max(index);
        self.dispatched = self.dispatched.max(index);
        self.committed = self.committed.max(index);
        self.digest = digest;
        self.hint.set_applied(self.applied);
        let applied = self.applied;
        self.applied_waiters.take_if(oneshot::Sender::is_closed).for_each(drop);
        for reply in self.applied_waiters.take_ready(applied) {
            // The caller may have stopped waiting.
            let _ = reply.send(Ok(applied));
        }
    }

    /// Marks the group as failed, and fails all its waiters.
    pub(super) fn fail(&mut self, fault: &GroupFault) {
        self.layout.database.advance_append_epoch();
        self.hint.set_fault(fault.clone());
        self.abandon_after(Index::ZERO);
        for reply in self.applied_waiters.take_if(|_| true) {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }
}
