//! Installs received snapshots.
//!
//! Importing a large partition takes minutes, so it runs on a thread of its own, one partition at a time. Meanwhile the applier serves the
//! other groups, and defers that group's jobs.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
};

use kotoba_consensus::raft::{GroupId, GroupMap, Position};
use kotoba_graph::snapshot::ImportError;
use kotoba_placement::GroupIdExt as _;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{fs, thread::Outbox};
use kotoba_store::graph_store::GraphStore;

use super::{Applier, ApplyEvent, Job, Reached};
use crate::state::snapshots;

/// A received snapshot that is to replace a group's state.
#[derive(Debug)]
pub(crate) struct Install<V> {
    pub(crate) group: GroupId,
    pub(crate) position: Position,
    pub(crate) file: PathBuf,
    /// The applier's queue. Only background work holds it, so that the applier ends when the driver does.
    pub(crate) applier: Outbox<Job<V>>,
}

/// The installations that have not ended.
pub(super) struct Installs<V> {
    /// The first one is being imported.
    queue: VecDeque<Install<V>>,
    /// The later jobs of their groups, in order.
    deferred: GroupMap<Vec<Job<V>>>,
}

impl<V> Default for Installs<V> {
    fn default() -> Self {
        Self { queue: VecDeque::new(), deferred: GroupMap::default() }
    }
}

impl<V> Installs<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    fn contains(&self, group: GroupId) -> bool {
        self.deferred.contains_key(&group)
    }

    /// Keeps the parts of a job that must wait for an installation, and returns the rest.
    pub(super) fn defer(&mut self, mut job: Job<V>) -> Option<Job<V>> {
        let group = match &mut job {
            _ if self.is_empty() => None,
            Job::Apply(batches) => {
                let waiting = Vec::from_iter(batches.extract_if(.., |batch| self.contains(batch.group)));
                for batch in waiting {
                    self.deferred.get_mut(&batch.group)?.push(Job::Apply(vec![batch]));
                }
                None
            }
            Job::Install(Install { group, .. })
            | Job::Resume { group, .. }
            | Job::View { group, .. }
            | Job::Forget { group } => Some(*group),
            // A group is founded before it can receive a snapshot.
            Job::Found(_)
            | Job::Clone { .. }
            | Job::Cloned(_)
            | Job::Imported(_)
            | Job::Persist { .. }
            | Job::Stop => None,
        };
        match group.and_then(|group| self.deferred.get_mut(&group)) {
            Some(deferred) => deferred.push(job),
            None => return Some(job),
        }
        None
    }

    /// Abandons the installations that have not begun. Their files stay, so the next start finishes them.
    pub(super) fn abandon_queued(&mut self) {
        self.queue.truncate(1);
    }
}

impl<S: GraphStore> Applier<S> {
    pub(super) async fn install(&mut self, install: Install<S::View>) {
        let Install { group, position, ref file, .. } = install;
        if !mutant!(InstallKeepsOldStateMachine) {
            self.machines.remove(&group);
        }
        self.forget_progress(group);
        // A control group's state is small, and must not wait for a partition's.
        if group.is_control() {
            let imported = snapshots::import(&self.store, group, position, file);
            return self.finish_install(&install, imported).await;
        }
        self.installs.deferred.insert(group, Vec::new());
        self.installs.queue.push_back(install);
        if self.installs.queue.len() == 1 {
            self.import_next();
        }
    }

    fn import_next(&self) {
        let Some(&Install { group, position, ref file, ref applier }) = self.installs.queue.front() else {
            return;
        };
        let failed = ImportError::Read(std::io::Error::other("the thread of its import has failed"));
        let file = file.clone();
        self.in_background("installer", applier.clone(), Job::Imported(Err(failed)), |store| async move {
            Job::Imported(snapshots::import(&store, group, position, &file))
        });
    }

    /// Ends the first installation. Returns the jobs that have waited for it.
    pub(super) async fn on_imported(&mut self, imported: Result<(), ImportError>) -> Vec<Job<S::View>> {
        let install = self.installs.queue.pop_front().expect("an import was running");
        self.finish_install(&install, imported).await;
        self.import_next();
        self.installs.deferred.remove(&install.group).unwrap_or_default()
    }

    async fn persist_import(&mut self, file: &Path) -> Result<(), ImportError> {
        if !mutant!(SnapshotDeletedBeforeFlush) {
            self.persist().await?;
        }
        Ok(fs::remove_file(file)?)
    }

    async fn finish_install(&mut self, install: &Install<S::View>, mut installed: Result<(), ImportError>) {
        let (group, index) = (install.group, install.position.index);
        self.failed.remove(&group);
        if installed.is_ok() {
            installed = self.persist_import(&install.file).await;
        }
        match installed.and_then(|()| Ok(self.machine(group)?)) {
            Ok(machine) => {
                let (digest, state) = (machine.digest(), machine.meta().cloned());
                let (level, clock, seal) = (machine.level(), machine.clock(), machine.seal());
                self.publish_control(group);
                self.applied.insert(group, index);
                if let Some(state) = state {
                    self.publish_meta(state);
                }
                self.report(ApplyEvent::Level(group, level));
                self.report(ApplyEvent::Installed(Reached { group, index, digest, clock, seal }));
            }
            Err(ImportError::Store(error)) => self.fail(group, Vec::new(), &error.into()),
            Err(error) => {
                let error = ClusterError::new(ErrorCode::DiskFailed, error.to_string());
                self.fail(group, Vec::new(), &error);
            }
        }
    }
}
