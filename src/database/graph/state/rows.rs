//! The tables and row formats of a group in the graph store: see `docs/internals/graph-format.md`.
//!
//! A key is the group (four bytes, big-endian), one byte for the table, and the row's suffix. CIDs are stored as their 32-byte digests.
//! Integers are little-endian in values, and big-endian in keys so that rows sort by them.

use std::borrow::Cow;

use bytes::{BufMut, Bytes};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position, Term};
use kotoba_store::graph_store::{Batch, Known, ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    Cid, EdgeBlock, Generation, Kind,
    model::block::is_initial_version,
    state::{commit::Stamp, packed_edge},
};

/// Position, digest: see [`Applied`].
pub(crate) const APPLIED: u8 = 0x00;
/// Present while an import is under way.
pub(crate) const IMPORTING: u8 = 0x01;
/// The group's session counters: see `session`.
pub(crate) const COUNTERS: u8 = 0x02;
/// The feature level, above the first one: see `level`.
pub(crate) const LEVEL: u8 = 0x03;
/// Marks the layout with the tables below: see `layout`.
pub(crate) const LAYOUT: u8 = 0x04;
/// How far history reaches back: see `history`.
pub(crate) const HORIZON: u8 = 0x05;
/// Nodes by identity.
pub(crate) const NODE: u8 = 0x18;
/// Superseded versions, by the entity's row and log index.
pub(crate) const HISTORY: u8 = 0x19;
/// An edge's source and label, by identity.
pub(crate) const EDGE: u8 = 0x1a;
/// A version's entity and log index, by CID.
pub(crate) const VERSION: u8 = 0x1b;
/// Nodes that were ever deleted, by identity: a small table for checking edges' endpoints.
pub(crate) const ENDED: u8 = 0x1c;
/// Large values of superseded versions: see `history`.
pub(crate) const SHARED: u8 = 0x1d;
/// Edges by source, label, identity.
pub(crate) const OUT: u8 = 0x28;
/// The sources of edges, by target, label, identity.
pub(crate) const IN: u8 = 0x29;
/// Nodes by label: see `index`.
pub(crate) const LABELLED: u8 = 0x2a;
/// Nodes with labels by the values of their properties.
pub(crate) const VALUED: u8 = 0x2b;
/// Nodes by their keys.
pub(crate) const KEYED: u8 = 0x2c;
/// Versions by timestamp: see `changes`.
pub(crate) const CHANGE: u8 = 0x2d;
/// Former rows of [`LABELLED`] and [`VALUED`]: see `index`.
pub(crate) const RETIRED: u8 = 0x2e;
/// Entities by their numeric ids: see `numeric_id`.
pub(crate) const NUMERIC_ID: u8 = 0x2f;
/// Sessions by client.
pub(crate) const SESSION: u8 = 0x30;
/// Outcomes by client and request.
pub(crate) const OUTCOME: u8 = 0x31;
/// The clock, by the log index that set it: see `transaction`.
pub(crate) const CLOCK: u8 = 0x32;
/// Intents, by locked row.
pub(crate) const INTENT: u8 = 0x33;
/// Locked rows, by transaction.
pub(crate) const HELD: u8 = 0x34;
/// The records of transactions whose primary is this partition.
pub(crate) const RECORD: u8 = 0x35;
/// The constraints: see `guard`.
pub(crate) const GUARD: u8 = 0x36;
/// The names of the users who have written: see `commit`.
pub(crate) const USER: u8 = 0x37;
/// The [seal](crate::state::seal), and the state of [copies](crate::transfer::copy). Backups have none of it.
pub(crate) const SEAL: u8 = 0x38;
/// The serial number of the next numeric id: see `numeric_id`.
pub(crate) const NEXT_ID: u8 = 0x39;

/// The length of a key's group and table.
pub(crate) const KEY_PREFIX: usize = 5;

pub(crate) fn key(group: GroupId, table: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length = KEY_PREFIX + parts.iter().map(|part| part.len()).sum::<usize>();
    let mut key = Vec::with_capacity(length);
    key.extend_from_slice(&group.0.to_be_bytes());
    key.push(table);
    for part in parts {
        key.extend_from_slice(part);
    }
    key
}

/// Like [`key`], for the tables whose keys all have one length.
#[inline]
pub(crate) fn fixed_key<const N: usize>(group: GroupId, table: u8, parts: &[&[u8]]) -> [u8; N] {
    let mut key = [0; N];
    let mut rest = &mut key[..];
    rest.put_u32(group.0);
    rest.put_u8(table);
    parts.iter().for_each(|part| rest.put_slice(part));
    assert!(rest.is_empty(), "the parts fill the key");
    key
}

/// The key of a row by a CID alone.
#[inline]
pub(crate) fn cid_key(group: GroupId, table: u8, cid: Cid) -> [u8; KEY_PREFIX + 32] {
    fixed_key(group, table, &[cid.digest()])
}

/// The table of a row.
pub(crate) fn table_of(key: &[u8]) -> Option<u8> {
    key.get(KEY_PREFIX - 1).copied()
}

/// Whether a row belongs to an entity.
pub(crate) fn is_of_graph(key: &[u8]) -> bool {
    matches!(table_of(key), Some(NODE..=SHARED | OUT..=NUMERIC_ID))
}

/// Whether a row is a live one of the label or the property index.
pub(crate) fn is_of_index(key: &[u8]) -> bool {
    matches!(table_of(key), Some(LABELLED | VALUED))
}

/// The prefix of all rows of a group.
#[must_use]
pub fn group_prefix(group: GroupId) -> [u8; 4] {
    group.0.to_be_bytes()
}

/// A label within a key. The length comes first, so that no label is a prefix of another.
pub(crate) fn label_part(label: &str) -> Vec<u8> {
    [&label_length(label), label.as_bytes()].concat()
}

fn label_length(label: &str) -> [u8; 2] {
    u16::try_from(label.len()).expect("labels are bounded").to_be_bytes()
}

/// The row with a group's applied position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The last entry whose effects are in the state.
    pub position: Position,
    /// The state digest there.
    pub digest: u128,
}

impl Applied {
    const FORMAT: u8 = 1;

    /// Its key.
    #[must_use]
    pub fn key(group: GroupId) -> Vec<u8> {
        key(group, APPLIED, &[])
    }

    /// Its value.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.row())
    }

    /// Adds it to a batch.
    pub(crate) fn write(&self, group: GroupId, batch: &mut Batch) {
        batch.write(&fixed_key::<KEY_PREFIX>(group, APPLIED, &[]), &[&self.row()], Known::Nothing);
    }

    fn row(&self) -> [u8; 33] {
        let mut row = [0; 33];
        let mut out = &mut row[..];
        out.put_u8(Self::FORMAT);
        out.put_u64_le(self.position.index.0);
        out.put_u64_le(self.position.term.0);
        out.put_u128_le(self.digest);
        row
    }

    /// Decodes the row.
    ///
    /// # Errors
    /// If the row is damaged or of a later format.
    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let damaged = StoreError::Damaged("a group's applied position");
        let parse = || {
            let (format, rest) = bytes.split_first()?;
            let (index, rest) = rest.split_first_chunk()?;
            let (term, rest) = rest.split_first_chunk()?;
            let digest = rest.try_into().ok()?;
            let position = Position::new(Index(u64::from_le_bytes(*index)), Term(u64::from_le_bytes(*term)));
            (*format == Self::FORMAT).then_some(Self { position, digest: u128::from_le_bytes(digest) })
        };
        parse().ok_or(damaged)
    }
}

/// A group's applied position. `None`: it has no state or an unfinished import, and needs a snapshot.
///
/// # Errors
/// If the store fails or the row is damaged.
pub fn applied(view: &impl ReadView, group: GroupId) -> Result<Option<Applied>, StoreError> {
    view.get(&Applied::key(group))?.map(|row| Applied::decode(&row)).transpose()
}

/// The other endpoint of an edge, and the generations of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FarEnd {
    pub(crate) node: Cid,
    pub(crate) source_generation: Generation,
    pub(crate) target_generation: Generation,
}

impl FarEnd {
    /// The target of an edge.
    pub(crate) fn of(edge: &EdgeBlock) -> Self {
        let &EdgeBlock { target: node, source_generation, target_generation, .. } = edge;
        Self { node, source_generation, target_generation }
    }

    pub(crate) fn put(&self, out: &mut impl BufMut) {
        out.put_slice(self.node.digest());
        out.put_u64_le(self.source_generation.0);
        out.put_u64_le(self.target_generation.0);
    }

    pub(crate) fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (node, rest) = bytes.split_first_chunk()?;
        let (source, rest) = rest.split_first_chunk()?;
        let (target, rest) = rest.split_first_chunk()?;
        let end = Self {
            node: Cid::from_digest(*node),
            source_generation: Generation(u64::from_le_bytes(*source)),
            target_generation: Generation(u64::from_le_bytes(*target)),
        };
        Some((end, rest))
    }
}

/// The header of an entity's row, which precedes its current block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) deleted: bool,
    pub(crate) generation: Generation,
    /// When the current version was written.
    pub(crate) index: Index,
    pub(crate) timestamp: Option<Timestamp>,
    pub(crate) stamp: Option<Stamp>,
    /// The current version; `None`: there is only the first, whose CID is the identity.
    pub(crate) version: Option<Cid>,
    /// An edge's target. `None` for a node.
    pub(crate) target: Option<FarEnd>,
    /// The key in the first block of a node that has later ones, or of a truncated edge.
    pub(crate) key: Option<String>,
    /// The first block is not stored: it was collected or erased, or the entity began with an initial version.
    pub(crate) is_truncated: bool,
    /// The numeric id, unless it follows from the first block.
    pub(crate) id: Option<i64>,
    /// The timestamp of the first version, once that is erased.
    pub(crate) created: Option<Timestamp>,
}

/// The size of a head with all fields, without the text of its key.
pub(crate) const HEAD_BYTES_MAX: usize = 2 * (1 + VARINT_BYTES_MAX) + 17 + Stamp::BYTES_MAX + 48 + 40 + 4;
const VARINT_BYTES_MAX: usize = 10;

const DELETED: u8 = 1;
const HAS_TARGET: u8 = 2;
const IS_CHANGED: u8 = 4;
const HAS_KEY: u8 = 8;
const IS_TIMESTAMPED: u8 = 16;
const IS_TRUNCATED: u8 = 32;
pub(crate) const IS_STAMPED: u8 = 128;
/// The tags of the optional fields before a row's flags. No row has them as flags, because a truncated entity is always changed.
const ID_TAG: u8 = IS_TRUNCATED;
const CREATED_TAG: u8 = IS_TRUNCATED | DELETED;

pub(crate) fn put_varint(out: &mut impl BufMut, number: u64) {
    out.put_slice(
        postcard::to_slice(&number, &mut [0; VARINT_BYTES_MAX]).expect("there is room for a varint"),
    );
}

fn split_varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    postcard::take_from_bytes(bytes).ok()
}

/// Splits off a number if the row begins with its tag.
fn split_tagged(tag: u8, row: &[u8]) -> Result<(Option<u64>, &[u8]), StoreError> {
    let Some(tagged) = row.strip_prefix(&[tag]) else { return Ok((None, row)) };
    split_varint(tagged).map(|(number, rest)| (Some(number), rest)).ok_or(StoreError::Damaged("an entity"))
}

/// The creation of an entity.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Creation {
    pub(crate) when: When,
    /// See [`Head::id`].
    pub(crate) id: Option<i64>,
}

impl From<When> for Creation {
    fn from(when: When) -> Self {
        Self { when, id: None }
    }
}

/// When a version was written: a log index, and its commit timestamp unless that follows from the clock table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct When {
    pub(crate) index: Index,
    pub(crate) timestamp: Option<Timestamp>,
    /// From feature level 10. No digest covers it, so that a backup can leave it out.
    pub(crate) stamp: Option<Stamp>,
}

impl When {
    pub(crate) fn at(index: Index) -> Self {
        Self { index, timestamp: None, stamp: None }
    }
}

impl Head {
    /// The head of an entity that has only its first version.
    pub(crate) fn first(Creation { when, id }: Creation, target: Option<FarEnd>) -> Self {
        let (When { index, timestamp, stamp }, generation) = (when, Generation::FIRST);
        Self {
            deleted: false,
            generation,
            index,
            timestamp,
            stamp,
            version: None,
            target,
            key: None,
            is_truncated: false,
            id,
            created: None,
        }
    }

    pub(crate) fn when(&self) -> When {
        When { index: self.index, timestamp: self.timestamp, stamp: self.stamp }
    }

    pub(crate) fn set_when(&mut self, when: When) {
        When { index: self.index, timestamp: self.timestamp, stamp: self.stamp } = when;
    }

    pub(crate) fn kind(&self) -> Kind {
        if self.target.is_some() { Kind::Edge } else { Kind::Node }
    }

    /// The current generation, unless the entity is deleted.
    pub(crate) fn living(&self) -> Option<Generation> {
        (!self.deleted).then_some(self.generation)
    }

    /// The row with its block, in parts.
    pub(crate) fn row<'r>(&'r self, block: &'r [u8], room: &'r mut [u8; HEAD_BYTES_MAX]) -> [&'r [u8]; 3] {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut out = &mut room[..];
        self.put_tagged(&mut out);
        out.put_u8(
            flag(self.deleted, DELETED)
                | flag(self.target.is_some(), HAS_TARGET)
                | flag(self.version.is_some(), IS_CHANGED)
                | flag(self.key.is_some(), HAS_KEY)
                | flag(self.timestamp.is_some(), IS_TIMESTAMPED)
                | flag(self.stamp.is_some(), IS_STAMPED)
                | flag(self.is_truncated, IS_TRUNCATED),
        );
        out.put_u64_le(self.index.0);
        if let Some(timestamp) = self.timestamp {
            out.put_u64_le(timestamp.0);
        }
        if let Some(stamp) = self.stamp {
            stamp.put(&mut out);
        }
        if let Some(target) = &self.target {
            target.put(&mut out);
        }
        if let Some(version) = &self.version {
            out.put_u64_le(self.generation.0);
            out.put_slice(version.digest());
        }
        if let Some(key) = &self.key {
            out.put_u32_le(u32::try_from(key.len()).expect("keys are bounded"));
        }
        let bytes = HEAD_BYTES_MAX - out.len();
        [&room[..bytes], self.key.as_deref().unwrap_or_default().as_bytes(), block]
    }

    /// Writes the fields that precede the flags of both a packed and an unpacked row.
    pub(crate) fn put_tagged(&self, out: &mut impl BufMut) {
        let fields = [(ID_TAG, self.id.map(i64::cast_unsigned)), (CREATED_TAG, self.created.map(|at| at.0))];
        for (tag, number) in fields.into_iter().filter_map(|(tag, number)| Some((tag, number?))) {
            out.put_u8(tag);
            put_varint(out, number);
        }
    }

    /// The head of an entity's row.
    pub(crate) fn parse(row: &[u8]) -> Result<Self, StoreError> {
        Self::split_with(row, |packed| Ok((packed_edge::head(packed)?, Cow::default()))).map(|(head, _)| head)
    }

    /// The head and the block of an entity's row.
    pub(crate) fn split<'r>(key: &[u8], row: &'r [u8]) -> Result<(Self, Cow<'r, [u8]>), StoreError> {
        Self::split_with(row, |packed| {
            packed_edge::unpack(key, packed).map(|(head, block)| (head, block.into()))
        })
    }

    fn split_with<'r>(
        row: &'r [u8],
        unpack: impl FnOnce(&[u8]) -> Result<(Self, Cow<'r, [u8]>), StoreError>,
    ) -> Result<(Self, Cow<'r, [u8]>), StoreError> {
        let (id, row) = split_tagged(ID_TAG, row)?;
        let (created, row) = split_tagged(CREATED_TAG, row)?;
        let (head, block) = match row.first() {
            Some(flags) if flags & !IS_STAMPED == packed_edge::FLAG => unpack(row)?,
            _ => Self::split_unpacked(row).map(|(head, block)| (head, block.into()))?,
        };
        Ok((Self { id: id.map(u64::cast_signed), created: created.map(Timestamp), ..head }, block))
    }

    fn split_unpacked(row: &[u8]) -> Result<(Self, &[u8]), StoreError> {
        let parse = || {
            let (&flags, rest) = row.split_first()?;
            if flags
                & !(DELETED | HAS_TARGET | IS_CHANGED | HAS_KEY | IS_TIMESTAMPED | IS_TRUNCATED | IS_STAMPED)
                != 0
            {
                return None;
            }
            let (index, mut rest) = rest.split_first_chunk()?;
            let mut head = Self::first(When::at(Index(u64::from_le_bytes(*index))).into(), None);
            if flags & IS_TIMESTAMPED != 0 {
                let (timestamp, tail) = rest.split_first_chunk()?;
                (head.timestamp, rest) = (Some(Timestamp(u64::from_le_bytes(*timestamp))), tail);
            }
            if flags & IS_STAMPED != 0 {
                let (stamp, tail) = Stamp::split(rest)?;
                (head.stamp, rest) = (Some(stamp), tail);
            }
            (head.deleted, head.is_truncated) = (flags & DELETED != 0, flags & IS_TRUNCATED != 0);
            if flags & HAS_TARGET != 0 {
                let (target, tail) = FarEnd::split(rest)?;
                (head.target, rest) = (Some(target), tail);
            }
            if flags & IS_CHANGED != 0 {
                let (generation, tail) = rest.split_first_chunk()?;
                let (version, tail) = tail.split_first_chunk()?;
                head.generation = Generation(u64::from_le_bytes(*generation));
                (head.version, rest) = (Some(Cid::from_digest(*version)), tail);
            }
            if flags & HAS_KEY != 0 {
                let (length, tail) = rest.split_first_chunk()?;
                let (key, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
                (head.key, rest) = (Some(std::str::from_utf8(key).ok()?.to_owned()), tail);
            }
            Some((head, rest))
        };
        parse().ok_or(StoreError::Damaged("an entity"))
    }
}

pub(crate) fn node_key(group: GroupId, node: Cid) -> Vec<u8> {
    key(group, NODE, &[node.digest()])
}

pub(crate) fn out_key(group: GroupId, source: Cid, label: &str, edge: Cid) -> Vec<u8> {
    key(group, OUT, &[source.digest(), &label_length(label), label.as_bytes(), edge.digest()])
}

pub(crate) fn in_key(group: GroupId, target: Cid, label: &str, edge: Cid) -> Vec<u8> {
    key(group, IN, &[target.digest(), &label_length(label), label.as_bytes(), edge.digest()])
}

/// Splits an adjacency key into its node, label and edge.
pub(crate) fn parse_edge_key(key: &[u8]) -> Result<(Cid, &str, Cid), StoreError> {
    let parse = || {
        let (near, rest) = key.get(KEY_PREFIX..)?.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (label, edge) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        let edge = Cid::from_digest(edge.try_into().ok()?);
        Some((Cid::from_digest(*near), std::str::from_utf8(label).ok()?, edge))
    };
    parse().ok_or(StoreError::Damaged("an edge's key"))
}

/// The node of a row by identity.
pub(crate) fn parse_node_key(key: &[u8]) -> Result<Cid, StoreError> {
    let digest = key.get(KEY_PREFIX..).and_then(|digest| digest.try_into().ok());
    digest.map(Cid::from_digest).ok_or(StoreError::Damaged("an entity's key"))
}

/// A row of [`IN`]: the edge's source, and whether the edge is deleted.
pub(crate) fn in_row(source: &FarEnd, deleted: bool) -> [u8; 49] {
    let mut row = [0; 49];
    let mut out = &mut row[..];
    source.put(&mut out);
    out.put_u8(deleted.into());
    row
}

pub(crate) fn parse_in_row(row: &[u8]) -> Result<(FarEnd, bool), StoreError> {
    match FarEnd::split(row) {
        Some((source, [deleted @ (0 | 1)])) => Ok((source, *deleted == 1)),
        _ => Err(StoreError::Damaged("an edge's end")),
    }
}

/// The key of an edge in [`EDGE`].
pub(crate) fn edge_key(group: GroupId, edge: Cid) -> Vec<u8> {
    key(group, EDGE, &[edge.digest()])
}

pub(crate) fn edge_row<'r>(source: &'r Cid, label: &'r str) -> [&'r [u8]; 2] {
    [source.digest(), label.as_bytes()]
}

/// The key of an edge in [`OUT`], from its row in [`EDGE`].
pub(crate) fn out_key_of(group: GroupId, edge: Cid, row: &[u8]) -> Result<Vec<u8>, StoreError> {
    let parse = || {
        let (source, label) = row.split_first_chunk()?;
        let label = std::str::from_utf8(label).ok().filter(|label| label.len() <= usize::from(u16::MAX))?;
        Some(out_key(group, Cid::from_digest(*source), label, edge))
    };
    parse().ok_or(StoreError::Damaged("where an edge is"))
}

/// The key of a superseded version. `entity` is the key of the entity's row.
pub(crate) fn history_key(entity: &[u8], index: Index) -> Vec<u8> {
    [&entity[..KEY_PREFIX - 1], &[HISTORY], &entity[KEY_PREFIX - 1..], &index.0.to_be_bytes()].concat()
}

pub(crate) fn history_prefix(entity: &[u8]) -> Vec<u8> {
    [&entity[..KEY_PREFIX - 1], &[HISTORY], &entity[KEY_PREFIX - 1..]].concat()
}

pub(crate) fn parse_history_key(key: &[u8]) -> Result<Index, StoreError> {
    let index = key.last_chunk().ok_or(StoreError::Damaged("a version's key"))?;
    Ok(Index(u64::from_be_bytes(*index)))
}

/// Flags of a version's row. Only snapshots have origins and ids, and only stores share values.
const HAS_TIMESTAMP: u8 = 1;
const HAS_ORIGIN: u8 = 2;
pub(crate) const HAS_SHARED_VALUES: u8 = 4;
const HAS_STAMP: u8 = 8;
const HAS_ID: u8 = 16;
/// A flag of an origin, beside [`HAS_TARGET`] and [`HAS_KEY`].
const HAS_CREATED: u8 = 4;

/// What a truncated entity still needs of its first block. A snapshot has it with the oldest retained version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) target: Option<FarEnd>,
    pub(crate) key: Option<String>,
    /// See [`Head::created`].
    pub(crate) created: Option<Timestamp>,
}

impl Origin {
    pub(crate) fn of(head: &Head) -> Option<Self> {
        head.is_truncated.then(|| Self { target: head.target, key: head.key.clone(), created: head.created })
    }

    fn encode(&self) -> Vec<u8> {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut out = vec![
            flag(self.target.is_some(), HAS_TARGET)
                | flag(self.key.is_some(), HAS_KEY)
                | flag(self.created.is_some(), HAS_CREATED),
        ];
        self.target.inspect(|target| target.put(&mut out));
        self.created.inspect(|created| put_varint(&mut out, created.0));
        out.extend(self.key.iter().flat_map(|key| key.bytes()));
        out
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (&flags, mut rest) =
            bytes.split_first().filter(|(flags, _)| *flags & !(HAS_TARGET | HAS_KEY | HAS_CREATED) == 0)?;
        let mut origin = Self { target: None, key: None, created: None };
        if flags & HAS_TARGET != 0 {
            let (target, tail) = FarEnd::split(rest)?;
            (origin.target, rest) = (Some(target), tail);
        }
        if flags & HAS_CREATED != 0 {
            let (created, tail) = split_varint(rest)?;
            (origin.created, rest) = (Some(Timestamp(created)), tail);
        }
        if flags & HAS_KEY != 0 {
            origin.key = Some(std::str::from_utf8(std::mem::take(&mut rest)).ok()?.to_owned());
        }
        rest.is_empty().then_some(origin)
    }
}

/// Encodes a version for a snapshot, or for a history row without shared values. The log index is in the key. The entity's id and origin
/// come with its oldest version.
pub(crate) fn put_item(
    out: &mut Vec<u8>,
    when: When,
    id: Option<i64>,
    origin: Option<&Origin>,
    block: &[u8],
) {
    let When { timestamp, stamp, .. } = when;
    out.push(
        timestamp.map_or(0, |_| HAS_TIMESTAMP)
            | stamp.map_or(0, |_| HAS_STAMP)
            | id.map_or(0, |_| HAS_ID)
            | origin.map_or(0, |_| HAS_ORIGIN),
    );
    if let Some(timestamp) = timestamp {
        out.extend_from_slice(&timestamp.0.to_le_bytes());
    }
    if let Some(stamp) = stamp {
        stamp.put(out);
    }
    if let Some(id) = id {
        put_varint(out, id.cast_unsigned());
    }
    if let Some(origin) = origin.map(Origin::encode) {
        out.put_u32_le(u32::try_from(origin.len()).expect("keys are bounded"));
        out.extend(origin);
    }
    out.extend_from_slice(block);
}

/// The flags of a version's row, when it was written, and the rest.
pub(crate) fn split_version_prefix(index: Index, row: &[u8]) -> Result<(u8, When, &[u8]), StoreError> {
    let parse = || {
        let known = HAS_TIMESTAMP | HAS_ORIGIN | HAS_SHARED_VALUES | HAS_STAMP | HAS_ID;
        let ((&flags, mut rest), mut when) =
            (row.split_first().filter(|(flags, _)| *flags & !known == 0)?, When::at(index));
        if flags & HAS_TIMESTAMP != 0 {
            let (timestamp, tail) = rest.split_first_chunk()?;
            (when.timestamp, rest) = (Some(Timestamp(u64::from_le_bytes(*timestamp))), tail);
        }
        if flags & HAS_STAMP != 0 {
            let (stamp, tail) = Stamp::split(rest).filter(|_| when.timestamp.is_some())?;
            (when.stamp, rest) = (Some(stamp), tail);
        }
        Some((flags, when, rest))
    };
    parse().ok_or(StoreError::Damaged("a version"))
}

/// Whether an item of a snapshot has a format of feature level 10.
pub(crate) fn names_commit(key: &[u8], value: &[u8]) -> bool {
    match table_of(key) {
        Some(NODE | OUT) => value.first().is_some_and(|flags| flags & HAS_STAMP != 0),
        table => table == Some(USER),
    }
}

/// The lowest feature level that has the format of a snapshot's item, if that is above the level that backups state.
pub(crate) fn level_of_item(key: &[u8], value: &[u8]) -> Option<FeatureLevel> {
    let is_of_level_11 = match table_of(key) {
        Some(NODE | OUT) => VersionItem::parse(value).is_ok_and(|item| {
            item.id.is_some() || item.origin.is_some_and(|origin| origin.created.is_some())
        }),
        table => table == Some(NEXT_ID),
    };
    let level_10 = || names_commit(key, value).then_some(FeatureLevel::COMMIT_IDS);
    is_of_level_11.then_some(FeatureLevel::ASSIGNED_IDS).or_else(level_10)
}

/// Splits off length-prefixed bytes.
pub(crate) fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// A version in a snapshot.
#[derive(Debug, Default)]
pub(crate) struct VersionItem<'i> {
    pub(crate) timestamp: Option<Timestamp>,
    stamp: Option<Stamp>,
    pub(crate) id: Option<i64>,
    pub(crate) origin: Option<Origin>,
    pub(crate) block: &'i [u8],
}

impl<'i> VersionItem<'i> {
    pub(crate) fn parse(value: &'i [u8]) -> Result<Self, StoreError> {
        let (flags, When { timestamp, stamp, .. }, rest) = split_version_prefix(Index::ZERO, value)?;
        let (id, rest) = match flags & HAS_ID {
            0 => Some((None, rest)),
            _ => split_varint(rest).and_then(|(id, rest)| Some((Some(i64::try_from(id).ok()?), rest))),
        }
        .ok_or(StoreError::Damaged("a version"))?;
        let parts = match flags & !(HAS_TIMESTAMP | HAS_STAMP | HAS_ID) {
            0 => Some((None, rest)),
            HAS_ORIGIN => {
                split_counted(rest).and_then(|(origin, block)| Some((Some(Origin::parse(origin)?), block)))
            }
            _ => None,
        };
        let (origin, block) = parts.ok_or(StoreError::Damaged("a version"))?;
        Ok(Self { timestamp, stamp, id, origin, block })
    }

    /// Whether it is the oldest version of an entity that has had earlier ones.
    pub(crate) fn has_lost_predecessors(&self) -> bool {
        self.origin.is_some() && !is_initial_version(self.block)
    }

    pub(crate) fn when(&self, index: Index) -> When {
        When { index, timestamp: self.timestamp, stamp: self.stamp }
    }
}

pub(crate) fn version_key(group: GroupId, version: Cid) -> Vec<u8> {
    key(group, VERSION, &[version.digest()])
}

/// The log index of a version and the key of the entity's row.
pub(crate) fn parse_version_row(group: GroupId, row: &[u8]) -> Result<(Index, Vec<u8>), StoreError> {
    match row.split_first_chunk() {
        Some((index, entity @ [NODE | OUT, ..])) => {
            Ok((Index(u64::from_le_bytes(*index)), [&group_prefix(group)[..], entity].concat()))
        }
        _ => Err(StoreError::Damaged("where a version is")),
    }
}

pub(crate) fn ended_key(group: GroupId, node: Cid) -> Vec<u8> {
    key(group, ENDED, &[node.digest()])
}

/// A node's current generation, or 0 while it is deleted.
pub(crate) fn ended_row(living: Option<Generation>) -> Bytes {
    Bytes::copy_from_slice(&living.unwrap_or(Generation::NONE).0.to_le_bytes())
}

pub(crate) fn parse_ended_row(row: &[u8]) -> Result<Generation, StoreError> {
    let number = row.try_into().map(u64::from_le_bytes);
    number.map(Generation).map_err(|_| StoreError::Damaged("a node's life"))
}
