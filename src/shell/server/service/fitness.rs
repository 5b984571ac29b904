//! Which nodes clients should use.

use kotoba_consensus::raft::PeerId;
use kotoba_placement::{MemberRole, PeerIdExt as _};
use kotoba_rpc::wire::errors::UNFIT_KEY;
use tonic::{Response, metadata::MetadataValue};

use super::{Services, Serving};

impl Serving {
    pub(super) fn is_warming_up(&self, peer: PeerId) -> bool {
        let warm_up = &self.databases.warm_up;
        if peer == self.router.peer() { warm_up.is_running() } else { warm_up.is_running_at(peer) }
    }

    /// Whether this node warms up while another can serve its clients.
    pub(super) fn defers_to_warm_nodes(&self) -> bool {
        let is_warm = |peer: PeerId| {
            !peer.is_tie_breaker() && self.is_fit_for_clients(peer) && !self.is_warming_up(peer)
        };
        self.databases.warm_up.is_running() && self.router.peers.connected().into_iter().any(is_warm)
    }

    /// Whether a member, which may be this node, is reachable and neither sick, stopping nor leaving.
    pub(super) fn is_fit_for_clients(&self, peer: PeerId) -> bool {
        let handle = &self.router.handle;
        let is_serving = match peer == handle.shared.peer {
            true => !self.transactions.drain.is_refusing(),
            false => self.router.peers.is_connected(peer),
        };
        let is_staying =
            handle.meta().members.get(&peer).is_some_and(|member| member.role != MemberRole::Leaving);
        is_serving && is_staying && handle.shared.health.borrow().is_fit(peer)
    }
}

impl Services {
    /// Tells a gRPC client if it should prefer other nodes. It is not refused: only the client knows which ones it reaches.
    pub(super) fn with_fitness<T>(&self, mut response: Response<T>) -> Response<T> {
        if self.member().is_ok_and(|serving| {
            !serving.is_fit_for_clients(serving.router.peer()) || serving.defers_to_warm_nodes()
        }) {
            response.metadata_mut().insert(UNFIT_KEY, MetadataValue::from_static("1"));
        }
        response
    }
}
