//! The row layout of release 0.1, and its conversion to the current one.

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{Batch, GraphStore, KeyRange, ReadView, StoreError, clear_prefix};

use crate::{
    Block, Cid, Generation, Kind,
    state::{
        content,
        cursor::Cursor,
        digest::{counts, row_sum},
        rows::{self, COUNTERS, LEVEL, SESSION, When, group_prefix},
        stored::{Builder, decode_storable},
    },
};

/// First blocks by identity.
pub(super) const FIRST: u8 = 0x10;
/// The current version of an entity that has more than its first one.
pub(super) const HEAD: u8 = 0x11;
/// Version blocks by CID.
pub(super) const VERSION: u8 = 0x12;
/// Edges by source, label, edge.
pub(super) const OUT: u8 = 0x20;
/// Edges by target, label, edge.
pub(super) const IN: u8 = 0x21;

/// Whether a key is in a table of release 0.1.
pub(crate) fn is_item(key: &[u8]) -> bool {
    matches!(rows::table_of(key), Some(rows::COUNTERS | FIRST..=VERSION | OUT | IN | rows::SESSION..))
}

/// The log index of the version in a row; `None` if the row holds no version.
pub(crate) fn version_index(key: &[u8], row: &Bytes) -> Option<Index> {
    let (FIRST | VERSION) = rows::table_of(key)? else { return None };
    split_block_row(row).ok().map(|(index, _)| index)
}

pub(super) const FLAG_DELETED: u8 = 1;
pub(super) const FLAG_EDGE: u8 = 2;

/// Current state of an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Head {
    kind: Kind,
    deleted: bool,
    generation: Generation,
    version: Cid,
}

impl Head {
    /// Converts a head. `None` while the entity has only its first version.
    fn of(entity: &rows::Head) -> Option<Self> {
        let rows::Head { deleted, generation, version, .. } = *entity;
        version.map(|version| Self { kind: entity.kind(), deleted, generation, version })
    }

    fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let parse = || {
            let (flags, rest) = bytes.split_first()?;
            let (generation, version) = rest.split_first_chunk()?;
            Some(Self {
                kind: kind_of(*flags),
                deleted: flags & FLAG_DELETED != 0,
                generation: Generation(u64::from_le_bytes(*generation)),
                version: Cid::from_digest(version.try_into().ok()?),
            })
        };
        parse().ok_or(StoreError::Damaged("an entity's current version"))
    }
}

fn kind_of(flags: u8) -> Kind {
    if flags & FLAG_EDGE == 0 { Kind::Node } else { Kind::Edge }
}

fn split_block_row(row: &Bytes) -> Result<(Index, Bytes), StoreError> {
    match row.get(1..).and_then(|rest| rest.split_first_chunk()) {
        Some((index, _)) => Ok((Index(u64::from_le_bytes(*index)), row.slice(9..))),
        None => Err(StoreError::Damaged("a block")),
    }
}

/// The staging group for a snapshot's rows until they are validated. No real group has this id.
pub(crate) fn staging_group(group: GroupId) -> GroupId {
    GroupId(group.0 | 1 << 31)
}

/// A batch is written when it reaches this many block bytes, or changes.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_CHANGES: usize = 2048;

/// The result of a conversion.
pub(crate) struct Converted {
    /// The content digest.
    pub(crate) digest: u128,
    /// How many old rows the contents account for.
    pub(crate) rows: u64,
}

/// Converts the old rows of group `from` into rows of group `to`. If the groups are the same, rows whose format
/// has not changed stay in place.
///
/// # Errors
/// If the store fails, or old rows are missing or contradict each other.
pub(crate) fn convert(
    old: &dyn ReadView,
    from: GroupId,
    to: GroupId,
    write: &mut dyn FnMut(Batch) -> Result<(), StoreError>,
) -> Result<Converted, StoreError> {
    let (mut builder, mut batch, mut bytes, mut count) = (Builder::new(to), Batch::new(), 0, 0);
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
                builder.digest += row_sum(&key, &row);
                count += 1;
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
            count += 1;
            builder.take(&entity, When::at(index).into(), block, &mut batch)?;
            written(&mut batch, &mut bytes, more)?;
        }
        if builder.last().and_then(|entity| Head::of(&entity.head)) != head {
            return Err(StoreError::Damaged("an entity's current version"));
        }
        // A live edge has a row at each of its ends.
        let is_live_edge = builder.last().is_some_and(|it| it.head.target.is_some() && !it.head.deleted);
        count += u64::from(head.is_some()) + 2 * u64::from(is_live_edge);
    }
    write(batch)?;
    Ok(Converted { digest: builder.digest.0, rows: count })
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
pub(super) fn clear<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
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
