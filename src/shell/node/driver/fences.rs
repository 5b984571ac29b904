//! Enforces [write fences](kotoba_txn::Fence) on the partitions that this node leads.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use kotoba_consensus::raft::{GroupId, Index, PeerId, Replica, ReplicaId, RoleKind};
use kotoba_placement::database::DatabaseId;
use kotoba_txn::{Fence, Leadership, LogEnd, TermReport};

use super::Driver;
use crate::handle::fence::FenceCommand;

impl<V: Send + 'static> Driver<V> {
    /// A requester may have stopped waiting.
    pub(super) fn on_fence_command(&mut self, database: DatabaseId, command: FenceCommand) {
        let control = database.control();
        match command {
            FenceCommand::Create(reply) => _ = reply.send(self.create_fence(control)),
            FenceCommand::Accept { groups, index, reply } => {
                _ = reply.send(groups.iter().all(|group| self.accept_fence(*group, index)));
            }
            FenceCommand::LogEnd(reply) => {
                let end = |replica: &Replica| LogEnd { replica: replica.id(), last: replica.last().index };
                _ = reply.send(self.control_replica(control).map(end));
            }
            FenceCommand::Term(reply) => {
                _ = reply.send(self.control_replica(control).and_then(TermReport::of));
            }
            FenceCommand::Leadership(reply) => {
                let leadership = self.control_replica(control).and_then(Leadership::of);
                let peers = leadership
                    .as_ref()
                    .and_then(|leadership| self.control_peers(control, &leadership.voters));
                _ = reply.send(leadership.zip(peers));
            }
            FenceCommand::Lift(index) => {
                self.shared
                    .layout(database.home())
                    .inspect(|home| _ = home.database.barrier.fetch_max(index.0, Relaxed));
            }
        }
    }

    /// Lifts a partition's fence for a write. If that needs a barrier in the control group's log, asks for one.
    pub(super) fn lift_fence(&mut self, group: GroupId) {
        let Some(database) = self.groups.get(&group).map(|state| Arc::clone(&state.layout.database)) else {
            return;
        };
        let committed = self.control_replica(database.id.control()).map_or(Index::ZERO, Replica::commit);
        let committed = committed.max(Index(database.barrier.load(Relaxed)));
        if let Some(fence) = self
            .leader_state(group)
            .and_then(|leader_state| leader_state.read_tracker.on_meta_commit(committed))
        {
            database.blocking_fence.send_if_modified(|highest| {
                let is_higher = fence > *highest;
                *highest = fence.max(*highest);
                is_higher
            });
        }
    }

    fn create_fence(&self, control: GroupId) -> Option<(Fence, Vec<PeerId>)> {
        let replica = self.control_replica(control)?;
        let fence = Fence::at(replica.last().index, replica.commit(), replica.configuration())?;
        self.control_peers(control, fence.voters()).map(|peers| (fence, peers))
    }

    fn control_peers(&self, control: GroupId, voters: &[ReplicaId]) -> Option<Vec<PeerId>> {
        voters.iter().map(|voter| self.replicas.node().peer_of(control, *voter)).collect()
    }

    /// A write that is waiting goes first, so that readers cannot starve it.
    fn accept_fence(&mut self, group: GroupId, index: Index) -> bool {
        !self.proposals.batches.contains_key(&group)
            && self.leader_state(group).is_some_and(|leader_state| leader_state.read_tracker.fence(index))
    }

    fn control_replica(&self, control: GroupId) -> Option<&Replica> {
        let is_in_service = self.groups.get(&control)?.fault().is_none();
        self.replicas
            .node()
            .replica(control)
            .filter(|replica| is_in_service && replica.role().role != RoleKind::Faulted)
    }
}
