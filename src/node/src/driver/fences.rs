//! Carries out [write fences](kotoba_txn::Fence) on the partitions that this node leads.

use kotoba_consensus::raft::{GroupId, Index, PeerId, Replica, ReplicaId, RoleKind};
use kotoba_txn::{Fence, Leadership, LogEnd, TermReport};

use super::Driver;
use crate::handle::fence::FenceCommand;

impl<V: Send + 'static> Driver<V> {
    /// A requester may have stopped waiting.
    pub(super) fn on_fence_command(&mut self, command: FenceCommand) {
        match command {
            FenceCommand::Create(reply) => _ = reply.send(self.create_fence()),
            FenceCommand::Accept { groups, index, reply } => {
                _ = reply.send(groups.iter().all(|group| self.accept_fence(*group, index)));
            }
            FenceCommand::LogEnd(reply) => {
                let end = |replica: &Replica| LogEnd { replica: replica.id(), last: replica.last().index };
                _ = reply.send(self.meta_replica().map(end));
            }
            FenceCommand::Term(reply) => _ = reply.send(self.meta_replica().and_then(TermReport::of)),
            FenceCommand::Leadership(reply) => {
                let leadership = self.meta_replica().and_then(Leadership::of);
                let peers = leadership.as_ref().and_then(|leadership| self.meta_peers(&leadership.voters));
                _ = reply.send(leadership.zip(peers));
            }
            FenceCommand::Lift(index) => self.barrier = self.barrier.max(index),
        }
    }

    /// Lifts a partition's fence for a write. If that needs a barrier in the meta group's log, asks for one.
    pub(super) fn lift_fence(&mut self, group: GroupId) {
        let committed = self.meta_replica().map_or(Index::ZERO, Replica::commit).max(self.barrier);
        if let Some(fence) = self.led(group).and_then(|led| led.read_tracker.on_meta_commit(committed)) {
            self.shared.blocking_fence.send_if_modified(|highest| {
                let is_higher = fence > *highest;
                *highest = fence.max(*highest);
                is_higher
            });
        }
    }

    fn create_fence(&self) -> Option<(Fence, Vec<PeerId>)> {
        let replica = self.meta_replica()?;
        let fence = Fence::at(replica.last().index, replica.commit(), replica.configuration())?;
        self.meta_peers(fence.voters()).map(|peers| (fence, peers))
    }

    fn meta_peers(&self, voters: &[ReplicaId]) -> Option<Vec<PeerId>> {
        voters.iter().map(|voter| self.replicas.node().peer_of(GroupId::META, *voter)).collect()
    }

    /// A write that is waiting goes first, so that readers cannot starve it.
    fn accept_fence(&mut self, group: GroupId, index: Index) -> bool {
        !self.proposals.gathered.contains_key(&group)
            && self.led(group).is_some_and(|led| led.read_tracker.fence(index))
    }

    fn meta_replica(&self) -> Option<&Replica> {
        let is_in_service = self.groups.get(&GroupId::META)?.fault().is_none();
        self.replicas
            .node()
            .replica(GroupId::META)
            .filter(|replica| is_in_service && replica.role().role != RoleKind::Faulted)
    }
}
