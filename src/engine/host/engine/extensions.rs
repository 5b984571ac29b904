//! What a service needs of the engine beyond the interface of a [`Host`](crate::Host).

use kotoba_consensus::raft::{GroupId, Now, Position};

use super::{Attachment, Engine, SnapshotJob};
use crate::StateMachine;

impl<M: StateMachine, T> Engine<M, T> {
    /// See [`Replica::set_floor`](kotoba_consensus::raft::Replica::set_floor).
    pub fn set_floor(&mut self, now: Now, id: GroupId, floor: Position) {
        self.replicas.set_floor(now, id, floor);
    }

    /// Pops a group whose state machine has applied entries or was restored.
    pub fn next_changed(&mut self) -> Option<GroupId> {
        self.effects.changed.pop_first()
    }

    /// Sets whether a replica's state is suspect, and so must not be sent to other replicas.
    pub fn withhold_snapshots(&mut self, id: GroupId, is_withheld: bool) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.snapshots.is_withheld = is_withheld;
        }
    }

    /// Issues a task that replaces a running group's attachment. The caller reads the result from the task's completion.
    pub fn save_attachment(&mut self, id: GroupId, attachment: Attachment) {
        // A write during a removal could run after the deletion of the group's files, and leave the file behind.
        if !self.registry.removals.contains_key(&id) {
            self.effects.snapshot_task(id, SnapshotJob::SaveAttachment(attachment));
        }
    }
}
