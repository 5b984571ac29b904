//! A graph store in memory, which each flush writes to one file of the simulated disk. Like the default store, it holds the state of
//! its last flush after a crash.

use std::{
    io::{self, Write as _},
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use kotoba_db_cluster::{
    runtime::fs::{self, File},
    storage::graph_store::{
        Batch, GraphStore, KeyRange, MemoryStore, MemoryView, Order, ReadView, StoreError, Visitor,
    },
};

const FILE: &str = "rows";

/// Clones share it.
#[derive(Clone, Debug)]
pub(in crate::madsim) struct FileStore {
    rows: MemoryStore,
    directory: PathBuf,
    /// Whether the file lacks a commit, or the error after which its contents are unknown.
    is_dirty: Arc<Mutex<Result<bool, StoreError>>>,
}

fn failed(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Io { action, cause: error.to_string() }
}

impl FileStore {
    /// Opens the store in a directory, creating that if necessary.
    pub(in crate::madsim) fn open(directory: &Path) -> Result<Self, StoreError> {
        let read = || {
            fs::create_dir_all(directory)?;
            // A killed process may not have flushed the names.
            directory.ancestors().take(2).try_for_each(|directory| File::open(directory)?.sync_all())?;
            fs::exists(directory.join(FILE))?.then(|| fs::read(directory.join(FILE))).transpose()
        };
        let (bytes, rows, mut batch) = (read().map_err(failed("open"))?, MemoryStore::new(), Batch::new());
        let stored: Vec<(&[u8], &[u8])> = postcard::from_bytes(bytes.as_deref().unwrap_or(&[0]))
            .map_err(|_| StoreError::Damaged("in its file"))?;
        stored.into_iter().for_each(|(key, value)| batch.put(key.to_vec(), value.to_vec()));
        rows.commit(batch)?;
        Ok(Self { rows, directory: directory.into(), is_dirty: Arc::new(Mutex::new(Ok(false))) })
    }

    fn write(&self) -> io::Result<()> {
        let mut rows = Vec::new();
        let scanned = self.rows.scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, value| {
            rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        });
        scanned.expect("memory does not fail");
        let (path, next) = (self.directory.join(FILE), self.directory.join(FILE).with_extension("new"));
        let mut file = File::create(&next)?;
        file.write_all(&postcard::to_vec(&rows).expect("bytes encode"))?;
        file.sync_all()?;
        fs::rename(next, path)?;
        File::open(&self.directory)?.sync_all()
    }
}

impl ReadView for FileStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.rows.scan(range, order, visit)
    }
}

impl GraphStore for FileStore {
    type View = MemoryView;

    fn view(&self) -> MemoryView {
        self.rows.view()
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        *self
            .is_dirty
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_mut()
            .map_err(|error| error.clone())? = true;
        self.rows.commit(batch)
    }

    fn persist(&self) -> Result<(), StoreError> {
        let mut is_dirty = self.is_dirty.lock().unwrap_or_else(PoisonError::into_inner);
        if is_dirty.clone()? {
            *is_dirty = self.write().map(|()| false).map_err(failed("write"));
        }
        is_dirty.clone().map(drop)
    }
}
