//! Keeps a follower's log for other followers.
//!
//! Only a leader knows who lags. If followers compacted their logs regardless, the next leader would have to send a whole snapshot to a
//! node that has missed one entry, as in every rolling restart. So a follower keeps its log while another replica's node may lag.

use std::collections::BTreeMap;

use kotoba_consensus::raft::{GroupId, PeerId, RoleKind};
use kotoba_placement::PeerIdExt as _;
use tokio::time::Instant;

use super::Driver;

/// How long after it has connected a node may still be catching up.
const CATCH_UP_SECONDS: u64 = 60;

/// Since when each connected peer has been so.
#[derive(Debug, Default)]
pub(super) struct Connections(BTreeMap<PeerId, Instant>);

impl Connections {
    pub(super) fn update(&mut self, connected: &[PeerId]) {
        self.0.retain(|peer, _| connected.contains(peer));
        connected.iter().for_each(|peer| _ = self.0.entry(*peer).or_insert_with(Instant::now));
    }

    pub(super) fn on_closed(&mut self, peer: PeerId) {
        self.0.remove(&peer);
    }

    fn may_lag(&self, peer: PeerId) -> bool {
        self.0.get(&peer).is_none_or(|since| since.elapsed().as_secs() < bound!(CATCH_UP_SECONDS))
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Whether this node's replica follows, and may have entries that another one lacks.
    pub(super) fn keeps_log_as_follower(&self, group: GroupId) -> bool {
        let own = self.shared.peer;
        let follows =
            self.replicas.node().replica(group).is_some_and(|it| it.role().role != RoleKind::Leader);
        let may_lag =
            |peer: PeerId| peer != own && !peer.is_witness_of(group) && self.connections.may_lag(peer);
        follows
            && !own.is_witness_of(group)
            && self.meta.map.group(group).is_some_and(|descriptor| {
                descriptor.replicas.iter().chain(&descriptor.learners).any(|place| may_lag(place.peer))
            })
    }
}
