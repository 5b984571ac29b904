//! Stores a large property value once for all superseded versions of its entity, from feature level 9. Blocks and CIDs do not
//! change: a reader puts the values back. The current version stays whole, so reading the present costs nothing more.
//!
//! | table | key suffix | value |
//! |---|---|---|
//! | `1d` shared value | the entity's row, 16 bytes of BLAKE3 of the value | the log index of the last version that uses it, the value |
//!
//! Versions are removed oldest first, so that index replaces a reference count.

use std::ops::Range;

use bytes::Bytes;
use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::StoreError;

use crate::{
    model::block_contents::BlockContents,
    state::{
        changes::Getter,
        rows::{self, HAS_SHARED_VALUES, KEY_PREFIX, SHARED, When},
        stored::Rows,
    },
};

/// The encoded size from which a value is shared. A separate row costs about 70 bytes.
const VALUE_BYTES_MIN: usize = 256;
/// An empty string, which keeps a block decodable.
const PLACEHOLDER: [u8; 1] = [0x60];

type Hash = [u8; 16];

fn large_values(block: &[u8]) -> Vec<Range<usize>> {
    let bytes_min = bound!(VALUE_BYTES_MIN, 2);
    // Blocks are checked before they get here.
    let ranges = (block.len() > bytes_min).then(|| BlockContents::read(block)?.value_ranges());
    ranges.and_then(Result::ok).into_iter().flatten().filter(|range| range.len() >= bytes_min).collect()
}

fn hash(value: &[u8]) -> Hash {
    *blake3::hash(value).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

fn key(entity: &[u8], hash: &Hash) -> Vec<u8> {
    [&entity[..KEY_PREFIX - 1], &[SHARED], &entity[KEY_PREFIX - 1..], hash].concat()
}

/// The keys of the values that a block shares. `entity` is the key of the entity's row.
pub(crate) fn keys(entity: &[u8], block: &[u8]) -> Vec<Vec<u8>> {
    large_values(block).into_iter().map(|range| key(entity, &hash(&block[range]))).collect()
}

pub(crate) fn last_user(row: &[u8]) -> Option<Index> {
    row.first_chunk().map(|index| Index(u64::from_le_bytes(*index)))
}

/// Writes a superseded version. Its row has pieces of the block, each with its length and followed by the hash of a value.
pub(crate) fn write(entity: &[u8], when: When, block: &[u8], shares: bool, rows: &mut impl Rows) {
    let (mut row, values) =
        (Vec::with_capacity(rows::HEAD_BYTES_MAX), if shares { large_values(block) } else { Vec::new() });
    rows::put_item(&mut row, when, None, None, &[]);
    let mut rest = 0;
    if !values.is_empty() {
        row[0] |= HAS_SHARED_VALUES;
        row.extend(u32::try_from(values.len()).expect("blocks are bounded").to_le_bytes());
    }
    for range in values {
        let (piece, value) = (&block[rest..range.start], &block[range.clone()]);
        let hash = hash(value);
        row.extend(u32::try_from(piece.len()).expect("blocks are bounded").to_le_bytes());
        row.extend(piece.iter().chain(&hash));
        rows.set(&key(entity, &hash), &[&when.index.0.to_le_bytes(), value], false);
        rest = range.end;
    }
    rows.add(&rows::history_key(entity, when.index), &[&row, &block[rest..]]);
}

/// The version in the history row at a log index.
pub(crate) fn read(
    entity: &[u8],
    index: Index,
    row: &Bytes,
    get: Getter<'_>,
) -> Result<(When, Bytes), StoreError> {
    assemble(index, row, &mut |hash| {
        let row = get(&key(entity, hash))?.filter(|row| last_user(row).is_some());
        Ok(row.ok_or(StoreError::Damaged("a shared value"))?.slice(size_of::<u64>()..))
    })
}

/// The block of a history row, with empty strings for its shared values.
pub(crate) fn outline(row: &[u8]) -> Result<Bytes, StoreError> {
    Ok(assemble(Index::ZERO, &Bytes::copy_from_slice(row), &mut |_| Ok(Bytes::from_static(&PLACEHOLDER)))?.1)
}

fn assemble(
    index: Index,
    row: &Bytes,
    value: &mut dyn FnMut(&Hash) -> Result<Bytes, StoreError>,
) -> Result<(When, Bytes), StoreError> {
    let (flags, when, rest) = rows::split_version_prefix(index, row)?;
    if flags & HAS_SHARED_VALUES == 0 {
        return Ok((when, row.slice_ref(rest)));
    }
    let damaged = || StoreError::Damaged("a version");
    let ((count, mut rest), mut block) = (rest.split_first_chunk().ok_or_else(damaged)?, Vec::new());
    for _ in 0..u32::from_le_bytes(*count) {
        let (piece, tail) = rows::split_counted(rest).ok_or_else(damaged)?;
        let (hash, tail) = tail.split_first_chunk().ok_or_else(damaged)?;
        block.extend_from_slice(piece);
        block.extend_from_slice(&value(hash)?);
        rest = tail;
    }
    block.extend_from_slice(rest);
    Ok((when, block.into()))
}
