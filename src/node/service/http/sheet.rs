//! A result as the page shows it: cells as text, and the nodes and relationships in them.
//!
//! Text, since a browser rounds large integers. Its length is bounded while it is written: a list may hold one large value a
//! million times and take hardly any memory before.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
};

use serde::Serialize;

use crate::{
    graph::Cid,
    limits::{PAGE_NODES_MAX, PAGE_RESULT_BYTES_MAX, PAGE_ROWS_MAX},
    query::{Map, Node, NodeId, Path, Relationship, RelationshipId, Value, show},
};

/// The properties that a node is called by. Without any, its first one that is a text or a number.
const CAPTIONS: [&str; 4] = ["name", "title", "id", "key"];
/// What a cell takes of the budget beside its text: empty ones are not free.
const CELL_BYTES: usize = 16;

/// The rows so far.
#[derive(Default)]
pub(super) struct Sheet {
    pub(super) rows: Vec<Vec<String>>,
    pub(super) picture: Picture,
    /// The one that is being written.
    cell: String,
    bytes: usize,
}

impl Sheet {
    /// Adds a row.
    ///
    /// # Errors
    /// Where it does not fit as a whole.
    pub(super) fn add(&mut self, row: &[Value]) -> fmt::Result {
        if self.rows.len() == PAGE_ROWS_MAX {
            return Err(fmt::Error);
        }
        let mut cells = Vec::new();
        let written = row.iter().try_for_each(|value| {
            self.bytes += CELL_BYTES;
            let written = match value {
                Value::String(text) => self.write_str(text),
                value => self.value(value),
            };
            cells.push(std::mem::take(&mut self.cell));
            written
        });
        self.rows.push(cells);
        written
    }

    fn value(&mut self, value: &Value) -> fmt::Result {
        match value {
            Value::String(text) => write!(self, "{text:?}"),
            Value::Bytes(bytes) => write!(self, "<{} bytes>", bytes.len()),
            Value::List(items) => {
                self.write_str("[")?;
                for (nth, item) in items.iter().enumerate() {
                    self.write_str(if nth == 0 { "" } else { ", " })?;
                    self.value(item)?;
                }
                self.write_str("]")
            }
            Value::Map(map) => self.map(map),
            Value::Node(node) => self.node(node),
            Value::Relationship(relationship) => self.relationship(relationship),
            Value::Path(path) => self.path(path),
            scalar => self.write_str(&show(scalar)),
        }
    }

    fn map(&mut self, map: &Map) -> fmt::Result {
        self.write_str("{")?;
        for (nth, (name, value)) in map.iter().enumerate() {
            write!(self, "{}{name}: ", if nth == 0 { "" } else { ", " })?;
            self.value(value)?;
        }
        self.write_str("}")
    }

    fn node(&mut self, node: &Node) -> fmt::Result {
        let start = self.cell.len();
        self.write_str("(")?;
        node.labels.iter().try_for_each(|label| write!(self, ":{label}"))?;
        if !node.properties.is_empty() {
            self.write_str(if node.labels.is_empty() { "" } else { " " })?;
            self.map(&node.properties)?;
        }
        self.write_str(")")?;
        self.picture.add_node(node, &self.cell[start..]);
        Ok(())
    }

    fn relationship(&mut self, relationship: &Relationship) -> fmt::Result {
        let start = self.cell.len();
        write!(self, "[:{}", relationship.kind)?;
        if !relationship.properties.is_empty() {
            self.write_str(" ")?;
            self.map(&relationship.properties)?;
        }
        self.write_str("]")?;
        self.picture.add_relationship(relationship, &self.cell[start..]);
        Ok(())
    }

    fn path(&mut self, path: &Path) -> fmt::Result {
        for (nth, node) in path.nodes.iter().enumerate() {
            self.node(node)?;
            if let Some(step) = path.relationships.get(nth) {
                let (before, after) = if step.start == node.id { ("-", "->") } else { ("<-", "-") };
                self.write_str(before)?;
                self.relationship(step)?;
                self.write_str(after)?;
            }
        }
        Ok(())
    }
}

impl fmt::Write for Sheet {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.cell += &text[..text.floor_char_boundary(PAGE_RESULT_BYTES_MAX.saturating_sub(self.bytes))];
        self.bytes += text.len();
        if self.bytes > PAGE_RESULT_BYTES_MAX {
            self.cell.push('…');
            return Err(fmt::Error);
        }
        Ok(())
    }
}

/// Each node and relationship once.
#[derive(Default, Serialize)]
pub(super) struct Picture {
    nodes: Vec<Vertex>,
    relationships: Vec<Edge>,
    is_cut: bool,
    #[serde(skip)]
    places: BTreeMap<NodeId, usize>,
    #[serde(skip)]
    drawn: BTreeSet<RelationshipId>,
}

/// Of a node that is known only as the end of a relationship, all but the CID is empty.
#[derive(Default, Serialize)]
struct Vertex {
    cid: String,
    label: String,
    caption: String,
    text: String,
}

/// Its ends are places among the nodes.
#[derive(Serialize)]
struct Edge {
    start: usize,
    end: usize,
    kind: String,
    text: String,
}

impl Picture {
    fn place(&mut self, id: NodeId) -> Option<usize> {
        if !self.places.contains_key(&id) && self.nodes.len() < PAGE_NODES_MAX {
            self.places.insert(id, self.nodes.len());
            self.nodes.push(Vertex { cid: Cid::from_digest(id.0).to_string(), ..Vertex::default() });
        }
        let place = self.places.get(&id).copied();
        self.is_cut |= place.is_none();
        place
    }

    fn add_node(&mut self, node: &Node, text: &str) {
        let Some(place) = self.place(node.id) else { return };
        let named = CAPTIONS.iter().filter_map(|name| node.properties.get(*name));
        let caption = named.chain(node.properties.values()).find_map(|value| match value {
            Value::String(text) => Some(format!("{text:.24}")),
            Value::Integer(number) => Some(number.to_string()),
            _ => None,
        });
        let vertex = &mut self.nodes[place];
        vertex.label = node.labels.first().map(ToString::to_string).unwrap_or_default();
        vertex.caption = caption.unwrap_or_default();
        text.clone_into(&mut vertex.text);
    }

    fn add_relationship(&mut self, relationship: &Relationship, text: &str) {
        if !self.drawn.insert(relationship.id) {
            return;
        }
        if self.relationships.len() == PAGE_ROWS_MAX {
            self.is_cut = true;
        } else if let Some((start, end)) = self.place(relationship.start).zip(self.place(relationship.end)) {
            self.relationships.push(Edge {
                start,
                end,
                kind: relationship.kind.to_string(),
                text: text.to_owned(),
            });
        }
    }
}
