//! Disk capacity checks: whether a new replica fits, and when full disks must keep a group available.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{GroupDescriptor, MetaState};
use crate::{GroupIdExt as _, PeerIdExt as _};
use kotoba_consensus::raft::PeerId;

/// The space that an incoming replica needs, as a multiple of its tables: its snapshot is a file too, and is not compressed.
const ARRIVAL_FACTOR: u64 = 4;

/// A node's report of its disk usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// The bytes of its replicas.
    pub stored_bytes: u64,
    /// The bytes that are free beyond its replicas, its reserve and its log.
    pub spare_bytes: u64,
    /// The disk has reached its reserve, and accepts no new data.
    pub is_full: bool,
}

/// The latest reports of the connected members. Releases below feature level 10 send none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capacities(pub BTreeMap<PeerId, Capacity>);

impl Capacities {
    /// The size of a partition: the largest average of any node. `None`: no node with replicas has reported.
    #[must_use]
    pub fn partition_bytes(&self, state: &MetaState) -> Option<u64> {
        let average = |(peer, capacity): (&PeerId, &Capacity)| {
            let held = state
                .map
                .partitions()
                .filter(|group| !group.group.is_control() && group.hosted_at(*peer).is_some())
                .count();
            capacity.stored_bytes.checked_div(held as u64)
        };
        self.0.iter().filter(|(peer, _)| !peer.is_tie_breaker()).filter_map(average).max()
    }

    /// Whether a node has room for this many incoming replicas of this size. `None`: a report is missing.
    #[must_use]
    pub fn fits(&self, peer: PeerId, replicas: usize, partition_bytes: Option<u64>) -> Option<bool> {
        if peer.is_tie_breaker() || mutant!(RebuildIgnoresDiskSpace) {
            return Some(true);
        }
        let (capacity, needed) =
            (self.0.get(&peer)?, partition_bytes?.saturating_mul(ARRIVAL_FACTOR * replicas as u64));
        Some(!capacity.is_full && capacity.spare_bytes > needed)
    }

    /// The members with full disks, if a group has no quorum without them. They then keep running on their reserves, and their
    /// partitions accept no new data.
    #[must_use]
    pub fn full_disks_needed_for_quorum(
        &self,
        state: &MetaState,
        silent: &BTreeSet<PeerId>,
    ) -> BTreeSet<PeerId> {
        let is_full = |peer: &PeerId| {
            self.0.get(peer).is_some_and(|capacity| capacity.is_full) && !silent.contains(peer)
        };
        let is_short = |group: &GroupDescriptor| {
            let answering =
                || group.replicas.iter().map(|place| place.peer).filter(|peer| !silent.contains(peer));
            let (majority, with_room) =
                (group.replicas.len() / 2 + 1, || answering().filter(|peer| !is_full(peer)));
            // A tie-breaker cannot lead.
            answering().count() >= majority
                && (with_room().count() < majority || with_room().all(PeerId::is_tie_breaker))
        };
        let mut full: BTreeSet<_> = self.0.keys().copied().filter(is_full).collect();
        if !full.is_empty() && !state.map.groups.iter().any(is_short) {
            full.clear();
        }
        full
    }
}
