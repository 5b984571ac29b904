//! Values of statements as protobuf.
#![expect(clippy::disallowed_types, reason = "protobuf maps are hash maps")]

use std::{collections::HashMap, sync::Arc};

use kotoba_base::limits::VALUE_DEPTH_MAX;
use kotoba_db_cluster_proto::v1::{self, datum::Kind};
use kotoba_error::ClusterError;
use kotoba_graph::Cid;
use kotoba_query::{Map, Node, NodeId, Path, Point, Relationship, RelationshipId, Value, excerpt, temporal};

use super::{convert::cid, errors::malformed};

/// Encodes a value.
pub fn datum(value: &Value) -> v1::Datum {
    let temporal = |kind: &str| {
        let text = temporal::to_text(value).unwrap_or_default();
        Kind::Temporal(v1::Temporal { kind: kind.to_owned(), text })
    };
    let kind = match value {
        Value::Null => Kind::Null(v1::NullValue::NullValue.into()),
        Value::Boolean(truth) => Kind::Boolean(*truth),
        Value::Integer(number) => Kind::Integer(*number),
        Value::Float(number) => Kind::Float(*number),
        Value::String(text) => Kind::Text(text.to_string()),
        Value::Bytes(bytes) => Kind::Bytes(bytes.to_vec().into()),
        Value::List(items) => Kind::List(list(items)),
        Value::Map(entries) => Kind::Map(v1::DatumMap { entries: data(entries) }),
        Value::Date(_) => temporal("date"),
        Value::LocalTime(_) => temporal("localtime"),
        Value::Time(_) => temporal("time"),
        Value::LocalDateTime(_) => temporal("localdatetime"),
        Value::DateTime(_) => temporal("datetime"),
        Value::Duration(_) => temporal("duration"),
        Value::Point(Point { srid, x, y, z }) => Kind::Point(v1::Point { srid: *srid, x: *x, y: *y, z: *z }),
        Value::Node(node) => Kind::Node(graph_node(node)),
        Value::Relationship(relationship) => Kind::Relationship(graph_relationship(relationship)),
        Value::Path(path) => Kind::Path(v1::GraphPath {
            nodes: path.nodes.iter().map(|node| graph_node(node)).collect(),
            relationships: path.relationships.iter().map(|step| graph_relationship(step)).collect(),
        }),
    };
    v1::Datum { kind: Some(kind) }
}

/// Encodes a row or a list.
pub fn list(items: &[Value]) -> v1::DatumList {
    v1::DatumList { items: items.iter().map(datum).collect() }
}

fn data(entries: &Map) -> HashMap<String, v1::Datum> {
    entries.iter().map(|(name, value)| (name.to_string(), datum(value))).collect()
}

fn graph_node(node: &Node) -> v1::GraphNode {
    v1::GraphNode {
        cid: Cid::from_digest(node.id.0).to_string(),
        labels: node.labels.iter().map(ToString::to_string).collect(),
        properties: data(&node.properties),
    }
}

fn graph_relationship(relationship: &Relationship) -> v1::GraphRelationship {
    let text = |digest| Cid::from_digest(digest).to_string();
    v1::GraphRelationship {
        cid: text(relationship.id.0),
        r#type: relationship.kind.to_string(),
        start: text(relationship.start.0),
        end: text(relationship.end.0),
        properties: data(&relationship.properties),
    }
}

/// Decodes a map of values.
///
/// # Errors
/// If a value is malformed.
pub fn values(entries: HashMap<String, v1::Datum>) -> Result<Map, ClusterError> {
    values_within(entries, VALUE_DEPTH_MAX)
}

/// Decodes a value.
///
/// # Errors
/// If it is malformed.
pub fn value(datum: v1::Datum) -> Result<Value, ClusterError> {
    value_within(datum, VALUE_DEPTH_MAX)
}

fn values_within(entries: HashMap<String, v1::Datum>, depth: usize) -> Result<Map, ClusterError> {
    entries.into_iter().map(|(name, datum)| Ok((Arc::from(name), value_within(datum, depth)?))).collect()
}

fn value_within(datum: v1::Datum, depth: usize) -> Result<Value, ClusterError> {
    let deeper =
        || depth.checked_sub(1).ok_or_else(|| malformed("a value of a statement is nested too deeply"));
    Ok(match datum.kind {
        None => return Err(malformed("a value of a statement is empty")),
        Some(Kind::Null(_)) => Value::Null,
        Some(Kind::Boolean(truth)) => Value::Boolean(truth),
        Some(Kind::Integer(number)) => Value::Integer(number),
        Some(Kind::Float(number)) => Value::Float(number),
        Some(Kind::Text(text)) => Value::String(text.into()),
        Some(Kind::Bytes(bytes)) => Value::Bytes(bytes.to_vec().into()),
        Some(Kind::List(list)) => {
            let depth = deeper()?;
            let items = list.items.into_iter().map(|item| value_within(item, depth));
            Value::List(Arc::new(items.collect::<Result<_, _>>()?))
        }
        Some(Kind::Map(map)) => Value::Map(Arc::new(values_within(map.entries, deeper()?)?)),
        Some(Kind::Temporal(v1::Temporal { kind, text })) => temporal::from_external_text(&kind, &text)
            .ok_or_else(|| malformed(format!("{:?} is no {}", excerpt(&text), excerpt(&kind))))?,
        Some(Kind::Point(v1::Point { srid, x, y, z })) => Value::Point(Point { srid, x, y, z }),
        Some(Kind::Node(node)) => Value::Node(Arc::new(node_of(node, deeper()?)?)),
        Some(Kind::Relationship(relationship)) => {
            Value::Relationship(Arc::new(relationship_of(relationship, deeper()?)?))
        }
        Some(Kind::Path(path)) => {
            let depth = deeper()?;
            let nodes = path.nodes.into_iter().map(|node| node_of(node, depth).map(Arc::new));
            let steps = path.relationships.into_iter().map(|step| relationship_of(step, depth).map(Arc::new));
            let (nodes, relationships) = (nodes.collect::<Result<_, _>>()?, steps.collect::<Result<_, _>>()?);
            Value::Path(Arc::new(Path { nodes, relationships }))
        }
    })
}

fn node_of(node: v1::GraphNode, depth: usize) -> Result<Node, ClusterError> {
    Ok(Node {
        id: NodeId(*cid(&node.cid)?.digest()),
        labels: node.labels.into_iter().map(Arc::from).collect(),
        properties: values_within(node.properties, depth)?,
    })
}

fn relationship_of(relationship: v1::GraphRelationship, depth: usize) -> Result<Relationship, ClusterError> {
    Ok(Relationship {
        id: RelationshipId(*cid(&relationship.cid)?.digest()),
        kind: relationship.r#type.into(),
        start: NodeId(*cid(&relationship.start)?.digest()),
        end: NodeId(*cid(&relationship.end)?.digest()),
        properties: values_within(relationship.properties, depth)?,
    })
}
