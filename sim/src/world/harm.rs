//! Decides which disks may be damaged now, so that every group can recover: see [`crate::atlas`].

use kotoba_db_cluster::raft::{GroupId, ReplicaId};

use super::{World, host::Damage};
use crate::{machine::StateMachine, situations::Situation};

impl<M: StateMachine> World<M> {
    /// Whether every group can recover from the loss of a host's disk.
    pub(super) fn may_harm(&self, at: usize) -> bool {
        self.wanted.iter().all(|(&group, wanted)| {
            let own = self.hosts[at].groups.get(&group).map(|stored| stored.replica);
            self.gets_by(group, wanted, own)
        })
    }

    /// Whether a group with these wanted voters can recover if it also loses the replica `without`.
    pub(super) fn gets_by(&self, group: GroupId, wanted: &[ReplicaId], without: Option<ReplicaId>) -> bool {
        self.in_force[&group].get_by(wanted, |replica| {
            let host = self.host_of(group, replica).map(|at| &self.hosts[at]);
            Some(replica) != without && host.is_some_and(|host| host.damage == Damage::None)
        })
    }

    /// Counts damage to a host's disk that overlaps with another disk's unrepaired loss.
    pub(super) fn count_harm(&mut self, at: usize) {
        let is_damaged = |other: usize| other != at && self.hosts[other].damage != Damage::None;
        let others_lost = (0..self.hosts.len()).any(is_damaged)
            || self
                .in_force
                .iter()
                .any(|(&group, members)| members.any_voter(|voter| self.host_of(group, *voter).is_none()));
        if others_lost {
            self.situations.count(Situation::HarmedTogether);
        }
    }
}
