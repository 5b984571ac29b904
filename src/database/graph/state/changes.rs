//! Change rows: a partition's versions in timestamp order, from feature level 9.
//!
//! | table | key suffix | value |
//! |---|---|---|
//! | `2d` change | timestamp, log index, identity | 0 for a node or 1 for an edge, then the predecessor's log index if it has one |
//!
//! The rows follow from the versions, so snapshots omit them and an import derives them again.

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    Cid, Kind,
    state::{
        cursor::{Cursor, Row},
        rows::{self, CHANGE, KEY_PREFIX, When},
        stored::{Rows, Stored},
    },
};

/// The log entry from which a partition's versions have explicit timestamps and change rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Activation {
    pub(crate) index: Index,
    /// The partition's clock at that entry. The change rows are complete only above it.
    pub(crate) floor: Timestamp,
}

impl Activation {
    /// The timestamp of a version that was written from this entry on. Some older versions have a timestamp too.
    pub(crate) fn timestamp_of(self, when: When) -> Option<Timestamp> {
        when.timestamp.filter(|_| when.index >= self.index)
    }
}

/// One version and its predecessor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeRow {
    pub(crate) identity: Cid,
    pub(crate) kind: Kind,
    pub(crate) when: When,
    pub(crate) predecessor: Option<Index>,
}

pub(crate) type ChangeKey = [u8; KEY_PREFIX + 48];

/// Reads a row from a store view, or from a batch that is being applied.
pub(crate) type Getter<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Option<Bytes>, StoreError>;

/// The change rows with timestamps from `start` on, and below `end`.
pub(crate) fn range(group: GroupId, start: Timestamp, end: Timestamp) -> KeyRange {
    let key = |timestamp: Timestamp| rows::key(group, CHANGE, &[&timestamp.0.to_be_bytes()]);
    KeyRange { start: key(start), end: Some(key(end)) }
}

pub(crate) fn key(group: GroupId, timestamp: Timestamp, index: u64, identity: &[u8; 32]) -> ChangeKey {
    rows::fixed_key(group, CHANGE, &[&timestamp.0.to_be_bytes(), &index.to_be_bytes(), identity])
}

/// The timestamp in a change row's key.
pub(crate) fn timestamp_of(key: &[u8]) -> Option<Timestamp> {
    key.get(KEY_PREFIX..)?.first_chunk().map(|timestamp| Timestamp(u64::from_be_bytes(*timestamp)))
}

/// The highest timestamp that has a change row.
pub(crate) fn newest(view: &dyn ReadView, group: GroupId) -> Result<Option<Timestamp>, StoreError> {
    let mut newest = None;
    view.scan(&KeyRange::prefix(&rows::key(group, CHANGE, &[])), Order::Descending, &mut |key, _| {
        newest = timestamp_of(key);
        std::ops::ControlFlow::Break(())
    })?;
    Ok(newest)
}

/// The log index of the first change row from a timestamp on.
pub(crate) fn first_index_from(
    view: &dyn ReadView,
    group: GroupId,
    timestamp: Timestamp,
) -> Result<Option<Index>, StoreError> {
    let mut first = Ok(None);
    view.scan(&range(group, timestamp, Timestamp(u64::MAX)), Order::Ascending, &mut |key, row| {
        first = ChangeRow::parse(key, row).map(|change| Some(change.when.index));
        std::ops::ControlFlow::Break(())
    })?;
    first
}

/// Reads a range of change rows.
pub(crate) struct ChangeScan<'a> {
    view: &'a dyn ReadView,
    cursor: Cursor<'a>,
    /// The keys, if they are known without a range scan. The view may lack some.
    known: Option<std::slice::Iter<'a, Vec<u8>>>,
}

impl<'a> ChangeScan<'a> {
    pub(crate) fn new(
        view: &'a dyn ReadView,
        mut range: KeyRange,
        after: Option<&[u8]>,
        known: Option<&'a [Vec<u8>]>,
    ) -> Self {
        if let Some(after) = after.filter(|after| **after >= range.start[..]) {
            range = range.after(after);
        }
        let known = known.map(|keys| keys[keys.partition_point(|key| *key < range.start)..].iter());
        Self { view, cursor: Cursor::new(view, range), known }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Row>, StoreError> {
        let Some(keys) = &mut self.known else { return self.cursor.next() };
        keys.find_map(|key| self.view.get(key).map(|row| Some((key.clone(), row?))).transpose()).transpose()
    }
}

impl ChangeRow {
    /// `None`: the version is older than the activation, and has no row.
    pub(crate) fn key(self, group: GroupId, activation: Option<Activation>) -> Option<ChangeKey> {
        let timestamp = if mutant!(ImportDerivesEarlyChangeRows) {
            activation.and(self.when.timestamp)
        } else {
            activation?.timestamp_of(self.when)
        };
        Some(key(group, timestamp?, self.when.index.0, self.identity.digest()))
    }

    /// The first byte of the row's value.
    pub(crate) fn kind_byte(self) -> [u8; 1] {
        [u8::from(self.kind == Kind::Edge)]
    }

    pub(crate) fn write(self, key: &[u8], rows: &mut impl Rows) {
        match self.predecessor {
            Some(predecessor) => rows.add(key, &[&self.kind_byte(), &predecessor.0.to_le_bytes()]),
            None => rows.add(key, &[&self.kind_byte()]),
        }
    }

    pub(crate) fn parse(key: &[u8], row: &[u8]) -> Result<Self, StoreError> {
        let parse = || {
            let (timestamp, rest) = key.get(KEY_PREFIX..)?.split_first_chunk()?;
            let (index, identity) = rest.split_first_chunk()?;
            let (kind, predecessor) = row.split_first()?;
            Some(Self {
                identity: Cid::from_digest(identity.try_into().ok()?),
                kind: *[Kind::Node, Kind::Edge].get(usize::from(*kind))?,
                when: When {
                    index: Index(u64::from_be_bytes(*index)),
                    timestamp: Some(Timestamp(u64::from_be_bytes(*timestamp))),
                    stamp: None,
                },
                predecessor: match predecessor {
                    [] => None,
                    bytes => Some(Index(u64::from_le_bytes(bytes.try_into().ok()?))),
                },
            })
        };
        parse().ok_or(StoreError::Damaged("a change row"))
    }

    /// The entity, in its current version.
    pub(crate) fn entity(self, group: GroupId, get: Getter<'_>) -> Result<Stored, StoreError> {
        let entity = match self.kind {
            Kind::Node => Stored::node(group, self.identity, get)?,
            Kind::Edge => Stored::edge(group, self.identity, get)?,
        };
        entity.ok_or(StoreError::Damaged("the entity of a change row"))
    }
}
