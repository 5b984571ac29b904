//! What rows weigh.

use std::{mem::size_of, sync::Arc};

use super::{
    super::value::{Map, Node, Value},
    Row,
};

/// Bytes of an entry of a map, beside its key and value.
const ENTRY: usize = 32;

/// Bytes that a row takes, about.
pub(super) fn row_weight(row: &Row) -> usize {
    size_of::<Row>() + row.values.iter().map(weight).sum::<usize>()
}

/// Bytes that a value takes, about. What several values share is divided among them.
pub(crate) fn weight(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len() / Arc::strong_count(text),
            Value::Bytes(bytes) => bytes.len() / Arc::strong_count(bytes),
            Value::List(items) => items.iter().map(weight).sum::<usize>() / Arc::strong_count(items),
            Value::Map(map) => map_weight(map) / Arc::strong_count(map),
            Value::Node(node) => node_weight(node),
            Value::Relationship(found) => (160 + map_weight(&found.properties)) / Arc::strong_count(found),
            Value::Path(path) => {
                (path.nodes.len() * 96 + path.relationships.len() * 160) / Arc::strong_count(path)
            }
            _ => 0,
        }
}

pub(super) fn node_weight(node: &Arc<Node>) -> usize {
    (96 + map_weight(&node.properties)) / Arc::strong_count(node)
}

fn map_weight(map: &Map) -> usize {
    map.values().map(|value| ENTRY + weight(value)).sum()
}

/// Bytes that a map keeps alive, about, whoever shares its values now.
#[cfg(feature = "node")]
pub(crate) fn map_bytes(map: &Map) -> usize {
    /// A node of the tree has room for eleven entries, and holds about eight.
    const TREE_NODE: usize = 11 * size_of::<(Arc<str>, Value)>() + 16;
    fn bytes(value: &Value) -> usize {
        match value {
            Value::String(text) => ENTRY + text.len(),
            Value::Bytes(bytes) => ENTRY + bytes.len(),
            Value::List(items) => items.iter().map(|item| size_of::<Value>() + bytes(item)).sum(),
            Value::Map(map) => map_bytes(map),
            _ => 0,
        }
    }
    map.len().div_ceil(8) * TREE_NODE
        + map.iter().map(|(name, value)| ENTRY + name.len() + bytes(value)).sum::<usize>()
}
