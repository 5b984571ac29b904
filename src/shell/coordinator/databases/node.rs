//! The node that [jobs](kotoba_jobs) run on.

use std::{sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_jobs::{
    CopyPhase, DirectoryEdit, Layout, Node, Origin, Pending, Settings, SplitPolicy, SteadyNodes,
};
use kotoba_node::{probe, routing::Router};
use kotoba_placement::{
    GroupDescriptor, LevelCommand, MetaState,
    database::{DatabaseId, DatabaseRefusal, Directory, DirectoryChange, LayoutId, NewLayout, Now},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::clock;
use tokio::time::{sleep, timeout};

use super::Databases;
use crate::{
    commit::proposal::LARGE_STEP_FACTOR,
    manager::{TransactionManager, random_bytes},
    read::remote::RemoteRequest,
};

impl Databases {
    /// Learns of every change of the directory that was acknowledged before the call.
    pub async fn catch_up(&self) -> Result<(), ClusterError> {
        let router = &self.default.router;
        let reading = async {
            let index = router.barriers.confirm(GroupId::META, router.deadline).await.ok()?;
            router.handle.wait_applied(GroupId::META, index).await.ok()
        };
        let what = "the list of databases is not known: this node does not reach the meta group's leader";
        let applied = timeout(router.deadline, reading).await.ok().flatten();
        applied.map(drop).ok_or_else(|| ClusterError::new(ErrorCode::Unavailable, what))
    }

    fn manager(&self, id: LayoutId) -> Option<Arc<TransactionManager>> {
        self.default.databases.upgrade()?.get(id)
    }
}

pub(super) fn is_fit(router: &Router, peer: PeerId) -> bool {
    (peer == router.peer() || router.peers.is_connected(peer))
        && router.handle.shared.health.borrow().is_fit(peer)
}

impl Node for Databases {
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(sleep(duration))
    }

    fn now(&self) -> Now {
        let has_lineage = self.default.router.handle.shared.level() >= FeatureLevel::LINEAGE;
        Now {
            unix: clock::time_of_day().as_secs(),
            uptime: has_lineage.then(|| self.default.database().known().0),
        }
    }

    fn refresh_uptime(&self) -> Pending<'_, u64> {
        Box::pin(async {
            let now = self.default.timestamps.allocate_timestamp(self.default.router.deadline()).await?;
            self.default.database().learn_timestamp(now);
            Ok(now.0)
        })
    }

    fn settings(&self) -> Settings {
        let (router, settings) = (&self.default.router, self.default.settings());
        Settings {
            level: router.handle.shared.level(),
            request_timeout: router.deadline,
            long_timeout: router.deadline * LARGE_STEP_FACTOR,
            keep_dropped: settings.keep_dropped(),
            default_retention: settings.default_retention(),
            has_archive: self.archive.get().is_some(),
            clones: router.handle.shared.level() >= FeatureLevel::CLONES,
            split: settings.repartition_after().map(|window| SplitPolicy {
                window,
                bytes: settings.repartition_bytes(),
                writes_per_second: settings.repartition_writes(),
            }),
        }
    }

    fn leads(&self) -> bool {
        self.default.router.routing.leads(GroupId::META)
    }

    fn directory(&self) -> Arc<Directory> {
        self.directory()
    }

    fn directory_changed(&self, version: u64) -> BoxFuture<'_, ()> {
        let mut changes = self.default.router.handle.shared.directory.subscribe();
        Box::pin(async move { drop(changes.wait_for(|directory| directory.version() != version).await) })
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        Box::pin(self.catch_up())
    }

    fn announce(&self, limit: Duration) -> BoxFuture<'_, ()> {
        let notify = move |peer| {
            timeout(limit, self.default.reads.send_remote::<bool>(peer, &RemoteRequest::Directory, limit))
        };
        let notices = join_all(Vec::from_iter(self.default.router.peers.connected().into_iter().map(notify)));
        Box::pin(async { drop(notices.await) })
    }

    fn change<'a>(&'a self, edit: DirectoryEdit<'a>) -> Pending<'a, Result<(), DatabaseRefusal>> {
        Box::pin(async move {
            let _guard = self.changing.lock().await;
            // Each lost round was won by another change, so there is progress.
            loop {
                self.catch_up().await?;
                let (meta, directory) = self.default.router.handle.shared.meta_and_directory();
                let command = edit(&meta, &directory);
                if let Err(refusal) = directory.check(&meta, &command) {
                    return Ok(Err(refusal));
                }
                let writer = u64::from_le_bytes(random_bytes()?);
                let change = DirectoryChange { read: directory.version(), writer, command };
                let outcome =
                    || async { self.catch_up().await.ok().and_then(|()| self.directory().has(&change)) };
                if self
                    .default
                    .registers
                    .propose_until(&LevelCommand::Directory(change.clone()), outcome)
                    .await?
                {
                    return Ok(Ok(()));
                }
            }
        })
    }

    fn steady_nodes(&self) -> Option<SteadyNodes> {
        let (peers, shared) = (&self.default.router.peers, &self.default.router.handle.shared);
        let (meta, absent, level) = (shared.meta(), shared.absent(), shared.level());
        let is_steady = |peer| {
            let has_level = if peer == shared.peer {
                peers.offered_level() == level
            } else {
                peers.offers_exactly(peer, level)
            };
            absent.contains(&peer) || has_level && shared.health.borrow().is_fit(peer)
        };
        let is_settled = meta.map.groups.iter().all(GroupDescriptor::is_settled);
        (is_settled && meta.active().all(|(peer, _)| is_steady(peer))).then(|| SteadyNodes {
            peers: meta.voting().map(|(peer, _)| peer).filter(|peer| !absent.contains(peer)).collect(),
            replication_factor: meta.replication_factor,
            capacities: shared.disks.capacities(),
        })
    }

    fn is_fit(&self, peer: PeerId) -> bool {
        is_fit(&self.default.router, peer)
    }

    fn place(&self, meta: &MetaState, partitions: u32, source: Option<Origin>) -> NewLayout {
        let shared = &self.default.router.handle.shared;
        NewLayout {
            voters: shared.plan(meta, &shared.absent()).place_database(partitions, |peer| self.is_fit(peer)),
            source,
        }
    }

    fn layout(&self, id: LayoutId) -> Option<Arc<dyn Layout>> {
        Some(self.manager(id)?.handle())
    }

    fn is_open(&self, id: DatabaseId) -> bool {
        id.is_default() || self.manager(id.home()).is_some_and(|home| home.database().is_open())
    }

    fn inherit_roles(&self, id: DatabaseId) -> Pending<'_, ()> {
        Box::pin(self.inherit_roles(id))
    }

    fn archive_dropped(&self, id: DatabaseId) -> Pending<'_, ()> {
        Box::pin(async move { Self::archive_dropped(&self.default.databases()?, id).await })
    }

    fn probe<'a>(&'a self, phase: CopyPhase, work: Pending<'a, bool>) -> Pending<'a, bool> {
        let step = match phase {
            CopyPhase::Pause => probe::Step::Pause,
            CopyPhase::Switch => probe::Step::Switch,
        };
        Box::pin(step.run(GroupId::META, work))
    }
}
