//! Detects claims: members of another cluster dial this node by its own name, because they take it for one of their members.

use std::collections::BTreeMap;

use kotoba_db_cluster_proto::v1;
use kotoba_placement::{ADDRESS_BYTES_MAX, ClusterId};
use tokio::sync::watch;

/// Anyone can dial, and a few members are enough to join through.
const CLAIMS_MAX: usize = 16;

/// The addresses of those members, with their cluster.
pub type Claims = watch::Receiver<BTreeMap<String, ClusterId>>;

pub(super) fn note(
    claims: &watch::Sender<BTreeMap<String, ClusterId>>,
    own: &v1::Hello,
    dialler: &v1::Hello,
) {
    let is_claim = dialler.dialled_node_id == own.node_id
        && dialler.cluster_id != own.cluster_id
        && dialler.address.len() <= ADDRESS_BYTES_MAX
        && !dialler.address.contains(char::is_control);
    if let Some(cluster) =
        ClusterId::from_hex(&dialler.cluster_id).filter(|_| is_claim && !mutant!(EmptiedNodeFoundsNewCluster))
    {
        claims.send_if_modified(|claims| {
            claims.len() < CLAIMS_MAX && claims.insert(dialler.address.clone(), cluster) != Some(cluster)
        });
    }
}
