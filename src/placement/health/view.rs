//! The verdicts that the rest of a node acts on.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::raft::PeerId;

/// Why a node is sick, from mild to severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    SlowNetwork,
    Starved,
    SlowDisk,
    FullDisk,
    HungDisk,
    FailedDisk,
    /// Only a node says this of itself. Its peers find it unresponsive.
    Isolated,
    Unresponsive,
}

impl Cause {
    /// The label in metrics and JSON.
    pub(crate) const fn name(self) -> &'static str {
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

    /// Completes "the node is sick: …".
    pub(crate) const fn description(self) -> &'static str {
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

/// One node's opinion of all members, itself included. A wrong one costs speed, never safety.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthView {
    /// At most a minority of the voters, and any learners.
    pub(crate) sick: BTreeMap<PeerId, Cause>,
    /// Members that are stopping.
    pub(crate) draining: BTreeSet<PeerId>,
    /// Peers whose reports have stopped arriving here.
    pub(crate) silent: BTreeSet<PeerId>,
}

impl HealthView {
    /// Whether a member should be given leaderships and clients.
    pub(crate) fn is_fit(&self, peer: PeerId) -> bool {
        !self.sick.contains_key(&peer) && !self.draining.contains(&peer) && !self.silent.contains(&peer)
    }
}
