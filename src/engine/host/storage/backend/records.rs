//! The keys and values of a log in a backend. Numbers are little-endian, and sizes in bytes are in parentheses.
//!
//! | key | value |
//! |---|---|
//! | group, 0 | term (8) · voted (1) · vote (8) · promise (4) · last index, start index, start term (8 each) · configuration |
//! | group, index | term (8) · kind (1) · payload |
//! | [`LogKey::MAX`] | version 1 (1) · log id (16) · boot epoch (8) · number of groups (8) |
//!
//! Each value ends with its XXH3 (8). That is seeded with the key and, except in the header, the log id, so a value under another key or
//! from another log is invalid. The header counts the groups and a group's record names its last entry, so a lost key is noticed too.

use alloc::vec::Vec;

use bytes::{Buf as _, BufMut as _, Bytes};
use kotoba_consensus::raft::{
    BootEpoch, GroupId, HardState, Index, Position, Promise, ReplicaId, SnapshotMeta, Term,
};
use kotoba_storage::wal::{
    Entry, EntryKind, LogId, Place, SegmentNumber,
    codec::{decode_configuration, encode_configuration},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{LogChange, LogKey};

const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 8;
const ENTRY_HEADER_BYTES: usize = 9;
/// Seeds the header's checksum, so that a host can read whose log it was given.
const ANY_LOG: LogId = LogId([0; 16]);

/// The log's owner, and how often it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) log: LogId,
    pub(super) boot: BootEpoch,
    pub(super) groups: u64,
}

impl Header {
    pub(super) const KEY: LogKey = LogKey::MAX;

    pub(super) fn put(self) -> LogChange {
        let mut bytes = Vec::new();
        bytes.put_u8(VERSION);
        bytes.put_slice(&self.log.0);
        bytes.put_u64_le(self.boot.0);
        bytes.put_u64_le(self.groups);
        seal(ANY_LOG, Self::KEY, bytes)
    }

    /// `None` if the value is corrupt, or of another version.
    pub(super) fn decode(value: Bytes) -> Option<Self> {
        let mut bytes = unseal(ANY_LOG, Self::KEY, value)?;
        bytes.try_get_u8().ok().filter(|version| *version == VERSION)?;
        let log = LogId(bytes.try_get_u128().ok()?.to_be_bytes());
        Some(Self {
            log,
            boot: BootEpoch(bytes.try_get_u64_le().ok()?),
            groups: bytes.try_get_u64_le().ok()?,
        })
    }
}

/// A group's durable state besides its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupRecord {
    pub(super) hard_state: HardState,
    pub(super) start: SnapshotMeta,
    /// The last entry, or the start if there is none.
    pub(super) last: Index,
}

impl GroupRecord {
    pub(super) const fn key(group: GroupId) -> LogKey {
        LogKey::new(group, Index::ZERO)
    }

    pub(super) fn has_entry(&self, index: Index) -> bool {
        self.start.position.index < index && index <= self.last
    }

    pub(super) fn put(&self, log: LogId, group: GroupId) -> LogChange {
        let (HardState { term, vote, promise }, start) = (self.hard_state, self.start.position);
        let mut bytes = Vec::new();
        bytes.put_u64_le(term.0);
        bytes.put_u8(vote.is_some().into());
        bytes.put_u64_le(vote.unwrap_or_default().0);
        bytes.put_u32_le(promise.map_or(0, Promise::millis));
        [self.last.0, start.index.0, start.term.0].into_iter().for_each(|number| bytes.put_u64_le(number));
        bytes.put_slice(&encode_configuration(&self.start.configuration));
        seal(log, Self::key(group), bytes)
    }

    /// `None` if the value is corrupt.
    pub(super) fn decode(log: LogId, group: GroupId, value: Bytes) -> Option<Self> {
        let mut bytes = unseal(log, Self::key(group), value)?;
        let term = Term(bytes.try_get_u64_le().ok()?);
        let has_voted = bytes.try_get_u8().ok()? != 0;
        let vote = has_voted.then_some(ReplicaId(bytes.try_get_u64_le().ok()?));
        let promise = match bytes.try_get_u32_le().ok()? {
            0 => None,
            millis => Some(Promise::from_millis(millis)?),
        };
        let last = Index(bytes.try_get_u64_le().ok()?);
        let position = Position::new(Index(bytes.try_get_u64_le().ok()?), Term(bytes.try_get_u64_le().ok()?));
        let start = SnapshotMeta { position, configuration: decode_configuration(&bytes)? };
        Some(Self { hard_state: HardState { term, vote, promise }, start, last })
    }
}

pub(super) fn put_entry(log: LogId, group: GroupId, entry: &Entry) -> LogChange {
    let mut bytes = Vec::with_capacity(ENTRY_HEADER_BYTES + entry.payload.len() + CHECKSUM_BYTES);
    bytes.put_u64_le(entry.term.0);
    bytes.put_u8(match entry.kind {
        EntryKind::Normal => 0,
        EntryKind::Empty => 1,
        EntryKind::Configuration => 2,
    });
    bytes.put_slice(&entry.payload);
    seal(log, LogKey::new(group, entry.index), bytes)
}

/// `None` if the value is corrupt.
pub(super) fn decode_entry(log: LogId, key: LogKey, value: Bytes) -> Option<Entry> {
    let mut bytes = unseal(log, key, value)?;
    let term = Term(bytes.try_get_u64_le().ok()?);
    let kind = match bytes.try_get_u8().ok()? {
        0 => EntryKind::Normal,
        1 => EntryKind::Empty,
        2 => EntryKind::Configuration,
        _ => return None,
    };
    Some(Entry { index: key.index, term, kind, payload: bytes })
}

/// The place of a durable entry. A backend finds entries by key, so the segment only tells the cache that it may evict the entry.
pub(super) fn place_of(entry: &Entry) -> Place {
    let length = u32::try_from(entry.payload.len()).expect("an entry fits into a packet");
    Place { segment: Some(SegmentNumber(0)), offset: 0, length }
}

fn seal(log: LogId, key: LogKey, mut bytes: Vec<u8>) -> LogChange {
    bytes.put_u64_le(checksum(log, key, &bytes));
    LogChange::Put(key, bytes.into())
}

fn unseal(log: LogId, key: LogKey, mut value: Bytes) -> Option<Bytes> {
    let bytes = value.split_to(value.len().checked_sub(CHECKSUM_BYTES)?);
    (value.get_u64_le() == checksum(log, key, &bytes)).then_some(bytes)
}

fn checksum(log: LogId, key: LogKey, bytes: &[u8]) -> u64 {
    [&log.0[..], &key.to_bytes(), bytes].into_iter().fold(0, |seed, part| xxh3_64_with_seed(part, seed))
}
