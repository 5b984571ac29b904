//! Resolves the names in the files to existing nodes.
//!
//! A key does not determine a partition, so each partition is asked for all keys. One that has fewer nodes than keys is scanned instead.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom, v1};
use kotoba_graph::{Cid, Kind};
use kotoba_placement::{PartitionId, partition_of};
use kotoba_rpc::error::ClusterError;

use super::{
    IN_FLIGHT,
    load::{Load, missing_node},
    spill_map::{SpillMap, key_hash},
    spools::{Named, Spools},
};
use crate::{connect::cid, files::at, names::shared_key, progress::Count};

/// Keys in one request, and nodes in one page.
const AT_ONCE: usize = 1024;
/// Partitions that are asked at a time.
const PARTITIONS: usize = 8;

/// Records the existing node of each name. Returns whether there is any.
pub(super) async fn find(
    client: &Client,
    load: &mut Load<Spools>,
    partitions: u32,
) -> Result<bool, ClusterError> {
    let (mut progress, mut has_any) = (Count::new("keys compared with the cluster's"), false);
    let mut unread: BTreeMap<_, _> =
        (0..partitions).map(|partition| (PartitionId(partition), Bytes::new())).collect();
    for _ in 0..load.sink.names.count() / AT_ONCE as u64 {
        let page = |(partition, resume)| async move {
            let page = client.scan_kind(partition, Kind::Node, resume, AT_ONCE as u32, ReadFrom::default());
            page.await.map(|page| (partition, page))
        };
        let mut pages = stream::iter(std::mem::take(&mut unread)).map(page).buffer_unordered(PARTITIONS);
        while let Some((partition, page)) = pages.try_next().await? {
            unread.extend((!page.done).then_some((partition, page.resume)));
            for node in &page.entities {
                progress.increment();
                has_any |= note(&mut load.sink.named, node)?;
            }
        }
    }
    let mut names = load.sink.names.read()?.peekable();
    while !unread.is_empty() && names.peek().is_some() {
        let keys = names
            .by_ref()
            .take(AT_ONCE)
            .inspect(|_| progress.increment())
            .map(|name| name.map(|(_, name)| name));
        let keys = &keys.collect::<Result<BTreeSet<_>, _>>()?;
        let asked: Vec<PartitionId> = unread.keys().copied().collect();
        let by_keys =
            stream::iter(asked).map(|partition| client.nodes_by_keys(partition, keys, ReadFrom::default()));
        let cids = keys.iter().filter_map(|key| key.rsplit('#').next()?.parse::<Cid>().ok());
        let cids: Vec<Cid> =
            cids.filter(|cid| unread.contains_key(&partition_of(&cid.to_bytes(), partitions))).collect();
        let by_cids = stream::iter(cids).map(|cid| async move {
            client.entity(&cid.to_string(), ReadFrom::default()).await.map(Vec::from_iter)
        });
        let mut found = by_keys.buffer_unordered(PARTITIONS).chain(by_cids.buffer_unordered(IN_FLIGHT));
        while let Some(nodes) = found.try_next().await? {
            for node in &nodes {
                has_any |= note(&mut load.sink.named, node)?;
            }
        }
    }
    Ok(has_any)
}

/// Returns whether the files name the node.
fn note(named: &mut SpillMap<Named>, node: &v1::Entity) -> Result<bool, ClusterError> {
    if node.deleted || node.kind != Kind::Node.name() {
        return Ok(false);
    }
    let mut is_named = false;
    // The last is an export's name for a node whose key another node has too.
    for name in
        [&node.key, &node.cid, &format!("{}#{}", node.key, node.cid)].map(|name| key_hash(name.as_bytes()))
    {
        let Some(mut known) = named.get(name)? else { continue };
        is_named = true;
        let identity = *cid(&node.cid)?.digest();
        match known.in_cluster {
            // Of several, the one that was created from the same content is meant.
            Some((in_cluster, _)) if in_cluster == identity || known.new == Some(in_cluster) => continue,
            Some(_) if known.new != Some(identity) => known.is_shared = true,
            Some(_) | None => {
                (known.in_cluster, known.is_shared) = (Some((identity, node.generation)), false);
            }
        }
        named.set(name, known)?;
    }
    Ok(is_named)
}

/// Every name must resolve to one node, except in edges that may be skipped.
pub(super) fn check(load: &mut Load<Spools>, may_lack: bool) -> Result<(), ClusterError> {
    if !load.sink.has_cids {
        return each_is_known(load, may_lack);
    }
    // An edge may name a node of the files by the CID that it is going to have.
    for node in load.sink.nodes.read()? {
        let known = load.sink.named.get(key_hash(node?.name.as_bytes()))?.unwrap_or_default();
        let Some(name) = known.new.map(|new| key_hash(Cid::from_digest(new).to_string().as_bytes())) else {
            continue;
        };
        if load.sink.named.get(name)?.is_some_and(|alias| alias.cid().is_none()) {
            load.sink.named.set(name, known)?;
        }
    }
    each_is_known(load, may_lack)
}

fn each_is_known(load: &mut Load<Spools>, may_lack: bool) -> Result<(), ClusterError> {
    let mut progress = Count::new("keys checked");
    for name in load.sink.names.read()? {
        progress.increment();
        let (place, name) = name?;
        let known = load.sink.named.get(key_hash(name.as_bytes()))?.unwrap_or_default();
        let error = match known.cid() {
            Some(one) if known.is_shared => shared_key(&name, &one.to_string()),
            None if !may_lack => missing_node(&name, "the files or in the cluster"),
            Some(_) | None => continue,
        };
        return Err(at(load.files.name(place))(error));
    }
    Ok(())
}
