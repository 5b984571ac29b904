//! The seal of a partition that is being loaded, replaced or dropped, from feature level 10.
//!
//! A sealed partition refuses new locks and commits, and resolves those that it has. It still advances its clock, because its leader
//! counts on that. Other commands have no effect and no outcome.

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_placement::database::{INDEX_GAP, SealEpoch};
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    model::command::{self, KIND_SEAL},
    state::rows,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    pub epoch: SealEpoch,
    /// A sealed partition serves the snapshots below it. One that opens raises its clock to it.
    pub timestamp: Timestamp,
}

impl Seal {
    /// The seal with which the target of a copy is founded.
    pub const LOADING: Self = Self { epoch: SealEpoch::LOADING, timestamp: Timestamp::ZERO };

    /// The log entry that gives a partition this seal, unless it has a later one.
    pub fn entry(self) -> Bytes {
        command::prefixed(KIND_SEAL, &self, &[])
    }

    /// # Errors
    /// If the store fails or the row is damaged.
    pub fn of(view: &dyn ReadView, group: GroupId) -> Result<Self, StoreError> {
        let row = view.get(&Self::key(group))?;
        row.map_or(Ok(Self::default()), |row| postcard::from_bytes(&row))
            .map_err(|_| StoreError::Damaged("a partition's seal"))
    }

    pub const fn limit(self) -> SealLimit {
        SealLimit(if self.epoch.is_sealed() { self.timestamp } else { Timestamp(u64::MAX) })
    }

    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        rows::key(group, rows::SEAL, &[])
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        postcard::to_vec(&self).expect("plain data always encodes")
    }
}

/// The lowest snapshot that a replica does not serve. Its node may not know of a drop or a switch yet, so a strong reader checks this
/// once the replica has applied its read index.
#[derive(Clone, Copy, Debug)]
pub struct SealLimit(pub Timestamp);

impl SealLimit {
    pub fn refuses_latest(self) -> bool {
        self.0.0 != u64::MAX && !mutant!(SealedPartitionServesReads)
    }

    /// With `reads_dropped`, the reader is an erasure. Only the seal of a drop has the limit 0.
    pub fn refuses(self, snapshot: Timestamp, reads_dropped: bool) -> bool {
        self.refuses_latest() && snapshot >= self.0 && !(reads_dropped && self.0 == Timestamp::ZERO)
    }

    /// Whether a replica may serve a session or eventual read of single entities. It may still be loading, or the session may have seen
    /// the log indexes of a later layout. A strong read then finds out.
    pub fn allows_weak_read(self, applied: Index, highest_seen: Index) -> bool {
        (!self.refuses_latest() || mutant!(LoadingReplicaServesReads))
            && (highest_seen.0 < applied.0 + INDEX_GAP / 2 || mutant!(SessionIgnoresLaterLayout))
    }
}
