//! Numeric ids: what `id()` returns. A [`Graph`] assigns them, and by default derives them from identities.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use super::{
    graph::{Failure, Graph, NodeFilter},
    projection::EntityKind,
    value::{NodeId, Relationship, Value},
};

/// A node or relationship whose numeric id is wanted.
#[derive(Clone, Debug, PartialEq)]
pub enum EntityRef {
    /// A node.
    Node(NodeId),
    /// A relationship. Its properties do not matter.
    Relationship(Arc<Relationship>),
}

impl EntityRef {
    /// `None`: the value is no node or relationship.
    pub(crate) fn of(value: &Value) -> Option<Self> {
        match value {
            Value::Node(node) => Some(Self::Node(node.id)),
            Value::Relationship(relationship) => Some(Self::Relationship(Arc::clone(relationship))),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn identity(&self) -> &[u8; 32] {
        match self {
            Self::Node(node) => &node.0,
            Self::Relationship(relationship) => &relationship.id.0,
        }
    }
}

/// The numeric ids of the entities in some rows, by identity.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct NumericIds(pub HashMap<[u8; 32], i64>);

impl NumericIds {
    pub fn of(&self, identity: &[u8; 32]) -> i64 {
        self.0.get(identity).copied().unwrap_or_else(|| derived_id(identity))
    }
}

/// The first 63 bits of an identity: as many as a non-negative integer has.
pub fn derived_id(identity: &[u8; 32]) -> i64 {
    (u64::from_be_bytes(std::array::from_fn(|place| identity[place])) >> 1).cast_signed()
}

/// Like [`Graph::seek_numeric_ids`], by a scan.
pub async fn scan_for_ids<G: Graph + ?Sized>(
    graph: &mut G,
    kind: EntityKind,
    ids: &[i64],
) -> Result<Vec<Vec<Value>>, Failure> {
    let places: HashMap<i64, usize> = ids.iter().copied().zip(0..).collect();
    let (mut found, mut after) = (vec![Vec::new(); ids.len()], None);
    loop {
        let values: Vec<Value>;
        (values, after) = match kind {
            EntityKind::Node => {
                let page = graph.scan_nodes(&NodeFilter::default(), after.as_deref()).await?;
                (page.items.into_iter().map(Value::Node).collect(), page.resume)
            }
            EntityKind::Relationship => {
                let page = graph.scan_relationships(&[], after.as_deref()).await?;
                (page.items.into_iter().map(Value::Relationship).collect(), page.resume)
            }
        };
        let entities = Vec::from_iter(values.iter().filter_map(EntityRef::of));
        for (id, value) in graph.numeric_ids(&entities).await?.iter().zip(values) {
            if let Some(place) = places.get(id) {
                found[*place].push(value);
            }
        }
        if after.is_none() {
            return Ok(found);
        }
    }
}
