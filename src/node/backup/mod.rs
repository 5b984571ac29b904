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
//! at the log position it was saved at: so what the backup holds of positions and requests stays true.

#[cfg(not(madsim))]
pub(crate) mod recover;

use std::{
    ffi::OsStr,
    io::{self, BufReader, Write as _},
    path::{Path, PathBuf},
};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::{
    data_dir::identity::{self, Genesis, Identity},
    state::{first_state, graph_dir},
};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::{
        cut::Cut,
        snapshot::{self, ImportError, SnapshotHeader},
        watch::Watched,
    },
    level::FeatureLevel,
    placement::{GenesisMember, MetaGroup, NodeId, PartitionId, Register, RegisterChange, Registers},
    raft::Position,
    runtime::fs::{self, File},
    storage::{
        graph_store::GraphStore,
        wal::{DataDirLock, LOCK_FILE, LogId, OsDisk, WalOptions, WalWriter},
    },
    txn::Timestamp,
    types::{catalogue::Catalogue, config::Tuning},
};

/// The file that makes a backup complete.
pub(crate) const MANIFEST: &str = "backup.json";
/// Of a backup with partitions above the first feature level: programs that cannot do more refuse it.
const FORMAT_LEVELS: u32 = 2;
/// Of one with a number or registers.
const FORMAT_NUMBERED: u32 = 3;
const FORMAT: u32 = 1;
/// Where a directory's files are until all of them are there.
const UNFINISHED: &str = "unfinished";

/// What `backup.json` says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    format: u32,
    /// The cluster that was saved.
    pub(crate) cluster_id: String,
    pub(crate) replication_factor: u32,
    /// The backup is what the partitions hold below it. Without it: all they hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    number: Option<u64>,
    /// The meta group's: indexes, constraints and users. Base64, with their CRC-32 behind them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    registers: Option<String>,
    /// In order of their numbers.
    pub(crate) partitions: Vec<SavedPartition>,
}

/// One partition of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SavedPartition {
    pub(crate) file: String,
    pub(crate) bytes: u64,
    /// The log index of the state.
    pub(crate) index: u64,
    /// Its digest, hex.
    pub(crate) digest: String,
    /// Its feature level. The file says it.
    #[serde(skip)]
    level: FeatureLevel,
}

impl Manifest {
    pub(crate) fn new(cluster_id: String, replication_factor: u32, partitions: Vec<SavedPartition>) -> Self {
        let is_first = |saved: &SavedPartition| saved.level == FeatureLevel::FIRST;
        let format = if partitions.iter().all(is_first) { FORMAT } else { FORMAT_LEVELS };
        Self { format, cluster_id, replication_factor, number: None, registers: None, partitions }
    }

    /// The same with what the meta group has.
    pub(crate) fn with(self, number: Option<u64>, registers: &Registers) -> Self {
        let registers = (registers.version() > 0).then(|| {
            let bytes = registers.encode();
            BASE64.encode(&[&bytes[..], &crc32fast::hash(&bytes).to_le_bytes()].concat())
        });
        let format = if number.is_some() || registers.is_some() { FORMAT_NUMBERED } else { self.format };
        Self { format, number, registers, ..self }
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
    pub(crate) fn write(&self, dir: &Path) -> Result<(), ClusterError> {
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
    pub(crate) fn read(dir: &Path) -> Result<Self, ClusterError> {
        let path = dir.join(MANIFEST);
        let bytes = fs::read(&path).map_err(|error| unusable(&path, &error))?;
        let manifest: Self = serde_json::from_slice(&bytes).map_err(|error| unusable(&path, &error))?;
        if (FORMAT..=FORMAT_NUMBERED).contains(&manifest.format) {
            return Ok(manifest);
        }
        let what = format!("it has format {}, this program reads up to {FORMAT_NUMBERED}", manifest.format);
        Err(unusable(&path, &what))
    }
}

/// The file of a partition.
pub(crate) fn file_name(partition: PartitionId) -> String {
    format!("partition-{:05}.snapshot", partition.0)
}

/// Reads a partition's file to its end, and says what is in it.
///
/// # Errors
/// Where it cannot be read, is damaged or another partition's.
pub(crate) fn inspect(dir: &Path, partition: PartitionId) -> Result<SavedPartition, ClusterError> {
    let file = file_name(partition);
    let path = dir.join(&file);
    let read = || -> Result<_, ImportError> {
        let opened = File::open(&path)?;
        let bytes = opened.metadata()?.len();
        Ok((bytes, snapshot::inspect(partition.group(), &mut BufReader::new(opened))?))
    };
    let (bytes, (SnapshotHeader { position, digest, .. }, level)) =
        read().map_err(|error| unusable(&path, &error))?;
    Ok(SavedPartition { file, bytes, index: position.index.0, digest: format!("{digest:032x}"), level })
}

fn unusable(path: &Path, problem: &impl std::fmt::Display) -> ClusterError {
    ClusterError::new(ErrorCode::Backup, format!("{}: {problem}", path.display()))
}

/// Has a new cluster create its constraints again, under a version above this one.
fn renew_constraints(registers: &mut Registers, above: u64) -> Result<(), ClusterError> {
    let mut catalogue = Catalogue::decode(registers.get(Register::Catalogue))?;
    catalogue.version = catalogue.version.max(above) + 1;
    catalogue.rules.iter_mut().for_each(|rule| rule.is_ready = !rule.is_constraint());
    let (read, value) = (registers.version(), catalogue.encode());
    registers.apply(RegisterChange { register: Register::Catalogue, read, writer: 0, value });
    Ok(())
}

/// A complete backup that was found sound.
pub(crate) struct Backup<'a> {
    dir: &'a Path,
    manifest: &'a Manifest,
    /// The highest feature level of a partition.
    level: FeatureLevel,
    /// One for each partition.
    cuts: Vec<Cut>,
    registers: Registers,
    /// Hears of each partition that was read.
    progress: &'a dyn Fn(),
}

impl<'a> Backup<'a> {
    /// Reads all of a backup once: a damaged one is refused before anything begins with it. Each partition is read a
    /// second time when it is restored.
    ///
    /// # Errors
    /// Where a file is missing, damaged, or not the one that was saved.
    pub(crate) fn check(
        dir: &'a Path,
        manifest: &'a Manifest,
        progress: &'a dyn Fn(),
    ) -> Result<Self, ClusterError> {
        let registers = manifest
            .registers()
            .ok_or_else(|| unusable(&dir.join(MANIFEST), &"its registers are damaged"))?;
        let mut level = if registers.version() > 0 { FeatureLevel::CATALOGUE } else { FeatureLevel::FIRST };
        let mut cuts = Vec::new();
        for (partition, saved) in (0..).map(PartitionId).zip(&manifest.partitions) {
            let found = inspect(dir, partition)?;
            level = level.max(found.level);
            if found != (SavedPartition { level: found.level, ..saved.clone() }) {
                return Err(unusable(&dir.join(&saved.file), &"it is not the file that was saved"));
            }
            let (path, below) = (dir.join(&saved.file), manifest.number.map(Timestamp));
            let survey = || Cut::survey(partition.group(), &mut BufReader::new(File::open(&path)?), below);
            let cut = if found.level < FeatureLevel::TRANSACTIONS { Ok(Cut::default()) } else { survey() };
            cuts.push(cut.map_err(|error| unusable(&path, &error))?);
            progress();
        }
        Ok(Self { dir, manifest, level, cuts, registers, progress })
    }

    /// What the new cluster's meta group begins with. Readers would miss what has a larger number than they get, and partitions
    /// refuse writers who know earlier constraints than they do.
    fn meta(&self, first: MetaGroup) -> Result<MetaGroup, ClusterError> {
        let mut registers = self.registers.clone();
        let version = Catalogue::decode(registers.get(Register::Catalogue))?.version;
        if self.cuts.iter().any(|cut| cut.constraints != version) {
            // Until partitions have heard of them, single writes are not checked.
            renew_constraints(&mut registers, self.cuts.iter().map(|cut| cut.constraints).fold(0, u64::max))?;
        }
        let numbers = self.cuts.iter().map(|cut| cut.clock.0).max().unwrap_or(0);
        Ok(MetaGroup::new(first.into_state(), self.level).with(numbers, registers))
    }

    /// Puts a partition's state into a store. Returns its log position.
    ///
    /// # Errors
    /// Where the file cannot be read any more, or the store cannot be written.
    pub(crate) fn import<S: GraphStore>(
        &self,
        store: &S,
        partition: PartitionId,
    ) -> Result<Position, ClusterError> {
        let path = self.dir.join(file_name(partition));
        let imported = File::open(&path).map_err(ImportError::Read).and_then(|file| {
            snapshot::import_cut(
                store,
                partition.group(),
                &mut BufReader::new(file),
                &self.cuts[partition.0 as usize],
            )
        });
        match imported {
            Ok(header) => {
                (self.progress)();
                Ok(header.position)
            }
            Err(ImportError::Store(error)) => Err(error.into()),
            Err(error) => Err(unusable(&path, &error)),
        }
    }

    /// Makes the data directory of a new cluster's first node, which holds everything of the backup. No node
    /// starts with a part of it.
    ///
    /// # Errors
    /// Where the directory is not empty or cannot be written, or the backup cannot be read any more.
    pub(crate) fn restore(
        &self,
        node_id: &NodeId,
        address: &str,
        data_dir: &Path,
        replication_factor: Option<u32>,
        tuning: &Tuning,
    ) -> Result<(), ClusterError> {
        let unfinished = Unfinished::begin(data_dir)?;
        let mut identity = Identity::open(unfinished.path(), node_id)?;
        let incarnation = identity.incarnation();
        let member = GenesisMember { node_id: node_id.clone(), address: address.to_owned(), incarnation };
        let membership = identity.found(Genesis {
            members: vec![member],
            partition_count: u32::try_from(self.manifest.partitions.len()).unwrap_or(u32::MAX),
            replication_factor: replication_factor.unwrap_or(self.manifest.replication_factor),
        })?;
        Identity::mark(unfinished.path(), self.level)?;
        // As a node has it: for another type of store the whole graph would be compiled again.
        let store = Watched::new(graph_dir::open(unfinished.path(), &tuning.store)?);
        let options =
            WalOptions { segment_bytes: tuning.log.segment_bytes, ..WalOptions::new(LogId(incarnation.0)) };
        let (mut writer, _) = WalWriter::open(OsDisk::open(&unfinished.path().join("wal"))?, options)?;
        let first = self.meta(membership.first_state()?)?;
        first_state::begin(&store, &mut writer, membership, &first, |store, partition| {
            self.import(store, partition)
        })?;
        writer.close()?;
        drop(store);
        first_state::mark(unfinished.path())?;
        // A log without an identity is refused: nothing can begin on a part of this.
        unfinished.finish(Some("wal"), identity::FILE)
    }
}

/// A directory that is filled as a whole: its files come to their place when all are there, and last of all the one
/// without which the others are nothing. Until then nobody else can use it.
///
/// Nothing is built beside it: it may be a mount point, or have a name that leads elsewhere.
#[derive(Debug)]
pub(crate) struct Unfinished {
    target: PathBuf,
    path: PathBuf,
    _lock: DataDirLock,
}

impl Unfinished {
    /// Begins to fill a directory that is empty or does not exist. What an earlier attempt left in it is removed.
    ///
    /// # Errors
    /// Where there is anything else in it, it is in use, or it cannot be written.
    pub(crate) fn begin(target: &Path) -> Result<Self, ClusterError> {
        let failed = |error: io::Error| unwritable(target, &error);
        std::fs::create_dir_all(target).map_err(failed)?;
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
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Puts the files, which must be durable, in their place, in this order: `first`, all others, `last`.
    ///
    /// # Errors
    /// Where that cannot be done: the directory is then of no use.
    pub(crate) fn finish(self, first: Option<&str>, last: &str) -> Result<(), ClusterError> {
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
        if name != UNFINISHED && name != LOCK_FILE {
            let what = format!("{} is not empty, and nothing in it may be replaced", target.display());
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
    }
    Ok(())
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("cannot write {}: {error}", path.display()))
}
