//! Archives one database while this node leads its control group: a round at each interval, and the maintenance that [`Upkeep`] schedules.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use futures_util::future::join;
use kotoba_archive::{Archiver, Base, Catalog, Chore, Cutoff, IDLE_INTERVAL, Situation, Sweeper, Upkeep};
use kotoba_consensus::raft::GroupId;
use kotoba_node::handle::database::Phase;
use kotoba_placement::database::DatabaseStatus;
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::clock;
use tokio::time::{Instant, sleep};

use super::{ArchiveService, IDLE_AFTER, TICK, source::source_of, status::Task};
use crate::manager::{TransactionManager, unless_stopped};

pub(super) fn is_archived_here(home: &Arc<TransactionManager>) -> bool {
    home.database().phase() != Phase::Purged && home.current().router.routing.leads(GroupId::META)
}

pub(super) struct Job {
    pub(super) service: Arc<ArchiveService>,
    pub(super) home: Arc<TransactionManager>,
}

impl Job {
    pub(super) async fn run(self) {
        let deposed = async {
            while is_archived_here(&self.home) {
                sleep(TICK).await;
            }
        };
        let archiving = async {
            let archiver = self.resume().await;
            join(self.archive_changes(&archiver), self.run_upkeep(&archiver)).await
        };
        tokio::select! {
            biased;
            () = deposed => {}
            () = self.home.database().until(|phase| phase == Phase::Purged) => {}
            _ = unless_stopped(&self.home, archiving) => {}
        }
        self.service.state().jobs.remove(&self.home.database().id);
    }

    async fn resume(&self) -> Archiver {
        let (service, database) = (&self.service, self.home.database());
        service.begin(database, Task::Changes);
        loop {
            match Archiver::resume(service.folder(&self.home), database.name.to_string()).await {
                Ok(archiver) => return archiver,
                Err(error) => service.end(database, Task::Changes, Err(error)),
            }
            sleep(service.config.interval).await;
        }
    }

    async fn archive_changes(&self, archiver: &Archiver) {
        let (service, database) = (&self.service, self.home.database());
        let (mut seen, mut used, mut read) = (None, Instant::now(), Instant::now());
        loop {
            // A drop and an erasure count as uses, so that a dropped database is archived to its end.
            let requests = self.home.timestamps.requests.load(Relaxed);
            let current = Some((requests, self.status(), database.registers().version()));
            if std::mem::replace(&mut seen, current) != current {
                used = Instant::now();
            }
            if database.id.is_default() || read < used + IDLE_AFTER || read.elapsed() >= IDLE_INTERVAL {
                read = Instant::now();
                service.begin(database, Task::Changes);
                let was_open = database.is_open();
                let written =
                    Box::pin(async { archiver.archive_changes(&source_of(&self.home).await?).await }).await;
                if !matches!(written, Ok(0)) {
                    used = Instant::now();
                }
                service.update(database, |job| job.changes_hold = archiver.oldest_needed());
                // A drop interrupts a round, and the next one reads the sealed partitions.
                if written.is_ok() || was_open == database.is_open() {
                    service.end(database, Task::Changes, written);
                }
            }
            sleep(service.config.interval).await;
        }
    }

    async fn run_upkeep(&self, archiver: &Archiver) {
        let (service, database, origin) = (&self.service, self.home.database(), Instant::now());
        let mut upkeep = Upkeep::new(service.config.interval);
        let mut sweeper = Sweeper::new(archiver.folder.clone());
        loop {
            let (began, situation) = (origin.elapsed(), self.situation(archiver));
            if situation.base == Base::Recent {
                // An audit may have found the full backup of another archiver.
                service.cancel(database, Task::Upkeep(Chore::FullBackup));
            }
            let Some(chore) = upkeep.next(began, situation) else {
                sleep(service.config.interval).await;
                continue;
            };
            service.begin(database, Task::Upkeep(chore));
            let written = match chore {
                Chore::Audit => Box::pin(self.audit(archiver)).await.map(|()| 0),
                Chore::FullBackup => Box::pin(self.take_full_backup(archiver)).await,
                Chore::Expiry => Box::pin(self.expire(archiver)).await.map(|()| 0),
                Chore::Sweep => Box::pin(self.sweep(&mut sweeper)).await.map(|()| 0),
            };
            match written {
                Ok(_) => upkeep.on_success(chore, situation, began..origin.elapsed()),
                Err(_) => upkeep.on_failure(chore, began..origin.elapsed()),
            }
            service.end(database, Task::Upkeep(chore), written);
        }
    }

    fn situation(&self, archiver: &Archiver) -> Situation {
        let version = self.home.router.handle.shared.directory().version();
        Situation {
            through: archiver.through(),
            base: archiver.base(clock::time_of_day(), self.service.config.full_interval),
            directory: (self.home.database().id.is_default() && version > 0).then_some(version),
        }
    }

    fn status(&self) -> Option<DatabaseStatus> {
        self.home
            .router
            .handle
            .shared
            .directory()
            .get(self.home.database().id)
            .map(|database| database.status)
    }

    async fn audit(&self, archiver: &Archiver) -> Result<(), ClusterError> {
        if let Some(loss) = archiver.audit().await? {
            self.service.report_loss(self.home.database(), &loss);
        }
        Ok(())
    }

    async fn take_full_backup(&self, archiver: &Archiver) -> Result<u64, ClusterError> {
        let (service, database) = (&self.service, self.home.database());
        let (_guard, began) = (service.full_backup_turn.lock().await, Instant::now());
        service.update(database, |job| job.full_backup_hold = Some(self.home.router.known().stride_start()));
        let written = async { archiver.take_full_backup(&source_of(&self.home).await?).await }.await;
        service.update(database, |job| job.full_backup_hold = None);
        written.inspect(|bytes| {
            let name = &database.name;
            tracing::info!("a full backup of {name} is archived: {bytes} bytes in {:.1?}", began.elapsed());
        })
    }

    async fn expire(&self, archiver: &Archiver) -> Result<(), ClusterError> {
        let Some(cutoff) = self.cutoff() else { return Ok(()) };
        Catalog::read(archiver.folder.clone()).await?.expiry(cutoff).run(&|| ()).await
    }

    async fn sweep(&self, sweeper: &mut Sweeper) -> Result<(), ClusterError> {
        let (directory, source) = (self.home.router.handle.shared.directory(), source_of(&self.home).await?);
        sweeper.sweep(&source, &|id| directory.is_purged(id), self.cutoff()).await
    }

    /// `None`: nothing expires.
    fn cutoff(&self) -> Option<Cutoff> {
        let (database, now) = (self.home.database(), clock::time_of_day().as_secs());
        Some(Cutoff::new(self.service.config.keep?, database.known(), &database.anchors(), now))
    }
}
