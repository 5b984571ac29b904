//! What a node's archivers report: to `status`, the metrics and the log.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

use kotoba_archive::Chore;
use kotoba_node::handle::database::DatabaseState;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use super::ArchiveService;
use crate::Databases;

/// A round that takes this long is reported, even if no request has failed yet.
const ROUND_MAX: Duration = Duration::from_secs(30);
/// How long a loss is reported. A new full backup does not make the lost period restorable.
const LOSS_REPORTED: Duration = Duration::from_hours(24);

/// The state of a node's archivers.
#[derive(Debug, Default)]
pub struct ArchiveStatus {
    /// For how long changes, a full backup and an expiry have been due.
    pub lag: Duration,
    pub full_backup_overdue: Duration,
    pub expiry_overdue: Duration,
    pub has_lost_objects: bool,
    pub failures: u64,
    pub written_bytes: u64,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Changes,
    Upkeep(Chore),
}

#[derive(Debug, Default)]
pub(super) struct JobProgress {
    /// The tasks that have begun and not yet succeeded.
    due: BTreeMap<Task, Attempts>,
    /// The horizon should stay below these.
    pub(super) changes_hold: Timestamp,
    pub(super) full_backup_hold: Option<Timestamp>,
}

#[derive(Debug)]
struct Attempts {
    since: Instant,
    error: Option<String>,
}

impl JobProgress {
    pub(super) fn lag(&self, task: Task) -> Duration {
        self.due.get(&task).map_or(Duration::ZERO, |attempts| attempts.since.elapsed())
    }

    pub(super) fn is_behind(&self) -> bool {
        self.due.contains_key(&Task::Changes) || self.due.contains_key(&Task::Upkeep(Chore::FullBackup))
    }
}

impl Databases {
    /// `None`: this node has no archive.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        let service = self.archive.get()?;
        let state = service.state();
        let lag = |task| state.jobs.values().map(|job| job.lag(task)).max().unwrap_or_default();
        let error = |task| state.jobs.values().find_map(|job| job.due.get(&task)?.error.as_deref());
        let [audit, full_backup, expiry, sweep] =
            [Chore::Audit, Chore::FullBackup, Chore::Expiry, Chore::Sweep].map(Task::Upkeep);
        let loss = state.loss.as_ref().filter(|(_, found)| found.elapsed() < LOSS_REPORTED);

        let slow = (lag(Task::Changes) > ROUND_MAX).then_some("a round does not end");
        let behind = error(Task::Changes).or(error(full_backup)).or(slow);
        let warnings = [
            behind.map(|why| format!("the archive is falling behind: {why}; next: check the store of --archive")),
            error(audit)
                .filter(|_| behind.is_none())
                .map(|why| format!("the archive cannot be checked: {why}; next: let the nodes list it")),
            error(expiry).or(error(sweep)).filter(|_| behind.is_none()).map(|why| {
                format!("expired backups stay in the archive, with any erased data: {why}; next: let the nodes delete there")
            }),
            loss.map(|(what, _)| {
                format!("{what}, and a new full backup replaces it; next: `archive verify`, and find out what deletes objects")
            }),
        ];
        Some(ArchiveStatus {
            lag: lag(Task::Changes),
            full_backup_overdue: lag(full_backup),
            // Nothing expires without an audit.
            expiry_overdue: lag(expiry).max(lag(sweep)).max(lag(audit)),
            has_lost_objects: loss.is_some(),
            failures: service.failures.load(Relaxed),
            written_bytes: service.written_bytes.load(Relaxed),
            warnings: warnings.into_iter().flatten().collect(),
        })
    }
}

impl ArchiveService {
    pub(super) fn begin(&self, database: &DatabaseState, task: Task) {
        self.update(database, |job| {
            job.due.entry(task).or_insert(Attempts { since: Instant::now(), error: None });
        });
    }

    /// Logs only the first failure of a task, and the success after it.
    pub(super) fn end(&self, database: &DatabaseState, task: Task, written: Result<u64, ClusterError>) {
        let name = &database.name;
        let done = match task {
            Task::Changes | Task::Upkeep(Chore::FullBackup) => "archived",
            Task::Upkeep(Chore::Audit) => "checked in the archive",
            Task::Upkeep(Chore::Expiry | Chore::Sweep) => "expired from the archive",
        };
        self.update(database, |job| match written {
            Ok(bytes) => {
                self.written_bytes.fetch_add(bytes, Relaxed);
                if job.due.remove(&task).is_some_and(|attempts| attempts.error.is_some()) {
                    tracing::info!("{name} is {done} again");
                }
            }
            Err(error) => {
                self.failures.fetch_add(1, Relaxed);
                if job.due.get_mut(&task).is_some_and(|due| due.error.replace(error.what()).is_none()) {
                    tracing::warn!("{name} cannot be {done} now: {}", error.what());
                }
            }
        });
    }

    /// Ends a task that has become needless.
    pub(super) fn cancel(&self, database: &DatabaseState, task: Task) {
        self.update(database, |job| _ = job.due.remove(&task));
    }

    pub(super) fn update(&self, database: &DatabaseState, change: impl FnOnce(&mut JobProgress)) {
        change(self.state().jobs.entry(database.id).or_default());
    }

    pub(super) fn report_loss(&self, database: &DatabaseState, loss: &ClusterError) {
        tracing::warn!("{}, so {} gets a new full backup", loss.what(), database.name);
        self.state().loss = Some((loss.what(), Instant::now()));
    }
}
