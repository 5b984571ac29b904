//! Applies the transaction protocol of [`txn`] to a partition's rows and the graph's blocks.
//!
//! A transaction's writes are the new blocks of its entities. They are stored as intents until the primary has decided,
//! and become versions then, at the commit timestamp.
//!
//! | table | key behind it | value |
//! |---|---|---|
//! | `32` clock | log index | the clock from that entry on. From feature level 9 the last row is overwritten |
//! | `33` intent | the entity's row | the holder, the log index of the lock, and the new blocks |
//! | `34` held | attempt, the entity's row | from feature level 9, the clock when it was locked |
//! | `35` record | attempt | the transaction's status |

use std::{cell::LazyCell, collections::BTreeSet};

use bytes::Bytes;
use kotoba_base::{
    level::FeatureLevel,
    limits::{LABEL_BYTES_MAX, TRANSACTION_CHUNK_BYTES},
};
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_storage::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{
    self as txn, Attempt, Decision, Holder, Outcome, ReadKeys, Record, Staging, Timestamp, Validity,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Block, Cid, Generation, Kind, VersionBlock,
    command::{self, Fingerprint, KIND_ADVANCE, KIND_TRANSACTION, RequestId},
    commit::Stamp,
    cursor::Row,
    machine::{Applying, ENTITY_BYTES_MAX},
    outcome::GraphError,
    overlay::Before,
    rows::{self, CLOCK, HELD, INTENT, KEY_PREFIX, NODE, OUT, RECORD, When},
    session::Request,
    stored::{Next, Stored, decode_storable},
};

/// The key of an entity's row within its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RowKey(#[serde(with = "serde_bytes")] Vec<u8>);

impl RowKey {
    /// The key of a node.
    #[must_use]
    pub fn node(node: Cid) -> Self {
        Self::of_row(&rows::node_key(GroupId::META, node))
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

    pub(super) fn row(&self, group: GroupId) -> Vec<u8> {
        [&rows::group_prefix(group)[..], &self.0].concat()
    }

    /// The identity at the end of the key. Only for keys that were checked.
    fn identity(&self) -> Option<Cid> {
        self.0.last_chunk().map(|digest| Cid::from_digest(*digest))
    }

    pub(super) fn is_sound(&self, group: GroupId) -> bool {
        let row = self.row(group);
        match self.0.first() {
            Some(&NODE) => rows::parse_node_key(&row).is_ok(),
            Some(&OUT) => {
                rows::parse_edge_key(&row).is_ok_and(|(_, label, _)| label.len() <= LABEL_BYTES_MAX)
            }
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
    #[serde(with = "serde_bytes")]
    pub then: Option<Vec<u8>>,
}

/// Bytes of a staged commit that may be in flight. Other requests wait behind them in the applier.
const WINDOW_BYTES: usize = 2 << 20;
/// Intents that an entry reads at once.
pub(super) const HELD_AT_ONCE: usize = 256;
/// Locks that a partition also keeps in memory, which spares small commits a range scan.
const COPIED_LOCKS_MAX: usize = 1024;
/// Intents whose hashes a partition keeps in memory.
const INTENT_HASHES_MAX: usize = 16_384;

/// How coordinators split a write set, from feature level 8.
#[must_use]
pub fn staging() -> Staging<Write> {
    Staging {
        chunk_bytes: bound!(TRANSACTION_CHUNK_BYTES, 250),
        window_bytes: bound!(WINDOW_BYTES, 300),
        size: Write::size,
    }
}

impl Write {
    /// What [`Write::size`] counts beside the blocks.
    pub const OVERHEAD_BYTES: usize = 128;

    /// The approximate size in a log entry. Pages of intents are measured by it, so it is part of the log format.
    #[must_use]
    pub fn size(&self) -> usize {
        self.block.len() + self.then.as_ref().map_or(0, Vec::len) + Self::OVERHEAD_BYTES
    }

    /// Whether the write deletes a node.
    #[must_use]
    pub fn deletes_node(&self) -> bool {
        !self.place.is_of_edge() && super::mvcc::ends_life(self.then.as_ref().unwrap_or(&self.block))
    }
}

/// A row of [`INTENT`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Intent {
    pub(super) holder: Holder,
    /// The log index of the entry that wrote the intent.
    pub(super) since: u64,
    #[serde(with = "serde_bytes")]
    pub(super) block: Vec<u8>,
    #[serde(with = "serde_bytes")]
    pub(super) then: Option<Vec<u8>>,
    /// From feature level 10 it follows the other fields.
    #[serde(skip)]
    stamp: Option<Stamp>,
}

impl Intent {
    pub(super) fn parse(row: &[u8]) -> Result<Self, StoreError> {
        let (intent, rest) = postcard::take_from_bytes(row).map_err(|_| StoreError::Damaged("an intent"))?;
        Ok(Self { stamp: Stamp::split(rest).map(|(stamp, _)| stamp), ..intent })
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

/// Encodes a result for the node that proposed the entry.
#[must_use]
pub fn answer_bytes(answer: &Answer) -> Bytes {
    let (code, outcome) = match answer {
        Ok(outcome) => (0, Some(outcome)),
        Err(error) => (error.code(), None),
    };
    postcard::to_allocvec(&(code, outcome)).expect("plain data always encodes").into()
}

/// Decodes a result. `None` if it is malformed.
#[must_use]
pub fn parse_answer(bytes: &[u8]) -> Option<Answer> {
    let (code, outcome): (u8, Option<Outcome>) = postcard::from_bytes(bytes).ok()?;
    match outcome {
        Some(outcome) => Some(Ok(outcome)),
        // Only the errors of single operations name an entity.
        None => Some(Err(GraphError::from_code(code, None)?)),
    }
}

/// The bytes of the entry that raises the clock. It has no session: it may be applied any number of times.
#[must_use]
pub fn advance_bytes(to: Timestamp) -> Bytes {
    entry_bytes("", RequestId(0), RequestId(0), &Entry::Advance(to))
}

/// An entry that first raises the clock, from feature level 9.
#[must_use]
pub fn with_advance(to: Timestamp, entry: &[u8]) -> Bytes {
    command::prefixed(KIND_ADVANCE, &to, entry)
}

/// An entry as it was proposed.
#[must_use]
pub fn without_advance(entry: &[u8]) -> &[u8] {
    command::split_prefix::<Timestamp>(KIND_ADVANCE, entry).map_or(entry, |(_, entry)| entry)
}

/// The bytes of an entry under its session.
///
/// # Panics
/// If the client's id is longer than any program allows.
#[must_use]
pub fn entry_bytes(client_id: &str, request_id: RequestId, acked_below: RequestId, entry: &Entry) -> Bytes {
    let out = command::session_bytes(KIND_TRANSACTION, client_id, request_id, acked_below, 0);
    postcard::to_extend(entry, out).expect("plain data always encodes").into()
}

/// Decodes a log entry and its session, which only an `Advance` lacks. `None` if the entry must not be applied.
pub(super) fn decode(
    group: GroupId,
    level: FeatureLevel,
    payload: &[u8],
) -> Option<(Option<Request<'_>>, Entry)> {
    let (client_id, request_id, acked_below, body) = command::split_session(KIND_TRANSACTION, payload)?;
    let entry: Entry = exactly(body)?;
    if client_id.is_empty() {
        return matches!(entry, Entry::Advance(_)).then_some((None, entry));
    }
    let (writes, reads) = match &entry {
        Entry::Stage { .. } | Entry::Renew { .. } if level < FeatureLevel::STAGED_COMMITS => return None,
        Entry::OnePhase { .. } if level < FeatureLevel::CHANGE_ROWS => return None,
        Entry::OnePhaseAt { .. } if level < FeatureLevel::COMMIT_IDS => return None,
        Entry::Transact { reads, .. } => (entry.writes(), &reads[..]),
        _ => (entry.writes(), &[][..]),
    };
    // All writes are validated against the state before the entry, so a second write of one entity would corrupt its history.
    let mut written = BTreeSet::new();
    let is_sound = (writes.is_sorted_by(|one, next| one.place < next.place)
        || writes.iter().all(|write| written.insert(&write.place)))
        && reads.iter().all(|read| read.place.is_sound(group))
        && writes.iter().all(|write| write.place.is_sound(group) && is_of(write));
    is_sound.then(|| (Some(Request::new(client_id, request_id, acked_below, fingerprint(body))), entry))
}

/// Tells a retry of an entry from another one under the same request id.
pub(super) fn fingerprint(body: &[u8]) -> Fingerprint {
    *blake3::hash(body).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Whether a write's blocks can belong to the entity of its row.
fn is_of(Write { place, block, then }: &Write) -> bool {
    let cid = LazyCell::new(|| Cid::of(block));
    let (decoded, is_first) = match decode_storable(block) {
        Ok(Block::Node(_)) => (*place == RowKey::node(*cid), true),
        Ok(Block::Edge(edge)) => (*place == RowKey::edge(edge.source, &edge.label, *cid), true),
        Ok(Block::Version(version)) => (is_version_of(place, &version), false),
        Err(_) => (false, false),
    };
    let follows = |then: &Vec<u8>| match decode_storable(then) {
        Ok(Block::Version(version)) => {
            is_first
                && (version.previous, version.generation, version.deleted) == (*cid, Generation::FIRST, false)
                && is_version_of(place, &version)
        }
        _ => false,
    };
    let is_small = |block: &Vec<u8>| block.len() <= ENTITY_BYTES_MAX;
    decoded && is_small(block) && then.as_ref().is_none_or(|then| is_small(then) && follows(then))
}

fn is_version_of(place: &RowKey, version: &VersionBlock) -> bool {
    (!version.deleted || version.properties.is_empty()) && place.identity() == Some(version.identity)
}

pub(super) fn exactly<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Option<T> {
    let value = postcard::from_bytes(bytes).ok()?;
    // Only the canonical encoding is accepted.
    (postcard::to_slice(&value, &mut vec![0; bytes.len()]).ok()? == bytes).then_some(value)
}

/// Encodes an outcome as the session stores it.
pub(super) fn encode_outcome(outcome: &Outcome, out: &mut Vec<u8>) {
    out.push(OF_TRANSACTION);
    out.extend(postcard::to_allocvec(outcome).expect("plain data always encodes"));
}

/// The tag of a transaction's outcome. No other stored outcome begins with it.
const OF_TRANSACTION: u8 = 0x20;

pub(super) fn parse_outcome(bytes: &[u8]) -> Option<Outcome> {
    exactly(bytes.strip_prefix(&[OF_TRANSACTION])?)
}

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

pub(super) fn parse_clock(row: &[u8]) -> Result<Timestamp, StoreError> {
    let number = row.try_into().map(u64::from_le_bytes);
    number.map(Timestamp).map_err(|_| StoreError::Damaged("a partition's clock"))
}

/// How many intents a partition has.
pub(super) fn count_locked(view: &dyn ReadView, group: GroupId) -> Result<u64, StoreError> {
    let mut locked = 0;
    view.scan(&KeyRange::prefix(&rows::key(group, INTENT, &[])), Order::Ascending, &mut |_, _| {
        locked += 1;
        std::ops::ControlFlow::Continue(())
    })?;
    Ok(locked)
}

/// The record of a transaction whose primary is this partition.
pub(super) fn record_of(
    view: &dyn ReadView,
    group: GroupId,
    attempt: Attempt,
) -> Result<Option<Record>, StoreError> {
    let row = view.get(&rows::key(group, RECORD, &[&attempt_part(attempt)]))?;
    row.map(|row| damaged(exactly(&row))).transpose()
}

/// What transactions have left in a partition, for cleanup: their records, and the holders of intents.
pub type Left = (Vec<(Attempt, Record)>, BTreeSet<Holder>);

/// Finds the transaction records and lock holders of a partition.
///
/// # Errors
/// If the store fails or a row is damaged.
pub fn left_of(view: &dyn ReadView, group: GroupId) -> Result<Left, StoreError> {
    left_from(view, group, None)
}

/// [`left_of`], with the [`FirstLocks`] if they are known.
pub(super) fn left_from(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Left, StoreError> {
    let (mut records, mut failure) = (Vec::new(), None);
    view.scan(&KeyRange::prefix(&rows::key(group, RECORD, &[])), Order::Ascending, &mut |key, row| {
        match (parse_attempt(key), exactly(row)) {
            (Some(attempt), Some(record)) => records.push((attempt, record)),
            _ => failure = Some(StoreError::Damaged("a row of a transaction")),
        }
        std::ops::ControlFlow::Continue(())
    })?;
    failure.map_or(Ok((records, all_holders(view, group, first)?)), Err)
}

/// For each transaction that may have intents, a [`HELD`] key that none of its keys is below. Seeks from there skip the tombstones
/// that a large commit leaves.
pub(super) type FirstLocks = Vec<Vec<u8>>;

/// The transactions that have intents in a partition. Costs one seek for each, however many rows it has locked.
pub(super) fn all_holders(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<BTreeSet<Holder>, StoreError> {
    Ok(first_intents(view, group, first)?.into_iter().map(|intent| intent.holder).collect())
}

/// One intent of each of those transactions.
pub(super) fn first_intents(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Vec<Intent>, StoreError> {
    let intent = |(key, _): &Row| {
        let (.., intent) = damaged(split_held_key(group, key))?;
        Intent::parse(&damaged(view.get(&intent)?)?)
    };
    first_locks(view, group, first)?.iter().map(intent).collect()
}

/// The first [`HELD`] row of each of those transactions.
pub(super) fn first_locks(
    view: &dyn ReadView,
    group: GroupId,
    first: Option<&FirstLocks>,
) -> Result<Vec<Row>, StoreError> {
    let of_attempt = |start: &Vec<u8>| {
        let (prefix, ..) = damaged(split_held_key(group, start))?;
        Ok(KeyRange { start: start.clone(), ..KeyRange::prefix(prefix) })
    };
    let ranges = match first {
        Some(first) => first.iter().map(of_attempt).collect::<Result<_, StoreError>>()?,
        None => vec![KeyRange::prefix(&rows::key(group, HELD, &[]))],
    };
    let mut locks = Vec::new();
    for mut range in ranges {
        while !range.is_empty() {
            let mut found = None;
            view.scan(&range, Order::Ascending, &mut |key, row| {
                found = Some((key.to_vec(), Bytes::copy_from_slice(row)));
                std::ops::ControlFlow::Break(())
            })?;
            let Some(found) = found else { break };
            let (prefix, ..) = damaged(split_held_key(group, &found.0))?;
            range.start = damaged(KeyRange::prefix(prefix).end)?;
            locks.push(found);
        }
    }
    Ok(locks)
}

/// What a read without a timestamp depends on. Other intents hide nothing from it.
#[derive(Clone, Copy, Debug)]
pub enum ReadScope<'a> {
    /// The whole partition.
    Everything,
    /// One node or edge.
    Entity(Cid),
    /// Whether these nodes are live, and in which generation.
    Lives(&'a [Cid]),
}

/// The transactions whose intents may hide a commit from a reader. `None`: no row is locked at all.
pub(super) fn holders_of(
    view: &dyn ReadView,
    group: GroupId,
    concern: ReadScope<'_>,
    first: Option<&FirstLocks>,
) -> Result<Option<BTreeSet<Holder>>, StoreError> {
    let Some(mut holders) = lock_holders(view, group, concern, first)? else { return Ok(None) };
    // The primary knows the decision itself. Its intents outlast the commit only if they fill several pages.
    for holder in Vec::from_iter(holders.iter().copied().filter(|holder| holder.primary == group)) {
        if !matches!(record_of(view, group, holder.attempt)?, Some(Record::Committed { .. })) || mutant!(M293)
        {
            holders.remove(&holder);
        }
    }
    Ok(Some(holders))
}

fn lock_holders(
    view: &dyn ReadView,
    group: GroupId,
    concern: ReadScope<'_>,
    first: Option<&FirstLocks>,
) -> Result<Option<BTreeSet<Holder>>, StoreError> {
    let all = all_holders(view, group, first)?;
    if all.is_empty() {
        return Ok(None);
    }
    let intent_at = |place: &RowKey| {
        view.get(&rows::key(group, INTENT, &[&place.0]))?.map(|row| Intent::parse(&row)).transpose()
    };
    let mut holders = BTreeSet::new();
    let lives = match concern {
        ReadScope::Everything => return Ok(Some(all)),
        ReadScope::Lives(nodes) => nodes.to_vec(),
        ReadScope::Entity(cid) => {
            let edge = view.get(&rows::edge_key(group, cid))?;
            let edge = edge.map(|row| rows::out_key_of(group, cid, &row)).transpose()?;
            let intent =
                intent_at(&edge.as_ref().map_or_else(|| RowKey::node(cid), |key| RowKey::of_row(key)))?;
            if intent.is_none() && edge.is_none() && view.get(&rows::node_key(group, cid))?.is_none() {
                holders.extend(creator_of_edge(view, group, cid)?);
            }
            holders.extend(intent.map(|intent| intent.holder));
            // Deleting its source also deletes an edge.
            Vec::from_iter(edge.as_deref().map(rows::parse_edge_key).transpose()?.map(|(source, ..)| source))
        }
    };
    for node in lives {
        holders.extend(
            intent_at(&RowKey::node(node))?.filter(Intent::may_change_life).map(|intent| intent.holder),
        );
    }
    Ok(Some(holders))
}

/// The transaction that is creating an edge. The edge's row is not known yet, so all edge intents are searched.
fn creator_of_edge(view: &dyn ReadView, group: GroupId, edge: Cid) -> Result<Option<Holder>, StoreError> {
    let mut found = None;
    view.scan(&KeyRange::prefix(&rows::key(group, INTENT, &[&[OUT]])), Order::Ascending, &mut |key, row| {
        found = key.ends_with(edge.digest()).then(|| Intent::parse(row).map(|intent| intent.holder));
        if found.is_some() { std::ops::ControlFlow::Break(()) } else { std::ops::ControlFlow::Continue(()) }
    })?;
    found.transpose()
}

/// The part of a [`HELD`] key up to the entity's row, the attempt in it, and the key of the intent.
pub(super) fn split_held_key(group: GroupId, key: &[u8]) -> Option<(&[u8], Attempt, Vec<u8>)> {
    let (prefix, place) = key.split_at_checked(KEY_PREFIX + 24)?;
    Some((prefix, parse_attempt(prefix)?, rows::key(group, INTENT, &[place])))
}

fn parse_attempt(key: &[u8]) -> Option<Attempt> {
    let part = key.last_chunk::<24>()?;
    let number = |at: usize| Some(u64::from_be_bytes(part[at..][..8].try_into().ok()?));
    Some(Attempt { age: Timestamp(number(0)?), coordinator: number(8)?, number: number(16)? })
}

/// The first log index whose versions are invisible at this timestamp, unless they have a timestamp of their own.
pub(super) fn first_unseen(
    view: &dyn ReadView,
    group: GroupId,
    number: Timestamp,
) -> Result<Index, StoreError> {
    if number == Timestamp::ZERO {
        return Ok(Index::ZERO);
    }
    let (mut first, mut failure) = (Index(u64::MAX), None);
    view.scan(&KeyRange::prefix(&rows::key(group, CLOCK, &[])), Order::Descending, &mut |key, row| {
        let index = key.last_chunk().map(|index| Index(u64::from_be_bytes(*index)));
        match (parse_clock(row), index) {
            (Ok(clock), _) if clock < number || mutant!(M260) && clock == number => {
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
pub(super) fn attempt_part(attempt: Attempt) -> [u8; 24] {
    let mut part = [0; 24];
    for (at, number) in [attempt.age.0, attempt.coordinator, attempt.number].into_iter().enumerate() {
        part[at * 8..][..8].copy_from_slice(&number.to_be_bytes());
    }
    part
}

fn damaged<T>(parsed: Option<T>) -> Result<T, StoreError> {
    parsed.ok_or(StoreError::Damaged("a row of a transaction"))
}

impl Applying<'_> {
    /// The holder of the lock on a row.
    pub(super) fn holder_of(&mut self, row: &[u8]) -> Result<Option<Holder>, StoreError> {
        if *self.locked == 0 {
            return Ok(None);
        }
        let intent = rows::key(self.group, INTENT, &[&row[KEY_PREFIX - 1..]]);
        let found = self.intent_row(&intent)?;
        found.map(|row| Intent::parse(&row).map(|intent| intent.holder)).transpose()
    }

    fn intent_row(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let is_absent = (self.intents.len() as u64 == *self.locked || mutant!(M419))
            && !self.intents.contains(&xxh3_64(key));
        if is_absent { Ok(None) } else { self.overlay.get(key) }
    }

    /// Up to `limit` rows of [`HELD`].
    pub(super) fn held(&mut self, range: &KeyRange, limit: usize) -> Result<Vec<Row>, StoreError> {
        if self.held.len() as u64 != *self.locked {
            return self.overlay.scan(range, limit);
        }
        let rows =
            self.held.range(range.start.clone()..).take_while(|(key, _)| range.end.as_ref() > Some(key));
        Ok(rows.take(limit).map(|(key, row)| (key.clone(), row.clone())).collect())
    }

    /// Reads the rows that a large entry is about to lock.
    pub(super) fn preload(&mut self, entry: &Entry) -> Result<(), StoreError> {
        match entry {
            Entry::Lock { writes, .. } | Entry::Stage { writes, .. }
                if writes.len() >= bound!(HELD_AT_ONCE) =>
            {
                self.overlay.preload(&Vec::from_iter(writes.iter().map(|write| write.place.row(self.group))))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn current(&mut self, place: &RowKey) -> Result<Option<Stored>, StoreError> {
        let identity = damaged(place.identity())?;
        Stored::edge_at(identity, place.row(self.group), |key| self.overlay.get(key))
    }

    fn write_version(&mut self, write: Write, at: Timestamp, stamp: Option<Stamp>) -> Result<(), StoreError> {
        let when = When { stamp, ..self.when(at) };
        // An entity has one version per log index, so a first version that is followed at once takes the index before.
        let first = match write.then {
            Some(_) => When { index: Index(self.index.0 - 1), number: Some(at), stamp },
            None => when,
        };
        let (group, block) = (self.group, Bytes::from(write.block));
        let version = Cid::of(&block);
        match (Block::outline(&block), self.current(&write.place)?) {
            (Ok(Block::Version(next)), Some(mut current)) => {
                if next.deleted {
                    self.living.remove(next.identity);
                }
                self.log_change(current.identity, current.head.kind(), when, Some(current.head.index));
                let next = Next {
                    version,
                    generation: next.generation,
                    deleted: next.deleted,
                    when,
                    activation: self.activation,
                };
                current.append(group, next, block, &mut self.overlay, &mut self.sums)
            }
            (Ok(Block::Node(_)), None) => {
                self.log_change(version, Kind::Node, first, None);
                let node =
                    Stored::begin_node(group, version, block, first, &mut self.overlay, &mut self.sums);
                self.follow(node, write.then, when)
            }
            (Ok(Block::Edge(edge)), None) => {
                self.log_change(version, Kind::Edge, first, None);
                let edge = Stored::begin_edge(
                    group,
                    (version, block),
                    &edge,
                    first,
                    self.activation,
                    &mut self.overlay,
                    &mut self.sums,
                );
                self.follow(edge, write.then, when)
            }
            _ => Err(StoreError::Damaged("a row that changed while it was locked")),
        }
    }

    /// Writes the second version of an entity that one transaction has both created and changed.
    fn follow(&mut self, mut entity: Stored, then: Option<Vec<u8>>, when: When) -> Result<(), StoreError> {
        let Some(then) = then else { return Ok(()) };
        let (block, generation) = (Bytes::from(then), Generation::FIRST);
        let next =
            Next { version: Cid::of(&block), generation, deleted: false, when, activation: self.activation };
        self.log_change(entity.identity, entity.head.kind(), when, Some(entity.head.index));
        entity.append(self.group, next, block, &mut self.overlay, &mut self.sums)
    }

    /// Removes a row, and returns its value if it existed.
    fn take(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let row = self.overlay.get(key)?;
        if let Some(row) = &row {
            self.overlay.remove(key, Before::Value(row.clone()));
        }
        Ok(row)
    }
}

impl txn::Rows for Applying<'_> {
    type Write = Write;
    type Read = Seen;
    type Error = StoreError;

    fn clock(&mut self) -> Result<Timestamp, StoreError> {
        Ok(self.clock)
    }

    fn set_clock(&mut self, to: Timestamp) -> Result<(), StoreError> {
        self.clock = to;
        // Later versions have their own timestamps, so one row is enough.
        let index = self.activation.map_or(self.index, |activation| activation.index);
        let key = rows::key(self.group, CLOCK, &[&index.0.to_be_bytes()]);
        self.overlay.replace(&key, &to.0.to_le_bytes())
    }

    fn has_strides(&self) -> bool {
        self.has_commit_ids()
    }

    fn holder(&mut self, write: &Write) -> Result<Option<Holder>, StoreError> {
        self.holder_of(&write.place.row(self.group))
    }

    fn fits(&mut self, write: &Write) -> Result<bool, StoreError> {
        let current = self.current(&write.place)?;
        Ok(match (Block::outline(&write.block), current) {
            (Ok(Block::Version(next)), Some(current)) => {
                let head = &current.head;
                let begins_anew = head.deleted && !next.deleted;
                let generation = if begins_anew { head.generation.next() } else { head.generation };
                next.previous == current.version()
                    && next.generation == generation
                    && !(head.deleted && next.deleted)
            }
            (Ok(Block::Node(_) | Block::Edge(_)), None) => true,
            _ => false,
        })
    }

    fn is_as_read(&mut self, read: &Seen) -> Result<bool, StoreError> {
        let version = self.current(&read.place)?.map(|current| *current.version().digest());
        Ok(version == read.version
            && (mutant!(M259) || self.holder_of(&read.place.row(self.group))?.is_none()))
    }

    fn validate(&mut self, since: Timestamp, reads: &ReadKeys) -> Result<Validity, StoreError> {
        self.validate_one_phase(since, reads)
    }

    fn write(&mut self, write: Write, at: Timestamp) -> Result<(), StoreError> {
        let stamp = self.write_stamp(&write.block, false);
        self.write_version(write, at, stamp)
    }

    fn lock(&mut self, write: Write, holder: Holder) -> Result<(), StoreError> {
        let Write { place, block, then } = write;
        let held = rows::key(self.group, HELD, &[&attempt_part(holder.attempt), &place.0]);
        let clock = self.clock.0.to_le_bytes();
        let clock: &[u8] = if self.activation.is_some() { &clock } else { &[] };
        if !mutant!(M294) {
            self.resolved.remove(&holder.attempt);
        }
        let stamp = self.write_stamp(&block, true);
        let intent = Intent { holder, since: self.index.0, block, then, stamp };
        let room = Vec::with_capacity(intent.block.len() + Write::OVERHEAD_BYTES);
        let mut intent = postcard::to_extend(&intent, room).expect("plain data always encodes");
        stamp.inspect(|stamp| stamp.put(&mut intent));
        let key = rows::key(self.group, INTENT, &[&place.0]);
        if self.held.len() < bound!(COPIED_LOCKS_MAX, 2) || self.held.contains_key(&held) {
            self.held.insert(held.clone(), Bytes::copy_from_slice(clock));
        }
        if self.intent_row(&key)?.is_some() {
            self.overlay.replace(&held, clock)?;
            return self.overlay.replace(&key, &intent);
        }
        *self.locked += 1;
        if self.intents.len() < bound!(INTENT_HASHES_MAX, 3) {
            self.intents.insert(xxh3_64(&key));
        }
        self.overlay.put(&held, &[clock], Before::Absent);
        self.overlay.put(&key, &[&intent], Before::Absent);
        Ok(())
    }

    fn unlock(&mut self, attempt: Attempt, decision: Decision) -> Result<bool, StoreError> {
        let prefix = rows::key(self.group, HELD, &[&attempt_part(attempt)]);
        let page_bytes =
            if self.level >= FeatureLevel::STAGED_COMMITS { staging().chunk_bytes } else { usize::MAX };
        let (mut range, mut bytes) = (KeyRange::prefix(&prefix), 0);
        if let Some(start) = self.resolved.remove(&attempt) {
            range.start = start;
        }
        while *self.locked > 0 {
            let held = self.held(&range, bound!(HELD_AT_ONCE))?;
            if *self.locked > bound!(COPIED_LOCKS_MAX, 2) as u64 && held.len() == bound!(HELD_AT_ONCE) {
                let (group, places) = (self.group, || held.iter().map(|(key, _)| &key[prefix.len()..]));
                self.overlay
                    .preload(&Vec::from_iter(places().map(|place| rows::key(group, INTENT, &[place]))))?;
                if decision.is_some() {
                    self.overlay
                        .preload(&Vec::from_iter(places().map(|place| RowKey(place.to_vec()).row(group))))?;
                }
            }
            for (key, row) in &held {
                let place = RowKey(key[prefix.len()..].to_vec());
                let intent_key = rows::key(self.group, INTENT, &[&place.0]);
                let Intent { block, then, stamp, .. } =
                    Intent::parse(&damaged(self.overlay.get(&intent_key)?)?)?;
                let write = Write { place, block, then };
                if bytes > 0 && bytes + write.size() > page_bytes {
                    self.resolved.insert(attempt, key.clone());
                    return Ok(false);
                }
                bytes += write.size();
                self.overlay.remove(key, Before::Value(row.clone()));
                self.held.remove(key);
                self.take(&intent_key)?;
                self.intents.remove(&xxh3_64(&intent_key));
                *self.locked -= 1;
                if let Some(at) = decision {
                    self.write_version(write, at, stamp)?;
                }
            }
            match held.last().filter(|_| held.len() == bound!(HELD_AT_ONCE)) {
                Some((last, _)) => range = range.after(last),
                None => break,
            }
        }
        Ok(true)
    }

    fn record(&mut self, attempt: Attempt) -> Result<Option<Record>, StoreError> {
        let row = self.overlay.get(&rows::key(self.group, RECORD, &[&attempt_part(attempt)]))?;
        row.map(|row| damaged(exactly(&row))).transpose()
    }

    fn set_record(&mut self, attempt: Attempt, record: Option<Record>) -> Result<(), StoreError> {
        let key = rows::key(self.group, RECORD, &[&attempt_part(attempt)]);
        match record {
            Some(record) => {
                let row = postcard::to_allocvec(&record).expect("plain data always encodes");
                self.overlay.replace(&key, &row)
            }
            None => self.take(&key).map(drop),
        }
    }
}

/// The name in release 4e3137c6.
pub use self::RowKey as Place;

/// The name in release 4e3137c6.
pub use self::ReadScope as Concern;
