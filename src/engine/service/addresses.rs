//! Members' addresses, spread by gossip and stored in a file.
//!
//! Addresses are not in the replicated state, because a member needs them to elect a leader before it can apply its log. Each member is
//! authoritative for its own address. A wrong address costs only liveness: every packet names its recipient.

use alloc::{collections::BTreeMap, string::String, vec, vec::Vec};

use kotoba_host::ReplicaId;
use kotoba_storage::disk::{DiskError, ReadDisk};
use serde::{Deserialize, Serialize};

use crate::{
    Settings,
    serialized::{append, decode},
    wire::verify_checksum,
};

pub(crate) const FILE: &str = "addresses";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Address {
    /// The member's boot epoch, or zero if an operator supplied the address.
    version: u64,
    text: String,
}

#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    entries: BTreeMap<ReplicaId, Address>,
    /// The configured addresses at the last start, which distinguish a changed setting from a stale one.
    configured: BTreeMap<ReplicaId, String>,
    own: ReplicaId,
    is_dirty: bool,
    is_writing: bool,
    has_failed: bool,
}

impl AddressBook {
    pub(crate) fn read(disk: &dyn ReadDisk) -> Result<Self, DiskError> {
        let mut bytes = match disk.length(FILE) {
            Err(DiskError::NotFound) => return Ok(Self::default()),
            length => vec![0; length? as usize],
        };
        disk.read_at(FILE, 0, &mut bytes)?;
        let contents = verify_checksum(&bytes).ok_or_else(|| DiskError::Failed("wrong checksum".into()))?;
        let (entries, configured) = decode(contents).map_err(DiskError::Failed)?;
        Ok(Self { entries, configured, ..Self::default() })
    }

    /// Adopts the addresses that the operator has changed since the last start.
    pub(crate) fn configure(&mut self, settings: &Settings, boot: u64) {
        for (&id, text) in &settings.addresses {
            if id == settings.id
                || self.configured.get(&id) != Some(text)
                || mutant!(LearnedAddressesForgotten)
            {
                // Keeping the old entry's version stops gossip from restoring that entry.
                let version =
                    if id == settings.id { boot } else { self.entries.get(&id).map_or(0, |old| old.version) };
                self.entries.insert(id, Address { version, text: text.clone() });
            }
        }
        (self.configured, self.own, self.is_dirty) = (settings.addresses.clone(), settings.id, true);
    }

    pub(crate) fn get(&self, id: ReplicaId) -> Option<&str> {
        self.entries.get(&id).map(|address| &*address.text)
    }

    pub(crate) fn select(&self, ids: impl Iterator<Item = ReplicaId>) -> Vec<(ReplicaId, Address)> {
        ids.filter_map(|id| Some((id, self.entries.get(&id)?.clone()))).collect()
    }

    /// Sets an address that an operator supplied. Gossip from the member itself overrides it.
    pub(crate) fn set_from_operator(&mut self, id: ReplicaId, text: &str) {
        let version = self.entries.get(&id).map_or(0, |old| old.version);
        self.set(id, Address { version, text: text.into() });
    }

    pub(crate) fn merge(&mut self, from: ReplicaId, entries: Vec<(ReplicaId, Address)>) {
        for (id, new) in entries {
            if self
                .entries
                .get(&id)
                .is_none_or(|old| old.version < new.version || old.version == new.version && id == from)
            {
                self.set(id, new);
            }
        }
    }

    fn set(&mut self, id: ReplicaId, address: Address) {
        if id != self.own && self.entries.get(&id) != Some(&address) {
            self.entries.insert(id, address);
            self.is_dirty = true;
        }
    }

    /// The file's new contents, if it is stale and no write is in flight.
    pub(crate) fn begin_write(&mut self) -> Option<Vec<u8>> {
        if !self.is_dirty || self.is_writing {
            return None;
        }
        (self.is_dirty, self.is_writing) = (false, true);
        let mut bytes = Vec::new();
        append(&mut bytes, &(&self.entries, &self.configured));
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        Some(bytes)
    }

    /// Records a write's result. Returns only the first of consecutive errors.
    pub(crate) fn end_write(&mut self, result: Result<(), DiskError>) -> Option<DiskError> {
        self.is_writing = false;
        let had_failed = core::mem::replace(&mut self.has_failed, result.is_err());
        result.err().filter(|_| !had_failed)
    }

    pub(crate) fn retry_write(&mut self) {
        self.is_dirty |= self.has_failed;
    }
}
