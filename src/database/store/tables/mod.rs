//! Rows in sorted tables on disk, for whoever keeps a log of its own.
//!
//! There is no journal here: what is committed waits in one bounded buffer and leaves it as sorted tables, all of it
//! together. So the disk always holds what was there behind one of the commits, and whoever has a log applies the rest
//! again after a crash.
//!
//! A key's first four bytes name its group. A group's rows lie in a *space* of their own, so that a group can end, and
//! begin anew, at once: the rows of an ended space are dropped when their tables are merged.
//!
//! Readers take what is in memory and the tables as of then, under a lock that is never held while the disk works.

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
mod table_filter;
mod throttle;
mod tree;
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

use self::{
    buffer::{Buffer, Leaving},
    generation::{Generation, Generations},
    tree::{LEVEL_0_RUNS_MAX, Tree},
    workers::{Signals, Workers},
};
pub(crate) use self::{
    read::{Stretch, TablesView},
    rebuild::{exists, import},
};
use super::shared_map::row;
pub(crate) use super::shared_map::row::{Row, SMALL_VALUE_BYTES, Value};

/// How long a disk without room, or a system without file descriptors, is left alone before the next attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// A merge may do much, and fill the disk, before it fails. Each time it waits twice as many of those intervals, up to this many.
const RETRY_INTERVALS_MAX: u32 = 256;

/// Tables are merged without need when hardly anything came for so long …
const QUIET_INTERVAL: Duration = Duration::from_secs(3);
/// … less than this part of the memory for it. A merge would soon be needed again.
const QUIET_SHARE: usize = 16;

/// The knobs of sorted tables.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TablesOptions {
    /// Memory for blocks read from disk. Default 32 MiB.
    pub cache_bytes: u64,
    /// Memory for rows that are not in a table yet, those included that are being written. Writers wait when it is
    /// used up. Default 32 MiB.
    pub write_buffer_bytes: u64,
    /// Bits of bloom filter per row: 10 makes one read in a hundred look at a table in vain. Default 10.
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
    /// The disk, or the user's share of it, is full.
    Full { action: &'static str },
    /// The process has as many files open as it may.
    Busy { action: &'static str },
    /// The operating system refused.
    Io { action: &'static str, cause: String },
    /// What is on disk is not what was written.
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

    /// A group whose rows were in a damaged table.
    fn lost() -> Self {
        Self::Damaged { action: "read", cause: "rows of this group were in a damaged table".to_owned() }
    }

    /// Whether the same may succeed later, without anybody's doing.
    fn passes(&self) -> bool {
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

    /// The rest of one of the group's keys.
    fn strip(self, key: &[u8]) -> &[u8] {
        &key[usize::from(self.1)..]
    }

    fn as_slice(&self) -> &[u8] {
        &self.0[..usize::from(self.1)]
    }
}

/// Where a group's rows are on disk: what takes the place of the group in their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Space(u32);

impl Space {
    /// The store's own: which group is where.
    const OWN: Self = Self(0);

    fn of(key: &[u8]) -> Self {
        Self(key.first_chunk().map_or(0, |space| u32::from_be_bytes(*space)))
    }

    fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("no node has seen four billion replicas begin"))
    }

    /// The key on disk of a row of this space.
    fn key(self, rest: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes()[..], rest].concat()
    }
}

/// The store's own rows: what a directory is, and one row a group.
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

    /// What a row says.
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

/// What the store has done, for metrics.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Batches that had to wait until there was room in memory.
    pub(crate) waits: AtomicU64,
    /// Times that rows left memory for a table.
    pub(crate) flushes: AtomicU64,
    /// Times that tables were merged.
    pub(crate) merges: AtomicU64,
}

/// Sorted tables and the rows that are on their way there. Clones share them; when the last one is dropped, what is in
/// memory only is lost.
#[derive(Clone, Debug)]
pub(crate) struct Tables {
    store: Arc<Store>,
    // Behind the store: its threads end first, then its files are closed.
    _workers: Arc<Workers>,
}

#[derive(Debug)]
struct Store {
    /// Replaced when tables are damaged.
    place: RwLock<Arc<Place>>,
    generations: Generations,
    options: TablesOptions,
    buffer: RwLock<Buffer>,
    /// Held while rows are written to the tables.
    writing: Mutex<()>,
    /// Shared while tables are merged. Taken before `writing`.
    merging: RwLock<()>,
    scrub: Mutex<Option<scrub::Scrub>>,
    /// The last merge found no room on the disk.
    cannot_merge: AtomicBool,
    /// Held by whoever replaces the version, so that a later one never gives way to an earlier one.
    publishing: Mutex<()>,
    signals: Arc<Signals>,
    /// Counts what may help those who wait.
    progress: Mutex<u64>,
    progressed: Condvar,
    counters: Counters,
}

/// Runs one compaction. Returns whether one was due.
type Compaction = fn(&Tree) -> Result<bool, Error>;

/// The tables, and where they are.
#[derive(Debug)]
struct Place {
    tree: Tree,
    generation: Arc<Generation>,
}

impl Place {
    fn open(generation: &Arc<Generation>, options: &TablesOptions) -> Result<Self, Error> {
        Ok(Self { tree: Tree::open(&generation.path, options)?, generation: Arc::clone(generation) })
    }

    fn version(&self) -> tree::Version {
        self.tree.version(&self.generation)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // What stands behind these locks is whole between any two statements.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tables {
    /// Opens the tables of a directory; creates both where they do not exist.
    ///
    /// # Errors
    /// Where the directory cannot be used, is open elsewhere, or holds damaged tables.
    pub(crate) fn open(directory: &Path, options: &TablesOptions) -> Result<Self, Error> {
        let failed = |error: io::Error| Error::of_io("open", &error);
        let generations = Generations::lock(directory).map_err(failed)?;
        let place = Place::open(&Arc::new(generations.latest().map_err(failed)?), options)?;
        generations.sync().map_err(failed)?;
        let version = Arc::new(place.version());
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
        place.tree.keep_only(spaces.values().copied().insert_all());
        let store = Arc::new(Store {
            place: RwLock::new(Arc::new(place)),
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
            counters: Counters::default(),
        });
        let workers = Workers::start(&store).map_err(failed)?;
        store.signals.order(|orders| orders.merge = true);
        Ok(Self { store, _workers: Arc::new(workers) })
    }

    /// Makes all changes, or none, in memory. Waits while that is full of rows that are not on disk yet.
    ///
    /// # Errors
    /// Where the disk failed before.
    pub(crate) fn commit<'r>(&self, changes: impl Iterator<Item = Row<'r>> + Clone) -> Result<(), Error> {
        let store = &*self.store;
        let budget = usize::try_from(store.options.write_buffer_bytes).unwrap_or(usize::MAX);
        loop {
            let seen = store.seen();
            {
                let mut buffer = store.write();
                if let Some(error) = &buffer.failed {
                    return Err(error.clone());
                }
                if buffer.is_lost(changes.clone()) {
                    return Err(Error::lost());
                }
                // With a full disk waiting would be in vain: whoever commits asks for that, and stops.
                if buffer.bytes() < budget || buffer.full {
                    buffer.commit(changes);
                    let is_due = buffer.changed_bytes() >= budget / 2;
                    drop(buffer);
                    if is_due {
                        store.order_flush();
                    }
                    return Ok(());
                }
            }
            store.counters.waits.fetch_add(1, Relaxed);
            store.order_flush();
            store.wait_beyond(seen);
        }
    }

    /// The first bytes of the keys of all groups.
    pub(crate) fn groups(&self) -> Vec<Vec<u8>> {
        self.store.read().groups.keys().map(|group| group.as_slice().to_vec()).collect()
    }

    /// Ends a group at once, whatever it holds.
    pub(crate) fn end_group(&self, group: &[u8]) {
        self.store.write().end(GroupKey::of(group));
    }

    /// Returns once everything that was committed before the call is on disk.
    ///
    /// # Errors
    /// Where the disk fails or has no room.
    pub(crate) fn persist(&self) -> Result<(), Error> {
        let store = &*self.store;
        let target = store.read().committed;
        loop {
            let seen = store.seen();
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
            store.order_flush();
            store.wait_beyond(seen);
        }
    }

    /// Begins to make everything durable, without waiting for it.
    pub(crate) fn begin_persist(&self) {
        self.store.order_flush();
    }

    /// How many batches were committed, and how many of them are on disk.
    ///
    /// # Errors
    /// Where the disk failed.
    pub(crate) fn progress(&self) -> Result<(u64, u64), Error> {
        let place = self.store.place();
        if place.generation.damaged.load(Relaxed) {
            place.tree.hurry();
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

    /// What the store has done since it was opened.
    pub(crate) fn counters(&self) -> &Counters {
        &self.store.counters
    }

    /// Bytes on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.store.place().tree.disk_bytes()
    }

    /// Merges what there is, whatever the store's own thread does.
    #[cfg(test)]
    pub(crate) fn merge_now(&self) {
        self.store.merge(|tree| tree.compact(true));
    }

    #[cfg(test)]
    pub(crate) fn newest_runs(&self) -> usize {
        self.store.place().tree.newest_runs()
    }

    /// Returns when nobody merges and nothing is to be merged.
    #[cfg(test)]
    pub(crate) fn wait_for_merges(&self) {
        let signals = &self.store.signals;
        let orders = lock(&signals.orders);
        let merging = |orders: &mut workers::Orders| orders.merge || orders.merging > 0;
        let _unused = signals.ordered.wait_while(orders, merging).unwrap_or_else(PoisonError::into_inner);
    }

    /// The value of a key.
    ///
    /// # Errors
    /// Where the disk fails or a table is damaged.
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
        read::patiently(|| version.get(space, name.strip(key)))
    }

    /// Everything as it is now.
    pub(crate) fn view(&self) -> TablesView {
        let buffer = self.store.read();
        let groups = buffer.groups.iter().map(|(&key, group)| (key, group.clone()));
        TablesView::new(groups, &buffer.version)
    }

    /// One group as it is now. Costs the same however many there are.
    pub(crate) fn group_view(&self, group: &[u8]) -> TablesView {
        let key = GroupKey::of(group);
        let buffer = self.store.read();
        let group = buffer.groups.get(&key).map(|group| (key, group.clone()));
        TablesView::new(group.into_iter(), &buffer.version)
    }
}

impl Store {
    fn read(&self) -> RwLockReadGuard<'_, Buffer> {
        self.buffer.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Buffer> {
        self.buffer.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn place(&self) -> Arc<Place> {
        Arc::clone(&self.place.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn order_flush(&self) {
        self.signals.order(|orders| orders.flush = true);
    }

    fn seen(&self) -> u64 {
        *lock(&self.progress)
    }

    fn tell(&self) {
        *lock(&self.progress) += 1;
        self.progressed.notify_all();
    }

    fn wait_beyond(&self, seen: u64) {
        let progress = lock(&self.progress);
        let _unused = self.progressed.wait_while(progress, |progress| *progress == seen);
    }

    /// Writes what is in memory to the disk.
    fn flush(&self) {
        if self.read().failed.is_some() {
            return;
        }
        let Some(leaving) = self.write().leave() else { return self.tell() };
        while let Err(error) = self.write_down(&leaving) {
            let passes = error.passes();
            {
                let mut buffer = self.write();
                buffer.full = matches!(error, Error::Full { .. });
                if !passes {
                    buffer.failed = Some(error);
                }
            }
            self.tell();
            // Whoever merges removes what this attempt has left.
            self.place().tree.hurry();
            self.signals.order(|orders| orders.merge = true);
            if !passes || !self.signals.pause() {
                return;
            }
        }
        self.counters.flushes.fetch_add(1, Relaxed);
        self.tell();
        self.signals.order(|orders| orders.merge = true);
    }

    fn write_down(&self, leaving: &Leaving) -> Result<(), Error> {
        let _alone = lock(&self.writing);
        if let Some(error) = &self.read().failed {
            return Err(error.clone());
        }
        let place = self.place();
        if place.tree.newest_runs() >= LEVEL_0_RUNS_MAX {
            // Only a merge makes room for more.
            let action = "write";
            return Err(if self.cannot_merge.load(Relaxed) {
                Error::Full { action }
            } else {
                Error::Busy { action }
            });
        }
        let mut own: BTreeMap<Vec<u8>, Option<Vec<u8>>> =
            leaving.ended.iter().map(|&group| (own::group_key(group), None)).insert_all();
        let named = leaving.named.iter().map(|(&group, &space)| own::group(group, space));
        own.extend(named.chain(once(own::header(leaving.next_space))).map(|(key, value)| (key, Some(value))));
        let own = own.iter().map(|(key, value)| (UserKey::new(key), value.as_deref()));
        let rows = leaving.rows.iter().flat_map(|(space, (_, rows))| {
            let mut key = space.key(&[]);
            rows.range(&[], None).map(move |row| {
                key.truncate(size_of::<Space>());
                key.extend_from_slice(row.key);
                (UserKey::new(&key), row.value.map(Value::as_slice))
            })
        });
        // A merge may begin as soon as the rows are there, and must know whose they are.
        let mut living: BTreeSet<Space> = self.read().named.values().copied().insert_all();
        living.extend(leaving.rows.keys());
        place.tree.keep_only(living);
        place.tree.write(own.chain(rows))?;
        self.publish(&place, |buffer, version| buffer.arrived(leaving, version));
        let living = self.read().named.values().copied().insert_all();
        place.tree.keep_only(living);
        Ok(())
    }

    /// Shows readers what is on disk now.
    fn publish(&self, place: &Place, show: impl FnOnce(&mut Buffer, Arc<tree::Version>)) {
        let _first = lock(&self.publishing);
        let version = Arc::new(place.version());
        let old = Arc::clone(&self.read().version);
        show(&mut self.write(), version);
        // Closes and deletes files, where nobody else looks at them: not under the lock.
        drop(old);
    }

    /// Waits until hardly anything comes. Returns false where a merge is needed before.
    fn is_quiet(&self) -> bool {
        let much = usize::try_from(self.options.write_buffer_bytes).unwrap_or(usize::MAX) / QUIET_SHARE;
        loop {
            // Rows that leave order a merge when they have arrived.
            let before = self.read().bytes();
            if !self.signals.merges_nothing() {
                return false;
            }
            if self.read().bytes() <= before + much {
                return true;
            }
        }
    }

    /// Rebuilds damaged tables, unless another thread has just done that.
    fn rebuild_damaged(&self) -> Result<(), Error> {
        let _alone = self.merging.write().unwrap_or_else(PoisonError::into_inner);
        if self.place().generation.damaged.load(Relaxed) { self.rebuild() } else { Ok(()) }
    }

    /// Runs one compaction and publishes it. Returns whether there was one.
    fn compact(&self, place: &Arc<Place>, step: Compaction) -> Result<bool, Error> {
        let _shared = self.merging.read().unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(place, &self.place()) || !step(&place.tree)? {
            return Ok(false);
        }
        self.publish(place, |buffer, version| buffer.version = version);
        Ok(true)
    }

    /// Merges tables until there is no need any more, or other threads have the levels that need it.
    fn merge(&self, step: Compaction) {
        let remove_leftovers = || {
            // Another thread's unfinished tables would look the same.
            if let Ok(_alone) = self.merging.try_write() {
                let _no_flush = lock(&self.writing);
                self.place().tree.remove_leftovers();
            }
        };
        let mut intervals = 1;
        loop {
            remove_leftovers();
            let place = self.place();
            // A reader may notice the same damage while tables are merged.
            let is_known = place.generation.damaged.load(Relaxed);
            let merged =
                if is_known { self.rebuild_damaged().map(|()| true) } else { self.compact(&place, step) };
            let is_full = matches!(merged, Err(Error::Full { .. }));
            if !self.cannot_merge.swap(is_full, Relaxed) && is_full {
                tracing::warn!("no room to merge tables of the graph store; next: enlarge the disk");
            }
            match merged {
                Ok(false) => return,
                Ok(true) => {
                    self.counters.merges.fetch_add(1, Relaxed);
                    self.tell();
                    intervals = 1;
                }
                Err(Error::Damaged { .. }) if !is_known => place.generation.damaged.store(true, Relaxed),
                Err(error) if error.passes() => {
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
                    self.tell();
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
