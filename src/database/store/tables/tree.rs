//! The tables on disk: `lsm-tree`, without its memtables.
//!
//! Each flush is one ingestion of sorted rows, which becomes visible by an atomic manifest update. The library holds its own lock
//! while it syncs files, so reads bypass it: each flush or compaction publishes a [`Version`] that holds its tables. A version
//! uses undocumented parts of the library, so `Cargo.toml` pins the exact release.

use std::{
    collections::BTreeSet,
    fmt, io,
    ops::Bound,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, CompressionType, Config, DescriptorTable, InternalValue, SeqNo,
    SequenceNumberCounter, UserKey, UserValue,
    compaction::{
        CompactionStrategy, MoveDown, PullDown,
        filter::{CompactionFilter as RowFilter, Context, Factory, ItemAccessor, Verdict},
    },
    config::{
        BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry,
        PartitioningPolicy,
    },
    table::filter::standard_bloom,
};

use super::{
    Error, RETRY_INTERVAL, Space, TablesOptions,
    compaction::{LEVEL_0_TABLES, LEVELS, Level, Scheduler, Step},
    generation::Generation,
    leftovers::Leftovers,
    lock,
    lookup_cache::{EmptyRanges, LookupCache},
    manifest::Current,
    sections,
    table_filter::{Probe, TableFilters},
    throttle::{CompactionThrottle, OVERDUE_MAX},
};

/// The library's manifest can record only a limited number of level-0 runs. At this many, flushes wait for a compaction.
pub(super) const LEVEL_0_RUNS_MAX: usize = 128;
/// A full compaction is due when there is one dropped space per this many live ones.
const SPACES_PER_ENDED: usize = 4;
/// Keys up to this length are looked up without an allocation.
const SHORT_KEY_BYTES: usize = 128;
/// Twice the library's default: tables are a twentieth smaller. Larger blocks would save as much again, but slow each cache miss.
const BLOCK_BYTES: u32 = 8 << 10;
/// Table files that are kept open.
const OPEN_FILES: usize = 128;
/// The row cache gets one part in this many of the cache, and blocks get the rest.
const LOOKUP_SHARE: u64 = 8;
const LOOKUP_BYTES_MAX: u64 = 64 << 20;

/// A directory of tables.
pub(super) struct Tree {
    tables: AnyTree,
    scheduler: Mutex<Scheduler>,
    compaction_filter: Arc<CompactionFilter>,
    filters: TableFilters,
    /// More rows than a flush of the write buffer has. A bulk write gets no filter.
    filtered_rows_max: usize,
    lookups: Arc<LookupCache>,
    /// Counts the versions.
    versions: AtomicU64,
    leftovers: Leftovers,
    current: Arc<Current>,
}

/// Releases the manifest's lock if this thread holds it.
struct UnlockManifest<'t>(&'t Tree);

impl Drop for UnlockManifest<'_> {
    fn drop(&mut self) {
        // A panic may have poisoned the tree, but the other threads must still be released.
        self.0.current.unlock(|| (!std::thread::panicking()).then(|| self.0.tables.current_version().id()));
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree").field("path", &self.tables.tree_config().path).finish_non_exhaustive()
    }
}

fn failed(action: &'static str) -> impl Fn(lsm_tree::Error) -> Error {
    move |error| match &error {
        lsm_tree::Error::Io(cause) => Error::of_io(action, cause),
        _ => Error::Damaged { action, cause: error.to_string() },
    }
}

impl Tree {
    /// Opens the tables of a directory, creating it if necessary.
    ///
    /// # Errors
    /// If it cannot be used or is damaged.
    pub(super) fn open(directory: &Path, options: &TablesOptions) -> Result<Self, Error> {
        let current = Arc::new(Current::new(directory));
        let exists = current.check().map_err(|error| Error::of_io("open", &error))?;
        if exists {
            sections::check(directory).map_err(|error| Error::of_io("open", &error))?;
            // The log is purged by what is found here.
            current.sync().map_err(|error| Error::of_io("open", &error))?;
        }
        let sequence = SequenceNumberCounter::default();
        let visible = SequenceNumberCounter::default();
        let compaction_filter = Arc::new(CompactionFilter::new(&current));
        let bloom = BloomConstructionPolicy::BitsPerKey(options.bloom_bits_per_row);
        let lookup_bytes = (options.cache_bytes / LOOKUP_SHARE).min(LOOKUP_BYTES_MAX);
        let tables = Config::new(directory, sequence.clone(), visible.clone())
            .use_cache(Arc::new(Cache::with_capacity_bytes(options.cache_bytes - lookup_bytes)))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(OPEN_FILES))))
            .filter_policy(FilterPolicy::all(FilterPolicyEntry::Bloom(bloom)))
            // Partition filters and indexes into blocks. A whole filter or index has megabytes: a look-up that misses the cache
            // would read all of it, and the cache, which has four shards for each core, keeps nothing that is larger than a
            // shard.
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
            .with_compaction_filter_factory(Some(Arc::clone(&compaction_filter) as Arc<dyn Factory>))
            .open()
            .map_err(|error| match error {
                // The library sought a table's trailer before the start of its file.
                lsm_tree::Error::Io(cause) if exists && cause.kind() == io::ErrorKind::InvalidInput => {
                    Error::Damaged { action: "open", cause: format!("a table is cut: {cause}") }
                }
                error => failed("open")(error),
            })?;
        // New writes need sequence numbers above all existing ones.
        let next = tables.get_highest_persisted_seqno().map_or(0, |highest| highest + 1);
        sequence.set(next);
        visible.set(next);
        current.lock();
        current.unlock(|| Some(tables.current_version().id()));
        Ok(Self {
            tables,
            scheduler: Mutex::default(),
            compaction_filter,
            filters: TableFilters::default(),
            filtered_rows_max: usize::try_from(options.write_buffer_bytes / 64).unwrap_or(usize::MAX),
            lookups: Arc::new(LookupCache::new(lookup_bytes as usize)),
            versions: AtomicU64::new(1),
            leftovers: Leftovers::new(directory),
            current,
        })
    }

    /// Locks the manifest for an update, after rolling back one that failed halfway.
    fn lock_manifest(&self) -> io::Result<UnlockManifest<'_>> {
        self.current.lock();
        let unlock = UnlockManifest(self);
        self.current.roll_back().map(|()| unlock)
    }

    /// The current version of the tables.
    pub(super) fn version(&self, generation: &Arc<Generation>) -> Version {
        let AnyTree::Standard(tree) = &self.tables else { unreachable!("key-value separation is off") };
        let tables = tree.current_version();
        self.leftovers.protect(tables.iter_tables().map(lsm_tree::Table::id));
        let newest = tables.iter_levels().next().into_iter().flat_map(|level| level.list_ids()).insert_all();
        self.filters.retain(&newest);
        let overdue = newest.len().saturating_sub(LEVEL_0_TABLES);
        self.compaction_filter.control.overdue.store(overdue.try_into().unwrap_or(u32::MAX), Relaxed);
        if generation.damaged.load(Relaxed) {
            self.unthrottle();
        }
        let runs = tables.iter_levels().flat_map(|level| level.iter());
        let runs = Vec::from_iter(
            runs.map(|run| (self.filters.of_run(run.iter().map(lsm_tree::Table::id)), Arc::clone(run))),
        );
        let (lookups, version) = (Arc::clone(&self.lookups), self.versions.fetch_add(1, Relaxed));
        let find = move |key: &[u8]| {
            let hash = standard_bloom::Builder::get_hash(key);
            if let Some(known) = lookups.get(version, key, hash) {
                return Ok(known);
            }
            let probe = Probe::new(hash);
            let runs = runs
                .iter()
                .filter(|(filter, _)| filter.as_ref().is_none_or(|filter| filter.may_hold(&probe)));
            let mut tables = runs.filter_map(|(_, run)| run.get_for_key(key)).peekable();
            if tables.peek().is_none() {
                return Ok(None);
            }
            let row = tables.find_map(|table| table.get(key, SeqNo::MAX, hash).transpose()).transpose()?;
            let value = row.as_ref().filter(|row| !row.is_tombstone()).map(|row| &row.value[..]);
            lookups.insert(version, key, hash, value);
            Ok(value.map(Bytes::copy_from_slice))
        };
        let all = tree.get_version_history_lock().latest_version();
        let range = move |bounds: Bounds| {
            let rows = lsm_tree::Tree::create_internal_range(all.clone(), &bounds, SeqNo::MAX, None);
            Box::new(rows) as RowsOnDisk
        };
        Version {
            find: Box::new(find),
            range: Box::new(range),
            empty_ranges: EmptyRanges::default(),
            generation: Arc::clone(generation),
        }
    }

    /// Writes sorted rows atomically and durably. `None` writes a tombstone.
    ///
    /// # Errors
    /// If the disk fails or is full. Nothing has changed then, and after a full disk the write may be retried.
    pub(super) fn write<K: Into<UserKey>, V: Into<UserValue>>(
        &self,
        rows: impl Iterator<Item = (K, Option<V>)>,
    ) -> Result<(), Error> {
        let mut hashes = Vec::new();
        let before = self.newest_tables();
        let mut ingestion = self.tables.ingestion().map_err(failed("write"))?;
        for (key, value) in rows {
            let key = key.into();
            hashes.extend(
                (hashes.len() < self.filtered_rows_max).then(|| standard_bloom::Builder::get_hash(&key)),
            );
            match value {
                Some(value) => ingestion.write(key, value),
                None => ingestion.write_tombstone(key),
            }
            .map_err(failed("write"))?;
        }
        let unlock = self.lock_manifest().map_err(|error| Error::of_io("write", &error))?;
        ingestion.finish().map_err(failed("write"))?;
        drop(unlock);
        if hashes.len() < self.filtered_rows_max {
            // Compactions only remove tables from level 0, so the new ones are this flush's.
            self.filters.insert(self.newest_tables().difference(&before).copied(), &hashes);
        }
        Ok(())
    }

    /// The tables of the first level, which a read looks into before all others.
    fn newest_tables(&self) -> BTreeSet<u64> {
        let version = self.tables.current_version();
        version.iter_levels().next().into_iter().flat_map(|level| level.list_ids()).insert_all()
    }

    /// Sets the live spaces. Compactions drop the rows of all others, so call it only once the disk agrees.
    pub(super) fn keep_only(&self, live: BTreeSet<Space>) {
        let mut spaces = lock(&self.compaction_filter.spaces);
        let ended = spaces.difference(&live).count() as u32;
        *spaces = live;
        // A dropped space has no tombstones that would trigger a full compaction.
        let ended = self.compaction_filter.ended.fetch_add(ended, Relaxed) + ended;
        if ended > 0 && ended as usize * SPACES_PER_ENDED >= spaces.len() {
            self.request_full_compaction();
        }
    }

    /// Runs the next compaction that is due. Returns whether there was one. `is_idle`: hardly anything is being written.
    ///
    /// # Errors
    /// If the disk fails, is full, or a table is damaged. All rows are as they were.
    pub(super) fn compact(&self, is_idle: bool) -> Result<bool, Error> {
        let mut unlock = self.lock_manifest().map_err(|error| Error::of_io("merge", &error))?;
        let step = {
            // The levels are read under the lock, so they include every step that has ended.
            let mut scheduler = lock(&self.scheduler);
            scheduler.begin(&self.levels(), is_idle)
        };
        let Some(step) = step else { return Ok(false) };
        let strategy: Arc<dyn CompactionStrategy> = match step {
            Step::Move(level) => Arc::new(MoveDown(level, level + 1)),
            Step::Merge { from, into, .. } => {
                // Flushes go on during a merge. Its filter takes the lock again after the last row.
                drop(unlock);
                unlock = UnlockManifest(self);
                Arc::new(PullDown(from, into))
            }
        };
        // Old versions of rows can all go, because a [`Version`] holds tables, not sequence numbers.
        let compacted = self.tables.compact(strategy, SeqNo::MAX);
        drop(unlock);
        lock(&self.scheduler).end(step, compacted.is_ok());
        match compacted {
            _ if self.is_stopped() => Ok(false),
            compacted => compacted.map(|()| true).map_err(failed("merge")),
        }
    }

    fn levels(&self) -> [Level; LEVELS] {
        let mut levels = [Level::default(); LEVELS];
        for (own, level) in levels.iter_mut().zip(self.tables.current_version().iter_levels()) {
            (own.runs, own.tables, own.bytes) = (level.run_count(), level.table_count(), level.size());
            for table in level.iter().flat_map(|run| run.iter()) {
                own.rows += table.metadata.item_count;
                own.tombstones += table.tombstone_count();
            }
        }
        levels
    }

    /// Returns the count of [`Self::full_compactions`] that includes the request.
    pub(super) fn request_full_compaction(&self) -> u64 {
        self.compaction_filter.ended.store(0, Relaxed);
        lock(&self.scheduler).request_full()
    }

    pub(super) fn full_compactions(&self) -> u64 {
        lock(&self.scheduler).completed()
    }

    /// The files of tables that compactions have replaced. Some may be gone already.
    pub(super) fn obsolete_files(&self) -> Vec<PathBuf> {
        let protected = self.leftovers.protected();
        let current =
            self.tables.current_version().iter_tables().map(lsm_tree::Table::id).insert_all::<BTreeSet<_>>();
        protected.into_iter().filter(|(id, _)| !current.contains(id)).map(|(_, path)| path).collect()
    }

    /// Removes the files of failed flushes and compactions, and returns whether it succeeded. None may be running.
    pub(super) fn remove_leftovers(&self) -> bool {
        self.leftovers.protect(self.tables.current_version().iter_tables().map(lsm_tree::Table::id));
        let removed = self.lock_manifest().and_then(|_unlock| self.leftovers.remove());
        removed
            .inspect_err(|error| {
                tracing::debug!("unfinished tables of the graph store stay for now: {error}");
            })
            .is_ok()
    }

    /// Aborts any running compaction and all later ones. The tables stay unchanged.
    pub(super) fn stop_merging(&self) {
        self.compaction_filter.control.stop.store(true, Relaxed);
    }

    /// Disables compaction throttling until the next version, because a caller is waiting.
    pub(super) fn unthrottle(&self) {
        self.compaction_filter.control.overdue.store(OVERDUE_MAX, Relaxed);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.compaction_filter.control.stop.load(Relaxed)
    }

    /// The number of level-0 runs, which a read checks before the sorted levels.
    pub(super) fn newest_runs(&self) -> usize {
        self.tables.l0_run_count()
    }

    /// Bytes on disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.tables.disk_space()
    }
}

type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);
type RowOnDisk = lsm_tree::Result<InternalValue>;
type RowsOnDisk = Box<dyn DoubleEndedIterator<Item = RowOnDisk>>;
type Find = dyn Fn(&[u8]) -> lsm_tree::Result<Option<Bytes>> + Send + Sync;
type Range = dyn Fn(Bounds) -> RowsOnDisk + Send + Sync;

/// An immutable snapshot of the tables. Their files are kept until it is dropped.
pub(super) struct Version {
    // The library's types for this cannot be named.
    find: Box<Find>,
    range: Box<Range>,
    pub(super) empty_ranges: EmptyRanges,
    // Declared last, so that the tables are closed before the directory can be deleted.
    generation: Arc<Generation>,
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Version")
    }
}

impl Version {
    /// The value of a key.
    ///
    /// # Errors
    /// If the disk fails or a table is damaged.
    pub(super) fn get(&self, space: Space, rest: &[u8]) -> Result<Option<Bytes>, Error> {
        let found = match [0; SHORT_KEY_BYTES].get_mut(..size_of::<Space>() + rest.len()) {
            Some(key) => {
                key[..size_of::<Space>()].copy_from_slice(&space.0.to_be_bytes());
                key[size_of::<Space>()..].copy_from_slice(rest);
                (self.find)(key)
            }
            None => (self.find)(&space.key(rest)),
        };
        found.map_err(failed("read")).inspect_err(|error| self.note(error))
    }

    /// The rows in `start..end`. Nothing follows an error.
    pub(super) fn range(
        &self,
        start: Vec<u8>,
        end: Option<Vec<u8>>,
    ) -> impl DoubleEndedIterator<Item = Result<(UserKey, UserValue), Error>> {
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        let rows = (self.range)((Bound::Included(start), end));
        // The library would skip an unreadable block, or retry an index forever.
        UntilFailure(Some(rows)).map(|row| match row {
            Ok(row) => Ok((row.key.user_key, row.value)),
            Err(error) => Err(failed("read")(error)).inspect_err(|error| self.note(error)),
        })
    }

    fn note(&self, error: &Error) {
        if matches!(error, Error::Damaged { .. }) {
            self.generation.damaged.store(true, Relaxed);
        }
    }
}

/// Rows, up to the first that cannot be read.
struct UntilFailure(Option<RowsOnDisk>);

impl UntilFailure {
    fn read(&mut self, next: fn(&mut RowsOnDisk) -> Option<RowOnDisk>) -> Option<RowOnDisk> {
        Some(next(self.0.as_mut()?)?.inspect_err(|_| self.0 = None))
    }
}

impl Iterator for UntilFailure {
    type Item = RowOnDisk;

    fn next(&mut self) -> Option<RowOnDisk> {
        self.read(Iterator::next)
    }
}

impl DoubleEndedIterator for UntilFailure {
    fn next_back(&mut self) -> Option<RowOnDisk> {
        self.read(DoubleEndedIterator::next_back)
    }
}

/// Decides which rows a compaction keeps, and whether it continues.
#[derive(Debug)]
struct CompactionFilter {
    spaces: Mutex<BTreeSet<Space>>,
    /// Spaces dropped since the last full compaction was requested.
    ended: AtomicU32,
    control: Arc<CompactionControl>,
    current: Arc<Current>,
}

impl CompactionFilter {
    fn new(current: &Arc<Current>) -> Self {
        Self {
            spaces: Mutex::default(),
            ended: AtomicU32::default(),
            control: Arc::default(),
            current: Arc::clone(current),
        }
    }
}

/// Signals to a running compaction.
#[derive(Debug, Default)]
struct CompactionControl {
    stop: AtomicBool,
    /// Level-0 tables beyond the number that triggers a compaction.
    overdue: AtomicU32,
}

impl Factory for CompactionFilter {
    fn name(&self) -> &'static str {
        "living"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn RowFilter> {
        let spaces = lock(&self.spaces).clone();
        Box::new(Filter {
            spaces,
            last: None,
            control: Arc::clone(&self.control),
            throttle: CompactionThrottle::default(),
            current: Arc::clone(&self.current),
        })
    }
}

struct Filter {
    spaces: BTreeSet<Space>,
    /// The space of the last row, and whether it is live.
    last: Option<(Space, bool)>,
    control: Arc<CompactionControl>,
    throttle: CompactionThrottle,
    current: Arc<Current>,
}

impl RowFilter for Filter {
    fn filter_item(&mut self, row: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let CompactionControl { stop, overdue } = &*self.control;
        self.throttle.step(|| overdue.load(Relaxed));
        if stop.load(Relaxed) {
            return Err(io::Error::other("the store is closed").into());
        }
        let space = Space::of(row.key());
        let is_live = match self.last {
            Some((last, is_live)) if last == space => is_live,
            _ => space == Space::OWN || self.spaces.contains(&space),
        };
        self.last = Some((space, is_live));
        // A dropped space is never read again, so it is harmless if older rows resurface there.
        Ok(if is_live { Verdict::Keep } else { Verdict::Destroy })
    }

    /// The library updates the manifest next and cannot be told to fail, so this waits until a pending rollback succeeds. A store
    /// that is closing does not wait for a disk that keeps failing.
    fn finish(self: Box<Self>) {
        loop {
            self.current.lock();
            if self.current.roll_back().is_ok() || self.control.stop.load(Relaxed) {
                return;
            }
            self.current.unlock(|| None);
            std::thread::park_timeout(RETRY_INTERVAL);
        }
    }
}
