//! MVCC reads: a transaction's read requests to a partition, which see the versions below a timestamp, and their responses.
//!
//! The caller ensures that nothing is written below the timestamp any more, and resolves the intents that were written before the
//! reader was admitted. Edges are returned while their sources are live; their targets may be in other partitions.

mod changes;
mod executor;
mod history;
mod intents;
mod numeric_ids;
mod pages;
pub mod reader;

use std::collections::{BTreeMap, BTreeSet};

use kotoba_base::limits::ANSWER_BYTES_MAX;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::{Attempt, Holder, Record, Timestamp};
use serde::{Deserialize, Serialize};

pub(crate) use self::executor::read_with;
pub use self::{
    changes::{ChangeQuery, Entities},
    history::{Authorship, HistoryQuery, VersionChange},
    numeric_ids::IdQuery,
};
pub use crate::model::block::Identity;
pub use crate::state::index::{ValueHash, brief};
use crate::{Marks, model::block_contents::BlockContents, read::validation::ConflictQuery};

/// The admission index of a reader that no leader has admitted. Only a replica that is [closed](kotoba_txn::closed_timestamp) at its
/// timestamp serves it, and no intent concerns it. It is above all real indexes. Callers use the highest one for "any state".
pub const CLOSED: Index = Index(u64::MAX - 1);

/// A read operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOp {
    /// Nodes by identity, including deleted ones.
    Nodes(Vec<Identity>),
    /// Edges by identity, including deleted ones.
    Edges(Vec<Identity>),
    /// Live nodes that pass one of these filters: those of the first, then those of the next.
    NodesLike(Vec<Filter>),
    /// Live edges with one of these labels, or with any if none is named.
    EdgesLike(Vec<String>),
    /// Live outgoing edges of nodes.
    Out(Ends),
    /// Live incoming edges of nodes, as far as this partition stores them.
    In(Ends),
    /// The record of a transaction whose primary is this partition.
    Record(Attempt),
    /// The labels and property names of live nodes, or of edges with live sources. For each name of edges the response has one
    /// that has it, without its block: only the reader can tell whether its target is live. Released nodes send none.
    Names {
        /// Edges, not nodes.
        of_edges: bool,
    },
    /// Whether a write below the reader's timestamp conflicts with earlier reads. From feature level 9.
    Conflicts(ConflictQuery),
    /// The entities that have changed since an earlier snapshot. From feature level 9.
    Changes(ChangeQuery),
    /// The numeric ids of entities, or the entities with numeric ids. From feature level 9.
    NumericIds(IdQuery),
    /// Versions with their timestamps. From feature level 9.
    History(HistoryQuery),
    /// The old and new versions of the writes and intents that [`Self::Conflicts`] would report. An edge's `of` is 1, and a response
    /// that has a `resume` is incomplete. From feature level 10.
    Candidates(ConflictQuery),
}

/// A filter on nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// A node must have all of these labels.
    pub labels: Vec<String>,
    /// A node must have these properties, with values of these hashes.
    pub equal: Vec<(String, ValueHash)>,
}

/// Edges of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    /// The nodes.
    pub nodes: Vec<Identity>,
    /// The accepted labels. Empty: any.
    pub labels: Vec<String>,
}

/// A read operation with its timestamp and range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest<Q = ReadOp> {
    /// The snapshot timestamp: the read sees the versions below it.
    pub timestamp: Timestamp,
    /// The end of the log when the reader was admitted: later intents commit above the timestamp.
    pub admitted: Index,
    /// The read operation.
    pub read_op: Q,
    /// Resume after this position.
    pub after: Option<Vec<u8>>,
    /// Read everything up to this position, however much that is. `None`: as much as one response holds.
    pub until: Option<Until>,
    /// The count of entities at which a response may end.
    pub limit: u32,
    /// Transactions whose intents the read ignores.
    pub ignored: Vec<Attempt>,
}

impl ReadRequest {
    /// The request with a borrowed operation, which many partitions can share.
    #[must_use]
    pub fn borrowed(&self) -> ReadRequest<&ReadOp> {
        let (after, until, ignored) = (self.after.clone(), self.until.clone(), self.ignored.clone());
        ReadRequest {
            timestamp: self.timestamp,
            admitted: self.admitted,
            read_op: &self.read_op,
            after,
            until,
            limit: self.limit,
            ignored,
        }
    }
}

/// Where an earlier response to the same request ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// At this position.
    Place(Vec<u8>),
    /// At the end of the results.
    End,
}

/// The response to a read request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadResponse {
    /// The entities that were found.
    pub found: Vec<Found>,
    /// Where the next page begins. `None`: this is the last.
    pub resume: Option<Vec<u8>>,
    /// The holders of intents that block the read. If there are any, the response has no other content.
    pub met: Vec<Holder>,
    /// The transaction record, if one was requested.
    pub record: Option<Record>,
    /// The names, if they were requested.
    pub names: Names,
}

/// The names that are in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    /// Labels of nodes or of edges.
    pub labels: BTreeSet<String>,
    /// Properties.
    pub properties: BTreeSet<String>,
}

/// An entity in the version that is visible to the read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The position in the operation of the node or filter that this result is for.
    pub of: u32,
    /// The entity's identity.
    pub identity: Identity,
    /// The version's digest.
    pub version: Identity,
    /// The entity's generation.
    pub generation: u64,
    /// Whether the entity is deleted.
    pub deleted: bool,
    /// The label and endpoints, if the entity is an edge.
    pub edge: Option<Edge>,
    /// The block of the version.
    #[serde(with = "serde_bytes")]
    pub block: Vec<u8>,
    /// The entity's [stored numeric id](crate::state::numeric_id). See [`ReadResponse::append_ids`] for its encoding.
    #[serde(skip)]
    pub id: Option<i64>,
}

/// An edge's label and endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// The label.
    pub label: String,
    /// The source node.
    pub source: Identity,
    /// The target node.
    pub target: Identity,
    /// The generation of the target that the edge belongs to.
    pub target_generation: u64,
}

impl ReadResponse {
    /// Appends the entities' ids, if there are any, to the encoded response. A member below feature level 11 expects none.
    #[must_use]
    pub fn append_ids(&self, encoded: Vec<u8>) -> Vec<u8> {
        if self.found.iter().all(|found| found.id.is_none()) {
            return encoded;
        }
        let append = |out, found: &Found| postcard::serialize_with_flavor(&found.id, out);
        self.found.iter().try_fold(encoded, append).expect("plain data always encodes")
    }

    /// Decodes the ids that follow the encoded response. `None` unless there is one id for each entity.
    #[must_use]
    pub fn with_ids(mut self, mut rest: &[u8]) -> Option<Self> {
        if !rest.is_empty() {
            for found in &mut self.found {
                (found.id, rest) = postcard::take_from_bytes(rest).ok()?;
            }
        }
        Some(self)
    }

    /// A 16-byte hash that is the same for equal results.
    #[must_use]
    pub fn digest(&self) -> [u8; 16] {
        // Most partitions return nothing.
        if self.found.is_empty() && self.names == Names::default() {
            return [0; 16];
        }
        let mut hasher = blake3::Hasher::new();
        // The sample edge for a name is not part of the result.
        let found = if self.names == Names::default() { &self.found[..] } else { &[] };
        for Found { of, identity, version, deleted, .. } in found {
            hasher.update(&of.to_le_bytes()).update(identity).update(version).update(&[u8::from(*deleted)]);
        }
        hasher.update(&(self.names.labels.len() as u64).to_le_bytes());
        for name in self.names.labels.iter().chain(&self.names.properties) {
            hasher.update(&(name.len() as u64).to_le_bytes()).update(name.as_bytes());
        }
        *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

/// Executes a read request.
///
/// # Errors
/// If the store fails or holds a damaged row, or the snapshot is below the horizon.
pub fn read_snapshot(
    view: &dyn ReadView,
    group: GroupId,
    request: &ReadRequest,
) -> Result<ReadResponse, StoreError> {
    read_with(view, group, &request.borrowed(), &Hints::default(), Quota::UNLIMITED)
}

/// Bounds the memory of one response.
#[derive(Clone, Copy)]
pub struct Quota<'a> {
    /// A response that can be resumed ends once it has this many bytes.
    pub page_bytes: usize,
    /// Whether entities come with their blocks. Validation only compares versions.
    pub wants_blocks: bool,
    /// Reserves bytes for an entity. After `false` the response is incomplete and must be discarded.
    pub reserve: &'a dyn Fn(usize) -> bool,
}

impl std::fmt::Debug for Quota<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Quota").field("page_bytes", &self.page_bytes).finish_non_exhaustive()
    }
}

impl Quota<'_> {
    /// Full pages, with blocks.
    pub const UNLIMITED: Self = Self { page_bytes: ANSWER_BYTES_MAX, wants_blocks: true, reserve: &|_| true };
}

/// What is known of a view without reading it. The response is the same without hints.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    /// The view is closed at this timestamp, and perhaps at a later one.
    pub(crate) closed: Timestamp,
    /// A snapshot that the view has lost no version of.
    pub(crate) retained: Option<Timestamp>,
    /// All versions are below the reader's timestamp.
    pub(crate) sees_all: bool,
    /// The keys of all intents, except those that the reader ignores.
    pub(crate) locked: Option<BTreeSet<Vec<u8>>>,
    /// For a read of changes: where the locks of each transaction begin.
    pub(crate) first_locks: Option<Vec<Vec<u8>>>,
    /// For each filter or node of the operation, whether there are no rows for it.
    pub(crate) lacking: Vec<bool>,
    /// For each filter of the operation, the only node that may have an index row for it.
    pub(crate) only: Vec<Option<Identity>>,
    /// The requested names, and for each name of edges one that has it.
    pub(crate) names: Option<(Names, Vec<crate::state::stored::Stored>)>,
    /// The keys of all change rows that the read covers, and perhaps of some that the view lacks.
    pub(crate) changes: Option<Vec<Vec<u8>>>,
}

/// Whether a node with this block passes one of the filters.
fn passes(block: &[u8], filters: &[Filter]) -> Result<bool, StoreError> {
    if filters.iter().any(|filter| filter.labels.is_empty() && filter.equal.is_empty()) {
        return Ok(true);
    }
    if filters.iter().all(|filter| !filter.labels.is_empty()) && !Marks::may_be_in(block) {
        return Ok(false);
    }
    let damaged = |_| StoreError::Damaged("a block");
    let contents = BlockContents::read(block).map_err(damaged)?;
    let has_labels = |filter: &&Filter| {
        filter.labels.iter().all(|label| contents.labels.binary_search(&label.as_str()).is_ok())
    };
    if filters.iter().filter(has_labels).any(|filter| filter.equal.is_empty()) {
        return Ok(true);
    }
    let (filters, mut properties) = (Vec::from_iter(filters.iter().filter(has_labels)), BTreeMap::new());
    if !filters.is_empty() {
        let add = |(name, value, kind)| _ = properties.insert(name, (value, kind));
        contents.for_each_property(|_| true, add).map_err(damaged)?;
    }
    // Hundreds of filters may ask for the same property.
    let mut hashes = BTreeMap::new();
    let brief_of = |name: &str| properties.get(name).and_then(|(value, kind)| brief(value, *kind));
    Ok(filters.iter().any(|Filter { equal, .. }| {
        equal
            .iter()
            .all(|(name, wanted)| *hashes.entry(name).or_insert_with(|| brief_of(name)) == Some(*wanted))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_tells_a_label_from_a_property() {
        let (name, none) = (|| BTreeSet::from(["x".to_owned()]), BTreeSet::new);
        let digest = |labels, properties| {
            ReadResponse { names: Names { labels, properties }, ..ReadResponse::default() }.digest()
        };
        assert_ne!(digest(name(), none()), digest(none(), name()));
    }
}
