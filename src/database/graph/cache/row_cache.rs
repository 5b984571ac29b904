//! The row cache: whole tables of one partition in memory, which spare statements the seeks in sorted files.
//!
//! A table is loaded from one view and then follows every batch, so it is never invalidated. It is ahead of the store while a batch is
//! in progress, and must not be read then.

use std::ops::ControlFlow;

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::{
    graph_store::{Change, KeyRange, Order, ReadView, StoreError, Visitor},
    shared_map::{
        SharedMap,
        row::{Row, Value},
    },
};

use crate::state::rows::{self, IN, KEY_PREFIX, LABELLED, NODE, OUT};

/// Rows that are copied at a time.
const CHUNK_ROWS: usize = 1024;
/// Changes during a load beyond which it is abandoned.
const BACKLOG_MAX: usize = 16_384;

/// A table that can be cached, in descending order of use per byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CachedTable {
    /// Nodes by identity.
    Nodes,
    /// The label index.
    Labels,
    /// Edges by target.
    Incoming,
    /// Edges by source, with their properties.
    Outgoing,
}

impl CachedTable {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Nodes, Self::Labels, Self::Incoming, Self::Outgoing];

    const fn id(self) -> u8 {
        [NODE, LABELLED, IN, OUT][self as usize]
    }

    fn of(key: &[u8]) -> Option<Self> {
        let id = rows::table_of(key)?;
        Self::ALL.into_iter().find(|table| table.id() == id)
    }
}

/// How a load has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheLoad {
    /// The table is cached, in so many bytes.
    Done(usize),
    /// It exceeds the limit.
    TooLarge,
    /// Writes were in the way. A later attempt may succeed.
    Busy,
}

/// The rows of one table, without their key prefix.
#[derive(Clone, Debug, Default)]
pub(super) struct TableCopy {
    rows: SharedMap,
    bytes: usize,
}

type OwnedRow = (Vec<u8>, Option<Bytes>);

fn row((key, value): &OwnedRow) -> Row<'_> {
    Row { key, value: value.as_ref().map(Value::of), fresh: true }
}

impl TableCopy {
    /// `None`: the table exceeds the limit.
    pub(super) fn read(
        view: &dyn ReadView,
        group: GroupId,
        table: CachedTable,
        bytes_max: usize,
    ) -> Result<Option<Self>, StoreError> {
        let (mut copy, mut chunk) = (Self::default(), Vec::new());
        let append = |copy: &mut Self, chunk: &mut Vec<OwnedRow>| {
            copy.rows.append(&Vec::from_iter(chunk.iter().map(row)));
            chunk.clear();
        };
        let range = KeyRange::prefix(&rows::key(group, table.id(), &[]));
        view.scan(&range, Order::Ascending, &mut |key, value| {
            let owned = (key[KEY_PREFIX..].to_vec(), Some(Bytes::copy_from_slice(value)));
            copy.bytes += row(&owned).cost();
            chunk.push(owned);
            if chunk.len() == bound!(CHUNK_ROWS) {
                append(&mut copy, &mut chunk);
            }
            if copy.bytes <= bytes_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        append(&mut copy, &mut chunk);
        Ok((copy.bytes <= bytes_max).then_some(copy))
    }

    fn change(&mut self, change: &OwnedRow) {
        self.bytes = self.bytes.saturating_add_signed(self.rows.change(row(change)));
    }
}

/// A partition's cached tables.
#[derive(Debug, Default)]
pub(super) struct RowCache {
    tables: [Option<TableCopy>; 4],
    /// The table that is being loaded, and its changes since the loader took its view.
    backlog: Option<(CachedTable, Vec<OwnedRow>)>,
}

impl RowCache {
    pub(super) fn bytes(&self, table: CachedTable) -> Option<usize> {
        self.tables[table as usize].as_ref().map(|copy| copy.bytes)
    }

    pub(super) fn evict(&mut self, table: CachedTable) -> Option<TableCopy> {
        self.tables[table as usize].take()
    }

    /// No batch may be in progress.
    pub(super) fn begin_load(&mut self, table: CachedTable) {
        self.backlog = Some((table, Vec::new()));
    }

    pub(super) fn end_load(&mut self, copy: Option<TableCopy>) -> CacheLoad {
        match (self.backlog.take(), copy) {
            (_, None) => CacheLoad::TooLarge,
            (None, Some(_)) => CacheLoad::Busy,
            (Some((table, changes)), Some(mut copy)) => {
                changes.iter().for_each(|change| copy.change(change));
                CacheLoad::Done(self.tables[table as usize].insert(copy).bytes)
            }
        }
    }

    /// A row is about to be written or removed.
    pub(super) fn note(&mut self, change: Change<'_>) {
        let Some(table) = CachedTable::of(change.key) else { return };
        let owned = || (change.key[KEY_PREFIX..].to_vec(), change.to_value());
        if let Some(copy) = &mut self.tables[table as usize] {
            copy.change(&owned());
        } else if let Some((_, changes)) = self.backlog.as_mut().filter(|(loading, _)| *loading == table) {
            changes.push(owned());
            self.backlog.take_if(|(_, changes)| changes.len() > bound!(BACKLOG_MAX));
        }
    }

    /// Puts the cache before a view of the same state.
    pub(super) fn before<V>(&self, view: V) -> CachedView<V> {
        CachedView { tables: self.tables.clone(), view }
    }
}

/// A view of one group that reads its cached tables from memory.
pub(super) struct CachedView<V> {
    tables: [Option<TableCopy>; 4],
    view: V,
}

impl<V> CachedView<V> {
    pub(super) fn uncached(view: V) -> Self {
        Self { tables: Default::default(), view }
    }

    fn rows_of(&self, key: &[u8]) -> Option<&SharedMap> {
        self.tables[CachedTable::of(key)? as usize].as_ref().map(|copy| &copy.rows)
    }
}

impl<V: ReadView> ReadView for CachedView<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.rows_of(key) {
            Some(rows) => Ok(rows.get(&key[KEY_PREFIX..]).and_then(|row| row.value).map(Value::to_bytes)),
            None => self.view.get(key),
        }
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        let rows = self.rows_of(&range.start).filter(|_| order == Order::Ascending);
        let Some((rows, end)) = rows.zip(range.end.as_deref()) else {
            return self.view.scan(range, order, visit);
        };
        let (prefix, start) = range.start.split_at(KEY_PREFIX);
        let end = match end.strip_prefix(prefix) {
            Some(end) => Some(end),
            None if KeyRange::prefix(prefix).end == range.end => None,
            None => return self.view.scan(range, order, visit),
        };
        let mut key = prefix.to_vec();
        _ = rows.range(start, end).try_for_each(|row| {
            key.truncate(KEY_PREFIX);
            key.extend_from_slice(row.key);
            visit(&key, row.value.map_or(&[], Value::as_slice))
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kotoba_store::graph_store::{Batch, GraphStore as _, MemoryStore};

    use super::*;

    #[test]
    fn a_load_includes_the_batches_that_pass_meanwhile() {
        let (store, mut cache, group) = (MemoryStore::new(), RowCache::default(), GroupId(1));
        let key = |name: u8| rows::key(group, NODE, &[&[name]]);
        let (mut before, mut meanwhile) = (Batch::new(), Batch::new());
        before.put(key(1), vec![1]);
        before.put(key(2), vec![2; 600]);
        meanwhile.remove(key(1));
        meanwhile.put(key(3), vec![3]);
        store.commit(before).unwrap();
        assert!(TableCopy::read(&store, group, CachedTable::Nodes, 600).unwrap().is_none());
        cache.begin_load(CachedTable::Nodes);
        let copy = TableCopy::read(&store, group, CachedTable::Nodes, 1000).unwrap();
        meanwhile.changes().for_each(|change| cache.note(change));
        assert!(matches!(cache.end_load(copy), CacheLoad::Done(600..)));
        let view = cache.before(MemoryStore::new());
        assert_eq!(
            [1, 2, 3].map(|name| view.get(&key(name)).unwrap().map(|row| row.len())),
            [None, Some(600), Some(1)]
        );
    }
}
