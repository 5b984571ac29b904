//! Entities as a transaction sees them: the last version below its timestamp.

use std::ops::ControlFlow;

use crate::{
    graph::{
        Block, Cid,
        read::{Detail, Entity, entity_of},
        rows::{self, When},
        stored::Stored,
        transaction::first_unseen,
    },
    raft::{GroupId, Index},
    storage::graph_store::{KeyRange, Order, ReadView, StoreError},
    txn::Timestamp,
};

/// A partition's snapshot at a timestamp.
#[derive(Debug)]
pub struct MvccReader<'v, V> {
    view: &'v V,
    group: GroupId,
    number: Timestamp,
    /// Versions without a timestamp of their own are visible below this log index.
    unseen: Index,
}

impl<'v, V: ReadView> MvccReader<'v, V> {
    /// The snapshot below a timestamp. The partition clock must have reached it, or nothing may be written below it any more.
    ///
    /// # Errors
    /// If the store fails or holds a damaged row.
    pub fn new(view: &'v V, group: GroupId, number: Timestamp) -> Result<Self, StoreError> {
        Ok(Self { view, group, number, unseen: first_unseen(view, group, number)? })
    }

    /// The snapshot below a timestamp that the partition clock has not reached.
    pub(crate) fn latest(view: &'v V, group: GroupId, number: Timestamp) -> Self {
        Self { view, group, number, unseen: Index(u64::MAX) }
    }

    pub(crate) fn sees(&self, when: When) -> bool {
        when.number.map_or(when.index < self.unseen, |own| own < self.number)
    }

    /// The visible version of a row, if there is one.
    pub(crate) fn seen(&self, mut stored: Stored) -> Result<Option<Stored>, StoreError> {
        let is_there = self.sees(stored.head.when()) || self.go_back(&mut stored)?;
        Ok(is_there.then_some(stored))
    }

    /// The visible version of a node, deleted or not.
    pub(crate) fn node(&self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        let now = Stored::node(self.group, identity, |key| self.view.get(key))?;
        now.map_or(Ok(None), |now| self.seen(now))
    }

    /// The visible version of an edge, deleted or not. Its endpoints are not checked.
    pub(crate) fn edge(&self, identity: Cid) -> Result<Option<Stored>, StoreError> {
        let now = Stored::edge(self.group, identity, |key| self.view.get(key))?;
        now.map_or(Ok(None), |now| self.seen(now))
    }

    /// The visible version of an entity, if there is one. Intents are ignored.
    ///
    /// # Errors
    /// If the store fails or holds a damaged row.
    pub fn entity(&self, identity: Cid) -> Result<Option<Entity>, StoreError> {
        let Some(now) = Stored::any(self.view, self.group, identity)? else { return Ok(None) };
        let Some(stored) = self.seen(now)? else { return Ok(None) };
        let Stored { key, head, block, .. } = stored;
        let mut entity = entity_of(&key, head, &block)?;
        if let Detail::Edge(ends) = &entity.detail {
            let source = self.entity(ends.source)?.filter(|source| !source.deleted);
            entity.deleted |= source.is_none_or(|source| source.generation != ends.source_generation);
        }
        Ok(Some(entity))
    }

    /// Replaces the current version by the last visible one. Returns false if none is visible.
    fn go_back(&self, stored: &mut Stored) -> Result<bool, StoreError> {
        let prefix = rows::history_prefix(&stored.key);
        let (mut found, mut failure) = (None, None);
        self.view.scan(&KeyRange::prefix(&prefix), Order::Descending, &mut |key, row| {
            let index = key[prefix.len()..].try_into().map(u64::from_be_bytes);
            let parsed = index.map_err(|_| StoreError::Damaged("a version's key"));
            match parsed.and_then(|index| Ok((Index(index), rows::split_history_row(row)?))) {
                Ok((index, (number, block))) => {
                    let when = When { index, number };
                    if !self.sees(when) {
                        return ControlFlow::Continue(());
                    }
                    found = Some((when, bytes::Bytes::copy_from_slice(block)));
                }
                Err(error) => failure = Some(error),
            }
            ControlFlow::Break(())
        })?;
        if let Some(error) = failure {
            return Err(error);
        }
        let Some((when, block)) = found else { return Ok(false) };
        let head = &mut stored.head;
        (head.index, head.number) = (when.index, when.number);
        let first = (None, crate::graph::Generation::FIRST, false);
        (head.version, head.generation, head.deleted) = match Block::decode(&block) {
            Ok(Block::Version(version)) => (
                Some(Cid::of(&block)),
                version.generation,
                if mutant!(M264) { head.deleted } else { version.deleted },
            ),
            Ok(Block::Node(_) | Block::Edge(_)) => first,
            Err(_) => return Err(StoreError::Damaged("a block")),
        };
        stored.block = block;
        Ok(true)
    }
}
