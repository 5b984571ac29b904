//! Entities as a transaction sees them: the last version below its timestamp.

use std::{cell::OnceCell, ops::ControlFlow};

use bytes::Bytes;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::{KeyRange, Order, ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    Cid,
    read::{Detail, Entity, entity_of},
    state::{
        changes,
        rows::{self, When},
        shared_values,
        stored::Stored,
        transaction::first_invisible_index,
    },
};

/// History rows that one seek passes.
const PROBE_ROWS: usize = 8;

/// A partition's snapshot at a timestamp.
#[expect(missing_debug_implementations, reason = "a view has none")]
pub struct MvccReader<'v> {
    view: &'v dyn ReadView,
    group: GroupId,
    timestamp: Timestamp,
    /// Versions without a timestamp of their own are visible below this log index.
    invisible_from: Index,
    /// The approximate log index at which the partition passed the timestamp.
    passed_at: OnceCell<Option<Index>>,
}

impl<'v> MvccReader<'v> {
    /// The snapshot below a timestamp. The partition clock must have reached it, or nothing may be written below it any more.
    ///
    /// # Errors
    /// If the store fails or holds a damaged row.
    pub fn new(view: &'v dyn ReadView, group: GroupId, timestamp: Timestamp) -> Result<Self, StoreError> {
        Ok(Self {
            view,
            group,
            timestamp,
            invisible_from: first_invisible_index(view, group, timestamp)?,
            passed_at: OnceCell::new(),
        })
    }

    /// The snapshot below a timestamp that the partition clock has not reached.
    pub(crate) fn latest(view: &'v dyn ReadView, group: GroupId, timestamp: Timestamp) -> Self {
        Self { view, group, timestamp, invisible_from: Index(u64::MAX), passed_at: OnceCell::new() }
    }

    pub(crate) fn sees(&self, when: When) -> bool {
        when.timestamp.map_or(when.index < self.invisible_from, |own| own < self.timestamp)
    }

    /// The visible version of a row, if there is one.
    pub(crate) fn seen(&self, stored: Stored) -> Result<Option<Stored>, StoreError> {
        if self.sees(stored.head.when()) {
            return Ok(Some(stored));
        }
        let Some((index, row)) = self.last_visible(&stored)? else { return Ok(None) };
        let (when, block) = shared_values::read(&stored.key, index, &row, &mut |key| self.view.get(key))?;
        stored.rewound(when, block).map(Some)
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

    /// The history row of an entity's last visible version. Timestamps never fall within a history, so this is a search over log
    /// indexes: first among the latest versions, then around the index of the reader's timestamp, then by bisection.
    fn last_visible(&self, entity: &Stored) -> Result<Option<(Index, Bytes)>, StoreError> {
        let mut search = Search { low: 0, high: entity.head.index.0, found: None };
        if entity.head.version.is_some() {
            self.probe(entity, &mut search, entity.head.index.0, Order::Descending)?;
        }
        let mut is_first = true;
        while entity.head.version.is_some() && search.low < search.high {
            let guess = if std::mem::take(&mut is_first) { self.passed_at()? } else { None };
            let pivot = guess.map_or(search.low.midpoint(search.high), |index| index.0);
            self.probe(entity, &mut search, pivot, Order::Ascending)?;
            if search.low <= pivot {
                self.probe(entity, &mut search, pivot, Order::Descending)?;
            }
        }
        Ok(search.found)
    }

    /// Narrows a search by the rows from `pivot` on, or by those below it if none from there on is visible.
    fn probe(
        &self,
        entity: &Stored,
        search: &mut Search,
        pivot: u64,
        order: Order,
    ) -> Result<(), StoreError> {
        let pivot = pivot.clamp(search.low, search.high);
        let (start, end) = if order == Order::Ascending { (pivot, search.high) } else { (search.low, pivot) };
        let key = |index| rows::history_key(&entity.key, Index(index));
        let (mut rows, mut failure, mut is_cut_short) = (0, None, false);
        let mut visit = |key: &[u8], row: &[u8]| {
            let (_, when, _) = rows::split_version_prefix(rows::parse_history_key(key)?, row)?;
            let is_visible = self.sees(when);
            if is_visible {
                (search.low, search.found) =
                    (when.index.0 + 1, Some((when.index, Bytes::copy_from_slice(row))));
            } else {
                search.high = when.index.0;
            }
            let is_boundary = is_visible == (order == Order::Descending);
            rows += 1;
            is_cut_short = !is_boundary && rows == bound!(PROBE_ROWS);
            Ok(is_boundary || is_cut_short)
        };
        if start < end {
            self.view.scan(
                &KeyRange { start: key(start), end: Some(key(end)) },
                order,
                &mut |key, row| {
                    match visit(key, row) {
                        Ok(false) => return ControlFlow::Continue(()),
                        Ok(true) => {}
                        Err(error) => failure = Some(error),
                    }
                    ControlFlow::Break(())
                },
            )?;
        }
        if !is_cut_short {
            // No row from the pivot on is visible, except those that were just found.
            search.high = if order == Order::Ascending { search.low.max(pivot) } else { search.low };
        }
        failure.map_or(Ok(()), Err)
    }

    fn passed_at(&self) -> Result<Option<Index>, StoreError> {
        if let Some(index) = self.passed_at.get() {
            return Ok(*index);
        }
        let index = changes::first_index_from(self.view, self.group, self.timestamp)?;
        Ok(*self.passed_at.get_or_init(|| index))
    }
}

/// A search for the last visible version. A later one than `found` can only have a log index from `low` on and below `high`.
struct Search {
    low: u64,
    high: u64,
    found: Option<(Index, Bytes)>,
}
