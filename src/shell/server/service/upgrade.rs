//! Raising the cluster's feature level once every member can do a higher one.
//!
//! 1. Each node looks whether all members are there and say that they can. Then it marks its data directory, so that no
//!    older program opens it any more: what comes next is not for those.
//! 2. The node that leads the meta group asks all others whether they have, and has the meta group decide.
//!
//! Until then a node may go back to the older program, with an empty data directory.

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

/// The pause between two looks at what the members can do.
const LOOK: Duration = Duration::from_millis(250);

/// A node's part in it.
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

    /// Ends when the cluster has the highest level that this node may do.
    pub(crate) async fn run(self) {
        let (mut is_marked, mut told) = (false, None);
        while self.handle.shared.level() < self.hello.offered() {
            sleep(LOOK).await;
            if !self.all_can() {
                continue;
            }
            let step = if is_marked { self.raise().await } else { self.mark().await };
            match step {
                Ok(()) => is_marked = true,
                Err(error) => {
                    let why = Some(error.report());
                    if why != told {
                        tracing::info!("the feature level is not raised yet: {}", error.report());
                    }
                    told = why;
                }
            }
        }
    }

    /// Whether every other member is there and can do what this node can.
    fn all_can(&self) -> bool {
        let (own, level) = (self.handle.shared.peer, self.hello.offered());
        self.handle.meta().followers().all(|peer| peer == own || self.peers.can_do(peer, level))
    }

    async fn mark(&self) -> Result<(), ClusterError> {
        let (data_dir, level) = (self.data_dir.clone(), self.hello.offered());
        let marked = tasks::blocking(move || Identity::mark(&data_dir, level)).await;
        marked.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        self.hello.tell_format(format_of(level));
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
