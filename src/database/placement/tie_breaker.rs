//! Tie-breakers: members that vote and hold no data.
//!
//! A tie-breaker gives the third vote to partitions that have two copies. Its replicas of them are Raft witnesses, and their groups
//! accept a [lone copy](kotoba_consensus::raft::Configuration::lone_copy). Its replica of the meta group is a full one, since it needs
//! the map.
//!
//! A witness must never be mistaken for a full replica, or vice versa. So a data directory never changes its kind, and its peer id
//! encodes the kind: any map that locates a replica, however stale, also tells whether it is a witness.

use super::{GroupDescriptor, ReplicaPlace};
use crate::GroupIdExt as _;
use kotoba_consensus::raft::{GroupId, PeerId};

/// Set in the peer ids of tie-breakers, from feature level 5. The id counter never reaches this bit.
const MARK: u64 = 1 << 63;

/// The kind of member that a data directory is admitted as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Data,
    TieBreaker,
}

impl Kind {
    pub(super) fn of(peer: PeerId) -> Self {
        if peer.is_tie_breaker() { Self::TieBreaker } else { Self::Data }
    }

    /// The peer id of the `serial`th admitted directory.
    pub(super) const fn peer(self, serial: u64) -> PeerId {
        match self {
            Self::Data => PeerId(serial),
            Self::TieBreaker => PeerId(serial | MARK),
        }
    }
}

/// What a peer id says about the kind of member.
pub trait PeerIdExt: Copy {
    /// Whether the peer votes but holds no graph data.
    fn is_tie_breaker(self) -> bool;

    /// Whether the peer's replica of a group is a witness.
    fn is_witness_of(self, group: GroupId) -> bool {
        self.is_tie_breaker() && !group.is_control()
    }
}

impl PeerIdExt for PeerId {
    #[inline]
    fn is_tie_breaker(self) -> bool {
        self.0 & MARK != 0
    }
}

/// The peer's position in the order of admission.
pub(super) const fn serial(peer: PeerId) -> u64 {
    peer.0 & !MARK
}

impl GroupDescriptor {
    /// The voters that are not tie-breakers.
    #[doc(hidden)]
    pub fn data_voters(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| !place.peer.is_tie_breaker())
    }
}
