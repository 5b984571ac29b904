//! The seal of a partition that is being loaded, replaced or dropped, from feature level 10.
//!
//! A sealed partition refuses new locks and commits, and resolves those that it has. It still advances its clock, because its leader
//! counts on that. Other commands have no effect and no outcome.

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::database::SealEpoch;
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

    /// The lowest snapshot that the partition does not serve.
    pub const fn limit(self) -> Timestamp {
        if self.epoch.is_sealed() { self.timestamp } else { Timestamp(u64::MAX) }
    }

    pub(crate) fn key(group: GroupId) -> Vec<u8> {
        rows::key(group, rows::SEAL, &[])
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        postcard::to_vec(&self).expect("plain data always encodes")
    }
}
