//! A map from key hashes to small values, which spills to a file when it outgrows its memory.

use std::io;

use kotoba_base::hashed::HashMap;
use kotoba_rpc::error::ClusterError;
use serde::{Serialize, de::DeserializeOwned};

use super::pages::Pages;
use crate::files::no_room;

/// About so much memory holds the newest entries.
const BYTES: usize = if cfg!(test) { 512 } else { 32 << 20 };

pub(super) type KeyHash = [u8; 16];

pub(super) fn key_hash(bytes: &[u8]) -> KeyHash {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

#[derive(Default)]
pub(super) struct SpillMap<T> {
    /// Positions in `newest`. Without the values the index mostly stays in the CPU's cache.
    index: HashMap<KeyHash, u32>,
    newest: Vec<T>,
    older: Option<Pages>,
}

impl<T: Copy + Serialize + DeserializeOwned> SpillMap<T> {
    /// Whether some entries are in the file, where a lookup costs a system call unless it is one of many.
    pub(super) fn has_spilled(&self) -> bool {
        self.older.is_some()
    }

    pub(super) fn is_in_memory(&self, hash: KeyHash) -> bool {
        self.index.contains_key(&hash)
    }

    pub(super) fn contains(&self, hash: KeyHash) -> Result<bool, ClusterError> {
        Ok(self.is_in_memory(hash) || self.get_older(hash)?.is_some())
    }

    pub(super) fn get(&self, hash: KeyHash) -> Result<Option<T>, ClusterError> {
        match self.index.get(&hash) {
            Some(&position) => Ok(Some(self.newest[position as usize])),
            None => self.get_older(hash),
        }
    }

    /// Faster than single lookups, because the cache misses of one pass overlap, and each page of the file is read once.
    pub(super) fn get_many(&self, hashes: &[KeyHash]) -> Result<Vec<Option<T>>, ClusterError> {
        let positions = Vec::from_iter(hashes.iter().map(|hash| self.index.get(hash)));
        let mut values =
            Vec::from_iter(positions.into_iter().map(|position| Some(self.newest[*position? as usize])));
        if let Some(pages) = &self.older {
            let missing =
                hashes.iter().copied().zip(0_usize..).filter(|(_, place)| values[*place].is_none()).collect();
            let decode = |place: usize, bytes: &[u8]| {
                postcard::from_bytes(bytes).map(|value| values[place] = Some(value)).map_err(io::Error::other)
            };
            pages.get_many(missing, decode).map_err(no_room)?;
        }
        Ok(values)
    }

    fn get_older(&self, hash: KeyHash) -> Result<Option<T>, ClusterError> {
        let Some(pages) = &self.older else { return Ok(None) };
        let value = pages.get(hash, |bytes| postcard::from_bytes(bytes));
        value.map_err(no_room)?.transpose().map_err(no_room)
    }

    pub(super) fn set(&mut self, hash: KeyHash, value: T) -> Result<(), ClusterError> {
        let position = *self.index.entry(hash).or_insert(self.newest.len() as u32);
        match self.newest.get_mut(position as usize) {
            Some(earlier) => *earlier = value,
            None => self.newest.push(value),
        }
        // The index is filled as far as it is allocated.
        if self.index.len() * size_of::<(KeyHash, T)>() < BYTES || self.index.len() < self.index.capacity() {
            return Ok(());
        }
        let pages = match &mut self.older {
            Some(older) => older,
            none => none.insert(Pages::new().map_err(no_room)?),
        };
        let mut index: Vec<_> = self.index.drain().collect();
        index.sort_unstable_by_key(|(hash, _)| u128::from_be_bytes(*hash));
        let encode = |position: u32| {
            postcard::to_vec(&self.newest[position as usize]).expect("plain data always encodes")
        };
        pages.set(index.into_iter().map(|(hash, position)| (hash, encode(position)))).map_err(no_room)?;
        self.newest.clear();
        Ok(())
    }
}
