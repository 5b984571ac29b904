//! Graph operations that name entities by small numbers instead of CIDs.
//!
//! Nodes are numbered. A node's first block is always the same, so its CID is known in advance, and recreating it after a deletion starts
//! its next incarnation (`life`). An edge is identified by the incarnation of its source in which it was created. Clients guess
//! incarnations.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;
use kotoba_db_cluster::graph::{self, Cid, EdgeBlock, Generation, NodeBlock, OperationDetails};
use serde::{Deserialize, Serialize};

use crate::choice::{Chooser, Topic};

/// The number of nodes, which is small so that clients contend.
const NODES: u64 = 6;
/// Properties an entity may have.
const PROPERTIES: u64 = 3;
/// The highest incarnation of a source that clients guess.
const LIVES: u64 = 6;

const LABEL: &str = "knows";

/// A node or an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entity {
    /// A node.
    Node(u64),
    /// An edge.
    Edge {
        /// The source node.
        source: u64,
        /// The incarnation of the source in which it was created, from 1.
        life: u64,
        /// The target node.
        target: u64,
    },
}

/// An operation on a graph. Every written value is unique.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GraphOperation {
    /// Create a node, or recreate a deleted one.
    CreateNode {
        /// The node.
        node: u64,
    },
    /// Create an edge in the current incarnation of its source.
    CreateEdge {
        /// The source node.
        source: u64,
        /// The target node.
        target: u64,
    },
    /// Set a property.
    Update {
        /// The entity.
        entity: Entity,
        /// The property.
        property: u64,
        /// Its new value.
        value: u64,
    },
    /// Delete an entity.
    Delete {
        /// The entity.
        entity: Entity,
    },
    /// Read an entity's current version.
    Read {
        /// The entity.
        entity: Entity,
    },
    /// Read all versions of an entity.
    History {
        /// The entity.
        entity: Entity,
    },
    /// Read the edges that leave a node.
    Neighbors {
        /// The node.
        node: u64,
    },
}

/// The result of a graph operation. A version's CID covers its entity's whole history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GraphAnswer {
    /// The write succeeded or changed nothing. Holds the entity's current version.
    Version(Cid),
    /// It was refused.
    Refused(Refusal),
    /// The entity, or `None` if it never existed.
    Found(Option<Found>),
    /// All versions of the entity, oldest first. Empty if it never existed.
    Versions(Vec<Cid>),
    /// The edges, ordered by target.
    Neighbors(Vec<Neighbor>),
}

/// Why a change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The entity never existed.
    NotFound,
    /// The entity or its source is deleted.
    Deleted,
    /// The source of a new edge never existed.
    SourceMissing,
    /// The source of a new edge is deleted.
    SourceDeleted,
    /// An error that no operation of this workload should cause.
    Undeserved {
        /// See `GraphError::code`.
        code: u8,
    },
}

/// An entity's current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// Its current version.
    pub version: Cid,
    /// Its incarnation.
    pub life: u64,
    /// Whether that incarnation is deleted.
    pub deleted: bool,
    /// Its properties, as the product prints them.
    pub properties: BTreeMap<String, String>,
}

/// An edge that leaves a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Neighbor {
    /// The target node, or `None` if it is unknown to the workload.
    pub target: Option<u64>,
    /// The edge's identity.
    pub edge: Cid,
}

impl GraphOperation {
    /// See [`Machine::draw`](crate::machine::Machine::draw).
    pub(super) fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self {
        let mut below = |bound| choices.below(Topic::Client, client, bound);
        let (kind, node) = (below(16), below(NODES));
        let mut edge = || Entity::Edge { source: node, life: 1 + below(LIVES), target: below(NODES) };
        match kind {
            0 | 1 => Self::CreateNode { node },
            2..=5 => Self::Update { entity: Entity::Node(node), property: below(PROPERTIES), value: serial },
            6 => {
                let entity = edge();
                Self::Update { entity, property: below(PROPERTIES), value: serial }
            }
            7 | 8 => Self::CreateEdge { source: node, target: below(NODES) },
            9 => Self::Delete { entity: Entity::Node(node) },
            10 => Self::Delete { entity: edge() },
            11 | 12 => Self::Read { entity: Entity::Node(node) },
            13 => Self::Read { entity: edge() },
            14 => Self::Neighbors { node },
            // Mostly of edges: a node's history grows with the run.
            _ if below(8) == 7 => Self::History { entity: Entity::Node(node) },
            _ => {
                let edge = Entity::Edge { source: node, life: 1 + below(LIVES), target: below(NODES) };
                Self::History { entity: edge }
            }
        }
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self, Self::Read { .. } | Self::History { .. } | Self::Neighbors { .. })
    }

    /// The operation's key. An edge has the key of its source node.
    pub(super) fn key(&self) -> u64 {
        match *self {
            Self::CreateNode { node } | Self::Neighbors { node } => node,
            Self::CreateEdge { source, .. } => source,
            Self::Update { entity, .. }
            | Self::Delete { entity }
            | Self::Read { entity }
            | Self::History { entity } => match entity {
                Entity::Node(node) => node,
                Entity::Edge { source, .. } => source,
            },
        }
    }

    /// The change as the product's log holds it; `None` for a read.
    pub(super) fn canonical(&self) -> Option<graph::GraphOperation> {
        let (operation, details) = match *self {
            Self::CreateNode { node } => {
                return Some(graph::GraphOperation::CreateNode { block: identity(node).block.clone() });
            }
            Self::Delete { entity: entity @ Entity::Node(_) } => {
                return Some(graph::GraphOperation::DeleteNode { cid: entity.cid() });
            }
            Self::Delete { entity: entity @ Entity::Edge { .. } } => {
                (graph::Operation::DeleteEdge { cid: entity.cid() }, in_first_life())
            }
            Self::CreateEdge { source, target } => {
                let operation = graph::Operation::CreateEdge {
                    source_cid: identity(source).cid,
                    target_cid: remote(target),
                    label: LABEL.to_owned(),
                    properties: [].into(),
                };
                (operation, in_first_life())
            }
            Self::Update { entity, property, value } => {
                let (cid, properties) = (entity.cid(), [(name(property), number(value))].into());
                match entity {
                    Entity::Node(_) => {
                        (graph::Operation::UpdateNode { cid, properties }, OperationDetails::default())
                    }
                    Entity::Edge { .. } => {
                        (graph::Operation::UpdateEdge { cid, properties }, in_first_life())
                    }
                }
            }
            Self::Read { .. } | Self::History { .. } | Self::Neighbors { .. } => return None,
        };
        Some(graph::GraphOperation::new(operation, details).expect("operations drawn here are valid"))
    }
}

impl Entity {
    /// The CID of its first block.
    pub(super) fn cid(self) -> Cid {
        match self {
            Self::Node(node) => identity(node).cid,
            Self::Edge { source, life, target } => {
                let block = EdgeBlock {
                    label: LABEL.to_owned(),
                    source: identity(source).cid,
                    target: remote(target),
                    source_generation: Generation(life),
                    target_generation: Generation::FIRST,
                    properties: graph::Properties::new(),
                };
                Cid::of(&block.encode().expect("an edge without properties has a block"))
            }
        }
    }
}

/// Edges assume the first incarnation of their target, which belongs to another partition.
fn in_first_life() -> OperationDetails {
    OperationDetails { target_generation: Some(Generation::FIRST), ..OperationDetails::default() }
}

/// A property's name.
pub(super) fn name(property: u64) -> String {
    format!("p{property}")
}

/// A property's value.
pub(super) fn number(value: u64) -> graph::Value {
    graph::Value::Int(i64::try_from(value).expect("serials are small"))
}

struct Identity {
    block: Bytes,
    cid: Cid,
}

fn identity(node: u64) -> &'static Identity {
    static IDENTITIES: LazyLock<Vec<Identity>> = LazyLock::new(|| {
        let identity = |node| {
            let key = Some(format!("node {node}"));
            let block = NodeBlock { key, properties: graph::Properties::new() };
            let block = block.encode().expect("a node without properties has a block");
            Identity { cid: Cid::of(&block), block }
        };
        (0..2 * NODES).map(identity).collect()
    });
    &IDENTITIES[usize::try_from(node).expect("nodes are few")]
}

/// An edge's target: a node of another partition, which this machine never stores.
fn remote(target: u64) -> Cid {
    identity(NODES + target).cid
}

/// The target with this CID.
pub(super) fn target_of(cid: Cid) -> Option<u64> {
    (0..NODES).find(|&target| remote(target) == cid)
}
