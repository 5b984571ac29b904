//! What the driver keeps per group: who waits for what.

use std::{collections::VecDeque, sync::Arc};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, Position, ReplicaId, Term};
use kotoba_txn::Timestamp;
use prometheus_client::metrics::histogram::Histogram;
use tokio::{sync::oneshot, time::Instant};

use super::{HeldGroup, read_admission::Led};
use crate::handle::{GroupHint, ProposalResult, RequestError, Responder, status::GroupFault};

/// What the driver keeps of one group.
#[derive(Debug)]
pub(super) struct GroupState {
    /// This node's replica.
    pub(super) id: ReplicaId,
    pub(super) hint: Arc<GroupHint>,
    /// Proposals that were appended here and are not committed: one an index, in order.
    waiting: VecDeque<Proposed>,
    /// Requests that wait for the state machine.
    applied_waiters: Vec<(Index, oneshot::Sender<Result<Index, RequestError>>)>,
    /// Entries up to here are committed.
    pub(super) committed: Index,
    /// Entries up to here were handed to the applier.
    pub(super) dispatched: Index,
    /// Entries up to here are applied.
    pub(super) applied: Index,
    /// State digest at `applied`.
    pub(super) digest: u128,
    /// Feature level there.
    pub(super) level: FeatureLevel,
    /// The partition clock at `applied`.
    pub(super) clock: Timestamp,
    /// The read tracker and its waiting readers, while this node leads.
    pub(super) led: Option<Led>,
    /// A higher one that was proposed here: resolves when it is applied, or will not be.
    pub(super) raising: Option<oneshot::Receiver<ProposalResult>>,
}

/// A proposal that was appended here.
#[derive(Debug)]
struct Proposed {
    position: Position,
    at: Instant,
    responder: Responder,
}

impl GroupState {
    /// A new replica, which knows nothing.
    pub(super) fn new(id: ReplicaId) -> Self {
        Self::at(id, Index::ZERO, 0, FeatureLevel::FIRST, None)
    }

    /// A replica as its disk left it.
    pub(super) fn held(held: HeldGroup) -> Self {
        let HeldGroup { group: _, id, applied, digest, level, clock, fault } = held;
        Self { clock, ..Self::at(id, applied, digest, level, fault) }
    }

    fn at(
        id: ReplicaId,
        applied: Index,
        digest: u128,
        level: FeatureLevel,
        fault: Option<GroupFault>,
    ) -> Self {
        let hint = Arc::new(GroupHint::default());
        hint.set_applied(applied);
        // A partition that hibernates has nothing behind its last marker.
        hint.set_digest_at(applied, digest);
        if let Some(fault) = fault {
            hint.set_fault(fault);
        }
        Self {
            id,
            hint,
            waiting: VecDeque::new(),
            applied_waiters: Vec::new(),
            committed: applied,
            dispatched: applied,
            applied,
            digest,
            level,
            clock: Timestamp::ZERO,
            led: None,
            raising: None,
        }
    }

    /// What is damaged or failed.
    pub(super) fn fault(&self) -> Option<&GroupFault> {
        self.hint.fault()
    }

    /// Entries handed to the applier and not yet applied.
    pub(super) fn backlog(&self) -> u64 {
        self.dispatched.0.saturating_sub(self.applied.0)
    }

    /// Whether somebody waits for what is committed, or soon will.
    pub(super) fn is_awaited(&self) -> bool {
        self.hint.leads() || !self.waiting.is_empty() || !self.applied_waiters.is_empty()
    }

    /// Proposals were appended from `first` on.
    pub(super) fn await_commit(&mut self, first: Index, term: Term, responders: Vec<Responder>) {
        let at = Instant::now();
        self.waiting.extend((first.0..).zip(responders).map(|(index, responder)| Proposed {
            position: Position::new(Index(index), term),
            at,
            responder,
        }));
    }

    /// Takes those who wait for entries up to `index`. An entry of another term took the place of
    /// what they proposed: `term_at` tells. How long each waited goes to `durations`.
    pub(super) fn take_committed(
        &mut self,
        index: Index,
        term_at: impl Fn(Index) -> Option<Term>,
        durations: &Histogram,
    ) -> Vec<(Index, Responder)> {
        let mut taken = Vec::new();
        if self.waiting.is_empty() {
            return taken;
        }
        let now = Instant::now();
        while let Some(Proposed { position, at, responder }) =
            self.waiting.pop_front_if(|proposed| proposed.position.index <= index)
        {
            if term_at(position.index) == Some(position.term) {
                durations.observe(now.duration_since(at).as_secs_f64());
                taken.push((position.index, responder));
            } else {
                responder.answer(Err(RequestError::OutcomeUnknown));
            }
        }
        taken
    }

    /// Whether entries that are proposed now can advance the clock. Partitions reach a feature level a little after the cluster, and
    /// until then such an entry is malformed: the read tracker would wrongly take its timestamp for logged.
    pub(super) fn has_clock(&self) -> bool {
        self.level >= FeatureLevel::TRANSACTIONS
    }

    /// This node no longer leads: what was proposed may or may not be committed by another.
    pub(super) fn leadership_lost(&mut self) {
        if let Some(led) = self.led.take() {
            led.end();
        }
        for Proposed { responder, .. } in self.waiting.drain(..) {
            responder.answer(Err(RequestError::OutcomeUnknown));
        }
    }

    /// Answers once the state includes `index`.
    pub(super) fn await_applied(
        &mut self,
        index: Index,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    ) {
        if let Some(fault) = self.fault() {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        } else if self.applied >= index {
            let _ = reply.send(Ok(self.applied));
        } else {
            self.applied_waiters.push((index, reply));
        }
    }

    /// The state includes entries up to `index`.
    pub(super) fn set_applied(&mut self, index: Index, digest: u128) {
        self.applied = self.applied.max(index);
        self.dispatched = self.dispatched.max(index);
        self.committed = self.committed.max(index);
        self.digest = digest;
        self.hint.set_applied(self.applied);
        let applied = self.applied;
        let is_over =
            |(wanted, reply): &mut (Index, oneshot::Sender<_>)| *wanted <= applied || reply.is_closed();
        for (_, reply) in self.applied_waiters.extract_if(.., is_over) {
            // One who no longer waits does not want the answer.
            let _ = reply.send(Ok(applied));
        }
    }

    /// The group stopped: nobody who waits will get what they wait for.
    pub(super) fn fail(&mut self, fault: &GroupFault) {
        self.hint.set_fault(fault.clone());
        if let Some(led) = self.led.take() {
            led.end();
        }
        for Proposed { responder, .. } in self.waiting.drain(..) {
            responder.answer(Err(RequestError::OutcomeUnknown));
        }
        for (_, reply) in self.applied_waiters.drain(..) {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }
}
