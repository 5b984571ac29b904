//! The core's outputs that the replica set leaves to the driver: requests, roles, faults and snapshots to build.

use kotoba_consensus::{
    multiraft::NodeOutput,
    raft::{BusyReason, GroupId, Output, Refusal, RoleKind, RoleReport, WriteFault},
};
use kotoba_placement::{GroupIdExt as _, PartitionId};
use kotoba_rpc::{error::ErrorCode, types::ClusterEvent};

use super::{Driver, watcher};
use crate::{
    handle::status::GroupFault,
    state::{
        applier::{Job, ViewReceiver},
        snapshots::BuildJob,
    },
};

impl<V: Send + 'static> Driver<V> {
    pub(super) fn carry_out(&mut self, output: NodeOutput) {
        if let NodeOutput::Group { group, output: Output::Write(_) } = output
            && let Some(state) = self.groups.get(&group)
        {
            state.layout.database.advance_append_epoch();
        }
        let queued = self.replicas.queued_writes().len();
        match self.replicas.process(output) {
            Some((group, output)) => self.carry_out_for(group, output),
            None => self.show_writes(queued),
        }
    }

    /// Shows the watcher the queued writes from this one on.
    pub(super) fn show_writes(&self, first: usize) {
        self.replicas.queued_writes()[first..]
            .iter()
            .for_each(|write| watcher::write_queued(write, self.replicas.log()));
    }

    fn carry_out_for(&mut self, group: GroupId, output: Output) {
        match output {
            Output::Send(_) | Output::Write(_) | Output::Purge(_) | Output::StoreChunk { .. } => {
                unreachable!("the replica set takes these")
            }
            Output::Commit(index) => self.on_commit(group, index),
            Output::Proposed { first, last, .. } => self.on_proposed(group, first, last),
            Output::ProposalRefused { reason, .. } => self.on_proposal_refused(group, reason),
            Output::ReadReady { read, index } => self.on_read_ready(read, index),
            // A retry is confirmed like any other read: a node's clock has no wall-time bounds.
            Output::ReadInherited { read, .. } => {
                self.on_read_refused(read, Refusal::Busy(BusyReason::ReadsWaiting));
            }
            Output::ReadRefused { read, reason } => self.on_read_refused(read, reason),
            Output::TransferRefused(reason) => self.on_transfer_refused(reason),
            Output::TransferEnded(outcome) => self.on_transfer_ended(group, outcome),
            Output::RoleChanged(report) => self.on_role(group, report),
            Output::Members(members) => tracing::debug!(%group, ?members, "members changed"),
            Output::BuildSnapshot { .. } => self.build_snapshot(group),
            Output::Faulted(fault) => self.on_fault(group, fault),
        }
    }

    pub(super) fn on_role(&mut self, group: GroupId, report: RoleReport) {
        let leader = report.leader.and_then(|leader| self.replicas.node().peer_of(group, leader));
        let Some(state) = self.groups.get_mut(&group) else { return };
        let before = state.hint.leader();
        let is_reported =
            group == GroupId::META || state.layout.database.id.is_default() && state.layout.is_serving();
        if self.suspended.contains_key(&group) {
            return;
        }
        state.hint.set_role(report.role, report.term, leader);
        if report.role == RoleKind::Leader {
            // It may inherit abandoned locks, or an unfinished schema change.
            state.layout.database.touch();
            self.dispatch(group);
            self.on_became_leader(group, report.term);
        } else {
            state.abandon_after(state.committed);
        }
        if group == GroupId::META {
            self.moves.plan_again();
        }
        self.shared.changes.send_modify(|changes| *changes += 1);
        tracing::debug!(%group, role = ?report.role, term = %report.term, ?leader, "role changed");
        if let Some(leader) = leader
            && before != Some(leader)
            && is_reported
            && let Some(member) = self.meta.members.get(&leader)
        {
            let node = member.node.clone();
            let event = match PartitionId::of_group(group.local()) {
                None => ClusterEvent::LeaderElected(node),
                Some(partition) => ClusterEvent::PartitionLeaderElected(partition, node),
            };
            self.shared.metrics.leader_changes.inc();
            // There may be no subscriber.
            let _ = self.shared.events.send(event);
        }
    }

    fn on_fault(&mut self, group: GroupId, fault: WriteFault) {
        self.shared.flushes.fail();
        let what = format!("the log's disk failed ({fault:?})");
        self.fail(group, &GroupFault::new(ErrorCode::DiskFailed, what));
    }

    fn build_snapshot(&mut self, group: GroupId) {
        let jobs = self.builder.sender();
        let to = ViewReceiver(Box::new(move |view| {
            // The builder may have stopped.
            let _ = jobs.send(BuildJob::Build { group, view });
        }));
        self.applier.send(Job::View { group, to });
    }
}
