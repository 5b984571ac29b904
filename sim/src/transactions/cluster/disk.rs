//! The files of a replica that keeps its rows in the production tables. Flushes and merges are steps, and a crash loses what was not
//! flushed.

use kotoba_store::graph_store::{GraphStore as _, TablesOptions, TablesStep, TablesStore};
use tempfile::TempDir;

use super::store::{Store, intact};

pub(crate) struct Disk {
    directory: TempDir,
    options: TablesOptions,
    /// The store's count of batches after each step, with the applied index then.
    marks: Vec<(u64, usize)>,
    /// The index up to which the log could be compacted.
    pub(super) durable: usize,
}

impl Disk {
    pub(crate) fn new(buffer_bytes: u64) -> Self {
        let mut options = TablesOptions::default();
        (options.write_buffer_bytes, options.cache_bytes) = (buffer_bytes, buffer_bytes);
        let directory = TempDir::new().expect("the simulator can create a temporary directory");
        Self { directory, options, marks: Vec::new(), durable: 0 }
    }

    /// Every clone of the earlier store must be dropped.
    pub(super) fn open(&mut self) -> Store {
        self.marks.clear();
        Store::Tables(intact(TablesStore::open_stepped(self.directory.path(), &self.options)))
    }

    pub(super) fn step(&mut self, store: &TablesStore, step: TablesStep, applied: usize) {
        store.step(step);
        let progress = intact(store.begin_persist(false));
        self.marks.push((progress.committed, applied));
        let flushed = self.marks.extract_if(.., |(batches, _)| *batches <= progress.durable);
        self.durable = flushed.fold(self.durable, |_, (_, applied)| applied);
    }
}
