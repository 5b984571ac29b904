//! Storing commit indexes in the background, and replaying up to them at the start.
//!
//! The graph store is flushed by size, so after a crash it may lack entries that were committed long ago. Commit indexes are stored
//! with each round of housekeeping in which one has changed, on their own thread: no commit waits for that, and an idle node
//! writes nothing.

use kotoba_consensus::raft::{GroupId, Position};
use kotoba_placement::PeerIdExt as _;
use kotoba_rpc::error::ClusterError;
use kotoba_storage::wal::{
    DiskError, OsDisk,
    commits::{CommitFiles, CommitPoint, CommitPoints},
};
use tokio::sync::mpsc;

use super::{Driver, Event, threads::panic_reporter};
use crate::state::{
    applier::Job,
    worker::{Worker, no_thread},
};

#[derive(Debug)]
pub(crate) struct CommitRecorder {
    writer: Worker<CommitPoints>,
    points: CommitPoints,
    /// Whether `points` are still to be handed to the writer.
    is_dirty: bool,
    /// One write at a time, so that a hung disk builds no backlog.
    is_writing: bool,
    has_failed: bool,
}

impl CommitRecorder {
    /// Starts the writer's thread. `points` have been checked against the log.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub(crate) fn start(
        mut disk: OsDisk,
        mut files: CommitFiles,
        points: CommitPoints,
        events: &mpsc::UnboundedSender<Event>,
    ) -> Result<Self, ClusterError> {
        let reports = events.clone();
        let write = move |points| {
            // The driver may have stopped.
            let _ = reports.send(Event::CommitsStored(files.store(&mut disk, &points)));
            true
        };
        let writer = Worker::start("wal-commits", write, panic_reporter(events)).map_err(no_thread)?;
        Ok(Self { writer, points, is_dirty: true, is_writing: false, has_failed: false })
    }

    /// Handles a completed write. A failed one is retried and stops no replica: consensus does not depend on it.
    pub(super) fn on_stored(&mut self, result: &Result<(), DiskError>) {
        if let Err(error) = result
            && !self.has_failed
        {
            tracing::warn!(
                "commit indexes cannot be stored in wal/: {error}; check the disk, or after a crash this node needs a leader to \
                 replay its latest writes"
            );
        }
        (self.is_writing, self.has_failed) = (false, result.is_err());
        self.is_dirty |= self.has_failed;
    }

    /// Drops the commit point of a removed replica.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.points.remove(&group);
    }

    /// Stores the latest points and ends the thread.
    pub(super) async fn close(self) {
        if self.is_dirty {
            self.writer.send(self.points);
        }
        self.writer.join().await;
    }
}

impl<V: Send + 'static> Driver<V> {
    /// Applies the entries that were known to be committed before the restart.
    pub(super) fn replay_committed(&mut self) {
        let has_state = |group: &GroupId| !self.shared.peer.is_witness_of(*group);
        let commits = self.replicas.node().groups().map(|(group, replica)| (group, replica.commit()));
        for (group, commit) in commits.filter(|(group, _)| has_state(group)).collect::<Vec<_>>() {
            if let Some(state) = self.groups.get_mut(&group) {
                state.committed = commit;
                state.hint.set_replay_end(commit);
                if !mutant!(RestartStallsLogPurge) {
                    let is_lost = self.suspended.contains_key(&group);
                    self.applier.send(Job::Resume { group, applied: state.applied, is_lost });
                }
            }
            self.dispatch(group);
        }
    }

    /// Stores the commit points if that of one of these groups has advanced.
    pub(super) fn record_commits(&mut self, groups: &[GroupId]) {
        let recorder = &mut self.commits;
        // The log of a failed replica may hold other entries than those it applied.
        for (&group, state) in groups
            .iter()
            .filter_map(|group| Some((group, self.groups.get(group)?)))
            .filter(|(_, state)| state.fault().is_none())
        {
            let recorded = recorder.points.get(&group).map_or(Position::ZERO, |point| point.position);
            let committed =
                if mutant!(StoredCommitOffByOne) { state.committed.next() } else { state.committed };
            if committed > recorded.index
                && let Some(term) = self.replicas.log().term_at(group, committed)
            {
                let position = Position::new(committed, term);
                recorder.points.insert(group, CommitPoint { replica: state.id, position });
                recorder.is_dirty = true;
            }
        }
        if recorder.is_dirty && !recorder.is_writing {
            (recorder.is_dirty, recorder.is_writing) = (false, true);
            recorder.writer.send(recorder.points.clone());
        }
    }
}
