//! Raises partitions to the cluster's feature level.

use kotoba_consensus::raft::{GroupId, RoleKind};
use kotoba_graph::level_entry;
use kotoba_placement::GroupIdExt as _;
use kotoba_txn::WriteScope;
use tokio::sync::{oneshot, oneshot::error::TryRecvError};

use super::Driver;
use crate::handle::Responder;

impl<V: Send + 'static> Driver<V> {
    /// Proposes the cluster's level to each locally led partition with a lower one. A lost proposal is repeated in a later round.
    pub(super) fn raise_partitions(&mut self, groups: &[GroupId]) {
        let level = self.shared.level();
        let mut below = Vec::new();
        for &group in groups {
            let Some(state) = self.groups.get_mut(&group) else { continue };
            let leads =
                self.replicas.node().replica(group).is_some_and(|it| it.role().role == RoleKind::Leader);
            if group.is_control() || !leads || state.level >= level {
                continue;
            }
            let is_under_way =
                |answer: &mut oneshot::Receiver<_>| matches!(answer.try_recv(), Err(TryRecvError::Empty));
            if !state.raising.as_mut().is_some_and(is_under_way) {
                let (to, answer) = oneshot::channel();
                state.raising = Some(answer);
                below.push((group, to));
            }
        }
        for (group, to) in below {
            self.enqueue_proposal(group, level_entry(level), WriteScope::All, Responder::One(to));
        }
    }
}
