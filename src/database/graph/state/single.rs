//! The additional arguments and results of single operations, from feature level 4.

use bytes::Bytes;
use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Block, Change, GraphOperation, Marks, OperationError, Outcome,
    model::{
        command::{self, Fingerprint, KIND_EXTRAS, VERSION},
        operation::check_label,
        outcome::{decode_outcome, encode_outcome},
    },
    state::commit::Preamble,
};

/// The most labels and types in one operation.
const MARKS_MAX: usize = 1024;
/// The tag of a stored outcome that has a [`Report`].
const REPORTED: u8 = 0x21;

/// The prefix of an operation in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// The clock rises to it first.
    pub after: Timestamp,
    /// The marks of a new entity. An update adds the labels.
    pub marks: Marks,
    pub if_unchanged: IfUnchanged,
    /// A check found a constraint violation, which becomes the outcome unless there is one already.
    pub breaks_constraint: bool,
}

/// What an update does that changes nothing. The first two are encoded like the boolean that earlier levels have here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfUnchanged {
    /// It adds a version.
    #[default]
    Write,
    /// It adds none, at the client's request.
    Skip,
    /// It adds none, by the cluster's setting. That may change between a request and its retry. From feature level 11.
    SkipBySetting,
}

impl IfUnchanged {
    /// For a request's `if_different`.
    #[must_use]
    pub const fn requested(if_different: bool) -> Self {
        if if_different { Self::Skip } else { Self::Write }
    }
}

impl Extras {
    /// Whether the operation means the same without them.
    #[must_use]
    pub fn are_optional(&self) -> bool {
        self.marks.is_empty() && self.if_unchanged == IfUnchanged::Write && !self.breaks_constraint
    }

    /// Checks that they are valid for this operation.
    ///
    /// # Errors
    /// Names the invalid detail.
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

    /// Prefixes an operation's entry with them.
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

    /// The fingerprint covers the client's arguments, but not what a node adds to a retry.
    pub(crate) fn fingerprint(&self, operation: Fingerprint) -> Fingerprint {
        let if_different = self.if_unchanged == IfUnchanged::Skip;
        if self.marks.is_empty() && !if_different {
            return operation;
        }
        let arguments = command::prefixed(KIND_EXTRAS, &(&self.marks, if_different), &operation);
        *blake3::hash(&arguments).as_bytes().first_chunk().expect("a hash has 32 bytes")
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

/// The details that accompany an operation's outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The effect. Unknown for a retry below feature level 4.
    pub change: Option<Change>,
    /// The timestamp of the effect.
    pub number: Timestamp,
    /// With [`GraphError::Guarded`](crate::GraphError::Guarded): a [`Deferred`](super::guard::Deferred).
    pub deferred: Bytes,
}

impl Report {
    /// Encodes it with its outcome, for the session.
    pub(crate) fn encode(&self, outcome: &Outcome, out: &mut Vec<u8>) {
        let mut room = [0; 16];
        let report = postcard::to_slice(&(REPORTED, self.change, self.number), &mut room);
        out.extend_from_slice(report.expect("13 bytes at most"));
        encode_outcome(outcome, out);
    }

    /// Decodes an outcome that was stored at any level.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Outcome, Self)> {
        let ((change, timestamp), outcome) = match bytes.strip_prefix(&[REPORTED]) {
            Some(reported) => postcard::take_from_bytes(reported).ok()?,
            None => (Default::default(), bytes),
        };
        Some((decode_outcome(outcome)?, Self { change, number: timestamp, ..Self::default() }))
    }
}
