//! Finds the edges that the cluster has for the keyed edges of the files, so that those are updated like nodes.
//!
//! An edge's key counts among the edges of one type between two nodes. If several in the files or in the cluster share one, an edge
//! is only found by its whole first content, like one without a key.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::{
    IN_FLIGHT,
    load::{Ends, Record},
    notes::{Notes, Subject, subject},
    spools::{Named, Spools},
};
use crate::{
    cli::{connect::cid, files::spool::Spool, progress::Count},
    client::{Client, ReadFrom, v1},
    error::ClusterError,
    graph::{Block, Cid},
    placement::partition_of,
};

/// Sources whose results are in memory at once.
const SOURCES_AT_ONCE: usize = 1024;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Matches {
    in_files: u32,
    in_cluster: u32,
    edge: [u8; 32],
}

#[derive(Default)]
pub(super) struct KeyedEdges(Notes<Matches>);

fn subject_of(source: Cid, label: &str, target: Option<Cid>, key: Option<&str>) -> Subject {
    let parts = (source.digest(), label, target.as_ref().map(Cid::digest), key);
    subject(&postcard::to_allocvec(&parts).expect("plain data always encodes"))
}

/// The source, target and key of an edge that may exist. Keys with `#` only count equal edges.
fn keyed<'r>(
    edge: &'r Record<Ends>,
    named: &Notes<Named>,
) -> Result<Option<(Cid, Cid, &'r str)>, ClusterError> {
    let Some(key) = edge.marks.edge_key.as_deref().filter(|key| !key.starts_with('#')) else {
        return Ok(None);
    };
    let there =
        |name: &str| named.get(subject(name.as_bytes())).map(|known| known.and_then(|known| known.there));
    let ends = there(&edge.name.from)?.zip(there(&edge.name.to)?);
    Ok(ends.map(|((source, _), (target, _))| (Cid::from_digest(source), Cid::from_digest(target), key)))
}

impl KeyedEdges {
    pub(super) async fn find(
        client: &Client,
        spools: &mut Spools,
        partitions: u32,
    ) -> Result<Self, ClusterError> {
        let (mut found, mut sources) = (Self::default(), Spool::new()?);
        for edge in spools.edges.read()? {
            let edge = edge?;
            let Some((source, target, key)) = keyed(&edge, &spools.named)? else { continue };
            for (target, key) in [(None, None), (Some(target), None), (Some(target), Some(key))] {
                let subject = subject_of(source, &edge.name.label, target, key);
                let before = found.0.get(subject)?.unwrap_or_default();
                found.0.set(subject, Matches { in_files: before.in_files.saturating_add(1), ..before })?;
                if target.is_none() && before.in_files == 0 {
                    sources.push(&(*source.digest(), edge.name.label.clone()))?;
                }
            }
        }
        let (mut sources, mut progress) =
            (sources.read()?.peekable(), Count::new("nodes searched for keyed edges"));
        while sources.peek().is_some() {
            let next = sources.by_ref().take(SOURCES_AT_ONCE).collect::<Result<Vec<_>, _>>()?;
            progress.add(next.len());
            let edges = stream::iter(next)
                .map(|(source, label)| found.edges_of(client, Cid::from_digest(source), label, partitions));
            for (subject, edge) in edges.buffer_unordered(IN_FLIGHT).try_concat().await? {
                if let Some(before) = found.0.get(subject)? {
                    found.0.set(
                        subject,
                        Matches { in_cluster: before.in_cluster + 1, edge: *edge.digest(), ..before },
                    )?;
                }
            }
        }
        Ok(found)
    }

    /// The keyed edges from a source to those targets that the files connect it with.
    async fn edges_of(
        &self,
        client: &Client,
        source: Cid,
        label: String,
        partitions: u32,
    ) -> Result<Vec<(Subject, Cid)>, ClusterError> {
        let from =
            ReadFrom { partition: Some(partition_of(&source.to_bytes(), partitions)), ..ReadFrom::default() };
        let mut edges = Vec::new();
        for neighbor in
            client.neighbors(&source.to_string(), v1::Direction::Out, &label, from.clone()).await?
        {
            let target = Some(cid(&neighbor.node)?);
            if self.0.get(subject_of(source, &label, target, None))?.is_none() {
                continue;
            }
            // Only an edge's first block has its key.
            let first = client.block(&neighbor.edge, from.clone()).await?;
            if let Some(key) = first.and_then(|block| Block::decode_with_marks(&block).ok()?.1.edge_key) {
                edges.push((subject_of(source, &label, target, Some(&key)), cid(&neighbor.edge)?));
            }
        }
        Ok(edges)
    }

    /// The one edge of the cluster that an edge of the files means.
    pub(super) fn get(&self, edge: &Record<Ends>, named: &Notes<Named>) -> Result<Option<Cid>, ClusterError> {
        let Some((source, target, key)) = keyed(edge, named)? else { return Ok(None) };
        let matches = self.0.get(subject_of(source, &edge.name.label, Some(target), Some(key)))?;
        Ok(matches.filter(|it| it.in_files == 1 && it.in_cluster == 1).map(|it| Cid::from_digest(it.edge)))
    }
}
