//! Runs the [`Archiver`] of each database whose control group this node leads.

mod source;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join;
use kotoba_archive::{Archiver, Catalog, Folder, IDLE_INTERVAL, Store};
use kotoba_consensus::{placement::database::DatabaseId, raft::GroupId};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep};

use self::source::LayoutSource;
use crate::{Databases, TransactionManager, history::retention::unless_stopped};

const TICK: Duration = Duration::from_secs(1);
/// A further database that issues no timestamp for so long is read only rarely, so that it can hibernate.
const IDLE_AFTER: Duration = Duration::from_secs(30);
/// Intervals for which a late archiver holds the horizon back. An unreachable store must not fill the disks.
const HOLD_INTERVALS: u32 = 20;
const FULL_RETRY_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Debug)]
pub struct ArchiveConfig {
    pub store: Arc<dyn Store>,
    /// Between two segments of changes, and between two full backups.
    pub interval: Duration,
    pub full_interval: Duration,
    /// How far back restores must reach. `None`: nothing expires.
    pub keep: Option<Duration>,
}

/// The state of a node's archivers.
#[derive(Debug, Default)]
pub struct ArchiveStatus {
    /// For how long changes, and a full backup, have been due.
    pub lag: Duration,
    pub full_backup_overdue: Duration,
    pub failures: u64,
    pub written_bytes: u64,
    pub error: Option<String>,
}

#[derive(Debug)]
pub(crate) struct ArchiveService {
    config: ArchiveConfig,
    /// The tasks of each database, by [`Task`].
    jobs: Mutex<BTreeMap<DatabaseId, [Progress; 2]>>,
    /// A node takes one full backup at a time.
    full_backup_turn: tokio::sync::Mutex<()>,
    failures: AtomicU64,
    written_bytes: AtomicU64,
}

#[derive(Clone, Copy)]
enum Task {
    Changes,
    FullBackup,
}

#[derive(Debug, Default)]
struct Progress {
    due_since: Option<Instant>,
    /// The horizon should stay below it.
    hold: Option<Timestamp>,
    error: Option<String>,
}

impl Progress {
    fn lag(&self) -> Duration {
        self.due_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl Databases {
    pub fn start_archive(self: &Arc<Self>, config: ArchiveConfig) {
        let (jobs, full_backup_turn, failures, written_bytes) = Default::default();
        let service = self.archive.get_or_init(|| {
            Arc::new(ArchiveService { config, jobs, full_backup_turn, failures, written_bytes })
        });
        let (databases, service) = (Arc::clone(self), Arc::clone(service));
        kotoba_runtime::spawn(async move {
            unless_stopped(&databases.default, service.supervise(&databases)).await
        });
    }

    /// `None`: this node has no archive.
    pub fn archive_status(&self) -> Option<ArchiveStatus> {
        let service = self.archive.get()?;
        let jobs = service.jobs();
        let lag = |task: Task| jobs.values().map(|job| job[task as usize].lag()).max().unwrap_or_default();
        Some(ArchiveStatus {
            lag: lag(Task::Changes),
            full_backup_overdue: lag(Task::FullBackup),
            failures: service.failures.load(Relaxed),
            written_bytes: service.written_bytes.load(Relaxed),
            error: jobs.values().flatten().find_map(|progress| progress.error.clone()),
        })
    }
}

impl ArchiveService {
    /// The timestamp that a database's horizon should not pass. Safety does not depend on it.
    pub(crate) fn hold(&self, database: DatabaseId) -> Option<Timestamp> {
        let jobs = self.jobs();
        let Some([changes, full]) = jobs.get(&database) else { return Some(Timestamp::ZERO) };
        let is_timely = changes.lag() < self.config.interval * bound!(HOLD_INTERVALS, 2);
        is_timely.then(|| changes.hold.unwrap_or_default()).into_iter().chain(full.hold).min()
    }

    async fn supervise(self: &Arc<Self>, databases: &Arc<Databases>) {
        loop {
            let directory = databases.default.router.handle.shared.directory();
            for home in
                directory.all().filter_map(|(id, _)| databases.get(id.home())).filter(is_archived_here)
            {
                self.jobs().entry(home.database().id).or_insert_with(|| {
                    kotoba_runtime::spawn(Job { service: Arc::clone(self), home }.run());
                    Default::default()
                });
            }
            sleep(TICK.min(self.config.interval)).await;
        }
    }

    fn jobs(&self) -> MutexGuard<'_, BTreeMap<DatabaseId, [Progress; 2]>> {
        self.jobs.lock().expect("no holder of this lock panics")
    }
}

fn is_archived_here(home: &Arc<TransactionManager>) -> bool {
    home.database().is_open() && home.current().router.routing.leads(GroupId::META)
}

struct Job {
    service: Arc<ArchiveService>,
    home: Arc<TransactionManager>,
}

impl Job {
    async fn run(self) {
        let deposed = async {
            while is_archived_here(&self.home) {
                sleep(TICK).await;
            }
        };
        let archiving = async {
            let archiver = self.resume().await;
            join(self.archive_changes(&archiver), self.take_full_backups(&archiver)).await
        };
        tokio::select! {
            biased;
            () = deposed => {}
            _ = unless_stopped(&self.home, archiving) => {}
        }
        self.service.jobs().remove(&self.home.database().id);
    }

    async fn resume(&self) -> Archiver {
        let (config, database) = (&self.service.config, self.home.database());
        let folder = Folder::new(
            Arc::clone(&config.store),
            &self.home.router.handle.shared.meta().cluster_id.to_string(),
            database.id,
        );
        self.begin(Task::Changes);
        loop {
            match Archiver::resume(folder.clone(), database.name.to_string()).await {
                Ok(archiver) => return archiver,
                Err(error) => self.end(Task::Changes, Err(error)),
            }
            sleep(config.interval).await;
        }
    }

    async fn archive_changes(&self, archiver: &Archiver) {
        let (mut requests, mut used, mut read) = (0, Instant::now(), Instant::now());
        loop {
            if std::mem::replace(&mut requests, self.home.timestamps.requests.load(Relaxed)) != requests {
                used = Instant::now();
            }
            if self.home.database().id.is_default()
                || read < used + IDLE_AFTER
                || read.elapsed() >= IDLE_INTERVAL
            {
                read = Instant::now();
                self.begin(Task::Changes);
                let written =
                    Box::pin(archiver.archive_changes(&LayoutSource(self.home.serving().await))).await;
                if !matches!(written, Ok(0)) {
                    used = Instant::now();
                }
                self.update(Task::Changes, |progress| progress.hold = Some(archiver.oldest_needed()));
                self.end(Task::Changes, written);
            }
            sleep(self.service.config.interval).await;
        }
    }

    async fn take_full_backups(&self, archiver: &Archiver) {
        let config = &self.service.config;
        let mut pause = config.interval;
        loop {
            sleep(pause).await;
            if !archiver.is_full_backup_due(clock::time_of_day(), config.full_interval) {
                continue;
            }
            self.begin(Task::FullBackup);
            let _turn = self.service.full_backup_turn.lock().await;
            let (began, name) = (Instant::now(), &self.home.database().name);
            self.update(Task::FullBackup, |progress| {
                progress.hold = Some(self.home.router.known().stride_start());
            });
            let written = Box::pin(archiver.take_full_backup(&LayoutSource(self.home.serving().await))).await;
            self.update(Task::FullBackup, |progress| progress.hold = None);
            // A failed attempt leaves parts behind.
            pause = if written.is_ok() { config.interval } else { (2 * pause).min(FULL_RETRY_MAX) };
            if let Ok(bytes) = written {
                kotoba_runtime::info!(
                    "a full backup of {name} is archived: {bytes} bytes in {:.1?}",
                    began.elapsed()
                );
                if let Err(error) = Box::pin(self.expire(archiver)).await {
                    self.service.failures.fetch_add(1, Relaxed);
                    kotoba_runtime::warn!(
                        "old backups of {name} stay until after the next one: {}",
                        error.what()
                    );
                }
            }
            self.end(Task::FullBackup, written);
        }
    }

    async fn expire(&self, archiver: &Archiver) -> Result<(), ClusterError> {
        let Some(keep) = self.service.config.keep else { return Ok(()) };
        Catalog::read(archiver.folder.clone())
            .await?
            .expire(clock::time_of_day().saturating_sub(keep).as_secs(), &|| ())
            .await
    }

    fn begin(&self, task: Task) {
        self.update(task, |progress| _ = progress.due_since.get_or_insert_with(Instant::now));
    }

    fn end(&self, task: Task, written: Result<u64, ClusterError>) {
        let name = &self.home.database().name;
        self.update(task, |progress| match written {
            Ok(bytes) => {
                self.service.written_bytes.fetch_add(bytes, Relaxed);
                progress.due_since = None;
                if progress.error.take().is_some() {
                    kotoba_runtime::info!("{name} is archived again");
                }
            }
            Err(error) => {
                self.service.failures.fetch_add(1, Relaxed);
                if progress.error.replace(error.what()).is_none() {
                    kotoba_runtime::warn!("{name} cannot be archived now: {}", error.what());
                }
            }
        });
    }

    fn update(&self, task: Task, change: impl FnOnce(&mut Progress)) {
        change(&mut self.service.jobs().entry(self.home.database().id).or_default()[task as usize]);
    }
}
