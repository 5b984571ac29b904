//! The capacities of the members' disks, as reported to this node.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kotoba_consensus::raft::PeerId;
use kotoba_placement::{PartitionId, capacity::Capacities};
use kotoba_rpc::error::{ClusterError, DISKS_FULL, ErrorCode};
use kotoba_runtime::MutexExt as _;

use super::NodeHandle;

#[derive(Debug, Default)]
pub struct Disks {
    /// This node's log or applier is blocked on a full disk.
    is_stopped: AtomicBool,
    /// Whether any member is using its disk reserve.
    is_short: AtomicBool,
    /// The capacity reports, and the members that use their reserve.
    known: Mutex<(Capacities, BTreeSet<PeerId>)>,
}

impl Disks {
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Relaxed)
    }

    pub(crate) fn set_stopped(&self, is_stopped: bool) {
        self.is_stopped.store(is_stopped, Relaxed);
    }

    pub(crate) fn publish(&self, capacities: Capacities, on_reserve: BTreeSet<PeerId>) {
        self.is_short.store(!on_reserve.is_empty(), Relaxed);
        *self.known() = (capacities, on_reserve);
    }

    pub fn capacities(&self) -> Capacities {
        self.known().0.clone()
    }

    fn known(&self) -> MutexGuard<'_, (Capacities, BTreeSet<PeerId>)> {
        self.known.locked()
    }
}

impl NodeHandle {
    /// Refuses new data for a partition if one of its replicas is using its disk reserve.
    pub fn check_room(&self, partition: PartitionId) -> Result<(), ClusterError> {
        if !self.shared.disks.is_short.load(Relaxed) {
            return Ok(());
        }
        let (meta, on_reserve) = (self.meta(), self.shared.disks.known().1.clone());
        let is_holder = |peer: &PeerId| {
            meta.map.partition(partition).is_some_and(|group| group.hosted_at(*peer).is_some())
        };
        if !on_reserve.iter().any(is_holder) {
            return Ok(());
        }
        let nodes = Vec::from_iter(
            on_reserve.iter().filter_map(|peer| Some(meta.members.get(peer)?.node.0.as_str())),
        )
        .join(", ");
        let what =
            format!("the disks of {nodes} {DISKS_FULL}; reads, backup, retention and adding a node work");
        Err(ClusterError::new(ErrorCode::DiskFull, what))
    }
}
