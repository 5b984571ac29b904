//! Replicas that have lost their state and still have their log, from feature level 10.
//!
//! Such a replica still has its votes and entries, so it keeps voting: a group survives damaged tables on all nodes but one. It serves no
//! request, and transfers leadership away, until its node has fetched the state of another replica.

use std::{path::PathBuf, sync::Arc};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Input, Position, RoleKind};
use kotoba_placement::MetaState;
use tokio::sync::oneshot;

use super::{Driver, HeldGroup};
use crate::{
    handle::status::GroupFault,
    state::applier::{Install, Job, Reached},
};

/// Whether another node can hold a group's state and send it.
pub(super) fn can_refetch(meta: &MetaState, level: FeatureLevel, group: GroupId) -> bool {
    !mutant!(LostStateNotRefetched)
        && level >= FeatureLevel::COMMIT_IDS
        && meta.map.group(group).is_some_and(|group| group.data_voters().count() > 1)
}

impl<V: Send + 'static> Driver<V> {
    /// Returns false if the replica has to be replaced.
    pub(super) fn suspend(&mut self, group: GroupId, problem: &str) -> bool {
        let is_intact = self
            .groups
            .get(&group)
            .is_some_and(|state| state.fault().is_none() && state.applied > Index::ZERO);
        let is_suspended =
            is_intact && can_refetch(&self.meta, self.shared.level(), group) && self.replicas.suspend(group);
        if is_suspended {
            // The applier drops these before it takes another state.
            self.submit_entries();
            self.fail(group, &GroupFault::lost_state(problem));
            self.suspended.insert(group, Repair::Fetching);
        }
        is_suspended
    }

    /// Each round tries another successor, because a successor may have lost its state too.
    pub(super) fn hand_over_suspended(&mut self, round: usize) {
        for group in Vec::from_iter(self.suspended.keys().copied()) {
            let leads = self
                .replicas
                .node()
                .replica(group)
                .is_some_and(|replica| replica.role().role == RoleKind::Leader);
            if let Some(to) = self.fit_successor(group, round / 2).filter(|_| leads) {
                self.step_group(group, Input::TransferLeadership(Some(to)));
            }
        }
    }

    pub(super) fn import_state(
        &mut self,
        group: GroupId,
        position: Position,
        file: PathBuf,
        reply: oneshot::Sender<bool>,
    ) {
        self.dispatch(group);
        if matches!(self.suspended.get(&group), Some(Repair::Fetching))
            && self.replicas.can_resume(group, position.index)
        {
            self.suspended.insert(group, Repair::Importing(reply));
            self.applier.send(Job::Install(Install {
                group,
                position,
                file,
                applier: self.applier.sender(),
            }));
        } else {
            _ = reply.send(false);
        }
    }

    /// The applier has installed a state. Returns whether that was fetched, and not the leader's snapshot.
    pub(super) fn end_suspension(
        &mut self,
        &Reached { group, index: applied, digest, clock, seal }: &Reached,
    ) -> bool {
        let Some((repair, old)) = self.suspended.remove(&group).zip(self.groups.get(&group)) else {
            return false;
        };
        let (held, committed) = (
            HeldGroup { applied, digest, clock, seal, level: old.level, ..HeldGroup::empty(group, old.id) },
            old.committed,
        );
        // A new hint: the old one keeps its fault.
        self.hold(held, Arc::clone(&old.layout));
        self.shared.metrics.replaced.inc();
        tracing::info!(%group, %applied, "a damaged replica has the state of another one now");
        let was_fetched = matches!(repair, Repair::Importing(_));
        if let Repair::Importing(reply) = repair {
            _ = reply.send(true);
            let input = self.replicas.resume(group, applied);
            self.step_group(group, input);
            self.on_commit(group, committed.max(applied));
        }
        if let Some(report) = self.replicas.node().replica(group).map(kotoba_consensus::raft::Replica::role) {
            self.on_role(group, report);
        }
        was_fetched
    }
}

#[derive(Debug)]
pub(super) enum Repair {
    Fetching,
    Importing(oneshot::Sender<bool>),
}
