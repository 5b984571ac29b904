//! Builds and classifies the items of a snapshot.

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;

use crate::{
    Cid, EdgeBlock, Generation,
    state::{
        content,
        digest::{id_sum, row_sum, version_sum},
        guard::Defined,
        horizon::Horizon,
        level, numeric_id,
        rows::{
            self, CLOCK, COUNTERS, Creation, FarEnd, GUARD, HELD, HORIZON, INTENT, KEY_PREFIX, LEVEL,
            NEXT_ID, OUTCOME, Origin, RECORD, SESSION, USER, VersionItem, When,
        },
        session::Counters,
        transaction::parse_clock,
    },
    transfer::{archive, cut::Cut},
};

/// An item for a new snapshot.
#[derive(Debug)]
pub struct Item {
    /// It begins with the group, so items sort by partition and then in the order of their snapshot.
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    /// Its contribution to the digest.
    pub sum: u128,
}

impl Item {
    /// A new node, whose identity is the CID of `block`.
    pub fn node(group: GroupId, identity: Cid, block: &[u8], index: Index, id: Option<i64>) -> Self {
        Self::version(
            &rows::node_key(group, identity),
            identity,
            None,
            block,
            Creation { when: When::at(index), id },
        )
    }

    /// A new edge, and `block` as its encoding. `group` is that of its source.
    pub fn edge(group: GroupId, edge: &EdgeBlock, block: &[u8], index: Index, id: Option<i64>) -> Self {
        let identity = Cid::of(block);
        Self::version(
            &rows::out_key(group, edge.source, &edge.label, identity),
            identity,
            None,
            block,
            Creation { when: When::at(index), id },
        )
    }

    /// A version from another snapshot, in the group of its node and with an explicit timestamp. `clock` is that of its old
    /// partition at its log index.
    ///
    /// # Errors
    /// If the item is no version.
    pub fn moved(
        (key, value): (&[u8], &[u8]),
        clock: Timestamp,
        group_of: impl Fn(Cid) -> GroupId,
    ) -> Result<Self, StoreError> {
        let (entity, index) = content::split_key(key).ok_or(StoreError::Damaged("a version's key"))?;
        let item = VersionItem::parse(value)?;
        let entity = [&rows::group_prefix(group_of(node_of(entity)?)), &entity[KEY_PREFIX - 1..]].concat();
        let when = When { timestamp: Some(item.timestamp.unwrap_or(clock)), ..item.when(index) };
        Ok(Self::version(
            &entity,
            Cid::of(item.block),
            item.origin.as_ref(),
            item.block,
            Creation { when, id: item.id },
        ))
    }

    /// The feature level of a partition.
    pub fn level(group: GroupId, level: FeatureLevel) -> Self {
        Self::plain(level::key(group), level::row(level).into())
    }

    /// The horizon of a partition that merges these cuts. `None`: their history is complete.
    pub fn horizon<'c>(group: GroupId, cuts: impl Iterator<Item = &'c Cut>) -> Option<Self> {
        let merged = |one: Horizon, other: &Horizon| Horizon {
            oldest: one.oldest.max(other.oldest),
            unerased: one.unerased.max(other.unerased),
            ..one
        };
        let horizon = cuts.filter_map(|cut| cut.horizon.as_ref()).fold(Horizon::default(), merged);
        (horizon != Horizon::default()).then(|| Self::plain(Horizon::key(group), horizon.encode()))
    }

    /// The horizon of a partition whose history is complete from `oldest` on, and has lost nothing to an erasure from `unerased` on.
    pub fn horizon_at(group: GroupId, oldest: Timestamp, unerased: Timestamp) -> Self {
        Self::plain(Horizon::key(group), Horizon { oldest, unerased, ..Horizon::default() }.encode())
    }

    /// The name of the user with this key.
    pub fn user_name(group: GroupId, user: u64, name: &str) -> Self {
        Self::plain(rows::key(group, USER, &[&user.to_be_bytes()]), name.into())
    }

    /// The clock of a partition from `index` on.
    pub fn clock(group: GroupId, index: Index, clock: Timestamp) -> Self {
        Self::plain(rows::key(group, CLOCK, &[&index.0.to_be_bytes()]), clock.0.to_le_bytes().into())
    }

    /// The value of a [`Role::Constraints`] item, for another partition.
    pub fn constraints(group: GroupId, value: &[u8]) -> Self {
        Self::plain(rows::key(group, GUARD, &[]), value.into())
    }

    /// A [`Role::User`] item, for another partition.
    pub fn user(group: GroupId, key: &[u8], name: &[u8]) -> Self {
        Self::plain(rows::key(group, USER, &[&key[KEY_PREFIX..]]), name.into())
    }

    /// The serial number of a partition's next numeric id.
    pub fn next_id(group: GroupId, serial: u64) -> Self {
        Self::plain(numeric_id::next_key(group).into(), serial.to_le_bytes().into())
    }

    /// The number of sessions in a partition.
    pub fn session_count(group: GroupId, sessions: u64) -> Self {
        Self::plain(Counters::key(group), Counters::with_sessions(sessions).encode().into())
    }

    pub(crate) fn plain(key: Vec<u8>, value: Vec<u8>) -> Self {
        Self { sum: row_sum(&key, &value), key, value }
    }

    fn version(
        entity: &[u8],
        version: Cid,
        origin: Option<&Origin>,
        block: &[u8],
        Creation { when, id }: Creation,
    ) -> Self {
        let mut value = Vec::with_capacity(1 + size_of::<Timestamp>() + block.len());
        rows::put_item(&mut value, when, id, origin, block);
        let sum = version_sum(version, when).wrapping_add(id_sum(entity, id));
        Self { key: [entity, &when.index.0.to_be_bytes()].concat(), value, sum }
    }
}

impl archive::Version {
    /// The item of a snapshot. Only an entity's oldest version may be truncated or have an id there.
    pub fn into_item(self, group: GroupId) -> Item {
        let target = self.endpoints.map(|ends| FarEnd {
            node: ends.target,
            source_generation: Generation(ends.source_generation),
            target_generation: Generation(ends.target_generation),
        });
        let origin = self.is_truncated.then_some(Origin { target, key: self.key, created: None });
        let when = When { index: Index(self.index), timestamp: Some(self.timestamp), stamp: self.stamp };
        let entity = [&rows::group_prefix(group)[..], &self.entity].concat();
        Item::version(
            &entity,
            Cid::of(&self.block),
            origin.as_ref(),
            &self.block,
            Creation { when, id: self.id },
        )
    }
}

/// The node that decides an entity's partition: the node itself, or the edge's source.
pub(crate) fn node_of(entity: &[u8]) -> Result<Cid, StoreError> {
    let digest = entity.get(KEY_PREFIX..).and_then(<[u8]>::first_chunk);
    digest.copied().map(Cid::from_digest).ok_or(StoreError::Damaged("an entity's key"))
}

/// What an item means to repartitioning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A version, written at this log index.
    Version(Index),
    /// The clock from this log index on.
    Clock(Index, Timestamp),
    /// A client's session, or one of its outcomes.
    Session,
    /// The constraints of this version.
    Constraints(u64),
    /// The name of a user, which versions refer to.
    User,
    /// The serial number of the next numeric id.
    NextId(u64),
    /// A write of a transaction that was not resolved.
    Intent,
    /// It describes the old partition only.
    Local,
}

impl Role {
    /// # Errors
    /// If the item is damaged or of an unknown table, so that nothing is dropped silently.
    pub fn of(key: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        if let Some((_, index)) = content::split_key(key) {
            return Ok(Self::Version(index));
        }
        Ok(match rows::table_of(key) {
            Some(CLOCK) => {
                let index = key[KEY_PREFIX..].try_into().map_err(|_| StoreError::Damaged("a clock's key"))?;
                Self::Clock(Index(u64::from_be_bytes(index)), parse_clock(value)?)
            }
            Some(SESSION | OUTCOME) => Self::Session,
            Some(GUARD) => Self::Constraints(Defined::parse(value)?.guard.version),
            Some(USER) => Self::User,
            Some(NEXT_ID) => Self::NextId(numeric_id::parse_next(value)?),
            Some(INTENT) => Self::Intent,
            Some(COUNTERS | LEVEL | HORIZON | HELD | RECORD) => Self::Local,
            _ => return Err(StoreError::Damaged("a row that cannot move to another partition")),
        })
    }
}
