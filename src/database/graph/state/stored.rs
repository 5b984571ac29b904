//! Maps entities to rows: those of the first block, and those of each later version.
//!
//! The state machine and all imports write through this module, so that equal contents give equal rows.

use std::{borrow::Cow, num::Wrapping, ops::ControlFlow};

use bytes::Bytes;
use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{Batch, KeyRange, Known, Order, ReadView, StoreError};

use crate::{
    Block, Cid, Generation, Kind,
    model::block::{Depth, EdgeBlock, NodeBlock, VersionBlock},
    state::{
        changes::{Activation, ChangeRow, Getter},
        digest::{id_sum, version_sum},
        horizon::Horizon,
        index::{self, KeyChange},
        keys, level, numeric_id, packed_edge,
        rows::{self, Creation, FarEnd, Head, Origin, VersionItem, When},
        shared_values,
    },
};

/// A sink for rows, whose values come in parts.
pub(crate) trait Rows {
    /// Whether it drops all rows, so that index keys need not be hashed for it.
    const DISCARDS: bool = false;

    /// Adds a new, immutable row.
    fn add(&mut self, key: &[u8], row: &[&[u8]]);
    /// Sets a row that later versions may replace.
    fn set(&mut self, key: &[u8], row: &[&[u8]], is_new: bool);
    /// Removes a row, if it is there.
    fn unset(&mut self, key: &[u8]);
}

impl Rows for Batch {
    fn add(&mut self, key: &[u8], row: &[&[u8]]) {
        self.write(key, row, Known::Absent);
    }

    fn set(&mut self, key: &[u8], row: &[&[u8]], is_new: bool) {
        self.write(key, row, if is_new { Known::Absent } else { Known::Nothing });
    }

    fn unset(&mut self, key: &[u8]) {
        self.remove(key.to_vec());
    }
}

/// A decoded entity row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) identity: Cid,
    /// The key of its row.
    pub(crate) key: Vec<u8>,
    pub(crate) head: Head,
    /// The block of the current version.
    pub(crate) block: Bytes,
}

/// The block of the version that a row of [`rows::VERSION`] leads to.
pub(crate) fn later_block(view: &dyn ReadView, group: GroupId, place: &[u8]) -> Result<Bytes, StoreError> {
    let (index, key) = rows::parse_version_row(group, place)?;
    let row = view.get(&key)?.ok_or(StoreError::Damaged("the entity of a version"))?;
    let identity = Cid::from_digest(*key.last_chunk().ok_or(StoreError::Damaged("an entity's key"))?);
    Ok(Stored::of_row(identity, key, &row)?.version_at(index, &mut |key| view.get(key))?.1)
}

/// The metadata of a new version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Next {
    pub(crate) version: Cid,
    pub(crate) generation: Generation,
    pub(crate) deleted: bool,
    pub(crate) when: When,
    /// The entry from which the partition retires index rows.
    pub(crate) activation: Option<Activation>,
}

impl Stored {
    pub(crate) fn of_row(identity: Cid, key: Vec<u8>, row: &Bytes) -> Result<Self, StoreError> {
        let (head, block) = Head::split(&key, row)?;
        let block = match block {
            Cow::Borrowed(block) => row.slice_ref(block),
            Cow::Owned(block) => block.into(),
        };
        Ok(Self { identity, key, head, block })
    }

    /// Reads a node through `get`.
    pub(crate) fn node(
        group: GroupId,
        identity: Cid,
        mut get: impl FnMut(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<Option<Self>, StoreError> {
        let key = rows::cid_key(group, rows::NODE, identity);
        get(&key)?.map(|row| Self::of_row(identity, key.to_vec(), &row)).transpose()
    }

    /// Reads an edge through `get`.
    pub(crate) fn edge(
        group: GroupId,
        identity: Cid,
        mut get: impl FnMut(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<Option<Self>, StoreError> {
        let Some(place) = get(&rows::edge_key(group, identity))? else { return Ok(None) };
        let key = rows::out_key_of(group, identity, &place)?;
        let row = get(&key)?.ok_or(StoreError::Damaged("an edge that is missing"))?;
        Self::of_row(identity, key, &row).map(Some)
    }

    /// An edge whose source and label are known.
    pub(crate) fn edge_at(
        identity: Cid,
        key: Vec<u8>,
        mut get: impl FnMut(&[u8]) -> Result<Option<Bytes>, StoreError>,
    ) -> Result<Option<Self>, StoreError> {
        get(&key)?.map(|row| Self::of_row(identity, key, &row)).transpose()
    }

    /// Reads a node or an edge.
    pub(crate) fn any(
        view: &dyn ReadView,
        group: GroupId,
        identity: Cid,
    ) -> Result<Option<Self>, StoreError> {
        match Self::node(group, identity, |key| view.get(key))? {
            Some(node) => Ok(Some(node)),
            None => Self::edge(group, identity, |key| view.get(key)),
        }
    }

    /// The log index and the block of the first version. The entity must not be truncated.
    pub(crate) fn first(&self, view: &dyn ReadView) -> Result<(Index, Bytes), StoreError> {
        if self.head.version.is_none() {
            return Ok((self.head.index, self.block.clone()));
        }
        let (prefix, mut first) = (rows::history_prefix(&self.key), None);
        view.scan(&KeyRange::prefix(&prefix), Order::Ascending, &mut |key, row| {
            let index = key[prefix.len()..].try_into().map(u64::from_be_bytes);
            first = index.ok().map(|index| (Index(index), Bytes::copy_from_slice(row)));
            ControlFlow::Break(())
        })?;
        let (index, row) = first.ok_or(StoreError::Damaged("an entity's first version"))?;
        Ok((index, shared_values::read(&self.key, index, &row, &mut |key| view.get(key))?.1))
    }

    /// The version with this log index, current or superseded.
    pub(crate) fn version_at(&self, index: Index, get: Getter<'_>) -> Result<(When, Bytes), StoreError> {
        if index == self.head.index {
            return Ok((self.head.when(), self.block.clone()));
        }
        let row = get(&rows::history_key(&self.key, index))?
            .ok_or(StoreError::Damaged("a version that is missing"))?;
        shared_values::read(&self.key, index, &row, get)
    }

    /// The entity as it was in one of its versions.
    pub(crate) fn rewound(mut self, when: When, block: Bytes) -> Result<Self, StoreError> {
        let head = &mut self.head;
        if when.index == head.index {
            return Ok(self);
        }
        head.set_when(when);
        (head.version, head.generation, head.deleted) = match Block::outline(&block) {
            Ok(Block::Version(version)) => (
                Some(Cid::of(&block)),
                version.generation,
                if mutant!(OldVersionUsesNewestTombstone) { head.deleted } else { version.deleted },
            ),
            Ok(Block::Node(_) | Block::Edge(_)) => (None, Generation::FIRST, false),
            Err(_) => return Err(StoreError::Damaged("a block")),
        };
        Ok(Self { block, ..self })
    }

    pub(crate) fn write_head(&self, rows: &mut impl Rows, is_new: bool) {
        rows.set(&self.key, &self.head.row(&self.block, &mut [0; _]), is_new);
    }

    /// The keys of the rows that follow from the key in the entity's head.
    pub(crate) fn key_rows(&self, group: GroupId) -> Vec<Vec<u8>> {
        let Some(key) = &self.head.key else { return Vec::new() };
        let by_key = (self.head.kind() == Kind::Node).then(|| keys::row_key(group, key, self.identity));
        let id = numeric_id::in_key(key).filter(|_| self.head.id.is_none());
        let by_id = id.map(|id| numeric_id::row_key(group, id, self.identity));
        by_key.into_iter().chain(by_id).map(Vec::from).collect()
    }

    /// Removes the key of an erased entity, which may be personal data.
    pub(crate) fn forget_key(&mut self, group: GroupId, rows: &mut impl Rows) {
        self.key_rows(group).iter().for_each(|key| rows.unset(key));
        self.head.key = None;
        self.write_head(rows, false);
    }

    /// Gives an erased node the key of its first block back, when that is created again. Returns whether it lacked the key.
    pub(crate) fn restore_key(&mut self, group: GroupId, first: &[u8], rows: &mut impl Rows) -> bool {
        let (None, Ok(Some(key))) = (&self.head.key, NodeBlock::key_of(first)) else { return false };
        self.set_key(group, key.to_owned(), rows);
        true
    }

    pub(crate) fn set_key(&mut self, group: GroupId, key: String, rows: &mut impl Rows) {
        self.head.key = Some(key);
        self.key_rows(group).iter().for_each(|key| rows.set(key, &[], false));
        self.write_head(rows, false);
    }

    /// The CID of the current version.
    pub(crate) fn version(&self) -> Cid {
        self.head.version.unwrap_or(self.identity)
    }

    /// Writes a new node.
    pub(crate) fn begin_node(
        group: GroupId,
        identity: Cid,
        block: Bytes,
        creation: Creation,
        rows: &mut impl Rows,
        digest: &mut Wrapping<u128>,
    ) -> Self {
        Self::write_node(group, identity, &block, creation, rows, digest);
        Self { identity, key: rows::node_key(group, identity), head: Head::first(creation, None), block }
    }

    /// Like [`Self::begin_node`], without returning the entity.
    pub(crate) fn write_node<R: Rows>(
        group: GroupId,
        identity: Cid,
        block: &[u8],
        creation: Creation,
        rows: &mut R,
        digest: &mut Wrapping<u128>,
    ) {
        let key = rows::cid_key(group, rows::NODE, identity);
        let head = Head::first(creation, None);
        rows.set(&key, &head.row(block, &mut [0; _]), true);
        Self::begin(group, identity, &key, &head, block, rows, digest);
        if R::DISCARDS {
            return;
        }
        if let Ok(Some(key)) = NodeBlock::key_of(block) {
            rows.add(&keys::row_key(group, key, identity), &[]);
        }
        index::for_each_key(group, identity, block, |key| rows.set(key, &[], true));
    }

    /// Writes a new edge.
    pub(crate) fn begin_edge(
        group: GroupId,
        (identity, block): (Cid, Bytes),
        edge: &EdgeBlock,
        creation: Creation,
        activation: Option<Activation>,
        rows: &mut impl Rows,
        digest: &mut Wrapping<u128>,
    ) -> Self {
        let target = FarEnd::of(edge);
        let head = Head::first(creation, Some(target));
        let key = rows::out_key(group, edge.source, &edge.label, identity);
        Self::link(group, (edge.source, &edge.label, identity), target, false, rows);
        let timestamp = activation.and_then(|activation| activation.timestamp_of(creation.when));
        match timestamp.and_then(|_| packed_edge::pack(&key, &head, &block)) {
            Some(packed) => rows.set(&key, &[&packed], true),
            None => rows.set(&key, &head.row(&block, &mut [0; _]), true),
        }
        Self::begin(group, identity, &key, &head, &block, rows, digest);
        Self { identity, key, head, block }
    }

    /// Writes the rows that lead to an edge from its identity and from its target.
    fn link(
        group: GroupId,
        (source, label, identity): (Cid, &str, Cid),
        target: FarEnd,
        deleted: bool,
        rows: &mut impl Rows,
    ) {
        rows.add(&rows::cid_key(group, rows::EDGE, identity), &rows::edge_row(&source, label));
        let source = rows::in_row(&FarEnd { node: source, ..target }, deleted);
        rows.set(&rows::in_key(group, target.node, label, identity), &[&source], true);
    }

    /// Writes an entity without its first block, in its oldest version. `version` is the outline of `block`.
    pub(crate) fn begin_truncated(
        group: GroupId,
        (key, origin): (Vec<u8>, Origin),
        (version, block): (&VersionBlock, Bytes),
        creation: Creation,
        rows: &mut impl Rows,
        digest: &mut Wrapping<u128>,
    ) -> Result<Self, StoreError> {
        let head = Head {
            deleted: version.deleted,
            generation: version.generation,
            version: Some(Cid::of(&block)),
            key: origin.key,
            is_truncated: true,
            created: origin.created,
            ..Head::first(creation, origin.target)
        };
        let entity = Self { identity: version.identity, key, head, block };
        entity.write_truncated(group, rows, digest).map(|()| entity)
    }

    fn write_truncated(
        &self,
        group: GroupId,
        rows: &mut impl Rows,
        digest: &mut Wrapping<u128>,
    ) -> Result<(), StoreError> {
        let (head, identity) = (&self.head, self.identity);
        if let Some(target) = head.target {
            Self::link(group, rows::parse_edge_key(&self.key)?, target, head.deleted, rows);
        } else {
            index::for_each_key(group, identity, &self.block, |key| rows.set(key, &[], true));
            if head.deleted || head.generation > Generation::FIRST {
                rows.set(&rows::ended_key(group, identity), &[&rows::ended_row(head.living())], true);
            }
        }
        self.write_head(rows, true);
        self.key_rows(group).iter().for_each(|key| rows.add(key, &[]));
        head.id.inspect(|id| rows.add(&numeric_id::stored_row_key(group, *id, identity), &[]));
        self.index_version(group, self.version(), head.index, rows);
        let sum = version_sum(self.version(), head.when()).wrapping_add(id_sum(&self.key, head.id));
        *digest += sum;
        Ok(())
    }

    /// Indexes a later version by CID: its log index, and the key of the entity's row without its group.
    fn index_version(&self, group: GroupId, version: Cid, index: Index, rows: &mut impl Rows) {
        rows.add(
            &rows::cid_key(group, rows::VERSION, version),
            &[&index.0.to_le_bytes(), &self.key[rows::KEY_PREFIX - 1..]],
        );
    }

    /// Indexes a first version by its numeric id, and adds it to the digests.
    fn begin(
        group: GroupId,
        identity: Cid,
        key: &[u8],
        head: &Head,
        block: &[u8],
        rows: &mut impl Rows,
        digest: &mut Wrapping<u128>,
    ) {
        if let Some(id) = head.id {
            rows.add(&numeric_id::stored_row_key(group, id, identity), &[]);
        } else if let Some(id) = numeric_id::in_block(block) {
            rows.add(&numeric_id::row_key(group, id, identity), &[]);
        }
        let sum = version_sum(identity, head.when()).wrapping_add(id_sum(key, head.id));
        *digest += sum;
    }

    /// Writes a later version. Both blocks must be valid.
    ///
    /// # Errors
    /// If a row is damaged.
    pub(crate) fn append<R: Rows>(
        &mut self,
        group: GroupId,
        next: Next,
        block: Bytes,
        rows: &mut R,
        digest: &mut Wrapping<u128>,
    ) -> Result<(), StoreError> {
        let Next { version, generation, deleted, when, activation } = next;
        let timestamp = activation.and_then(|activation| activation.timestamp_of(when));
        shared_values::write(&self.key, self.head.when(), &self.block, timestamp.is_some(), rows);
        self.index_version(group, version, when.index, rows);
        if self.head.version.is_none() && self.head.kind() == Kind::Node {
            let key =
                NodeBlock::key_of(&self.block).map_err(|_| StoreError::Damaged("a node's first block"))?;
            self.head.key = key.map(str::to_owned);
        }
        if self.head.kind() == Kind::Node && !R::DISCARDS {
            index::for_each_change(group, self.identity, [&self.block, &block], &mut |change, key| match (
                change, timestamp,
            ) {
                // It may be there from a version before the activation.
                (KeyChange::Added, _) => rows.set(key, &[], false),
                (KeyChange::Removed, Some(timestamp)) => {
                    rows.unset(key);
                    rows.set(&index::retired_key(key, timestamp), &[], false);
                }
                (KeyChange::Removed, None) => {}
            });
        }
        let was_deleted = self.head.deleted;
        (self.head.version, self.head.generation) = (Some(version), generation);
        self.head.deleted = deleted;
        self.head.set_when(when);
        self.block = block;
        self.write_head(rows, false);
        match self.head.target {
            _ if was_deleted == deleted => {}
            Some(target) => {
                let (node, label, _) = rows::parse_edge_key(&self.key)?;
                let key = rows::in_key(group, target.node, label, self.identity);
                rows.set(&key, &[&rows::in_row(&FarEnd { node, ..target }, deleted)], false);
            }
            None => {
                let is_new = deleted && generation == Generation::FIRST;
                rows.set(
                    &rows::ended_key(group, self.identity),
                    &[&rows::ended_row(self.head.living())],
                    is_new,
                );
            }
        }
        *digest += version_sum(version, when);
        Ok(())
    }
}

/// Writes entities from a sequence of their versions, oldest first.
#[derive(Debug)]
pub(crate) struct Builder {
    group: GroupId,
    pub(crate) last: Option<Stored>,
    pub(crate) activation: Option<Activation>,
    pub(crate) horizon: Horizon,
    pub(crate) digest: Wrapping<u128>,
}

impl Builder {
    pub(crate) fn new(group: GroupId) -> Self {
        Self { group, last: None, activation: None, horizon: Horizon::default(), digest: Wrapping(0) }
    }

    /// Records an item that is not a version. The feature level and the horizon precede all versions, and determine which have change rows.
    pub(crate) fn note(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        match rows::table_of(key).filter(|_| key.len() == rows::KEY_PREFIX) {
            Some(rows::LEVEL) => {
                self.activation = level::parse_row(value).and_then(|(_, activation)| activation);
            }
            Some(rows::HORIZON) => self.horizon = Horizon::parse(value)?,
            _ => {}
        }
        Ok(())
    }

    /// The entity whose version came last.
    pub(crate) fn last(&self) -> Option<&Stored> {
        self.last.as_ref()
    }

    /// Adds a version in the snapshot encoding.
    ///
    /// # Errors
    /// Like [`Builder::take`].
    pub(crate) fn take_row(
        &mut self,
        key: &[u8],
        index: Index,
        row: &Bytes,
        rows: &mut impl Rows,
    ) -> Result<(), StoreError> {
        let item = VersionItem::parse(row)?;
        let (when, block) = (item.when(index), row.slice_ref(item.block));
        self.take_version(key, item.origin, Creation { when, id: item.id }, block, rows)
    }

    /// Like [`Builder::take`], where the version may be the oldest that a truncated entity has left.
    pub(crate) fn take_version(
        &mut self,
        key: &[u8],
        origin: Option<Origin>,
        creation: Creation,
        block: Bytes,
        rows: &mut impl Rows,
    ) -> Result<(), StoreError> {
        let Some(origin) = origin else { return self.take(key, creation, block, rows) };
        self.begin_truncated(key, origin, creation, block, rows)?;
        self.log_change(creation.when, None, rows);
        Ok(())
    }

    fn begin_truncated(
        &mut self,
        key: &[u8],
        origin: Origin,
        creation: Creation,
        block: Bytes,
        rows: &mut impl Rows,
    ) -> Result<(), StoreError> {
        let damaged = StoreError::Damaged("a version that cannot begin a truncated entity");
        let Block::Version(version) = decode_storable(&block)? else { return Err(damaged) };
        let VersionBlock { identity, previous, generation, deleted, ref properties } = version;
        let is_own_row = match (rows::table_of(key), origin.target) {
            (Some(rows::NODE), None) => rows::parse_node_key(key) == Ok(identity),
            (Some(rows::OUT), Some(_)) => rows::parse_edge_key(key)
                .is_ok_and(|(_, label, edge)| edge == identity && label.len() <= LABEL_BYTES_MAX),
            _ => false,
        };
        let is_possible = match previous {
            VersionBlock::NO_PREVIOUS => generation == Generation::FIRST && !deleted && creation.id.is_some(),
            // A partition without a horizon has its whole history.
            _ => self.horizon != Horizon::default(),
        } && self.last.as_ref().is_none_or(|last| last.key != key);
        // Each generation takes two log entries.
        let has_generation = (Generation::FIRST.0..=creation.when.index.0).contains(&generation.0);
        if !is_own_row || !is_possible || !has_generation || (deleted && !properties.is_empty()) {
            return Err(damaged);
        }
        let place = (key.to_vec(), origin);
        self.last = Some(Stored::begin_truncated(
            self.group,
            place,
            (&version, block),
            creation,
            rows,
            &mut self.digest,
        )?);
        Ok(())
    }

    fn log_change(&self, when: When, predecessor: Option<Index>, rows: &mut impl Rows) {
        let entity = self.last.as_ref().expect("a version was just written");
        let change = ChangeRow { identity: entity.identity, kind: entity.head.kind(), when, predecessor };
        let key = change.key(self.group, self.activation);
        if let Some(key) =
            key.filter(|key| !self.horizon.has_collected(key) || mutant!(ImportRevivesCollectedChanges))
        {
            change.write(&key, rows);
        }
    }

    /// Adds a version. Its entity's row must have this key, and only its first version may come with an id.
    ///
    /// # Errors
    /// If it is not a valid successor of the last version.
    pub(crate) fn take(
        &mut self,
        key: &[u8],
        creation: Creation,
        block: Bytes,
        rows: &mut impl Rows,
    ) -> Result<(), StoreError> {
        let predecessor = self.last.as_ref().filter(|last| last.key == key).map(|last| last.head.index);
        self.write(key, creation, block, rows)?;
        self.log_change(creation.when, predecessor, rows);
        Ok(())
    }

    fn write(
        &mut self,
        key: &[u8],
        creation: Creation,
        block: Bytes,
        rows: &mut impl Rows,
    ) -> Result<(), StoreError> {
        let damaged = StoreError::Damaged("a version that cannot follow the one before it");
        let (group, digest, when) = (self.group, &mut self.digest, creation.when);
        let decoded = decode_storable(&block)?;
        let version = Cid::of(&block);
        // An entity has one first block. A second one would overwrite its row and lose the versions before it.
        match (decoded, self.last.as_mut().filter(|last| last.key == key)) {
            (Block::Version(next), Some(last)) if creation.id.is_none() => {
                let VersionBlock { identity, previous, generation, deleted, properties } = next;
                let (head, revives) = (&last.head, last.head.deleted && !deleted);
                let expected = if revives { head.generation.next() } else { head.generation };
                let follows =
                    (identity, previous) == (last.identity, last.version()) && when.index > head.index;
                if !follows
                    || generation != expected
                    || (head.deleted && deleted)
                    || (deleted && !properties.is_empty())
                {
                    return Err(damaged);
                }
                let next = Next { version, generation, deleted, when, activation: self.activation };
                last.append(group, next, block, rows, digest)
            }
            (Block::Node(_), None) if rows::node_key(group, version) == key => {
                self.last = Some(Stored::begin_node(group, version, block, creation, rows, digest));
                Ok(())
            }
            (Block::Edge(edge), None) if rows::out_key(group, edge.source, &edge.label, version) == key => {
                self.last = Some(Stored::begin_edge(
                    group,
                    (version, block),
                    &edge,
                    creation,
                    self.activation,
                    rows,
                    digest,
                ));
                Ok(())
            }
            _ => Err(damaged),
        }
    }
}

/// Checks a block from a snapshot or a log entry, and leaves its properties out. Its labels become parts of keys, so their length is checked.
///
/// # Errors
/// If the block does not decode, or a label is too long.
pub(crate) fn decode_storable(block: &[u8]) -> Result<Block, StoreError> {
    match Block::decode_to(block, Depth::Checked) {
        Ok((Block::Edge(edge), _)) if edge.label.len() > LABEL_BYTES_MAX => {}
        Ok((block, _)) => return Ok(block),
        // A full decode accepts long labels, so it tells the two errors apart.
        Err(_) => drop(Block::decode(block).map_err(|_| StoreError::Damaged("a block"))?),
    }
    Err(StoreError::Damaged("a label that is too long"))
}
