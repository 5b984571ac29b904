//! The seal of a dropped database's partition, from feature level 10.
//!
//! A sealed partition still advances its clock, because its leader counts on that. Every other command has no effect and no outcome.

use bytes::Bytes;
use kotoba_consensus::{placement::database::SealEpoch, raft::GroupId};
use kotoba_storage::graph_store::{ReadView, StoreError};

use crate::{
    command::{KIND_SEAL, VERSION},
    machine::Applying,
    rows,
};

/// The log entry that brings a partition to an epoch, unless it has a later one.
#[must_use]
pub fn entry(epoch: SealEpoch) -> Bytes {
    [&[VERSION, KIND_SEAL][..], &epoch.0.to_le_bytes()].concat().into()
}

pub(crate) fn of_entry(entry: &[u8]) -> Option<SealEpoch> {
    parse(entry.strip_prefix(&[VERSION, KIND_SEAL])?)
}

/// # Errors
///
/// If the store fails or the row is damaged.
pub fn epoch_of(view: &dyn ReadView, group: GroupId) -> Result<SealEpoch, StoreError> {
    let row = view.get(&rows::key(group, rows::SEAL, &[]))?;
    row.map_or(Some(SealEpoch::default()), |row| parse(&row)).ok_or(StoreError::Damaged("a partition's seal"))
}

fn parse(bytes: &[u8]) -> Option<SealEpoch> {
    Some(SealEpoch(u64::from_le_bytes(bytes.try_into().ok()?)))
}

impl Applying<'_> {
    pub(crate) fn raise_seal(&mut self, epoch: SealEpoch) -> Result<(), StoreError> {
        if epoch > self.seal {
            self.seal = epoch;
            self.overlay.replace(&rows::key(self.group, rows::SEAL, &[]), &epoch.0.to_le_bytes())?;
        }
        Ok(())
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.seal.is_sealed() && !mutant!(M440)
    }
}
