//! The state that all handles of one [`KotobaCluster`](super::KotobaCluster) share.

use std::{
    sync::{Mutex, MutexGuard, OnceLock, RwLock},
    time::Duration,
};

use kotoba_base::{InsertAll as _, limits::EVENTS_MAX};
use kotoba_graph::{Change, GraphOperation, Marks, single::Extras};
use kotoba_node::writes::{Session, Write};
use kotoba_placement::{PartitionId, manager::PartitionManager};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{
        Receipt,
        cluster::{ClusterEvent, NodeId, ReplicationHealth},
        config::{ClusterConfig, MembershipConfig, ReplicationConfig, Tuning},
    },
    wire::entities::{change_from_wire, receipt_from_wire},
};
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use tokio::{
    sync::{broadcast, mpsc, oneshot},
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{
    failures::FailureReports,
    members::{Members, Report},
};
use crate::service::{Services, Serving};

/// The maximum interval between checks of the members' liveness.
const OBSERVE_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// The node, while it runs, and what is known of its cluster.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) node_id: NodeId,
    pub(super) config: ClusterConfig,
    pub(super) membership: MembershipConfig,
    pub(super) replication: ReplicationConfig,
    pub(super) tuning: Tuning,
    pub(super) partitioning: PartitionManager,
    pub(super) failures: FailureReports,
    /// Set once the node is in its cluster. The node's own task measures the lag, so callers need no Tokio runtime.
    lag_requests: OnceLock<mpsc::UnboundedSender<oneshot::Sender<Duration>>>,
    members: Mutex<Members>,
    services: RwLock<Option<Services>>,
    /// `None` after the node has stopped, which closes the subscribers' channel.
    events: Mutex<Option<broadcast::Sender<ClusterEvent>>>,
}

impl Shared {
    pub(super) fn new(
        node_id: NodeId,
        config: ClusterConfig,
        membership: MembershipConfig,
        replication: ReplicationConfig,
        tuning: Tuning,
        partitioning: PartitionManager,
    ) -> Self {
        Self {
            node_id,
            config,
            membership,
            replication,
            tuning,
            partitioning,
            failures: FailureReports::default(),
            lag_requests: OnceLock::new(),
            members: Mutex::default(),
            services: RwLock::default(),
            events: Mutex::new(Some(broadcast::channel(EVENTS_MAX).0)),
        }
    }

    pub(super) fn run(&self, services: Services) {
        *self.services.write_locked() = Some(services);
    }

    pub(super) fn end(&self) {
        *self.services.write_locked() = None;
        *self.events.locked() = None;
    }

    /// The running node's services.
    ///
    /// # Errors
    /// If the node does not run.
    pub(super) fn services(&self) -> Result<Services, ClusterError> {
        let services = self.services.read_locked().clone();
        services.ok_or_else(|| {
            let what = format!("node {} is not started, or was stopped", self.node_id);
            ClusterError::new(ErrorCode::NotRunning, what)
        })
    }

    /// The services of the default database's current layout, once the node is in its cluster.
    pub(super) async fn data_services(&self) -> Result<Services, ClusterError> {
        let services = self.services()?;
        self.opened(&services).await?;
        services.unpaused().await
    }

    /// Executes an operation in the node's own session. Waits up to the request timeout for the node to join its cluster.
    pub(super) async fn execute(
        &self,
        operation: GraphOperation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        let services = self.data_services().await?;
        let serving = services.serving()?;
        let _work = serving.transactions.drain.admit()?;
        let response = serving.own_session.execute(&serving.router, operation, partition).await?;
        receipt_from_wire(response)
    }

    /// Like `execute`, with marks.
    pub(super) async fn execute_marked(
        &self,
        operation: GraphOperation,
        marks: Marks,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        let extras = Extras { marks, ..Extras::default() };
        kotoba_rpc::wire::marks::check(&extras, &operation)?;
        let services = self.data_services().await?;
        let serving = services.serving()?;
        let _work = serving.transactions.drain.admit()?;
        let turn = serving.own_session.turn().await?;
        let write = Write { user: String::new(), session: turn.session(), operation, hint: None, extras };
        let response = serving.router.execute_write(write).await;
        let change = change_from_wire(response.change());
        Ok((receipt_from_wire(response)?, change))
    }

    /// Executes an operation in the caller's session.
    pub(super) async fn execute_as(
        &self,
        session: Session,
        operation: GraphOperation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        session.check()?;
        let services = self.data_services().await?;
        let serving = services.serving()?;
        let _work = serving.transactions.drain.admit()?;
        let write = Write::new(session, operation, partition);
        receipt_from_wire(serving.router.execute_write(write).await)
    }

    /// Waits up to the request timeout until the node is in its cluster.
    pub(super) async fn opened<'a>(&self, services: &'a Services) -> Result<&'a Serving, ClusterError> {
        match timeout(self.tuning.network.request_timeout, services.opened()).await {
            Ok(serving) => Ok(serving),
            // This error says what the node is waiting for.
            Err(_) => services.serving(),
        }
    }

    pub(super) fn subscribe(&self) -> broadcast::Receiver<ClusterEvent> {
        let events = self.events.locked();
        // After the node has stopped, return a closed subscription.
        events.as_ref().map_or_else(|| broadcast::channel(1).1, broadcast::Sender::subscribe)
    }

    pub(super) fn publish(&self, event: ClusterEvent) {
        if let Some(events) = &*self.events.locked() {
            // There may be no subscribers.
            let _ = events.send(event);
        }
    }

    /// The replication factor and partition count: the cluster's once the node has joined, and the configured ones before.
    pub(super) fn counts(&self) -> (usize, usize) {
        let services = self.services().ok();
        let serving = services.as_ref().and_then(|services| services.member().ok());
        match serving.map(|serving| serving.transactions.current().router.handle.meta()) {
            Some(meta) => (meta.replication_factor as usize, meta.map.partition_count as usize),
            None => (self.config.replication_factor, self.config.partition_count.max(1)),
        }
    }

    pub(super) fn members(&self) -> MutexGuard<'_, Members> {
        self.members.locked()
    }

    /// The number of queued operations that are not delivered yet.
    fn queued(&self) -> usize {
        let services = self.services().ok();
        let serving = services.as_ref().and_then(|services| services.member().ok());
        serving.map_or(0, |serving| serving.queue.counts().0)
    }

    fn has_sick_member(&self) -> bool {
        let services = self.services().ok();
        let serving = services.as_ref().and_then(|services| services.member().ok());
        serving.is_some_and(|serving| !serving.router.handle.shared.health.borrow().sick.is_empty())
    }

    async fn replication_lag(&self) -> Option<Duration> {
        let (reply, lag) = oneshot::channel();
        self.lag_requests.get()?.send(reply).ok()?;
        lag.await.ok()
    }

    /// Answers all waiting requests with one measurement. Never ends.
    async fn measure_lags(&self, services: &Services) {
        let ((sender, mut requests), mut waiting) = (mpsc::unbounded_channel(), Vec::new());
        self.lag_requests.get_or_init(|| sender);
        while requests.recv_many(&mut waiting, usize::MAX).await > 0 {
            let lag = services.current().opened().await.replication_lag().await;
            for reply in waiting.drain(..) {
                // The caller may have given up.
                let _ = reply.send(lag);
            }
        }
    }

    pub(super) async fn health(&self) -> ReplicationHealth {
        let behind = self.replication_lag().await.unwrap_or_default();
        let members = self.members();
        let failed = members.stats(0, 0).failed_nodes;
        let lag = members.longest_silence(Instant::now()).max(behind);
        ReplicationHealth {
            total_queued_operations: self.queued(),
            failed_nodes_count: failed,
            replication_lag: lag,
            is_healthy: failed == 0 && !self.has_sick_member() && lag < self.replication.node_failure_timeout,
        }
    }

    /// Does the background work of all handles, until it is dropped.
    pub(super) async fn watch(&self, services: Services) {
        let serving = services.opened().await;
        tokio::join!(
            self.watch_members(serving),
            self.measure_lags(&services),
            self.track_failure_reports(&services, serving)
        );
    }

    /// Watches the members and forwards the node's events.
    async fn watch_members(&self, serving: &Serving) {
        let handle = &serving.router.handle;
        let mut events = handle.shared.events.subscribe();
        let period =
            self.membership.heartbeat_interval.min(OBSERVE_INTERVAL_MAX).max(Duration::from_millis(1));
        let mut tick = interval(period);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut epoch = 0;
        loop {
            tokio::select! {
                biased;
                _ = tick.tick() => self.observe(serving, &mut epoch),
                event = events.recv() => match event {
                    Ok(event) => self.publish(event),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                }
            }
        }
    }

    fn observe(&self, serving: &Serving, epoch: &mut u64) {
        let handle = &serving.router.handle;
        let meta = handle.meta();
        let member_liveness = serving.router.peers.member_liveness();
        let others = meta.active().filter(|(peer, _)| *peer != handle.shared.peer).map(|(peer, member)| {
            let sighting = member_liveness.get(&peer).copied().unwrap_or_default();
            let is_connected = serving.router.peers.is_connected(peer);
            (member.node.clone(), Report { health: sighting.health, heard: sighting.heard, is_connected })
        });
        let events = self.members().observe(Instant::now(), &others.insert_all());
        for event in events {
            self.publish(event);
        }
        if meta.map.epoch != *epoch {
            self.adopt_map(serving);
            if *epoch != 0 {
                self.publish(ClusterEvent::ConfigChanged(meta.map.epoch));
            }
            *epoch = meta.map.epoch;
        }
    }
}
