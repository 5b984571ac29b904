//! An LSM tree without a write-ahead log, for callers that keep their own log. `docs/internals/storage.md` has the formats.
//!
//! Commits go to one bounded write buffer, which is flushed atomically as sorted runs. So the disk always holds the state as of some
//! commit, and after a crash the caller reapplies the rest from its log.
//!
//! A key's first four bytes name its group, and the next its column family. Each family of each group has its own runs, so a group can be
//! dropped or cloned instantly, and compactions and damage concern one group at a time.
//!
//! Readers take the memtables and the current version under a lock that is never held during disk I/O.

mod block;
mod buffer;
mod compaction;
mod cursor;
mod directory;
mod error;
mod files;
mod filter;
mod flush;
mod frame;
mod hash_memtable;
mod key;
mod manifest;
mod parity;
mod read;
mod rows;
mod run;
mod schedule;
mod scrub;
mod signals;
mod stepped;
mod throttle;
mod version;
#[cfg(feature = "node")]
mod workers;
mod writer;

use std::sync::{
    Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;

#[cfg(feature = "node")]
pub(crate) use self::directory::DAMAGED;
pub use self::stepped::TablesStep;
use self::{
    buffer::{Buffer, Flush},
    files::Files,
    key::GroupKey,
    manifest::Manifest,
    schedule::Scheduler,
    signals::Signals,
    version::Version,
    writer::{NewFiles, Writer},
};
pub(crate) use self::{
    cursor::ScanRange,
    directory::{Directory, StoreBuilder},
    error::Error,
    read::TablesView,
};
use super::shared_map::row;
pub(crate) use super::shared_map::row::{Row, SMALL_VALUE_BYTES, Value};

/// The options of the LSM store.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TablesOptions {
    /// Memory for blocks read from disk. Default 32 MiB.
    pub cache_bytes: u64,
    /// Memory for the write buffer, including rows being flushed. Writers stall when it is full. Default 32 MiB.
    pub write_buffer_bytes: u64,
    /// Bloom filter bits per row. The default of 10 gives about 1% false positives.
    pub bloom_bits_per_row: f32,
    /// Compactions that may run at once. Default 2.
    pub compaction_threads: usize,
}

impl Default for TablesOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 32 << 20,
            write_buffer_bytes: 32 << 20,
            bloom_bits_per_row: 10.0,
            compaction_threads: 2,
        }
    }
}

/// The store's counters, for metrics.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Batches that stalled on a full write buffer.
    pub(crate) waits: AtomicU64,
    /// Memtable flushes.
    pub(crate) flushes: AtomicU64,
    /// Compactions.
    pub(crate) merges: AtomicU64,
}

/// A shared handle to the LSM tree. Unflushed rows are lost when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Tables {
    store: Arc<Store>,
    // Declared after `store`, so that the threads exit before the files are closed.
    #[cfg(feature = "node")]
    _workers: Option<Arc<workers::Workers>>,
}

#[derive(Debug)]
struct Store {
    files: Arc<Files>,
    options: TablesOptions,
    buffer: RwLock<Buffer>,
    /// Held while the manifest is replaced. It has the versions whose commit has failed since the last one that succeeded: a restart may
    /// find any of them, so their files must stay.
    uncertain: Mutex<Vec<Version>>,
    /// Locked before the buffer.
    scheduler: Mutex<Scheduler>,
    scrub: Mutex<Option<scrub::Scrub>>,
    /// A compaction that is due has failed on a full disk.
    cannot_merge: AtomicBool,
    /// Aborts compactions.
    is_closing: AtomicBool,
    signals: Arc<Signals>,
    /// Without threads: the flush that has begun, if any.
    stepped: Option<Mutex<Option<Flush>>>,
    /// Counts the events that may unblock waiting threads.
    progress: Mutex<u64>,
    progressed: Condvar,
    counters: Counters,
    _directory: Directory,
}

impl Drop for Store {
    fn drop(&mut self) {
        self.files.close();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // The guarded data is consistent between any two statements, so poisoning is harmless.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tables {
    /// Opens the tables of a directory, creating them if necessary.
    ///
    /// # Errors
    /// If the directory cannot be used, or its manifest is damaged.
    #[cfg(feature = "node")]
    pub(crate) fn open(directory: Directory, options: &TablesOptions) -> Result<Self, Error> {
        let store = Arc::new(Store::open(directory, options)?);
        let workers = workers::Workers::start(&store).map_err(Error::of_io("open"))?;
        store.signals.order(|orders| orders.merge = true);
        Ok(Self { store, _workers: Some(Arc::new(workers)) })
    }

    /// Applies the changes atomically to the write buffer. Stalls while the buffer is full.
    ///
    /// # Errors
    /// If the disk failed earlier, or a group is damaged.
    pub(crate) fn commit<'r>(&self, changes: impl Iterator<Item = Row<'r>> + Clone) -> Result<(), Error> {
        let store = &*self.store;
        let budget = usize::try_from(store.options.write_buffer_bytes).unwrap_or(usize::MAX);
        loop {
            let observed = store.progress_count();
            {
                let mut buffer = store.write();
                buffer.check(changes.clone())?;
                // Stalling on a full disk would be futile. The caller checks `is_full` and stops committing.
                if buffer.bytes() < budget || buffer.full {
                    buffer.commit(changes);
                    let is_due = buffer.changed_bytes() >= budget / 2;
                    drop(buffer);
                    if is_due {
                        store.request_flush();
                    }
                    return Ok(());
                }
            }
            store.counters.waits.fetch_add(1, Relaxed);
            store.request_flush();
            store.wait_beyond(observed);
        }
    }

    /// The key prefix of each group, and whether it is damaged.
    pub(crate) fn groups(&self) -> Vec<(Vec<u8>, bool)> {
        let buffer = self.store.read();
        buffer
            .groups
            .iter()
            .map(|(key, group)| (key.as_slice().to_vec(), group.incarnation.is_damaged()))
            .collect()
    }

    /// Drops a group instantly, whatever its size.
    pub(crate) fn drop_group(&self, group: &[u8]) {
        self.store.write().end(GroupKey::of(group));
    }

    /// See [`GraphStore::clone_groups`](crate::graph_store::GraphStore::clone_groups). The next flush gives each clone the runs of its
    /// source, so no row is copied.
    pub(crate) fn clone_groups<E: From<Error>>(
        &self,
        pairs: impl Iterator<Item = [[u8; 4]; 2]>,
        prepare: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let mut buffer = self.store.write();
        let clones = Vec::from_iter(
            pairs.map(|[source, clone]| buffer.begin_clone(GroupKey::of(&source), GroupKey::of(&clone))),
        );
        drop(buffer);
        self.persist()?;
        prepare()?;
        self.persist()?;
        // A merge is chosen under this lock, so it sees that flush too.
        let _scheduler = lock(&self.store.scheduler);
        let next_id = self.store.version().manifest.next_id;
        clones.iter().for_each(|clone| clone.set_prepared_below(next_id));
        Ok(())
    }

    /// Returns once everything that was committed before the call is on disk.
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub(crate) fn persist(&self) -> Result<(), Error> {
        let store = &*self.store;
        let target = store.read().committed;
        loop {
            let observed = store.progress_count();
            {
                let buffer = store.read();
                if buffer.durable >= target {
                    return Ok(());
                }
                if let Some(error) = &buffer.failed {
                    return Err(error.clone());
                }
                if buffer.full {
                    return Err(Error::Full { action: "write" });
                }
            }
            store.request_flush();
            store.wait_beyond(observed);
        }
    }

    /// Requests a flush without waiting for it.
    pub(crate) fn begin_persist(&self) {
        self.store.request_flush();
    }

    /// How many batches were committed, and how many of them are on disk.
    ///
    /// # Errors
    /// If the disk failed.
    pub(crate) fn progress(&self) -> Result<(u64, u64), Error> {
        self.store.progress()
    }

    /// See [`GraphStore::scrub`](crate::graph_store::GraphStore::scrub).
    pub(crate) fn scrub(&self, request: u64, is_erased: &dyn Fn(&[u8]) -> bool) -> Result<bool, Error> {
        self.store.scrub(request, is_erased)
    }

    /// Whether rows wait in memory because the disk has no room.
    pub(crate) fn is_full(&self) -> bool {
        self.store.read().full
    }

    /// Bytes in memory that are not on disk yet.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.store.read().bytes()
    }

    /// The counters since the store was opened.
    pub(crate) fn counters(&self) -> &Counters {
        &self.store.counters
    }

    /// Bytes on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.store.version().disk_bytes()
    }

    /// The bytes of a group's tables and memtables.
    pub(crate) fn group_bytes(&self, key: &[u8]) -> u64 {
        let (name, buffer) = (GroupKey::of(key), self.store.read());
        let Some(group) = buffer.groups.get(&name) else { return 0 };
        let runs =
            buffer.version.runs_of(name, &group.incarnation).into_iter().flat_map(|group| group.runs());
        runs.map(|run| run.bytes()).sum::<u64>() + (group.changed.bytes() + group.flushing.bytes()) as u64
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let name = GroupKey::of(key);
        let version = {
            let buffer = self.store.read();
            let Some(group) = buffer.groups.get(&name) else { return Ok(None) };
            group.incarnation.check()?;
            match group.value(name.strip(key)) {
                None if buffer.version.manifest.has(name, &group.incarnation) => Arc::clone(&buffer.version),
                value => return Ok(value.flatten()),
            }
        };
        version.get(&version.manifest.groups[&name], name.strip(key))
    }

    /// Takes a snapshot of all groups.
    pub(crate) fn view(&self) -> TablesView {
        let buffer = self.store.read();
        let groups = buffer.groups.iter().map(|(&key, group)| (key, group.clone()));
        TablesView::new(groups, &buffer.version)
    }

    /// Takes a snapshot of one group, at a cost independent of the number of groups.
    pub(crate) fn group_view(&self, group: &[u8]) -> TablesView {
        let key = GroupKey::of(group);
        let buffer = self.store.read();
        let group = buffer.groups.get(&key).map(|group| (key, group.clone()));
        TablesView::new(group.into_iter(), &buffer.version)
    }
}

impl Store {
    fn open(directory: Directory, options: &TablesOptions) -> Result<Self, Error> {
        if directory.has_store()? {
            directory.sync_parent()?;
        } else {
            StoreBuilder::new(&directory, options)?.finish(&[])?;
        }
        let version = Version::open(&directory.path, options.cache_bytes)?;
        Ok(Self {
            files: Arc::clone(&version.files),
            options: options.clone(),
            buffer: RwLock::new(Buffer::new(Arc::new(version))),
            uncertain: Mutex::default(),
            scheduler: Mutex::default(),
            scrub: Mutex::default(),
            cannot_merge: AtomicBool::default(),
            is_closing: AtomicBool::default(),
            signals: Arc::default(),
            progress: Mutex::default(),
            progressed: Condvar::new(),
            stepped: None,
            counters: Counters::default(),
            _directory: directory,
        })
    }

    fn read(&self) -> RwLockReadGuard<'_, Buffer> {
        self.buffer.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Buffer> {
        self.buffer.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn version(&self) -> Arc<Version> {
        Arc::clone(&self.read().version)
    }

    fn writer(&self) -> Writer {
        Writer::new(&self.files, self.options.bloom_bits_per_row)
    }

    fn progress(&self) -> Result<(u64, u64), Error> {
        let buffer = self.read();
        buffer.failed.clone().map_or(Ok((buffer.committed, buffer.durable)), Err)
    }

    fn request_flush(&self) {
        self.signals.order(|orders| orders.flush = true);
    }

    fn progress_count(&self) -> u64 {
        *lock(&self.progress)
    }

    fn notify_progress(&self) {
        *lock(&self.progress) += 1;
        self.progressed.notify_all();
    }

    fn wait_beyond(&self, observed: u64) {
        if self.stepped.is_some() {
            return [TablesStep::BeginFlush, TablesStep::FinishFlush, TablesStep::Merge]
                .into_iter()
                .for_each(|step| self.step(step));
        }
        let progress = lock(&self.progress);
        let _unused = self.progressed.wait_while(progress, |progress| *progress == observed);
    }

    /// Makes a change of the manifest durable, and then shows it to readers together with an `update` of the buffer.
    fn install(
        &self,
        new_files: &NewFiles,
        change: impl FnOnce(&mut Manifest),
        update: impl FnOnce(&mut Buffer),
    ) -> Result<(), Error> {
        let (mut uncertain, directory) = (lock(&self.uncertain), &self.files.directory);
        // Dropping the last reference deletes files, so this one outlives the buffer's lock.
        let current = self.version();
        let next = current.with(new_files, change);
        next.manifest.prepare(directory).map_err(Error::of_io("write"))?;
        if let Err(error) = Manifest::commit(directory) {
            uncertain.push(next);
            return Err(Error::of_io("write")(error));
        }
        uncertain.clear();
        let mut buffer = self.write();
        buffer.version = Arc::new(next);
        update(&mut buffer);
        drop(buffer);
        Ok(())
    }
}

#[cfg(all(test, feature = "node"))]
mod tests;
