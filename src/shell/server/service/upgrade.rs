//! Rolling upgrades: raises the cluster's feature level once every member supports a higher one.
//!
//! 1. Each node waits until all members are connected and support the level. It then marks its data directory, so that older versions,
//!    which cannot read the new formats, refuse to open it.
//! 2. The meta group's leader checks that all nodes have done so, and commits the new level.
//!
//! Until then a node may be downgraded, with an empty data directory.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_consensus::raft::GroupId;
use kotoba_node::{
    data_dir::identity::{Identity, format_of},
    handle::NodeHandle,
    peers::{LocalHello, Peers},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::tasks;
use tokio::time::sleep;

use super::Services;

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
        let (mut is_marked, mut logged) = (false, None);
        while self.handle.shared.level() < self.hello.offered() {
            sleep(POLL_INTERVAL).await;
            if !self.all_support() {
                continue;
            }
            let step = if is_marked { self.raise().await } else { self.mark().await };
            match step {
                Ok(()) => is_marked = true,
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

    /// Whether every other member is connected and supports this node's level.
    fn all_support(&self) -> bool {
        let (own, level) = (self.handle.shared.peer, self.hello.offered());
        self.handle.meta().followers().all(|peer| peer == own || self.peers.supports_level(peer, level))
    }

    async fn mark(&self) -> Result<(), ClusterError> {
        let (data_dir, level) = (self.data_dir.clone(), self.hello.offered());
        let marked = tasks::blocking(move || Identity::mark(&data_dir, level)).await;
        marked.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        self.hello.set_data_dir_format(format_of(level));
        tracing::info!(
            "every member can do feature level {}: no older program opens this data directory from now on",
            level
        );
        Ok(())
    }

    async fn raise(&self) -> Result<(), ClusterError> {
        if self.handle.hint(GroupId::META).is_some_and(|hint| hint.leads()) {
            self.services.raise_level(self.hello.offered()).await?;
        }
        Ok(())
    }
}
