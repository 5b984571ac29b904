//! Local snapshots and log compaction.
//!
//! The log is compacted only up to a durable state: the *checkpoint* file of an in-memory state machine, or the durable index of one
//! with its own storage. A checkpoint is deleted only after its successor is durable.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::{mem, time::Duration};

use kotoba_consensus::raft::{GroupId, Index, Input, Instant, Now, ReplicaId, SnapshotDescriptor};
use kotoba_storage::wal::DiskError;

use super::{Engine, FileName, FileWriter, Origin, Retention, SnapshotFile, SnapshotJob, expect_group};
use crate::{Config, StateMachine};

/// An outdated snapshot is kept for this long after a chunk of it was last sent.
const SERVE_IDLE_MAX: Duration = Duration::from_secs(60);

/// A larger snapshot does not postpone compaction further, because repairing an entry rewrites all later entries in one batch.
const POSTPONED_BYTES_MAX: u64 = 1 << 30;
/// A member that was sent a snapshot may lag by this many times its size before another snapshot is cheaper than the log.
const CATCH_UP_FACTOR: u64 = 4;
/// After a snapshot for a follower fails, the next attempt waits this many times as long as the failed one took.
const BACKOFF_FACTOR: u32 = 4;
/// Caps the backoff: the attempt may have spanned a stall or a clock jump, and the group may need that follower to commit.
const BACKOFF_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub(super) struct Snapshots {
    /// The file that a restart would restore.
    pub(super) checkpoint: Option<SnapshotFile>,
    /// A file that could not be read. If it is the checkpoint, it is kept until it is replaced: the error may be transient.
    unreadable: Option<FileName>,
    /// The file that the core sends to followers, and when it was last used.
    served: Option<(SnapshotFile, Instant)>,
    saving: Option<Saving>,
    /// All files that no task is writing.
    pub(super) files: Vec<FileName>,
    files_created: u64,
    /// Bytes applied since the last compaction began.
    applied_bytes: u64,
    /// The group pins too many log segments, and is compacted after the next applied batch at the latest.
    overdue: bool,
    /// No snapshot is written for a follower before this time.
    backoff_until: Instant,
    /// No snapshot is offered to other replicas.
    pub(super) is_withheld: bool,
    /// Members that were sent a snapshot and may not have caught up since, with the snapshot's size.
    pub(super) receivers: BTreeMap<ReplicaId, u64>,
}

#[derive(Clone, Copy, Debug)]
struct Saving {
    name: FileName,
    retention: Retention,
    /// When the core requested this snapshot for a follower.
    requested: Option<Instant>,
}

impl Snapshots {
    pub(super) fn new_name(&mut self, group: GroupId, origin: Origin) -> FileName {
        self.files_created += 1;
        FileName { group, boot: origin.1, serial: self.files_created }
    }

    /// The applied bytes between two compactions.
    fn threshold(&self, config: &Config) -> u64 {
        config.compact_after_bytes.max(self.checkpoint.map_or(0, |file| file.bytes.min(POSTPONED_BYTES_MAX)))
    }

    /// The file of a snapshot that is being sent, if it still exists.
    pub(super) fn serve(&mut self, now: Now, snapshot: &SnapshotDescriptor) -> Option<SnapshotFile> {
        let (file, used) = self.served.as_mut().filter(|(file, _)| file.id == snapshot.id)?;
        *used = now.monotonic;
        Some(*file)
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// The configured retention, raised for members that are catching up after a snapshot.
    pub fn retention(&mut self, id: GroupId) -> Retention {
        let mut keep_bytes = self.config.retain_bytes;
        if let (Some(group), Some(own)) = (self.groups.get_mut(&id), self.replicas.node().replica(id)) {
            let receivers = &mut group.snapshots.receivers;
            receivers.retain(|&member, _| {
                own.followers().any(|(id, _)| id == member) && !own.has_caught_up(member)
            });
            keep_bytes = receivers
                .values()
                .map(|bytes| bytes.saturating_mul(CATCH_UP_FACTOR))
                .fold(keep_bytes, u64::max);
        }
        Retention { entries: 0, keep_bytes, most_bytes: u64::MAX }
    }

    /// Compacts the log, after writing a checkpoint if the state machine needs one.
    pub fn compact(&mut self, id: GroupId, retention: Retention) {
        let Some(group) = self.groups.get_mut(&id).filter(|group| !group.stopped) else { return };
        if let Some(applying) = &mut group.applying {
            applying.compaction = Some(retention);
        }
        let Some(machine) = &group.machine else { return };
        let snapshots = &mut group.snapshots;
        if let Some(durable) = machine.durable_index() {
            snapshots.applied_bytes = 0;
            snapshots.checkpoint.take_if(|file| file.position.index <= durable);
            self.allow_purge(id, durable, retention);
            self.collect_garbage(id);
        } else if let Some(saving) = &mut snapshots.saving {
            saving.retention = retention;
        } else if let Some(file) = snapshots.checkpoint
            && file.position == group.applied
            && snapshots.unreadable != Some(file.name)
        {
            self.allow_purge(id, file.position.index, retention);
        } else {
            self.save(id, retention);
        }
    }

    /// Compacts without keeping entries for lagging followers.
    pub(super) fn compact_all(&mut self, id: GroupId) {
        self.compact(id, Retention { entries: 0, keep_bytes: 0, most_bytes: u64::MAX });
    }

    /// Counts applied bytes, and compacts the log when they reach the threshold.
    pub(super) fn count_applied(&mut self, id: GroupId, bytes: u64) {
        let snapshots = &mut expect_group(&mut self.groups, id).snapshots;
        snapshots.applied_bytes += bytes;
        if mem::take(&mut snapshots.overdue) {
            self.compact_all(id);
        } else if snapshots.applied_bytes >= snapshots.threshold(&self.config) && snapshots.saving.is_none() {
            let retention = self.retention(id);
            self.compact(id, retention);
        }
    }

    /// Compacts a group whose oldest entry pins far more segments than its own log would fill. Other groups' writes, or restarts, would
    /// otherwise let the files grow without bound.
    pub(super) fn release_segments(&mut self, id: GroupId, segments: u32) {
        let kept = self.retention(id).keep_bytes;
        let Some(group) = self.groups.get_mut(&id) else { return };
        let expected = group.snapshots.threshold(&self.config).saturating_add(kept);
        if u64::from(segments) / 2 > expected.div_ceil(self.config.segment_bytes) {
            // After a restart, the entries may not be applied yet.
            group.snapshots.overdue = self.replicas.log().last(id) != Some(group.applied);
            self.compact_all(id);
        }
    }

    fn allow_purge(&mut self, id: GroupId, durable: Index, retention: Retention) {
        if let Some(input) = self.replicas.compact(id, durable, retention) {
            self.effects.input(id, input);
        }
    }

    /// Takes a snapshot and issues a task that writes it, unless one is being written or nothing is applied yet.
    fn save(&mut self, id: GroupId, retention: Retention) {
        let group = expect_group(&mut self.groups, id);
        let can_begin = group.snapshots.saving.is_none() && group.applied.index > Index::ZERO;
        let Some(machine) = group.machine.as_ref().filter(|_| can_begin) else { return };
        let name = group.snapshots.new_name(id, self.effects.origin);
        group.snapshots.saving = Some(Saving { name, retention, requested: None });
        if machine.durable_index().is_none() {
            group.snapshots.applied_bytes = 0;
        }
        self.effects
            .snapshot_task(id, SnapshotJob::Save(FileWriter::new(name, group.applied), machine.snapshot()));
        if mutant!(CheckpointDeletedEarly) {
            group.snapshots.checkpoint = None;
            self.collect_garbage(id);
        }
    }

    pub(super) fn saved(&mut self, now: Now, id: GroupId, file: Result<SnapshotFile, String>) {
        let group = expect_group(&mut self.groups, id);
        let Saving { name, retention, requested } = group.snapshots.saving.take().expect("a save was begun");
        group.snapshots.files.push(name);
        let file = file
            .map_err(|error| self.effects.warn(id, format!("cannot write {}: {error}", name.partial())))
            .ok();
        // A snapshot that was installed meanwhile is newer and remains the checkpoint, because the log starts there.
        let is_newest = |file: &SnapshotFile| {
            group.snapshots.checkpoint.is_none_or(|old| {
                old.position.index <= file.position.index || mutant!(OldCheckpointReplacesNewer)
            })
        };
        let in_memory = group.machine.as_ref().is_some_and(|machine| machine.durable_index().is_none())
            || group.applying.as_ref().is_some_and(|applying| applying.in_memory);
        if let Some(file) = file.filter(|file| in_memory && is_newest(file)) {
            group.snapshots.checkpoint = Some(file);
            let index =
                if mutant!(CompactBeyondCheckpoint) { group.applied.index } else { file.position.index };
            self.allow_purge(id, index, retention);
        }
        if let Some(since) = requested {
            if file.is_none() {
                let backoff = now.monotonic.since(since) * BACKOFF_FACTOR;
                expect_group(&mut self.groups, id).snapshots.backoff_until = now.monotonic
                    + if mutant!(SnapshotBackoffUnbounded) { backoff } else { backoff.min(BACKOFF_MAX) };
            }
            self.offer_snapshot(now, id, file);
        }
        self.collect_garbage(id);
    }

    /// Provides the snapshot that the core has requested for a follower.
    pub(super) fn build_snapshot(&mut self, now: Now, id: GroupId, at_least: Index) {
        let group = expect_group(&mut self.groups, id);
        if group.snapshots.is_withheld {
            return self.offer_snapshot(now, id, None);
        }
        let is_usable = |file: &SnapshotFile| {
            file.position.index >= at_least && group.snapshots.unreadable != Some(file.name)
        };
        let checkpoint = group.snapshots.checkpoint.filter(is_usable);
        if let Some(applying) = group.applying.as_mut().filter(|_| checkpoint.is_none()) {
            applying.snapshot = Some(at_least);
            return;
        }
        if checkpoint.is_none()
            && group.applied.index >= at_least
            && now.monotonic >= group.snapshots.backoff_until
        {
            let retention = self.retention(id);
            self.save(id, retention);
            if let Some(saving) = &mut expect_group(&mut self.groups, id).snapshots.saving {
                saving.requested = Some(now.monotonic);
                return;
            }
        }
        self.offer_snapshot(now, id, checkpoint);
        self.collect_garbage(id);
    }

    fn offer_snapshot(&mut self, now: Now, id: GroupId, file: Option<SnapshotFile>) {
        if let Some(file) = file {
            expect_group(&mut self.groups, id).snapshots.served = Some((file, now.monotonic));
        }
        self.effects.input(id, Input::SnapshotBuilt(file.map(|file| file.built())));
    }

    /// Handles a failed chunk read. If the file is the checkpoint, a new one is written from the live state.
    pub(super) fn snapshot_unreadable(&mut self, id: GroupId, file: SnapshotFile, error: &DiskError) {
        let snapshots = &mut expect_group(&mut self.groups, id).snapshots;
        // A file that was replaced meanwhile may have been deleted, which is no error.
        if snapshots.served.take_if(|(served, _)| *served == file).is_none() {
            return;
        }
        self.effects.warn(id, format!("cannot read {}: {error}; taking a new snapshot", file.path()));
        if snapshots.checkpoint == Some(file) && !mutant!(UnreadableCheckpointReoffered) {
            snapshots.unreadable = Some(file.name);
            let retention = self.retention(id);
            self.compact(id, retention);
        }
        self.collect_garbage(id);
    }

    /// Releases the served snapshot if it is idle and older than `start`, the new start of the log.
    pub(super) fn release_snapshots(&mut self, now: Now, id: GroupId, start: Index) {
        let group = expect_group(&mut self.groups, id);
        group.snapshots.served.take_if(|(file, used)| {
            file.position.index < start && now.monotonic.since(*used) > SERVE_IDLE_MAX
        });
        self.collect_garbage(id);
    }

    /// Deletes the files that nothing refers to.
    pub(super) fn collect_garbage(&mut self, id: GroupId) {
        let group = expect_group(&mut self.groups, id);
        // A restart may need the snapshot that a stopped replica was installing.
        if group.stopped {
            return;
        }
        group.received.take_if(|received| self.replicas.transfer(id) != Some(received.transfer));
        let is_abandoned = mutant!(SnapshotDeletedDuringInstall) && self.replicas.is_installing(id);
        let in_use = [
            group.snapshots.checkpoint.map(|file| file.name),
            group.snapshots.served.map(|(file, _)| file.name),
            group.received.as_ref().map(|received| received.name).filter(|_| !is_abandoned),
        ];
        for name in mem::take(&mut group.snapshots.files) {
            if in_use.contains(&Some(name)) {
                group.snapshots.files.push(name);
            } else {
                self.effects.snapshot_task(id, SnapshotJob::Remove(name));
            }
        }
    }
}
