//! Keeps a node that other machines can reach from running without authentication.
//!
//! Mutual TLS protects a node, and so do users, because members then authenticate each other too. A node learns whether there are users
//! only from its cluster, so until then it admits no client.

use std::{future::pending, time::Duration};

use kotoba_coordinator::TransactionManager;
use kotoba_node::data_dir::identity;
use kotoba_placement::Register;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::secret::ClusterSecret,
};
use kotoba_runtime::fs;
use tokio::time::sleep;

use super::NodeConfig;

const RETRY: Duration = Duration::from_millis(200);
/// How long after founding its cluster a protected node still stops on an unauthenticated caller's claim.
const CLAIM_WINDOW: Duration = Duration::from_mins(10);

fn is_exposed(config: &NodeConfig) -> bool {
    !config.listen.ip().to_canonical().is_loopback() && config.tls.is_none()
}

pub(super) fn needs_users(config: &NodeConfig) -> bool {
    is_exposed(config) && !config.insecure && !config.without_passwords
}

/// A cluster that this node founded would be open, so it may only join one, which may have users.
pub(super) fn founding_refusal(config: &NodeConfig) -> Option<ClusterError> {
    (needs_users(config) && config.first_admin.is_none()).then(|| refusal(config))
}

/// Refuses a new node without peers before it writes anything.
pub(super) fn check_settings(config: &NodeConfig) -> Result<(), ClusterError> {
    let is_new = || !fs::exists(config.data_dir.join(identity::FILE)).unwrap_or(true);
    founding_refusal(config).filter(|_| config.peers.is_empty() && is_new()).map_or(Ok(()), Err)
}

/// Returns when the cluster turns out to have no users, or has lost its last one, and the node needs some.
pub(super) async fn until_unprotected(config: &NodeConfig, manager: &TransactionManager) -> ClusterError {
    if !needs_users(config) {
        return pending().await;
    }
    let mut registers = manager.database().registers.subscribe();
    if config.first_admin.is_some() {
        _ = registers.wait_for(|registers| !registers.get(Register::Users).is_empty()).await;
    } else if manager.users.awaits_first() {
        while manager.refresh_registers().await.is_err() {
            sleep(RETRY).await;
        }
    }
    if !registers.borrow().get(Register::Users).is_empty() {
        manager.users.set_awaits_first(false);
    }
    _ = registers.wait_for(|registers| registers.get(Register::Users).is_empty()).await;
    manager.users.set_awaits_first(true);
    refusal(config)
}

/// Whether a [claim](kotoba_node::bootstrap::standalone) may stop the node. Otherwise anybody on the network could stop a protected one.
/// `age` is that of a cluster which this process has founded.
pub(super) fn trusts_claims(config: &NodeConfig, has_users: bool, age: Option<Duration>) -> bool {
    !is_exposed(config)
        || !has_users
        || config.cluster_secret.as_ref().is_some_and(ClusterSecret::is_required)
        || age.is_some_and(|age| age < CLAIM_WINDOW)
}

fn refusal(config: &NodeConfig) -> ClusterError {
    let what = format!(
        "other machines could reach {} and do anything, because the cluster has no users and the node no TLS: give it \
         --admin-password-file or --tls-cert, or accept that with --insecure",
        config.listen
    );
    ClusterError::new(ErrorCode::Configuration, what)
}
