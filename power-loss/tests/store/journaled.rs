//! A store with a journal of its own, as release 0.1 had. The checks must fail for it.

use std::{ops::Bound, path::Path};

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Readable as _, Snapshot};
use kotoba_db_cluster::storage::graph_store::{
    Batch, GraphStore, KeyRange, Order, ReadView, StoreError, Visitor,
};

#[derive(Clone)]
pub(crate) struct Journaled(Database, Keyspace);

#[derive(Clone)]
pub(crate) struct View(Snapshot, Keyspace);

fn failed(error: fjall::Error) -> StoreError {
    StoreError::Io { action: "use", cause: error.to_string() }
}

pub(crate) fn open(directory: &Path) -> Result<Journaled, StoreError> {
    let database =
        Database::builder(directory).worker_threads(1).manual_journal_persist(true).open().map_err(failed)?;
    let options = || KeyspaceCreateOptions::default().manual_journal_persist(true);
    let rows = database.keyspace("graph", options).map_err(failed)?;
    Ok(Journaled(database, rows))
}

impl ReadView for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.get(&self.1, key).map_err(failed)?.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        assert_eq!(order, Order::Ascending, "the checks need no other order");
        let end = range.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for row in self.0.range::<&[u8], _>(&self.1, (Bound::Included(&range.start[..]), end)) {
            let (key, value) = row.into_inner().map_err(failed)?;
            if visit(&key, &value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl ReadView for Journaled {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.1.get(key).map_err(failed)?.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.view().scan(range, order, visit)
    }
}

impl GraphStore for Journaled {
    type View = View;

    fn view(&self) -> View {
        View(self.0.snapshot(), self.1.clone())
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let mut writes = fjall::OwnedWriteBatch::with_capacity(self.0.clone(), batch.len());
        for (key, value) in batch {
            match value {
                Some(value) => writes.insert(&self.1, key, &*value),
                None => writes.remove(&self.1, key),
            }
        }
        writes.commit().map_err(failed)
    }

    fn persist(&self) -> Result<(), StoreError> {
        self.0.persist(PersistMode::SyncAll).map_err(failed)
    }
}
