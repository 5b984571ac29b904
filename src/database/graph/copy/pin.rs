//! A pinned partition neither collects nor purges, so each page of a copy may be read from any replica at any time. An erasure does not
//! wait: it breaks the pins.

use std::collections::BTreeMap;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::database::LayoutId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{machine::Applying, rows};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Pin {
    /// Versions from this log index on were written after the pin.
    pub(super) index: u64,
    /// None of them has a lower timestamp.
    pub(super) closed: Timestamp,
}

/// By the targets of their copies. `None`: it is broken.
type Pins = BTreeMap<LayoutId, Option<Pin>>;

fn key(group: GroupId) -> Vec<u8> {
    rows::key(group, rows::SEAL, &[b"p"])
}

fn parse(row: Option<Bytes>) -> Result<Pins, StoreError> {
    row.map_or(Ok(Pins::new()), |row| postcard::from_bytes(&row))
        .map_err(|_| StoreError::Damaged("a partition's pins"))
}

pub(super) fn pin_of(view: &dyn ReadView, group: GroupId, copy: LayoutId) -> Result<Option<Pin>, StoreError> {
    Ok(parse(view.get(&key(group))?)?.remove(&copy).flatten())
}

/// # Errors
/// If the store fails or the row is damaged.
pub fn oldest_pin(view: &dyn ReadView, group: GroupId) -> Result<Option<LayoutId>, StoreError> {
    Ok(parse(view.get(&key(group))?)?.into_keys().next())
}

impl Applying<'_> {
    pub(super) fn pin(&mut self, copy: LayoutId, clock: Timestamp) -> Result<(), StoreError> {
        self.raise_clock(clock)?;
        let mut pins = self.pins()?;
        if pins.contains_key(&copy) {
            return Ok(());
        }
        pins.insert(copy, Some(Pin { index: self.index.0, closed: self.closed_timestamp()? }));
        self.save_pins(&pins)
    }

    pub(super) fn release_pins(&mut self, oldest: LayoutId) -> Result<(), StoreError> {
        let kept = self.pins()?.split_off(&oldest);
        self.save_pins(&kept)
    }

    pub(crate) fn break_pins(&mut self) -> Result<(), StoreError> {
        let mut pins = self.pins()?;
        pins.values_mut().for_each(|pin| *pin = None);
        if pins.is_empty() || mutant!(ErasureDoesNotRestartCopy) { Ok(()) } else { self.save_pins(&pins) }
    }

    pub(crate) fn is_pinned(&mut self) -> Result<bool, StoreError> {
        Ok(self.pins()?.values().any(Option::is_some) && !mutant!(GcIgnoresCopyPin))
    }

    fn pins(&mut self) -> Result<Pins, StoreError> {
        parse(self.overlay.get(&key(self.group))?)
    }

    fn save_pins(&mut self, pins: &Pins) -> Result<(), StoreError> {
        self.overlay.replace(&key(self.group), &postcard::to_vec(pins).expect("plain data always encodes"))
    }
}
