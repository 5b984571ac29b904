//! Applies locks, commits and transaction records to a partition's rows.

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::{KeyRange, StoreError};
use kotoba_txn::{
    self as txn, Attempt, Decision, Holder, ReadKeys, Record, Timestamp, Validity,
    journal::{self, Effect, Event},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Block, Cid, Generation, Kind, NodeBlock, VersionBlock,
    apply::Applying,
    state::{
        commit::Stamp,
        cursor::Row,
        numeric_id,
        overlay::Before,
        rows::{self, CLOCK, Creation, FarEnd, HELD, INTENT, KEY_PREFIX, Origin, RECORD, When},
        stored::{Next, Stored},
        transaction::{
            Entry, HELD_AT_ONCE, Intent, RowKey, Seen, Write, attempt_part, damaged, exactly, staging,
        },
    },
};

/// Locks that a partition also keeps in memory, which spares small commits a range scan.
const COPIED_LOCKS_MAX: usize = 1024;
/// Intents whose hashes a partition keeps in memory.
const INTENT_HASHES_MAX: usize = 16_384;
/// The approximate number of rows that a write touches.
const ROWS_PER_LOCK: usize = 3;
const ROWS_PER_VERSION: usize = 10;

impl Applying<'_> {
    /// The holder of the lock on a row.
    pub(crate) fn holder_of(&mut self, row: &[u8]) -> Result<Option<Holder>, StoreError> {
        if *self.locked == 0 {
            return Ok(None);
        }
        let intent = rows::key(self.group, INTENT, &[&row[KEY_PREFIX - 1..]]);
        let found = self.intent_row(&intent)?;
        found.map(|row| Intent::parse(&row).map(|intent| intent.holder)).transpose()
    }

    fn intent_row(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let is_absent = (self.intents.len() as u64 == *self.locked || mutant!(IntentCacheAssumedComplete))
            && !self.intents.contains(&xxh3_64(key));
        if is_absent { Ok(None) } else { self.overlay.get(key) }
    }

    /// Up to `limit` rows of [`HELD`].
    pub(crate) fn held(&mut self, range: &KeyRange, limit: usize) -> Result<Vec<Row>, StoreError> {
        if self.held.len() as u64 != *self.locked {
            return self.overlay.scan(range, limit);
        }
        let rows =
            self.held.range(range.start.clone()..).take_while(|(key, _)| range.end.as_ref() > Some(key));
        Ok(rows.take(limit).map(|(key, row)| (key.clone(), row.clone())).collect())
    }

    /// Makes room for an entry's rows, and reads those that a large one is about to lock.
    pub(crate) fn preload(&mut self, entry: &Entry) -> Result<(), StoreError> {
        self.overlay
            .reserve(entry.writes().len() * if entry.is_commit() { ROWS_PER_VERSION } else { ROWS_PER_LOCK });
        match entry {
            Entry::Lock { writes, .. } | Entry::Stage { writes, .. }
                if writes.len() >= bound!(HELD_AT_ONCE) =>
            {
                self.overlay.preload(&Vec::from_iter(writes.iter().map(|write| write.place.row(self.group))))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn current(&mut self, place: &RowKey) -> Result<Option<Stored>, StoreError> {
        let identity = damaged(place.identity())?;
        Stored::edge_at(identity, place.row(self.group), |key| self.overlay.get(key))
    }

    /// Assigns an id if a single write creates the entity. Its key may have come from another database, so an id in that does not count.
    fn id_for(&mut self, write: &Write) -> Option<i64> {
        let is_new = || matches!(Block::outline(&write.block), Ok(Block::Node(_) | Block::Edge(_)));
        if self.author.is_batch && is_new() { self.assign_id() } else { None }
    }

    fn write_version(
        &mut self,
        write: Write,
        at: Timestamp,
        stamp: Option<Stamp>,
        id: Option<i64>,
    ) -> Result<(), StoreError> {
        let when = When { stamp, ..self.when(at) };
        if let Some(Ok(Block::Version(version))) = write.then.as_deref().map(Block::outline)
            && version.previous == VersionBlock::NO_PREVIOUS
        {
            return self.write_initial_version(write, &version, when);
        }
        // An entity has one version per log index, so a first version that is followed at once takes the index before.
        let first = match write.then {
            Some(_) => When { index: Index(self.index.0 - 1), timestamp: Some(at), stamp },
            None => when,
        };
        let (group, block) = (self.group, Bytes::from(write.block));
        let version = Cid::of(&block);
        match (Block::outline(&block), self.current(&write.place)?) {
            (Ok(Block::Version(next)), Some(mut current)) => {
                if next.deleted {
                    self.live_nodes.remove(next.identity);
                }
                self.log_change(current.identity, current.head.kind(), when, Some(current.head.index));
                let next = Next {
                    version,
                    generation: next.generation,
                    deleted: next.deleted,
                    when,
                    activation: self.activation,
                };
                current.append(group, next, block, &mut self.overlay, &mut self.digest)
            }
            (Ok(Block::Node(_)), None) => {
                self.log_change(version, Kind::Node, first, None);
                let node = Stored::begin_node(
                    group,
                    version,
                    block,
                    Creation { when: first, id },
                    &mut self.overlay,
                    &mut self.digest,
                );
                self.follow(node, write.then, when)
            }
            (Ok(Block::Edge(edge)), None) => {
                self.log_change(version, Kind::Edge, first, None);
                let edge = Stored::begin_edge(
                    group,
                    (version, block),
                    &edge,
                    Creation { when: first, id },
                    self.activation,
                    &mut self.overlay,
                    &mut self.digest,
                );
                self.follow(edge, write.then, when)
            }
            _ => Err(StoreError::Damaged("a row that changed while it was locked")),
        }
    }

    fn write_initial_version(
        &mut self,
        write: Write,
        version: &VersionBlock,
        when: When,
    ) -> Result<(), StoreError> {
        if self.current(&write.place)?.is_some() {
            return Err(StoreError::Damaged("a row that changed while it was locked"));
        }
        let Write { place, block, then } = write;
        let target = match Block::outline(&block) {
            Ok(Block::Edge(edge)) => Some(FarEnd::of(&edge)),
            _ => None,
        };
        let key = damaged(NodeBlock::key_of(&block).ok().flatten())?;
        let creation = Creation { when, id: numeric_id::in_key(key) };
        let place = (place.row(self.group), Origin { target, key: Some(key.to_owned()), created: None });
        let version = (version, damaged(then)?.into());
        let entity = Stored::begin_truncated(
            self.group,
            place,
            version,
            creation,
            &mut self.overlay,
            &mut self.digest,
        )?;
        self.log_change(entity.identity, entity.head.kind(), when, None);
        Ok(())
    }

    /// Below feature level 11: writes the second version of an entity that one transaction has both created and changed.
    fn follow(&mut self, mut entity: Stored, then: Option<Vec<u8>>, when: When) -> Result<(), StoreError> {
        let Some(then) = then else { return Ok(()) };
        let (block, generation) = (Bytes::from(then), Generation::FIRST);
        let next =
            Next { version: Cid::of(&block), generation, deleted: false, when, activation: self.activation };
        self.log_change(entity.identity, entity.head.kind(), when, Some(entity.head.index));
        entity.append(self.group, next, block, &mut self.overlay, &mut self.digest)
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
        if *self.locked == 0 { Ok(None) } else { self.holder_of(&write.place.row(self.group)) }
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

    fn is_read_unchanged(&mut self, read: &Seen) -> Result<bool, StoreError> {
        let version = self.current(&read.place)?.map(|current| *current.version().digest());
        Ok(version == read.version && self.holder_of(&read.place.row(self.group))?.is_none())
    }

    fn validate(&mut self, since: Timestamp, reads: &ReadKeys) -> Result<Validity, StoreError> {
        self.validate_one_phase(since, reads)
    }

    fn write(&mut self, write: Write, at: Timestamp) -> Result<(), StoreError> {
        let stamp = self.write_stamp(&write.block, false);
        let id = self.id_for(&write);
        self.write_version(write, at, stamp, id)
    }

    fn lock(&mut self, write: Write, holder: Holder) -> Result<(), StoreError> {
        let (size, id, Write { place, block, then }) = (write.size(), self.id_for(&write), write);
        journal::record(|| Event::Effect(holder.attempt, Effect::Lock(xxh3_64(&place.0))));
        let held = rows::key(self.group, HELD, &[&attempt_part(holder.attempt), &place.0]);
        let clock = self.clock.0.to_le_bytes();
        let clock: &[u8] = if self.activation.is_some() { &clock } else { &[] };
        if !mutant!(ResolveCursorSkipsLateChunk) {
            self.resolved.remove(&holder.attempt);
        }
        let stamp = self.write_stamp(&block, true);
        let intent = Intent { holder, since: self.index.0, block, then, stamp, id };
        let room = Vec::with_capacity(size);
        let mut intent = postcard::serialize_with_flavor(&intent, room).expect("plain data always encodes");
        stamp.inspect(|stamp| stamp.put(&mut intent));
        if let Some(id) = id {
            postcard::to_extend(&id, &mut intent).expect("plain data always encodes");
        }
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
            self.overlay.reserve(held.len() * (ROWS_PER_LOCK + ROWS_PER_VERSION));
            if *self.locked > bound!(COPIED_LOCKS_MAX, 2) as u64 && held.len() == bound!(HELD_AT_ONCE) {
                let (group, places) = (self.group, || held.iter().map(|(key, _)| &key[prefix.len()..]));
                self.overlay
                    .preload(&Vec::from_iter(places().map(|place| rows::key(group, INTENT, &[place]))))?;
                if decision.is_some() {
                    self.overlay
                        .preload(&Vec::from_iter(places().map(|place| RowKey(place.to_vec()).row(group))))?;
                }
            }
            let last = held.last().filter(|_| held.len() == bound!(HELD_AT_ONCE)).map(|(key, _)| key.clone());
            for (key, row) in held {
                let place = RowKey(key[prefix.len()..].to_vec());
                let intent_key = rows::key(self.group, INTENT, &[&place.0]);
                let intent = damaged(self.overlay.get(&intent_key)?)?;
                let Intent { block, then, stamp, id, .. } = Intent::parse(&intent)?;
                let write = Write { place, block, then };
                if bytes > 0 && bytes + write.size() > page_bytes {
                    self.resolved.insert(attempt, key);
                    return Ok(false);
                }
                bytes += write.size();
                self.overlay.remove(&key, Before::Value(row));
                self.held.remove(&key);
                self.overlay.remove(&intent_key, Before::Value(intent));
                self.intents.remove(&xxh3_64(&intent_key));
                *self.locked -= 1;
                journal::record(|| {
                    Event::Effect(attempt, Effect::Resolve(xxh3_64(&write.place.0), decision))
                });
                if let Some(at) = decision {
                    self.write_version(write, at, stamp, id)?;
                }
            }
            let Some(last) = last else { break };
            range = range.after(&last);
        }
        self.intents.shrink_to(HELD_AT_ONCE.max(2 * self.intents.len()));
        Ok(true)
    }

    fn record(&mut self, attempt: Attempt) -> Result<Option<Record>, StoreError> {
        let row = self.overlay.get(&rows::key(self.group, RECORD, &[&attempt_part(attempt)]))?;
        row.map(|row| damaged(exactly(&row))).transpose()
    }

    fn set_record(&mut self, attempt: Attempt, record: Option<Record>) -> Result<(), StoreError> {
        journal::record(|| Event::Effect(attempt, Effect::Record(record.clone())));
        let key = rows::key(self.group, RECORD, &[&attempt_part(attempt)]);
        match record {
            Some(record) => {
                let row = postcard::to_vec(&record).expect("plain data always encodes");
                self.overlay.replace(&key, &row)
            }
            None => self.take(&key).map(drop),
        }
    }
}
