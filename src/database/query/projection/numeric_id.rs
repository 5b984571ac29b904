//! Numeric ids: what `id()` returns. A [`Graph`] assigns them, and by default derives them from identities.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use crate::{
    model::{
        schema::EntityKind,
        value::{NodeId, Relationship, Value},
    },
    projection::{DenseId, Projection},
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

/// The identity of an entity that has a numeric id, with the start node of a relationship.
#[doc(hidden)]
pub type IdMatch = (Option<NodeId>, [u8; 32]);

/// The entities of one projection by their numeric ids, for a reader of a projection that has no such index.
#[derive(Debug)]
#[doc(hidden)]
pub struct IdIndex(Vec<(i64, DenseId)>);

impl IdIndex {
    pub const ENTRY_BYTES: usize = size_of::<(i64, DenseId)>();

    pub fn entries(projection: &Projection, kind: EntityKind) -> usize {
        projection.table(kind).members(None).count as usize
    }

    pub fn build(projection: &Projection, kind: EntityKind) -> Self {
        let table = projection.table(kind);
        let mut all = Vec::with_capacity(Self::entries(projection, kind));
        table.members(None).pages.iter_from(0).for_each(|page| table.scan_page(*page, &[], &mut all));
        let mut entries = Vec::from_iter(all.into_iter().map(|entity| (table.numeric_id(entity), entity)));
        entries.sort_unstable();
        Self(entries)
    }

    fn seek(&self, id: i64) -> Vec<DenseId> {
        let from = &self.0[self.0.partition_point(|(other, _)| *other < id)..];
        from.iter().take_while(|(other, _)| *other == id).map(|(_, entity)| *entity).collect()
    }
}

impl Projection {
    /// The entities that have some ids, each with the position of its id. `None`: there is no index.
    #[doc(hidden)]
    pub fn seek_ids(
        &self,
        kind: EntityKind,
        ids: &[i64],
        index: Option<&IdIndex>,
    ) -> Option<Vec<(usize, IdMatch)>> {
        let found = match index {
            Some(index) => ids.iter().map(|id| index.seek(*id)).collect(),
            None => self.with_numeric_ids(kind, ids)?,
        };
        let table = self.table(kind);
        let name = |entity| {
            let start = (kind == EntityKind::Relationship).then(|| self.node_id(table.ends(entity)[0]));
            (start, *table.identity(entity))
        };
        let each = found.into_iter().enumerate();
        Some(
            each.flat_map(|(of, entities)| entities.into_iter().map(move |entity| (of, name(entity))))
                .collect(),
        )
    }
}

/// The first 63 bits of an identity: as many as a non-negative integer has.
pub fn derived_id(identity: &[u8; 32]) -> i64 {
    (u64::from_be_bytes(std::array::from_fn(|place| identity[place])) >> 1).cast_signed()
}
