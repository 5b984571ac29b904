//! Which nodes clients should use.

use kotoba_consensus::{placement::Duty, raft::PeerId};
use kotoba_rpc::wire::errors::UNFIT_KEY;
use tonic::{Response, metadata::MetadataValue};

use super::{Services, Serving};

impl Serving {
    /// Whether a member, which may be this node, is reachable and neither sick, stopping nor leaving.
    pub(super) fn is_fit_for_clients(&self, peer: PeerId) -> bool {
        let handle = &self.router.handle;
        let is_serving = match peer == handle.shared.peer {
            true => !self.transactions.drain.is_refusing(),
            false => self.router.peers.is_connected(peer),
        };
        let is_staying = handle.meta().members.get(&peer).is_some_and(|member| member.duty != Duty::Leave);
        is_serving && is_staying && handle.shared.health.borrow().is_fit(peer)
    }
}

impl Services {
    /// Tells a gRPC client if it should prefer other nodes. It is not refused: only the client knows which ones it reaches.
    pub(super) fn with_fitness<T>(&self, mut response: Response<T>) -> Response<T> {
        if self.serving().is_ok_and(|serving| !serving.is_fit_for_clients(serving.router.handle.shared.peer))
        {
            response.metadata_mut().insert(UNFIT_KEY, MetadataValue::from_static("1"));
        }
        response
    }
}
