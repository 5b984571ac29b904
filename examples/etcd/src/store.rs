//! A sorted map of rows: a redb table, under an overlay of recent changes in memory.
//!
//! The Raft log is the journal. After a crash the overlay is gone, and the engine replays the entries since the last flush.

use std::{cmp::Ordering, collections::BTreeMap, fmt, iter, ops::Bound, sync::Arc};

use bytes::Bytes;
use kotoba_db_cluster::service::*;
use prost::Message;
use redb::{
    Database, ReadOnlyTable, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition,
    WriteTransaction,
};

use crate::error::Result;

const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");
const ENGINE_ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("engine rows");
const DURABLE_INDEX: TableDefinition<(), u64> = TableDefinition::new("durable index");
/// The size of redb's cache, which also bounds the memory of a restore.
const CACHE_BYTES: usize = 32 << 20;

pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// The rows at one point in time.
#[derive(Clone)]
pub struct Rows {
    table: Arc<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    /// `None` hides a row of the table.
    overlay: BTreeMap<Vec<u8>, Option<Bytes>>,
}

impl Rows {
    fn read(database: &Database) -> Result<Self, ApplyError> {
        Ok(Self { table: Arc::new(database.begin_read()?.open_table(ROWS)?), overlay: BTreeMap::new() })
    }

    pub(crate) fn get<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>> {
        let message = match self.overlay.get(key) {
            Some(value) => value.clone().map(M::decode),
            None => self.table.get(key)?.map(|value| M::decode(value.value())),
        };
        Ok(message.transpose()?)
    }

    /// The rows from `start` up to but excluding `end`, in order.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: &[u8],
    ) -> Result<impl Iterator<Item = Result<(Vec<u8>, Bytes)>> + use<'_>> {
        let bounds = (Bound::Included(start), Bound::Excluded(end.max(start)));
        let mut stored = self.table.range(bounds)?.peekable();
        let mut recent = self.overlay.range::<[u8], _>(bounds).peekable();
        Ok(iter::from_fn(move || {
            loop {
                let order = match (stored.peek(), recent.peek()) {
                    (Some(Ok((stored, _))), Some((recent, _))) => stored.value().cmp(recent),
                    (Some(_), _) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                if order.is_le() {
                    match stored.next()? {
                        Err(error) => return Some(Err(error.into())),
                        Ok((key, value)) if order.is_lt() => {
                            return Some(Ok((key.value().into(), Bytes::copy_from_slice(value.value()))));
                        }
                        Ok(_replaced) => {}
                    }
                }
                if let (key, Some(value)) = recent.next()? {
                    return Some(Ok((key.clone(), value.clone())));
                }
            }
        }))
    }

    /// Each key starts with an ASCII letter, which names its kind.
    fn all(&self) -> Result<impl Iterator<Item = Result<(Vec<u8>, Bytes)>>> {
        self.scan(&[], &[u8::MAX])
    }
}

impl Snapshot for Rows {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        for row in self.all().map_err(|error| format!("{error:?}"))? {
            let (key, value) = row.map_err(|error| format!("{error:?}"))?;
            out.put_record(&key)?;
            out.put_record(&value)?;
        }
        Ok(())
    }
}

/// Equal on all replicas, whenever each of them has flushed.
impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.all().into_iter().flatten();
        f.debug_list().entries(rows.map(|row| row.map(|(key, value)| (Bytes::from(key), value)))).finish()
    }
}

pub(crate) struct Store {
    pub(crate) rows: Rows,
    pub(crate) durable_index: Index,
    /// The bytes written since the last flush, both to the overlay and to the Raft log.
    pub(crate) unflushed_bytes: usize,
    /// A restored snapshot, which must become durable together with its index.
    restored: Option<WriteTransaction>,
    database: Database,
}

impl Store {
    pub(crate) fn open(backend: impl StorageBackend) -> Result<Self, ApplyError> {
        // redb writes its magic number last, and refuses a file whose creation was cut short before that.
        let mut first = [0];
        if backend.len()? > 0 {
            backend.read(0, &mut first)?;
        }
        if first == [0] {
            backend.set_len(0)?;
        }
        let database = Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(backend)?;
        if database.begin_read()?.list_tables()?.next().is_none() {
            let transaction = database.begin_write()?;
            transaction.open_table(ROWS)?;
            commit_at(transaction, Index::ZERO, Vec::new())?;
        }
        let index = database.begin_read()?.open_table(DURABLE_INDEX)?.get(())?.map_or(0, |it| it.value());
        let rows = Rows::read(&database)?;
        Ok(Self { rows, durable_index: Index(index), unflushed_bytes: 0, restored: None, database })
    }

    pub(crate) fn set(&mut self, key: Vec<u8>, message: &impl Message) {
        let value = message.encode_to_vec();
        self.unflushed_bytes += key.len() + value.len();
        self.rows.overlay.insert(key, Some(value.into()));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.unflushed_bytes += key.len();
        self.rows.overlay.insert(key, None);
    }

    /// Stores the overlay, the index and the engine's rows in one transaction.
    pub(crate) fn flush(&mut self, commit: Commit<'_>) -> Result<(), ApplyError> {
        let transaction = self.restored.take().map_or_else(|| self.database.begin_write(), Ok)?;
        let mut table = transaction.open_table(ROWS)?;
        let mut changes = self.rows.overlay.iter().peekable();
        while let Some((key, value)) = changes.next() {
            let Some(value) = value else {
                table.remove(&key[..])?;
                continue;
            };
            table.insert(&key[..], &value[..])?;
            // A cursor packs the rows that fall into the same gap, such as all new history, without a search for each.
            let mut cursor = table.lower_bound_mut(Bound::Excluded(&key[..]))?;
            let end = cursor.peek_next()?.map(|(key, _)| key.value().to_vec());
            while let Some((key, Some(value))) =
                changes.next_if(|(key, value)| value.is_some() && end.as_ref().is_none_or(|end| *key < end))
            {
                cursor.insert_before(&key[..], &value[..])?;
            }
            cursor.close()?;
        }
        drop(table);
        let index = commit.index();
        commit_at(transaction, index, commit.engine_rows())?;
        (self.rows, self.durable_index, self.unflushed_bytes) = (Rows::read(&self.database)?, index, 0);
        Ok(())
    }

    /// Replaces all rows, with effect from the next flush.
    pub(crate) fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let transaction = self.database.begin_write()?;
        transaction.delete_table(ROWS)?;
        let mut table = transaction.open_table(ROWS)?;
        while snapshot.remaining() > 0 {
            table.insert(&snapshot.record()?[..], &snapshot.record()?[..])?;
        }
        drop(table);
        self.rows.overlay.clear();
        // The commit that follows a restore must flush.
        (self.restored, self.unflushed_bytes) = (Some(transaction), usize::MAX);
        Ok(())
    }

    pub(crate) fn engine_rows(&self) -> Result<Vec<Row>, ApplyError> {
        let table = self.database.begin_read()?.open_table(ENGINE_ROWS)?;
        let rows =
            table.iter()?.map(|row| row.map(|(key, value)| (key.value().into(), value.value().into())));
        Ok(rows.collect::<Result<_, _>>()?)
    }
}

fn commit_at(
    mut transaction: WriteTransaction,
    index: Index,
    engine_rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
) -> Result<(), ApplyError> {
    transaction.open_table(DURABLE_INDEX)?.insert((), index.0)?;
    let mut table = transaction.open_table(ENGINE_ROWS)?;
    for (key, value) in engine_rows {
        match value {
            Some(value) => table.insert(&key[..], &value[..])?,
            None => table.remove(&key[..])?,
        };
    }
    drop(table);
    // Without quick repair, the first start after a crash would read the whole file.
    transaction.set_quick_repair(true);
    Ok(transaction.commit()?)
}
