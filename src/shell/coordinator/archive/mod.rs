//! Runs the [`Archiver`](kotoba_archive::Archiver) of each database whose control group this node leads.
//!
//! | module | role |
//! |---|---|
//! | `job` | the rounds and the upkeep of one database |
//! | `flush` | the last round before a stop or a purge |
//! | `source` | what an archiver reads of a database |
//! | `status` | lags, errors and losses |

mod flush;
mod job;
mod source;
mod status;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_archive::{Folder, Store};
use kotoba_placement::database::DatabaseId;
use kotoba_runtime::MutexExt as _;
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

pub use self::status::ArchiveStatus;
use self::{
    flush::Flush,
    job::{Job, is_archived_here},
    status::{JobProgress, Task},
};
use crate::{
    Databases,
    manager::{TransactionManager, unless_stopped},
};

const TICK: Duration = Duration::from_secs(1);
/// A non-default database that issues no timestamp for this long is read only rarely, so that it can hibernate.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// Intervals for which a late archiver holds the horizon back. An unreachable store must not fill the disks.
const HOLD_INTERVALS: u32 = 20;

#[derive(Clone, Debug)]
pub struct ArchiveConfig {
    pub store: Arc<dyn Store>,
    /// The intervals between change segments, and between full backups.
    pub interval: Duration,
    pub full_interval: Duration,
    /// How far back restores must reach. `None`: nothing expires.
    pub keep: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct ArchiveService {
    config: ArchiveConfig,
    state: Mutex<State>,
    /// A node takes one full backup at a time.
    full_backup_turn: tokio::sync::Mutex<()>,
    failures: AtomicU64,
    written_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    jobs: BTreeMap<DatabaseId, JobProgress>,
    /// Each database's append epoch on this node, and when that last changed.
    appends: BTreeMap<DatabaseId, (u64, Instant)>,
    /// The flushes of dropped databases that are in progress.
    flushes: BTreeMap<DatabaseId, Flush>,
    /// The last loss of an object, and when it was found.
    loss: Option<(String, Instant)>,
}

impl Databases {
    pub fn start_archive(self: &Arc<Self>, config: ArchiveConfig) {
        let (state, full_backup_turn, failures, written_bytes) = Default::default();
        let service = self.archive.get_or_init(|| {
            Arc::new(ArchiveService { config, state, full_backup_turn, failures, written_bytes })
        });
        let (databases, service) = (Arc::clone(self), Arc::clone(service));
        kotoba_runtime::spawn(async move {
            if databases.default.router.handle.migrated().await {
                unless_stopped(&databases.default, service.supervise(&databases)).await;
            }
        });
    }

    /// The managers of all databases that have something to archive. Dropped ones do until they are purged.
    fn archived(self: &Arc<Self>) -> Vec<Arc<TransactionManager>> {
        let directory = self.default.router.handle.shared.directory();
        let complete = directory.all().filter(|(_, database)| !database.is_incomplete());
        complete.filter_map(|(id, _)| self.get(id.home())).collect()
    }
}

impl ArchiveService {
    /// The timestamp that a database's horizon should not pass. Safety does not depend on it.
    pub(crate) fn hold(&self, database: DatabaseId) -> Option<Timestamp> {
        let state = self.state();
        let Some(job) = state.jobs.get(&database) else { return Some(Timestamp::ZERO) };
        let is_timely = job.lag(Task::Changes) < self.config.interval * bound!(HOLD_INTERVALS, 2);
        is_timely.then_some(job.changes_hold).into_iter().chain(job.full_backup_hold).min()
    }

    async fn supervise(self: &Arc<Self>, databases: &Arc<Databases>) {
        loop {
            let homes = databases.archived();
            self.note_appends(&homes);
            for home in homes.into_iter().filter(is_archived_here) {
                self.state().jobs.entry(home.database().id).or_insert_with(|| {
                    kotoba_runtime::spawn(Job { service: Arc::clone(self), home }.run());
                    JobProgress::default()
                });
            }
            sleep(TICK.min(self.config.interval)).await;
        }
    }

    fn note_appends(&self, homes: &[Arc<TransactionManager>]) {
        let (appends, now) = (&mut self.state().appends, Instant::now());
        let current = homes.iter().map(|home| {
            let (id, epoch) = (home.database().id, home.database().append_epoch.load(Relaxed));
            (id, appends.get(&id).copied().filter(|(known, _)| *known == epoch).unwrap_or((epoch, now)))
        });
        *appends = current.collect();
    }

    fn folder(&self, home: &TransactionManager) -> Folder {
        let cluster = home.router.handle.shared.meta().cluster_id.to_string();
        Folder::new(Arc::clone(&self.config.store), &cluster, home.database().id)
            .with_offload(|work| Box::pin(kotoba_node::reads::remote::blocking(|| Ok(work()))))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }
}
