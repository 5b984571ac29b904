//! A statement's own writes.
//!
//! Rows carry entities as they were read. Rewriting all rows after each write would be quadratic, so an expression looks an
//! entity up here when it reads labels or properties, and only result rows are rewritten.

use std::sync::Arc;

use kotoba_base::hashed::{HashMap, HashSet};

use crate::model::{
    error::Error,
    meter::{Meter, shallow_bytes},
    value::{Map, Node, NodeId, Path, Relationship, RelationshipId, Value},
};

/// The latest versions of the entities that a statement has changed or deleted.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    pub(crate) nodes: HashMap<NodeId, Arc<Node>>,
    pub(crate) relationships: HashMap<RelationshipId, Arc<Relationship>>,
    pub(crate) deleted_nodes: HashSet<NodeId>,
    pub(crate) deleted_relationships: HashSet<RelationshipId>,
}

impl Overlay {
    pub(crate) fn node<'a>(&'a self, read: &'a Arc<Node>) -> &'a Arc<Node> {
        self.nodes.get(&read.id).unwrap_or(read)
    }

    pub(crate) fn relationship<'a>(&'a self, read: &'a Arc<Relationship>) -> &'a Arc<Relationship> {
        self.relationships.get(&read.id).unwrap_or(read)
    }

    pub(crate) fn is_deleted(&self, entity: &Value) -> bool {
        match entity {
            Value::Node(node) => self.deleted_nodes.contains(&node.id),
            Value::Relationship(relationship) => self.deleted_relationships.contains(&relationship.id),
            _ => false,
        }
    }

    /// Replaces the entities in result values by their latest versions.
    pub(crate) fn apply<'v>(
        &self,
        values: impl Iterator<Item = &'v mut Value>,
        meter: &Meter,
    ) -> Result<(), Error> {
        if self.nodes.is_empty() && self.relationships.is_empty() {
            return Ok(());
        }
        let mut rewriter = Rewriter { overlay: self, meter, shared: HashMap::default() };
        for value in values {
            if let Some(latest) = rewriter.rewrite(value)? {
                *value = latest;
            }
        }
        Ok(())
    }
}

struct Rewriter<'a> {
    overlay: &'a Overlay,
    meter: &'a Meter,
    /// Shared lists and maps by address, with what they became: each is rewritten once.
    shared: HashMap<usize, (Value, Option<Value>)>,
}

impl Rewriter<'_> {
    /// `None`: nothing in the value has changed.
    fn rewrite(&mut self, value: &Value) -> Result<Option<Value>, Error> {
        let overlay = self.overlay;
        let (address, references) = match value {
            Value::Node(node) => return Ok(overlay.nodes.get(&node.id).cloned().map(Value::Node)),
            Value::Relationship(read) => {
                return Ok(overlay.relationships.get(&read.id).cloned().map(Value::Relationship));
            }
            Value::Path(path) => (Arc::as_ptr(path).addr(), Arc::strong_count(path)),
            Value::List(items) => (Arc::as_ptr(items).addr(), Arc::strong_count(items)),
            Value::Map(map) => (Arc::as_ptr(map).addr(), Arc::strong_count(map)),
            _ => return Ok(None),
        };
        if let Some((_, latest)) = self.shared.get(&address) {
            return Ok(latest.clone());
        }
        let latest = self.rewrite_parts(value)?.map(|copy| self.meter.adopt(copy, "RETURN")).transpose()?;
        if references > 1 {
            self.shared.insert(address, (value.clone(), latest.clone()));
        }
        Ok(latest)
    }

    fn rewrite_parts(&mut self, value: &Value) -> Result<Option<Value>, Error> {
        let _copy = self.meter.reserve(shallow_bytes(value), "RETURN")?;
        Ok(match value {
            Value::List(items) => {
                let mut copy = None;
                for (place, item) in items.iter().enumerate() {
                    if let Some(latest) = self.rewrite(item)? {
                        copy.get_or_insert_with(|| items.to_vec())[place] = latest;
                    }
                }
                copy.map(|items| Value::List(Arc::new(items)))
            }
            Value::Map(map) => {
                let mut copy = None;
                for (name, item) in map.iter() {
                    if let Some(latest) = self.rewrite(item)? {
                        copy.get_or_insert_with(|| Map::clone(map)).insert(Arc::clone(name), latest);
                    }
                }
                copy.map(|map| Value::Map(Arc::new(map)))
            }
            Value::Path(path) => Some(Value::Path(Arc::new(Path {
                nodes: path.nodes.iter().map(|node| Arc::clone(self.overlay.node(node))).collect(),
                relationships: path
                    .relationships
                    .iter()
                    .map(|read| Arc::clone(self.overlay.relationship(read)))
                    .collect(),
            }))),
            _ => None,
        })
    }
}
