//! Key collisions: a file's keys name nodes of the cluster that stand for something else.
//!
//! Tables that number their rows from 1 collide in their first rows, so a sample of each file decides.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_client::{Client, ReadFrom};
use kotoba_consensus::placement::partition_of;
use kotoba_graph::{Cid, Properties, Value};
use kotoba_rpc::{error::ClusterError, wire::convert::properties_from_wire};

use super::{
    IN_FLIGHT,
    load::{Load, Record},
    spill_map::key_hash,
    spools::Spools,
};
use crate::{
    entity::marks_of,
    files::{at, wrong},
};

/// Nodes that are compared for each file and set of labels, and in all.
const SAMPLE: usize = 64;
const SAMPLES_MAX: usize = 4096;
const ADVICE: &str = "--space NAME gives a file its own keys";

#[derive(Debug, PartialEq, Eq)]
enum Collision {
    /// The labels differ, and so does this.
    Certain(String),
    Possible(String),
}

pub(super) async fn check(
    client: &Client,
    load: &mut Load<Spools>,
    partitions: u32,
) -> Result<(), ClusterError> {
    let (mut samples, mut counts) = (Vec::new(), BTreeMap::new());
    for record in load.sink.nodes.read()? {
        let record = record?;
        let count = counts.entry((record.place.file(), record.marks.labels.clone())).or_insert(0);
        if *count == SAMPLE {
            continue;
        }
        let known = load.sink.named.get(key_hash(record.name.as_bytes()))?.unwrap_or_default();
        if let Some((there, _)) = known.there.filter(|(there, _)| known.new != Some(*there)) {
            *count += 1;
            samples.push((record, Cid::from_digest(there)));
        }
        if samples.len() == SAMPLES_MAX || counts.len() > SAMPLES_MAX {
            break;
        }
    }
    let compare = |(record, there): (Record<String>, Cid)| async move {
        let from =
            ReadFrom { partition: Some(partition_of(&there.to_bytes(), partitions)), ..ReadFrom::default() };
        let Some(node) = client.entity(&there.to_string(), from.clone()).await? else { return Ok(None) };
        let (labels, properties) =
            (marks_of(client, &node, from).await?.labels, properties_from_wire(node.properties)?);
        let found =
            collision(&record.name, (&record.marks.labels, &record.properties()?), (&labels, &properties));
        Ok::<_, ClusterError>(found.map(|found| (record.place, found)))
    };
    let (mut found, mut possible) = (stream::iter(samples).map(compare).buffered(IN_FLIGHT), BTreeMap::new());
    while let Some(found) = found.try_next().await? {
        match found {
            Some((place, Collision::Certain(what))) => {
                let what = format!("{what}: {ADVICE}, and --merge-labels says that they are one node");
                return Err(at(load.files.name(place))(wrong(what)));
            }
            Some((place, Collision::Possible(what))) => {
                _ = possible.entry(place.file()).or_insert((place, what));
            }
            None => {}
        }
    }
    for (place, what) in possible.into_values() {
        let notice = format!("{}: {what}, and they become one node; {ADVICE}", load.files.name(place));
        load.tell(notice);
    }
    Ok(())
}

type Node<'n> = (&'n BTreeSet<String>, &'n Properties);

fn collision(key: &str, (labels, properties): Node<'_>, (old_labels, old): Node<'_>) -> Option<Collision> {
    if !labels.is_disjoint(old_labels) {
        return None;
    }
    let name = |labels: &BTreeSet<String>| match labels.is_empty() {
        true => "a node without a label".to_owned(),
        false => labels.iter().flat_map(|label| [":", label]).collect(),
    };
    let what =
        format!("the key {key:?} names {} here, and {} in the cluster", name(labels), name(old_labels));
    let (own, other) = (key_columns(key, properties), key_columns(key, old));
    let other_column = own.first().zip(other.first()).filter(|_| own.is_disjoint(&other));
    let other_column =
        other_column.map(|(own, other)| format!("{what}, whose key is its {other:?} and not {own:?}"));
    let overwritten = properties.iter().find(|(name, value)| old.get(*name).is_some_and(|old| old != *value));
    let overwritten = overwritten.map(|(name, _)| format!("{what}, which has another {name:?}"));
    match (labels.is_empty(), old_labels.is_empty()) {
        (true, true) => other_column.map(Collision::Possible),
        (false, false) => {
            Some(other_column.or(overwritten).map_or(Collision::Possible(what), Collision::Certain))
        }
        _ => other_column.or(overwritten).map(Collision::Possible),
    }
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
