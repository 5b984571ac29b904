//! Keeps a node without peers from serving a second cluster under a member's name.
//!
//! The founder of a cluster that has grown may still be started without peers. If it loses its disk, only the members know that it is
//! one of them, and they keep dialling it. So an empty node listens for such *claims* before it founds a cluster. If a claim comes
//! later, while the node is still its cluster's only member, the node stops, and its directory does not start again.
//!
//! The file `standalone` marks a directory that has founded a cluster in this way. A restored cluster has none, because it is meant to
//! succeed the cluster whose survivors may still dial. After a claim the file holds the reason for the stop.

use std::{io, path::Path, time::Duration};

use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::config::NetworkTuning,
};
use kotoba_runtime::fs;
use tokio::time::timeout;

use crate::{
    data_dir::{replace_file, unwritable},
    peers::Claims,
};

const FILE: &str = "standalone";
/// The time for a member's connection and first message, beyond the pause between its attempts.
const DIAL_TIME: Duration = Duration::from_millis(250);

/// Returns at the first claim, or when every running member would have dialled.
pub(super) async fn listen(mut claims: Claims, network: &NetworkTuning) {
    _ = timeout(network.reconnect_backoff_max + DIAL_TIME, claims.wait_for(|claims| !claims.is_empty()))
        .await;
}

pub(super) fn mark(dir: &Path) -> Result<(), ClusterError> {
    write(dir, "")
}

/// Whether the directory has founded its cluster without peers.
///
/// # Errors
/// If another cluster has claimed it.
pub fn check(dir: &Path) -> Result<bool, ClusterError> {
    let path = dir.join(FILE);
    match fs::read(&path) {
        Ok(reason) if reason.is_empty() => Ok(true),
        Ok(reason) => Err(refusal(dir, &String::from_utf8_lossy(&reason))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(unwritable(&path, &error)),
    }
}

/// Waits for a claim. Returns the error with which the node stops, if `yields` agrees then.
pub async fn claimed(dir: &Path, mut claims: Claims, yields: impl Fn() -> bool) -> ClusterError {
    let claim =
        claims.wait_for(|claims| !claims.is_empty()).await.ok().and_then(|all| all.clone().pop_first());
    let Some((address, cluster)) = claim.filter(|_| yields()) else { return std::future::pending().await };
    let reason = format!(
        "this node was started empty without --peers and has founded a cluster, but the node at {address} knows it as a member of \
         cluster {cluster}. To rejoin that, move this directory away and start with --peers={address}"
    );
    if let Err(error) = write(dir, &reason) {
        tracing::warn!("{}", error.report());
    }
    refusal(dir, &reason)
}

fn refusal(dir: &Path, reason: &str) -> ClusterError {
    let what = format!("{reason}. To keep the new cluster, delete {}", dir.join(FILE).display());
    ClusterError::new(ErrorCode::DataDirOfOtherCluster, what)
}

fn write(dir: &Path, reason: &str) -> Result<(), ClusterError> {
    let path = dir.join(FILE);
    replace_file(dir, &path, reason.as_bytes()).map_err(|error| unwritable(&path, &error))
}
