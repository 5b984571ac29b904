//! The row layout of release 0.1, in its stores, digests and snapshots.
//!
//! At feature level 1 replicas compare and exchange these, because some of them may run that release. Its directories,
//! backups and snapshots hold them too, and are [converted](convert).

mod convert;
mod scan;

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::StoreError;

pub(super) use self::{
    convert::{clear, convert, staging_group},
    scan::{Entities, scan},
};
use crate::{
    Cid, Generation, Kind,
    digest::row_sum,
    rows::{self, FarEnd, key, label_part},
    stored::Stored,
};

/// First blocks by identity.
pub(super) const FIRST: u8 = 0x10;
/// The current version of an entity that has more than its first one.
const HEAD: u8 = 0x11;
/// Version blocks by CID.
const VERSION: u8 = 0x12;
/// Edges by source, label, edge.
const OUT: u8 = 0x20;
/// Edges by target, label, edge.
const IN: u8 = 0x21;

/// That release's table for [`rows::OUT`] or [`rows::IN`].
pub(super) fn edge_table(today: u8) -> u8 {
    if today == rows::OUT { OUT } else { IN }
}

/// Whether a key is in a table of release 0.1, and so in one that [`scan()`] visits.
pub(super) fn is_item(key: &[u8]) -> bool {
    matches!(rows::table_of(key), Some(rows::COUNTERS | FIRST..=VERSION | OUT | IN | rows::SESSION..))
}

/// The log index of the version in a row; `None` if the row holds no version.
pub(super) fn version_index(key: &[u8], row: &Bytes) -> Option<Index> {
    let (FIRST | VERSION) = rows::table_of(key)? else { return None };
    split_block_row(row).ok().map(|(index, _)| index)
}

const FLAG_DELETED: u8 = 1;
const FLAG_EDGE: u8 = 2;

/// A placeholder: the digest ignores a key's group.
const ANY: GroupId = GroupId(0);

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

    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(41);
        let deleted = if self.deleted { FLAG_DELETED } else { 0 };
        out.push(deleted | flag_of(self.kind));
        out.extend_from_slice(&self.generation.0.to_le_bytes());
        out.extend_from_slice(self.version.digest());
        out.into()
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

fn flag_of(kind: Kind) -> u8 {
    if kind == Kind::Edge { FLAG_EDGE } else { 0 }
}

fn kind_of(flags: u8) -> Kind {
    if flags & FLAG_EDGE == 0 { Kind::Node } else { Kind::Edge }
}

/// The row of a block, with the log index that wrote it.
fn block_row(kind: Kind, index: Index, block: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(9 + block.len());
    out.push(flag_of(kind));
    out.extend_from_slice(&index.0.to_le_bytes());
    out.extend_from_slice(block);
    out.into()
}

fn split_block_row(row: &Bytes) -> Result<(Index, Bytes), StoreError> {
    match row.get(1..).and_then(|rest| rest.split_first_chunk()) {
        Some((index, _)) => Ok((Index(u64::from_le_bytes(*index)), row.slice(9..))),
        None => Err(StoreError::Damaged("a block")),
    }
}

/// The row of an edge's end.
fn end_row(other: &FarEnd) -> Vec<u8> {
    let mut out = Vec::with_capacity(48);
    other.put(&mut out);
    out
}

/// The digest contribution of a new entity's rows.
pub(super) fn sum_of_first(entity: &Stored) -> u128 {
    let row = block_row(entity.head.kind(), entity.head.index, &entity.block);
    row_sum(&key(ANY, FIRST, &[entity.identity.digest()]), &row).wrapping_add(sum_of_ends(entity))
}

/// The digest delta of the one version since `before`.
pub(super) fn sum_of_change(before: &rows::Head, entity: &Stored) -> u128 {
    let head_key = key(ANY, HEAD, &[entity.identity.digest()]);
    let head = |of: &rows::Head| Head::of(of).map_or(0, |head| row_sum(&head_key, &head.encode()));
    let block = block_row(entity.head.kind(), entity.head.index, &entity.block);
    let mut sum = head(&entity.head).wrapping_sub(head(before));
    sum = sum.wrapping_add(row_sum(&key(ANY, VERSION, &[entity.version().digest()]), &block));
    match (before.deleted, entity.head.deleted) {
        (false, true) => sum.wrapping_sub(sum_of_ends(entity)),
        (true, false) => sum.wrapping_add(sum_of_ends(entity)),
        _ => sum,
    }
}

/// The digest contribution of a live edge's two adjacency rows.
fn sum_of_ends(entity: &Stored) -> u128 {
    let Some(target) = entity.head.target else { return 0 };
    let Ok((node, label, edge)) = rows::parse_edge_key(&entity.key) else { return 0 };
    let source = FarEnd { node, ..target };
    let ends = [(OUT, node, target), (IN, target.node, source)];
    let sum = |(table, near, other): (u8, Cid, FarEnd)| {
        row_sum(&key(ANY, table, &[near.digest(), &label_part(label), edge.digest()]), &end_row(&other))
    };
    ends.map(sum).into_iter().fold(0, u128::wrapping_add)
}
