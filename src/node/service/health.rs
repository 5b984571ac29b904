//! Whether a node is live and ready. One loop finds out; the probes and gRPC health tell what it found last.
//!
//! Liveness never depends on other nodes: restarting this one would not bring them back.

use std::{
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::service::RoutesBuilder;
use tonic_health::{ServingStatus, server::HealthReporter};

use super::{Services, Serving, status::groups_without_leader};
use crate::{node::handle::status::GroupStatus, placement::PartitionId, raft::ReadMode};

/// The pause between two checks of a node that is ready, and of one that is not.
const READY_INTERVAL: Duration = Duration::from_secs(2);
const UNREADY_INTERVAL: Duration = Duration::from_millis(100);
/// How long the driver may take to answer. It never waits for a disk or the network.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The names under which gRPC health tells readiness, and liveness.
const READINESS: [&str; 3] = ["", "kotoba.cluster.v1.ClusterService", "readiness"];
const LIVENESS: &str = "liveness";

/// What a node is fit for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Starting,
    Ready,
    /// Clients are better served elsewhere, for this reason.
    Unready(String),
    /// Only a restart helps.
    Stuck,
    Stopping,
}

/// A node's condition. Clones are the same one.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    condition: Arc<Mutex<Condition>>,
    reporter: HealthReporter,
}

impl Health {
    /// Adds gRPC health to the routes of a node that starts.
    pub(crate) async fn add_to(routes: &mut RoutesBuilder) -> Self {
        let (reporter, service) = tonic_health::server::health_reporter();
        routes.add_service(service);
        let health = Self { condition: Arc::new(Mutex::new(Condition::Starting)), reporter };
        health.report_readiness(false).await;
        health.reporter.set_service_status(LIVENESS, ServingStatus::Serving).await;
        health
    }

    pub(super) fn condition(&self) -> Condition {
        self.condition.lock().expect("no holder of this lock panics").clone()
    }

    /// Keeps the condition up to date, for ever.
    pub(crate) async fn watch(self, services: Services) {
        let (serving, mut was_ready) = (services.opened().await, false);
        loop {
            let condition = match timeout(DRIVER_TIMEOUT, serving.coordinator.handle.status()).await {
                Ok(Ok(groups)) => match hindrance(serving, &groups).await {
                    Some(why) => Condition::Unready(why),
                    // A rolling restart must not take the next node before this one can stand in for it.
                    None if was_ready || catch_up(serving, &groups).await => Condition::Ready,
                    None => Condition::Unready("its replicas are catching up".into()),
                },
                Ok(Err(_)) | Err(_) => Condition::Stuck,
            };
            let is_ready = condition == Condition::Ready;
            was_ready |= is_ready;
            self.tell(condition).await;
            sleep(if is_ready { READY_INTERVAL } else { UNREADY_INTERVAL }).await;
        }
    }

    /// What is said from now on. Those who watch hear only of changes.
    pub(crate) async fn tell(&self, condition: Condition) {
        let (is_ready, is_live) = (condition == Condition::Ready, condition != Condition::Stuck);
        let before =
            std::mem::replace(&mut *self.condition.lock().expect("no holder of this lock panics"), condition);
        if is_ready != (before == Condition::Ready) {
            self.report_readiness(is_ready).await;
        }
        if is_live != (before != Condition::Stuck) {
            self.reporter.set_service_status(LIVENESS, status(is_live)).await;
        }
    }

    /// Ends the streams of those who watch: a node that stops waits for its clients.
    pub(crate) async fn end(&mut self) {
        for service in READINESS.into_iter().chain([LIVENESS]) {
            self.reporter.clear_service_status(service).await;
        }
    }

    async fn report_readiness(&self, is_ready: bool) {
        for service in READINESS {
            self.reporter.set_service_status(service, status(is_ready)).await;
        }
    }
}

fn status(holds: bool) -> ServingStatus {
    if holds { ServingStatus::Serving } else { ServingStatus::NotServing }
}

/// Why some request would fail here. Everybody may read it, so it names no file and no data.
async fn hindrance(serving: &Serving, groups: &[GroupStatus]) -> Option<String> {
    if serving.coordinator.handle.shared.disk_full.load(Relaxed) {
        return Some("its disk is full".into());
    }
    if groups.iter().any(|group| group.fault.is_some()) {
        return Some("it has replicas that are out of service".into());
    }
    let missing = groups_without_leader(serving).await;
    (!missing.is_empty()).then(|| format!("it waits for {}", missing.join(" and ")))
}

/// Waits until the partitions here have applied what is committed now. False where that takes too long.
async fn catch_up(Serving { coordinator, .. }: &Serving, groups: &[GroupStatus]) -> bool {
    let here = groups.iter().map(|status| status.group).filter(|group| coordinator.routing.is_here(*group));
    let reads = here
        .filter_map(PartitionId::of_group)
        .map(|partition| coordinator.barriers.fresh(partition, ReadMode::Index));
    join_all(reads).await.iter().all(Result::is_ok)
}
