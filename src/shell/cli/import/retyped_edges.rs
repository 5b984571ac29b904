//! Refuses edges whose dates an earlier import has stored as strings. An edge without a key is found by its content, so each would
//! be created a second time. A whole column changes its type, so a sample decides.

use kotoba_client::{Client, ReadFrom, v1};
use kotoba_graph::{Block, Cid, Value};
use kotoba_rpc::{error::ClusterError, wire::marks::TEMPORAL};

use super::{
    formats::declare,
    load::{Ends, Load, Record},
    spools::{Spools, with_ends},
};
use crate::files::{at, wrong};

/// Edges of the files that are looked at, those of them that are compared, and the cluster's for each.
const SCANNED_MAX: usize = 1 << 16;
const SAMPLE_MAX: usize = 32;
const PARALLEL_MAX: usize = 32;

pub(super) async fn check(client: &Client, load: &mut Load<Spools>) -> Result<(), ClusterError> {
    let (Spools { edges, named, .. }, mut compared) = (&mut load.sink, 0);
    for edge in with_ends(edges.read()?.take(SCANNED_MAX), named) {
        let (edge, [from, to]) = edge?;
        let Some(((from, _), (to, _))) = from.in_cluster.zip(to.in_cluster) else { continue };
        if edge.marks.edge_key.is_some() || temporal_names(&edge).next().is_none() {
            continue;
        }
        if let Some(name) = stored_as_string(client, &edge, [from, to].map(Cid::from_digest)).await? {
            return Err(at(load.files.name(edge.place))(wrong(format!(
                "the cluster has such an edge whose {name:?} is a string, so a second one would be created: say {} or --allow-duplicates",
                declare(name, &"string")
            ))));
        }
        compared += 1;
        if compared == SAMPLE_MAX {
            break;
        }
    }
    Ok(())
}

fn temporal_names(edge: &Record<Ends>) -> impl Iterator<Item = &String> {
    edge.marks.types.iter().filter(|(_, kind)| TEMPORAL.contains(&kind.as_str())).map(|(name, _)| name)
}

/// A temporal property of the edge that is a string in all edges of its type between the same nodes.
async fn stored_as_string<'e>(
    client: &Client,
    edge: &'e Record<Ends>,
    ends: [Cid; 2],
) -> Result<Option<&'e String>, ClusterError> {
    let [from, to] = ends.map(|end| end.to_string());
    let neighbors =
        client.neighbors(&from, v1::Direction::Out, &edge.name.label, ReadFrom::default()).await?;
    let mut found = None;
    for neighbor in neighbors.iter().filter(|neighbor| neighbor.node == to).take(PARALLEL_MAX) {
        let first = client.block(&neighbor.edge, ReadFrom::default()).await?;
        let Some((block, marks)) = first.and_then(|block| Block::decode_with_marks(&block).ok()) else {
            continue;
        };
        let properties = block.into_properties();
        let is_string = |name: &&String| {
            matches!(properties.get(*name), Some(Value::String(_))) && !marks.types.contains_key(*name)
        };
        found = temporal_names(edge).find(is_string);
        if found.is_none() {
            break;
        }
    }
    Ok(found)
}
