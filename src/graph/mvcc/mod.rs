//! What a transaction asks of a partition, and the answers: the graph as it was below a number.
//!
//! Whoever asks looks after the rest: that nothing is written below the number any more, and what to do about rows that were
//! locked before the reader was let in. Edges are shown while their sources live; their targets may lie elsewhere.

mod executor;
mod intents;
pub mod reader;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub(super) use self::executor::read_with;
pub use super::index::{Brief, brief};
use crate::{
    graph::{Block, Marks, validation::ConflictQuery},
    limits::ANSWER_BYTES_MAX,
    raft::{GroupId, Index},
    storage::graph_store::{ReadView, StoreError},
    txn::{Attempt, Holder, Record, Timestamp},
};

/// Names an entity.
pub type Identity = [u8; 32];

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOp {
    /// Nodes by identity, those included that are deleted.
    Nodes(Vec<Identity>),
    /// Edges by identity, likewise.
    Edges(Vec<Identity>),
    /// Living nodes that pass one of these filters: those of the first, then those of the next.
    NodesLike(Vec<Filter>),
    /// Living edges with one of these labels, or with any where none is named.
    EdgesLike(Vec<String>),
    /// Living edges that leave nodes.
    Out(Ends),
    /// Living edges of this partition that enter nodes.
    In(Ends),
    /// What the partition knows of a transaction that it is the home of.
    Record(Attempt),
    /// Which labels living nodes have, or living edges, and which names their properties.
    Names {
        /// Edges, not nodes.
        of_edges: bool,
    },
    /// Whether a write below the reader's timestamp conflicts with earlier reads. From feature level 9.
    Conflicts(ConflictQuery),
}

/// Which nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// They have all of these labels.
    pub labels: Vec<String>,
    /// They have properties with these values.
    pub equal: Vec<(String, Brief)>,
}

/// Edges of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ends {
    /// The nodes.
    pub nodes: Vec<Identity>,
    /// One of these labels, or any where none is named.
    pub labels: Vec<String>,
}

/// Who asks, when, and from where on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest<Q = ReadOp> {
    /// What is written below it is seen.
    pub timestamp: Timestamp,
    /// Where the log ended when the reader was let in: what was locked later is written above the number.
    pub admitted: Index,
    /// The question.
    pub question: Q,
    /// Behind this place.
    pub after: Option<Vec<u8>>,
    /// Everything up to this place, however much that is. Without it: as much as one answer holds.
    pub until: Option<Until>,
    /// So many entities are enough for one answer.
    pub limit: u32,
    /// Rows that these have locked are seen as they were.
    pub ignored: Vec<Attempt>,
}

impl ReadRequest {
    /// The same with a question that many partitions can share.
    #[must_use]
    pub fn borrowed(&self) -> ReadRequest<&ReadOp> {
        let (after, until, ignored) = (self.after.clone(), self.until.clone(), self.ignored.clone());
        ReadRequest {
            timestamp: self.timestamp,
            admitted: self.admitted,
            question: &self.question,
            after,
            until,
            limit: self.limit,
            ignored,
        }
    }
}

/// Where an earlier answer to the same question ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Until {
    /// There.
    Place(Vec<u8>),
    /// With the last one there was.
    End,
}

/// An answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadResponse {
    /// What there is.
    pub found: Vec<Found>,
    /// Where the rest begins; `None`: there is none.
    pub resume: Option<Vec<u8>>,
    /// Who has locked what was asked for. There is no other answer then.
    pub met: Vec<Holder>,
    /// What is known of a transaction that was asked about.
    pub record: Option<Record>,
    /// Names, where they were asked for.
    pub names: Names,
}

/// What things are called.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    /// Labels of nodes or of edges.
    pub labels: BTreeSet<String>,
    /// Properties.
    pub properties: BTreeSet<String>,
}

/// An entity in the version that is seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// Of which node or filter that was asked about: its place in the question.
    pub of: u32,
    /// Its identity.
    pub identity: Identity,
    /// Its version.
    pub version: Identity,
    /// Its life.
    pub generation: u64,
    /// Whether that is over.
    pub deleted: bool,
    /// What it connects, where it is an edge.
    pub edge: Option<Edge>,
    /// The block of the version.
    pub block: Vec<u8>,
}

/// What an edge connects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// What it means.
    pub label: String,
    /// The node it leaves.
    pub source: Identity,
    /// The node it enters.
    pub target: Identity,
    /// The target's life that it belongs to.
    pub target_generation: u64,
}

impl ReadResponse {
    /// Sixteen bytes that are the same for equal answers.
    #[must_use]
    pub fn digest(&self) -> [u8; 16] {
        // What most partitions answer.
        if self.found.is_empty() && self.names == Names::default() {
            return [0; 16];
        }
        let mut hasher = blake3::Hasher::new();
        for Found { of, identity, version, deleted, .. } in &self.found {
            let version = if mutant!(M263) { identity } else { version };
            hasher.update(&of.to_le_bytes()).update(identity).update(version).update(&[u8::from(*deleted)]);
        }
        hasher.update(&(self.names.labels.len() as u64).to_le_bytes());
        for name in self.names.labels.iter().chain(&self.names.properties) {
            hasher.update(&(name.len() as u64).to_le_bytes()).update(name.as_bytes());
        }
        *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

/// Answers a question.
///
/// # Errors
/// Where the store fails or holds a damaged row.
pub fn look(view: &impl ReadView, group: GroupId, look: &ReadRequest) -> Result<ReadResponse, StoreError> {
    read_with(view, group, &look.borrowed(), &Hints::default(), Quota::UNLIMITED)
}

/// Bounds the memory of one answer.
#[derive(Clone, Copy)]
pub struct Quota<'a> {
    /// An answer that can be resumed ends once it has this many bytes.
    pub page_bytes: usize,
    /// Whether entities come with their blocks. Validation only compares versions.
    pub wants_blocks: bool,
    /// Reserves bytes for an entity. After `false` the answer is incomplete and must be discarded.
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

/// What is known of a view without reading it. The answer is the same without.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    /// The clock is below the reader's number.
    pub(super) sees_all: bool,
    /// There are no intents but under these keys, and those that the reader ignores.
    pub(super) locked: Option<BTreeSet<Vec<u8>>>,
    /// For each filter or node of the question, whether there are no rows for it.
    pub(super) lacking: Vec<bool>,
    /// For each filter of the question, the only node that may have an index row for it.
    pub(super) only: Vec<Option<Identity>>,
    /// The names that are asked for.
    pub(super) names: Option<Names>,
}

/// Whether a node is deleted by this version.
pub(super) fn ends_life(block: &[u8]) -> bool {
    matches!(Block::decode(block), Ok(Block::Version(version)) if version.deleted)
}

/// Whether a node is wanted that has this block: it passes one of the filters.
fn passes(block: &[u8], filters: &[Filter]) -> Result<bool, StoreError> {
    if filters.iter().any(|filter| filter.labels.is_empty() && filter.equal.is_empty()) {
        return Ok(true);
    }
    if filters.iter().all(|filter| !filter.labels.is_empty()) && !Marks::may_be_in(block) {
        return Ok(false);
    }
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    let properties = block.into_properties();
    // Hundreds of filters may ask for the same property.
    let mut briefs = BTreeMap::new();
    let brief_of = |name: &String| brief(properties.get(name)?, marks.types.get(name).map(String::as_str));
    Ok(filters.iter().any(|Filter { labels, equal }| {
        labels.iter().all(|label| marks.labels.contains(label))
            && equal
                .iter()
                .all(|(name, wanted)| *briefs.entry(name).or_insert_with(|| brief_of(name)) == Some(*wanted))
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
