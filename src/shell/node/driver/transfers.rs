//! Tracks leadership transfer requests until they end.

use std::collections::BTreeMap;

use kotoba_consensus::raft::{GroupId, Input, Refusal, ReplicaId, TransferOutcome};
use tokio::sync::oneshot;

use super::Driver;
use crate::handle::{RequestError, TransferResult, status::GroupFault};

#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// The request being handed to the core, until that accepts or refuses it.
    pending: Option<oneshot::Sender<TransferResult>>,
    /// At most one transfer per group is in progress.
    in_progress: BTreeMap<GroupId, oneshot::Sender<TransferResult>>,
}

impl<V: Send + 'static> Driver<V> {
    pub(super) fn begin_transfer(
        &mut self,
        group: GroupId,
        to: Option<ReplicaId>,
        reply: oneshot::Sender<TransferResult>,
    ) {
        let error = match self.groups.get(&group) {
            None => Some(RequestError::NotHere),
            Some(state) => state.fault().cloned().map(RequestError::Faulted),
        };
        if let Some(error) = error {
            // Here and below, the caller may have stopped waiting.
            let _ = reply.send(Err(error));
            return;
        }
        let has_begun = self
            .replicas
            .node()
            .replica(group)
            .is_some_and(|replica| replica.leadership_transfer_target().is_some());
        if to.is_none() && has_begun && !self.transfers.in_progress.contains_key(&group) {
            self.transfers.in_progress.insert(group, reply);
            return;
        }
        let to = to.or_else(|| self.fit_successor(group, 0));
        self.transfers.pending = Some(reply);
        self.step_group(group, Input::TransferLeadership(to));
        let Some(reply) = self.transfers.pending.take() else { return };
        if self
            .replicas
            .node()
            .replica(group)
            .is_some_and(|replica| replica.leadership_transfer_target().is_some())
        {
            self.transfers.in_progress.insert(group, reply);
        } else {
            // The core reports no result if this step has quarantined the group.
            let _ = reply.send(Err(RequestError::OutcomeUnknown));
        }
    }

    pub(super) fn on_transfer_refused(&mut self, reason: Refusal) {
        if let Some(reply) = self.transfers.pending.take() {
            let _ = reply.send(Err(RequestError::Refused(reason)));
        }
    }

    pub(super) fn on_transfer_ended(&mut self, group: GroupId, outcome: TransferOutcome) {
        tracing::debug!(%group, ?outcome, "a leadership transfer ended");
        self.note_transfer(outcome);
        if let Some(reply) = self.transfers.in_progress.remove(&group) {
            let _ = reply.send(Ok(outcome));
        }
    }

    /// Fails the pending transfer of a group that is out of service.
    pub(super) fn refuse_transfer(&mut self, group: GroupId, fault: &GroupFault) {
        if let Some(reply) = self.transfers.in_progress.remove(&group) {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }
}
