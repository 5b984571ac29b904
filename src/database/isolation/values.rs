//! Converts between stored blocks and query values.
//!
//! Queries have types that blocks lack: temporal values, points and non-finite floats. These are stored as readable strings and lists,
//! and the block's metadata records the type of each such property.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::hashed::HashSet;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    self as graph, BlockContents, Marks, Properties,
    mvcc::{Filter, Found, ValueHash, brief},
};
use kotoba_query::{
    Map, Node, NodeFilter, NodeId, Point, Relationship, RelationshipId, SearchIndex, Value, excerpt,
    map_bytes, temporal,
};

/// The type tag of a non-finite float, which has no canonical encoding.
const FLOAT: &str = "float";
const POINT: &str = "point";
/// The key of the map that represents a link among query values. No property can have this name.
const LINK: &str = "/";

fn damaged() -> ClusterError {
    ClusterError::new(ErrorCode::DataDirDamaged, "a block of an entity cannot be read")
}

/// Interns the name of a label, type or property. All entities share the same few, and comparing them is fast only while they are in
/// the CPU cache.
fn shared(name: &str) -> Arc<str> {
    const NAMES_MAX: usize = 1024;
    const NAME_BYTES_MAX: usize = 128;
    thread_local! {
        static NAMES: RefCell<HashSet<Arc<str>>> = RefCell::default();
    }
    NAMES.with_borrow_mut(|names| {
        names.get(name).cloned().unwrap_or_else(|| {
            if names.len() >= NAMES_MAX {
                names.clear();
            }
            let name = Arc::<str>::from(name);
            names.extend((name.len() <= NAME_BYTES_MAX).then(|| Arc::clone(&name)));
            name
        })
    })
}

/// Decodes a node of a read response.
pub fn node(found: &Found) -> Result<Arc<Node>, ClusterError> {
    node_of(found.identity, &found.block)
}

/// Decodes only some properties of a node, and no labels. For none, it needs no block.
pub fn pruned_node(found: &Found, names: &[Arc<str>]) -> Result<Arc<Node>, ClusterError> {
    if names.is_empty() {
        return Ok(Node::bare(NodeId(found.identity)));
    }
    let contents = BlockContents::read(&found.block).map_err(|_| damaged())?;
    let properties = properties_of(contents, |name| names.iter().any(|wanted| **wanted == *name))?;
    Ok(Arc::new(Node { id: NodeId(found.identity), labels: BTreeSet::new(), properties }))
}

/// Decodes a node from its block.
pub fn node_of(identity: [u8; 32], block: &[u8]) -> Result<Arc<Node>, ClusterError> {
    let contents = BlockContents::read(block).map_err(|_| damaged())?;
    let mut labels = BTreeSet::new();
    labels.extend(contents.labels.iter().map(|label| shared(label)));
    Ok(Arc::new(Node { id: NodeId(identity), labels, properties: properties_of(contents, |_| true)? }))
}

/// Decodes a relationship of a read response. Without a block it has no properties.
pub fn relationship(found: &Found) -> Result<Arc<Relationship>, ClusterError> {
    let edge = found.edge.as_ref().ok_or_else(damaged)?;
    relationship_of(found.identity, &edge.label, [edge.source, edge.target], &found.block)
}

/// Decodes a version of a relationship.
pub fn relationship_of(
    identity: [u8; 32],
    label: &str,
    [source, target]: [[u8; 32]; 2],
    block: &[u8],
) -> Result<Arc<Relationship>, ClusterError> {
    let properties = match block {
        [] => Map::new(),
        _ => properties_of(BlockContents::read(block).map_err(|_| damaged())?, |_| true)?,
    };
    Ok(Arc::new(Relationship {
        id: RelationshipId(identity),
        kind: shared(label),
        start: NodeId(source),
        end: NodeId(target),
        properties,
    }))
}

/// Decodes the properties that a search index takes. `None`: the entity is deleted, or is a node with none of its labels.
pub fn indexed_properties(found: &Found, index: &SearchIndex) -> Result<Option<Map>, ClusterError> {
    let contents = BlockContents::read(&found.block).map_err(|_| damaged())?;
    let is_covered =
        found.edge.is_some() || index.labels.iter().any(|label| contents.labels.contains(&&**label));
    let is_indexed = |name: &str| index.properties.iter().any(|indexed| **indexed == *name);
    (is_covered && !found.deleted).then(|| properties_of(contents, is_indexed)).transpose()
}

fn properties_of(contents: BlockContents<'_>, is_wanted: impl Fn(&str) -> bool) -> Result<Map, ClusterError> {
    let mut properties = Map::new();
    let add = |(name, value, kind)| match value_of(value, kind) {
        Value::Null => {}
        value => _ = properties.insert(shared(name), value),
    };
    contents.for_each_property(is_wanted, add).map_err(|_| damaged())?;
    Ok(properties)
}

/// Converts a stored property to a query value, by its type tag.
fn value_of(value: graph::Value, kind: Option<&str>) -> Value {
    match value {
        graph::Value::Null => Value::Null,
        graph::Value::Bool(truth) => Value::Boolean(truth),
        graph::Value::Int(number) => Value::Integer(number),
        graph::Value::Float(number) => Value::Float(number),
        graph::Value::Bytes(bytes) => Value::Bytes(bytes.into()),
        graph::Value::Link(cid) => {
            Value::Map(Arc::new([(Arc::from(LINK), Value::String(cid.to_string().into()))].into()))
        }
        graph::Value::Map(entries) => {
            let entry = |(name, value): (String, _)| (Arc::from(name), value_of(value, None));
            Value::Map(Arc::new(entries.into_iter().map(entry).collect()))
        }
        graph::Value::Array(items)
            if kind == Some(POINT) && items.iter().all(|item| number(item).is_some()) =>
        {
            point_of(&items).unwrap_or(Value::Null)
        }
        graph::Value::Array(items) => {
            Value::List(Arc::new(items.into_iter().map(|item| value_of(item, kind)).collect()))
        }
        graph::Value::String(text) => match kind {
            Some(FLOAT) => text.parse().map_or_else(|_| Value::String(text.into()), Value::Float),
            Some(kind) => temporal::from_text(kind, &text).unwrap_or_else(|| Value::String(text.into())),
            None => Value::String(text.into()),
        },
    }
}

#[expect(clippy::cast_precision_loss, reason = "coordinates are floats")]
fn number(value: &graph::Value) -> Option<f64> {
    match value {
        graph::Value::Int(number) => Some(*number as f64),
        graph::Value::Float(number) => Some(*number),
        _ => None,
    }
}

fn point_of(items: &[graph::Value]) -> Option<Value> {
    let number = |at: usize| items.get(at).and_then(number);
    let srid = match items.first() {
        Some(graph::Value::Int(srid)) => u32::try_from(*srid).ok()?,
        _ => return None,
    };
    Some(Value::Point(Point { srid, x: number(1)?, y: number(2)?, z: number(3) }))
}

/// Converts properties to their stored form, with their type tags.
///
/// # Errors
/// If a value cannot be a property.
pub fn to_properties(properties: &Map) -> Result<(Properties, BTreeMap<String, String>), ClusterError> {
    let (mut stored, mut types) = (Properties::new(), BTreeMap::new());
    for (name, value) in properties {
        let (value, kind) = to_property(name, value)?;
        types.extend(kind.map(|kind| (name.to_string(), kind.to_owned())));
        stored.insert(name.to_string(), value);
    }
    Ok((stored, types))
}

/// Fails like [`to_properties`], and converts only the values that may be refused.
pub(crate) fn check_properties(properties: &Map) -> Result<(), ClusterError> {
    let is_plain = |value: &Value| {
        matches!(value, Value::Boolean(_) | Value::Integer(_) | Value::Float(_) | Value::String(_))
    };
    let mut others = properties.iter().filter(|(name, value)| ***name == *LINK || !is_plain(value));
    others.try_for_each(|(name, value)| to_property(name, value).map(drop))
}

fn to_property(name: &str, value: &Value) -> Result<(graph::Value, Option<&'static str>), ClusterError> {
    let (value, kind) = to_value(name, value)?;
    value.check().map_err(|error| refuse(name, &error.to_string()))?;
    if name == LINK { Err(refuse(name, "no property can have this name")) } else { Ok((value, kind)) }
}

fn refuse(name: &str, why: &str) -> ClusterError {
    ClusterError::new(ErrorCode::Statement, format!("property {:?} cannot be stored: {why}", excerpt(name)))
}

fn to_value(name: &str, value: &Value) -> Result<(graph::Value, Option<&'static str>), ClusterError> {
    let text = |kind| {
        // A parameter can hold what no function returns, and that would be read back as a string.
        let text = temporal::to_text(value).filter(|text| temporal::from_text(kind, text).is_some());
        let text = text.ok_or_else(|| refuse(name, "its year, offset or zone name is out of range"))?;
        Ok((graph::Value::String(text), Some(kind)))
    };
    Ok(match value {
        Value::Null => (graph::Value::Null, None),
        Value::Boolean(truth) => (graph::Value::Bool(*truth), None),
        Value::Integer(number) => (graph::Value::Int(*number), None),
        Value::Float(number) if number.is_finite() => (graph::Value::Float(*number), None),
        Value::Float(number) => (graph::Value::String(number.to_string()), Some(FLOAT)),
        Value::String(text) => (graph::Value::String(text.to_string()), None),
        Value::Bytes(bytes) => (graph::Value::Bytes(bytes.to_vec()), None),
        Value::Date(_) => return text("date"),
        Value::LocalTime(_) => return text("localtime"),
        Value::Time(_) => return text("time"),
        Value::LocalDateTime(_) => return text("localdatetime"),
        Value::DateTime(_) => return text("datetime"),
        Value::Duration(_) => return text("duration"),
        Value::Point(Point { srid, x, y, z }) => {
            let numbers = [Some(*x), Some(*y), *z].into_iter().flatten().map(graph::Value::Float);
            let srid = graph::Value::Int(i64::from(*srid));
            (graph::Value::Array(std::iter::once(srid).chain(numbers).collect()), Some(POINT))
        }
        Value::List(items) => {
            let (mut stored, mut kinds) = (Vec::with_capacity(items.len()), BTreeSet::new());
            for item in items.iter() {
                let (item, kind) = to_value(name, item)?;
                kinds.extend((item != graph::Value::Null).then_some(kind));
                stored.push(item);
            }
            let mut kinds = kinds.into_iter();
            match (kinds.next(), kinds.next()) {
                (kind, None) => (graph::Value::Array(stored), kind.flatten()),
                _ if items
                    .iter()
                    .all(|item| matches!(item, Value::Null | Value::Integer(_) | Value::Float(_))) =>
                {
                    (graph::Value::Array(stored), Some(FLOAT))
                }
                _ => return Err(refuse(name, "it is a list of values of different kinds")),
            }
        }
        Value::Map(entries) => match (entries.len(), entries.get(LINK)) {
            (1, Some(Value::String(cid))) => {
                let cid = cid.parse().map_err(|_| refuse(name, "it is a link to no CID"))?;
                (graph::Value::Link(cid), None)
            }
            _ => {
                let mut stored = BTreeMap::new();
                for (entry, value) in entries.iter() {
                    let (value, kind) = to_value(name, value)?;
                    if kind.is_some() {
                        return Err(refuse(
                            name,
                            "a map cannot hold temporal values, points, NaN or infinity",
                        ));
                    }
                    stored.insert(entry.to_string(), value);
                }
                (graph::Value::Map(stored), None)
            }
        },
        Value::Node(_) | Value::Relationship(_) | Value::Path(_) => {
            return Err(refuse(name, "it is a part of the graph; store what identifies it instead"));
        }
    })
}

/// The metadata that an entity's block has beside its properties.
pub fn marks(labels: &BTreeSet<Arc<str>>, types: BTreeMap<String, String>) -> Marks {
    Marks { labels: labels.iter().map(ToString::to_string).collect(), types, edge_key: None }
}

/// A filter that partitions apply, as far as they can; [`passes`] does the rest.
pub fn filter(filter: &NodeFilter) -> Filter {
    let brief = |(name, value): &(Arc<str>, Value)| Some((name.to_string(), value_hash(name, value)?));
    Filter {
        labels: filter.labels.iter().map(ToString::to_string).collect(),
        equal: filter.equal.iter().filter_map(brief).collect(),
    }
}

pub fn value_hash(name: &str, value: &Value) -> Option<ValueHash> {
    // Equal times have one text: the same instant in two zones is two values.
    let (value, kind) = to_value(name, value).ok()?;
    brief(&value, kind)
}

/// An estimate of the bytes that a node keeps alive.
pub fn node_bytes(node: &Node) -> usize {
    const SET: usize = 224;
    size_of::<Node>()
        + SET
        + node.labels.iter().map(|label| 32 + label.len()).sum::<usize>()
        + map_bytes(&node.properties)
}

/// An estimate of the bytes that a relationship keeps alive.
pub fn relationship_bytes(relationship: &Relationship) -> usize {
    size_of::<Relationship>() + 48 + relationship.kind.len() + map_bytes(&relationship.properties)
}

/// Whether a node passes a filter.
pub fn passes(node: &Node, filter: &NodeFilter) -> bool {
    filter.labels.iter().all(|label| node.labels.contains(label))
        && filter.equal.iter().all(|(name, wanted)| {
            node.properties.get(name).is_some_and(|value| kotoba_query::is_equal(value, wanted) == Some(true))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_values_are_rewritten_and_sought_unchanged() {
        for (kind, stored) in [
            ("datetime", graph::Value::from("2020-01-15T09:00+05:00[Europe/Berlin]")),
            ("datetime", "2020-01-15T09:00+05:00[Asia/Newtown]".into()),
            ("time", "07:15Z".into()),
            (FLOAT, graph::Value::Array(vec![graph::Value::Float(1.5), "NaN".into(), "-inf".into()])),
        ] {
            let value = value_of(stored.clone(), Some(kind));
            assert_eq!(value_hash("x", &value), brief(&stored, Some(kind)));
            assert_eq!(to_value("x", &value).unwrap(), (stored, Some(kind)));
        }
    }

    #[test]
    fn values_that_would_change_their_type_are_refused() {
        let ambiguous = Value::List(Arc::new(vec![Value::String("NaN".into()), Value::Float(f64::NAN)]));
        for value in [ambiguous, Value::Date(kotoba_query::Date { days: i64::MAX })] {
            assert!(to_value("x", &value).is_err(), "{value:?}");
        }
    }

    #[test]
    fn times_are_sought_under_what_the_index_has_for_them() {
        for (kind, stored, sought) in [
            ("date", "2020-01-03", "2020003"),
            ("datetime", "2020-01-03T10:00Z", "2020-01-03T10:00:00.000+00:00"),
            ("duration", "PT1H", "PT60M"),
        ] {
            let sought = temporal::from_external_text(kind, sought).unwrap();
            let asked = filter(&NodeFilter { labels: vec!["L".into()], equal: vec![("x".into(), sought)] });
            assert_eq!(asked.equal, [("x".to_owned(), brief(&stored.into(), Some(kind)).unwrap())]);
        }
    }
}
