//! Constraint enforcement in a partition, which rejects unchecked writes.
//!
//! Coordinators do the checking, by reads of their transactions. Each partition knows the version of the constraints and which
//! properties they cover. It refuses transactions that were checked against an earlier version, and returns single writes that change
//! such a property, to be committed by a transaction.

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};
use serde::{Deserialize, Serialize};

use crate::{
    Block, Change, RequestId,
    model::command::{self, Fingerprint, KIND_COMMIT_HEADER, KIND_DEFINE},
    state::{
        rows::{self, GUARD},
        session::Request,
    },
};

/// The constraints that a partition enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConstraintSet {
    /// Rises whenever the constraints change.
    pub version: u64,
    /// The constrained pairs of label and property. An edge's type stands as [`ConstraintSet::edge_label`].
    pub watched: Vec<(String, String)>,
}

/// A row of [`GUARD`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Defined {
    pub(crate) guard: ConstraintSet,
    /// The log index of the entry that defined this version.
    pub(crate) since: u64,
}

/// The prefix of a transaction's log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitHeader {
    /// The version of the constraints that the writes were checked against.
    pub version: u64,
    /// On the committing entry: the single operations that the transaction executes.
    pub operations: Vec<Operation>,
}

/// A single operation, and its outcome if a transaction executes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub(crate) client_id: String,
    pub(crate) request_id: u64,
    pub(crate) fingerprint: Fingerprint,
    /// The node or edge.
    pub identity: [u8; 32],
    pub(crate) version: [u8; 32],
    pub(crate) change: Change,
}

/// A constrained single write, which a partition returns for a transaction to commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deferred {
    /// The operation.
    pub operation: Operation,
    /// The version that it would write.
    pub block: Vec<u8>,
}

/// The label and endpoints of a [`Deferred`] edge write. A report encodes it after the write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferredEdge {
    pub label: String,
    pub source: [u8; 32],
    pub target: [u8; 32],
}

impl Deferred {
    pub(crate) fn encode(&self, edge: Option<&DeferredEdge>) -> Bytes {
        let bytes = match edge {
            Some(edge) => postcard::to_vec(&(self, edge)),
            None => postcard::to_vec(self),
        };
        bytes.expect("plain data always encodes").into()
    }

    #[cfg(feature = "node")]
    pub fn decode(bytes: &[u8]) -> Option<(Self, Option<DeferredEdge>)> {
        let (deferred, rest) = postcard::take_from_bytes(bytes).ok()?;
        let edge = (!rest.is_empty()).then(|| postcard::from_bytes(rest)).transpose().ok()?;
        Some((deferred, edge))
    }
}

impl Operation {
    /// The client id and request id.
    #[must_use]
    pub fn name(&self) -> (&str, u64) {
        (&self.client_id, self.request_id)
    }

    pub(crate) fn request(&self) -> Request<'_> {
        Request::new(&self.client_id, RequestId(self.request_id), RequestId(0), self.fingerprint)
    }
}

impl CommitHeader {
    /// Prefixes an entry with this header. Without constraints the bytes are those of feature level 3.
    #[must_use]
    pub fn before(&self, entry: Bytes) -> Bytes {
        if *self == Self::default() { entry } else { command::prefixed(KIND_COMMIT_HEADER, self, &entry) }
    }
}

impl ConstraintSet {
    /// The idempotent entry that defines the constraints in a partition. Its outcome is [`Outcome::Done`] once all earlier intents are
    /// resolved.
    #[must_use]
    pub fn entry(&self) -> Bytes {
        command::prefixed(KIND_DEFINE, self, &[])
    }

    /// The label that represents an edge type in [`Self::watched`]. From feature level 9.
    #[must_use]
    pub fn edge_label(name: &str) -> String {
        format!("\0{name}")
    }

    /// Whether the next block of a node, or of an edge of some type, has to be checked.
    pub(crate) fn requires_check(
        &self,
        edge: Option<&str>,
        before: Option<&[u8]>,
        next: &[u8],
    ) -> Result<bool, StoreError> {
        let edge = edge.filter(|_| !self.watched.is_empty()).map(Self::edge_label);
        if self.watched.iter().all(|(label, _)| edge.as_ref().is_some_and(|edge| edge != label)) {
            return Ok(false);
        }
        let values = |block| {
            let (block, mut marks) =
                Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
            let is_deleted = matches!(&block, Block::Version(version) if version.deleted);
            marks.labels.extend(edge.clone().filter(|_| !is_deleted));
            let properties = block.into_properties();
            let value = |(label, name): &(String, String)| {
                marks
                    .labels
                    .contains(label)
                    .then(|| (properties.get(name).cloned(), marks.types.get(name).cloned()))
            };
            Ok::<Vec<_>, StoreError>(self.watched.iter().map(value).collect())
        };
        let next = values(next)?;
        let is_constrained = if mutant!(CheckRequiresAllLabels) {
            next.iter().all(Option::is_some)
        } else {
            next.iter().any(Option::is_some)
        };
        Ok(is_constrained && before.map(values).transpose()? != Some(next))
    }
}

impl Defined {
    /// The row of constraints that no entry of this partition has defined.
    pub(crate) fn row(guard: ConstraintSet) -> Vec<u8> {
        postcard::to_vec(&Self { guard, since: 0 }).expect("plain data always encodes")
    }

    pub(crate) fn of(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        view.get(&rows::key(group, GUARD, &[]))?.map_or_else(|| Ok(Self::default()), |row| Self::parse(&row))
    }

    pub(crate) fn parse(row: &[u8]) -> Result<Self, StoreError> {
        postcard::from_bytes(row).map_err(|_| StoreError::Damaged("a partition's constraints"))
    }
}
