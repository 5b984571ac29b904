//! Follows the directory, resumes jobs whose coordinator has died, and hibernates unused databases.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join;
use kotoba_consensus::{
    placement::database::{DatabaseId, Directory},
    raft::GroupId,
};
use kotoba_runtime::clock;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use super::Databases;
use crate::{history::retention::unless_stopped, supervision::activity::Abort};

const TICK: Duration = Duration::from_secs(2);
/// A database hibernates after so many ticks without a use, or up to twice as many.
const IDLE_TICKS: u32 = 15;
/// How often one with a retention period wakes to collect its history.
const RETENTION_TICKS: u32 = 1800;

pub(super) async fn run(databases: Weak<Databases>, mut directory: watch::Receiver<Arc<Directory>>) {
    if directory.wait_for(|directory| directory.version() > 0).await.is_ok() {
        Box::pin(join(follow(&databases, directory), run_timers(&databases))).await;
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
    let mut jobs = BTreeMap::new();
    for tick in 1.. {
        sleep(TICK).await;
        let databases = databases.upgrade()?;
        databases.resume_jobs(&mut jobs);
        if tick % bound!(IDLE_TICKS) == 0 {
            databases.hibernate(tick % RETENTION_TICKS == 0);
        }
    }
    None
}

impl Databases {
    /// Every database has a manager here, because its leaders need one even while no client does.
    fn adopt(self: &Arc<Self>, directory: &Directory) {
        let purged = Vec::from_iter(self.others().extract_if(.., |id, _| directory.is_purged(*id)));
        purged.iter().for_each(|(_, manager)| manager.projection.release());
        directory.iter().for_each(|(id, _)| drop(self.get(id)));
        for (_, activity) in
            self.resources.registry.all().filter(|(_, activity)| !activity.database().is_open())
        {
            activity.terminate(Abort::Dropped);
        }
    }

    /// The meta group's leader takes up each job that it sees at two ticks in a row.
    fn resume_jobs(self: &Arc<Self>, jobs: &mut BTreeMap<DatabaseId, Option<JoinHandle<()>>>) {
        let (directory, now, mut before) =
            (self.directory(), clock::time_of_day().as_secs(), std::mem::take(jobs));
        if !self.default.router.routing.leads(GroupId::META) || mutant!(M442) {
            return;
        }
        for id in directory.iter().map(|(id, _)| id).filter(|id| directory.next_step(*id, now).is_some()) {
            let databases = Arc::clone(self);
            let job = async move {
                if let Some(Err(error)) = unless_stopped(&databases.default, databases.finish(id)).await {
                    kotoba_runtime::warn!("database {id} is still starting or stopping: {}", error.what());
                }
            };
            let seen = before.remove(&id);
            jobs.insert(
                id,
                seen.map(|task| {
                    task.filter(|task| !task.is_finished()).unwrap_or_else(|| kotoba_runtime::spawn(job))
                }),
            );
        }
    }

    fn hibernate(&self, collects: bool) {
        self.resources.registry.all().for_each(|(_, activity)| activity.database().touch());
        for manager in self.others().values() {
            if collects && manager.retention().is_ok_and(|retention| retention.period.is_some()) {
                manager.database().touch();
            }
            manager.database().hibernate_if_unused();
        }
    }
}
