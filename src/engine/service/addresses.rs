//! Members' addresses, spread by gossip and stored in a file.
//!
//! Addresses are not in the replicated state, because a member needs them to elect a leader before it can apply its log. Each member is
//! authoritative for its own address. A wrong address costs only liveness: every packet names its recipient.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use kotoba_host::ReplicaId;
use kotoba_storage::disk::{DiskError, ReadDisk};
use serde::{Deserialize, Serialize};

use crate::{
    Settings,
    files::{self, Writer},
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
    pub(crate) writer: Writer,
}

impl AddressBook {
    pub(crate) fn read(disk: &dyn ReadDisk) -> Result<Self, DiskError> {
        let (entries, configured) = files::read(disk, FILE)?.unwrap_or_default();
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
        (self.configured, self.own, self.writer.is_dirty) = (settings.addresses.clone(), settings.id, true);
    }

    pub(crate) fn get(&self, id: ReplicaId) -> Option<&str> {
        self.entries.get(&id).map(|address| &*address.text)
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = ReplicaId> {
        self.entries.keys().copied()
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
            let known = self.entries.get(&id).map(|old| old.version);
            // A member that has lost its disk counts its boots from one again, so its own word holds whatever its version.
            if id == from || known < Some(new.version) {
                self.set(id, Address { version: new.version.max(known.unwrap_or(0)), ..new });
            }
        }
    }

    fn set(&mut self, id: ReplicaId, address: Address) {
        if id != self.own && self.entries.get(&id) != Some(&address) {
            self.entries.insert(id, address);
            self.writer.is_dirty = true;
        }
    }

    /// The file's new contents, if it is stale and no write is in flight.
    pub(crate) fn begin_write(&mut self) -> Option<Vec<u8>> {
        self.writer.begin().then(|| files::encode(&(&self.entries, &self.configured)))
    }
}
