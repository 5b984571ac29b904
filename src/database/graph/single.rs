//! What single operations bring and tell from feature level 4 on, beside what they always did.

use bytes::Bytes;
use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Block, Change, Cid, Generation, GraphOperation, Marks, OperationError, Outcome,
    command::{self, Fingerprint, KIND_EXTRAS, VERSION},
    commit::Preamble,
    mvcc::reader::MvccReader,
    operation::check_label,
    outcome::{decode_outcome, encode_outcome},
    read::living_generation,
    rows::{self, INTENT, NODE},
    transaction::Intent,
};

/// Labels and types of one operation, at most.
const MARKS_MAX: usize = 1024;
/// Before a remembered outcome that has a [`Report`].
const REPORTED: u8 = 0x21;

/// What stands before an operation in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// The clock rises to it first.
    pub after: Timestamp,
    /// Those of a new entity. An update adds the labels.
    pub marks: Marks,
    /// An update that changes nothing writes no version.
    pub if_different: bool,
    /// It was found to break a constraint: that is its outcome, unless it has one.
    pub breaks_constraint: bool,
}

impl Extras {
    /// Whether the operation means the same without them.
    #[must_use]
    pub fn are_optional(&self) -> bool {
        self.marks.is_empty() && !self.if_different && !self.breaks_constraint
    }

    /// Whether they can be those of this operation.
    ///
    /// # Errors
    /// Names what does not belong to it.
    pub fn check(&self, operation: &GraphOperation) -> Result<(), OperationError> {
        let Marks { labels, edge_key, .. } = &self.marks;
        let is_node =
            matches!(operation, GraphOperation::CreateNode { .. } | GraphOperation::UpdateNode { .. });
        if !labels.is_empty() && !is_node {
            return Err(OperationError::Detail("a list of labels"));
        }
        if edge_key.is_some() && !matches!(operation, GraphOperation::CreateEdge { .. }) {
            return Err(OperationError::Detail("an edge's key"));
        }
        check_marks(&self.marks)
    }

    /// The entry of an operation with them.
    #[must_use]
    pub fn before(&self, command: &[u8]) -> Bytes {
        command::prefixed(KIND_EXTRAS, self, command)
    }

    /// Whether an entry has any.
    #[must_use]
    pub fn are_in(entry: &[u8]) -> bool {
        Preamble::split(entry).1.starts_with(&[VERSION, KIND_EXTRAS])
    }

    /// The first block of a new node with its marks.
    #[must_use]
    pub fn mark(&self, block: &Bytes) -> Bytes {
        let marked = || match Block::decode(block) {
            Ok(Block::Node(node)) => node.encode_with(&self.marks).ok(),
            _ => None,
        };
        // Both were checked.
        (!self.marks.is_empty()).then(marked).flatten().unwrap_or_else(|| block.clone())
    }

    /// What the client has said is a part of the request; what a node adds to a repeat is not.
    pub(super) fn fingerprint(&self, operation: Fingerprint) -> Fingerprint {
        if self.marks.is_empty() && !self.if_different {
            return operation;
        }
        let said = command::prefixed(KIND_EXTRAS, &(&self.marks, self.if_different), &operation);
        *blake3::hash(&said).as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

/// # Errors
/// If the marks are too many or too long.
pub fn check_marks(Marks { labels, types, edge_key }: &Marks) -> Result<(), OperationError> {
    if labels.len() + types.len() > MARKS_MAX {
        return Err(OperationError::Detail("a list of more than 1,024 labels and types"));
    }
    if types.contains_key("/") {
        return Err(OperationError::Detail("a type for a property named /"));
    }
    labels.iter().chain(types.keys()).chain(types.values()).try_for_each(|name| check_label(name))?;
    match edge_key {
        Some(key) if key.len() > LABEL_BYTES_MAX => Err(OperationError::KeyTooLong(key.len())),
        Some(_) | None => Ok(()),
    }
}

/// What is told beside an operation's outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// What it did. Not known of a repeat below feature level 4.
    pub change: Option<Change>,
    /// The number at which it did.
    pub number: Timestamp,
    /// With [`GraphError::Guarded`](super::GraphError::Guarded): a [`Deferred`](super::guard::Deferred).
    pub deferred: Bytes,
}

impl Report {
    /// How it is remembered with its outcome.
    pub(super) fn encode(&self, outcome: &Outcome, out: &mut Vec<u8>) {
        let mut room = [0; 16];
        let report = postcard::to_slice(&(REPORTED, self.change, self.number), &mut room);
        out.extend_from_slice(report.expect("13 bytes at most"));
        encode_outcome(outcome, out);
    }

    /// Reads an outcome that was remembered at any level.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Outcome, Self)> {
        let ((change, number), outcome) = match bytes.strip_prefix(&[REPORTED]) {
            Some(reported) => postcard::take_from_bytes(reported).ok()?,
            None => (Default::default(), bytes),
        };
        Some((decode_outcome(outcome)?, Self { change, number, ..Self::default() }))
    }
}

/// A transaction has locked the node to delete it: ask again.
pub const UNDECIDED: Generation = Generation(u64::MAX);

/// What the writer of an edge has to know of its target. Before the edge has a number: the life that goes on, if any.
/// Afterwards: the first life that had not ended at that number.
///
/// # Errors
/// Where the store fails or holds a damaged row.
pub fn target_life(
    view: &dyn ReadView,
    group: GroupId,
    node: Cid,
    number: Timestamp,
) -> Result<Generation, StoreError> {
    if let Some(intent) = view.get(&rows::key(group, INTENT, &[&[NODE], node.digest()]))?
        && matches!(Block::decode(&Intent::parse(&intent)?.block), Ok(Block::Version(next)) if next.deleted)
    {
        return Ok(UNDECIDED);
    }
    let now = living_generation(&view, group, node)?.unwrap_or(Generation::NONE);
    if number == Timestamp::ZERO || now == Generation::FIRST {
        return Ok(now);
    }
    let then = MvccReader::new(view, group, Timestamp(number.0.saturating_add(1)))?.entity(node)?;
    Ok(then.map_or(
        Generation::FIRST,
        |then| if then.deleted { then.generation.next() } else { then.generation },
    ))
}
