//! The requests and results of graph reads.

use std::sync::Arc;

use crate::value::{Node, NodeId, Relationship, Value};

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

/// What a planner wants to know the number of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted<'a> {
    /// Nodes with this label.
    Nodes(&'a str),
    /// Relationships of this type.
    Relationships(&'a str),
}

/// Which nodes are wanted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeFilter {
    /// All of these labels.
    pub labels: Vec<Arc<str>>,
    /// These properties, equal to these values as Cypher's `=` has it. None is null.
    pub equal: Vec<(Arc<str>, Value)>,
}

/// Some answers, and whether there are more.
#[derive(Clone, Debug, PartialEq)]
pub struct Page<T> {
    /// The answers.
    pub items: Vec<T>,
    /// Where the next page begins. `None`: this is the last one.
    pub resume: Option<Vec<u8>>,
}

/// Which relationships of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Those that leave it.
    Out,
    /// Those that enter it.
    In,
    /// All. One that leads from a node to itself comes once.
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

/// Relationships that are wanted.
#[derive(Clone, Debug, PartialEq)]
pub struct Expansion {
    /// Of these nodes.
    pub from: Vec<NodeId>,
    /// In this direction.
    pub direction: Direction,
    /// Of these types, or of any where none is named.
    pub kinds: Vec<Arc<str>>,
    /// Which lead to nodes like these.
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
    /// From which node: its place in [`Expansion::from`].
    pub from: usize,
    /// What leads there.
    pub relationship: Arc<Relationship>,
    /// The node there.
    pub node: Arc<Node>,
}
