//! Applies the transaction protocol of [`txn`] to a partition's rows and the graph's blocks.
//!
//! A transaction's writes are the new blocks of its entities. They are stored as intents until the primary has decided,
//! and become versions then, at the commit timestamp.
//!
//! | table | key suffix | value |
//! |---|---|---|
//! | `32` clock | log index | the clock from that entry on. From feature level 9 the last row is overwritten |
//! | `33` intent | the entity's row | the holder, the log index of the lock, and the new blocks |
//! | `34` held | attempt, the entity's row | from feature level 9, the clock when it was locked |
//! | `35` record | attempt | the transaction's status |

mod codec;
mod locks;

use kotoba_base::limits::{LABEL_BYTES_MAX, TRANSACTION_CHUNK_BYTES};
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{self as txn, Attempt, Holder, Outcome, Staging, Timestamp};
use serde::{Deserialize, Serialize};

pub use self::{
    codec::{advance_bytes, encode_answer, entry_bytes, parse_answer, with_advance, without_advance},
    locks::{Left, ReadScope, transaction_leftovers},
};
pub(crate) use self::{
    codec::{decode, encode_outcome, exactly, fingerprint, parse_outcome},
    locks::{
        FirstLocks, all_holders, count_locked, first_intents, first_locks, holders_of, left_from, record_of,
    },
};
use crate::{
    Block, Cid, Generation,
    model::outcome::GraphError,
    state::{
        commit::Stamp,
        rows::{self, CLOCK, INTENT, KEY_PREFIX, NODE, OUT},
    },
};

/// The key of an entity's row within its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RowKey(#[serde(with = "serde_bytes")] pub(crate) Vec<u8>);

impl RowKey {
    /// The key of a node.
    #[must_use]
    pub fn node(node: Cid) -> Self {
        Self::of_row(&rows::cid_key(GroupId::META, NODE, node))
    }

    /// The key of an edge.
    #[must_use]
    pub fn edge(source: Cid, label: &str, edge: Cid) -> Self {
        Self::of_row(&rows::out_key(GroupId::META, source, label, edge))
    }

    /// Whether this is the key of an edge.
    #[must_use]
    pub fn is_of_edge(&self) -> bool {
        self.0.first() == Some(&OUT)
    }

    fn of_row(key: &[u8]) -> Self {
        Self(key[KEY_PREFIX - 1..].to_vec())
    }

    pub(crate) fn row(&self, group: GroupId) -> Vec<u8> {
        [&rows::group_prefix(group)[..], &self.0].concat()
    }

    /// The identity at the end of the key. Only for keys that were checked.
    pub(crate) fn identity(&self) -> Option<Cid> {
        self.0.last_chunk().map(|digest| Cid::from_digest(*digest))
    }

    pub(crate) fn is_sound(&self, group: GroupId) -> bool {
        match &self.0[..] {
            [NODE, identity @ ..] => identity.len() == 32,
            [OUT, ..] => rows::parse_edge_key(&self.row(group))
                .is_ok_and(|(_, label, _)| label.len() <= LABEL_BYTES_MAX),
            _ => false,
        }
    }
}

/// The next version of an entity, or its first.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Write {
    /// The entity's row.
    pub place: RowKey,
    /// The block.
    #[serde(with = "serde_bytes")]
    pub block: Vec<u8>,
    /// After a first block: the version that the same transaction has made of it. The first block's CID names the entity from its
    /// creation on, whatever else happens to it until the commit.
    ///
    /// From feature level 11 this is an [initial version](crate::VersionBlock::previous), and the only one that is stored. `block` then
    /// has no content: it only gives the key, and an edge's type and endpoints.
    #[serde(with = "serde_bytes")]
    pub then: Option<Vec<u8>>,
}

/// Bytes of a staged commit that may be in flight. Other requests wait behind them in the applier.
const WINDOW_BYTES: usize = 2 << 20;

/// The largest one-phase commit. It saves writing and resolving intents, and is no larger than an import's batch.
const ONE_PHASE_BYTES: usize = 4 << 20;

/// How coordinators split a write set, from feature level 8.
#[must_use]
pub fn staging() -> Staging<Write> {
    Staging {
        chunk_bytes: bound!(TRANSACTION_CHUNK_BYTES, 250),
        window_bytes: bound!(WINDOW_BYTES, 300),
        one_phase_bytes: bound!(ONE_PHASE_BYTES, 250),
        size: Write::entry_bytes_max,
    }
}

impl Write {
    #[doc(hidden)]
    #[must_use]
    pub fn is_deletion(&self) -> bool {
        crate::model::block::is_tombstone(&self.block)
    }

    /// What [`Write::size`] counts beside the blocks.
    pub const OVERHEAD_BYTES: usize = 128;

    /// The approximate size in a log entry. Pages of intents are measured by it, so it is part of the log format.
    #[must_use]
    pub fn size(&self) -> usize {
        self.block.len() + self.then.as_ref().map_or(0, Vec::len) + Self::OVERHEAD_BYTES
    }

    /// An upper bound of its bytes in a log entry. [`Self::size`] underestimates an edge with a long type.
    #[must_use]
    pub fn entry_bytes_max(&self) -> usize {
        const LENGTHS_BYTES: usize = 16;
        self.size() + (self.place.0.len() + LENGTHS_BYTES).saturating_sub(Self::OVERHEAD_BYTES)
    }

    /// Whether the write deletes a node.
    #[must_use]
    pub fn deletes_node(&self) -> bool {
        !self.place.is_of_edge()
            && crate::model::block::is_tombstone(self.then.as_ref().unwrap_or(&self.block))
    }
}

/// A row of [`INTENT`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Intent {
    pub(crate) holder: Holder,
    /// The log index of the entry that wrote the intent.
    pub(crate) since: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) block: Vec<u8>,
    #[serde(with = "serde_bytes")]
    pub(crate) then: Option<Vec<u8>>,
    /// From feature level 10 it follows the other fields.
    #[serde(skip)]
    pub(crate) stamp: Option<Stamp>,
    /// The id that the partition has assigned to a new entity. It follows the stamp.
    #[serde(skip)]
    pub(crate) id: Option<i64>,
}

impl Intent {
    pub(crate) fn parse(row: &[u8]) -> Result<Self, StoreError> {
        let (intent, rest) = postcard::take_from_bytes(row).map_err(|_| StoreError::Damaged("an intent"))?;
        let (stamp, rest) = Stamp::split(rest).unzip();
        Ok(Self { stamp, id: rest.and_then(|rest| postcard::from_bytes(rest).ok()), ..intent })
    }

    fn may_change_life(&self) -> bool {
        !matches!(Block::outline(&self.block), Ok(Block::Version(next)) if !next.deleted && next.generation == Generation::FIRST)
    }
}

/// The version of an entity that a transaction has read. `None`: there was none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Seen {
    /// The entity's row.
    pub place: RowKey,
    /// The version's digest.
    pub version: Option<[u8; 32]>,
}

/// An entry of a partition's log that belongs to transactions.
pub type Entry = txn::Entry<Write, Seen>;

/// The outcome of an entry, or why it was rejected without being applied.
pub type Answer = Result<Outcome, GraphError>;

/// The clock of a partition.
///
/// # Errors
/// If the store fails or the row is damaged.
pub fn clock_of(view: &dyn ReadView, group: GroupId) -> Result<Timestamp, StoreError> {
    let mut clock = Ok(Timestamp::ZERO);
    view.scan(&KeyRange::prefix(&rows::key(group, CLOCK, &[])), Order::Descending, &mut |_, row| {
        clock = parse_clock(row);
        std::ops::ControlFlow::Break(())
    })?;
    clock
}

pub(crate) fn parse_clock(row: &[u8]) -> Result<Timestamp, StoreError> {
    let number = row.try_into().map(u64::from_le_bytes);
    number.map(Timestamp).map_err(|_| StoreError::Damaged("a partition's clock"))
}

/// The part of a [`HELD`](rows::HELD) key up to the entity's row, the attempt in it, and the key of the intent.
pub(crate) fn split_held_key(group: GroupId, key: &[u8]) -> Option<(&[u8], Attempt, Vec<u8>)> {
    let (prefix, place) = key.split_at_checked(KEY_PREFIX + 24)?;
    Some((prefix, parse_attempt(prefix)?, rows::key(group, INTENT, &[place])))
}

fn parse_attempt(key: &[u8]) -> Option<Attempt> {
    let part = key.last_chunk::<24>()?;
    let number = |at: usize| Some(u64::from_be_bytes(part[at..][..8].try_into().ok()?));
    Some(Attempt { age: Timestamp(number(0)?), coordinator: number(8)?, number: number(16)? })
}

/// The first log index whose versions are invisible at this timestamp, unless they have a timestamp of their own.
pub(crate) fn first_invisible_index(
    view: &dyn ReadView,
    group: GroupId,
    timestamp: Timestamp,
) -> Result<Index, StoreError> {
    if timestamp == Timestamp::ZERO {
        return Ok(Index::ZERO);
    }
    let (mut first, mut failure) = (Index(u64::MAX), None);
    view.scan(&KeyRange::prefix(&rows::key(group, CLOCK, &[])), Order::Descending, &mut |key, row| {
        let index = key.last_chunk().map(|index| Index(u64::from_be_bytes(*index)));
        match (parse_clock(row), index) {
            (Ok(clock), _) if clock < timestamp || mutant!(ReadSeesEqualTimestamp) && clock == timestamp => {
                return std::ops::ControlFlow::Break(());
            }
            (Ok(_), Some(index)) => first = index,
            (Err(error), _) => failure = Some(error),
            (Ok(_), None) => failure = Some(StoreError::Damaged("a partition's clock")),
        }
        std::ops::ControlFlow::Continue(())
    })?;
    failure.map_or(Ok(first), Err)
}

/// Encodes an attempt so that keys sort like attempts.
pub(crate) fn attempt_part(attempt: Attempt) -> [u8; 24] {
    let mut part = [0; 24];
    for (at, number) in [attempt.age.0, attempt.coordinator, attempt.number].into_iter().enumerate() {
        part[at * 8..][..8].copy_from_slice(&number.to_be_bytes());
    }
    part
}

pub(crate) fn damaged<T>(parsed: Option<T>) -> Result<T, StoreError> {
    parsed.ok_or(StoreError::Damaged("a row of a transaction"))
}

/// Intents that an entry reads at once.
pub(crate) const HELD_AT_ONCE: usize = 256;
