//! The routing table of one group.

use alloc::vec::Vec;

use crate::raft::{PeerId, ReplicaId};

/// Maps each replica of a group to its peer. A plain list, because a group has only a few replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Routes(Vec<(ReplicaId, PeerId)>);

impl Routes {
    /// The peer a replica lives on.
    #[inline]
    #[must_use]
    pub fn peer_of(&self, replica: ReplicaId) -> Option<PeerId> {
        self.0.iter().find(|(id, _)| *id == replica).map(|&(_, peer)| peer)
    }

    /// The replicas on a peer. There may be several: an old replica may still be followed after a new one has replaced it.
    pub fn replicas_on(&self, peer: PeerId) -> impl Iterator<Item = ReplicaId> {
        self.0.iter().filter(move |(_, on)| *on == peer).map(|&(id, _)| id)
    }

    /// Every replica and its peer.
    #[must_use]
    pub fn as_slice(&self) -> &[(ReplicaId, PeerId)] {
        &self.0
    }
}

impl FromIterator<(ReplicaId, PeerId)> for Routes {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, PeerId)>>(pairs: I) -> Self {
        Self(pairs.into_iter().collect())
    }
}
