//! Numeric ids, which Cypher's `id()` returns.
//!
//! An id never changes. It has one of three sources, of which the first that applies counts:
//!
//! 1. It is *stored* in the entity's row. A partition *assigns* one to each entity that a single write or an import creates, whose
//!    block must depend on nothing but its content. It consists of the partition's number and a serial number.
//! 2. It is *allocated* by a transaction's coordinator, which needs it before the commit, and carried in the key that `CREATE` generates.
//! 3. It is *derived*: the first 63 bits of the identity. Only entities from below feature level 11 have such an id.
//!
//! Assigned and allocated ids lie in disjoint ranges below 2^53.
//!
//! | table | key suffix | value |
//! |---|---|---|
//! | `2f` by allocated id | id (u64), identity | |
//! | `2f` by stored id | id (u64), the first 8 bytes of the identity | |
//! | `39` next id | | the next serial number (u64). Repartitioning treats it as a key whose hash is the partition's number |

use std::{
    ops::{ControlFlow, Range},
    sync::LazyLock,
};

use bytes::Bytes;
use data_encoding::{Encoding, Specification};
use kotoba_base::limits::PARTITIONS_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::{GroupIdExt as _, PartitionId};
use kotoba_store::graph_store::{Batch, GraphStore, KeyRange, Known, Order, ReadView, StoreError};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Block, Cid, EdgeBlock, Kind, Marks, NodeBlock, Properties,
    state::{
        cursor::Cursor,
        rows::{self, EDGE, KEY_PREFIX, NEXT_ID, NODE, NUMERIC_ID, OUT},
        stored::Stored,
    },
};

/// Allocated ids are below this, so a double holds each exactly.
const ID_LIMIT: i64 = 1 << 53;
/// A derived id has this many bits of its identity.
pub(crate) const DERIVED_BITS: u32 = 63;
/// The ids that one partition can assign.
const SERIALS: u64 = 1 << 36;
/// Assigned ids are below this, and claimed ranges above.
const ASSIGNED_LIMIT: i64 = (PARTITIONS_MAX as u64 * SERIALS).cast_signed();
/// The ids that a node claims at a time.
const RANGE_IDS: i64 = 1 << 20;
/// A generated key has 8 random bytes, 7 of the id, and 5 of a checksum that tells it from a user's key.
const KEY_BYTES: usize = 20;
const CHECKED_BYTES: usize = 15;
/// The bytes of an identity in the row of a stored id. Clients cannot choose such an id, so only the few
/// [incarnations](super::lineage) of an edge share one.
const HINT_BYTES: usize = 8;
/// Index rows that are written in one batch.
const BACKFILL_ROWS: usize = 4096;

static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let symbols = "abcdefghijklmnopqrstuvwxyz234567".to_owned();
    Specification { symbols, ..Specification::new() }.encoding().expect("32 different symbols")
});

/// The id with a serial number in a partition. `None`: the partition has used all of its ids.
#[must_use]
pub fn assigned(group: GroupId, serial: u64) -> Option<i64> {
    let partition = u64::from(PartitionId::of_group(group.local())?.0);
    (serial < SERIALS).then(|| (partition * SERIALS + serial).cast_signed())
}

/// The lowest serial number from which on no partition assigns this id.
#[must_use]
pub fn serial_after(id: i64) -> u64 {
    if id < ASSIGNED_LIMIT { id.cast_unsigned() % SERIALS + 1 } else { 0 }
}

pub(crate) fn next_key(group: GroupId) -> [u8; KEY_PREFIX] {
    rows::fixed_key(group, NEXT_ID, &[])
}

pub(crate) fn parse_next(row: &[u8]) -> Result<u64, StoreError> {
    row.try_into().map(u64::from_le_bytes).map_err(|_| StoreError::Damaged("the next numeric id"))
}

/// The serial number of a partition's next id. `None`: it has assigned none.
///
/// # Errors
/// If the store fails.
pub fn next_of(view: &dyn ReadView, group: GroupId) -> Result<Option<u64>, StoreError> {
    view.get(&next_key(group))?.map(|row| parse_next(&row)).transpose()
}

/// The ids for a claim. Different claims of a database get disjoint ranges. Each cluster begins at a place of its own, so a restored one
/// rarely has to skip the ranges of its ancestors.
#[must_use]
pub fn claimed_range(cluster_id: &str, claim: u64) -> Range<i64> {
    let number = xxh3_64(cluster_id.as_bytes()).wrapping_add(claim) % (ID_LIMIT / RANGE_IDS).cast_unsigned();
    // A cluster whose place is among the assigned ids moves far away. All others keep the ranges of earlier releases, with which
    // they serve side by side during an upgrade.
    let start = match number.cast_signed() * RANGE_IDS {
        start if start < ASSIGNED_LIMIT => start + ID_LIMIT / 2,
        start => start,
    };
    start..start + RANGE_IDS
}

/// A key that carries an id. The random bytes keep it apart from the keys of other clusters.
///
/// # Panics
/// If the id is not in a [`claimed_range`].
#[must_use]
pub fn generated_key(id: i64, random: [u8; 8]) -> String {
    assert!((0..ID_LIMIT).contains(&id), "an allocated id has 53 bits");
    let mut bytes = [0; KEY_BYTES];
    bytes[..8].copy_from_slice(&random);
    bytes[8..CHECKED_BYTES].copy_from_slice(&id.to_be_bytes()[1..]);
    let checksum = checksum(&bytes);
    bytes[CHECKED_BYTES..].copy_from_slice(&checksum);
    BASE32.encode(&bytes)
}

/// A first block without its labels and properties, as an [initial version](crate::VersionBlock::previous) is sent with. Its key has the
/// same id and other random bytes: with the original ones, the identity would confirm a guess of the content. `None`: the key is
/// not a generated one.
#[must_use]
pub fn without_content(first: &[u8]) -> Option<Bytes> {
    let key = NodeBlock::key_of(first).ok()??;
    let key = Some(generated_key(in_key(key)?, *blake3::hash(key.as_bytes()).as_bytes().first_chunk()?));
    match Block::outline(first).ok()? {
        Block::Node(_) => NodeBlock { key, properties: Properties::new() }.encode().ok(),
        Block::Edge(edge) => {
            let marks = Marks { edge_key: key, ..Marks::default() };
            EdgeBlock { properties: Properties::new(), ..edge }.encode_with(&marks).ok()
        }
        Block::Version(_) => None,
    }
}

/// The allocated id in the first block of a node or edge. A later version's block has none.
#[must_use]
pub fn in_block(block: &[u8]) -> Option<i64> {
    // The key is the first entry of both kinds of block.
    in_key(NodeBlock::key_of(block).ok()??)
}

/// The id of an entity that has no allocated one.
#[must_use]
pub fn derived(identity: &[u8; 32]) -> i64 {
    (u64::from_be_bytes(std::array::from_fn(|place| identity[place])) >> 1).cast_signed()
}

pub(crate) fn in_key(key: &str) -> Option<i64> {
    let (mut bytes, mut id) = ([0; KEY_BYTES], [0; 8]);
    if key.len() != BASE32.encode_len(KEY_BYTES) || BASE32.decode_mut(key.as_bytes(), &mut bytes).is_err() {
        return None;
    }
    id[1..].copy_from_slice(&bytes[8..CHECKED_BYTES]);
    Some(i64::from_be_bytes(id)).filter(|id| *id < ID_LIMIT && bytes[CHECKED_BYTES..] == checksum(&bytes))
}

fn checksum(key: &[u8; KEY_BYTES]) -> [u8; KEY_BYTES - CHECKED_BYTES] {
    let hash = xxh3_64(&key[..CHECKED_BYTES]).to_be_bytes();
    std::array::from_fn(|place| hash[place])
}

/// The id of a stored entity, unless it is derived.
pub(crate) fn allocated(view: &dyn ReadView, entity: &Stored) -> Result<Option<i64>, StoreError> {
    if entity.head.id.is_some() {
        return Ok(entity.head.id);
    }
    if entity.head.is_truncated || entity.head.kind() == Kind::Node && entity.head.version.is_some() {
        return Ok(entity.head.key.as_deref().and_then(in_key));
    }
    Ok(in_block(&entity.first(view)?.1))
}

pub(crate) fn row_key(group: GroupId, id: i64, entity: Cid) -> [u8; KEY_PREFIX + 40] {
    rows::fixed_key(group, NUMERIC_ID, &[&id.to_be_bytes(), entity.digest()])
}

/// The row of a stored id. Every imported entity has one, so it is short: a reader completes the identity by a seek.
pub(crate) fn stored_row_key(group: GroupId, id: i64, entity: Cid) -> [u8; KEY_PREFIX + 8 + HINT_BYTES] {
    rows::fixed_key(group, NUMERIC_ID, &[&id.to_be_bytes(), &entity.digest()[..HINT_BYTES]])
}

/// The distinct identities of the entities that may have this id. An id that is not indexed is the first `bits` bits of an identity.
pub(crate) fn candidates(
    view: &dyn ReadView,
    group: GroupId,
    kind: Kind,
    id: i64,
    bits: u32,
) -> Result<Vec<Cid>, StoreError> {
    let mut found = Vec::new();
    let Ok(number) = u64::try_from(id) else { return Ok(found) };
    let table = if kind == Kind::Node { NODE } else { EDGE };
    let by_identity = |first: u64| rows::key(group, table, &[&first.to_be_bytes()]);
    let low = number << (u64::BITS - bits);
    let mut ranges =
        vec![KeyRange { start: by_identity(low), ..KeyRange::prefix(&by_identity(low | u64::MAX >> bits)) }];
    if id < ID_LIMIT {
        let prefix = rows::key(group, NUMERIC_ID, &[&number.to_be_bytes()]);
        view.scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |key, _| {
            let identity = &key[prefix.len()..];
            match identity.try_into() {
                Ok(whole) => found.push(Cid::from_digest(whole)),
                Err(_) => ranges.push(KeyRange::prefix(&rows::key(group, table, &[identity]))),
            }
            ControlFlow::Continue(())
        })?;
    }
    for range in ranges {
        view.scan(&range, Order::Ascending, &mut |key, _| {
            found.extend(key.last_chunk().copied().map(Cid::from_digest));
            ControlFlow::Continue(())
        })?;
    }
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

/// Whether an entity, live or deleted, has an allocated id in a range.
pub(crate) fn is_any_in(view: &dyn ReadView, group: GroupId, ids: &Range<i64>) -> Result<bool, StoreError> {
    let key = |id: i64| rows::key(group, NUMERIC_ID, &[&id.to_be_bytes()]);
    let range = KeyRange { start: key(ids.start), ..KeyRange::prefix(&key(ids.end.saturating_sub(1))) };
    let mut is_found = false;
    if !range.is_empty() {
        view.scan(&range, Order::Ascending, &mut |_, _| {
            is_found = true;
            ControlFlow::Break(())
        })?;
    }
    Ok(is_found)
}

/// Writes the index rows that a released program has left out, when it restored or imported entities with allocated ids.
pub(crate) fn backfill<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    let (mut batch, mut pending) = (Batch::new(), 0);
    for table in [NODE, OUT] {
        let mut entities = Cursor::new(store, KeyRange::prefix(&rows::key(group, table, &[])));
        while let Some((key, row)) = entities.next()? {
            let Some(identity) = key.last_chunk().copied().map(Cid::from_digest) else { continue };
            let id = match Stored::of_row(identity, key, &row).and_then(|entity| allocated(store, &entity)) {
                Ok(Some(id)) => id,
                // One damaged row must not keep the partition from opening. Its readers and `verify` report it.
                Ok(None) | Err(StoreError::Damaged(_)) => continue,
                Err(error) => return Err(error),
            };
            let key = row_key(group, id, identity);
            if store.get(&key)?.is_none() {
                batch.write(&key, &[], Known::Nothing);
                pending += 1;
            }
            if pending == BACKFILL_ROWS {
                store.commit(std::mem::replace(&mut batch, Batch::new()))?;
                pending = 0;
            }
        }
    }
    if pending > 0 { store.commit(batch) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_generated_key_carries_an_id() {
        for id in [0, 7, ID_LIMIT - 1] {
            assert_eq!(in_key(&generated_key(id, [9; 8])), Some(id));
        }
        let changed = generated_key(7, [9; 8]).replacen('b', "c", 1);
        for key in ["", "abcdefghijklmnopqrstuvwx", &"a".repeat(32), &"é".repeat(16), &changed] {
            assert_eq!(in_key(key), None, "{key}");
        }
    }

    #[test]
    fn partitions_assign_disjoint_ids_below_the_claimed_ones() {
        let id = |partition, serial| assigned(PartitionId(partition).group(), serial);
        assert_eq!([id(0, 0), id(0, 7), id(0, SERIALS)], [Some(0), Some(7), None]);
        assert_eq!(id(0, SERIALS - 1).map(|id| id + 1), id(1, 0));
        assert_eq!(id(PARTITIONS_MAX - 1, SERIALS - 1), Some(ASSIGNED_LIMIT - 1));
        assert_eq!([id(5, 7).unwrap(), ASSIGNED_LIMIT].map(serial_after), [8, 0]);
    }

    #[test]
    fn claims_get_disjoint_ranges_below_the_limit() {
        let ranges = (ID_LIMIT / RANGE_IDS).cast_unsigned();
        let last = ranges - 1 - xxh3_64(b"cluster") % ranges;
        assert_eq!(claimed_range("cluster", last), ID_LIMIT - RANGE_IDS..ID_LIMIT);
        assert!(claimed_range("cluster", last + 1).start >= ASSIGNED_LIMIT);
        assert_eq!(claimed_range("cluster", 1).end, claimed_range("cluster", 2).start);
        assert_ne!(claimed_range("cluster", 1), claimed_range("other", 1));
    }
}
