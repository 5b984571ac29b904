//! Liveness and readiness. One loop runs the checks, and the HTTP probes and gRPC health report its last result.
//!
//! Liveness never depends on other nodes: restarting this one would not bring them back.
//! Readiness does not depend on single partitions: one without a leader would take all nodes out of service, and no other node
//! could do better.

use std::{
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use kotoba_consensus::raft::{GroupId, ReadMode};
use kotoba_node::handle::{ReadUntil, status::GroupStatus};
use kotoba_placement::{GroupIdExt as _, PartitionId, PeerIdExt as _, database::LayoutId, health::Sickness};
use kotoba_rpc::error::ErrorCode;
use kotoba_runtime::MutexExt as _;
use tokio::time::{Instant, timeout};
use tonic::service::RoutesBuilder;
use tonic_health::{ServingStatus, server::HealthReporter};

use super::{
    Services, Serving,
    status::{LEADER_TIMEOUT, leaderless_groups},
};

/// The pause between two checks of a node that is ready, and of one that is not.
const READY_INTERVAL: Duration = Duration::from_secs(2);
const UNREADY_INTERVAL: Duration = Duration::from_millis(100);
/// How long the driver may take to answer. It never waits for a disk or the network.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node that has joined waits for all partitions to have leaders, before it becomes ready without some.
const ELECTIONS_TIMEOUT: Duration = Duration::from_secs(10);
/// The gRPC health service names for readiness and liveness.
const READINESS: [&str; 3] = ["", "kotoba.cluster.v1.ClusterService", "readiness"];
const LIVENESS: &str = "liveness";

/// A node's probe state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Starting,
    Ready,
    /// Clients are better served elsewhere, for this reason.
    Unready(&'static str),
    /// Only a restart helps.
    Stuck,
    Stopping,
}

/// A node's condition. Clones share it.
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
        self.condition.locked().clone()
    }

    /// Keeps the condition up to date, for ever.
    pub(crate) async fn watch(self, services: Services) {
        let (mut first_contact, mut was_ready) = (None, false);
        let mut verdicts = services.joined().await.router.handle.shared.health.subscribe();
        loop {
            let current = services.current();
            let mut checks = Checks { serving: current.joined().await, first_contact, was_ready };
            let condition = checks.condition(&self.condition()).await;
            (first_contact, was_ready) = (checks.first_contact, checks.was_ready);
            let is_ready = condition == Condition::Ready;
            self.set_condition(condition).await;
            // A new verdict ends the pause.
            let _ =
                timeout(if is_ready { READY_INTERVAL } else { UNREADY_INTERVAL }, verdicts.changed()).await;
        }
    }

    /// Sets the condition. Watchers are notified only of changes.
    pub(crate) async fn set_condition(&self, condition: Condition) {
        let (is_ready, is_live) = (condition == Condition::Ready, condition != Condition::Stuck);
        let before = std::mem::replace(&mut *self.condition.locked(), condition);
        if is_ready != (before == Condition::Ready) {
            self.report_readiness(is_ready).await;
        }
        if is_live != (before != Condition::Stuck) {
            self.reporter.set_service_status(LIVENESS, status(is_live)).await;
        }
    }

    /// Ends the watchers' streams, which would delay a shutdown.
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

/// The state of the periodic checks.
struct Checks<'a> {
    serving: &'a Serving,
    /// When the meta group's leader first answered.
    first_contact: Option<Instant>,
    was_ready: bool,
}

impl Checks<'_> {
    async fn condition(&mut self, before: &Condition) -> Condition {
        let Ok(Ok(groups)) = timeout(DRIVER_TIMEOUT, self.serving.router.handle.status()).await else {
            return Condition::Stuck;
        };
        // This fault means that one of the node's threads has died.
        let fault = self.serving.router.routing.fault(GroupId::META);
        if fault.is_some_and(|fault| fault.code() == ErrorCode::Internal) {
            return Condition::Stuck;
        }
        let unready_reason = self.unready_reason(&groups, before).await;
        self.was_ready |= unready_reason.is_none();
        unready_reason.map_or(Condition::Ready, Condition::Unready)
    }

    /// Why the node is not ready. The text is public, so it names no file and no data.
    async fn unready_reason(&mut self, groups: &[GroupStatus], before: &Condition) -> Option<&'static str> {
        let router = &self.serving.router;
        if router.handle.shared.disk_full.load(Relaxed) {
            return Some("its disk is full");
        }
        let sickness = router.handle.shared.health.borrow().sick.get(&router.handle.shared.peer).copied();
        if let Some(cause) = sickness.filter(|cause| *cause != Sickness::Isolated) {
            return Some(cause.description());
        }
        if router.barriers.confirm(GroupId::META, LEADER_TIMEOUT).await.is_err() {
            return Some("it waits for a leader of the meta group");
        }
        if let Some(cause) = sickness {
            return Some(cause.description());
        }
        if !router.handle.shared.is_migrated() {
            return Some("it waits for all members, to raise the feature level");
        }
        if self.serving.users.awaits_first() {
            return Some("it waits for the first admin");
        }
        if !self.was_ready && self.serving.defers_to_warm_nodes() {
            return Some("it warms up");
        }
        if *before == Condition::Ready && groups.iter().all(|group| group.fault.is_none()) {
            return None;
        }
        let is_early = self.first_contact.get_or_insert_with(Instant::now).elapsed() < ELECTIONS_TIMEOUT;
        let leaderless = leaderless_groups(self.serving).await;
        if is_early && !self.was_ready && !leaderless.is_empty() {
            return Some("it waits for leaders of partitions");
        }
        let led = groups.iter().filter(|status| leaderless.binary_search(&status.group).is_err());
        if led.clone().any(|status| status.fault.is_some()) {
            return Some("it has replicas that are out of service");
        }
        // A rolling restart must not take the next node before this one can stand in for it.
        let caught_up = join_all(led.map(|status| self.catch_up(status.group))).await;
        (caught_up.contains(&false) || self.lags_in_databases().await)
            .then_some("its replicas are catching up")
    }

    /// Whether a replica of a non-default database lags behind its leader. Groups without a leader are ignored.
    async fn lags_in_databases(&self) -> bool {
        let handle = &self.serving.router.handle;
        let lags = |group: GroupId| async move {
            let own = handle.of_layout(LayoutId::of(group))?;
            let index =
                timeout(LEADER_TIMEOUT, own.read(group.local(), ReadMode::Index, ReadUntil::Confirmed))
                    .await
                    .ok()?
                    .ok()?;
            timeout(LEADER_TIMEOUT, own.wait_applied(group.local(), index)).await.err()
        };
        let (meta, peer) = (handle.shared.meta(), handle.shared.peer);
        let held = meta.map.database_groups().iter().filter(|group| {
            !peer.is_witness_of(group.group)
                && group.replica_at(peer).is_some_and(|replica| !group.changing.contains(&replica))
        });
        join_all(Vec::from_iter(held.map(|group| lags(group.group)))).await.iter().any(Option::is_some)
    }

    /// Waits until the local replica has applied the current commit index. Returns false on a timeout.
    async fn catch_up(&self, group: GroupId) -> bool {
        let router = &self.serving.router;
        let (meta, own) = (router.routing.meta(), router.handle.shared.peer);
        let is_arriving = meta.map.group(group).is_some_and(|group| {
            group.replica_at(own).is_some_and(|replica| group.changing.contains(&replica))
        });
        match PartitionId::of_group(group).filter(|_| router.routing.is_here(group)) {
            // A replica that is moving here does not make a node unready once it has been ready.
            _ if is_arriving => self.was_ready,
            Some(partition) => router.barriers.fresh(partition, ReadMode::Index).await.is_ok(),
            None => true,
        }
    }
}
