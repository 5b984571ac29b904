//! Detects key collisions: a file's key names an unrelated node in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom};
use kotoba_graph::{Cid, Properties, Value};
use kotoba_placement::partition_of;
use kotoba_rpc::{error::ClusterError, wire::convert::properties_from_wire};

use super::{
    IN_FLIGHT,
    load::{Load, Place, Record},
    spill_map::key_hash,
    spools::Spools,
};
use crate::{
    entity::marks_of,
    files::{at, wrong},
    progress::Count,
};

const ADVICE: &str = "--space NAME gives a file its own keys, and --merge-labels says that they are one node";

/// A node of a file or of the cluster.
struct Node {
    labels: BTreeSet<String>,
    properties: Properties,
}

/// The nodes of a file whose labels do not tell whether they are the cluster's.
struct Overlap {
    /// The first of them, and its message.
    first: (Place, String),
    /// The names of their properties beside the key: in the file, and in the cluster.
    names: [BTreeSet<String>; 2],
}

/// Compares each node that would be updated.
pub(super) async fn check(
    client: &Client,
    load: &mut Load<Spools>,
    partitions: u32,
) -> Result<(), ClusterError> {
    let Load { files, sink: Spools { nodes, named, .. }, .. } = load;
    let (named, mut progress) = (&*named, Count::new("nodes compared with the cluster's"));
    let compare = |record: Result<Record<String>, ClusterError>| async move {
        let record = record?;
        let known = named.get(key_hash(record.name.as_bytes()))?.unwrap_or_default();
        let in_cluster = known
            .in_cluster
            .map(|(in_cluster, _)| in_cluster)
            .filter(|in_cluster| known.new != Some(*in_cluster));
        // A CID names one node in any file.
        let Some(in_cluster) =
            in_cluster.map(Cid::from_digest).filter(|in_cluster| record.name.parse() != Ok(*in_cluster))
        else {
            return Ok(None);
        };
        let from = ReadFrom {
            partition: Some(partition_of(&in_cluster.to_bytes(), partitions)),
            ..ReadFrom::default()
        };
        let Some(node) = client.entity(&in_cluster.to_string(), from.clone()).await? else { return Ok(None) };
        let labels = marks_of(client, &node, from).await?.labels;
        let old = Node { labels, properties: properties_from_wire(node.properties)? };
        let new = Node { properties: record.properties()?, labels: record.marks.labels };
        Ok::<_, ClusterError>(Some((record.place, record.name, [new, old])))
    };
    let refusal = |(place, what): (Place, String)| at(files.name(place))(wrong(format!("{what}: {ADVICE}")));
    let (mut pairs, mut overlaps) =
        (stream::iter(nodes.read()?).map(compare).buffered(IN_FLIGHT), BTreeMap::new());
    while let Some(pair) = pairs.try_next().await? {
        progress.increment();
        let Some((place, key, pair)) = pair.filter(|(_, _, pair)| !is_same_kind(pair)) else { continue };
        if let Some(what) = collision(&key, &pair) {
            return Err(refusal((place, what)));
        }
        let overlap = overlaps
            .entry(place.file())
            .or_insert_with(|| Overlap { first: (place, describe(&key, &pair)), names: Default::default() });
        for (names, node) in overlap.names.iter_mut().zip(&pair) {
            let keys = key_columns(&key, &node.properties);
            names.extend(node.properties.keys().filter(|name| !keys.contains(name)).cloned());
        }
    }
    let is_unrelated = |Overlap { names: [new, old], .. }: &Overlap| {
        !new.is_empty() && !old.is_empty() && new.is_disjoint(old)
    };
    match overlaps.into_values().find(is_unrelated) {
        Some(Overlap { first: (place, what), .. }) => {
            Err(refusal((place, format!("{what}, which has other properties"))))
        }
        None => Ok(()),
    }
}

/// Whether both have labels, and one has all those of the other.
fn is_same_kind([new, old]: &[Node; 2]) -> bool {
    !new.labels.is_disjoint(&old.labels)
        && (new.labels.is_subset(&old.labels) || old.labels.is_subset(&new.labels))
}

fn describe(key: &str, pair: &[Node; 2]) -> String {
    let [new, old] = pair.each_ref().map(|node| match node.labels.is_empty() {
        true => "a node without a label".to_owned(),
        false => node.labels.iter().flat_map(|label| [":", label]).collect(),
    });
    format!("the key {key:?} names {new} here, and {old} in the cluster")
}

/// The evidence that they are different nodes.
fn collision(key: &str, pair @ [new, old]: &[Node; 2]) -> Option<String> {
    let (own, other) = (key_columns(key, &new.properties), key_columns(key, &old.properties));
    let other_column = own.first().zip(other.first()).filter(|_| own.is_disjoint(&other));
    let overwritten = new.properties.iter().find(|(name, value)| {
        !own.contains(name) && old.properties.get(*name).is_some_and(|old| old != *value)
    });
    let are_labelled = [new, old].map(|node| !node.labels.is_empty());
    let why = match (other_column, overwritten) {
        (Some((own, other)), _) => format!(", whose key is its {other:?} and not {own:?}"),
        // Without any labels, that is how a file updates its nodes.
        (None, Some((name, _))) if are_labelled != [false; 2] => format!(", which has another {name:?}"),
        _ if are_labelled == [true; 2] && new.labels.is_disjoint(&old.labels) => String::new(),
        _ => return None,
    };
    Some(describe(key, pair) + &why)
}

/// The properties that repeat a node's key.
pub(super) fn key_columns<'p>(key: &str, properties: &'p Properties) -> BTreeSet<&'p String> {
    let is_key =
        |text: &str| key.strip_suffix(text).is_some_and(|space| space.is_empty() || space.ends_with(':'));
    let holds_key = |value: &Value| match value {
        Value::String(text) => is_key(text),
        Value::Int(number) => is_key(&number.to_string()),
        _ => false,
    };
    properties.iter().filter(|(_, value)| holds_key(value)).map(|(name, _)| name).collect()
}
