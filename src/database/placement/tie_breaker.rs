//! Tie-breakers: members that vote and hold no data.
//!
//! A tie-breaker gives the third vote to partitions that have two copies. Its replicas of them are the core's witnesses, and
//! their groups accept a [lone copy](kotoba_consensus::raft::Configuration::lone_copy). Of the meta group it has an ordinary replica, since
//! it has to know the map.
//!
//! A witness must never be taken for a replica with a state, nor the other way round. So a data directory is a tie-breaker's for
//! ever or never, and its number says which: whoever knows where a replica lives knows what it is, by any map of any age.

use super::{GroupDescriptor, ReplicaPlace};
use crate::GroupIdExt as _;
use kotoba_consensus::raft::{GroupId, PeerId};

/// Set in the numbers of tie-breakers, from feature level 5 on. Counting never gets there.
const MARK: u64 = 1 << 63;

/// What a data directory is let in as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Data,
    TieBreaker,
}

impl Kind {
    pub(super) fn of(peer: PeerId) -> Self {
        if peer.is_tie_breaker() { Self::TieBreaker } else { Self::Data }
    }

    /// The number of the directory that is let in as the `serial`th.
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
    /// The voters that are no tie-breakers.
    #[doc(hidden)]
    pub fn data_voters(&self) -> impl Iterator<Item = &ReplicaPlace> {
        self.replicas.iter().filter(|place| !place.peer.is_tie_breaker())
    }
}
