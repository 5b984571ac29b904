//! Upgrades: raises the cluster's feature level to the highest that every member supports.
//!
//! 1. Each node waits until all members are connected and support a higher level. It then marks its data directory, so that older
//!    versions, which cannot read the new formats, refuse to open it.
//! 2. The meta group's leader checks that all nodes have done so, and commits the new level.
//!
//! Until then a node may be downgraded, with an empty data directory. A cluster that is older than the previous release *migrates*: it
//! serves no client until its level has risen.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_node::{
    data_dir::identity::{Identity, format_of},
    handle::NodeHandle,
    peers::{LocalHello, Peers},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::tasks;
use tokio::time::sleep;

use super::{Services, Serving};

/// The interval between checks of the members' levels.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// One node's part of the upgrade.
pub(crate) struct Upgrade {
    services: Services,
    handle: NodeHandle,
    peers: Peers,
    hello: LocalHello,
    data_dir: PathBuf,
}

impl Upgrade {
    pub(crate) fn new(
        services: &Services,
        handle: &NodeHandle,
        peers: &Peers,
        hello: &LocalHello,
        data_dir: &Path,
    ) -> Self {
        Self {
            services: services.clone(),
            handle: handle.clone(),
            peers: peers.clone(),
            hello: hello.clone(),
            data_dir: data_dir.into(),
        }
    }

    /// Returns when the cluster has the highest level that this node offers.
    pub(crate) async fn run(self) {
        let (mut marked, mut logged) = (None, None);
        while self.handle.shared.level() < self.hello.offered() {
            sleep(POLL_INTERVAL).await;
            let Some(level) = self.common_level().filter(|level| *level > self.handle.shared.level()) else {
                continue;
            };
            let step = if marked >= Some(level) { self.raise(level).await } else { self.mark(level).await };
            match step {
                Ok(()) => marked = marked.max(Some(level)),
                Err(error) => {
                    let why = Some(error.report());
                    if why != logged {
                        tracing::info!("the feature level is not raised yet: {}", error.report());
                    }
                    logged = why;
                }
            }
        }
    }

    /// The highest level that all members support. `None`: one of them is not connected.
    fn common_level(&self) -> Option<FeatureLevel> {
        let meta = self.handle.meta();
        let mut others = meta.followers().filter(|peer| *peer != self.handle.shared.peer);
        others.try_fold(self.hello.offered(), |level, peer| Some(level.min(self.peers.level_of(peer)?)))
    }

    async fn mark(&self, level: FeatureLevel) -> Result<(), ClusterError> {
        let data_dir = self.data_dir.clone();
        let marked = tasks::blocking(move || Identity::mark(&data_dir, level)).await;
        marked.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        self.hello.set_data_dir_format(format_of(level));
        tracing::info!(
            "every member supports feature level {}: no older program opens this data directory from now on",
            level
        );
        Ok(())
    }

    async fn raise(&self, level: FeatureLevel) -> Result<(), ClusterError> {
        if self.handle.hint(GroupId::META).is_some_and(|hint| hint.leads()) {
            self.services.raise_level(level).await?;
        }
        Ok(())
    }
}

impl Serving {
    /// What the migration of an old cluster waits for. `None`: the cluster is migrated.
    pub(super) fn migration_blocker(&self) -> Option<String> {
        let (handle, peers) = (&self.router.handle, &self.router.peers);
        if handle.shared.is_migrated() {
            return None;
        }
        let meta = handle.meta();
        let missing =
            meta.followers().find(|peer| *peer != handle.shared.peer && peers.level_of(*peer).is_none());
        let rise = format!("the feature level to rise from {}", handle.shared.level());
        Some(match missing.map(|peer| &meta.members[&peer].node) {
            Some(node) => format!(
                "{rise}, which needs node {node}: start it with this version, or run `kotoba-cluster member remove {node}`"
            ),
            None => rise,
        })
    }
}
