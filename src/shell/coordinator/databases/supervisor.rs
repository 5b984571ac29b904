//! Follows the directory, resumes jobs whose coordinator has died, and hibernates unused databases.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join3;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::database::{DatabaseId, DatabaseStatus, Directory};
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
        Box::pin(join3(follow(&databases, directory), run_timers(&databases), super::quota::run(&databases)))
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

    /// The meta group's leader resumes a copy or a replacement at once, and any other job once it has seen it at two consecutive ticks.
    fn resume_jobs(self: &Arc<Self>, is_tick: bool) {
        let (directory, now) = (self.directory(), self.now());
        let mut jobs = self.jobs.locked();
        jobs.retain(|id, task| {
            task.as_ref().is_some_and(|task| !task.is_finished()) || directory.next_step(*id, now).is_some()
        });
        if !self.default.router.routing.leads(GroupId::META) || mutant!(DatabaseJobNotResumed) {
            return;
        }
        for (id, database) in directory.all().filter(|(id, _)| directory.next_step(*id, now).is_some()) {
            // The successor's job resumes a target that it has frozen.
            if database.status == DatabaseStatus::Switching
                && database.copy.is_none()
                && directory.successor(id).is_some()
            {
                continue;
            }
            let is_due = database.copy.is_some()
                || database.lineage.replacement.is_some()
                || is_tick && (jobs.contains_key(&id) || !database.retired.is_empty());
            if !is_due {
                jobs.extend(is_tick.then_some((id, None)));
            } else if jobs.entry(id).or_default().as_ref().is_none_or(JoinHandle::is_finished) {
                jobs.insert(id, Some(kotoba_runtime::spawn(Arc::clone(self).run_job(id))));
            }
        }
    }

    async fn run_job(self: Arc<Self>, id: DatabaseId) {
        if let Some(Err(error)) = unless_stopped(&self.default, self.finish(id, true)).await {
            tracing::warn!("the job of database {id} will be resumed: {}", error.what());
        }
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
