//! Who waits for leadership to be handed over.

use std::collections::BTreeMap;

use kotoba_consensus::raft::{GroupId, Input, Refusal, ReplicaId, TransferOutcome};
use tokio::sync::oneshot;

use super::Driver;
use crate::handle::{RequestError, TransferResult, status::GroupFault};

/// Requests to hand leadership over.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// The one the core is being given, until it has said whether it begins.
    asking: Option<oneshot::Sender<TransferResult>>,
    /// At most one a group is under way.
    under_way: BTreeMap<GroupId, oneshot::Sender<TransferResult>>,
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
            // One who no longer waits does not want the answer; so it is below.
            let _ = reply.send(Err(error));
            return;
        }
        let has_begun =
            self.replicas.node().replica(group).is_some_and(|replica| replica.handing_over_to().is_some());
        if to.is_none() && has_begun && !self.transfers.under_way.contains_key(&group) {
            self.transfers.under_way.insert(group, reply);
            return;
        }
        let to = to.or_else(|| self.fit_successor(group, 0));
        self.transfers.asking = Some(reply);
        self.step_group(group, Input::TransferLeadership(to));
        let Some(reply) = self.transfers.asking.take() else { return };
        if self.replicas.node().replica(group).is_some_and(|replica| replica.handing_over_to().is_some()) {
            self.transfers.under_way.insert(group, reply);
        } else {
            // A group that was quarantined by this very step answers nobody.
            let _ = reply.send(Err(RequestError::OutcomeUnknown));
        }
    }

    pub(super) fn on_transfer_refused(&mut self, reason: Refusal) {
        if let Some(reply) = self.transfers.asking.take() {
            let _ = reply.send(Err(RequestError::Refused(reason)));
        }
    }

    pub(super) fn on_transfer_ended(&mut self, group: GroupId, outcome: TransferOutcome) {
        tracing::info!(%group, ?outcome, "leadership was to be handed over");
        self.note_transfer(outcome);
        if let Some(reply) = self.transfers.under_way.remove(&group) {
            let _ = reply.send(Ok(outcome));
        }
    }

    /// A group is out of service: what becomes of its leadership is decided elsewhere.
    pub(super) fn refuse_transfer(&mut self, group: GroupId, fault: &GroupFault) {
        if let Some(reply) = self.transfers.under_way.remove(&group) {
            let _ = reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }
}
