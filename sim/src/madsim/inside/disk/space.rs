//! The free space that a disk reports.

use madsim::task::NodeId;

use super::Disks;

#[derive(Debug, Default)]
pub(super) struct Space {
    /// `None` means unlimited.
    capacity: Option<u64>,
    /// The size of the replicas, now and at its peak since the capacity was set.
    stored: u64,
    stored_max: u64,
    /// What another program has left free.
    left: Option<u64>,
}

impl Space {
    pub(super) fn free_bytes(&self) -> u64 {
        let own = self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.stored));
        own.min(self.left.unwrap_or(u64::MAX))
    }
}

impl Disks {
    /// Limits the disk to this much space beyond its current contents.
    pub(in super::super) fn limit(&self, node: NodeId, room: Option<u64>) {
        self.with(node, |machine| {
            let Space { stored, left, .. } = machine.space;
            machine.space =
                Space { capacity: room.map(|room| stored + room), stored, stored_max: stored, left };
        });
    }

    pub(in super::super) fn leave_free(&self, node: NodeId, bytes: Option<u64>) {
        self.with(node, |machine| machine.space.left = bytes);
    }

    pub(in super::super) fn set_stored(&self, node: NodeId, bytes: u64) {
        self.with(node, |machine| {
            (machine.space.stored, machine.space.stored_max) = (bytes, machine.space.stored_max.max(bytes));
        });
    }

    pub(in super::super) fn stored(&self, node: NodeId) -> u64 {
        self.with(node, |machine| machine.space.stored)
    }

    /// The least that the replicas have left free.
    pub(in super::super) fn least_room(&self, node: NodeId) -> u64 {
        self.with(node, |machine| {
            machine
                .space
                .capacity
                .map_or(u64::MAX, |capacity| capacity.saturating_sub(machine.space.stored_max))
        })
    }
}
