//! Routes from replicas to peers.

use kotoba_base::limits::MEMBERS_MAX;
use kotoba_consensus::{
    multiraft::Routes,
    raft::{GroupId, PeerId, ReplicaId},
};

use super::Engine;
use crate::StateMachine;

/// Beyond this many routes in a group, the oldest route to a non-member is evicted.
const ROUTES_MAX: usize = 2 * MEMBERS_MAX;

impl<M: StateMachine, T> Engine<M, T> {
    /// Replaces the routes of a group.
    pub fn set_routes(&mut self, id: GroupId, routes: Routes) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.learned_routes = None;
            self.replicas.set_routes(id, routes);
        } else if let Some((group, _)) = self.registry.starting.get_mut(&id) {
            group.routes = Some(routes);
        }
    }

    /// Routes a replica to the peer with the same id. Routes are learned from senders as well as from members: a joining replica must
    /// answer a leader that is in no configuration it knows.
    pub(super) fn learn_route(&mut self, id: GroupId, replica: ReplicaId) {
        let Some(known) = self.groups.get_mut(&id).and_then(|group| group.learned_routes.as_mut()) else {
            return;
        };
        if known.contains(&replica) {
            return;
        }
        let Some(own) = self.replicas.node().replica(id) else { return };
        let is_outsider = |other: &ReplicaId| *other != own.id() && !own.configuration().is_member(*other);
        if known.len() >= ROUTES_MAX
            && let Some(oldest) = known.iter().position(is_outsider)
        {
            known.remove(oldest);
        }
        known.push(replica);
        self.replicas.set_routes(id, known.iter().map(|&replica| (replica, PeerId(replica.0))).collect());
    }
}
