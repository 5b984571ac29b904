//! Refuses nodes that an import would duplicate: the cluster has their label and the value of their key column, but not their key.
//! Statements and dumps create such nodes.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, Part, ReadFrom};
use kotoba_graph::Kind;
use kotoba_placement::PartitionId;
use kotoba_query::{Identifier, Map, Value};
use kotoba_rpc::{error::ClusterError, types::QueryOptions};

use super::{
    IN_FLIGHT,
    collisions::key_columns,
    load::{Load, Place},
    spill_map::{KeyHash, SpillMap, key_hash},
    spools::Spools,
};
use crate::files::{at, wrong};

/// Up to so many values are sent, so that an index can find them. For more, those of the cluster are read.
const SOUGHT_MAX: usize = 4096;
/// So many nodes with keys of another ID space show that the tables are meant to be apart.
const OTHER_SPACE_MAX: usize = 256;

/// A label, and the property that repeats the key.
type Table<'t> = (&'t str, &'t str);

#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
struct NewNode {
    place: Place,
    has_space: bool,
}

pub(super) async fn check(
    client: &Client,
    load: &mut Load<Spools>,
    partitions: u32,
) -> Result<(), ClusterError> {
    if !has_nodes(client, partitions).await? {
        return Ok(());
    }
    // By file and label: the columns that repeat the key, each with its first values.
    let (mut labels, mut new_nodes) = (BTreeMap::new(), SpillMap::default());
    for record in load.sink.nodes.read()?.chain(load.sink.implied.read()?) {
        let record = record?;
        if record.marks.labels.is_empty()
            || load
                .sink
                .named
                .get(key_hash(record.name.as_bytes()))?
                .is_some_and(|it| it.in_cluster.is_some())
        {
            continue;
        }
        let properties = record.properties()?;
        let columns = key_columns(&record.name, &properties);
        for label in &record.marks.labels {
            // A count or a rank may equal the key by chance, but hardly in every row.
            let table = labels.entry((record.place.file(), label.clone())).or_insert_with(|| {
                BTreeMap::from_iter(columns.iter().map(|column| ((*column).clone(), Vec::new())))
            });
            table.retain(|column, _| columns.contains(column));
            for (column, sought) in table {
                let text = match &properties[column] {
                    kotoba_graph::Value::Int(number) => number.to_string(),
                    kotoba_graph::Value::String(text) => text.clone(),
                    _ => continue,
                };
                let new = NewNode { place: record.place, has_space: text != record.name };
                new_nodes.set(hash((label, column), &text), new)?;
                if sought.len() <= SOUGHT_MAX {
                    // `LOAD CSV` leaves numbers as strings.
                    sought.extend(text.parse().ok().map(Value::Integer));
                    sought.push(Value::String(text.into()));
                }
            }
        }
    }
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for ((_, label), columns) in labels {
        for (column, sought) in columns {
            tables.entry((label.clone(), column)).or_default().extend(sought);
        }
    }
    for ((label, column), sought) in tables {
        if let Some((place, value)) = find(client, (&label, &column), sought, &new_nodes).await? {
            return Err(at(load.files.name(place))(wrong(format!(
                "the cluster has a :{label} whose {column:?} is {value}, but not with that key, so a second one would be created: name \
                 its --space, or say --allow-duplicates. To update what a statement or a dump has created, use MERGE with \
                 `query --param rows=@FILE`"
            ))));
        }
    }
    Ok(())
}

/// A statement would make a node build its projection, which then slows down the import into an empty database.
async fn has_nodes(client: &Client, partitions: u32) -> Result<bool, ClusterError> {
    let scan = |partition| {
        client.scan_kind(PartitionId(partition), Kind::Node, Bytes::new(), 1, ReadFrom::default())
    };
    let pages = stream::iter(0..partitions).map(scan).buffer_unordered(IN_FLIGHT);
    pages.try_any(|page| std::future::ready(!page.done || !page.entities.is_empty())).await
}

fn hash((label, column): Table<'_>, value: &str) -> KeyHash {
    key_hash(&postcard::to_vec(&(label, column, value)).expect("plain data always encodes"))
}

/// A new node that the cluster has already, and the value by which it was found.
async fn find(
    client: &Client,
    table @ (label, column): Table<'_>,
    sought: Vec<Value>,
    new_nodes: &SpillMap<NewNode>,
) -> Result<Option<(Place, String)>, ClusterError> {
    let (label, column) = (Identifier(label), Identifier(column));
    let condition = if sought.len() <= SOUGHT_MAX { "IN $sought" } else { "IS NOT NULL" };
    let statement = format!("MATCH (n:{label}) WHERE n.{column} {condition} RETURN n.{column}, elementId(n)");
    let parameters = Map::from([("sought".into(), Value::List(Arc::new(sought)))]);
    let (mut node, mut part) = client.start(&statement, &parameters, QueryOptions::default()).await?;
    let mut apart = 0;
    while apart < OTHER_SPACE_MAX {
        let rows = match part {
            Part::Columns(_) => Vec::new(),
            Part::Rows(rows) => rows,
            Part::Done(_) => break,
        };
        for row in rows {
            let (value, cid) = match &row[..] {
                [Value::Integer(number), Value::String(cid)] => (number.to_string(), cid),
                [Value::String(text), Value::String(cid)] => (text.to_string(), cid),
                _ => continue,
            };
            let Some(new) = new_nodes.get(hash(table, &value))?.filter(|_| apart < OTHER_SPACE_MAX) else {
                continue;
            };
            let has_own_key = async || {
                let old = client.entity(cid, ReadFrom::default()).await?;
                Ok::<_, ClusterError>(old.is_none_or(|old| old.key.ends_with(&value)))
            };
            if !new.has_space || !has_own_key().await? {
                return Ok(Some((new.place, value)));
            }
            apart += 1;
        }
        part = node.next().await?;
    }
    Ok(None)
}
