//! The manifest, which lists every group's sorted runs, and its file.
//!
//! Each flush and compaction writes a whole new manifest and renames it into place, so a crash leaves the old state or the new one.
//! The file holds it twice, in separate sectors, so that one bad sector does not lose the store.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Error,
    files::{FileId, sync_directory},
    filter::LINE_BYTES,
    key::{Family, GroupKey},
    parity::SECTOR_BYTES,
    run::{Run, Table},
};

pub(super) const FILE: &str = "manifest";
/// The next manifest. Without a manifest beside it, it marks a store whose creation has not finished.
pub(super) const NEXT_FILE: &str = "manifest.new";
/// A magic number, and the format of the tables.
const HEADER: [u8; 8] = *b"KDBTABL\x02";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// Every id in it is below this one.
    pub(super) next_id: u64,
    pub(super) groups: BTreeMap<GroupKey, Arc<GroupRuns>>,
    pub(super) files: BTreeMap<FileId, FileUsage>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct GroupRuns {
    #[serde(skip)]
    pub(super) incarnation: Incarnation,
    /// Each family's runs, newest first.
    pub(super) families: BTreeMap<Family, Vec<Arc<Run>>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FileUsage {
    /// The size without the parity.
    pub(super) bytes: u64,
    /// The bytes of its tables that are still part of a run.
    pub(super) live_bytes: u64,
    /// The groups that have had other tables in it. An erasure must rewrite the file.
    pub(super) former_groups: BTreeSet<GroupKey>,
}

/// A group from its first row until it is dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Incarnation(Arc<IncarnationState>);

#[derive(Debug, Default)]
struct IncarnationState {
    is_damaged: AtomicBool,
    /// The flushes below this id have a clone's first changes. After a restart, every merge with the oldest run includes them.
    prepared_below: AtomicU64,
}

impl PartialEq for Incarnation {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Incarnation {
    pub(super) fn is_damaged(&self) -> bool {
        self.0.is_damaged.load(Relaxed)
    }

    pub(super) fn prepared_below(&self) -> u64 {
        self.0.prepared_below.load(Relaxed)
    }

    pub(super) fn set_prepared_below(&self, id: u64) {
        self.0.prepared_below.store(id, Relaxed);
    }

    /// Fails once the group is damaged, so that its owner replaces it even if a compaction has found the damage.
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.is_damaged() { Err(Error::damaged("this group has a damaged table")) } else { Ok(()) }
    }

    /// Marks the group as damaged if the error says so.
    pub(super) fn note(&self, error: &Error) {
        self.0.is_damaged.fetch_or(matches!(error, Error::Damaged { .. }), Relaxed);
    }
}

impl GroupRuns {
    pub(super) fn runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.families.values().flatten()
    }
}

impl Manifest {
    /// Whether this incarnation of a group is the current one.
    pub(super) fn has(&self, group: GroupKey, incarnation: &Incarnation) -> bool {
        self.groups.get(&group).is_some_and(|own| own.incarnation == *incarnation)
    }

    /// The runs of a family of an existing group.
    pub(super) fn runs_mut(&mut self, group: GroupKey, family: Family) -> &mut Vec<Arc<Run>> {
        let group = Arc::make_mut(self.groups.get_mut(&group).expect("the group exists"));
        group.families.entry(family).or_default()
    }

    /// Gives a new group the runs of another, unless that is missing or damaged.
    pub(super) fn share_runs(&mut self, source: GroupKey, clone: GroupKey) {
        let intact = self.groups.get(&source).filter(|own| !own.incarnation.is_damaged());
        for (family, mut runs) in intact.map(|own| own.families.clone()).unwrap_or_default() {
            runs.iter_mut().for_each(|run| _ = Arc::make_mut(run).sources.insert(source));
            *self.runs_mut(clone, family) = runs;
        }
    }

    /// Records that the tables of a run no longer belong to its group, unless they are `kept`.
    pub(super) fn retire(&mut self, group: GroupKey, run: &Run, kept: impl Fn(&Table) -> bool) {
        for table in run.tables.iter().filter(|table| !kept(table)) {
            self.files
                .entry(table.file)
                .or_default()
                .former_groups
                .extend(run.sources.iter().chain([&group]));
        }
    }

    /// Counts each file's live bytes, and removes the files without any.
    pub(super) fn prune(&mut self) {
        self.files.values_mut().for_each(|file| file.live_bytes = 0);
        let tables = self.groups.values().flat_map(|group| group.runs()).flat_map(|run| &run.tables);
        // Clones share tables, which count once.
        for (file, _, bytes) in
            BTreeSet::from_iter(tables.map(|table| (table.file, table.offset, table.bytes())))
        {
            self.files.get_mut(&file).expect("a table's file is listed").live_bytes += bytes as u64;
        }
        self.files.retain(|_, file| file.live_bytes > 0);
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes =
            postcard::serialize_with_flavor(self, HEADER.to_vec()).expect("plain data always encodes");
        bytes.resize((bytes.len() + size_of::<u64>()).next_multiple_of(SECTOR_BYTES) - size_of::<u64>(), 0);
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        bytes
    }

    /// `None`: the bytes are damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (covered, _) =
            bytes.split_last_chunk().filter(|(covered, sum)| xxh3_64(covered).to_le_bytes() == **sum)?;
        postcard::from_bytes(covered.strip_prefix(&HEADER)?).ok().filter(Self::is_sound)
    }

    fn is_sound(&self) -> bool {
        let fits = |table: &Table| {
            let end = table.offset.checked_add(table.bytes() as u64);
            table.filter_bytes as usize >= LINE_BYTES
                && self.files.get(&table.file).zip(end).is_some_and(|(file, end)| end <= file.bytes)
        };
        let mut runs = self.groups.values().flat_map(|group| group.runs());
        runs.all(|run| !run.tables.is_empty() && run.tables.iter().all(fits))
    }

    pub(super) fn read(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let open = || File::open(&path).and_then(|file| Ok((file.metadata()?.len() / 2, file)));
        let (half, file) = open().map_err(Error::of_io("open"))?;
        let read_copy = |offset| {
            let mut bytes = vec![0; half as usize];
            file.read_exact_at(&mut bytes, offset).map_err(Error::of_io("open"))?;
            let cause = || format!("{} has a wrong checksum", path.display());
            Self::decode(&bytes).ok_or_else(|| Error::Damaged { action: "open", cause: cause() })
        };
        read_copy(0).or_else(|error| {
            read_copy(half)
                .inspect(|_| tracing::warn!("{error}, so its second copy is used; next: check the disk"))
        })
    }

    /// Writes the next manifest, and makes the names of new files durable. The state on disk is still the old one.
    pub(super) fn prepare(&self, directory: &Path) -> io::Result<()> {
        let mut file = File::create(directory.join(NEXT_FILE))?;
        file.write_all(&self.encode().repeat(2))?;
        file.sync_all()?;
        sync_directory(directory)
    }

    /// Switches to the prepared manifest. After an error, a restart may find either one.
    pub(super) fn commit(directory: &Path) -> io::Result<()> {
        fs::rename(directory.join(NEXT_FILE), directory.join(FILE))?;
        sync_directory(directory)
    }
}
