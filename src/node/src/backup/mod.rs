//! Backups: a directory with one snapshot per partition, and how a cluster begins from one.
//!
//! ```text
//! BACKUP/partition-00000.snapshot   the partition's whole state: docs/graph-format.md
//! BACKUP/…
//! BACKUP/backup.json                written last: without it the backup is not complete
//! ```
//!
//! A restore makes the data directory of a new cluster's only node. Others join it like any other cluster, and receive
//! what they shall hold; so there is one source, and no two nodes can begin with different states. Each partition goes on
//! at the log position it was saved at: so what the backup holds of positions and requests stays true. With another
//! number of partitions, the backup is first rewritten (`repartition`).

mod ingest;
#[cfg(not(madsim))]
pub mod recover;
mod repartition;
#[cfg(all(test, not(madsim)))]
mod tests;
mod writer;

use std::{
    ffi::OsStr,
    io::{self, BufReader, Write as _},
    path::{Path, PathBuf},
};

use data_encoding::BASE64;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::{
    placement::{GenesisMember, MetaGroup, NodeId, PartitionId, Register, Registers, TimeAnchors},
    raft::Position,
};
use kotoba_graph::{
    bulk::HistoryDigest,
    cut::Cut,
    history::Retention,
    snapshot::{self, ImportError, SnapshotHeader},
    watch::CachingStore,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{catalogue::Catalogue, config::Tuning, schema_history::SchemaHistory, settings::ClusterSettings},
};
use kotoba_runtime::fs::{self, File};
use kotoba_storage::{
    graph_store::{GraphStore, StoreError, TablesStore},
    sort::SortLimits,
    wal::{DataDirLock, LOCK_FILE, LogId, OsDisk, WalOptions, WalWriter},
};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

pub use self::repartition::Repartitioning;
use self::repartition::Rewritten;
#[cfg(not(madsim))]
pub use self::writer::{BackupWriter, Shape};
use super::{
    data_dir::identity::{self, Genesis, Identity},
    state::{first_state, graph_dir},
};

/// The file that makes a backup complete.
pub const MANIFEST: &str = "backup.json";
const ANCHORS: &str = "anchors.json";
/// Of a backup with partitions above the first feature level: programs that cannot do more refuse it.
const FORMAT_LEVELS: u32 = 2;
/// Of one with a number or registers.
const FORMAT_NUMBERED: u32 = 3;
/// Of one that names commits or has settings.
const FORMAT_COMMITS: u32 = 4;
const FORMAT: u32 = 1;
/// The cluster id of a backup that `import --to-backup` has written.
pub const IMPORTED: &str = "offline import";
/// Where a directory's files are until all of them are there.
const UNFINISHED: &str = "unfinished";
/// Where a repartitioned backup is within that, until it is restored.
const REWRITTEN: &str = "rewritten";
const SORT_LIMITS: SortLimits = if cfg!(test) { SortLimits::TINY } else { SortLimits::DEFAULT };

/// What `backup.json` says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    format: u32,
    /// The cluster that was saved.
    pub cluster_id: String,
    pub(crate) replication_factor: u32,
    /// The backup is what the partitions hold below it. Without it: all they hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    number: Option<u64>,
    /// The meta group's: indexes, constraints and users. Base64, with their CRC-32 behind them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    registers: Option<String>,
    /// In order of their numbers.
    pub partitions: Vec<SavedPartition>,
}

/// One partition of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedPartition {
    pub(crate) file: String,
    pub bytes: u64,
    /// The log index of the state.
    pub(crate) index: u64,
    /// Its digest, hex.
    pub digest: String,
    /// Its feature level. The file says it.
    #[serde(skip)]
    level: FeatureLevel,
}

impl SavedPartition {
    fn new(partition: PartitionId, bytes: u64, header: &SnapshotHeader, level: FeatureLevel) -> Self {
        let (index, digest) = (header.position.index.0, format!("{:032x}", header.digest));
        Self { file: file_name(partition), bytes, index, digest, level }
    }
}

impl Manifest {
    pub fn new(cluster_id: String, replication_factor: u32, partitions: Vec<SavedPartition>) -> Self {
        let format = match partitions.iter().map(|saved| saved.level).max().unwrap_or_default() {
            FeatureLevel::FIRST => FORMAT,
            level if level < FeatureLevel::COMMIT_IDS => FORMAT_LEVELS,
            _ => FORMAT_COMMITS,
        };
        Self { format, cluster_id, replication_factor, number: None, registers: None, partitions }
    }

    /// The same with what the meta group has.
    pub fn with(self, number: Option<u64>, registers: &Registers) -> Self {
        let format = match number {
            _ if registers.need_level_10() => FORMAT_COMMITS,
            None if registers.version() == 0 => FORMAT,
            _ => FORMAT_NUMBERED,
        };
        let registers = (registers.version() > 0).then(|| {
            let bytes = registers.encode();
            BASE64.encode(&[&bytes[..], &crc32fast::hash(&bytes).to_le_bytes()].concat())
        });
        Self { format: format.max(self.format), number, registers, ..self }
    }

    /// The same backup, restored to an earlier snapshot. Its constraints are checked again. The flag tells whether the schema
    /// is known to be that of the time.
    ///
    /// # Errors
    /// If the backup has no such snapshot.
    pub fn rewound(self, to: Timestamp) -> Result<(Self, bool), ClusterError> {
        let refusal = |what| ClusterError::new(ErrorCode::Usage, what);
        let Some(own) = self.number else {
            return Err(refusal(
                "the backup has no timestamps: its cluster never had a transaction".to_owned(),
            ));
        };
        if to.0 > own {
            return Err(refusal(format!(
                "timestamp {to} is later than the backup, which has timestamp {own}"
            )));
        }
        let mut registers =
            self.registers().ok_or_else(|| unusable(Path::new(MANIFEST), &"its registers are damaged"))?;
        let (saved, mut history) = (
            Catalogue::decode(registers.get(Register::Catalogue))?,
            SchemaHistory::decode(registers.get(Register::SchemaHistory))?,
        );
        let mut catalogue = saved.clone();
        let is_known = history.rewind(&mut catalogue, to)?;
        if catalogue != saved {
            registers.set(Register::Catalogue, catalogue.encode());
            registers.set(Register::SchemaHistory, history.encode());
        }
        if saved.constraints().chain(catalogue.constraints()).next().is_some() {
            renew_constraints(&mut registers, 0)?;
        }
        Ok((self.with(Some(to.0), &registers), is_known))
    }

    /// The snapshot that a restore gives.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.number.map(Timestamp)
    }

    fn registers(&self) -> Option<Registers> {
        let Some(text) = &self.registers else { return Some(Registers::default()) };
        let bytes = BASE64.decode(text.as_bytes()).ok()?;
        let (bytes, sum) = bytes.split_last_chunk()?;
        Registers::decode(bytes).filter(|_| crc32fast::hash(bytes).to_le_bytes() == *sum)
    }

    /// Makes a backup complete whose files are durable.
    ///
    /// # Errors
    /// Where it cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(), ClusterError> {
        let path = dir.join(MANIFEST);
        let json = serde_json::to_vec_pretty(self).expect("texts and numbers always become JSON");
        let written =
            File::create(&path).and_then(|mut file| file.write_all(&json).and_then(|()| file.sync_all()));
        written.map_err(|error| unwritable(&path, &error))
    }

    /// Reads that of a backup.
    ///
    /// # Errors
    /// Where there is none, or it is of another format.
    pub fn read(dir: &Path) -> Result<Self, ClusterError> {
        let path = dir.join(MANIFEST);
        let bytes = fs::read(&path).map_err(|error| unusable(&path, &error))?;
        let manifest: Self = serde_json::from_slice(&bytes).map_err(|error| unusable(&path, &error))?;
        if (FORMAT..=FORMAT_COMMITS).contains(&manifest.format) {
            return Ok(manifest);
        }
        let what = format!("it has format {}, this program reads up to {FORMAT_COMMITS}", manifest.format);
        Err(unusable(&path, &what))
    }
}

/// The file of a partition.
pub fn file_name(partition: PartitionId) -> String {
    format!("partition-{:05}.snapshot", partition.0)
}

/// Reads a partition's file to its end, and says what is in it.
///
/// # Errors
/// Where it cannot be read, is damaged or another partition's.
pub fn inspect(dir: &Path, partition: PartitionId) -> Result<SavedPartition, ClusterError> {
    let path = dir.join(file_name(partition));
    let read = || -> Result<_, ImportError> {
        let opened = File::open(&path)?;
        let bytes = opened.metadata()?.len();
        let (header, level) = snapshot::inspect(partition.group(), &mut BufReader::new(opened))?;
        Ok(SavedPartition::new(partition, bytes, &header, level))
    };
    read().map_err(|error| unusable(&path, &error))
}

/// Checks that a partition's file still has the snapshot at a timestamp.
///
/// # Errors
/// If collection had passed it when the file was written.
pub fn check_retained(dir: &Path, partition: PartitionId, timestamp: Timestamp) -> Result<Cut, ClusterError> {
    let path = dir.join(file_name(partition));
    survey(&path, partition, Some(timestamp)).map(|(.., cut)| cut).map_err(|error| failed(&path, error))
}

/// Writes the cluster's time anchors beside the manifest, where released programs do not look.
///
/// # Errors
/// If the file cannot be written.
pub fn write_anchors(dir: &Path, anchors: &TimeAnchors) -> Result<(), ClusterError> {
    let (path, json) = (dir.join(ANCHORS), serde_json::to_vec(anchors).expect("numbers always become JSON"));
    let written =
        File::create(&path).and_then(|mut file| file.write_all(&json).and_then(|()| file.sync_all()));
    written.map_err(|error| unwritable(&path, &error))
}

/// The time anchors of a backup. One from before feature level 9 has none.
///
/// # Errors
/// If the file is damaged.
pub fn read_anchors(dir: &Path) -> Result<TimeAnchors, ClusterError> {
    let path = dir.join(ANCHORS);
    match fs::read(&path) {
        Ok(json) => serde_json::from_slice(&json).map_err(|error| unusable(&path, &error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(TimeAnchors::default()),
        Err(error) => Err(unusable(&path, &error)),
    }
}

/// Verifies the checksums of a partition's file, and finds what a restore at this number leaves out.
fn survey(
    path: &Path,
    partition: PartitionId,
    below: Option<Timestamp>,
) -> Result<(SavedPartition, Position, Cut), ImportError> {
    let mut file = File::open(path)?;
    let header = SnapshotHeader::read(&mut file)?;
    if header.group != partition.group() {
        return Err(ImportError::OtherGroup(header.group.0));
    }
    let cut = Cut::survey(header.group, &mut BufReader::new(File::open(path)?), below)?;
    Ok((SavedPartition::new(partition, file.metadata()?.len(), &header, cut.level), header.position, cut))
}

/// Tells a fault of the backup's file from one of the new directory.
fn failed(path: &Path, error: ImportError) -> ClusterError {
    match error {
        ImportError::Store(StoreError::Damaged(what)) => unusable(path, &ImportError::Damaged(what)),
        ImportError::Store(error @ StoreError::Expired { .. }) => {
            ClusterError::new(ErrorCode::Expired, format!("{}: {error}", path.display()))
        }
        ImportError::Store(error) => error.into(),
        error => unusable(path, &error),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn unsortable(error: io::Error) -> StoreError {
    StoreError::Io { action: "sort rows in a temporary file", cause: error.to_string() }
}

fn unusable(path: &Path, problem: &impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Backup, format!("{}: {problem}", path.display()))
}

/// Has a new cluster create its constraints again, under a version above this one.
fn renew_constraints(registers: &mut Registers, above: u64) -> Result<(), ClusterError> {
    let mut catalogue = Catalogue::decode(registers.get(Register::Catalogue))?;
    catalogue.version = catalogue.version.max(above) + 1;
    catalogue.rules.iter_mut().for_each(|rule| rule.is_ready = !rule.is_constraint());
    registers.set(Register::Catalogue, catalogue.encode());
    Ok(())
}

/// The first node of a new cluster.
#[derive(Clone, Copy, Debug)]
pub struct FirstNode<'a> {
    pub id: &'a NodeId,
    pub address: &'a str,
    pub data_dir: &'a Path,
    /// Without it, that of the backup.
    pub replication_factor: Option<u32>,
    pub tuning: &'a Tuning,
    pub max_feature_level: FeatureLevel,
}

/// What a new cluster takes over from the saved one, beside its partitions and registers.
struct Inheritance {
    anchors: TimeAnchors,
    /// The lowest feature level of the new cluster.
    level: FeatureLevel,
    /// The saved cluster's id, and the backup's timestamp.
    ancestor: String,
    timestamp: u64,
}

/// Tells a user what a restore to a past timestamp has in place of erased versions.
pub fn erasure_notice<'c>(cuts: impl Iterator<Item = &'c Cut>) -> Option<String> {
    let (nodes, edges) =
        cuts.fold((0, 0), |(nodes, edges), cut| (nodes + cut.erased_nodes, edges + cut.erased_edges));
    (nodes + edges > 0).then(|| {
        format!(
            "history was erased after that time: {nodes} nodes are restored in their earliest remaining versions, and {edges} \
             relationships are left out"
        )
    })
}

/// A complete backup whose checksums are right.
pub struct Backup<'a> {
    dir: &'a Path,
    manifest: &'a Manifest,
    /// The highest feature level of a partition.
    level: FeatureLevel,
    /// One for each partition.
    cuts: Vec<Cut>,
    positions: Vec<Position>,
    /// Those of the new cluster.
    registers: Registers,
    /// Hears of each step: see [`Backup::steps`].
    progress: &'a dyn Fn(),
}

impl<'a> Backup<'a> {
    /// How often checking and restoring read or write a partition.
    pub fn steps(manifest: &Manifest, repartitioning: Option<Repartitioning>) -> u64 {
        // A new partition is written, checked, restored and verified.
        2 * manifest.partitions.len() as u64 + repartitioning.map_or(0, |new| 4 * u64::from(new.partitions))
    }

    /// Reads all of a backup once: a damaged one is refused before anything begins with it. Each partition is read a
    /// second time when it is restored, which also checks its blocks.
    ///
    /// # Errors
    /// Where a file is missing, damaged, or not the one that was saved.
    pub fn check(
        dir: &'a Path,
        manifest: &'a Manifest,
        progress: &'a dyn Fn(),
    ) -> Result<Self, ClusterError> {
        let mut registers = manifest
            .registers()
            .ok_or_else(|| unusable(&dir.join(MANIFEST), &"its registers are damaged"))?;
        if manifest.partitions.is_empty() {
            return Err(unusable(&dir.join(MANIFEST), &"it names no partition"));
        }
        let mut level = if registers.version() > 0 { FeatureLevel::CATALOGUE } else { FeatureLevel::FIRST };
        if !registers.get(Register::Retention).is_empty() {
            level = FeatureLevel::CHANGE_ROWS;
        }
        if registers.need_level_10() {
            level = FeatureLevel::COMMIT_IDS;
        }
        let (mut cuts, mut positions) = (Vec::new(), Vec::new());
        for (partition, saved) in (0..).map(PartitionId).zip(&manifest.partitions) {
            let path = dir.join(file_name(partition));
            let (found, position, cut) = survey(&path, partition, manifest.number.map(Timestamp))
                .map_err(|error| failed(&path, error))?;
            // Programs of lower levels cannot read a partition whose history is truncated.
            level = level
                .max(found.level)
                .max(cut.horizon.as_ref().map_or(FeatureLevel::FIRST, |_| FeatureLevel::CHANGE_ROWS));
            if found != (SavedPartition { level: found.level, ..saved.clone() }) {
                return Err(unusable(&dir.join(&saved.file), &"it is not the file that was saved"));
            }
            cuts.push(cut);
            positions.push(position);
            progress();
        }
        // Partitions refuse writers who know earlier constraints than they do, and check no single write against later ones.
        let version = Catalogue::decode(registers.get(Register::Catalogue))?.version;
        if cuts.iter().any(|cut| cut.constraints != version) {
            renew_constraints(&mut registers, cuts.iter().map(|cut| cut.constraints).fold(0, u64::max))?;
        }
        Ok(Self { dir, manifest, level, cuts, positions, registers, progress })
    }

    /// Makes the data directory of a new cluster's first node, which holds everything of the backup. No node
    /// starts with a part of it. After repartitioning it returns the history, which was read back and compared.
    ///
    /// # Errors
    /// Where the directory is not empty or cannot be written, or the backup cannot be read any more.
    pub fn restore(
        &self,
        node: FirstNode<'_>,
        repartitioning: Option<Repartitioning>,
    ) -> Result<Option<HistoryDigest>, ClusterError> {
        let anchors = read_anchors(self.dir)?;
        // Any other backup is of release 0.2 or earlier. Its cluster begins at its level, and so keeps its defaults.
        let is_recent = self.level >= FeatureLevel::CHANGE_ROWS
            || !anchors.is_empty()
            || self.manifest.cluster_id == IMPORTED;
        let level = if is_recent { node.max_feature_level } else { FeatureLevel::FIRST };
        let (ancestor, timestamp) = (self.manifest.cluster_id.clone(), self.manifest.number.unwrap_or(0));
        let inheritance = &Inheritance { anchors, level, ancestor, timestamp };
        let unfinished = Unfinished::begin(node.data_dir)?;
        let node = FirstNode { data_dir: unfinished.path(), ..node };
        let history = match repartitioning {
            None => self.found(node, inheritance).map(|_| None)?,
            Some(wanted) => {
                let dir = node.data_dir.join(REWRITTEN);
                std::fs::create_dir(&dir).map_err(|error| unwritable(&dir, &error))?;
                let rewritten = Rewritten::write(self, wanted, &dir)?;
                let store =
                    Backup::check(&dir, &rewritten.manifest, self.progress)?.found(node, inheritance)?;
                std::fs::remove_dir_all(&dir).map_err(|error| unwritable(&dir, &error))?;
                rewritten.verify(&store, self.progress)?;
                Some(rewritten.history)
            }
        };
        first_state::mark(unfinished.path())?;
        // A log without an identity is refused: nothing can begin on a part of this.
        unfinished.finish(Some("wal"), identity::FILE)?;
        Ok(history)
    }

    /// See [`erasure_notice`].
    pub fn erasure_notice(&self) -> Option<String> {
        erasure_notice(self.cuts.iter())
    }

    /// Writes the identity, store and log of a cluster's only member.
    fn found(
        &self,
        node: FirstNode<'_>,
        inheritance: &Inheritance,
    ) -> Result<CachingStore<TablesStore>, ClusterError> {
        let FirstNode { id, address, data_dir, replication_factor, tuning, .. } = node;
        let (level, mut registers) = (self.level.max(inheritance.level), self.registers.clone());
        if level >= FeatureLevel::COMMIT_IDS {
            let mut settings = ClusterSettings::decode(registers.get(Register::Settings));
            settings.add_ancestor(&inheritance.ancestor);
            registers.set(Register::Settings, settings.encode());
        }
        let mut identity = Identity::open(data_dir, id)?;
        let incarnation = identity.incarnation();
        let member = GenesisMember { node_id: id.clone(), address: address.to_owned(), incarnation };
        let membership = identity.found(Genesis {
            members: vec![member],
            partition_count: self.partition_count(),
            replication_factor: replication_factor.unwrap_or(self.manifest.replication_factor),
        })?;
        Identity::mark(data_dir, level)?;
        self.ingest(data_dir, &tuning.store)?;
        // As a node has it: for another type of store the whole graph would be compiled again.
        let store = CachingStore::new(graph_dir::open(data_dir, &tuning.store)?);
        let options =
            WalOptions { segment_bytes: tuning.log.segment_bytes, ..WalOptions::new(LogId(incarnation.0)) };
        let (mut writer, _) = WalWriter::open(OsDisk::open(&data_dir.join("wal"))?, options)?;
        // Readers would miss what has a larger number than they get.
        let retention = Retention::decode(self.registers.get(Register::Retention)).unwrap_or_default();
        let issued = retention.horizon().max(retention.erased).0.max(inheritance.timestamp);
        let numbers = self.cuts.iter().map(|cut| cut.clock.0).fold(issued, u64::max);
        let first = MetaGroup::new(membership.first_state()?.into_state(), level)
            .with(numbers, registers)
            .with_anchors(&inheritance.anchors);
        first_state::begin(&store, &mut writer, membership, &first, |store, partition| {
            if !self.is_ingestible(partition) {
                self.import(store, partition)?;
                (self.progress)();
            }
            Ok(self.positions[partition.0 as usize])
        })?;
        writer.close()?;
        Ok(store)
    }

    /// Puts a partition's state into an open store.
    fn import<S: GraphStore>(&self, store: &S, partition: PartitionId) -> Result<(), ClusterError> {
        let (path, cut) = (self.dir.join(file_name(partition)), &self.cuts[partition.0 as usize]);
        let imported = File::open(&path)
            .map_err(ImportError::Read)
            .and_then(|file| snapshot::import_cut(store, partition.group(), &mut BufReader::new(file), cut));
        imported.map(drop).map_err(|error| failed(&path, error))
    }

    fn partition_count(&self) -> u32 {
        u32::try_from(self.cuts.len()).unwrap_or(u32::MAX)
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partition_count()).map(PartitionId)
    }
}

/// A directory that is filled as a whole: its files come to their place when all are there, and last of all the one
/// without which the others are nothing. Until then nobody else can use it.
///
/// Nothing is built beside it: it may be a mount point, or have a name that leads elsewhere.
#[derive(Debug)]
pub struct Unfinished {
    target: PathBuf,
    path: PathBuf,
    _lock: DataDirLock,
}

impl Unfinished {
    /// Begins to fill a directory that is empty or does not exist. What an earlier attempt left in it is removed.
    ///
    /// # Errors
    /// Where there is anything else in it, it is in use, or it cannot be written.
    pub fn begin(target: &Path) -> Result<Self, ClusterError> {
        let failed = |error: io::Error| unwritable(target, &error);
        fs::create_private_dir(target).map_err(failed)?;
        // Before a lock is put into what is somebody's, and once more when nobody else can begin there.
        check_empty(target)?;
        let lock = DataDirLock::acquire(target)?;
        check_empty(target)?;
        let path = target.join(UNFINISHED);
        match std::fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
        std::fs::create_dir(&path).map_err(failed)?;
        Ok(Self { target: target.into(), path, _lock: lock })
    }

    /// Where its files go until it is finished.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Puts the files, which must be durable, in their place, in this order: `first`, all others, `last`.
    ///
    /// # Errors
    /// Where that cannot be done: the directory is then of no use.
    pub fn finish(self, first: Option<&str>, last: &str) -> Result<(), ClusterError> {
        let put = |name: &OsStr| fs::rename(self.path.join(name), self.target.join(name));
        let finish = || {
            File::open(&self.path)?.sync_all()?;
            if let Some(name) = first {
                put(name.as_ref())?;
                File::open(&self.target)?.sync_all()?;
            }
            for entry in std::fs::read_dir(&self.path)? {
                let name = entry?.file_name();
                if name != last {
                    put(&name)?;
                }
            }
            File::open(&self.target)?.sync_all()?;
            put(last.as_ref())?;
            File::open(&self.target)?.sync_all()?;
            // The directory's own name may be new.
            match std::fs::canonicalize(&self.target)?.parent() {
                Some(parent) => File::open(parent)?.sync_all(),
                None => Ok(()),
            }
        };
        finish().map_err(|error| unwritable(&self.target, &error))
    }
}

impl Drop for Unfinished {
    /// What was not finished is no use to anybody, and takes room.
    fn drop(&mut self) {
        // Where it cannot be removed the next attempt says why.
        let _ = std::fs::remove_dir_all(&self.path);
        let _ = std::fs::remove_file(self.target.join(LOCK_FILE));
        // Which only an empty one lets happen.
        let _ = std::fs::remove_dir(&self.target);
    }
}

fn check_empty(target: &Path) -> Result<(), ClusterError> {
    for entry in std::fs::read_dir(target).map_err(|error| unwritable(target, &error))? {
        let name = entry.map_err(|error| unwritable(target, &error))?.file_name();
        if name != UNFINISHED && name != LOCK_FILE && name != "lost+found" {
            let what = format!("{} is not empty, and nothing in it may be replaced", target.display());
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
    }
    Ok(())
}

pub fn unwritable(path: &Path, error: &io::Error) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot write {}: {error}", path.display()))
}
