//! A pinned partition neither collects nor purges, so each page of a copy may be read from any replica at any time. An erasure does not
//! wait: it breaks the pins.

use std::collections::BTreeMap;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::database::LayoutId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::state::rows;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Pin {
    /// Versions from this log index on were written after the pin.
    pub(crate) index: u64,
    /// None of them has a lower timestamp.
    pub(crate) closed: Timestamp,
}

/// By the targets of their copies. `None`: it is broken.
pub(crate) type Pins = BTreeMap<LayoutId, Option<Pin>>;

pub(crate) fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, rows::SEAL, &[b"p"])
}

/// A number that keeps a late founder from cloning another state than the earlier ones did. From feature level 11.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Mark {
    /// The layout below which the pins were released. Versions may have been removed since, so those copies cannot pin again.
    Released = b'r',
    /// The last log index at which an erased node got its key back under a pin. That is not a version, so it cannot be undone.
    KeyRestored = b'k',
}

impl Mark {
    pub(crate) fn key(self, group: GroupId) -> Vec<u8> {
        rows::key(group, rows::SEAL, &[&[self as u8]])
    }
}

pub(crate) fn parse_mark(row: Option<Bytes>) -> Result<u64, StoreError> {
    let number = row.map_or(Ok(0), |row| row[..].try_into().map(u64::from_le_bytes));
    number.map_err(|_| StoreError::Damaged("a mark of a partition's pins"))
}

pub(crate) fn parse(row: Option<Bytes>) -> Result<Pins, StoreError> {
    row.map_or(Ok(Pins::new()), |row| postcard::from_bytes(&row))
        .map_err(|_| StoreError::Damaged("a partition's pins"))
}

pub(crate) fn pin_of(view: &dyn ReadView, group: GroupId, copy: LayoutId) -> Result<Option<Pin>, StoreError> {
    Ok(parse(view.get(&key(group))?)?.remove(&copy).flatten())
}

/// # Errors
/// If the store fails or the row is damaged.
pub fn oldest_pin(view: &dyn ReadView, group: GroupId) -> Result<Option<LayoutId>, StoreError> {
    Ok(parse(view.get(&key(group))?)?.into_keys().next())
}
