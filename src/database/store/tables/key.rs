//! The parts of a key that the store knows: four bytes of a group, then one byte of a column family.

use serde::{Deserialize, Serialize};

use super::row;

/// The first four bytes of a key, or all of a shorter one. Sorts like the keys do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupKey([u8; 4], u8);

impl Ord for GroupKey {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (u32::from_be_bytes(self.0), self.1).cmp(&(u32::from_be_bytes(other.0), other.1))
    }
}

impl PartialOrd for GroupKey {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl GroupKey {
    pub(super) fn of(key: &[u8]) -> Self {
        Self(row::head(key), key.len().min(4) as u8)
    }

    /// Strips the group prefix from a key.
    pub(super) fn strip(self, key: &[u8]) -> &[u8] {
        &key[self.as_slice().len()..]
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        &self.0[..usize::from(self.1).min(4)]
    }
}

/// A column family: the first byte of a key without its group. Each has its own memtable and sorted runs.
pub(super) type Family = Option<u8>;

pub(super) fn family_of(key: &[u8]) -> Family {
    key.first().copied()
}

/// The eight bytes after the family, as a number. Within a family, keys with different prefixes sort as those do.
#[inline]
pub(super) fn prefix_of(key: &[u8]) -> u64 {
    u64::from_be_bytes(row::head(key.get(1..).unwrap_or_default()))
}

/// The length of the common prefix of two keys.
#[inline]
pub(super) fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let equal = 8 * words.take_while(|(one, other)| one == other).count();
    equal + one[equal..].iter().zip(&other[equal..]).take_while(|(one, other)| one == other).count()
}
