//! Follows the directory, resumes jobs whose coordinator has died, begins automatic repartitionings, and hibernates unused databases.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join4;
use kotoba_consensus::raft::GroupId;
use kotoba_jobs::{Node as _, Splitter};
use kotoba_placement::database::Directory;
use kotoba_runtime::MutexExt as _;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::Databases;
use crate::{manager::unless_stopped, supervision::activity::Abort};

const TICK: Duration = Duration::from_secs(2);
/// A database hibernates after this many ticks without use, or up to twice as many.
const IDLE_TICKS: u32 = 15;
/// How often a database with a retention period wakes to collect its history.
const RETENTION_TICKS: u32 = 1800;
/// How often the cluster's uptime is recorded while a dropped database waits. A restart prolongs the wait by at most this.
const UPTIME_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) async fn run(databases: Weak<Databases>, mut directory: watch::Receiver<Arc<Directory>>) {
    if directory.wait_for(|directory| directory.version() > 0).await.is_ok() {
        Box::pin(join4(
            follow(&databases, directory),
            run_timers(&databases),
            split(&databases),
            super::quota::run(&databases),
        ))
        .await;
    }
}

async fn follow(databases: &Weak<Databases>, mut changes: watch::Receiver<Arc<Directory>>) -> Option<()> {
    loop {
        let directory = Arc::clone(&changes.borrow_and_update());
        databases.upgrade()?.adopt(&directory);
        changes.changed().await.ok()?;
    }
}

async fn run_timers(databases: &Weak<Databases>) -> Option<()> {
    let mut refreshed = Instant::now();
    for tick in 1.. {
        sleep(TICK).await;
        let databases = databases.upgrade()?;
        if databases.time_to_next_purge().is_some_and(|left| refreshed.elapsed() >= left.min(UPTIME_INTERVAL))
        {
            refreshed = Instant::now();
            // After a failure the databases are kept longer.
            _ = unless_stopped(&databases.default, databases.refresh_uptime()).await?;
        }
        databases.resume_jobs(true);
        if tick % bound!(IDLE_TICKS) == 0 {
            databases.hibernate(tick % RETENTION_TICKS == 0);
        }
    }
    None
}

async fn split(databases: &Weak<Databases>) -> Option<()> {
    let mut splitter = Splitter::default();
    loop {
        sleep(TICK).await;
        let databases = databases.upgrade()?;
        unless_stopped(&databases.default, splitter.tick(&*databases)).await?;
    }
}

impl Databases {
    /// Every layout has a manager here, because its leaders need one even while no client does.
    fn adopt(self: &Arc<Self>, directory: &Directory) {
        let (mut deleted, shared) = (vec![Arc::clone(&self.default)], &self.default.router.handle.shared);
        self.others().retain(|id, manager| {
            deleted.extend(directory.is_deleted(*id).then(|| Arc::clone(manager)));
            shared.layout(*id).is_some()
        });
        deleted
            .iter()
            .filter(|manager| directory.is_deleted(manager.layout().id))
            .for_each(|manager| manager.projection.release());
        directory.layouts().for_each(|(id, _)| drop(self.get(id)));
        self.resume_jobs(false);
        for (_, activity) in
            self.resources.registry.all().filter(|(_, activity)| !activity.database().is_open())
        {
            activity.terminate(Abort::Dropped);
        }
    }

    /// As of the last known uptime. `None` unless this node leads the meta group.
    fn time_to_next_purge(&self) -> Option<Duration> {
        let uptime = self.now().uptime.filter(|_| self.default.router.routing.leads(GroupId::META))?;
        let first = self.directory().iter().filter_map(|(_, database)| database.lineage.expires).min()?;
        Some(Duration::from_micros(first.saturating_sub(uptime)))
    }

    fn resume_jobs(self: &Arc<Self>, is_tick: bool) {
        self.schedule.locked().resume(&**self, is_tick, JoinHandle::is_finished, |id| {
            let databases = Arc::clone(self);
            kotoba_runtime::spawn(async move {
                _ = unless_stopped(&databases.default, databases.jobs().resume(id)).await;
            })
        });
    }

    fn hibernate(&self, collects: bool) {
        self.resources.registry.all().for_each(|(_, activity)| activity.database().touch());
        for manager in self.others().values().filter(|manager| manager.layout().is_home()) {
            if collects && manager.retention().is_ok_and(|retention| retention.period.is_some()) {
                manager.database().touch();
            }
            manager.database().hibernate_if_unused();
        }
    }
}
