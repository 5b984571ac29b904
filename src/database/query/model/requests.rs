//! The requests and results of graph reads.

use std::sync::Arc;

use crate::model::value::{Node, NodeId, Relationship, Value};

/// Something that a statement has read from a [`Projection`](crate::Projection), whether it found anything or not.
#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    /// The nodes that pass a filter.
    Nodes(NodeFilter),
    /// These nodes.
    NodesById(Vec<NodeId>),
    /// The relationships of some nodes. The nodes behind them are reported apart.
    Hops(Expansion),
    /// The relationships of these types, or of all. Their nodes are reported apart.
    Relationships(Vec<Arc<str>>),
}

/// The subject of a cardinality estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted<'a> {
    /// Nodes with this label.
    Nodes(&'a str),
    /// Relationships of this type.
    Relationships(&'a str),
}

/// A filter on the labels and properties of nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeFilter {
    /// All of these labels.
    pub labels: Vec<Arc<str>>,
    /// Properties that must equal these values under Cypher's `=`. No value is null.
    pub equal: Vec<(Arc<str>, Value)>,
}

/// One page of results.
#[derive(Clone, Debug, PartialEq)]
pub struct Page<T> {
    /// The results.
    pub items: Vec<T>,
    /// Where the next page begins. `None`: this is the last one.
    pub resume: Option<Vec<u8>>,
}

/// The direction of a node's relationships.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Outgoing.
    Out,
    /// Incoming.
    In,
    /// Both. A self-loop is returned once.
    Both,
}

impl Direction {
    /// The same relationships, seen from their other end.
    #[doc(hidden)]
    pub fn reversed(self) -> Self {
        match self {
            Self::Out => Self::In,
            Self::In => Self::Out,
            Self::Both => Self::Both,
        }
    }

    /// The source and target of the relationships that lead from one node to another in this direction.
    pub(crate) fn orientations(self, [from, to]: [NodeId; 2]) -> impl Iterator<Item = [NodeId; 2]> {
        let has_incoming = self == Self::In || self == Self::Both && from != to;
        (self != Self::In).then_some([from, to]).into_iter().chain(has_incoming.then_some([to, from]))
    }
}

/// A request for the relationships of some nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Expansion {
    /// The nodes to expand.
    pub from: Vec<NodeId>,
    /// The direction.
    pub direction: Direction,
    /// The types. Empty: any.
    pub kinds: Vec<Arc<str>>,
    /// The filter of the far nodes.
    pub to: NodeFilter,
}

/// The parts of hops that a statement does not read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unread {
    /// The properties of the relationships.
    pub properties: bool,
    /// The labels and properties of the nodes.
    pub nodes: bool,
}

/// One step from a node to the next.
#[derive(Clone, Debug, PartialEq)]
pub struct Hop {
    /// The index of the near node in [`Expansion::from`].
    pub from: usize,
    /// The relationship.
    pub relationship: Arc<Relationship>,
    /// The far node.
    pub node: Arc<Node>,
}
