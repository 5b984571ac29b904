//! A node is named by its CID or by its key.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom};
use kotoba_graph::Kind;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::connect::cid;

/// Partitions that are asked at a time.
const AT_ONCE: usize = 64;

/// Resolves an argument to a CID.
pub(super) async fn resolve(
    client: &Client,
    kind: Kind,
    text: &str,
    from: &ReadFrom,
) -> Result<String, ClusterError> {
    let no_cid = match cid(text) {
        Err(error) if kind == Kind::Node => error,
        cid => return cid.map(|cid| cid.to_string()),
    };
    let neither = |why: &str| ClusterError::new(no_cid.code(), format!("{}, and {why}", no_cid.what()));
    let partitions = match client.partition_count() {
        Some(count) => count,
        None => {
            client
                .refresh()
                .await
                .map_err(|error| neither(&format!("no node says whether it is a key: {}", error.what())))?
                .partition_count
        }
    };
    let keys = &BTreeSet::from([text.to_owned()]);
    let asked = stream::iter(0..partitions)
        .map(|partition| client.nodes_by_keys(PartitionId(partition), keys, from.clone()));
    match &asked.buffered(AT_ONCE).try_concat().await?[..] {
        [] => Err(neither("no living node has this key")),
        [node] => Ok(node.cid.clone()),
        [one, other, ..] => Err(shared_key(text, &format!("{} and {}", one.cid, other.cid))),
    }
}

pub(super) fn shared_key(key: &str, some: &str) -> ClusterError {
    let what = format!(
        "several nodes have the key {key:?}, among them {some}: name one by its CID, or delete the others"
    );
    ClusterError::new(ErrorCode::Usage, what)
}
