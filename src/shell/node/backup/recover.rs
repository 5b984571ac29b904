//! Disaster recovery: makes a backup from the surviving nodes of a cluster that has permanently lost its majority.
//!
//! The surviving data directories are only read, never restarted. A [`Plan`] names the most up-to-date copy of each partition, and says
//! whether acknowledged writes may be missing. Executing it gives a backup for a new cluster (`backup`). So no replica votes again, which
//! would be unsafe if a lost node came back after all.
//!
//! If a majority survives, the log with the latest term, and among those the longest, has every committed entry: its replica could have
//! been elected (Ongaro's thesis, 3.6). All its entries are applied. The last ones may never have been acknowledged, which a client cannot
//! tell from a lost response.

mod consistent;

use std::{
    collections::BTreeMap,
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::Arc,
};

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use kotoba_consensus::raft::{Configuration, GroupId, Index, PeerId, Position, ReplicaId};
use kotoba_graph::{self as graph, GraphMachine, cache::CachingStore, numeric_id, snapshot};
use kotoba_placement::{
    LevelCommand, MetaGroup, MetaState, PartitionId, Register, Registers,
    database::{DEFAULT_NAME, DatabaseId, Directory, LayoutId},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::{DatabaseRef, qualified_id, split_id},
    types::{config::StoreTuning, settings::ClusterSettings},
};
use kotoba_storage::wal::{
    DataDirLock, Entry, EntryKind, GatherError, LogId, LogIndex, LogReader, OsDisk, RecoveredGroup, Recovery,
    WalOptions, WalWriter,
    commits::{CommitFiles, CommitPoints},
};
use kotoba_store::graph_store::{GraphStore as _, TablesOptions, TablesStore};
use serde::{Deserialize, Serialize};

use super::{MANIFEST, Manifest, SavedPartition, Unfinished, file_name, inspect};
use crate::{
    data_dir::identity::Identity,
    state::{
        finish_installs,
        first_state::GENESIS,
        graph_dir,
        machine::{self, Machine},
        snapshots::{write_frames, write_snapshot},
    },
    users::Accounts,
};

/// The same type as a node's store. Another type would compile the whole graph crate again.
type Store = CachingStore<TablesStore>;

/// The names of the databases that need plans of their own.
pub type OtherDatabases = Vec<String>;

const FORMAT: u32 = 1;
/// Payload bytes of the log that are read at a time.
const READ_BYTES: u64 = 4 << 20;
/// The directory in which logs are replayed. It is beside the backup's files until that is finished.
const SCRATCH_DIR: &str = "applying";

/// The expected result of a recovery, for an operator to review before it is executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    format: u32,
    cluster_id: String,
    replication_factor: u32,
    /// The surviving data directories.
    directories: Vec<PathBuf>,
    /// In partition order.
    pub partitions: Vec<PlannedPartition>,
    /// The text that the operator must repeat to execute the plan.
    pub confirm: String,
}

/// Where the state of one partition comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedPartition {
    pub(crate) partition: u32,
    /// The directory with the most up-to-date copy. `None` if no intact copy is left: the partition starts empty.
    pub from: Option<PathBuf>,
    term: u64,
    index: u64,
    /// The number of intact copies among the voters.
    copies: usize,
    /// The number of voters.
    voters: usize,
    /// Whether every acknowledged write is guaranteed to be there.
    pub complete: bool,
}

impl PlannedPartition {
    /// A description for the operator.
    pub fn sentence(&self) -> String {
        let Self { partition, term, index, copies, voters, .. } = self;
        match &self.from {
            Some(from) if *copies == 0 => format!(
                "partition {partition}: none of {voters} voters is left; the learner in {} goes to entry {index} of term {term}",
                from.display()
            ),
            Some(from) => format!(
                "partition {partition}: {copies} of {voters} copies are left; the one in {} goes to entry {index} of \
                 term {term}",
                from.display()
            ),
            None => format!("partition {partition}: no sound copy of {voters} is left, it begins empty"),
        }
    }
}

/// A surviving data directory.
struct Survivor {
    dir: PathBuf,
    _lock: DataDirLock,
    peer: PeerId,
    meta: MetaState,
    directory: Arc<Directory>,
    /// The meta group's registers.
    registers: Registers,
    store: Store,
    recovery: Recovery,
    commits: CommitPoints,
}

impl Survivor {
    /// Opens a data directory as its node would. The node must not be running.
    fn open(dir: &Path) -> Result<Self, ClusterError> {
        let identity = Identity::of(dir)?;
        let lock = DataDirLock::acquire(dir)?;
        let Some(membership) = identity.membership() else {
            let what = format!("{} was never in a cluster", dir.display());
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        };
        let store = CachingStore::new(graph_dir::open(dir, &StoreTuning::default())?);
        let options = WalOptions::new(LogId(identity.incarnation().0));
        let (writer, recovery) = WalWriter::open(OsDisk::open(&dir.join("wal"))?, options)?;
        let (_, commits) = CommitFiles::open(&writer.close()?, recovery.log_id);
        finish_installs(&store, &recovery, &dir.join("snapshots"))?;
        let meta = machine::stored_meta(&store)?.map_or_else(|| membership.first_state(), Ok)?;
        let mut survivor = Self {
            dir: dir.into(),
            _lock: lock,
            peer: membership.peer,
            meta: meta.state().clone(),
            directory: meta.directory(),
            registers: meta.registers().clone(),
            store,
            recovery,
            commits,
        };
        survivor.replay_registers(meta)?;
        Ok(survivor)
    }

    /// Brings constraints and users up to the commit index. The map stays as stored: it describes the replicas in the directory.
    fn replay_registers(&mut self, mut meta: MetaGroup) -> Result<(), ClusterError> {
        let group = GroupId::META;
        let Some(committed) = self.committed(group)? else { return Ok(()) };
        self.read(group, self.applied(group)?.next()..=committed, |entries| {
            for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Normal) {
                let _outcome = meta.apply(&entry.payload);
            }
            Ok(())
        })?;
        self.registers = meta.registers().clone();
        Ok(())
    }

    /// The committed registers of a non-default database, if this directory has them.
    fn registers_of(&self, database: DatabaseId) -> Result<Option<Registers>, ClusterError> {
        let group = database.control();
        let Some(mut state) = machine::stored_control(&self.store, group)? else { return Ok(None) };
        self.read(
            group,
            self.applied(group)?.next()..=self.committed(group)?.unwrap_or_default(),
            |entries| {
                let commands = entries.iter().filter(|entry| entry.kind == EntryKind::Normal);
                commands
                    .flat_map(|entry| LevelCommand::decode(&entry.payload))
                    .for_each(|command| _ = state.apply(command));
                Ok(())
            },
        )?;
        Ok(Some(state.registers))
    }

    fn applied(&self, group: GroupId) -> Result<Index, ClusterError> {
        Ok(graph::applied(&self.store, group)?.map_or(Index::ZERO, |applied| applied.position.index))
    }

    /// The commit index of its replica of a group, if that is intact.
    fn committed(&self, group: GroupId) -> Result<Option<Index>, ClusterError> {
        let Some((replica, log)) = self.sound(group)? else { return Ok(None) };
        let stored = self.commits.get(&group).and_then(|point| point.within(replica, log));
        Ok(Some(self.applied(group)?.max(stored.unwrap_or_default().index)))
    }

    /// Its replica of a group and the recovered log, if both are intact.
    fn sound(&self, group: GroupId) -> Result<Option<(ReplicaId, &RecoveredGroup)>, ClusterError> {
        let replica = self.meta.map.hosted_at(self.peer).find(|(living, _)| *living == group);
        let Some(((_, replica), recovered)) = replica.zip(self.recovery.groups.get(&group)) else {
            return Ok(None);
        };
        let applied = graph::applied(&self.store, group)?.map(|applied| applied.position.index);
        let is_whole = recovered.damage.is_none()
            && recovered.unreadable.is_empty()
            && applied.is_some_and(|applied| applied >= recovered.start.position.index);
        Ok(is_whole.then_some((replica, recovered)))
    }

    /// Reads a range of entries, a few MiB at a time.
    fn read(
        &self,
        group: GroupId,
        range: RangeInclusive<Index>,
        mut take: impl FnMut(&[Entry]) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let log = LogIndex::of_recovery(&self.recovery, 0);
        let reader = LogReader::new(OsDisk::open(&self.dir.join("wal"))?, self.recovery.log_id);
        let unreadable = |problem: &dyn std::fmt::Display| {
            let what = format!("the log in {} cannot be read: {problem}", self.dir.display());
            ClusterError::new(ErrorCode::DataDirDamaged, what)
        };
        let (mut first, last) = range.into_inner();
        while first <= last {
            let entries = match log.entries(group, first, last, READ_BYTES) {
                Ok(entries) => entries,
                Err(GatherError::OnDisk(plan)) => reader.read(&plan).map_err(|error| unreadable(&error))?,
                Err(error) => return Err(unreadable(&error)),
            };
            let Some(read) = entries.last() else { return Err(unreadable(&"it ends too early")) };
            first = read.index.next();
            take(&entries)?;
        }
        Ok(())
    }
}

/// The latest configuration in a group's log.
fn members(recovered: &RecoveredGroup) -> &Configuration {
    recovered.configurations.last().map_or(&recovered.start.configuration, |entry| &entry.configuration)
}

/// Whether these replicas are a quorum, so that they could have elected the most up-to-date one, which has every committed entry. Nothing
/// less will do, because the log's last configuration may be uncommitted.
fn is_majority(configuration: &Configuration, left: &[ReplicaId]) -> bool {
    [&configuration.voters, &configuration.outgoing].into_iter().filter(|half| !half.is_empty()).all(|half| {
        let left = half.iter().filter(|voter| left.contains(voter)).count();
        left > half.len() / 2
    })
}

/// The directories, and the database that is recovered from them.
struct Survivors(Vec<Survivor>, DatabaseId);

impl Survivors {
    fn open(directories: &[PathBuf]) -> Result<Self, ClusterError> {
        let survivors = directories.iter().map(|dir| Survivor::open(dir)).collect::<Result<Vec<_>, _>>()?;
        let clusters: BTreeMap<_, _> =
            survivors.iter().map(|survivor| (survivor.meta.cluster_id, &survivor.dir)).insert_all();
        let mut clusters = clusters.values();
        if let (Some(one), Some(other)) = (clusters.next(), clusters.next()) {
            let what = format!("{} and {} are of different clusters", one.display(), other.display());
            return Err(ClusterError::new(ErrorCode::DataDirOfOtherCluster, what));
        }
        Ok(Self(survivors, DatabaseId::DEFAULT))
    }

    /// The latest meta state among the survivors.
    fn meta(&self) -> Result<&MetaState, ClusterError> {
        let metas = self.0.iter().map(|survivor| &survivor.meta);
        metas
            .max_by_key(|meta| meta.map.epoch)
            .ok_or_else(|| ClusterError::new(ErrorCode::Usage, "there is no data directory to recover from"))
    }

    /// The latest constraints and users.
    fn registers(&self) -> Result<Registers, ClusterError> {
        let cluster = self
            .0
            .iter()
            .map(|survivor| survivor.registers.clone())
            .max_by_key(Registers::version)
            .unwrap_or_default();
        let mut own = cluster.clone();
        if !self.1.is_default() {
            let all =
                self.0.iter().map(|survivor| survivor.registers_of(self.1)).collect::<Result<Vec<_>, _>>()?;
            own = all.into_iter().flatten().max_by_key(Registers::version).unwrap_or_default();
            own.set(Register::Settings, cluster.get(Register::Settings).to_vec());
        }
        Accounts::decode(cluster.get(Register::Users))?.save_for(self.1, &mut own);
        own.remove_transient();
        let is_automatic = self.directory().get(self.1).is_some_and(|database| database.is_automatic);
        ClusterSettings::mark_automatic_partitions(&mut own, is_automatic);
        Ok(own)
    }

    fn directory(&self) -> Arc<Directory> {
        self.0
            .iter()
            .map(|survivor| &survivor.directory)
            .max_by_key(|directory| directory.version())
            .cloned()
            .unwrap_or_default()
    }

    fn group(&self, partition: PartitionId) -> GroupId {
        self.layout().group(partition.group())
    }

    fn layout(&self) -> LayoutId {
        self.directory().get(self.1).map_or(self.1.home(), |database| database.layout)
    }

    fn plan_for(&self, partition: PartitionId) -> Result<PlannedPartition, ClusterError> {
        let mut sound = Vec::new();
        for survivor in &self.0 {
            if let Some((replica, recovered)) = survivor.sound(self.group(partition))? {
                sound.push((recovered.last(), replica, survivor, recovered));
            }
        }
        let left: Vec<ReplicaId> = sound.iter().map(|(_, replica, ..)| *replica).collect();
        let key = |last: &Position| (last.term, last.index);
        let furthest = sound.into_iter().max_by_key(|(last, ..)| key(last));
        let Some((last, _, survivor, recovered)) = furthest else {
            let voters =
                self.meta()?.map.group(self.group(partition)).map_or(0, |group| group.replicas.len());
            let nothing = PlannedPartition {
                partition: partition.0,
                from: None,
                term: 0,
                index: 0,
                copies: 0,
                voters,
                complete: false,
            };
            return Ok(nothing);
        };
        let configuration = members(recovered);
        Ok(PlannedPartition {
            partition: partition.0,
            from: Some(survivor.dir.clone()),
            term: last.term.0,
            index: last.index.0,
            copies: configuration.voters.iter().filter(|voter| left.contains(voter)).count(),
            voters: configuration.voters.len(),
            complete: is_majority(configuration, &left),
        })
    }

    fn plan(&self) -> Result<Plan, ClusterError> {
        let meta = self.meta()?;
        let count = self.directory().partitions(self.layout()).unwrap_or(meta.map.partition_count);
        let partitions = (0..count).map(|number| self.plan_for(PartitionId(number)));
        let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
        let has_schema = self.1.is_default()
            || self.0.iter().any(|survivor| matches!(survivor.registers_of(self.1), Ok(Some(_))));
        let schema_loss = if has_schema { "" } else { ", but indexes, constraints and retention are lost" };
        Ok(Plan {
            format: FORMAT,
            cluster_id: qualified_id(meta.cluster_id, self.1),
            replication_factor: meta.replication_factor,
            directories: self.0.iter().map(|survivor| survivor.dir.clone()).collect(),
            confirm: confirmation(&partitions) + schema_loss,
            partitions,
        })
    }
}

fn confirmation(partitions: &[PlannedPartition]) -> String {
    let lost = partitions.iter().filter(|planned| planned.from.is_none()).count();
    let doubtful = partitions.iter().filter(|planned| !planned.complete).count() - lost;
    match (lost, doubtful) {
        (0, 0) => "nothing is missing".to_owned(),
        (0, doubtful) => format!("{doubtful} partitions may lack their latest writes"),
        (lost, 0) => format!("{lost} partitions are lost"),
        (lost, doubtful) => {
            format!("{lost} partitions are lost and {doubtful} may lack their latest writes")
        }
    }
}

/// Plans a recovery from the surviving data directories, whose nodes must not be running.
///
/// # Errors
/// If one cannot be used, or they are of different clusters.
pub fn plan(directories: &[PathBuf], database: &str) -> Result<(Plan, OtherDatabases), ClusterError> {
    let absolute = |dir: &PathBuf| {
        let failed = |problem: String| {
            ClusterError::new(ErrorCode::File, format!("cannot read {}: {problem}", dir.display()))
        };
        let found = fs::canonicalize(dir).map_err(|error| failed(error.to_string()))?;
        match found.to_str() {
            Some(_) => Ok(found),
            None => Err(failed("a plan can only name paths that are UTF-8".to_owned())),
        }
    };
    let directories = directories.iter().map(absolute).collect::<Result<Vec<_>, _>>()?;
    let mut survivors = Survivors::open(&directories)?;
    let (directory, name) = (survivors.directory(), database.to_ascii_lowercase());
    survivors.1 = directory
        .named(&name)
        .filter(|id| directory.get(*id).is_some_and(|found| !found.is_incomplete()))
        .ok_or_else(|| DatabaseRef::name(database).not_found())?;
    let open = directory.iter().filter(|(id, _)| directory.is_open(*id)).map(|(_, database)| &*database.name);
    Ok((
        survivors.plan()?,
        open.chain([DEFAULT_NAME]).filter(|other| *other != name).map(str::to_owned).collect(),
    ))
}

impl Plan {
    /// Reads a plan that was written as JSON.
    ///
    /// # Errors
    /// If the file is not a plan.
    pub fn read(path: &Path) -> Result<Self, ClusterError> {
        let failed =
            |problem: String| ClusterError::new(ErrorCode::File, format!("{}: {problem}", path.display()));
        let bytes = fs::read(path).map_err(|error| failed(error.to_string()))?;
        let plan: Self = serde_json::from_slice(&bytes).map_err(|error| failed(error.to_string()))?;
        if plan.format == FORMAT { Ok(plan) } else { Err(failed(format!("it has format {}", plan.format))) }
    }

    fn survivors(&self) -> Result<Survivors, ClusterError> {
        let survivors = Survivors(Survivors::open(&self.directories)?.0, split_id(&self.cluster_id).1);
        if survivors.plan()? != *self {
            let what = "the data directories are not as they were when the plan was made";
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        Ok(survivors)
    }

    /// Makes a backup from the survivors. `progress` is called for each partition.
    ///
    /// # Errors
    /// If the directories have changed since the plan was made, or the backup cannot be written.
    pub fn carry_out(&self, backup: &Path, progress: impl Fn()) -> Result<(), ClusterError> {
        let survivors = self.survivors()?;
        let unfinished = Unfinished::begin(backup)?;
        let scratch = ScratchStore::open(unfinished.path())?;
        let (mut saved, mut next_id) = (BTreeMap::new(), None);
        // Lost partitions come last, because they continue from the highest serial number of the others.
        let (lost, left): (Vec<_>, Vec<_>) =
            self.partitions.iter().partition(|planned| planned.from.is_none());
        for planned in left.into_iter().chain(lost) {
            let partition = PartitionId(planned.partition);
            let survivor = survivors.0.iter().find(|survivor| planned.from.as_ref() == Some(&survivor.dir));
            let source =
                survivor.map_or(Source::Lost { next_id }, |it| Source::Log(it, Index(planned.index)));
            let (file, store) =
                save(survivors.layout(), partition, source, &scratch.store, unfinished.path())?;
            next_id = next_id.max(numeric_id::next_of(store, survivors.group(partition))?);
            saved.insert(planned.partition, file);
            progress();
        }
        scratch.remove()?;
        Manifest::new(self.cluster_id.clone(), self.replication_factor, saved.into_values().collect())
            .with(None, &survivors.registers()?)
            .write(unfinished.path())?;
        unfinished.finish(None, MANIFEST)
    }
}

/// A temporary store in which logs are applied, so that the survivors' stores stay as they are.
struct ScratchStore {
    dir: PathBuf,
    store: Store,
}

impl ScratchStore {
    fn open(backup: &Path) -> Result<Self, ClusterError> {
        let dir = backup.join(SCRATCH_DIR);
        Ok(Self { store: CachingStore::new(TablesStore::open(&dir, &TablesOptions::default())?), dir })
    }

    fn remove(self) -> Result<(), ClusterError> {
        let Self { dir, store } = self;
        drop(store);
        fs::remove_dir_all(&dir)
            .map_err(|error| ClusterError::new(ErrorCode::File, format!("{}: {error}", dir.display())))
    }
}

/// The source of a partition's recovered state.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// A survivor's state, with its log applied up to this index.
    Log(&'a Survivor, Index),
    /// Nothing. After a repartitioning, other partitions hold ids that this one assigned, so it must not begin again at zero.
    Lost { next_id: Option<u64> },
}

/// Saves a partition's state. Also returns the store that holds this state.
fn save<'a>(
    layout: LayoutId,
    partition: PartitionId,
    source: Source<'a>,
    scratch: &'a Store,
    dir: &Path,
) -> Result<(SavedPartition, &'a Store), ClusterError> {
    let (group, path) = (layout.group(partition.group()), dir.join(file_name(partition)));
    let failed =
        |problem: String| ClusterError::new(ErrorCode::File, format!("{}: {problem}", path.display()));
    let write = |store: &Store| write_snapshot(store.group_view(group), group, &path).map_err(failed);
    let store = match source {
        Source::Log(survivor, last) => {
            let (applied, _) = write(&survivor.store)?;
            if applied < last {
                let mut file = fs::File::open(&path).map_err(|error| failed(error.to_string()))?;
                snapshot::import(scratch, group, &mut file).map_err(|error| failed(error.to_string()))?;
                let mut machine = Machine::open(group, scratch.clone())?;
                survivor.read(group, applied.next()..=last, |mut entries| {
                    while !entries.is_empty() {
                        let (applied, _) = machine.apply(entries, |_, _| ())?;
                        entries = &entries[applied..];
                    }
                    Ok(())
                })?;
                write(scratch)?;
                scratch
            } else {
                &survivor.store
            }
        }
        Source::Lost { next_id } => {
            let level = match next_id {
                Some(_) => FeatureLevel::ASSIGNED_IDS,
                None if layout.is_genesis() => FeatureLevel::FIRST,
                None => machine::FOUNDING_LEVEL,
            };
            GraphMachine::create_with_next_id(scratch, group, GENESIS, level, next_id)?;
            write(scratch)?;
            scratch
        }
    };
    if !layout.is_genesis() {
        // A backup has local group ids.
        write_frames(snapshot::export_backup(store.group_view(group), group)?, &path).map_err(failed)?;
    }
    let synced = fs::File::open(&path).and_then(|file| file.sync_all());
    synced.map_err(|error| failed(error.to_string()))?;
    Ok((inspect(dir, partition)?, store))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(ids: impl IntoIterator<Item = u64>) -> Vec<ReplicaId> {
        ids.into_iter().map(ReplicaId).collect()
    }

    #[test]
    fn only_a_majority_has_everything() {
        let of = |voters| Configuration::of_voters(replicas(voters)).expect("voters");
        let complete = |voters, left| is_majority(&of(voters), &replicas(left));
        assert!(complete(1..=3, 1..=2) && !complete(1..=3, 1..=1));
        assert!(complete(1..=5, 1..=3) && !complete(1..=5, 1..=2));
        // Only these two may know that there are four voters: the others may have continued as three.
        assert!(complete(1..=4, 1..=3) && !complete(1..=4, 1..=2));
        assert!(complete(1..=1, 1..=1) && !complete(1..=3, 4..=6));
        // A joint configuration needs a majority of both halves.
        let joint = Configuration { outgoing: replicas(3..=5), ..of(1..=3) };
        assert!(is_majority(&joint, &replicas(2..=4)));
        assert!(!is_majority(&joint, &replicas(1..=3)));
    }

    #[test]
    fn the_confirmation_says_what_is_missing() {
        let planned = |from: Option<&str>, complete| PlannedPartition {
            partition: 0,
            from: from.map(PathBuf::from),
            term: 1,
            index: 1,
            copies: 1,
            voters: 3,
            complete,
        };
        let (sure, doubtful, lost) =
            (planned(Some("a"), true), planned(Some("a"), false), planned(None, false));
        let text = |partitions: &[&PlannedPartition]| {
            confirmation(&partitions.iter().copied().cloned().collect::<Vec<_>>())
        };
        assert_eq!(text(&[&sure]), "nothing is missing");
        assert_eq!(text(&[&sure, &doubtful]), "1 partitions may lack their latest writes");
        assert_eq!(text(&[&lost, &sure]), "1 partitions are lost");
        assert_eq!(text(&[&lost, &doubtful]), "1 partitions are lost and 1 may lack their latest writes");
    }
}
