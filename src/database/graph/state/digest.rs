//! The state digest of a group: an incremental, order-independent hash.
//!
//! The digest is the wrapping sum of 128 bits of BLAKE3 for each item of the state. So a batch updates it from the rows that it touches,
//! and replicas that batch the same log differently agree. It detects accidents (an apply bug, a flipped bit), not forgery. For the
//! items, see `docs/internals/graph-format.md`.

use std::ops::ControlFlow;

use bytes::BufMut as _;
use kotoba_consensus::raft::{GroupId, Position};
use kotoba_store::graph_store::{Batch, GraphStore, ReadView, StoreError};

use crate::{
    Cid,
    state::{
        content,
        layout::State,
        overlay::{Before, Overlay},
        rows::{
            APPLIED, Applied, IMPORTING, LAYOUT, OUTCOME, SESSION, When, applied, group_prefix, table_of,
        },
    },
};

/// Sessions, outcomes and most indexed values are shorter.
const SHORT_INPUT_BYTES: usize = 192;

/// A row's contribution to the digest. `key` is the whole key; its group prefix is ignored.
#[doc(hidden)]
pub fn row_sum(key: &[u8], value: &[u8]) -> u128 {
    let key = &key[4..];
    u128::from_le_bytes(short_hash(&[&(key.len() as u32).to_le_bytes(), key, value]))
}

/// The first 16 bytes of BLAKE3 of the concatenated parts.
#[inline]
pub(crate) fn short_hash(parts: &[&[u8]]) -> [u8; 16] {
    // A streaming hasher initializes two kilobytes.
    let hash = match [0; SHORT_INPUT_BYTES].get_mut(..parts.iter().map(|part| part.len()).sum()) {
        Some(input) => {
            let mut rest = &mut *input;
            parts.iter().for_each(|part| rest.put_slice(part));
            blake3::hash(input)
        }
        None => parts.iter().fold(&mut blake3::Hasher::new(), |hasher, part| hasher.update(part)).finalize(),
    };
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// A version's contribution to the content digest. Its CID represents its block.
pub(crate) fn version_sum(version: Cid, When { index, timestamp, .. }: When) -> u128 {
    let mut item = [0; 48];
    item[..32].copy_from_slice(version.digest());
    item[32..40].copy_from_slice(&index.0.to_le_bytes());
    let length = timestamp.map_or(40, |timestamp| {
        item[40..].copy_from_slice(&timestamp.0.to_le_bytes());
        48
    });
    let hash = blake3::hash(&item[..length]);
    u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// A stored numeric id's contribution to the digest. The entity's key ends with its identity, which is a hash already.
pub(crate) fn id_sum(entity: &[u8], id: Option<i64>) -> u128 {
    let factor = entity.last_chunk().copied().map_or(0, u128::from_le_bytes) | 1;
    id.map_or(0, |id| factor.wrapping_mul(u128::from(id.cast_unsigned()) + 1))
}

/// Whether a row belongs to the state that replicas must agree on.
pub(crate) fn counts(key: &[u8]) -> bool {
    let forgotten = mutant!(SnapshotOmitsSessions) && matches!(table_of(key), Some(SESSION | OUTCOME));
    !forgotten && !matches!(table_of(key), None | Some(APPLIED | IMPORTING | LAYOUT))
}

/// Recomputes a group's digest, which must equal the incremental one. Also returns the item count.
///
/// # Errors
/// If the store fails, or rows contradict each other.
pub fn full_digest(view: &impl ReadView, group: GroupId) -> Result<(u128, u64), StoreError> {
    let state = State::of(view, group)?;
    if state == State::Content {
        return content::audit(view, group);
    }
    let (mut digest, mut rows) = (0_u128, 0_u64);
    state.scan(view, group, None, &mut |key, value| {
        if counts(key) {
            digest = digest.wrapping_add(row_sum(key, value));
            rows += 1;
        }
        ControlFlow::Continue(())
    })?;
    Ok((digest, rows))
}

/// Atomically writes a group's rows, applied position and digest, for state machines with few rows, like the meta group's. Keys must be
/// whole keys of this group, in table `02` or above. The state can be shipped by [`crate::transfer::snapshot`].
///
/// # Errors
/// If the store fails: see [`GraphStore::commit`].
pub fn commit_rows<S: GraphStore>(
    store: &S,
    group: GroupId,
    position: Position,
    changes: Batch,
) -> Result<Applied, StoreError> {
    let before = applied(store, group)?.map_or(0, |applied| applied.digest);
    let mut overlay = Overlay::new(store, counts, changes.len());
    for (key, value) in changes {
        assert!(key.starts_with(&group_prefix(group)) && counts(&key), "a row of this group's own state");
        match value {
            Some(value) => overlay.replace(&key, &value)?,
            None => {
                let before = Before::of(overlay.get(&key)?);
                overlay.remove(&key, before);
            }
        }
    }
    let (mut batch, delta) = overlay.finish();
    let applied = Applied { position, digest: before.wrapping_add(delta) };
    batch.put(Applied::key(group), applied.encode());
    store.commit(batch)?;
    Ok(applied)
}

/// One item of a state, for comparing replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRow {
    /// The key within the group.
    pub key: Vec<u8>,
    /// BLAKE3-256 of the value.
    pub value_hash: [u8; 32],
}

/// Up to `limit` items of a group's state after `after_key` (a key within the group; `None`: from the start), in key order. A shorter
/// result is the last.
///
/// # Errors
/// If the store fails.
pub fn state_rows(
    view: &impl ReadView,
    group: GroupId,
    after_key: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<StateRow>, StoreError> {
    let after = after_key.map(|key| [&group_prefix(group), key].concat());
    let mut rows = Vec::new();
    if limit == 0 {
        return Ok(rows);
    }
    State::of(view, group)?.scan(view, group, after.as_deref(), &mut |key, value| {
        if counts(key) {
            rows.push(StateRow { key: key[4..].to_vec(), value_hash: *blake3::hash(value).as_bytes() });
        }
        if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(rows)
}
