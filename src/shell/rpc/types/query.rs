//! Graph queries and their results.

use bytes::Bytes;
use kotoba_graph::{Cid, Properties, Value};
use kotoba_placement::PartitionId;

/// A node or an edge in its current version.
#[derive(Clone, Debug, PartialEq)]
pub struct Entity {
    /// Its identity: the CID of its first version.
    pub cid: Cid,
    /// The CID of this version.
    pub version: Cid,
    /// Whether it was deleted, or is an edge with a deleted endpoint.
    pub deleted: bool,
    /// Starts at 1, and increases each time the entity is created again after a deletion.
    pub generation: u64,
    /// Its properties; empty if it is deleted.
    pub properties: Properties,
    /// Whether it is a node or an edge, and what only that kind has.
    pub kind: EntityKind,
    /// The partition it lives in.
    pub partition: PartitionId,
}

/// What only one kind of entity has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntityKind {
    /// A node.
    Node {
        /// The key it was created with, if any.
        key: Option<String>,
    },
    /// An edge.
    Edge {
        /// Its label.
        label: String,
        /// The source node.
        source: Cid,
        /// The target node.
        target: Cid,
    },
}

/// Which edges of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Direction {
    /// Outgoing edges.
    #[default]
    Out,
    /// Incoming edges.
    In,
    /// All of them.
    Both,
}

/// A node at the other end of an edge.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbor {
    /// The edge.
    pub edge: Cid,
    /// The edge's label.
    pub label: String,
    /// Whether the edge points to the queried node.
    pub incoming: bool,
    /// The node at the other end.
    pub node: Cid,
}

/// One version of an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// The CID of the version's block.
    pub version: Cid,
    /// Whether this version is a tombstone.
    pub deleted: bool,
    /// The generation that it belongs to.
    pub generation: u64,
    /// All properties as of this version.
    pub properties: Properties,
    /// The log index of the operation that wrote it.
    pub index: u64,
}

impl From<kotoba_graph::read::VersionRecord> for Version {
    fn from(record: kotoba_graph::read::VersionRecord) -> Self {
        Self {
            version: record.version,
            deleted: record.deleted,
            generation: record.generation.0,
            properties: record.properties,
            index: record.index.0,
        }
    }
}

/// A query. One that names no entity scans every partition and takes time proportional to the graph, except for a property that only
/// labelled nodes have.
#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// One entity.
    Get(Cid),
    /// The edges with this label, and their source nodes.
    ByLabel(String),
    /// The nodes and edges that have this property with this value.
    ByProperty {
        /// The property.
        name: String,
        /// Its value.
        value: Value,
    },
    /// The nodes at the other ends of a node's edges.
    Neighbors {
        /// The node.
        cid: Cid,
        /// Which edges.
        direction: Direction,
        /// Only edges with this label.
        label: Option<String>,
    },
}

/// A query and its scope. Both variants are strongly consistent.
#[derive(Clone, Debug, PartialEq)]
pub enum DistributedQuery {
    /// In the partition of the entity that the query names: [`Query::Get`] of a node, or the
    /// outgoing [`Query::Neighbors`] of one.
    SinglePartition {
        /// The query.
        query: Query,
    },
    /// In all partitions.
    MultiPartition {
        /// The query.
        query: Query,
    },
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryResult {
    /// The nodes and edges found.
    pub entities: Vec<Entity>,
    /// The neighbours found.
    pub neighbors: Vec<Neighbor>,
    /// Whether more was found than one answer holds
    /// ([`ANSWER_ENTITIES_MAX`](kotoba_base::limits::ANSWER_ENTITIES_MAX),
    /// [`ANSWER_BYTES_MAX`](kotoba_base::limits::ANSWER_BYTES_MAX)).
    pub cut: bool,
    /// For [`Query::ByLabel`] and [`Query::ByProperty`]: the cursor for `execute_query_from`. Empty if nothing is left.
    pub resume: Bytes,
}

impl QueryResult {
    /// Whether nothing was found.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entities.is_empty() && self.neighbors.is_empty()
    }
}
