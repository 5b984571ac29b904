//! An LSM tree without a write-ahead log, for callers that keep their own log.
//!
//! Commits go to one bounded write buffer, which is flushed atomically as sorted tables. So the disk always holds the state as of
//! some commit, and after a crash the caller reapplies the rest from its log.
//!
//! A key's first four bytes name its group. On disk each group has its own key prefix, its *space*, so a group can be dropped and
//! recreated instantly. Compaction discards the rows of dropped spaces.
//!
//! Readers take the memtables and the current version of the tables under a lock that is never held during disk I/O.

mod buffer;
mod compaction;
mod generation;
mod hash_memtable;
mod leftovers;
mod lookup_cache;
mod manifest;
mod read;
mod rebuild;
mod rows;
mod scrub;
mod sections;
mod signals;
mod stepped;
mod table_filter;
mod throttle;
mod tree;
#[cfg(feature = "node")]
mod workers;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    iter::once,
    path::Path,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use lsm_tree::UserKey;

use kotoba_base::InsertAll as _;

pub use self::stepped::TablesStep;
use self::{
    buffer::{Buffer, Flush},
    generation::{Generation, Generations},
    signals::Signals,
    tree::{LEVEL_0_RUNS_MAX, Tree},
};
pub(crate) use self::{
    read::{ScanRange, TablesView},
    rebuild::{exists, import},
};
use super::shared_map::row;
pub(crate) use super::shared_map::row::{Row, SMALL_VALUE_BYTES, Value};

/// The delay before a retry when the disk is full or file descriptors are exhausted.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// A compaction may fill the disk before it fails, so its retries back off exponentially, up to this many intervals.
const RETRY_INTERVALS_MAX: u32 = 256;

/// An idle compaction starts when few writes have arrived for this long …
const QUIET_INTERVAL: Duration = Duration::from_secs(3);
/// … namely less than this fraction of the write buffer. With more, another compaction would soon be needed.
const QUIET_SHARE: usize = 16;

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
    /// Compactions of different levels that may run at once. Default 2.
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

/// Why rows could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The disk is full, or the quota is exceeded.
    Full { action: &'static str },
    /// The process is out of file descriptors.
    Busy { action: &'static str },
    /// Any other I/O error.
    Io { action: &'static str, cause: String },
    /// The data on disk is corrupt.
    Damaged { action: &'static str, cause: String },
}

impl Error {
    fn of_io(action: &'static str, error: &io::Error) -> Self {
        let errno = error.raw_os_error().map(rustix::io::Errno::from_raw_os_error);
        match (errno, error.kind()) {
            (Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE), _) => Self::Busy { action },
            (_, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Self::Full { action },
            (_, io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::NotFound) => {
                Self::Damaged { action, cause: error.to_string() }
            }
            _ => Self::Io { action, cause: error.to_string() },
        }
    }

    /// The error for a group whose rows were in a damaged table.
    fn lost() -> Self {
        Self::Damaged { action: "read", cause: "rows of this group were in a damaged table".to_owned() }
    }

    /// Whether a retry may succeed without intervention.
    fn is_transient(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Busy { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full { action } => write!(f, "no room on the disk to {action}"),
            Self::Busy { action } => write!(f, "no file descriptor left to {action}"),
            Self::Io { action, cause } | Self::Damaged { action, cause } => {
                write!(f, "failed to {action}: {cause}")
            }
        }
    }
}

/// The first four bytes of a key, or all of a shorter one. Sorts like the keys do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GroupKey([u8; 4], u8);

impl Ord for GroupKey {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (u32::from_be_bytes(self.0), self.1).cmp(&(u32::from_be_bytes(other.0), other.1))
    }
}

impl PartialOrd for GroupKey {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl GroupKey {
    fn of(key: &[u8]) -> Self {
        Self(row::head(key), key.len().min(4) as u8)
    }

    /// Strips the group prefix from a key.
    fn strip(self, key: &[u8]) -> &[u8] {
        &key[usize::from(self.1)..]
    }

    fn as_slice(&self) -> &[u8] {
        &self.0[..usize::from(self.1)]
    }
}

/// The prefix that replaces the group in its keys on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Space(u32);

impl Space {
    /// The space of the store's metadata, which maps groups to spaces.
    const OWN: Self = Self(0);

    fn of(key: &[u8]) -> Self {
        Self(key.first_chunk().map_or(0, |space| u32::from_be_bytes(*space)))
    }

    fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("space numbers do not overflow u32"))
    }

    /// The key on disk of a row of this space.
    fn key(self, rest: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes()[..], rest].concat()
    }
}

/// The store's metadata rows: a header, and one row per group.
mod own {
    use super::{Error, GroupKey, Space};

    const FORMAT: u8 = 1;
    const HEADER: u8 = 0;
    const GROUP: u8 = 1;

    pub(super) fn header(next: Space) -> (Vec<u8>, Vec<u8>) {
        (
            [&Space::OWN.0.to_be_bytes()[..], &[HEADER]].concat(),
            [&[FORMAT][..], &next.0.to_le_bytes()].concat(),
        )
    }

    pub(super) fn group_key(group: GroupKey) -> Vec<u8> {
        [&Space::OWN.0.to_be_bytes()[..], &[GROUP], group.as_slice()].concat()
    }

    pub(super) fn group(group: GroupKey, space: Space) -> (Vec<u8>, Vec<u8>) {
        (group_key(group), space.0.to_le_bytes().to_vec())
    }

    /// A decoded metadata row.
    pub(super) enum Own {
        Next(Space),
        Group(GroupKey, Space),
    }

    pub(super) fn parse(key: &[u8], value: &[u8]) -> Result<Own, Error> {
        let number = |bytes: &[u8]| bytes.try_into().map(u32::from_le_bytes).ok().map(Space);
        let parsed = match (key.get(4), value) {
            (Some(&HEADER), [FORMAT, next @ ..]) => number(next).map(Own::Next),
            (Some(&GROUP), space) => number(space).map(|space| Own::Group(GroupKey::of(&key[5..]), space)),
            _ => None,
        };
        parsed.ok_or_else(|| Error::Damaged { action: "open", cause: "an unknown row".to_owned() })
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
    /// Replaced when tables are damaged.
    current: RwLock<Arc<OpenTree>>,
    generations: Generations,
    options: TablesOptions,
    buffer: RwLock<Buffer>,
    /// Held during a flush.
    writing: Mutex<()>,
    /// Held shared during a compaction. Taken before `writing`.
    merging: RwLock<()>,
    scrub: Mutex<Option<scrub::Scrub>>,
    /// The last compaction failed on a full disk.
    cannot_merge: AtomicBool,
    /// Held while the version is replaced, so that an older version never replaces a newer one.
    publishing: Mutex<()>,
    signals: Arc<Signals>,
    /// Without threads: the flush that has begun, if any.
    stepped: Option<Mutex<Option<Flush>>>,
    /// Counts the events that may unblock waiting threads.
    progress: Mutex<u64>,
    progressed: Condvar,
    counters: Counters,
}

/// Runs one compaction. Returns whether one was due.
type Compaction = fn(&Tree) -> Result<bool, Error>;

/// An open tree and its generation.
#[derive(Debug)]
struct OpenTree {
    tree: Tree,
    generation: Arc<Generation>,
}

impl OpenTree {
    fn open(generation: &Arc<Generation>, options: &TablesOptions) -> Result<Self, Error> {
        Ok(Self { tree: Tree::open(&generation.path, options)?, generation: Arc::clone(generation) })
    }

    fn version(&self) -> tree::Version {
        self.tree.version(&self.generation)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // The guarded data is consistent between any two statements, so poisoning is harmless.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tables {
    /// Opens the tables of a directory, creating both if necessary.
    ///
    /// # Errors
    /// If the directory cannot be used, is open elsewhere, or holds damaged tables.
    #[cfg(feature = "node")]
    pub(crate) fn open(directory: &Path, options: &TablesOptions) -> Result<Self, Error> {
        let store = Arc::new(Store::open(directory, options)?);
        let workers = workers::Workers::start(&store).map_err(|error| Error::of_io("open", &error))?;
        store.signals.order(|orders| orders.merge = true);
        Ok(Self { store, _workers: Some(Arc::new(workers)) })
    }

    /// Applies the changes atomically to the write buffer. Stalls while the buffer is full.
    ///
    /// # Errors
    /// If the disk failed earlier.
    pub(crate) fn commit<'r>(&self, changes: impl Iterator<Item = Row<'r>> + Clone) -> Result<(), Error> {
        let store = &*self.store;
        let budget = usize::try_from(store.options.write_buffer_bytes).unwrap_or(usize::MAX);
        loop {
            let observed = store.progress_count();
            {
                let mut buffer = store.write();
                if let Some(error) = &buffer.failed {
                    return Err(error.clone());
                }
                if buffer.is_lost(changes.clone()) {
                    return Err(Error::lost());
                }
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

    /// The key prefixes of all groups.
    pub(crate) fn groups(&self) -> Vec<Vec<u8>> {
        self.store.read().groups.keys().map(|group| group.as_slice().to_vec()).collect()
    }

    /// Drops a group instantly, whatever its size.
    pub(crate) fn drop_group(&self, group: &[u8]) {
        self.store.write().end(GroupKey::of(group));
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
        let current = self.store.open_tree();
        if current.generation.damaged.load(Relaxed) {
            current.tree.unthrottle();
            self.store.signals.order(|orders| orders.merge = true);
        }
        let buffer = self.store.read();
        match &buffer.failed {
            Some(error) => Err(error.clone()),
            None => Ok((buffer.committed, buffer.durable)),
        }
    }

    /// See [`GraphStore::scrub`](crate::graph_store::GraphStore::scrub).
    pub(crate) fn scrub(&self, request: u64) -> Result<bool, Error> {
        self.store.scrub(request)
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
        self.store.open_tree().tree.disk_bytes()
    }

    /// Runs the idle compactions on the calling thread.
    #[cfg(test)]
    pub(crate) fn merge_now(&self) {
        self.store.merge(|tree| tree.compact(true));
    }

    #[cfg(test)]
    pub(crate) fn newest_runs(&self) -> usize {
        self.store.open_tree().tree.newest_runs()
    }

    /// Waits until no compaction is running or requested.
    #[cfg(test)]
    pub(crate) fn wait_for_merges(&self) {
        let signals = &self.store.signals;
        let orders = lock(&signals.orders);
        let merging = |orders: &mut signals::Orders| orders.merge || orders.merging > 0;
        let _unused = signals.ordered.wait_while(orders, merging).unwrap_or_else(PoisonError::into_inner);
    }

    /// The value of a key.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let name = GroupKey::of(key);
        let (space, version) = {
            let buffer = self.store.read();
            let Some(group) = buffer.groups.get(&name) else { return Ok(None) };
            if group.is_lost {
                return Err(Error::lost());
            }
            if let Some(value) = group.value(name.strip(key)) {
                return Ok(value);
            }
            (group.space, Arc::clone(&buffer.version))
        };
        read::retry_while_busy(|| version.get(space, name.strip(key)))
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
    fn open(directory: &Path, options: &TablesOptions) -> Result<Self, Error> {
        let failed = |error: io::Error| Error::of_io("open", &error);
        let generations = Generations::lock(directory).map_err(failed)?;
        let current = OpenTree::open(&Arc::new(generations.latest().map_err(failed)?), options)?;
        generations.sync().map_err(failed)?;
        let version = Arc::new(current.version());
        let (mut spaces, mut next) = (BTreeMap::new(), Space::OWN.next());
        let own = version.range(Space::OWN.0.to_be_bytes().to_vec(), Some(next.0.to_be_bytes().to_vec()));
        for row in own {
            let (key, value) = row?;
            match own::parse(&key, &value)? {
                own::Own::Next(space) => next = space,
                own::Own::Group(group, space) => {
                    spaces.insert(group, space);
                }
            }
        }
        current.tree.keep_only(spaces.values().copied().insert_all());
        Ok(Self {
            current: RwLock::new(Arc::new(current)),
            generations,
            options: options.clone(),
            buffer: RwLock::new(Buffer::new(spaces, next, version)),
            writing: Mutex::default(),
            merging: RwLock::default(),
            scrub: Mutex::default(),
            cannot_merge: AtomicBool::default(),
            publishing: Mutex::default(),
            signals: Arc::default(),
            progress: Mutex::default(),
            progressed: Condvar::new(),
            stepped: None,
            counters: Counters::default(),
        })
    }

    fn read(&self) -> RwLockReadGuard<'_, Buffer> {
        self.buffer.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Buffer> {
        self.buffer.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn open_tree(&self) -> Arc<OpenTree> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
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

    /// Flushes the memtables, retrying transient errors.
    fn flush(&self) {
        if self.read().failed.is_some() {
            return;
        }
        let Some(flush) = self.write().begin_flush() else { return self.notify_progress() };
        self.finish_flush(&flush);
    }

    fn finish_flush(&self, flush: &Flush) {
        while let Err(error) = self.write_flush(flush) {
            let is_transient = error.is_transient();
            {
                let mut buffer = self.write();
                buffer.full = matches!(error, Error::Full { .. });
                if !is_transient {
                    buffer.failed = Some(error);
                }
            }
            self.notify_progress();
            // The compaction thread removes this attempt's partial files.
            self.open_tree().tree.unthrottle();
            self.signals.order(|orders| orders.merge = true);
            if !is_transient || !self.signals.pause() {
                return;
            }
        }
        self.counters.flushes.fetch_add(1, Relaxed);
        self.notify_progress();
        self.signals.order(|orders| orders.merge = true);
    }

    fn write_flush(&self, flush: &Flush) -> Result<(), Error> {
        let _alone = lock(&self.writing);
        if let Some(error) = &self.read().failed {
            return Err(error.clone());
        }
        let current = self.open_tree();
        if current.tree.newest_runs() >= LEVEL_0_RUNS_MAX {
            // Level 0 is full until a compaction runs.
            let action = "write";
            return Err(if self.cannot_merge.load(Relaxed) {
                Error::Full { action }
            } else {
                Error::Busy { action }
            });
        }
        let mut own: BTreeMap<Vec<u8>, Option<Vec<u8>>> =
            flush.ended.iter().map(|&group| (own::group_key(group), None)).insert_all();
        let named = flush.named.iter().map(|(&group, &space)| own::group(group, space));
        own.extend(named.chain(once(own::header(flush.next_space))).map(|(key, value)| (key, Some(value))));
        let own = own.iter().map(|(key, value)| (UserKey::new(key), value.as_deref()));
        let rows = flush.rows.iter().flat_map(|(space, (_, rows))| {
            let mut key = space.key(&[]);
            rows.range(&[], None).filter(|row| row.value.is_some() || !mutant!(FlushSkipsDeletions)).map(
                move |row| {
                    key.truncate(size_of::<Space>());
                    key.extend_from_slice(row.key);
                    (UserKey::new(&key), row.value.map(Value::as_slice))
                },
            )
        });
        // A compaction may start as soon as the rows are written, and must know that their spaces are live.
        let mut live_spaces: BTreeSet<Space> = self.read().named.values().copied().insert_all();
        live_spaces.extend(flush.rows.keys());
        current.tree.keep_only(live_spaces);
        current.tree.write(own.chain(rows))?;
        self.publish(&current, |buffer, version| buffer.finish_flush(flush, version));
        let live_spaces = self.read().named.values().copied().insert_all();
        current.tree.keep_only(live_spaces);
        Ok(())
    }

    /// Publishes the current version of the tables to readers.
    fn publish(&self, current: &OpenTree, update: impl FnOnce(&mut Buffer, Arc<tree::Version>)) {
        let _first = lock(&self.publishing);
        let version = Arc::new(current.version());
        let old = Arc::clone(&self.read().version);
        update(&mut self.write(), version);
        // Dropping the last reference closes and deletes files, so do it outside the buffer's lock.
        drop(old);
    }

    /// Waits until the store is idle. Returns false if a compaction is requested first.
    fn is_quiet(&self) -> bool {
        let threshold = usize::try_from(self.options.write_buffer_bytes).unwrap_or(usize::MAX) / QUIET_SHARE;
        loop {
            // A flush requests a compaction when it finishes, which ends this wait.
            let before = self.read().bytes();
            if !self.signals.stays_idle() {
                return false;
            }
            if self.read().bytes() <= before + threshold {
                return true;
            }
        }
    }

    /// Rebuilds damaged tables, unless another thread has just done that.
    fn rebuild_damaged(&self) -> Result<(), Error> {
        let _alone = self.merging.write().unwrap_or_else(PoisonError::into_inner);
        if self.open_tree().generation.damaged.load(Relaxed) { self.rebuild() } else { Ok(()) }
    }

    /// Runs one compaction and publishes it. Returns whether there was one.
    fn compact(&self, current: &Arc<OpenTree>, step: Compaction) -> Result<bool, Error> {
        let _shared = self.merging.read().unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(current, &self.open_tree()) || !step(&current.tree)? {
            return Ok(false);
        }
        self.publish(current, |buffer, version| buffer.version = version);
        Ok(true)
    }

    /// Compacts until nothing is due, or other threads hold the levels that are.
    fn merge(&self, step: Compaction) {
        let remove_leftovers = || {
            // Another thread's unfinished tables would look the same.
            if let Ok(_alone) = self.merging.try_write() {
                let _no_flush = lock(&self.writing);
                self.open_tree().tree.remove_leftovers();
            }
        };
        let mut intervals = 1;
        loop {
            remove_leftovers();
            let current = self.open_tree();
            // A reader may notice the same damage while tables are merged.
            let is_known = current.generation.damaged.load(Relaxed);
            let merged =
                if is_known { self.rebuild_damaged().map(|()| true) } else { self.compact(&current, step) };
            let is_full = matches!(merged, Err(Error::Full { .. }));
            if !self.cannot_merge.swap(is_full, Relaxed) && is_full {
                tracing::warn!("no room to merge tables of the graph store; next: enlarge the disk");
            }
            match merged {
                Ok(false) => return,
                Ok(true) => {
                    self.counters.merges.fetch_add(1, Relaxed);
                    self.notify_progress();
                    intervals = 1;
                }
                Err(Error::Damaged { .. }) if !is_known => current.generation.damaged.store(true, Relaxed),
                Err(error) if error.is_transient() => {
                    for _ in 0..intervals {
                        remove_leftovers();
                        if !self.signals.pause() {
                            return;
                        }
                    }
                    intervals = RETRY_INTERVALS_MAX.min(2 * intervals);
                }
                Err(error) => {
                    tracing::error!("tables of the graph store cannot be merged any more: {error}");
                    self.write().failed = Some(error);
                    self.notify_progress();
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
