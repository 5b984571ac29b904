//! Path searches, as state machines that do not know the source of the graph.
//!
//! An operator fetches neighbours as suits its source: from adjacency lists, or in pages for many rows at once. A search decides which
//! of them to follow.

mod bidirectional;
mod reachability;

use std::{fmt::Debug, hash::Hash, sync::Arc};

pub(super) use self::{
    bidirectional::{BidirectionalSearch, End},
    reachability::{NodeBitmap, Reachability},
};
use crate::{
    model::value::{Node, NodeId, Relationship, RelationshipId},
    projection::DenseId,
};

/// A node or a relationship, as a source represents it.
pub(crate) trait Entity: Clone {
    type Id: Copy + Eq + Hash + Debug;

    fn id(&self) -> Self::Id;
}

/// A relationship, and the node at its far end.
pub(super) type Neighbour<R, N> = (R, N);

impl Entity for DenseId {
    type Id = Self;

    fn id(&self) -> Self {
        *self
    }
}

impl Entity for Arc<Node> {
    type Id = NodeId;

    fn id(&self) -> NodeId {
        self.id
    }
}

impl Entity for Arc<Relationship> {
    type Id = RelationshipId;

    fn id(&self) -> RelationshipId {
        self.id
    }
}
