//! Warns of nodes that an import would duplicate: the cluster has their label and key column, but not their key.
//!
//! Cypher and dumps create whole tables like that, so a sample of each partition decides.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom};
use kotoba_consensus::placement::PartitionId;
use kotoba_graph::{Kind, Value};
use kotoba_rpc::{error::ClusterError, wire::convert::properties_from_wire};

use super::{IN_FLIGHT, collisions::key_columns, load::Load, spill_map::key_hash, spools::Spools};
use crate::entity::marks_of;

/// Partitions that are sampled, the nodes of each, and the nodes of the files that tell their key columns.
const PARTITIONS_MAX: u32 = 64;
const PARTITION_SAMPLE: u32 = 8;
const FILE_SAMPLE: usize = 1024;

pub(super) async fn warn(
    client: &Client,
    load: &mut Load<Spools>,
    partitions: u32,
) -> Result<(), ClusterError> {
    let mut tables = BTreeMap::new();
    for record in load.sink.nodes.read()?.take(FILE_SAMPLE) {
        let record = record?;
        let properties = record.properties()?;
        if let Some(column) = key_columns(&record.name, &properties).first() {
            for label in record.marks.labels {
                tables.entry((label, (*column).clone())).or_insert(record.place);
            }
        }
    }
    let partitions = (0..partitions.min(PARTITIONS_MAX)).filter(|_| !tables.is_empty()).map(PartitionId);
    let scan = |partition| {
        client.scan_kind(partition, Kind::Node, Bytes::new(), PARTITION_SAMPLE, ReadFrom::default())
    };
    let pages: Vec<_> = stream::iter(partitions).map(scan).buffered(IN_FLIGHT).try_collect().await?;
    for node in pages.into_iter().flat_map(|page| page.entities).filter(|node| !node.deleted) {
        let properties = properties_from_wire(node.properties.clone())?;
        for ((label, column), place) in &tables {
            let key = match properties.get(column) {
                Some(Value::String(text)) => text.clone(),
                Some(Value::Int(number)) => number.to_string(),
                _ => continue,
            };
            let named = load.sink.named.get(key_hash(key.as_bytes()))?;
            if named.is_some_and(|named| named.new.is_some() && named.there.is_none())
                && marks_of(client, &node, ReadFrom::default()).await?.labels.contains(label)
            {
                let file = load.files.position(*place).0;
                load.tell(format!(
                    "{file}: the cluster has a :{label} whose {column:?} is {key}, but not with that key, so a second one is \
                     created; name its --space, or if Cypher or a dump has created it, use MERGE with `query --param rows=@FILE`"
                ));
                return Ok(());
            }
        }
    }
    Ok(())
}
