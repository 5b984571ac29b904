//! The nodes and relationships of a result, each once, for the page's graph view.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_base::limits::{PAGE_NODES_MAX, PAGE_ROWS_MAX};
use kotoba_graph::Cid;
use kotoba_query::{Literal, Map, Node, NodeId, Relationship, RelationshipId, Value};
use serde::Serialize;

#[derive(Default, Serialize)]
pub(super) struct Picture {
    nodes: Vec<Vertex>,
    relationships: Vec<Edge>,
    is_cut: bool,
    #[serde(skip)]
    indexes: BTreeMap<NodeId, usize>,
    #[serde(skip)]
    drawn: BTreeSet<RelationshipId>,
}

/// A node that is known only as the end of a relationship has no `properties`.
#[derive(Default, Serialize)]
struct Vertex {
    cid: String,
    labels: Vec<String>,
    properties: Option<Vec<Property>>,
}

/// Its endpoints are indexes into the nodes.
#[derive(Serialize)]
struct Edge {
    cid: String,
    start: usize,
    end: usize,
    kind: String,
    properties: Vec<Property>,
}

#[derive(Serialize)]
struct Property {
    name: String,
    /// A string as it is, and any other value as a literal.
    text: String,
    is_string: bool,
}

fn properties(map: &Map) -> Vec<Property> {
    let property = |(name, value): (&std::sync::Arc<str>, &Value)| match value {
        Value::String(text) => Property { name: name.to_string(), text: text.to_string(), is_string: true },
        other => Property { name: name.to_string(), text: Literal(other).to_string(), is_string: false },
    };
    map.iter().map(property).collect()
}

impl Picture {
    fn index(&mut self, id: NodeId) -> Option<usize> {
        if !self.indexes.contains_key(&id) && self.nodes.len() < PAGE_NODES_MAX {
            self.indexes.insert(id, self.nodes.len());
            self.nodes.push(Vertex { cid: Cid::from_digest(id.0).to_string(), ..Vertex::default() });
        }
        let index = self.indexes.get(&id).copied();
        self.is_cut |= index.is_none();
        index
    }

    pub(super) fn add_node(&mut self, node: &Node) {
        let Some(index) = self.index(node.id) else { return };
        let vertex = &mut self.nodes[index];
        if vertex.properties.is_none() {
            vertex.labels = node.labels.iter().map(ToString::to_string).collect();
            vertex.properties = Some(properties(&node.properties));
        }
    }

    pub(super) fn add_relationship(&mut self, relationship: &Relationship) {
        if !self.drawn.insert(relationship.id) {
            return;
        }
        if self.relationships.len() == PAGE_ROWS_MAX {
            self.is_cut = true;
        } else if let Some((start, end)) = self.index(relationship.start).zip(self.index(relationship.end)) {
            self.relationships.push(Edge {
                cid: Cid::from_digest(relationship.id.0).to_string(),
                start,
                end,
                kind: relationship.kind.to_string(),
                properties: properties(&relationship.properties),
            });
        }
    }
}
