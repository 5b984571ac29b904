//! Choosing and restoring the checkpoint at a replica's start.

use alloc::{
    format,
    string::{String, ToString as _},
    vec::Vec,
};

use kotoba_consensus::raft::Index;
use kotoba_storage::{
    disk::{DiskError, ReadDisk},
    wal::RecoveredGroup,
};

use super::{FileName, SnapshotFile, SnapshotReader};
use crate::{ClusterId, ReplicaError, StateMachine, replicas::needs_snapshot};

/// The result of restoring a state machine before its replica starts.
#[derive(Clone, Debug)]
pub struct RecoveredState {
    pub(crate) applied: Index,
    pub(crate) checkpoint: Option<SnapshotFile>,
    pub(crate) warnings: Vec<String>,
}

/// A group's snapshot files, together with its log.
#[derive(Clone, Copy)]
pub(crate) struct Checkpoints<'a> {
    pub(crate) disk: &'a dyn ReadDisk,
    pub(crate) cluster: ClusterId,
    pub(crate) log: &'a RecoveredGroup,
    pub(crate) files: &'a [FileName],
}

impl Checkpoints<'_> {
    /// The newest intact snapshot onto which the log can be replayed. `applied` is the applied index to use if there is none.
    pub(crate) fn choose(self, applied: Index) -> Result<RecoveredState, ReplicaError> {
        let (mut unreadable, mut candidates) = (Vec::new(), Vec::new());
        for &name in self.files {
            match SnapshotFile::open(self.disk, name, self.cluster) {
                // A received snapshot whose installation was not logged may lie beyond the log.
                Ok(file) if self.log.index.holds(file.position) || mutant!(UnloggedSnapshotRestored) => {
                    candidates.push(file);
                }
                Ok(_) | Err(DiskError::NotFound) => {}
                Err(error) => unreadable.push((name, error)),
            }
        }
        candidates.sort_by_key(|file| file.position.index);
        // A file is verified before the restore, so that after damage the state machine is untouched for an older file or the log.
        let intact = |file: &SnapshotFile| {
            file.verify(self.disk).map_err(|error| unreadable.push((file.name, error))).is_ok()
        };
        let checkpoint = candidates.into_iter().rfind(intact);
        let applied = checkpoint.map_or(applied, |file| file.position.index);
        if let Some((name, error)) = unreadable.first().filter(|_| needs_snapshot(self.log, applied)) {
            return Err(ReplicaError::Restore { file: name.complete(), reason: error.to_string() });
        }
        let warnings =
            unreadable.iter().map(|(name, error)| format!("recovering without {}: {error}", name.complete()));
        Ok(RecoveredState { applied, checkpoint, warnings: warnings.collect() })
    }

    /// Restores a state machine from a checkpoint if necessary. A witness passes `None`.
    pub(crate) fn recover<M: StateMachine>(
        self,
        machine: Option<&mut M>,
    ) -> Result<RecoveredState, ReplicaError> {
        let unchanged = |applied| Ok(RecoveredState { applied, checkpoint: None, warnings: Vec::new() });
        let Some(machine) = machine else { return unchanged(self.log.start.position.index) };
        let durable = machine.durable_index();
        let applied = self.log.start.covering(durable.unwrap_or_default());
        if durable.is_some_and(|durable| !needs_snapshot(self.log, durable)) {
            return unchanged(applied);
        }
        let mut state = self.choose(applied)?;
        if let Some(file) = state.checkpoint {
            super::guarded(|| SnapshotReader::restore(self.disk, file, machine))
                .map_err(|reason| ReplicaError::Restore { file: file.path(), reason })?;
        }
        state.checkpoint.take_if(|file| machine.durable_index() >= Some(file.position.index));
        Ok(state)
    }
}
