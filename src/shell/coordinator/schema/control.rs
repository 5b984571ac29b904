//! Reads a control group's state, also on a node without a replica of it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use kotoba_consensus::raft::{GroupId, ReadMode};
use kotoba_node::handle::{ReadUntil, database::DatabaseState};
use kotoba_placement::database::ControlState;
use kotoba_rpc::error::ClusterError;
use tokio::time::{sleep, timeout};

use crate::{commit::proposal::RESPONSE_TIMEOUT, manager::TransactionManager, read::remote::RemoteRequest};

/// How often a node without a replica polls while the database is in use, and otherwise: it may have missed an erasure.
const ACTIVE_POLL: Duration = Duration::from_secs(2);
const IDLE_POLL: Duration = Duration::from_hours(1);

pub(crate) async fn follow(manager: Weak<TransactionManager>, database: Arc<DatabaseState>) {
    loop {
        sleep(ACTIVE_POLL).await;
        let Some(manager) = manager.upgrade() else { return };
        let is_known =
            manager.router.routing.is_here(GroupId::META) || Box::pin(manager.fetch_control()).await;
        drop(manager);
        if is_known {
            _ = timeout(IDLE_POLL, database.active()).await;
        }
    }
}

impl TransactionManager {
    /// Learns all that the control group has committed before the call. Returns whether that has succeeded.
    pub(crate) async fn read_control(&self) -> bool {
        if self.database().id.is_default() || self.router.routing.keeps_up(GroupId::META) {
            return self.read_own_control().await;
        }
        Box::pin(self.fetch_control()).await
    }

    pub(crate) async fn read_own_control(&self) -> bool {
        self.router.handle.read(GroupId::META, ReadMode::Index, ReadUntil::Applied).await.is_ok()
    }

    async fn fetch_control(&self) -> bool {
        for peer in self
            .router
            .routing
            .replicas(GroupId::META)
            .into_iter()
            .filter(|peer| self.router.peers.is_connected(*peer))
        {
            let state: Option<Vec<u8>> =
                self.reads.send_remote(peer, &RemoteRequest::Control, RESPONSE_TIMEOUT).await.flatten();
            if let Some(state) = state.and_then(|bytes| ControlState::decode(&bytes).ok()) {
                self.database().learn_control(&state);
                return true;
            }
        }
        false
    }

    /// Commits a no-op entry in the control group.
    pub async fn commit_control_marker(&self) -> Result<(), ClusterError> {
        self.registers.claim_register_version().await.map(drop)
    }

    /// Finds the oracle's node, where this node has no replica that knows it.
    pub async fn find_oracle(&self, within: Duration) {
        if !self.router.routing.is_here(GroupId::META) {
            _ = timeout(within, self.timestamps.allocate_timestamp(self.router.deadline())).await;
        }
    }
}
