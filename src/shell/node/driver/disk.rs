//! Monitors the node's disk: reports its capacity, and when it is full stops the groups or lets them use the reserve.

use std::sync::atomic::Ordering::Relaxed;

use kotoba_consensus::multiraft::NodeInput;
use kotoba_placement::capacity::{Capacities, Capacity};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::Driver;

/// A new replica must leave space for this many WAL segments and this fraction of the tables.
const SPARE_SEGMENTS: u64 = 2;
const TABLES_PER_SPARE: u64 = 10;

/// The reasons why the disk counts as full.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent causes")]
pub(super) struct Full {
    pub(super) log: bool,
    pub(super) store: bool,
    /// Free space is below the floor, whether or not a write is pending.
    floor: bool,
    uses_reserve: bool,
    /// The groups were told that they cannot write.
    is_stopped: bool,
}

impl<V: Send + 'static> Driver<V> {
    pub(super) fn check_disk_space(&mut self) {
        let (free, store) = (self.disk_space.free_bytes(), self.shared.metrics.store.figures());
        let (stored_bytes, beyond_reserve) =
            (store.disk_bytes + store.buffered_bytes, free.saturating_sub(self.disk_space.reserve_bytes()));
        // The WAL needs space for one segment beyond the reserve.
        let is_full =
            self.full.is_stopped || self.full.uses_reserve && beyond_reserve < self.settings.segment_bytes;
        let needed = store.buffered_bytes
            + SPARE_SEGMENTS * self.settings.segment_bytes
            + stored_bytes / TABLES_PER_SPARE;
        let own = Capacity { stored_bytes, spare_bytes: beyond_reserve.saturating_sub(needed), is_full };
        self.peers.report_capacity(own);
        // The log is part of the used space, so it never takes more than half of what would be free without it.
        self.housekeeping.lag_bytes_max = self.settings.keep_bytes.min(stored_bytes).min(own.spare_bytes);
        let mut capacities = Capacities(self.peers.capacities());
        capacities.0.insert(self.shared.peer, own);
        let silent = self.shared.health.borrow().silent.clone();
        let needed = capacities.full_disks_needed_for_quorum(&self.meta, &silent);
        self.use_reserve(needed.contains(&self.shared.peer));
        self.shared.disks.publish(capacities, needed);
        self.full.floor = !self.disk_space.has_space();
        self.on_disk_space_changed();
    }

    fn use_reserve(&mut self, is_needed: bool) {
        if is_needed && !self.full.uses_reserve {
            tracing::warn!(
                "too few other disks have room: the node uses its reserve, for reads, backups, retention and new members"
            );
        }
        self.full.uses_reserve = is_needed;
        self.disk_space.use_reserve(is_needed);
    }

    /// Handles a change in whether the WAL and the state machines have disk space.
    pub(crate) fn on_disk_space_changed(&mut self) {
        let is_stopped = self.full.log || self.full.store || self.full.floor;
        let is_full = is_stopped || self.full.uses_reserve;
        match (self.shared.disk_full.swap(is_full, Relaxed), is_full) {
            (false, true) => {
                let reserve = self.disk_space.reserve_bytes() >> 20;
                let what = format!(
                    "the data directory has no room: less than {reserve} MiB are free on its disk, a quota is used up, or \
                     too many files are open"
                );
                tracing::error!("{}", ClusterError::new(ErrorCode::DiskFull, what).report());
            }
            (true, false) => tracing::info!("there is room on the disk again"),
            _ => {}
        }
        if std::mem::replace(&mut self.full.is_stopped, is_stopped) != is_stopped {
            self.shared.disks.set_stopped(is_stopped);
            self.step(NodeInput::DiskFull(is_stopped));
        }
    }
}
