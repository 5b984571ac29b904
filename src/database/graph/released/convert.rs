//! Converts rows of release 0.1 to the current layout.

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{Batch, GraphStore, KeyRange, ReadView, StoreError, clear_prefix};

use super::{FIRST, HEAD, Head, IN, OUT, VERSION, split_block_row};
use crate::{
    Block, Cid, content,
    cursor::Cursor,
    digest::{counts, row_sum},
    rows::{self, COUNTERS, LEVEL, SESSION, When, group_prefix},
    stored::{Builder, Sums, decode_storable},
};

/// The staging group for a snapshot's rows until they are validated. No real group has this id.
pub(crate) fn staging_group(group: GroupId) -> GroupId {
    GroupId(group.0 | 1 << 31)
}

/// A batch is written when it reaches this many block bytes, or changes.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_CHANGES: usize = 2048;

/// Converts the old rows of group `from` into rows of group `to`, and returns their digests. If the groups are the same, rows whose format
/// has not changed stay in place.
///
/// # Errors
/// If the store fails, or old rows are missing or contradict each other.
pub(crate) fn convert(
    old: &dyn ReadView,
    from: GroupId,
    to: GroupId,
    write: &mut dyn FnMut(Batch) -> Result<(), StoreError>,
) -> Result<Sums, StoreError> {
    let (mut builder, mut batch, mut bytes) = (Builder::new(to, true), Batch::new(), 0);
    let mut written = |batch: &mut Batch, bytes: &mut usize, more: usize| {
        *bytes += more;
        if *bytes < BATCH_BYTES && batch.len() < BATCH_CHANGES {
            return Ok(());
        }
        *bytes = 0;
        write(std::mem::take(batch))
    };
    for tables in [COUNTERS..=LEVEL, SESSION..=u8::MAX] {
        let start = rows::key(from, *tables.start(), &[]);
        let end = KeyRange::prefix(&rows::key(from, *tables.end(), &[])).end;
        let mut plain = Cursor::new(old, KeyRange { start, end });
        while let Some((mut key, row)) = plain.next()? {
            if counts(&key) {
                builder.sums.add(row_sum(&key, &row));
            }
            if from != to {
                key[..4].copy_from_slice(&group_prefix(to));
                let more = row.len();
                batch.insert(key, row);
                written(&mut batch, &mut bytes, more)?;
            }
        }
    }
    let mut firsts = Cursor::new(old, KeyRange::prefix(&rows::key(from, FIRST, &[])));
    let mut heads = Cursor::new(old, KeyRange::prefix(&rows::key(from, HEAD, &[])));
    while let Some((key, row)) = firsts.next()? {
        let identity = rows::parse_node_key(&key)?;
        let head_key = rows::key(from, HEAD, &[identity.digest()]);
        heads.skip_to(&head_key);
        let head = heads.next_with(&head_key)?.map(|(_, row)| Head::decode(&row)).transpose()?;
        let (index, block) = split_block_row(&row)?;
        let entity = match decode_storable(&block)? {
            Block::Node(_) => rows::node_key(to, identity),
            Block::Edge(edge) => rows::out_key(to, edge.source, &edge.label, identity),
            Block::Version(_) => return Err(StoreError::Damaged("a first block")),
        };
        let later = head.map_or(Ok(Vec::new()), |head| versions(old, from, identity, head.version))?;
        for (index, block) in std::iter::once((index, block)).chain(later.into_iter().rev()) {
            let more = block.len();
            builder.take(&entity, When::at(index).into(), block, &mut batch)?;
            written(&mut batch, &mut bytes, more)?;
        }
        if builder.last().and_then(|entity| Head::of(&entity.head)) != head {
            return Err(StoreError::Damaged("an entity's current version"));
        }
    }
    write(batch)?;
    Ok(builder.sums)
}

/// The versions after the first, newest first.
fn versions(
    old: &dyn ReadView,
    group: GroupId,
    identity: Cid,
    newest: Cid,
) -> Result<Vec<(Index, Bytes)>, StoreError> {
    let (mut versions, mut at) = (Vec::new(), newest);
    while at != identity {
        let row = old.get(&rows::key(group, VERSION, &[at.digest()]))?;
        let (index, block) = split_block_row(&row.ok_or(StoreError::Damaged("a block that is missing"))?)?;
        // Log indexes must decrease, so a damaged chain cannot loop.
        if versions.last().is_some_and(|(later, _)| index >= *later) {
            return Err(StoreError::Damaged("the order of versions"));
        }
        let Ok(Block::Version(version)) = Block::decode(&block) else {
            return Err(StoreError::Damaged("a version"));
        };
        versions.push((index, block));
        at = version.previous;
    }
    Ok(versions)
}

/// Removes the remaining old rows.
///
/// # Errors
/// If the store fails. Some rows may remain.
pub(crate) fn clear<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    for tables in [FIRST..=VERSION, OUT..=IN] {
        let mut is_empty = true;
        _ = content::plain(store, group, tables.clone(), None, &mut |_, _| {
            is_empty = false;
            std::ops::ControlFlow::Break(())
        })?;
        for table in tables.filter(|_| !is_empty) {
            clear_prefix(store, &rows::key(group, table, &[]))?;
        }
    }
    Ok(())
}
