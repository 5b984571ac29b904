//! The verdicts that the rest of a node acts on.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use kotoba_consensus::raft::PeerId;

/// Why a node is sick, from mild to severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Sickness {
    /// Most of its links are slow or lossy.
    SlowNetwork,
    /// It answers late, and its own timers fire late.
    Starved,
    /// Its flushes take far longer than the other nodes'.
    SlowDisk,
    /// It has no room to write.
    FullDisk,
    /// A flush does not return.
    HungDisk,
    /// A write to its log has failed.
    FailedDisk,
    /// It reaches no majority, or can open no connection.
    Isolated,
    /// It is dead, paused or cut off.
    Unresponsive,
}

impl Sickness {
    /// The label in metrics and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::SlowNetwork => "slow_network",
            Self::Starved => "starved",
            Self::SlowDisk => "slow_disk",
            Self::FullDisk => "full_disk",
            Self::HungDisk => "hung_disk",
            Self::FailedDisk => "failed_disk",
            Self::Isolated => "isolated",
            Self::Unresponsive => "unresponsive",
        }
    }

    pub(super) const fn is_disk_fault(self) -> bool {
        matches!(self, Self::SlowDisk | Self::FullDisk | Self::HungDisk | Self::FailedDisk)
    }

    /// Completes "the node is sick: …".
    #[doc(hidden)]
    pub const fn description(self) -> &'static str {
        match self {
            Self::SlowNetwork => "its network is slow or loses packets",
            Self::Starved => "its process is starved of CPU or was paused",
            Self::SlowDisk => "its disk is slow",
            Self::FullDisk => "its disk is full",
            Self::HungDisk => "its disk hangs",
            Self::FailedDisk => "its disk has failed",
            Self::Isolated => "it is cut off from the majority",
            Self::Unresponsive => "it does not answer its peers",
        }
    }
}

/// What is wrong with the direct path between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkFault {
    /// It is slow or loses packets.
    Slow,
    /// Nothing gets through, in one direction at least.
    Down,
}

impl LinkFault {
    /// The label in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::Down => "down",
        }
    }
}

/// The member that carries a broken link's traffic, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    pub via: PeerId,
    pub fault: LinkFault,
}

/// One node's view of the health of all members, itself included. A wrong view costs performance, never safety.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthView {
    /// At most a minority of the voters, and any learners and tie-breakers.
    pub sick: BTreeMap<PeerId, Sickness>,
    /// Broken links, by their ends in ascending order.
    pub relayed: BTreeMap<[PeerId; 2], Relay>,
    /// Members that are stopping.
    pub draining: BTreeSet<PeerId>,
    /// Peers whose reports have stopped arriving here.
    pub silent: BTreeSet<PeerId>,
}

impl HealthView {
    /// Whether a member should be given leaderships and clients.
    pub fn is_fit(&self, peer: PeerId) -> bool {
        !self.sick.contains_key(&peer) && !self.draining.contains(&peer) && !self.silent.contains(&peer)
    }
}
