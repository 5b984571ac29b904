//! Caches of recent point lookups and empty ranges. A commit reads each row two or three times, and scans the same empty ranges.
//!
//! A version of the tables never changes, so an entry stays valid for as long as its version is read.

use std::{collections::BTreeMap, sync::Mutex};

use bytes::{BufMut as _, Bytes};

use super::{Space, lock};

const SHARDS: usize = 16;
/// A slot has the version, the lengths of key and value, and both of them. Larger rows are not cached.
const SLOT_BYTES: usize = 512;
const HEADER_BYTES: usize = 12;
/// The value length of a row that does not exist.
const ABSENT: u16 = u16::MAX;
/// Empty ranges that one version remembers.
const RANGES_MAX: usize = 1024;

/// A direct-mapped cache of point lookups, shared by all versions. Versions are numbered from 1.
pub(super) struct LookupCache([Mutex<Vec<u8>>; SHARDS]);

impl LookupCache {
    pub(super) fn new(bytes: usize) -> Self {
        let slots = (bytes / SHARDS / SLOT_BYTES).max(1);
        Self(std::array::from_fn(|_| Mutex::new(vec![0; slots * SLOT_BYTES])))
    }

    /// `Some(None)`: the version has no such row.
    pub(super) fn get(&self, version: u64, key: &[u8], hash: u64) -> Option<Option<Bytes>> {
        self.with_slot(hash, |slot| {
            let rest = slot
                .strip_prefix(&version.to_le_bytes())?
                .strip_prefix(&u16::try_from(key.len()).ok()?.to_le_bytes())?;
            let (length, rest) = rest.split_first_chunk()?;
            let (length, value) = (u16::from_le_bytes(*length), rest.strip_prefix(key)?);
            Some((length != ABSENT).then(|| Bytes::copy_from_slice(&value[..length.into()])))
        })
    }

    pub(super) fn insert(&self, version: u64, key: &[u8], hash: u64, value: Option<&[u8]>) {
        if HEADER_BYTES + key.len() + value.map_or(0, <[u8]>::len) > SLOT_BYTES {
            return;
        }
        self.with_slot(hash, |mut slot| {
            slot.put_u64_le(version);
            slot.put_u16_le(key.len() as u16);
            slot.put_u16_le(value.map_or(ABSENT, |value| value.len() as u16));
            slot.put_slice(key);
            slot.put_slice(value.unwrap_or_default());
        });
    }

    fn with_slot<T>(&self, hash: u64, access: impl FnOnce(&mut [u8]) -> T) -> T {
        let mut shard = lock(&self.0[hash as usize % SHARDS]);
        let (slots, _) = shard.as_chunks_mut::<SLOT_BYTES>();
        access(&mut slots[hash as usize / SHARDS % slots.len()])
    }
}

/// A space, and the first byte of its keys.
type Prefix = [u8; size_of::<Space>() + 1];

/// For each prefix, the start and the end of the last range in which a version had no row.
#[derive(Default)]
pub(super) struct EmptyRanges(Mutex<BTreeMap<Prefix, [Vec<u8>; 2]>>);

impl EmptyRanges {
    pub(super) fn covers(&self, start: &[u8], end: &[u8]) -> bool {
        let ranges = lock(&self.0);
        start
            .first_chunk()
            .and_then(|prefix: &Prefix| ranges.get(prefix))
            .is_some_and(|[from, to]| **from <= *start && *end <= **to)
    }

    pub(super) fn insert(&self, start: Vec<u8>, end: Vec<u8>) {
        let Some(&prefix) = start.first_chunk() else { return };
        let mut ranges = lock(&self.0);
        if ranges.len() >= RANGES_MAX {
            ranges.clear();
        }
        ranges.insert(prefix, [start, end]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_answers_only_for_its_version_and_key() {
        let cache = LookupCache::new(0);
        for value in [None, Some(&[][..]), Some(&[b'c'; SLOT_BYTES - HEADER_BYTES - 2][..])] {
            cache.insert(1, b"ab", 7, value);
            assert_eq!(cache.get(1, b"ab", 7), Some(value.map(Bytes::copy_from_slice)));
            for (version, key) in [(2, "ab"), (1, "a"), (1, "ac"), (1, "abc")] {
                assert_eq!(cache.get(version, key.as_bytes(), 7), None);
            }
        }
        cache.insert(2, b"ab", 7, Some(&[0; SLOT_BYTES]));
        assert_eq!(cache.get(2, b"ab", 7), None);
    }

    #[test]
    fn an_empty_range_covers_only_what_lies_within_it() {
        let (ranges, key) = (EmptyRanges::default(), |last| vec![0, 0, 0, 1, 9, last]);
        ranges.insert(key(3), key(6));
        assert_eq!(
            [(3, 6), (4, 5), (2, 6), (3, 7)].map(|(start, end)| ranges.covers(&key(start), &key(end))),
            [true, true, false, false]
        );
    }
}
